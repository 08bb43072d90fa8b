//! Single values as text and as JSON. Unlike Arrow's JSON writer, this takes maps with any keys and
//! keeps NaN.

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::{DataType, IntervalUnit};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};

use crate::Result;
use crate::dialect::{Datum, TextType, UNCONSTRAINED};

const OPTIONS: FormatOptions<'static> = FormatOptions::new()
    .with_timestamp_format(Some("%Y-%m-%d %H:%M:%S%.f"))
    .with_timestamp_tz_format(Some("%Y-%m-%d %H:%M:%S%.f%:z"));

/// What the text of a value stands for.
#[derive(Clone, Copy, Debug)]
pub enum TextKind {
    /// A number, `NaN` or an infinity.
    Number,
    /// A boolean, a nested value or a JSON document, which JSON output has without quotes.
    Json,
    /// A length of time.
    Interval,
    /// Anything else.
    Other,
}

/// Says how to read the text of this type's values.
#[must_use]
pub fn text_kind(data_type: &DataType) -> TextKind {
    match (data_type, TextType::of(data_type)) {
        _ if *data_type == UNCONSTRAINED || data_type.is_numeric() => TextKind::Number,
        (_, Some(TextType::Json | TextType::Jsonb))
        | (DataType::Boolean | DataType::List(_) | DataType::Struct(_) | DataType::Map(..), None) => {
            TextKind::Json
        }
        (DataType::Interval(_) | DataType::Duration(_), _) => TextKind::Interval,
        _ => TextKind::Other,
    }
}

pub(crate) fn is_null(array: &dyn Array, row: usize) -> bool {
    array.is_null(row) || array.data_type().is_null()
}

/// `None` for NULL. Nested values are JSON.
pub(crate) fn text(array: &dyn Array, row: usize) -> Result<Option<String>> {
    let plain = || {
        ArrayFormatter::try_new(array, &OPTIONS)?
            .value(row)
            .try_to_string()
    };
    let of_dialect = || Datum::column(&array.slice(row, 1))?[0].to_text();
    Ok(Some(match array.data_type() {
        _ if is_null(array, row) => return Ok(None),
        own if *own == UNCONSTRAINED || TextType::of(own).is_some() => of_dialect()?,
        DataType::List(_) | DataType::Struct(_) | DataType::Map(..) => json(array, row)?,
        DataType::Binary | DataType::BinaryView => {
            format!("\\x{}", plain()?)
        }
        DataType::Decimal256(..) | DataType::Interval(IntervalUnit::MonthDayNano) => of_dialect()?,
        // Arrow has neither infinity nor `24:00:00`.
        DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..) => {
            plain().or_else(|_| of_dialect())?
        }
        DataType::Float32 | DataType::Float64 => plain()?.replace("inf", "Infinity"),
        _ => plain()?,
    }))
}

pub(crate) fn json(array: &dyn Array, row: usize) -> Result<String> {
    Ok(match array.data_type() {
        _ if is_null(array, row) => "null".to_owned(),
        own if *own == UNCONSTRAINED
            || matches!(TextType::of(own), Some(TextType::Json | TextType::Jsonb)) =>
        {
            text(array, row)?.unwrap_or_default()
        }
        DataType::List(_) => {
            let list = array.as_list::<i32>().value(row);
            let items = (0..list.len()).map(|index| json(&list, index));
            format!("[{}]", items.collect::<Result<Vec<_>>>()?.join(","))
        }
        own @ DataType::Struct(fields) if TextType::of(own).is_none() => {
            let members = fields.iter().zip(array.as_struct().columns());
            object(members.map(|(field, column)| Ok((field.name().clone(), json(column, row)?))))?
        }
        DataType::Map(..) => {
            let entries = array.as_map().value(row);
            let (keys, values) = (entries.column(0), entries.column(1));
            object(
                (0..entries.len()).map(|index| {
                    Ok((text(keys, index)?.unwrap_or_default(), json(values, index)?))
                }),
            )?
        }
        other => {
            let text = text(array, row)?.unwrap_or_default();
            let is_finite = other.is_numeric() && text.ends_with(|c: char| c.is_ascii_digit());
            if is_finite || *other == DataType::Boolean {
                text
            } else {
                quote(text)
            }
        }
    })
}

fn object(members: impl Iterator<Item = Result<(String, String)>>) -> Result<String> {
    let members =
        members.map(|member| member.map(|(name, value)| format!("{}:{value}", quote(name))));
    Ok(format!(
        "{{{}}}",
        members.collect::<Result<Vec<_>>>()?.join(",")
    ))
}

fn quote(text: String) -> String {
    serde_json::Value::String(text).to_string()
}
