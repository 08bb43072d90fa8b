//! Reads the decimals, dates and times that Kafka Connect and Debezium encode as Base64 or as
//! numbers.

use base64::prelude::{BASE64_STANDARD, Engine};
use flow_cdc::Type;
use flow_cdc::debezium::{self, Modes, Schema};
use flow_model::{DataType, Value, decimal};
use serde_json::value::RawValue;

use crate::{RecordError, scalar};

const NEEDS_SCALE: &str = "; if it is Debezium's Base64, the record lacks its scale: set \
    `decimal.handling.mode=string` in Debezium, or `value.converter.schemas.enable=true` there and \
    'schema-include' here";

/// Returns the type by which a column's values are decoded.
fn source_type(data_type: &DataType) -> Type {
    match data_type {
        DataType::Date => Type::Date,
        DataType::Time(_) => Type::Time,
        DataType::Timestamp(precision) | DataType::TimestampLtz(precision) => Type::Timestamp {
            precision: (*precision).into(),
            has_zone: false,
        },
        DataType::Decimal(..) | DataType::Float | DataType::Double => Type::Number,
        _ if data_type.is_integer() => Type::Number,
        _ => Type::Text,
    }
}

/// Whether a column gets what the values of a schema mean. As in Flink, a declared BIGINT or STRING
/// gets a time as it is written.
pub(super) fn applies(schema: &Schema, data_type: &DataType, is_lossless: bool) -> bool {
    schema.is_encoded()
        && match source_type(data_type) {
            Type::Number => schema.is_decimal(),
            Type::Text => is_lossless && *data_type == DataType::String,
            _ => true,
        }
}

pub(super) fn read(
    json: &RawValue,
    schema: Option<&Schema>,
    data_type: &DataType,
    is_lossless: bool,
) -> Result<Value, RecordError> {
    let value = debezium::read(json, schema, &source_type(data_type), Modes::default());
    let Some(mut text) = value.map_err(RecordError::new)?.into_postgres() else {
        return Ok(Value::Null);
    };
    if matches!(data_type, DataType::TimestampLtz(_)) {
        text.to_mut().push('Z');
    }
    if is_lossless {
        check_scale(&text, data_type)?;
    }
    scalar::parse(&text, data_type, b' ').ok_or_else(|| scalar::invalid(&text, data_type, b' '))
}

/// Refuses a decimal that its column would round.
pub(super) fn check_scale(text: &str, data_type: &DataType) -> Result<(), RecordError> {
    if let DataType::Decimal(_, scale) = data_type
        && decimal::last_place(text).is_some_and(|place| place > i64::from(*scale))
    {
        return Err(RecordError::new(format!(
            "{data_type} would round {text}; declare a table with the type that you need"
        )));
    }
    Ok(())
}

/// Reads a value without a schema that Flink's conversion has refused with `error`.
#[cold]
pub(super) fn read_refused(
    text: &str,
    data_type: &DataType,
    mut error: RecordError,
) -> Result<Value, RecordError> {
    match (
        source_type(data_type),
        serde_json::from_str::<&RawValue>(text),
    ) {
        (Type::Number, Ok(json)) if text.starts_with('{') => {
            read(json, None, data_type, false).or(Err(error))
        }
        (Type::Number, Err(_)) if !text.is_empty() && BASE64_STANDARD.decode(text).is_ok() => {
            error.cause += NEEDS_SCALE;
            Err(error)
        }
        (Type::Number | Type::Text, _) => Err(error),
        (_, Ok(json)) => read(json, None, data_type, false),
        // Debezium writes an instant in ISO 8601, whatever the table's options say.
        (_, Err(_)) if matches!(data_type, DataType::TimestampLtz(_)) => {
            scalar::parse(text, data_type, b'T').ok_or(error)
        }
        (_, Err(_)) => Err(error),
    }
}
