//! Whether one JSON Schema accepts what another one does. In doubt the answer is no.

use std::collections::{BTreeMap, BTreeSet};

use super::patterns::Patterns;
use super::{JsonSchema, Node, keywords};
use crate::budget::Budget;
use crate::error::Checked;
use crate::json::Json;

struct Inclusion<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    /// Verdicts by the addresses of two subschemas and a type. A pair that is still being compared counts as included.
    seen: BTreeMap<(*const Json, *const Json, &'a str), Checked>,
    patterns: Patterns<'a>,
    budget: Budget,
}

impl JsonSchema {
    pub(crate) fn reads(&self, writer: &Self) -> Checked {
        let mut inclusion = Inclusion {
            reader: self,
            writer,
            seen: BTreeMap::new(),
            patterns: Patterns::default(),
            budget: Budget::default(),
        };
        let verdict = inclusion.all(self.root(), writer.root());
        inclusion.budget.check().and(verdict)
    }
}

fn alternatives(json: &Json) -> &[Json] {
    let listed = json.get("oneOf").or_else(|| json.get("anyOf"));
    listed.and_then(Json::array).unwrap_or_default()
}

/// The steps that reading a subschema's own lists takes.
fn weight(json: &Json) -> usize {
    let lists = ["enum", "required", "type"].map(|key| json.items(key).len());
    lists.iter().sum::<usize>() / 8
}

/// The schemas of an array's first items, and of the others.
fn items(node: Node<'_>) -> (&[Json], Node<'_>) {
    match node.json.get("items").and_then(Json::array) {
        Some(first) => (first, node.or_any("additionalItems")),
        None => (node.json.items("prefixItems"), node.or_any("items")),
    }
}

impl<'a> Inclusion<'a> {
    fn all(&mut self, reader: Node<'a>, writer: Node<'a>) -> Checked {
        self.budget.spend(weight(writer.json));
        let mut types = keywords::types(writer.json).into_iter();
        types.try_for_each(|of| self.typed(reader, writer, of))
    }

    /// Compares for the values of one type.
    fn typed(&mut self, reader: Node<'a>, writer: Node<'a>, of: &'a str) -> Checked {
        self.budget
            .spend(1 + weight(reader.json) + weight(writer.json));
        self.budget.check()?;
        let written = keywords::types(writer.json);
        let is_written = written.contains(&of) || (of == "integer" && written.contains(&"number"));
        if !is_written || *writer.json == Json::Bool(false) || *reader.json == Json::Bool(true) {
            return Ok(());
        } else if *reader.json == Json::Bool(false) {
            return Err("the reader does not allow it".to_owned());
        }
        let pair = (
            std::ptr::from_ref(reader.json),
            std::ptr::from_ref(writer.json),
            of,
        );
        if let Some(verdict) = self.seen.get(&pair) {
            return self.budget.keep(verdict);
        }
        self.budget.enter()?;
        self.seen.insert(pair, Ok(()));
        let verdict = self.combined(reader, writer, of);
        self.seen.insert(pair, self.budget.keep(&verdict));
        self.budget.leave();
        verdict
    }

    /// The writer's values meet its keywords, its `$ref`, each of its `allOf` and one alternative: any of these may prove inclusion.
    fn combined(&mut self, reader: Node<'a>, writer: Node<'a>, of: &'a str) -> Checked {
        let mut verdict = self.constraints(reader, writer, of);
        if verdict.is_err()
            && let Some(target) = self.writer.target(writer)?
        {
            verdict = self.typed(reader, target, of);
        }
        for part in writer.json.items("allOf") {
            verdict = verdict.or_else(|why| self.typed(reader, writer.at(part), of).or(Err(why)));
        }
        let written = alternatives(writer.json);
        if verdict.is_err() && !written.is_empty() {
            let each = written
                .iter()
                .try_for_each(|it| self.typed(reader, writer.at(it), of));
            verdict = each.or(verdict);
        }
        verdict
    }

