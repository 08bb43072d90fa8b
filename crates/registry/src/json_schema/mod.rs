//! JSON Schemas, drafts 4 to 2020-12. A `$ref` leads into the schema itself or into one of its
//! references; nothing is fetched.

mod inclusion;
mod keywords;
mod outline;
mod patterns;
mod structure;
mod validation;
mod verdicts;

use std::collections::BTreeMap;

use self::inclusion::Rules;
use crate::error::Checked;
use crate::format::{Import, Style};
use crate::json::Json;
use crate::limits::POINTER_BYTES_MAX;

const TYPES: [&str; 7] = [
    "null", "boolean", "integer", "number", "string", "array", "object",
];

/// Keywords whose value is a schema or an array of schemas.
const APPLICATORS: [&str; 13] = [
    "items",
    "prefixItems",
    "additionalItems",
    "additionalProperties",
    "contains",
    "propertyNames",
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
];

/// Keywords whose value is an object of schemas.
const COLLECTIONS: [&str; 5] = [
    "properties",
    "patternProperties",
    "dependentSchemas",
    "definitions",
    "$defs",
];

#[derive(Debug)]
pub(crate) struct JsonSchema {
    /// The schema itself, then its references.
    documents: Vec<Json>,
    /// Documents by their reference's name and by their `$id`.
    names: BTreeMap<String, usize>,
    /// Subschemas with an `$id` or an `$anchor`, by their document and what a `$ref` calls them.
    anchors: BTreeMap<(usize, String), String>,
    /// For the address of each `$ref` within a subschema that has an `$id`, the pointer of that.
    bases: BTreeMap<usize, String>,
    pub(crate) text: String,
}

/// A subschema, and the document that it is in.
#[derive(Clone, Copy)]
struct Node<'a> {
    json: &'a Json,
    document: usize,
}

impl<'a> Node<'a> {
    fn at(self, json: &'a Json) -> Self {
        Self { json, ..self }
    }

    fn get(self, key: &str) -> Option<Self> {
        self.json.get(key).map(|json| self.at(json))
    }

    /// The subschema under a keyword; without one, everything is allowed.
    fn or_any(self, key: &str) -> Self {
        self.at(self.json.get(key).unwrap_or(&Json::Bool(true)))
    }
}

/// Visits all subschemas, each with its JSON pointer.
fn walk(json: &Json, pointer: &str, visit: &mut impl FnMut(&Json, &str) -> Checked) -> Checked {
    if pointer.len() > POINTER_BYTES_MAX {
        return Err(format!(
            "the path of a subschema exceeds {POINTER_BYTES_MAX} bytes"
        ));
    }
    visit(json, pointer).map_err(|reason| format!("#{pointer}: {reason}"))?;
    for (key, value) in json.object().into_iter().flatten() {
        if COLLECTIONS.contains(&key.as_str()) {
            let entries = value
                .object()
                .ok_or_else(|| format!("#{pointer}: {key} is not an object"))?;
            for (name, inner) in entries {
                let name = name.replace('~', "~0").replace('/', "~1");
                walk(inner, &format!("{pointer}/{key}/{name}"), visit)?;
            }
        } else if APPLICATORS.contains(&key.as_str()) {
            match value.array() {
                Some(items) => (items.iter().enumerate())
                    .try_for_each(|(at, it)| walk(it, &format!("{pointer}/{key}/{at}"), visit))?,
                None => walk(value, &format!("{pointer}/{key}"), visit)?,
            }
        }
    }
    Ok(())
}

