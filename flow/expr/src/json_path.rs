//! SQL/JSON paths: members, indexes and wildcards.

use serde_json::Value as Json;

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

    /// What the path selects: an array if it has a wildcard. Finding nothing is an error unless the path is lax.
    pub(crate) fn select(&self, document: &str) -> Result<Option<Json>> {
        let root: Json = serde_json::from_str(document).unwrap_or_default();
        let (mut nodes, mut many) = (vec![&root], false);
        for step in &self.steps {
            let mut children = Vec::new();
            for node in nodes {
                many |= matches!(step, Step::Wildcard) && (node.is_array() || node.is_object());
                match (step, node) {
                    (Step::Member(name), _) => children.extend(node.get(name)),
                    (Step::Index(index @ 0..), _) => {
                        children.extend(node.get(index.unsigned_abs()))
                    }
                    (Step::Index(index), Json::Array(items)) => {
                        children.extend(items.iter().nth_back(index.unsigned_abs() - 1))
                    }
                    (Step::Wildcard, Json::Array(items)) => children.extend(items),
                    (Step::Wildcard, Json::Object(members)) => children.extend(members.values()),
                    _ => {}
                }
            }
            nodes = children;
        }
        let found = if many {
            Some(nodes.into_iter().cloned().collect())
        } else {
            nodes.pop().filter(|node| !node.is_null()).cloned()
        };
        if found.is_none() && !self.lax {
            return Err("the text is not JSON, or has no value at the path".to_owned());
        }
        Ok(found)
    }

    /// Checks that what was found is, or is not, a `scalar`. The other kind counts as nothing if the path is lax.
    pub(crate) fn expect(&self, found: Option<Json>, scalar: bool) -> Result<Option<Json>> {
        match found.filter(|json| (json.is_array() || json.is_object()) != scalar) {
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
