//! Column types inferred from JSON values.

use flow_format::json::as_double;
use flow_model::{DataType, Field};
use serde_json::Value as Json;

/// Over all levels, since objects that are used as maps never stop having new fields.
const FIELDS_MAX: usize = 1000;
/// Deeper values are JSON text.
const DEPTH_MAX: usize = 8;

/// The narrowest type that holds all values seen so far.
#[derive(Default)]
enum Shape {
    #[default]
    Unknown,
    Scalar(DataType),
    /// BIGINT, with a value that no double holds.
    LargeInteger,
    Array(Box<Shape>),
    Object(Vec<(String, Shape)>),
}

/// A field that has had only NULLs, so that its type STRING is a guess.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntypedField {
    /// Its name, as in `order.refund`.
    pub name: String,
    /// The position of its column, and then its position in each row around it.
    pub path: Vec<usize>,
}

/// The fields of the JSON objects in a topic.
#[derive(Default)]
pub(super) struct JsonShape {
    root: Shape,
    field_count: usize,
}

impl JsonShape {
    pub(super) fn learn(&mut self, value: &Json) {
        if value.is_object() {
            self.root.learn(value, 0, &mut self.field_count);
        }
    }

    pub(super) fn fields(&self) -> Vec<Field> {
        match self.root.data_type() {
            DataType::Row(fields) => fields.to_vec(),
            _ => Vec::new(),
        }
    }

    pub(super) fn untyped(&self) -> Vec<UntypedField> {
        let mut found = self.root.untyped();
        found.retain(|it| !it.path.is_empty());
        found
    }
}

impl Shape {
    fn untyped(&self) -> Vec<UntypedField> {
        match self {
            Self::Unknown => vec![UntypedField {
                name: String::new(),
                path: Vec::new(),
            }],
            Self::Array(element) => element.untyped(),
            Self::Object(fields) => {
                let mut found = Vec::new();
                for (at, (name, shape)) in fields.iter().enumerate() {
                    found.extend(shape.untyped().into_iter().map(|inner| UntypedField {
                        name: match inner.path.is_empty() {
                            true => name.clone(),
                            false => format!("{name}.{}", inner.name),
                        },
                        path: [vec![at], inner.path].concat(),
                    }));
                }
                found
            }
            Self::Scalar(_) | Self::LargeInteger => Vec::new(),
        }
    }

    fn learn(&mut self, value: &Json, depth: usize, field_count: &mut usize) {
        use DataType::{BigInt, Boolean, Double};
        if matches!(self, Self::Unknown) && depth < DEPTH_MAX {
            match value {
                Json::Array(_) => *self = Self::Array(Box::default()),
                Json::Object(_) => *self = Self::Object(Vec::new()),
                _ => {}
            }
        }
        match (&mut *self, value) {
            (_, Json::Null) => {}
            (Self::Scalar(Double), _) if as_double(value).is_some() => {}
            (Self::LargeInteger, _) if value.is_i64() => {}
            (Self::Unknown | Self::Scalar(BigInt), _)
                if value.is_i64() && as_double(value).is_none() =>
            {
                *self = Self::LargeInteger
            }
            (Self::Array(element), Json::Array(items)) => items
                .iter()
                .for_each(|item| element.learn(item, depth + 1, field_count)),
            (Self::Object(fields), Json::Object(members)) => {
                for (name, member) in members {
                    let index = fields
                        .iter()
                        .position(|(known, _)| known == name)
                        .unwrap_or(fields.len());
                    if index == fields.len() && *field_count < FIELDS_MAX {
                        *field_count += 1;
                        fields.push((name.clone(), Self::Unknown));
                    }
                    if let Some((_, shape)) = fields.get_mut(index) {
                        shape.learn(member, depth + 1, field_count);
                    }
                }
            }
            (Self::Unknown | Self::Scalar(Boolean), Json::Bool(_)) => *self = Self::Scalar(Boolean),
            (Self::Unknown | Self::Scalar(BigInt), _) if value.is_i64() => {
                *self = Self::Scalar(BigInt)
            }
            (Self::Unknown | Self::Scalar(BigInt), _) if value.is_f64() => {
                *self = Self::Scalar(Double)
            }
            _ => *self = Self::Scalar(DataType::String),
        }
    }

    fn data_type(&self) -> DataType {
        match self {
            Self::Scalar(data_type) => data_type.clone(),
            Self::LargeInteger => DataType::BigInt,
            Self::Array(element) => DataType::array(element.data_type()),
            Self::Object(fields) if !fields.is_empty() => DataType::Row(
                fields
                    .iter()
                    .map(|(name, shape)| Field::new(name, shape.data_type()))
                    .collect(),
            ),
            Self::Unknown | Self::Object(_) => DataType::String,
        }
    }
}

/// Gives the fields of a value names that no other column has.
pub(super) fn as_columns(mut fields: Vec<Field>) -> Vec<Field> {
    for field in &mut fields {
        field.name = flow_sql::column_of_field(&field.name);
    }
    fields
}
