//! The types of a dataflow, with aliases resolved.

use std::collections::BTreeMap;
use std::fmt;

use flow_yaml::{Error, Spanned};
use heck::{ToSnakeCase, ToUpperCamelCase};

use crate::grammar::{Rename, Tagging, Text, TypeDefinition};

pub(crate) const NUMBERS: [&str; 10] = [
    "u8", "u16", "u32", "u64", "i8", "i16", "i32", "i64", "f32", "f64",
];
/// Rust names that generated code or operators need for themselves.
const RESERVED: [&str; 6] = ["String", "Vec", "Option", "Result", "Self", "Bytes"];
const ALIAS_DEPTH_MAX: usize = 64;

/// A type of a dataflow, which displays as Rust.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Null,
    Bool,
    /// One of [`NUMBERS`].
    Number(&'static str),
    String,
    List(Box<Type>),
    Option(Box<Type>),
    Pair(Box<Type>, Box<Type>),
    /// An object or an enum, by its name in Rust.
    Named(String),
}

impl Type {
    pub(crate) fn bytes() -> Self {
        Self::List(Box::new(Self::Number("u8")))
    }

    pub(crate) fn is_scalar(&self) -> bool {
        matches!(self, Self::Bool | Self::Number(_) | Self::String)
    }

    pub(crate) fn primitive(name: &str) -> Option<Self> {
        let number = match name {
            "null" => return Some(Self::Null),
            "bool" => return Some(Self::Bool),
            "string" | "String" => return Some(Self::String),
            "bytes" => return Some(Self::bytes()),
            _ => name.replacen("float", "f", 1).replacen('s', "i", 1),
        };
        NUMBERS
            .into_iter()
            .find(|it| *it == number)
            .map(Self::Number)
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("()"),
            Self::Bool => f.write_str("bool"),
            Self::Number(name) => f.write_str(name),
            Self::String => f.write_str("String"),
            Self::List(item) => write!(f, "Vec<{item}>"),
            Self::Option(value) => write!(f, "Option<{value}>"),
            Self::Pair(key, value) => write!(f, "({key}, {value})"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

/// A property of an object, or a variant of an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// The member's name in operators.
    pub(crate) name: String,
    /// The member's name in the JSON that is written.
    pub(crate) written: String,
    /// The names under which it is read.
    pub(crate) read: Vec<String>,
    pub(crate) data_type: Type,
}

/// What a named type stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Definition {
    Alias(Type),
    /// The members of an object, in the order of their names, which is that of SDF's output.
    Object(Vec<Member>),
    Enum {
        variants: Vec<Member>,
        is_tagged: bool,
    },
}

/// The named types, by their names in Rust.
pub(crate) type Definitions = BTreeMap<String, Definition>;

/// The name of a field, a column or a state in operators and in SQL.
pub(crate) fn member_name(file: &str, name: &Text) -> Result<String, Error> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let text = &name.value;
    if !text.starts_with(|c: char| c.is_ascii_alphabetic()) || !text.chars().all(is_legal) {
        let message = format!(
            "the name `{text}` must start with a letter and have only ASCII letters, digits, '-' and '_'; `serialize` and `deserialize` can rename a property in JSON"
        );
        return Err(Error::at(file, name, message));
    }
    Ok(text.to_snake_case())
}

/// Refuses the keys that mean nothing where `definition` stands.
pub(crate) fn allow_keys(
    file: &str,
    definition: &TypeDefinition,
    keys: &[&str],
) -> Result<(), Error> {
    match definition.keys().find(|(key, _)| !keys.contains(key)) {
        Some((key, at)) => Err(Error::at(file, &at, format!("`{key}` is not allowed here"))),
        None => Ok(()),
    }
}

/// The member `name` of a definition's `properties`, which must be `key` and `value`.
pub(crate) fn key_and_value<'a>(
    file: &str,
    at: &Text,
    definition: &'a TypeDefinition,
) -> Result<[&'a TypeDefinition; 2], Error> {
    let properties = definition.properties.as_ref().map(|it| &it.value);
    let both = properties.filter(|it| it.0.len() == 2);
    both.and_then(|it| Some([it.get("key")?, it.get("value")?]))
        .ok_or_else(|| {
            Error::at(
                file,
                at,
                "this type needs the `properties` `key` and `value`",
            )
        })
}

/// Resolves the types of one file.
pub(crate) struct Resolver<'a> {
    pub(crate) file: &'a str,
    /// The file's `types`.
    pub(crate) declared: &'a [(Text, TypeDefinition)],
    /// The definitions of the document's imports, to which its own are added.
    pub(crate) definitions: &'a mut Definitions,
}

