//! Casts.

use chrono_tz::Tz;
use datafusion::arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;
use serde_json::value::RawValue;

use super::datetime::{DAY_MICROS, Interval, wrapped};
use super::datum::Datum;
use super::input::{self, Moment};
use super::numeric::{DIGITS_MAX, Numeric, Rounding};
use super::text_types::TextType;
use super::type_rules::{
    Class, INTERVAL, TIME, UNCONSTRAINED, common_numeric, decimal, has_zone, is_jsonb, timestamp,
};
use super::zone::instant_of;
use super::{binary, invalid, json, out_of_range, unsupported};
use crate::Result;
use crate::postgres::data_type::{EPOCH_MICROS, postgres_type, sql_name};

/// The longest `varchar` or `char` of PostgreSQL.
const LENGTH_MAX: i64 = 10 << 20;

/// The type to which a cast converts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Target {
    pub(super) data_type: DataType,
    /// The length of a text, or the digits after the point of a number or a timestamp.
    pub(super) limit: Option<i64>,
    manner: Manner,
}

/// What sets casts to one Arrow type apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Manner {
    Plain,
    /// Plain `numeric` leaves an exact number its type.
    KeepsScale,
    /// A `char(n)` becomes the text that a client would see.
    KeepsBlanks,
    Varchar,
    /// A `numeric` of a shape that Arrow lacks, with the digits that it has before the point.
    Bounded(i64),
}

impl From<DataType> for Target {
    fn from(data_type: DataType) -> Self {
        Self {
            data_type,
            limit: None,
            manner: Manner::Plain,
        }
    }
}

/// As a cast writes it, which differs from what a client is sent for a boolean and a `char(n)`.
pub(super) fn cast_text(value: &Datum) -> Result<String> {
    match value {
        Datum::Bool(value) => Ok(value.to_string()),
        Datum::Padded(_) => value.text().map(str::to_owned),
        other => other.to_text(),
    }
}

/// The value that a client has sent as text.
pub(crate) fn from_text(text: &str, to: &DataType, zone: Tz) -> Result<ScalarValue> {
    let value = Target::from(to.clone()).convert(&text.into(), zone)?;
    Ok(ScalarValue::try_from_array(
        &Datum::collect(vec![value], to)?,
        0,
    )?)
}

impl Target {
    /// The type of this name in SQL. None for the types that only DataFusion has.
    pub(super) fn parse(name: &str) -> Result<Option<Self>> {
        let name = name.to_lowercase();
        if let Some((element, _)) = name.rsplit_once('[').filter(|_| name.ends_with(']')) {
            return Ok(Self::parse(element)?.map(|element| Self {
                data_type: DataType::new_list(element.data_type.clone(), true),
                manner: match element.manner {
                    Manner::KeepsScale => Manner::Plain,
                    other => other,
                },
                ..element
            }));
        }

        let (start, rest) = name.split_once('(').unwrap_or((&name, ")"));
        let (modifiers, end) = rest.split_once(')').unwrap_or_default();
        let modifiers = Vec::from_iter(
            modifiers
                .split(',')
                .map_while(|it| it.trim().parse::<i64>().ok()),
        );
        let bare = format!("{start}{end}");
        let bare = bare.trim_start_matches("pg_catalog.");
        let mut manner = Manner::Plain;
        let (data_type, limit) = match (bare, &modifiers[..]) {
            ("bool" | "boolean", []) => (DataType::Boolean, None),
            // PostgreSQL refuses MySQL's width of display.
            ("int2" | "smallint", [] | [_]) => (DataType::Int16, None),
            ("int4" | "int" | "integer", [] | [_]) => (DataType::Int32, None),
            ("int8" | "bigint", [] | [_]) => (DataType::Int64, None),
            ("float4" | "real", []) | ("float", [1..=24]) => (DataType::Float32, None),
            ("float8" | "double precision" | "double" | "float", []) | ("float", [25..=53]) => {
                (DataType::Float64, None)
            }
            ("numeric" | "decimal" | "dec", []) => {
                manner = Manner::KeepsScale;
                (UNCONSTRAINED, None)
            }
            ("numeric" | "decimal" | "dec", [precision @ 1..=76]) => {
                (decimal(*precision, 0), Some(0))
            }
            ("numeric" | "decimal" | "dec", [precision @ 1..=38, scale @ 0..=38])
                if scale <= precision =>
            {
                (
                    DataType::Decimal128(*precision as u8, *scale as i8),
                    Some(*scale),
                )
            }
            ("numeric" | "decimal" | "dec", [precision @ 39..=76, scale @ 0..=38]) => {
                (decimal(precision - scale, *scale), Some(*scale))
            }
            ("numeric" | "decimal" | "dec", [precision @ 1..=1000, scale @ ..])
                if matches!(scale, [] | [-1000..=DIGITS_MAX]) =>
            {
                let scale = scale.first().copied().unwrap_or(0);
                manner = Manner::Bounded(precision - scale);
                (UNCONSTRAINED, Some(scale))
            }
            ("text", []) | ("string", [] | [_]) => (DataType::Utf8, None),
            (
                "varchar" | "character varying" | "char varying" | "nvarchar",
                [] | [1..=LENGTH_MAX],
            ) => {
                manner = Manner::Varchar;
                (DataType::Utf8, modifiers.first().copied())
            }
            ("char" | "character" | "nchar" | "bpchar", [] | [1..=LENGTH_MAX]) => {
                let length = modifiers.first().copied();
                let default = (bare != "bpchar").then_some(1);
                (TextType::Padded.data_type(), length.or(default))
            }
            ("jsonb", []) => (TextType::Jsonb.data_type(), None),
            ("json", []) => (TextType::Json.data_type(), None),
            ("bytea" | "blob" | "binary" | "varbinary" | "bytes", []) => (DataType::Binary, None),
            ("date", []) => (DataType::Date32, None),
            ("time" | "time without time zone", []) => (TIME, None),
            ("timestamp" | "timestamp without time zone", [] | [0..=9]) => {
                (timestamp(false), modifiers.first().copied())
            }
            ("timestamptz" | "timestamp with time zone", [] | [0..=9]) => {
                (timestamp(true), modifiers.first().copied())
            }
            ("interval", []) => (INTERVAL, None),
            (other, _)
                if other.contains(['<', '('])
                    || other.contains("unsigned")
                    || ["tinyint", "utinyint", "usmallint", "ubigint"].contains(&other) =>
            {
                return Ok(None);
            }
            _ => return Err(unsupported(format!("the type {name}"))),
        };
        Ok(Some(Self {
            data_type,
            limit,
            manner,
        }))
    }

