//! SQL/JSON paths: members, indexes and wildcards.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::Result;

enum Step {
    Member(String),
    Index(isize),
    Wildcard,
}

pub(crate) struct JsonPath {
    lax: bool,
    steps: Vec<Step>,
}

impl JsonPath {
    pub(crate) fn new(path: &str) -> Result<Self> {
        let trimmed = path.trim();
        let (lax, mut rest) = match trimmed.split_once(' ') {
            Some((mode, rest)) if mode.eq_ignore_ascii_case("lax") => (true, rest.trim()),
            Some((mode, rest)) if mode.eq_ignore_ascii_case("strict") => (false, rest.trim()),
            _ => (false, trimmed),
        };
        rest = rest.strip_prefix('$').unwrap_or(rest);
        let mut steps = Vec::new();
        while !rest.is_empty() {
            let (step, after) = parse_step(rest).ok_or_else(|| {
                format!("the JSON path '{path}' is not supported; use .name, ['name'], [0] and [*]")
            })?;
            steps.push(step);
            rest = after;
        }
        Ok(Self { lax, steps })
    }

    /// The JSON text that the path selects: an array if it has a wildcard. Finding nothing is an
    /// error unless the path is lax.
    pub(crate) fn select(&self, document: &str) -> Result<Option<String>> {
        let mut nodes = Vec::from_iter(serde_json::from_str(document).map(RawValue::get));
        let mut many = false;
        for step in &self.steps {
            let mut children = Vec::new();
            for node in nodes.into_iter().filter(|node| !is_scalar(node)) {
                many |= matches!(step, Step::Wildcard);
                match step {
                    Step::Member(name) => children.extend(members(node).remove(name)),
                    Step::Index(index @ 0..) => {
                        children.extend(items(node).get(index.unsigned_abs()))
                    }
                    Step::Index(index) => {
                        children.extend(items(node).iter().nth_back(index.unsigned_abs() - 1))
                    }
                    Step::Wildcard => {
                        let mut all = items(node);
                        all.extend(members(node).into_values());
                        // They are slices of the document, so this is its order.
                        all.sort_by_key(|child| child.get().as_ptr());
                        children.extend(all);
                    }
                }
            }
            nodes = children.into_iter().map(RawValue::get).collect();
        }
        let found = if many {
            Some(format!("[{}]", nodes.join(",")))
        } else {
            nodes
                .pop()
                .filter(|node| *node != "null")
                .map(str::to_owned)
        };
        if found.is_none() && !self.lax {
            return Err("the text is not JSON, or has no value at the path".to_owned());
        }
        Ok(found)
    }

    /// Checks that what was found is, or is not, a `scalar`. The other kind counts as nothing if the path is lax.
    pub(crate) fn expect(&self, found: Option<String>, scalar: bool) -> Result<Option<String>> {
        match found.filter(|json| is_scalar(json) == scalar) {
            None if !self.lax => Err(format!(
                "the value is not {}",
                if scalar {
                    "a scalar"
                } else {
                    "an array or object"
                }
            )),
            found => Ok(found),
        }
    }
}

fn is_scalar(json: &str) -> bool {
    !json.starts_with(['[', '{'])
}

/// The members of an object. They stay text, so that numbers keep all their digits.
pub(crate) fn members(json: &str) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(json).unwrap_or_default()
}

/// The elements of an array.
pub(crate) fn items(json: &str) -> Vec<&RawValue> {
    serde_json::from_str(json).unwrap_or_default()
}

fn parse_step(text: &str) -> Option<(Step, &str)> {
    let text = text.strip_prefix('.').unwrap_or(text);
    let Some(inner) = text.strip_prefix('[') else {
        return match text.split_at(text.find(['.', '[', '(']).unwrap_or(text.len())) {
            ("", _) => None,
            ("*", rest) => Some((Step::Wildcard, rest)),
            (name, rest) => Some((Step::Member(name.to_owned()), rest)),
        };
    };
    if let Some(quoted) = inner.strip_prefix(['\'', '"']) {
        let (name, rest) = quoted.split_once(&inner[..1])?;
        return Some((Step::Member(name.to_owned()), rest.strip_prefix(']')?));
    }
    let (index, rest) = inner.split_once(']')?;
    Some((
        if index == "*" {
            Step::Wildcard
        } else {
            Step::Index(index.trim().parse().ok()?)
        },
        rest,
    ))
}
