//! The SQL type of a JSON Schema.

use flow_model::{DataType, Field};
use serde_json::Value as Json;

use super::{Walk, merge, row};
use crate::Registered;

/// The schema and its references, by name.
struct Documents(Vec<(String, Json)>);

pub(super) fn data_type(registered: &Registered) -> Result<DataType, String> {
    let own = (String::new(), registered.text.clone());
    let parse = |(name, text): &(String, String)| Ok((name.clone(), text.parse()?));
    let parsed: serde_json::Result<_> = [&own]
        .into_iter()
        .chain(&registered.references)
        .map(parse)
        .collect();
    let documents = Documents(parsed.map_err(|cause| cause.to_string())?);
    let data_type = documents.type_of(&documents.0[0].1, "", &mut Walk::new());
    // Only the members of an object are columns.
    Ok(match data_type {
        Some(row @ DataType::Row(_)) => row,
        _ => DataType::Row([].into()),
    })
}

/// JSON's integers are all BIGINT, and are numbers too.
fn either(a: &DataType, b: &DataType) -> DataType {
    if a != b && a.is_numeric() && b.is_numeric() {
        DataType::Double
    } else {
        merge(a, b)
    }
}

impl Documents {
    /// Returns the type of a schema that is a part of `document`, or `None` if it allows only null.
    fn type_of(&self, schema: &Json, document: &str, walk: &mut Walk) -> Option<DataType> {
        if let Some(reference) = schema["$ref"].as_str() {
            return Some(self.referred(reference, document, walk));
        }
        let names = match &schema["type"] {
            Json::Array(names) => names.iter().filter_map(Json::as_str).collect(),
            name => Vec::from_iter(name.as_str()),
        };
        let parts = ["oneOf", "anyOf", "allOf"].map(|key| schema[key].as_array());
        let parts = Vec::from_iter(parts.into_iter().flatten().flatten());

        let mut types = Vec::new();
        if schema["properties"].is_object() || (names.contains(&"object") && parts.is_empty()) {
            types.push(self.object(schema, document, walk));
        }
        for name in &names {
            types.extend(match *name {
                "null" | "object" => None,
                "boolean" => Some(DataType::Boolean),
                "integer" => Some(DataType::BigInt),
                "number" => Some(DataType::Double),
                "array" => Some(walk.enter("", 1, |walk| {
                    DataType::array(self.member(&schema["items"], document, walk))
                })),
                _ => Some(DataType::String),
            });
        }
        // Beside a type, a part may only add constraints.
        let has_type = !types.is_empty();
        let typed = parts.iter().filter(|part| {
            !has_type
                || ["$ref", "type", "properties"]
                    .iter()
                    .any(|key| part.get(key).is_some())
        });
        types.extend(typed.filter_map(|part| self.type_of(part, document, walk)));

        let anything = (names.is_empty() && parts.is_empty()).then_some(DataType::String);
        types
            .into_iter()
            .reduce(|all, next| either(&all, &next))
            .or(anything)
    }

    fn member(&self, schema: &Json, document: &str, walk: &mut Walk) -> DataType {
        self.type_of(schema, document, walk)
            .unwrap_or(DataType::String)
    }

    fn object(&self, schema: &Json, document: &str, walk: &mut Walk) -> DataType {
        match (
            schema["properties"].as_object(),
            &schema["additionalProperties"],
        ) {
            (Some(properties), _) if !properties.is_empty() => {
                walk.enter("", properties.len(), |walk| {
                    let field = |(name, it): (&String, _)| {
                        Field::new(name, self.member(it, document, walk))
                    };
                    row(properties.iter().map(field).collect())
                })
            }
            (_, values @ Json::Object(_)) => walk.enter("", 1, |walk| {
                DataType::map(DataType::String, self.member(values, document, walk))
            }),
            _ => DataType::String,
        }
    }

    fn referred(&self, reference: &str, document: &str, walk: &mut Walk) -> DataType {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let name = if name.is_empty() { document } else { name };
        let found = self
            .0
            .iter()
            .find(|(known, root)| known == name || root["$id"] == name);
        let Some((name, target)) =
            found.and_then(|(name, root)| Some((name, root.pointer(pointer)?)))
        else {
            return DataType::String;
        };
        walk.enter(&format!("{name}#{pointer}"), 1, |walk| {
            self.member(target, name, walk)
        })
    }
}
