//! Avro schemas. `apache-avro` is not used: it neither keeps the text that identifies a schema, nor
//! applies aliases in its checks.

mod bare;
mod decode;
mod definitions;
mod encode;
mod logical;
mod outline;
mod parse;
mod resolution;
mod sample;

use std::collections::BTreeSet;

use indexmap::{IndexMap, IndexSet};

pub(crate) use self::bare::Bare;
use self::logical::Logical;
pub(crate) use self::parse::resolve;
use crate::json::Json;

#[derive(Debug)]
pub(crate) struct Avro {
    root: Type,
    /// The named types, in the order of their definitions.
    named: Vec<Named>,
    pub(crate) text: String,
    /// The text with the types of its references, and with sorted keys.
    pub(crate) identity: String,
}

#[derive(Debug)]
enum Type {
    Primitive(&'static str, Logical),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Named(usize),
}

#[derive(Debug)]
struct Named {
    full_name: String,
    /// Full names.
    aliases: BTreeSet<String>,
    shape: Shape,
}

#[derive(Debug)]
enum Shape {
    Record(IndexMap<String, Field>),
    Enum {
        symbols: IndexSet<String>,
        has_default: bool,
    },
    Fixed(u32, Logical),
}

#[derive(Debug)]
struct Field {
    ty: Type,
    aliases: Vec<String>,
    default: Option<Json>,
}

impl Avro {
    /// The full name of the outermost type, if it is a named one.
    pub(crate) fn record_name(&self) -> Option<&str> {
        matches!(self.root, Type::Named(_)).then(|| self.root.name(&self.named))
    }

    /// The names under which the JSON form wraps the values of unions.
    pub(crate) fn branch_names(&self) -> BTreeSet<&str> {
        let (mut names, mut pending) = (BTreeSet::new(), vec![&self.root]);
        for definition in &self.named {
            if let Shape::Record(fields) = &definition.shape {
                pending.extend(fields.values().map(|field| &field.ty));
            }
        }
        while let Some(ty) = pending.pop() {
            match ty {
                Type::Array(inner) | Type::Map(inner) => pending.push(inner),
                Type::Union(branches) => {
                    if Type::is_choice(branches) {
                        let wrapped = branches.iter().filter(|it| !it.is_null());
                        names.extend(wrapped.map(|it| it.name(&self.named)));
                    }
                    pending.extend(branches);
                }
                Type::Primitive(..) | Type::Named(_) => {}
            }
        }
        names
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        let Type::Named(index) = self.root else {
            return false;
        };
        matches!(&self.named[index].shape, Shape::Record(fields) if fields.contains_key(name))
    }
}

impl Type {
    fn is_null(&self) -> bool {
        matches!(self, Self::Primitive("null", _))
    }

    /// Whether a union has several branches besides null.
    fn is_choice(branches: &[Self]) -> bool {
        branches.iter().filter(|it| !it.is_null()).nth(1).is_some()
    }

    fn name<'a>(&self, named: &'a [Named]) -> &'a str {
        match self {
            Self::Primitive(name, _) => name,
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Named(index) => &named[*index].full_name,
        }
    }
}

/// The namespace and the simple name.
fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}