impl Resolver<'_> {
    pub(crate) fn declare(
        &mut self,
        name: &Text,
        definition: &TypeDefinition,
    ) -> Result<(), Error> {
        let rust_name = member_name(self.file, name)?.to_upper_camel_case();
        match self.resolve(name, definition, &rust_name, &[], 0)? {
            Type::Named(same) if same == rust_name => Ok(()),
            other => self
                .define(name, rust_name, Definition::Alias(other))
                .map(drop),
        }
    }

    fn define(&mut self, at: &Text, name: String, definition: Definition) -> Result<Type, Error> {
        if RESERVED.contains(&name.as_str()) {
            return Err(Error::at(
                self.file,
                at,
                format!("a type cannot be called {name}"),
            ));
        }
        if *self
            .definitions
            .entry(name.clone())
            .or_insert(definition.clone())
            != definition
        {
            let message = format!("a different type is called {name} already");
            return Err(Error::at(self.file, at, message));
        }
        Ok(Type::Named(name))
    }

    /// `at` is the key of the definition, `hint` names it if it is a new object or enum, and
    /// `extra` are the keys of its place.
    pub(crate) fn resolve(
        &mut self,
        at: &Text,
        definition: &TypeDefinition,
        hint: &str,
        extra: &[&str],
        depth: usize,
    ) -> Result<Type, Error> {
        let file = self.file;
        let name = definition.name.as_ref();
        let name = name.ok_or_else(|| Error::at(file, at, "`type` is missing"))?;
        if depth > ALIAS_DEPTH_MAX {
            return Err(Error::at(
                file,
                name,
                format!("type `{}` contains itself", name.value),
            ));
        }
        let own: &[_] = match name.value.as_str() {
            "object" | "key-value" => &["properties", "type-name"],
            "enum" => &["oneOf", "tagging", "type-name"],
            "list" => &["items", "type-name"],
            "option" => &["value", "type-name"],
            _ => &[],
        };
        allow_keys(file, definition, &[own, extra].concat())?;
        let hint = match &definition.type_name {
            Some(name) => &member_name(file, name)?.to_upper_camel_case(),
            None => hint,
        };
        let missing = |key| Error::at(file, name, format!("`{}` needs `{key}`", name.value));
        let mut inner = |inner: &TypeDefinition, suffix: &str| {
            let hint = format!("{hint}{suffix}");
            self.resolve(name, inner, &hint, &[], depth + 1)
                .map(Box::new)
        };
        let resolved = match name.value.as_str() {
            "list" => {
                let items = definition.items.as_ref().ok_or_else(|| missing("items"))?;
                Type::List(inner(&items.value, "Item")?)
            }
            "option" => {
                let value = definition.value.as_ref().ok_or_else(|| missing("value"))?;
                Type::Option(inner(&value.value, "Value")?)
            }
            "key-value" => {
                let [key, value] = key_and_value(file, name, definition)?;
                let key = Type::Option(inner(key, "Key")?);
                Type::Pair(Box::new(key), inner(value, "Value")?)
            }
            "object" => {
                let properties = definition.properties.as_ref();
                let properties = properties.ok_or_else(|| missing("properties"))?;
                let mut members = self.members(&properties.value.0, hint, false, depth)?;
                members.sort_by(|a, b| a.name.cmp(&b.name));
                return self.define(at, hint.to_owned(), Definition::Object(members));
            }
            "enum" => {
                let variants = definition.one_of.as_ref().ok_or_else(|| missing("oneOf"))?;
                let tagging = definition.tagging.as_ref().map(|it| it.value);
                let definition = Definition::Enum {
                    variants: self.members(&variants.value.0, hint, true, depth)?,
                    is_tagged: tagging != Some(Tagging::Untagged),
                };
                return self.define(at, hint.to_owned(), definition);
            }
            _ => return self.named(name, depth),
        };
        if let Some(name) = &definition.type_name {
            self.define(name, hint.to_owned(), Definition::Alias(resolved.clone()))?;
        }
        Ok(resolved)
    }

    fn named(&mut self, name: &Text, depth: usize) -> Result<Type, Error> {
        if let Some(primitive) = Type::primitive(&name.value) {
            return Ok(primitive);
        }
        let rust_name = name.value.to_upper_camel_case();
        if let Some(known) = lookup(self.definitions, &rust_name) {
            return Ok(known);
        }
        let mut declared = self.declared.iter();
        let (at, definition) = declared
            .find(|(key, _)| key.value.to_upper_camel_case() == rust_name)
            .ok_or_else(|| {
                Error::at(
                    self.file,
                    name,
                    format!("type `{}` is not declared", name.value),
                )
            })?;
        match definition.name.as_ref().map(|it| it.value.as_str()) {
            Some("object" | "enum") if definition.type_name.is_none() => Ok(Type::Named(rust_name)),
            _ => self.resolve(at, definition, &rust_name, &[], depth + 1),
        }
    }

    fn members(
        &mut self,
        entries: &[(Text, TypeDefinition)],
        parent: &str,
        are_variants: bool,
        depth: usize,
    ) -> Result<Vec<Member>, Error> {
        let mut members: Vec<Member> = Vec::new();
        for (key, definition) in entries {
            let mut name = member_name(self.file, key)?;
            let mut written = key.value.replace('-', "_");
            let hint = format!("{parent}{}", name.to_upper_camel_case());
            if are_variants {
                name = name.to_upper_camel_case();
                written.clone_from(&name);
            }
            if members.iter().any(|member| member.name == name) {
                return Err(Error::at(
                    self.file,
                    key,
                    format!("`{name}` is declared twice"),
                ));
            }
            let mut data_type = match definition.name {
                None if are_variants => Type::Null,
                _ => {
                    let extra = ["optional", "serialize", "deserialize"];
                    self.resolve(key, definition, &hint, &extra, depth + 1)?
                }
            };
            if let Some(Spanned { value: true, .. }) = definition.optional {
                data_type = Type::Option(Box::new(data_type));
            }
            let renamed = |it: &Option<Rename>| it.as_ref().map(|it| it.rename.value.clone());
            let mut read = renamed(&definition.deserialize).map_or_else(
                || vec![written.clone(), key.value.clone()],
                |name| vec![name],
            );
            read.dedup();
            members.push(Member {
                name,
                written: renamed(&definition.serialize).unwrap_or(written),
                read,
                data_type,
            });
        }
        Ok(members)
    }
}

/// The type that has this name in Rust.
pub(crate) fn lookup(definitions: &Definitions, name: &str) -> Option<Type> {
    Some(match definitions.get(name)? {
        Definition::Alias(data_type) => data_type.clone(),
        Definition::Object(_) | Definition::Enum { .. } => Type::Named(name.to_owned()),
    })
}
