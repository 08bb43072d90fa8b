//! Parses an Avro schema, and prints it as Apache Avro's Java library does.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::{IndexMap, IndexSet};

use super::logical::Logical;
use super::{Avro, Field, Named, Shape, Type, split};
use crate::budget::Budget;
use crate::error::Checked;
use crate::format::{Import, Style};
use crate::json::{Json, Object};
use crate::limits::NAME_BYTES_MAX;

const PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];

#[derive(Default)]
struct Parser {
    named: Vec<Named>,
    indexes: BTreeMap<String, usize>,
    is_normalized: bool,
}

impl Avro {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>], style: Style) -> Checked<Self> {
        let mut parser = Parser {
            is_normalized: style.is_normalized,
            ..Parser::default()
        };
        for import in imports {
            parser.parse(&Json::parse(import.text)?, "")?;
        }
        let imported = parser.named.len();
        let (root, printed) = parser.parse(&Json::parse(text)?, "")?;
        if style.is_new {
            let mut own = parser.named[imported..].iter();
            own.try_for_each(|named| parser.validate(named))?;
        }
        Ok(Self {
            root,
            named: parser.named,
            text: printed.to_string(),
        })
    }
}

fn required<'a>(json: &'a Json, key: &str) -> Checked<&'a Json> {
    json.get(key).ok_or_else(|| format!("\"{key}\" is missing"))
}

fn name_of(json: &Json) -> Checked<&str> {
    let name = required(json, "name")?.str();
    name.ok_or_else(|| "\"name\" is not a string".to_owned())
}

fn strings(json: &Json, key: &str) -> Checked<Vec<String>> {
    let items = json.get(key).map_or(Some(&[][..]), Json::array);
    let texts = items.and_then(|of| of.iter().map(|it| it.str().map(str::to_owned)).collect());
    texts.ok_or_else(|| format!("\"{key}\" is not an array of strings"))
}

fn check_name(name: &str) -> Checked {
    let is_valid = name.starts_with(|first: char| !first.is_numeric())
        && name.chars().all(|it| it.is_alphanumeric() || it == '_');
    is_valid
        .then_some(())
        .ok_or_else(|| format!("'{name}' is not a valid name"))
}

fn qualify(name: &str, space: &str) -> String {
    if name.contains('.') || space.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{space}.{name}")
    }
}

/// The shortest way to write a name inside a namespace.
fn relative(full_name: &str, space: &str) -> Json {
    match split(full_name) {
        (own, simple) if own == space => simple.into(),
        ("", simple) => Json::String(format!(".{simple}")),
        _ => full_name.into(),
    }
}

fn copy(from: &Json, key: &str, to: &mut Object) {
    if let Some(value) = from.get(key) {
        to.insert(key.to_owned(), value.clone());
    }
}

impl Parser {
    fn parse(&mut self, json: &Json, space: &str) -> Checked<(Type, Json)> {
        if let Some(name) = json.str() {
            return self.mention(name, space);
        }
        if let Some(branches) = json.array() {
            return self.union(branches, space);
        }
        let kind = required(json, "type")?.str();
        let kind = kind.ok_or("\"type\" is not the name of a type")?;
        let mut printed = Object::from([("type".to_owned(), kind.into())]);
        let mut inner = |key: &str| {
            let (of, text) = self.parse(required(json, key)?, space)?;
            printed.insert(key.to_owned(), text);
            Ok::<_, String>(Box::new(of))
        };
        let parsed = match kind {
            "record" | "error" | "enum" | "fixed" => return self.define(json, kind, space),
            "array" => Type::Array(inner("items")?),
            "map" => Type::Map(inner("values")?),
            _ => match self.mention(kind, space)? {
                (Type::Primitive(name, _), _) => Type::Primitive(name, Logical::of(json, name)),
                named => return Ok(named),
            },
        };
        self.add_properties(json, &["doc", "name", "namespace", "aliases"], &mut printed);
        let is_bare = printed.len() == 1;
        Ok((
            parsed,
            if is_bare {
                kind.into()
            } else {
                Json::Object(printed)
            },
        ))
    }