    fn constraints(&mut self, reader: Node<'a>, writer: Node<'a>, of: &'a str) -> Checked {
        if let Some(target) = self.reader.target(reader)? {
            self.typed(target, writer, of)?;
        }
        keywords::accept(reader.json, writer.json, of)?;
        for part in reader.json.items("allOf") {
            self.typed(reader.at(part), writer, of)?;
        }
        if reader
            .json
            .get("not")
            .is_some_and(|it| Some(it) != writer.json.get("not"))
        {
            return Err("the reader's not is new or different".to_owned());
        }
        if of == "object" {
            self.object(reader, writer)?;
        } else if of == "array" {
            self.array(reader, writer)?;
        }
        let (own, written) = (alternatives(reader.json), alternatives(writer.json));
        let mut any = |writer| {
            own.iter()
                .any(|it| self.typed(reader.at(it), writer, of).is_ok())
        };
        let is_read = own.is_empty()
            || (!written.is_empty() && written.iter().all(|it| any(writer.at(it))))
            || any(writer);
        is_read
            .then_some(())
            .ok_or_else(|| format!("none of the reader's alternatives accepts the writer's {of}"))
    }

    fn array(&mut self, reader: Node<'a>, writer: Node<'a>) -> Checked {
        let ((own, own_rest), (written, written_rest)) = (items(reader), items(writer));
        (0..=own.len().max(written.len())).try_for_each(|at| {
            let own = own.get(at).map_or(own_rest, |it| reader.at(it));
            let written = written.get(at).map_or(written_rest, |it| writer.at(it));
            self.all(own, written)
                .map_err(|why| format!("items: {why}"))
        })
    }

    /// The schema that applies to a property.
    fn property(&mut self, object: Node<'a>, name: &str) -> Node<'a> {
        let declared = object.get("properties").and_then(|it| it.get(name));
        let by_pattern = || {
            let found = object
                .json
                .entries("patternProperties")
                .find(|(pattern, _)| {
                    self.budget.spend(1);
                    if self.budget.check().is_err() {
                        // Ends the search; the comparison fails as too complex.
                        return true;
                    }
                    self.patterns.matches(pattern, name, &mut self.budget) == Some(true)
                });
            found.map(|(_, json)| object.at(json))
        };
        declared
            .or_else(by_pattern)
            .unwrap_or_else(|| object.or_any("additionalProperties"))
    }

    fn object(&mut self, reader: Node<'a>, writer: Node<'a>) -> Checked {
        keywords::required(reader.json, writer.json)?;
        let keys = |key| -> BTreeSet<_> {
            reader
                .json
                .entries(key)
                .chain(writer.json.entries(key))
                .map(|it| it.0)
                .collect()
        };
        for name in keys("properties") {
            let (own, written) = (self.property(reader, name), self.property(writer, name));
            self.all(own, written).map_err(|why| {
                if *written.json == Json::Bool(true) {
                    format!("{name}: the writer's object is open, so this property may hold anything; properties can be added only to an object with \"additionalProperties\": false")
                } else {
                    format!("{name}: {why}")
                }
            })?;
        }
        let (own_rest, written_rest) = (
            reader.or_any("additionalProperties"),
            writer.or_any("additionalProperties"),
        );
        for pattern in keys("patternProperties") {
            let of = |node: Node<'a>| node.get("patternProperties")?.get(pattern);
            self.all(
                of(reader).unwrap_or(own_rest),
                of(writer).unwrap_or(written_rest),
            )
            .map_err(|why| format!("{pattern}: {why}"))?;
        }
        self.all(own_rest, written_rest)
            .map_err(|why| format!("additionalProperties: {why}"))?;
        for key in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, own) in reader.json.entries(key) {
                let written = writer.get(key).and_then(|it| it.get(name));
                let is_kept =
                    written.is_some_and(|written| match (own.array(), written.json.array()) {
                        (Some(own), Some(written)) => {
                            let written: BTreeSet<_> = written.iter().map(Json::str).collect();
                            own.iter().all(|it| written.contains(&it.str()))
                        }
                        (None, None) => self.all(reader.at(own), written).is_ok(),
                        _ => false,
                    });
                if !is_kept {
                    return Err(format!(
                        "the reader's {key} of '{name}' are new or narrower"
                    ));
                }
            }
        }
        Ok(())
    }
}