fn check_keywords(json: &Json) -> Checked {
    if !matches!(json, Json::Object(_) | Json::Bool(_)) {
        return Err("a schema is an object or a boolean".to_owned());
    }
    for (key, value) in json.object().into_iter().flatten() {
        let is_type = |it: &Json| it.str().is_some_and(|name| TYPES.contains(&name));
        let is_valid = match key.as_str() {
            "type" => value
                .array()
                .map_or_else(|| is_type(value), |all| all.iter().all(is_type)),
            "required" | "enum" | "allOf" | "anyOf" | "oneOf" => value.array().is_some(),
            "pattern" | "$ref" => value.str().is_some(),
            key => !keywords::is_bound(key) || value.number::<f64>().is_some(),
        };
        if !is_valid {
            return Err(format!("{value} is not a valid value of {key}"));
        }
    }
    Ok(())
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let byte = part.get(..2).and_then(|it| u8::from_str_radix(it, 16).ok());
        bytes.push(byte.unwrap_or(b'%'));
        bytes.extend(&part.as_bytes()[if byte.is_some() { 2 } else { 0 }..]);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>], style: Style) -> Checked<Self> {
        let mut root = Json::parse_schema(text)?;
        if style.is_normalized {
            root.sort_keys();
        }
        let (text, mut documents) = (root.to_string(), vec![root]);
        let (mut names, mut anchors) = (BTreeMap::new(), BTreeMap::new());
        for import in imports {
            names.insert(import.name.to_owned(), documents.len());
            documents.push(Json::parse_schema(import.text)?);
        }
        let mut bases = BTreeMap::new();
        for (index, document) in documents.iter().enumerate() {
            let mut embedded: Vec<String> = Vec::new();
            walk(document, "", &mut |json, pointer| {
                embedded.retain(|base| {
                    pointer
                        .strip_prefix(base)
                        .is_some_and(|it| it.starts_with('/'))
                });
                let id = json.get("$id").and_then(Json::str);
                if !pointer.is_empty() && id.is_some_and(|it| !it.starts_with('#')) {
                    embedded.push(pointer.to_owned());
                }
                if let (Some(uri), Some(base)) = (json.get("$ref"), embedded.last()) {
                    bases.insert(std::ptr::from_ref(uri).addr(), base.clone());
                }
                for (key, prefix) in [("$id", ""), ("id", ""), ("$anchor", "#")] {
                    let Some(name) = json.get(key).and_then(Json::str) else {
                        continue;
                    };
                    let name = name.trim_end_matches('#');
                    anchors.insert((index, format!("{prefix}{name}")), pointer.to_owned());
                    if pointer.is_empty() && prefix.is_empty() {
                        names.entry(name.to_owned()).or_insert(index);
                    }
                }
                Ok(())
            })?;
        }

        let parsed = Self {
            documents,
            names,
            anchors,
            bases,
            text,
        };

        if style.is_new {
            let root = parsed.root();
            walk(root.json, "", &mut |json, _| {
                check_keywords(json)?;
                parsed.target(root.at(json)).map(drop)
            })?;
        }
        Ok(parsed)
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.root()
            .get("properties")
            .is_some_and(|it| it.get(name).is_some())
    }

    /// Checks compatibility. A change passes if it keeps every value valid. It also passes if it
    /// invalidates values only in the ways that Confluent tolerates, and Confluent accepts it.
    pub(crate) fn reads(&self, writer: &Self, is_lenient: bool) -> Checked {
        let rules = if is_lenient {
            Rules::Lenient
        } else {
            Rules::Tolerant
        };
        self.includes(writer, rules)?;
        if self.corresponds(writer, is_lenient) {
            return Ok(());
        }
        self.includes(writer, Rules::Exact)
    }

    /// Whether the draft is 2019-09 or later. The default is draft 7.
    fn is_modern(&self) -> bool {
        let draft = self.root().json.get("$schema").and_then(Json::str);
        draft.is_some_and(|it| it.contains("/draft/20"))
    }

    /// Whether the validators of Confluent's serializers apply a keyword in this schema's draft.
    fn has_keyword(&self, key: &str) -> bool {
        match key {
            "additionalItems" | "dependencies" => !self.is_modern(),
            "prefixItems"
            | "unevaluatedItems"
            | "unevaluatedProperties"
            | "dependentRequired"
            | "dependentSchemas"
            | "minContains"
            | "maxContains" => self.is_modern(),
            _ => true,
        }
    }

    fn root(&self) -> Node<'_> {
        Node {
            json: &self.documents[0],
            document: 0,
        }
    }

    /// Where the node's `$ref` leads, if it has one.
    fn target(&self, node: Node<'_>) -> Checked<Option<Node<'_>>> {
        let Some(reference @ Json::String(uri)) = node.json.get("$ref") else {
            return Ok(None);
        };
        // Schema generators give every subschema an `$id`, and still mean the whole document by `#`.
        let base = self.bases.get(&std::ptr::from_ref(reference).addr());
        let embedded = base.and_then(|base| self.find(node.document, base, uri));
        let found = embedded
            .or_else(|| self.find(node.document, "", uri))
            .map(Some);
        found.ok_or_else(|| format!("$ref '{uri}' is neither in the schema nor in its references"))
    }

    /// `base` is the pointer of the subschema that `#` means.
    fn find(&self, from: usize, base: &str, uri: &str) -> Option<Node<'_>> {
        let (name, fragment) = uri.split_once('#').unwrap_or((uri, ""));
        let anchor = |document, name: &str| self.anchors.get(&(document, name.to_owned())).cloned();

        let (document, base) = if name.is_empty() {
            (from, base.to_owned())
        } else if let Some(pointer) = anchor(from, name) {
            (from, pointer)
        } else {
            // One of the two may be relative to an `$id`.
            let name = name.trim_start_matches("./").trim_start_matches("../");
            let ends = |long: &str, short: &str| {
                long.strip_suffix(short)
                    .is_some_and(|it| it.ends_with('/') || name.starts_with('/'))
            };
            let similar = || {
                self.names
                    .iter()
                    .find(|(it, _)| ends(it, name) || ends(name, it.as_str()))
                    .map(|it| it.1)
            };
            let embedded = || {
                let own = self
                    .anchors
                    .range((from, String::new())..(from + 1, String::new()));
                let mut ids = own.filter(|((_, id), _)| !id.is_empty() && !id.starts_with('#'));
                let found = ids.find(|((_, id), _)| id == name || ends(id, name) || ends(name, id));
                found.map(|(_, pointer)| (from, pointer.clone()))
            };
            let document = self.names.get(name).or_else(similar);
            document.map(|it| (*it, String::new())).or_else(embedded)?
        };

        let pointer = if fragment.is_empty() || fragment.starts_with('/') {
            base + &percent_decoded(fragment)
        } else {
            anchor(document, &format!("#{fragment}"))?
        };

        let mut json = &self.documents[document];
        for step in pointer.split('/').skip(1) {
            json = match json.array() {
                Some(items) => items.get(step.parse::<usize>().ok()?)?,
                // Schema generators mix up `$defs` and its older name, `definitions`.
                None if step == "$defs" => json.get(step).or_else(|| json.get("definitions"))?,
                None => json.get(&step.replace("~1", "/").replace("~0", "~"))?,
            };
        }
        Some(Node { json, document })
    }
}
