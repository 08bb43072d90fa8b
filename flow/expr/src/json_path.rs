//! SQL/JSON paths in Jayway's syntax, as Flink takes them. They select slices of the text, so that
//! numbers keep their digits, which the libraries for RFC 9535 do not.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::Result;

/// One selector of a path.
enum Step {
    Member(String),
    Indexes(Vec<isize>),
    Slice(Option<isize>, Option<isize>),
    Wildcard,
    /// `..`: the node and all below it.
    Descendants,
    /// Alternatives, each of conditions that must all hold.
    Filter(Vec<Vec<Condition>>),
    Length,
}

/// `@.path`, or a comparison of it with a literal.
struct Condition(JsonPath, Option<(&'static str, Json)>);

impl Condition {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().strip_prefix('@')?;
        let (path, rest) = text.split_at(text.find(['=', '!', '<', '>']).unwrap_or(text.len()));
        let path = JsonPath::new(path).ok()?;
        if rest.is_empty() {
            return Some(Self(path, None));
        }
        let operator = ["==", "!=", "<=", ">=", "<", ">"]
            .into_iter()
            .find(|operator| rest.starts_with(operator))?;
        let literal = rest[operator.len()..].trim();
        let literal = match literal.strip_prefix('\'') {
            Some(quoted) => quoted.strip_suffix('\'')?.into(),
            None => serde_json::from_str(literal).ok()?,
        };
        Some(Self(path, Some((operator, literal))))
    }

    fn holds(&self, node: &str) -> bool {
        let found = self.0.select(node).ok().flatten();
        let Some((operator, literal)) = &self.1 else {
            return found.is_some();
        };
        let value: Json = found
            .and_then(|json| serde_json::from_str(&json).ok())
            .unwrap_or_default();
        let order = match (&value, literal) {
            (Json::Number(a), Json::Number(b)) => a.as_f64().partial_cmp(&b.as_f64()),
            (Json::String(a), Json::String(b)) => Some(a.cmp(b)),
            (a, b) => (a == b).then_some(Ordering::Equal),
        };
        match (*operator, order) {
            ("!=", _) => order != Some(Ordering::Equal),
            (_, Some(Ordering::Equal)) => operator.ends_with('='),
            (_, Some(Ordering::Less)) => operator.starts_with('<'),
            (_, Some(Ordering::Greater)) => operator.starts_with('>'),
            (_, None) => false,
        }
    }
}

impl Step {
    /// Whether it may select any number of nodes.
    fn is_indefinite(&self) -> bool {
        match self {
            Self::Member(_) | Self::Length => false,
            Self::Indexes(indexes) => indexes.len() > 1,
            _ => true,
        }
    }

    fn select<'a>(&self, node: &'a str, found: &mut Vec<&'a str>) {
        let elements = || {
            items(node)
                .into_iter()
                .map(RawValue::get)
                .collect::<Vec<_>>()
        };
        let position = |index: isize, length: usize| {
            if index < 0 {
                length.checked_add_signed(index)
            } else {
                Some(index.unsigned_abs())
            }
        };
        match self {
            Self::Member(name) => found.extend(members(node).remove(name).map(RawValue::get)),
            Self::Indexes(indexes) => {
                let all = elements();
                found.extend(
                    indexes
                        .iter()
                        .filter_map(|index| all.get(position(*index, all.len())?)),
                );
            }
            Self::Slice(from, to) => {
                let all = elements();
                let bound = |index: &Option<isize>, default| {
                    index.map_or(default, |index| position(index, all.len()).unwrap_or(0))
                };
                found.extend(all.iter().take(bound(to, all.len())).skip(bound(from, 0)));
            }
            Self::Wildcard => found.extend(children(node)),
            Self::Descendants => {
                let mut pending = vec![node];
                while let Some(next) = pending.pop() {
                    found.push(next);
                    pending.extend(children(next).into_iter().rev());
                }
            }
            Self::Filter(alternatives) => {
                let candidates = if node.starts_with('[') {
                    elements()
                } else {
                    vec![node]
                };
                let holds = |node: &&str| {
                    alternatives
                        .iter()
                        .any(|all| all.iter().all(|condition| condition.holds(node)))
                };
                found.extend(candidates.into_iter().filter(holds));
            }
            Self::Length => found.push(node),
        }
    }
}

/// Elements or members, in the order of the document.
fn children(node: &str) -> Vec<&str> {
    let mut all: Vec<_> = items(node)
        .into_iter()
        .chain(members(node).into_values())
        .map(RawValue::get)
        .collect();
    all.sort_by_key(|child| child.as_ptr());
    all
}

/// A parsed path, in lax or strict mode.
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
                format!("the JSON path '{path}' is not supported; use .name, ['name'], [0], [0,2], [1:3], [*], ..name, [?(@.name == 1)] and .length()")
            })?;
            steps.push(step);
            rest = after;
        }
        Ok(Self { lax, steps })
    }

    /// The JSON text that the path selects: an array if that may be several nodes. Finding nothing
    /// is an error unless the path is lax.
    pub(crate) fn select(&self, document: &str) -> Result<Option<String>> {
        let mut nodes = Vec::from_iter(serde_json::from_str(document).map(RawValue::get));
        let mut many = matches!(self.steps.first(), Some(Step::Descendants)) && !nodes.is_empty();
        for step in &self.steps {
            let mut selected = Vec::new();
            for node in nodes.into_iter().filter(|node| !is_scalar(node)) {
                many |= step.is_indefinite();
                step.select(node, &mut selected);
            }
            nodes = selected;
        }
        if matches!(self.steps.last(), Some(Step::Length)) && !many && !nodes.is_empty() {
            return Ok(Some(children(nodes[0]).len().to_string()));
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

    /// Checks that what was found is, or is not, a `scalar`. The other kind counts as nothing if
    /// the path is lax.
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
    if text == ".length()" {
        return Some((Step::Length, ""));
    }
    if let Some(rest) = text.strip_prefix("..") {
        return (!rest.is_empty()).then_some((Step::Descendants, rest));
    }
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
    if let Some(filter) = inner.strip_prefix("?(") {
        let (filter, rest) = filter.split_once(")]")?;
        let alternatives = filter
            .split("||")
            .map(|all| all.split("&&").map(Condition::parse).collect());
        return Some((Step::Filter(alternatives.collect::<Option<_>>()?), rest));
    }
    let (inner, rest) = inner.split_once(']')?;
    let index = |text: &str| text.trim().parse().ok();
    let bound = |text: &str| {
        if text.trim().is_empty() {
            Some(None)
        } else {
            index(text).map(Some)
        }
    };
    let step = match inner.split_once(':') {
        _ if inner == "*" => Step::Wildcard,
        Some((from, to)) => Step::Slice(bound(from)?, bound(to)?),
        None => Step::Indexes(inner.split(',').map(index).collect::<Option<_>>()?),
    };
    Some((step, rest))
}