    /// A cast that keeps the blanks of a `char(n)`.
    pub(super) fn shown_as(data_type: DataType) -> Self {
        Self {
            manner: Manner::KeepsBlanks,
            ..data_type.into()
        }
    }

    pub(super) fn is_varchar(&self) -> bool {
        self.manner == Manner::Varchar
    }

    /// The name of the call, which DataFusion needs to differ from that of another cast.
    pub(super) fn call_name(&self) -> String {
        let limit = self
            .limit
            .map_or(String::new(), |limit| format!("_{limit}"));
        let manner = match self.manner {
            Manner::Plain | Manner::Varchar => String::new(),
            Manner::KeepsScale | Manner::KeepsBlanks => "_kept".to_owned(),
            Manner::Bounded(digits) => format!("_{digits}"),
        };
        format!("cast_{}{limit}{manner}", self.data_type)
    }

    /// Fails if PostgreSQL has no such cast.
    pub(super) fn result_type(&self, from: &DataType) -> Result<DataType> {
        use Class::{
            Bool, Date, Float, Int, Interval, Json, Null, Numeric, Other, Padded, Text, Time,
            Timestamp,
        };
        let to = &self.data_type;
        match (Class::of(from), Class::of(to)) {
            (Int | Numeric, _) if self.manner == Manner::KeepsScale => {
                Ok(common_numeric(std::slice::from_ref(from)))
            }
            (Null | Text | Padded | Json, _)
            | (_, Text | Padded | Json)
            | (Int | Numeric | Float, Int | Numeric | Float)
            | (Bool | Int, Bool | Int)
            | (Date | Timestamp, Date | Timestamp)
            | (Timestamp | Time | Interval, Time)
            | (Time | Interval, Interval)
            | (Other, Other) => Ok(to.clone()),
            _ => {
                let [from, to] = [from, to].map(|it| sql_name(&postgres_type(it)));
                Err(invalid(format!("cannot cast type {from} to {to}")))
            }
        }
    }

