//! Single values: read from columns, collected into columns, and written as PostgreSQL's text.

use std::cmp::Ordering;
use std::fmt::LowerExp;
use std::str::FromStr;
use std::sync::Arc;

use chrono::Datelike;
use chrono_tz::Tz;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, LargeBinaryArray, ListArray, PrimitiveArray,
    StringArray, new_empty_array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{CastOptions, cast_with_options, concat};
use datafusion::arrow::datatypes::{
    self as arrow, ArrowPrimitiveType, DataType, IntervalMonthDayNano, i256,
};
use num_bigint::BigInt;

use super::datetime::{DAY_MICROS, Interval, SECOND_MICROS, civil, clock_text};
use super::numeric::Numeric;
use super::text_types::TextType;
use super::type_rules::{Class, UNCONSTRAINED, has_variable_scale, has_zone, timestamp};
use super::zone::{offset_at, offset_text};
use super::{invalid, out_of_range};
use crate::Result;
use crate::postgres::data_type::{postgres_type, sql_name};
use crate::postgres::encode::text_form;

/// One value of any supported type.
#[derive(Clone, Debug)]
pub(crate) enum Datum {
    Null,
    Bool(bool),
    /// Wider than any column, which checks the range.
    Int(i128),
    Numeric(Numeric),
    Real(f32),
    Float(f64),
    Text(String),
    /// A `char(n)` with its blanks.
    Padded(String),
    /// Days since 1970.
    Date(i64),
    /// Microseconds since 1970, and for an instant the zone in which it is shown.
    Timestamp(i64, Option<Tz>),
    /// Microseconds since midnight.
    Time(i64),
    Interval(Interval),
    /// A column of one row.
    Other(ArrayRef),
}

/// Fails instead of giving NULL.
pub(super) fn strict_cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    let options = CastOptions {
        safe: false,
        ..CastOptions::default()
    };
    Ok(cast_with_options(array, to, &options)?)
}

