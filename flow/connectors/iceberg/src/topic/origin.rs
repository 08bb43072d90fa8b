//! The value of the column `_kafka`, from which a user may have dropped members.

use flow_connector_api::Record;
use flow_model::Value;
use iceberg::spec::{NestedField, NestedFieldRef, PrimitiveType, Type};

use crate::files::packed::{put_bytes, put_group, put_value};
use crate::schema::{conform, conform_primitive};

pub(super) fn bytes(value: Option<&[u8]>) -> Value {
    value.map_or(Value::Null, |bytes| Value::Bytes(bytes.into()))
}

pub(super) fn describe(record: &Record, partition: i32, members: &[NestedFieldRef]) -> Value {
    Value::List(
        members
            .iter()
            .map(|it| member(record, partition, it))
            .collect(),
    )
}

/// Appends what [`describe`] returns, if that fits the members.
pub(super) fn pack(
    record: &Record,
    partition: i32,
    members: &[NestedFieldRef],
    out: &mut Vec<u8>,
) -> Option<()> {
    put_group(out, members.len());
    for field in members {
        match (&*field.field_type, &*field.name, &record.key) {
            (Type::Primitive(PrimitiveType::Binary), "key", Some(key)) => put_bytes(out, key),
            (Type::List(_), "headers", _) if record.headers.is_empty() => put_group(out, 0),
            (column, ..) => {
                let mut value = member(record, partition, field);
                let fits = match column {
                    _ if value.is_null() => !field.required,
                    Type::Primitive(primitive) => conform_primitive(primitive, &mut value),
                    _ => conform(field, &mut value).is_ok(),
                };
                fits.then(|| put_value(out, &value))?;
            }
        }
    }
    Some(())
}

#[inline(always)]
fn member(record: &Record, partition: i32, field: &NestedField) -> Value {
    match &*field.name {
        "partition" => Value::Int(partition.into()),
        "offset" => record.offset.map_or(Value::Null, Value::Int),
        "timestamp" => record
            .timestamp
            .filter(|it| *it >= 0)
            .map_or(Value::Null, Value::millis),
        "key" => bytes(record.key.as_deref()),
        "headers" if let Type::List(list) = &*field.field_type => {
            headers(record, &list.element_field.field_type)
        }
        _ => Value::Null,
    }
}

fn headers(record: &Record, element: &Type) -> Value {
    let members = match element {
        Type::Struct(members) => members.fields(),
        _ => &[],
    };
    let headers = record.headers.iter().map(|(name, value)| {
        // Their types tell the two apart, also after a user has renamed them.
        let mut unused = (Some(name), value.as_deref());
        let values = members.iter().map(|member| match &*member.field_type {
            Type::Primitive(PrimitiveType::String) if let Some(name) = unused.0.take() => {
                Value::string(String::from_utf8_lossy(name))
            }
            Type::Primitive(PrimitiveType::Binary) => bytes(unused.1.take()),
            _ => Value::Null,
        });
        Value::List(values.collect())
    });
    Value::List(headers.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::{optional, parse_type};

    #[test]
    fn headers_fit_after_a_user_has_changed_their_members() {
        let record = Record {
            headers: vec![(b"k".into(), Some(b"v".into()))],
            ..Record::default()
        };
        let (key, value) = (|| Value::string("k"), || bytes(Some(b"v")));
        for (members, expected) in [
            (json!({"key": "string"}), vec![key()]),
            (json!({"value": "binary"}), vec![value()]),
            (
                json!({"value": "binary", "name": "string", "note": "string"}),
                vec![value(), key(), Value::Null],
            ),
        ] {
            let field = optional("headers", parse_type(&json!([members])).unwrap());
            assert_eq!(member(&record, 0, &field).as_list()[0].as_list(), expected);
        }
    }
}