    /// Adds the keys that are neither printed yet nor reserved.
    fn add_properties(&self, json: &Json, reserved: &[&str], printed: &mut Object) {
        let rest = json.object().into_iter().flatten();
        let rest = rest
            .filter(|(key, _)| !printed.contains_key(*key) && !reserved.contains(&key.as_str()));
        let mut rest: Object = rest
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        if self.is_normalized {
            rest.sort_keys();
        }
        printed.extend(rest);
    }

    fn mention(&self, name: &str, space: &str) -> Checked<(Type, Json)> {
        if let Some(primitive) = PRIMITIVES.into_iter().find(|it| *it == name) {
            return Ok((Type::Primitive(primitive, Logical::None), name.into()));
        }
        let index = self.indexes.get(&qualify(name, space));
        let &index = index.or_else(|| self.indexes.get(name)).ok_or_else(|| {
            format!("the type '{name}' is neither defined before its use nor in a reference")
        })?;
        let full_name = &self.named[index].full_name;
        let is_global = !full_name.contains('.');
        let printed = if is_global {
            full_name.as_str().into()
        } else {
            relative(full_name, space)
        };
        let is_shadowed = is_global
            && self
                .indexes
                .get(&qualify(full_name, space))
                .is_some_and(|it| *it != index);
        Ok((
            Type::Named(index),
            if is_shadowed { name.into() } else { printed },
        ))
    }