impl Datum {
    /// The values of a column.
    pub(crate) fn column(array: &dyn Array) -> Result<Vec<Self>> {
        fn each<T: ArrowPrimitiveType>(
            array: &dyn Array,
            convert: impl Fn(T::Native) -> Datum,
        ) -> Vec<Datum> {
            let values = array.as_primitive::<T>().iter();
            values
                .map(|value| value.map_or(Datum::Null, &convert))
                .collect()
        }

        let data_type = array.data_type();
        let class = Class::of(data_type);
        let normal = || strict_cast(array, &class.default_type());
        Ok(match (class, data_type) {
            (Class::Null, _) => vec![Self::Null; array.len()],
            (Class::Bool, _) => array
                .as_boolean()
                .iter()
                .map(|it| it.map_or(Self::Null, Self::Bool))
                .collect(),
            (Class::Int, _) => each::<arrow::Int64Type>(&normal()?, |it| Self::Int(it.into())),
            (_, DataType::Float32) => each::<arrow::Float32Type>(array, Self::Real),
            (Class::Float, _) => each::<arrow::Float64Type>(&normal()?, Self::Float),
            (_, DataType::Decimal256(_, scale)) => each::<arrow::Decimal256Type>(array, |digits| {
                let digits = BigInt::from_signed_bytes_le(&digits.to_le_bytes());
                Self::Numeric(match has_variable_scale(data_type) {
                    true => Numeric::from_tagged(&digits),
                    false => Numeric::new(digits, (*scale).into()),
                })
            }),
            (_, DataType::Decimal128(_, scale)) => each::<arrow::Decimal128Type>(array, |it| {
                Self::Numeric(Numeric::new(it, (*scale).into()))
            }),
            (_, DataType::Decimal32(_, scale) | DataType::Decimal64(_, scale)) => {
                Self::column(&strict_cast(array, &DataType::Decimal128(38, *scale))?)?
            }
            (Class::Numeric, _) => {
                let number = |bytes| Numeric::from_sortable(bytes).map(Self::Numeric);
                let values = array.as_binary::<i64>().iter();
                let values = values.map(|it| it.map_or(Some(Self::Null), number));
                (values.collect::<Option<_>>())
                    .ok_or_else(|| invalid("these bytes are no numeric"))?
            }
            (Class::Padded, _) => TextType::texts(array)
                .map(|it| it.map_or(Self::Null, Self::Padded))
                .collect(),
            (Class::Json, _) => TextType::texts(array)
                .map(|it| it.map_or(Self::Null, Self::Text))
                .collect(),
            (Class::Text, _) => {
                let texts = normal()?;
                texts
                    .as_string::<i32>()
                    .iter()
                    .map(|it| it.map_or(Self::Null, Self::from))
                    .collect()
            }
            (Class::Date, _) => each::<arrow::Date32Type>(&normal()?, |it| Self::Date(it.into())),
            (Class::Timestamp, _) => {
                let zone = match data_type {
                    DataType::Timestamp(_, Some(name)) => Some(name.parse().unwrap_or(Tz::UTC)),
                    _ => None,
                };
                let micros = strict_cast(array, &timestamp(has_zone(data_type)))?;
                each::<arrow::TimestampMicrosecondType>(&micros, |it| Self::Timestamp(it, zone))
            }
            (Class::Time, _) => {
                each::<arrow::Time64NanosecondType>(&normal()?, |it| Self::Time(it / 1000))
            }
            (Class::Interval, _) => each::<arrow::IntervalMonthDayNanoType>(&normal()?, |it| {
                Self::Interval(Interval {
                    months: it.months.into(),
                    days: it.days.into(),
                    micros: it.nanoseconds / 1000,
                })
            }),
            (Class::Other, _) => {
                let value = |row| match array.is_null(row) {
                    true => Self::Null,
                    false => Self::Other(array.slice(row, 1)),
                };
                (0..array.len()).map(value).collect()
            }
        })
    }

