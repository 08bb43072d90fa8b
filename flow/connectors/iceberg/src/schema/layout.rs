//! Puts the values of SQL rows in the order of a table's columns.

use flow_model::{DataType, Field, Value};
use iceberg::spec::{NestedFieldRef, Type};

use super::member;

/// Where the columns of a table are in the rows of an input. It stays valid as the table grows.
pub struct Layout(Vec<Option<Origin>>);

/// The field of a SQL row that fills a column.
struct Origin {
    index: usize,
    shape: Shape,
}

/// How the parts of a nested value are reordered.
enum Shape {
    /// The value holds no struct, so it is taken as it is.
    Plain,
    Struct(Layout),
    List(Box<Shape>),
    Map(Box<[Shape; 2]>),
}

impl Layout {
    pub(crate) fn new(columns: &[NestedFieldRef], fields: &[Field]) -> Self {
        let origin = |column: &NestedFieldRef| {
            let index = fields.iter().position(|field| field.name == column.name)?;
            let shape = Shape::new(&column.field_type, &fields[index].data_type);
            Some(Origin { index, shape })
        };
        Self(columns.iter().map(origin).collect())
    }

    pub(crate) fn arrange(&self, values: &[Value]) -> Vec<Value> {
        let value = |origin: &Option<Origin>| match origin {
            Some(Origin { index, shape }) => shape.arrange(member(values, *index)),
            None => Value::Null,
        };
        self.0.iter().map(value).collect()
    }
}

impl Shape {
    fn new(column: &Type, input: &DataType) -> Self {
        match (column, input, input.entry()) {
            (Type::Struct(members), DataType::Row(fields), _) => {
                Self::Struct(Layout::new(members.fields(), fields))
            }
            (Type::List(list), DataType::Array(element), _) => {
                Self::List(Self::new(&list.element_field.field_type, element).into())
            }
            (Type::Map(map), _, Some((key, value))) => Self::Map(Box::new([
                Self::new(&map.key_field.field_type, key),
                Self::new(&map.value_field.field_type, value),
            ])),
            _ => Self::Plain,
        }
    }

    fn arrange(&self, value: &Value) -> Value {
        match (self, value) {
            (Self::Struct(layout), Value::List(members)) => {
                Value::List(layout.arrange(members).into())
            }
            (Self::List(shape), Value::List(items)) => {
                Value::List(items.iter().map(|item| shape.arrange(item)).collect())
            }
            (Self::Map(shapes), Value::Map(entries)) => {
                let entry = |(key, value): &_| (shapes[0].arrange(key), shapes[1].arrange(value));
                Value::Map(entries.iter().map(entry).collect())
            }
            _ => value.clone(),
        }
    }
}
