//! Parses the `field` parameter: dotted names, a simple subset of JSONPath and jq, or a JSON
//! Pointer.

use super::parameters::{ParameterError, ParameterReader};
use crate::schemas::{Path, Segment};

/// A field as the user has named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) text: String,
    /// Its possible readings. For example, `/card` is a JSON Pointer but may also be a member's name.
    pub(super) readings: Vec<Path>,
    /// Whether a schema may lack it.
    pub(super) is_optional: bool,
}

impl Field {
    /// Reads the parameters `field` and `optional`.
    pub(super) fn read(reader: &mut ParameterReader<'_>) -> Result<Self, ParameterError> {
        let text = reader.required("field")?;
        let is_optional = reader.flag("optional")?.unwrap_or(false);
        Self::new(reader, &text, is_optional)
    }

    pub(super) fn new(
        reader: &ParameterReader<'_>,
        text: &str,
        is_optional: bool,
    ) -> Result<Self, ParameterError> {
        let parsed = parse(text).map_err(|cause| {
            reader.error(format!(
                "field: {text}: {cause}; write a path such as customer.card, items[0].card or ['a.b']"
            ))
        })?;
        let literal = text.split('.').map(|name| Segment::Name(name.to_owned()));
        let mut readings = vec![parsed, literal.collect()];
        readings.dedup();
        Ok(Self {
            text: text.to_owned(),
            readings,
            is_optional,
        })
    }
}

/// The names with which all these paths begin.
pub(super) fn leading_names(paths: &[Path]) -> Vec<String> {
    let first = paths.first().into_iter().flatten().enumerate();
    let common =
        first.take_while(|(at, segment)| paths.iter().all(|it| it.get(*at) == Some(segment)));
    common
        .map_while(|(_, segment)| segment.name().map(str::to_owned))
        .collect()
}

fn parse(text: &str) -> Result<Vec<Segment>, &'static str> {
    if let Some(pointer) = text.strip_prefix('/') {
        let names = pointer.split('/');
        return names
            .map(|name| bare(&name.replace("~1", "/").replace("~0", "~")))
            .collect();
    }

    let rooted = text
        .strip_prefix('$')
        .filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
    let mut rest = rooted.unwrap_or(text);
    let mut path = Vec::new();
    loop {
        if rest.starts_with("..") {
            return Err("recursive descent (..) is not supported");
        }
        rest = rest.strip_prefix('.').unwrap_or(rest);
        let (segment, after) = if let Some(inside) = rest.strip_prefix('[') {
            bracketed(inside)?
        } else {
            let (name, after) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
            (bare(name)?, after)
        };
        path.push(segment);
        if after.is_empty() {
            return Ok(path);
        }
        if !after.starts_with(['.', '[']) {
            return Err("a dot is missing after ]");
        }
        rest = after;
    }
}

fn bare(name: &str) -> Result<Segment, &'static str> {
    match name {
        "" => Err("a name is empty"),
        "*" => Ok(Segment::Any),
        _ if name.contains('*') => Err("* stands for a whole name only"),
        _ if name.contains(',') => Err("a step takes one field"),
        _ if name.starts_with(['"', '\'']) => Err("a quoted name needs brackets"),
        _ => Ok(match name.parse::<usize>() {
            Ok(index) if index.to_string() == name => Segment::Index(index),
            Ok(_) | Err(_) => Segment::Name(name.to_owned()),
        }),
    }
}

/// Reads up to the closing bracket; also returns the text after it.
fn bracketed(text: &str) -> Result<(Segment, &str), &'static str> {
    for (open, close) in [("'", "']"), ("\"", "\"]")] {
        if let Some(quoted) = text.strip_prefix(open) {
            let (name, after) = quoted.split_once(close).ok_or("a quote is not closed")?;
            if name.contains(open) || name.contains('\\') {
                return Err("brackets take one name, without escapes");
            }
            return Ok((Segment::Name(name.to_owned()), after));
        }
    }

    let (inside, after) = text.split_once(']').ok_or("a bracket is not closed")?;
    let segment = match inside.trim() {
        "" | "*" => Segment::Any,
        index => Segment::Index(
            index
                .parse()
                .or(Err("brackets take an index from 0, * or a quoted name"))?,
        ),
    };
    Ok((segment, after))
}
