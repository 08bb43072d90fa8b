//! Parses the values that `postgres-source` writes to `debezium-json` in PostgreSQL's text form,
//! although JSON has another form for their type. No such text is valid in that other form, so the
//! two cannot be confused.

use flow_cdc::{Value as Parsed, parse_array, parse_bytes};
use flow_model::{DataType, Value};

use super::encoded::check_scale;
use crate::{RecordError, scalar};

/// Reads a value of this type, or an array of them with this many dimensions.
pub(super) fn parse(
    text: &str,
    data_type: &DataType,
    dimensions: usize,
    is_lossless: bool,
) -> Result<Value, RecordError> {
    if dimensions == 0 {
        return element(text, data_type);
    }
    let expected = || RecordError::new("expected a JSON array, or a PostgreSQL array from index 1");
    array(
        parse_array(text).ok_or_else(expected)?,
        data_type,
        dimensions,
        is_lossless,
    )
}

fn array(
    parsed: Parsed<'_>,
    data_type: &DataType,
    dimensions: usize,
    is_lossless: bool,
) -> Result<Value, RecordError> {
    match (parsed, dimensions) {
        (Parsed::Null, _) => Ok(Value::Null),
        (Parsed::Text(text), 0) => {
            if is_lossless {
                check_scale(&text, data_type)?;
            }
            element(&text, data_type)
        }
        (Parsed::List(items), 1..) => {
            let items = items.into_iter();
            let items = items.map(|item| array(item, data_type, dimensions - 1, is_lossless));
            Ok(Value::List(items.collect::<Result<_, _>>()?))
        }
        _ => Err(RecordError::new(
            "the array has another number of dimensions",
        )),
    }
}

fn element(text: &str, data_type: &DataType) -> Result<Value, RecordError> {
    let value = match data_type {
        DataType::Boolean if text == "t" => Some(true.into()),
        DataType::Bytes if text.starts_with('\\') => {
            parse_bytes(text).map(|bytes| Value::Bytes(bytes.into()))
        }
        DataType::TimestampLtz(_) => scalar::parse(&text.replace("+00", "Z"), data_type, b' '),
        _ => scalar::parse(text, data_type, b' '),
    };
    value
        .or_else(|| scalar::infinite(text, data_type))
        .ok_or_else(|| scalar::invalid(text, data_type, b' '))
}
