//! Converts between the values and types of jobs and those of the dialect.

use chrono_tz::Tz;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType as Arrow, TimestampNanosecondType};
use flow_model::{DataType as T, Field, SourceType, Timestamp, Value, exact};

use super::datetime::DAY_MICROS;
use super::datum::{Datum, strict_cast};
use super::numeric::{Numeric, Rounding};
use super::text_types::TextType;
use super::type_rules::{Class, WHOLE, digits, has_zone};
use super::{invalid, out_of_range, source_columns, unsupported};
use crate::postgres::data_type::{postgres_type, sql_name};
use crate::{Result, columns};

/// A job's type for [`WHOLE`], which becomes a `BIGINT` in its result.
const WHOLE_IN_JOBS: T = T::Decimal(31, 0);
/// The most places of a number that needs more than 38 digits.
const SCALE_MAX: i64 = 20;

/// Returns the type in which a job keeps values of the dialect.
pub(crate) fn job_type(own: &Arrow) -> Result<T> {
    Ok(match (Class::of(own), own) {
        (Class::Null, _) => T::Null,
        (Class::Bool, _) => T::Boolean,
        (_, Arrow::Int8) => T::TinyInt,
        (_, Arrow::Int16) => T::SmallInt,
        (_, Arrow::Int32) => T::Int,
        (Class::Int, _) => T::BigInt,
        (_, Arrow::Float32) => T::Float,
        (Class::Float, _) => T::Double,
        _ if *own == WHOLE => WHOLE_IN_JOBS,
        (_, Arrow::Decimal128(precision, scale @ 0..)) => T::Decimal(*precision, *scale as u8),
        (Class::Numeric, _) => T::Decimal(38, digits(own).1.min(SCALE_MAX) as u8),
        (Class::Text, _) => T::String,
        (Class::Padded, _) => SourceType::Padded(None).data_type(),
        (Class::Json, _) if TextType::of(own) == Some(TextType::Jsonb) => {
            SourceType::Jsonb.data_type()
        }
        (Class::Json, _) => SourceType::Json.data_type(),
        (Class::Interval, _) => SourceType::Interval.data_type(),
        (Class::Date, _) => T::Date,
        (Class::Time, _) => SourceType::Time.data_type(),
        (Class::Timestamp, _) if has_zone(own) => T::TimestampLtz(6),
        (Class::Timestamp, _) => T::Timestamp(6),
        (_, Arrow::Binary | Arrow::BinaryView) => T::Bytes,
        (_, Arrow::List(element)) => T::array(job_type(element.data_type())?),
        (_, Arrow::Struct(fields)) => {
            let fields = fields.iter().map(|it| match job_type(it.data_type())? {
                inner if let Some(source) = SourceType::within(&inner) => {
                    Err(invalid(source.refusal("ROW")))
                }
                inner => Ok(Field::new(it.name(), inner)),
            });
            T::Row(fields.collect::<Result<_>>()?)
        }
        (_, Arrow::Map(entry, _)) if let T::Row(parts) = job_type(entry.data_type())? => {
            T::map(parts[0].data_type.clone(), parts[1].data_type.clone())
        }
        (Class::Other, _) => return Err(unsupported(format!("the type {own} in a job"))),
    })
}

/// Returns values of a job as the column that a query would have.
pub(super) fn column(data_type: &T, values: &[&Value]) -> Result<ArrayRef> {
    let plain = columns::array(&SourceType::untagged(data_type), values)?;
    let to = source_columns::data_type(plain.data_type(), SourceType::within(data_type).as_ref());
    source_columns::convert_column(plain, &to)
}

/// Returns a value without building a [`column`], if its type allows that.
pub(super) fn datum(value: &Value, own: &Arrow, zone: Tz) -> Option<Datum> {
    Some(match (value, own) {
        (Value::Null, _) => Datum::Null,
        (Value::Int(days), Arrow::Date32) => Datum::Date(*days),
        (Value::Int(number), _) if own.is_integer() => Datum::Int((*number).into()),
        (Value::Double(number), Arrow::Float64) => Datum::Float(*number),
        (Value::Decimal(digits), Arrow::Decimal128(_, scale)) => {
            Numeric::new(*digits, (*scale).into()).into()
        }
        (Value::String(text), _) if matches!(Class::of(own), Class::Text | Class::Json) => {
            text.as_str().into()
        }
        (Value::Timestamp(time), _) => {
            let micros = time
                .millis
                .checked_mul(1000)?
                .checked_add((time.nanos / 1000).into())?;
            Datum::Timestamp(micros, has_zone(own).then_some(zone))
        }
        _ => return None,
    })
}

