//! Finds the values that a column of numbers or booleans would take, but change, after the source has
//! given that column another type. The text `01234` parses as an integer, and a float rounds any decimal.

use flow_model::{Value, decimal};
use iceberg::spec::{NestedField, PrimitiveType as P};
use serde_json::value::RawValue;

use super::json::{Encoding, read_column};

/// Whether a column can change values of the type that the source describes.
pub(super) fn may_change_values(column: &NestedField, described: &NestedField) -> bool {
    let [column, described] = [column, described].map(|it| it.field_type.as_primitive_type());
    matches!(
        column.zip(described),
        Some(
            (
                P::Boolean | P::Int | P::Long | P::Decimal { .. } | P::Float | P::Double,
                P::String
            ) | (P::Float | P::Double, P::Int | P::Long | P::Decimal { .. })
        )
    )
}

/// Fails unless a value is the same in such a column as in the source.
pub(super) fn check_unchanged(
    json: &RawValue,
    column: &NestedField,
    described: &NestedField,
    encoding: Encoding<'_>,
) -> Result<(), String> {
    // A `numeric` without a precision is text too, and its last zeros are no part of its value.
    let has_places = matches!(
        column.field_type.as_primitive_type(),
        Some(P::Decimal { .. } | P::Float | P::Double)
    );
    let text_in = |field: &NestedField| {
        let text = text_of(&read_column(json, field, encoding)?, field);
        Ok::<_, String>(match has_places && text.contains('.') {
            true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
            false => text,
        })
    };
    let (stored, original) = (text_in(column)?, text_in(described)?);
    match stored == original {
        true => Ok(()),
        false => Err(format!(
            "column `{}`: the type {} would make {stored:?} of {original:?}",
            column.name, column.field_type
        )),
    }
}

fn text_of(value: &Value, field: &NestedField) -> String {
    match (value, field.field_type.as_primitive_type()) {
        (Value::Bool(it), _) => it.to_string(),
        (Value::Int(it), _) => it.to_string(),
        (Value::Double(it), Some(P::Float)) => (*it as f32).to_string(),
        (Value::Double(it), _) => it.to_string(),
        (Value::Decimal(digits), Some(P::Decimal { scale, .. })) => {
            let mut text = Vec::new();
            decimal::write(&mut text, (*digits, *scale as u8), decimal::Notation::Plain);
            String::from_utf8_lossy(&text).into_owned()
        }
        (Value::String(it), _) => it.to_string(),
        _ => String::new(),
    }
}