    fn union(&mut self, branches: &[Json], space: &str) -> Checked<(Type, Json)> {
        let (mut types, mut printed, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        for branch in branches {
            let (of, text) = self.parse(branch, space)?;
            let name = of.name(&self.named);
            if matches!(of, Type::Union(_)) {
                return Err("a union contains a union".to_owned());
            } else if !seen.insert(name.to_owned()) {
                return Err(format!("a union contains '{name}' twice"));
            }
            types.push(of);
            printed.push(text);
        }
        Ok((Type::Union(types), Json::Array(printed)))
    }

    fn define(&mut self, json: &Json, kind: &str, outer: &str) -> Checked<(Type, Json)> {
        let given = json.get("namespace").and_then(Json::str);
        let full_name = qualify(name_of(json)?, given.unwrap_or(outer));
        if full_name.len() > NAME_BYTES_MAX {
            return Err(format!("a name exceeds {NAME_BYTES_MAX} bytes"));
        }
        let (space, name) = split(&full_name);
        check_name(name)?;
        let index = self.named.len();
        if PRIMITIVES.contains(&&*full_name)
            || self.indexes.insert(full_name.clone(), index).is_some()
        {
            return Err(format!("the type '{full_name}' is defined twice"));
        }
        let aliases = strings(json, "aliases")?;
        let aliases: Vec<_> = aliases.iter().map(|it| qualify(it, space)).collect();
        // The shape follows: fields may mention their own record.
        self.named.push(Named {
            full_name: full_name.clone(),
            aliases: aliases.iter().cloned().collect(),
            shape: Shape::Fixed(0, Logical::None),
        });
        let mut printed =
            Object::from([("type".into(), kind.into()), ("name".into(), name.into())]);
        if space != outer {
            printed.insert("namespace".into(), space.into());
        }
        copy(json, "doc", &mut printed);
        let shape = match kind {
            "enum" => enumeration(json, &mut printed),
            "fixed" => {
                copy(json, "size", &mut printed);
                let size = json
                    .get("size")
                    .and_then(Json::number)
                    .map(|size| Shape::Fixed(size, Logical::of(json, kind)));
                size.ok_or_else(|| "\"size\" is not a number of bytes".to_owned())
            }
            _ => self.record(json, space, &mut printed),
        };
        self.named[index].shape = shape.map_err(|why| format!("{name}: {why}"))?;
        self.add_properties(json, &["namespace", "aliases"], &mut printed);
        if !aliases.is_empty() {
            let aliases = aliases.iter().map(|alias| relative(alias, space));
            printed.insert("aliases".into(), Json::Array(aliases.collect()));
        }
        Ok((Type::Named(index), Json::Object(printed)))
    }

    fn record(&mut self, json: &Json, space: &str, record: &mut Object) -> Checked<Shape> {
        let listed = required(json, "fields")?.array();
        let (mut fields, mut all) = (IndexMap::new(), Vec::new());
        for field in listed.ok_or("\"fields\" is not an array")? {
            let name = name_of(field)?;
            check_name(name)?;
            let parsed = required(field, "type").and_then(|of| self.parse(of, space));
            let (of, text) = parsed.map_err(|why| format!("{name}: {why}"))?;
            let mut printed = Object::from([("name".into(), name.into()), ("type".into(), text)]);
            copy(field, "doc", &mut printed);
            copy(field, "default", &mut printed);
            if field.get("order").and_then(Json::str) != Some("ascending") {
                copy(field, "order", &mut printed);
            }
            let aliases = strings(field, "aliases")?;
            if !aliases.is_empty() {
                copy(field, "aliases", &mut printed);
            }
            self.add_properties(field, &["order", "aliases"], &mut printed);
            all.push(Json::Object(printed));
            let default = field.get("default").cloned();
            if fields
                .insert(
                    name.to_owned(),
                    Field {
                        of,
                        aliases,
                        default,
                    },
                )
                .is_some()
            {
                return Err(format!("the field '{name}' is defined twice"));
            }
        }
        record.insert("fields".into(), Json::Array(all));
        Ok(Shape::Record(fields))
    }

    /// The rules that older registries did not enforce, so that stored schemas may break them.
    fn validate(&self, named: &Named) -> Checked {
        named.full_name.split('.').try_for_each(check_name)?;
        let Shape::Record(fields) = &named.shape else {
            return Ok(());
        };
        let mut budget = Budget::default();
        for (name, Field { of, default, .. }) in fields {
            if default
                .as_ref()
                .is_some_and(|it| !self.fits(it, of, &mut budget))
            {
                budget.check()?;
                return Err(format!(
                    "the default of {}.{name} is not of its type",
                    named.full_name
                ));
            }
        }
        Ok(())
    }

    fn fits(&self, value: &Json, of: &Type, budget: &mut Budget) -> bool {
        if budget.enter().is_err() {
            return false;
        }
        let mut fits = |value: &Json, of: &Type| self.fits(value, of, budget);
        let verdict = match of {
            Type::Primitive("null", _) => *value == Json::Null,
            Type::Primitive("boolean", _) => matches!(value, Json::Bool(_)),
            Type::Primitive("int", _) => value.number::<i32>().is_some(),
            Type::Primitive("long", _) => value.number::<i64>().is_some(),
            Type::Primitive("float" | "double", _) => {
                value.number::<f64>().is_some()
                    || value.str().is_some_and(|it| it.parse::<f64>().is_ok())
            }
            Type::Primitive(..) => value.str().is_some(),
            Type::Array(of) => value
                .array()
                .is_some_and(|all| all.iter().all(|it| fits(it, of))),
            Type::Map(of) => value
                .object()
                .is_some_and(|all| all.values().all(|it| fits(it, of))),
            Type::Union(branches) => branches.iter().any(|of| fits(value, of)),
            Type::Named(index) => match &self.named[*index].shape {
                Shape::Record(fields) => {
                    value.object().is_some()
                        && fields.iter().all(|(name, field)| {
                            let given = value.get(name).or(field.default.as_ref());
                            given.is_some_and(|it| fits(it, &field.of))
                        })
                }
                Shape::Enum { symbols, .. } => value.str().is_some_and(|it| symbols.contains(it)),
                Shape::Fixed(..) => value.str().is_some(),
            },
        };
        budget.leave();
        verdict
    }
}

fn enumeration(json: &Json, printed: &mut Object) -> Checked<Shape> {
    required(json, "symbols")?;
    let mut symbols = IndexSet::new();
    for symbol in strings(json, "symbols")? {
        check_name(&symbol)?;
        if let Some(symbol) = symbols.replace(symbol) {
            return Err(format!("the symbol '{symbol}' is listed twice"));
        }
    }
    let default = json.get("default").and_then(Json::str);
    if default.is_some_and(|symbol| !symbols.contains(symbol)) {
        return Err("the default is not one of the symbols".to_owned());
    }
    copy(json, "symbols", printed);
    copy(json, "default", printed);
    Ok(Shape::Enum {
        symbols,
        has_default: default.is_some(),
    })
}
