//! Column types inferred from JSON values.

use flow_format::json::{as_double, as_instant};
use flow_model::{DataType, Field, Options};
use flow_sql::documents::{DOCUMENTS, TIMES, UNCHECKED, set_list};
use serde_json::Value as Json;

/// Of the record, and within each of its fields. Objects that are used as maps never stop having new ones.
const FIELDS_MAX: usize = 1000;
/// Within all fields of the record.
const MEMBERS_MAX: usize = 5000;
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
    /// Strings that are all times of RFC 3339.
    Instant,
    /// No other shape holds them.
    Mixed,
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

/// The columns that a sample suggests. Each record is checked against them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Guess {
    /// The columns, with a ROW for each object.
    pub fields: Vec<Field>,
    /// The objects and the arrays among them, and the paths of all fields with several types.
    pub(super) documents: Vec<String>,
    /// The paths of the texts that are no strings, or not only.
    pub(super) unchecked: Vec<String>,
    /// The paths of the fields whose strings are times.
    times: Vec<String>,
}

impl Guess {
    pub(super) fn set_options(&self, options: &mut Options) {
        set_list(options, DOCUMENTS, &self.documents);
        set_list(options, TIMES, &self.times);
        options.set(UNCHECKED, self.unchecked.join(";"));
    }

    /// Whether no field of a record was left out for lack of room.
    pub fn has_all_fields(&self) -> bool {
        self.fields.len() < FIELDS_MAX
    }

    /// Whether a column's values have several types.
    pub fn is_mixed(&self, column: usize) -> bool {
        self.fields.get(column).is_some_and(|it| {
            let name = flow_sql::field_of_column(&it.name);
            it.data_type == DataType::String && self.documents.iter().any(|it| it == name)
        })
    }
}

/// The fields of the JSON objects in a topic.
#[derive(Default)]
pub(super) struct JsonShape {
    /// Each has its name, and the number of members within it.
    fields: Vec<(String, Shape, usize)>,
    member_count: usize,
}

impl JsonShape {
    pub(super) fn learn(&mut self, value: &Json) {
        for (name, member) in value.as_object().into_iter().flatten() {
            let known = self.fields.iter().position(|it| it.0 == *name);
            let index = known.unwrap_or(self.fields.len());
            if known.is_none() && index < FIELDS_MAX {
                self.fields.push((name.clone(), Shape::Unknown, 0));
            }
            if let Some((_, shape, count)) = self.fields.get_mut(index) {
                let before = (FIELDS_MAX - *count).min(MEMBERS_MAX - self.member_count);
                let mut room = before;
                shape.learn(member, 1, &mut room);
                *count += before - room;
                self.member_count += before - room;
            }
        }
    }

    pub(super) fn fields(&self) -> Vec<Field> {
        let fields = self.fields.iter();
        fields
            .map(|it| Field::new(&it.0, it.1.data_type()))
            .collect()
    }

    pub(super) fn guess(&self) -> Guess {
        let mut guess = Guess {
            fields: as_columns(self.fields()),
            ..Guess::default()
        };
        for (name, shape, _) in &self.fields {
            if matches!(shape, Shape::Array(_) | Shape::Object(_)) {
                guess.documents.push(name.clone());
            }
            shape.add_texts(name, &mut guess);
        }
        guess
    }

    pub(super) fn untyped(&self) -> Vec<UntypedField> {
        untyped_within(self.fields.iter().map(|it| (&it.0, &it.1)))
    }
}

fn untyped_within<'a>(fields: impl Iterator<Item = (&'a String, &'a Shape)>) -> Vec<UntypedField> {
    let mut found = Vec::new();
    for (at, (name, shape)) in fields.enumerate() {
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

impl Shape {
    fn untyped(&self) -> Vec<UntypedField> {
        match self {
            Self::Unknown => vec![UntypedField {
                name: String::new(),
                path: Vec::new(),
            }],
            Self::Array(element) => element.untyped(),
            Self::Object(fields) => untyped_within(fields.iter().map(|it| (&it.0, &it.1))),
            Self::Scalar(_) | Self::LargeInteger | Self::Instant | Self::Mixed => Vec::new(),
        }
    }

    /// Lists the fields within it that are a STRING, and say more or less than that.
    fn add_texts(&self, path: &str, guess: &mut Guess) {
        match self {
            Self::Array(element) => element.add_texts(path, guess),
            Self::Object(fields) if !fields.is_empty() => {
                for (name, shape) in fields {
                    shape.add_texts(&format!("{path}.{name}"), guess);
                }
            }
            Self::Unknown | Self::Object(_) => guess.unchecked.push(path.to_owned()),
            Self::Mixed => {
                guess.unchecked.push(path.to_owned());
                guess.documents.push(path.to_owned());
            }
            Self::Instant => guess.times.push(path.to_owned()),
            Self::Scalar(_) | Self::LargeInteger => {}
        }
    }

    /// `room` is the number of members that it may add.
    fn learn(&mut self, value: &Json, depth: usize, room: &mut usize) {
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
            (Self::Array(element), Json::Array(items)) => {
                for item in items {
                    element.learn(item, depth + 1, room);
                }
                // As an array of texts, it would have 9 after 100.
                if matches!(**element, Self::Mixed) {
                    *self = Self::Mixed;
                }
            }
            (Self::Object(fields), Json::Object(members)) => {
                for (name, member) in members {
                    let index = fields
                        .iter()
                        .position(|(known, _)| known == name)
                        .unwrap_or(fields.len());
                    if index == fields.len() && *room > 0 {
                        *room -= 1;
                        fields.push((name.clone(), Self::Unknown));
                    }
                    if let Some((_, shape)) = fields.get_mut(index) {
                        shape.learn(member, depth + 1, room);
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
            (Self::Unknown | Self::Instant, Json::String(text)) if as_instant(text).is_some() => {
                *self = Self::Instant
            }
            (Self::Unknown | Self::Instant | Self::Scalar(DataType::String), Json::String(_)) => {
                *self = Self::Scalar(DataType::String)
            }
            _ => *self = Self::Mixed,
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
            Self::Unknown | Self::Instant | Self::Mixed | Self::Object(_) => DataType::String,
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