    /// A column of a type. Fails if a value is out of its range.
    pub(super) fn collect(values: Vec<Self>, to: &DataType) -> Result<ArrayRef> {
        fn each<T, A: FromIterator<Option<T>>>(
            values: &[Datum],
            convert: impl Fn(&Datum) -> Result<T>,
        ) -> Result<A> {
            values
                .iter()
                .map(|it| (!it.is_null()).then(|| convert(it)).transpose())
                .collect()
        }
        fn primitive<T: ArrowPrimitiveType>(
            values: &[Datum],
            to: &DataType,
            convert: impl Fn(&Datum) -> Result<Option<T::Native>>,
        ) -> Result<ArrayRef> {
            let overflow = || out_of_range(&sql_name(&postgres_type(to)));
            let array: PrimitiveArray<T> = each(values, |it| convert(it)?.ok_or_else(overflow))?;
            Ok(Arc::new(array.with_data_type(to.clone())))
        }

        let all = &values[..];
        if let Some(kind) = TextType::of(to) {
            return kind.collect(&each::<_, Vec<_>>(all, Self::to_text)?);
        }
        match *to {
            UNCONSTRAINED => Ok(Arc::new(each::<_, LargeBinaryArray>(all, |it| {
                it.numeric()?.sortable()
            })?)),
            DataType::Boolean => Ok(Arc::new(each::<_, BooleanArray>(all, |it| {
                Ok(matches!(it, Self::Bool(true)))
            })?)),
            DataType::Utf8 => Ok(Arc::new(each::<_, StringArray>(all, Self::to_text)?)),
            DataType::Int8
            | DataType::UInt8
            | DataType::UInt16
            | DataType::UInt32
            | DataType::UInt64 => strict_cast(&Self::collect(values, &DataType::Int64)?, to),
            DataType::Utf8View | DataType::LargeUtf8 => {
                strict_cast(&Self::collect(values, &DataType::Utf8)?, to)
            }
            DataType::Int16 => {
                primitive::<arrow::Int16Type>(all, to, |it| Ok(it.int()?.try_into().ok()))
            }
            DataType::Int32 => {
                primitive::<arrow::Int32Type>(all, to, |it| Ok(it.int()?.try_into().ok()))
            }
            DataType::Int64 => {
                primitive::<arrow::Int64Type>(all, to, |it| Ok(it.int()?.try_into().ok()))
            }
            DataType::Float64 => {
                primitive::<arrow::Float64Type>(all, to, |it| {
                    // Arrow would sort a NaN with a sign first.
                    Ok(Some(it.float()?).map(|it| if it.is_nan() { f64::NAN } else { it }))
                })
            }
            DataType::Float32 => primitive::<arrow::Float32Type>(all, to, |it| {
                let (wide, narrow) = (it.float()?, it.float()? as f32);
                let is_kept =
                    wide.is_finite() == narrow.is_finite() && (wide == 0.0) == (narrow == 0.0);
                Ok(is_kept.then_some(if narrow.is_nan() { f32::NAN } else { narrow }))
            }),
            DataType::Decimal128(precision, scale) => {
                primitive::<arrow::Decimal128Type>(all, to, |it| {
                    Ok(it.numeric()?.stored(precision, scale)?.try_into().ok())
                })
            }
            DataType::Decimal256(precision, scale) => {
                primitive::<arrow::Decimal256Type>(all, to, |it| {
                    let digits = match has_variable_scale(to) {
                        true => it.numeric()?.tagged()?,
                        false => it.numeric()?.stored(precision, scale)?,
                    };
                    Ok(i256::from_string(&digits.to_string()))
                })
            }
            DataType::Date32 => primitive::<arrow::Date32Type>(all, to, |it| {
                Ok(it.micros()?.div_euclid(DAY_MICROS).try_into().ok())
            }),
            DataType::Timestamp(..) => {
                let (micros, value) = (timestamp(has_zone(to)), |it: &Self| it.micros().map(Some));
                strict_cast(
                    &primitive::<arrow::TimestampMicrosecondType>(all, &micros, value)?,
                    to,
                )
            }
            DataType::Time64(_) => primitive::<arrow::Time64NanosecondType>(all, to, |it| {
                Ok(Some(it.micros()? * 1000))
            }),
            DataType::Interval(_) => primitive::<arrow::IntervalMonthDayNanoType>(all, to, |it| {
                let Interval {
                    months,
                    days,
                    micros,
                } = it.interval()?;
                let parts = (months.try_into(), days.try_into(), micros.checked_mul(1000));
                let (Ok(months), Ok(days), Some(nanos)) = parts else {
                    return Ok(None);
                };
                Ok(Some(IntervalMonthDayNano::new(months, days, nanos)))
            }),
            _ => {
                let mut rows = vec![new_empty_array(to)];
                for value in values {
                    rows.push(match value {
                        Self::Other(row) => strict_cast(&row, to)?,
                        Self::Null => datafusion::arrow::array::new_null_array(to, 1),
                        other => return other.mismatch(&sql_name(&postgres_type(to))),
                    });
                }
                Ok(concat(&Vec::from_iter(rows.iter().map(|it| &**it)))?)
            }
        }
    }

    /// An array of the type `to`.
    pub(super) fn list(elements: Vec<Self>, to: &DataType) -> Result<Self> {
        let DataType::List(field) = to else {
            return Err(invalid("expected an array"));
        };
        let offsets = OffsetBuffer::from_lengths([elements.len()]);
        let values = Self::collect(elements, field.data_type())?;
        let list = ListArray::try_new(Arc::clone(field), offsets, values, None)?;
        Ok(Self::Other(Arc::new(list)))
    }

