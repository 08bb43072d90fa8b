//! The outline of a JSON Schema. A subschema is a choice among its types and the subschemas that it
//! combines. An object has only its declared properties, even if it allows others.

use std::collections::BTreeMap;

use super::{JsonSchema, Node as Subschema};
use crate::json::Json;
use crate::outline::{Branch, Member, Node, Outline, ValueKind};

struct Builder<'s> {
    outline: Outline,
    /// The node of each subschema, by its address.
    places: BTreeMap<usize, usize>,
    pending: Vec<(Subschema<'s>, usize)>,
}

impl JsonSchema {
    pub(crate) fn outline(&self) -> Outline {
        let mut builder = Builder {
            outline: Outline::new(),
            places: BTreeMap::new(),
            pending: Vec::new(),
        };
        let root = builder.place(self.root());
        while let Some((subschema, place)) = builder.pending.pop() {
            let mut parts = builder.own_shapes(subschema);
            let target = self.target(subschema).ok().flatten();
            parts.extend(target.map(|it| ("$ref".to_owned(), builder.place(it))));
            for key in ["allOf", "anyOf", "oneOf"] {
                for (at, part) in subschema.json.items(key).iter().enumerate() {
                    parts.push((format!("{key}/{at}"), builder.place(subschema.at(part))));
                }
            }
            for key in ["then", "else"] {
                parts.extend(
                    subschema
                        .get(key)
                        .map(|it| (key.to_owned(), builder.place(it))),
                );
            }
            let branches = parts.into_iter().map(|(label, node)| Branch {
                label,
                is_wrapper: false,
                node,
            });
            builder.outline.nodes[place] = Node::Choice(branches.collect());
        }
        builder.outline.with_only_root(root)
    }
}

impl<'s> Builder<'s> {
    fn place(&mut self, subschema: Subschema<'s>) -> usize {
        let address = std::ptr::from_ref(subschema.json).addr();
        *self.places.entry(address).or_insert_with(|| {
            let place = self.outline.push(Node::Null);
            self.pending.push((subschema, place));
            place
        })
    }

    /// The shapes that a subschema's own keywords describe, each with its label.
    fn own_shapes(&mut self, subschema: Subschema<'s>) -> Vec<(String, usize)> {
        let json = subschema.json;
        let mut shapes = Vec::new();

        let required = json.items("required");
        let members = json.entries("properties").map(|(name, it)| Member {
            name: name.clone(),
            aliases: Vec::new(),
            tag: None,
            is_required: required.iter().any(|it| it.str() == Some(name.as_str())),
            node: self.place(subschema.at(it)),
        });
        let members = Vec::from_iter(members);
        if !members.is_empty() || json.get("additionalProperties") == Some(&Json::Bool(false)) {
            shapes.push(("properties", Node::Record(members)));
        }
        let others = json.get("additionalProperties");
        let others = others.filter(|it| it.object().is_some_and(|keywords| !keywords.is_empty()));
        for values in json
            .entries("patternProperties")
            .map(|(_, it)| it)
            .chain(others)
        {
            shapes.push(("map", Node::Map(self.place(subschema.at(values)))));
        }
        let is_object = !shapes.is_empty();

        let items = json.get("items").filter(|it| it.object().is_some());
        let items = Vec::from_iter(
            items
                .into_iter()
                .chain(json.items("items"))
                .chain(json.items("prefixItems")),
        );
        for item in &items {
            shapes.push(("items", Node::List(self.place(subschema.at(item)))));
        }

        let listed = json.get("const").or_else(|| json.items("enum").first());
        let leaf = |kind, blank: Json| Node::Leaf(kind, listed.cloned().unwrap_or(blank));
        let types = json.get("type").into_iter().chain(json.items("type"));
        for name in types.filter_map(Json::str) {
            let shape = match name {
                "null" => Node::Null,
                "boolean" => leaf(ValueKind::Boolean, Json::Bool(false)),
                "string" => match json.get("format").and_then(Json::str) {
                    Some("date-time") => leaf(ValueKind::Time, "1970-01-01T00:00:00Z".into()),
                    Some("date") => leaf(ValueKind::Time, "1970-01-01".into()),
                    _ => leaf(ValueKind::Text, "".into()),
                },
                "integer" | "number" => {
                    let least = json.get("minimum").cloned();
                    leaf(
                        ValueKind::Number,
                        least.unwrap_or_else(|| Json::Number("0".to_owned())),
                    )
                }
                "object" if !is_object => Node::Object,
                "array" if items.is_empty() => Node::List(Outline::ANY),
                _ => continue,
            };
            shapes.push((name, shape));
        }
        let shapes = shapes.into_iter();
        shapes
            .map(|(label, node)| (label.to_owned(), self.outline.push(node)))
            .collect()
    }
}