/// Returns the values of a column, whose [type in a job](job_type) is `to`. Sets `has_lost_digits`
/// if that type leaves [too little](exact::has_lost_digits) of a number.
pub(crate) fn values(array: &dyn Array, to: &T, has_lost_digits: &mut bool) -> Result<Vec<Value>> {
    // The dialect has only microseconds.
    if let (Some(times), T::Timestamp(7..) | T::TimestampLtz(7..)) =
        (array.as_primitive_opt::<TimestampNanosecondType>(), to)
    {
        let exact = |nanos: i64| {
            Timestamp {
                millis: nanos.div_euclid(1_000_000),
                nanos: nanos.rem_euclid(1_000_000) as u32,
            }
            .into()
        };
        return Ok(times
            .iter()
            .map(|it| it.map_or(Value::Null, exact))
            .collect());
    }
    Datum::column(array)?
        .iter()
        .map(|it| value(it, array.data_type(), to, has_lost_digits))
        .collect()
}

/// Converts one value of the type `own`.
pub(super) fn value(
    datum: &Datum,
    own: &Arrow,
    to: &T,
    has_lost_digits: &mut bool,
) -> Result<Value> {
    let overflow = || out_of_range(&sql_name(&postgres_type(own)));
    Ok(match (datum, to) {
        (Datum::Null, _) => Value::Null,
        (Datum::Bool(value), T::Boolean) => (*value).into(),
        _ if to.is_integer() => {
            let number = i64::try_from(datum.int()?)
                .ok()
                .filter(|it| to.wrap(*it) == *it);
            number.ok_or_else(overflow)?.into()
        }
        (_, T::Float | T::Double) => Some(datum.float()?)
            .filter(|it| !it.is_nan())
            .unwrap_or(f64::NAN)
            .into(),
        (_, T::Decimal(precision, scale)) => {
            let number = datum.numeric()?;
            let rounded = number.round((*scale).into(), Rounding::HalfAway);
            let digits = rounded
                .stored(*precision, *scale as i8)
                .ok()
                .and_then(|it| i128::try_from(it).ok());
            let cause = || {
                invalid(format!(
                    "a result is out of range for {to}; cast an operand to double precision"
                ))
            };
            let digits = digits.ok_or_else(cause)?;
            // A number can be too small for a double too.
            *has_lost_digits |= number.scale > rounded.scale
                && number.signum() != 0
                && (digits == 0 || exact::has_lost_digits((digits, *scale), || number.to_float()));
            digits.into()
        }
        (_, T::Date) => datum.micros()?.div_euclid(DAY_MICROS).into(),
        (_, T::Time(digits)) => {
            let (micros, digits) = (datum.micros()?, u32::from(*digits).min(3));
            if micros >= DAY_MICROS {
                return Err(overflow());
            } else if micros % 10_i64.pow(6 - digits) != 0 {
                return Err(invalid(format!(
                    "{to} holds {digits} places of a second, but the value is {}; apply date_trunc to the timestamp that it comes from",
                    datum.to_text()?
                )));
            }
            (micros / 1000).into()
        }

        (_, T::Timestamp(_) | T::TimestampLtz(_)) => {
            let micros = datum.micros()?;
            Timestamp {
                millis: micros.div_euclid(1000),
                nanos: micros.rem_euclid(1000) as u32 * 1000,
            }
            .into()
        }
        (Datum::Other(row), T::Bytes) => Value::Bytes(
            strict_cast(row, &Arrow::Binary)?
                .as_binary::<i32>()
                .value(0)
                .into(),
        ),
        (Datum::Other(row), T::Array(element)) => {
            Value::List(values(&row.as_list::<i32>().value(0), element, has_lost_digits)?.into())
        }
        (Datum::Other(row), T::Row(fields)) => {
            let members = row.as_struct().columns().iter().zip(fields.iter());
            members
                .map(|(it, field)| Ok(values(it, &field.data_type, has_lost_digits)?.remove(0)))
                .collect::<Result<_>>()?
        }
        (Datum::Other(row), T::Map(key, item)) => {
            let entries = row.as_map().value(0);
            Value::Map(
                values(entries.column(0), key, has_lost_digits)?
                    .into_iter()
                    .zip(values(entries.column(1), item, has_lost_digits)?)
                    .collect(),
            )
        }
        (Datum::Text(text), _) => Value::string(text),
        _ => datum.to_text()?.into(),
    })
}