    pub(super) fn elements(&self) -> Result<Vec<Self>> {
        match self {
            Self::Other(row) if row.as_list_opt::<i32>().is_some() => {
                Self::column(&row.as_list::<i32>().value(0))
            }
            _ => self.mismatch("an array"),
        }
    }

    /// NULL is greater than any value, and NaN greater than any other number.
    pub(super) fn compare(&self, other: &Self) -> Result<Ordering> {
        use Datum::{Bool, Float, Int, Interval, Null, Numeric, Other, Padded, Real, Text};
        Ok(match (self, other) {
            (Null, _) | (_, Null) => self.is_null().cmp(&other.is_null()),
            (Bool(a), Bool(b)) => a.cmp(b),
            (Int(a), Int(b)) => a.cmp(b),
            (Text(_) | Padded(_), _) => self.text()?.cmp(other.text()?),
            (Interval(a), Interval(b)) => a.length().cmp(&b.length()),
            (Real(_) | Float(_), _) | (_, Real(_) | Float(_)) => {
                let (a, b) = (self.float()?, other.float()?);
                a.partial_cmp(&b).unwrap_or(a.is_nan().cmp(&b.is_nan()))
            }
            (Int(_) | Numeric(_), _) => self.numeric()?.compare(&other.numeric()?),
            (Other(a), Other(_)) if *a.data_type() == DataType::Binary => {
                self.to_text()?.cmp(&other.to_text()?)
            }
            (Other(_), Other(_)) => {
                let (a, b) = (self.elements()?, other.elements()?);
                let mut orders = a.iter().zip(&b).map(|(a, b)| a.compare(b));
                let first = orders.find(|it| !matches!(it, Ok(Ordering::Equal)));
                first.unwrap_or(Ok(a.len().cmp(&b.len())))?
            }
            _ => self.micros()?.cmp(&other.micros()?),
        })
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    fn mismatch<T>(&self, expected: &str) -> Result<T> {
        Err(invalid(format!(
            "{:?} cannot be used as {expected}",
            self.to_text()?
        )))
    }

    pub(super) fn int(&self) -> Result<i128> {
        match self {
            Self::Int(value) => Ok(*value),
            _ => self.mismatch("an integer"),
        }
    }

    pub(super) fn numeric(&self) -> Result<Numeric> {
        match self {
            Self::Int(value) => Ok(Numeric::new(*value, 0)),
            Self::Numeric(value) => Ok(value.clone()),
            Self::Real(value) => Numeric::from_float((*value).into(), f32::DIGITS as usize),
            Self::Float(value) => Numeric::from_float(*value, f64::DIGITS as usize),
            _ => self.mismatch("a number"),
        }
    }

    pub(super) fn float(&self) -> Result<f64> {
        match self {
            Self::Int(value) => Ok(*value as f64),
            Self::Numeric(value) => Some(value.to_float())
                .filter(|it| it.is_finite() && (*it == 0.0) == (value.signum() == 0))
                .ok_or_else(|| out_of_range("double precision")),
            Self::Real(value) => Ok((*value).into()),
            Self::Float(value) => Ok(*value),
            _ => self.mismatch("a number"),
        }
    }

    pub(super) fn text(&self) -> Result<&str> {
        match self {
            Self::Text(text) => Ok(text),
            Self::Padded(text) => Ok(text.trim_end_matches(' ')),
            _ => self.mismatch("text"),
        }
    }

    /// Returns the microseconds since 1970, or for a time since midnight.
    pub(super) fn micros(&self) -> Result<i64> {
        match self {
            Self::Date(days) => days
                .checked_mul(DAY_MICROS)
                .ok_or_else(|| out_of_range("date")),
            Self::Timestamp(micros, _) | Self::Time(micros) => Ok(*micros),
            _ => self.mismatch("a date or a time"),
        }
    }

    /// As [`Self::micros`], but for an instant as the clocks of its zone show it.
    pub(super) fn local_micros(&self) -> Result<i64> {
        match self {
            Self::Timestamp(micros, Some(zone)) => {
                Ok(micros + offset_at(*micros, *zone)? * SECOND_MICROS)
            }
            _ => self.micros(),
        }
    }

    pub(super) fn interval(&self) -> Result<Interval> {
        match self {
            Self::Interval(interval) => Ok(*interval),
            _ => self.mismatch("an interval"),
        }
    }

    /// Returns its text if it is an infinite date or timestamp.
    pub(crate) fn infinity(&self) -> Option<&'static str> {
        match self {
            Self::Date(days) => flow_model::infinity::name(*days),
            Self::Timestamp(micros, _) => flow_model::infinity::name(micros / DAY_MICROS),
            _ => None,
        }
    }