    /// The column of the result checks the range.
    pub(super) fn convert(&self, value: &Datum, zone: Tz) -> Result<Datum> {
        let class = Class::of(&self.data_type);
        Ok(match (value, class, self.limit) {
            (Datum::Null, ..) => Datum::Null,
            (Datum::Padded(_), Class::Text, _) if self.manner == Manner::KeepsBlanks => {
                value.clone()
            }
            (Datum::Padded(_), Class::Padded, None) => value.clone(),
            (_, Class::Padded, Some(length)) => {
                let text = cast_text(value)?;
                let padded = text.chars().chain(std::iter::repeat(' '));
                String::from_iter(padded.take(length as usize)).into()
            }
            _ if is_jsonb(&self.data_type) => json::as_jsonb(&value.to_text()?)?.into(),
            (_, Class::Json, _) => {
                let text = value.to_text()?;
                match serde_json::from_str::<&RawValue>(&text) {
                    Ok(_) => text.into(),
                    Err(cause) => {
                        return Err(invalid(format!(
                            "invalid input syntax for type json: {cause}"
                        )));
                    }
                }
            }
            (_, Class::Text | Class::Padded, None) => cast_text(value)?.into(),
            (_, Class::Text, Some(length)) => {
                String::from_iter(cast_text(value)?.chars().take(length as usize)).into()
            }
            (Datum::Text(text) | Datum::Padded(text), ..) => {
                self.convert(&self.parse_value(text, class, zone)?, zone)?
            }
            (Datum::Timestamp(_, Some(_)), ..) if !has_zone(&self.data_type) => {
                self.convert(&Datum::Timestamp(value.local_micros()?, None), zone)?
            }
            (Datum::Date(_) | Datum::Timestamp(_, None), ..) if has_zone(&self.data_type) => {
                let instant = instant_of(value.micros()?, zone)?;
                self.convert(&Datum::Timestamp(instant, Some(zone)), zone)?
            }
            (Datum::Int(value), Class::Bool, _) => (*value != 0).into(),
            (Datum::Bool(value), Class::Int, _) => i128::from(*value).into(),
            (Datum::Numeric(value), Class::Int, _) => value.to_integer()?.into(),
            (Datum::Real(_) | Datum::Float(_), Class::Int, _) => match value.float()? {
                value if value.is_nan() => return Err(out_of_range("integer")),
                value => (value.round_ties_even() as i128).into(),
            },
            (_, Class::Numeric, Some(scale)) => {
                let rounded = value.numeric()?.round(scale, Rounding::HalfAway);
                match self.manner {
                    Manner::Bounded(digits) if rounded.magnitude() > digits => {
                        return Err(out_of_range("numeric"));
                    }
                    _ => rounded.into(),
                }
            }
            (_, Class::Timestamp, Some(digits @ ..6)) => {
                let since_2000 =
                    Numeric::new(i128::from(value.micros()?) - i128::from(EPOCH_MICROS), 0);
                let rounded = since_2000
                    .round(digits - 6, Rounding::HalfAway)
                    .to_integer()?;
                Datum::Timestamp(rounded as i64 + EPOCH_MICROS, None)
            }
            (Datum::Timestamp(micros, _), Class::Time, _) => wrapped(*micros),
            (Datum::Interval(span), Class::Time, _) => wrapped(span.micros),
            (Datum::Time(micros), Class::Interval, _) => Interval::of(*micros).into(),
            (Datum::Other(_), ..) if matches!(self.data_type, DataType::List(_)) => {
                self.list_of(&value.elements()?, zone)?
            }
            _ => value.clone(),
        })
    }

    fn list_of(&self, elements: &[Datum], zone: Tz) -> Result<Datum> {
        let DataType::List(field) = &self.data_type else {
            return Err(invalid("expected an array"));
        };
        let element = Self {
            data_type: field.data_type().clone(),
            ..*self
        };
        let converted = elements.iter().map(|it| element.convert(it, zone));
        Datum::list(converted.collect::<Result<_>>()?, &self.data_type)
    }

    fn parse_value(&self, text: &str, class: Class, zone: Tz) -> Result<Datum> {
        let (postgres, trimmed) = (postgres_type(&self.data_type), text.trim_ascii());
        let lower = trimmed.to_lowercase();
        let abbreviates =
            |words: [&str; 2]| !lower.is_empty() && words.iter().any(|it| it.starts_with(&lower));
        let parsed = match class {
            Class::Bool if abbreviates(["true", "yes"]) || ["1", "on"].contains(&&*lower) => {
                Some(true.into())
            }
            Class::Bool
                if abbreviates(["false", "no"]) || ["0", "of", "off"].contains(&&*lower) =>
            {
                Some(false.into())
            }
            Class::Bool => None,
            Class::Int => trimmed.parse().ok().map(Datum::Int),
            Class::Numeric => Some(Numeric::parse(text)?.into()),
            Class::Float => {
                let mantissa = lower.split('e').next().unwrap_or_default();
                let has_digits = mantissa.contains(|c| ('1'..='9').contains(&c));
                let value = trimmed.parse::<f64>().ok();
                value
                    .filter(|it| !has_digits || (it.is_finite() && *it != 0.0))
                    .map(Datum::Float)
            }
            Class::Date => {
                Moment::parse(text).and_then(|it| Some(Datum::Date(it.date? / DAY_MICROS)))
            }
            Class::Time => Moment::parse(text).and_then(|it| it.time).map(Datum::Time),
            Class::Timestamp if has_zone(&self.data_type) => Moment::parse(text)
                .and_then(|it| Some(Datum::Timestamp(it.instant(zone)?, Some(zone)))),
            Class::Timestamp => {
                Moment::parse(text).and_then(|it| Some(Datum::Timestamp(it.local()?, None)))
            }
            Class::Interval => input::interval(text, "second").map(Datum::Interval),
            _ if matches!(self.data_type, DataType::List(_)) => {
                let datum = |element: Option<String>| element.map_or(Datum::Null, Datum::Text);
                let elements =
                    input::elements(text).map(|all| Vec::from_iter(all.into_iter().map(datum)));
                elements.map(|it| self.list_of(&it, zone)).transpose()?
            }
            _ if self.data_type == DataType::Binary => binary::parse(text).ok(),
            _ => None,
        };
        parsed.ok_or_else(|| {
            invalid(format!(
                "invalid input syntax for type {}: {text:?}",
                sql_name(&postgres)
            ))
        })
    }
}