    /// Returns the text that PostgreSQL sends for the value. NULL is empty.
    pub(crate) fn to_text(&self) -> Result<String> {
        let dated = |rest: &str| {
            let date = civil(self.local_micros()?)?;
            let ((is_common_era, year), month, day) = (date.year_ce(), date.month(), date.day());
            let era = if is_common_era { "" } else { " BC" };
            Ok(format!("{year:04}-{month:02}-{day:02}{rest}{era}"))
        };
        match self {
            _ if let Some(text) = self.infinity() => Ok(text.to_owned()),
            Self::Null => Ok(String::new()),
            Self::Bool(value) => Ok(if *value { "t" } else { "f" }.to_owned()),
            Self::Int(value) => Ok(value.to_string()),
            Self::Numeric(value) => Ok(value.to_string()),
            Self::Real(value) => Ok(float_text(*value, f32::DIGITS)),
            Self::Float(value) => Ok(float_text(*value, f64::DIGITS)),
            Self::Text(text) | Self::Padded(text) => Ok(text.clone()),
            Self::Date(_) => dated(""),
            Self::Timestamp(micros, zone) => {
                let offset = zone.map(|it| offset_at(*micros, it)).transpose()?;
                let clock = clock_text(self.local_micros()?.rem_euclid(DAY_MICROS));
                dated(&format!(
                    " {clock}{}",
                    offset.map_or(String::new(), offset_text)
                ))
            }
            Self::Time(micros) => Ok(clock_text(*micros)),
            Self::Interval(interval) => Ok(interval.to_string()),
            Self::Other(row) => text_form(&postgres_type(row.data_type()), row, 0),
        }
    }
}

/// The shortest digits that give the value back, with an exponent from `plain_digits` on.
fn float_text<T: LowerExp + FromStr + PartialEq>(value: T, plain_digits: u32) -> String {
    let shortest = format!("{value:e}");
    let Some((digits, _)) = shortest.split_once('e') else {
        return shortest.replace("inf", "Infinity");
    };
    // Of two that are equally near, PostgreSQL takes the even one.
    let precision = digits.bytes().filter(u8::is_ascii_digit).count() - 1;
    let even = Some(format!("{value:.precision$e}"));
    let text = even.filter(|it| it.parse::<T>().is_ok_and(|it| it == value));
    let text = text.unwrap_or(shortest);

    let (digits, exponent) = text.split_once('e').unwrap_or_default();
    match (exponent.parse::<i64>().unwrap_or(0), Numeric::parse(&text)) {
        _ if digits == "-0" => digits.to_owned(),
        (exponent, Ok(plain)) if (-4..plain_digits.into()).contains(&exponent) => plain.to_string(),
        (exponent, _) => format!("{digits}e{exponent:+03}"),
    }
}

impl From<&str> for Datum {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

macro_rules! datum_from {
    ($($from:ty => $variant:ident),*) => {$(
        impl From<$from> for Datum {
            fn from(value: $from) -> Self {
                Self::$variant(value)
            }
        }
    )*};
}
datum_from!(bool => Bool, i128 => Int, Numeric => Numeric, f64 => Float, String => Text, Interval => Interval);
