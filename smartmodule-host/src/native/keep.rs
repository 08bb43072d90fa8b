//! `keep-json`: only the listed fields pass, so a field that is added or renamed later does not.

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::json;
use super::parameters::{ParameterError, ParameterReader};
use super::path::Field;
use crate::reason::Reason;
use crate::schemas::{Path, Segment};

/// The levels of a value that are entered, as in `serde_json`.
const DEPTH_MAX: usize = 128;

/// Reads the parameters `fields` and `optional`.
pub(super) fn read_fields(reader: &mut ParameterReader<'_>) -> Result<Vec<Field>, ParameterError> {
    let list = reader.required("fields")?;
    let is_optional = reader.flag("optional")?.unwrap_or(false);
    // The long form of a chain may have a JSON list.
    let names = serde_json::from_str::<Vec<String>>(&list)
        .ok()
        .filter(|it| it.len() > 1 || !list.contains('.'));
    let names = names.unwrap_or_else(|| list.split(',').map(str::to_owned).collect());
    names
        .iter()
        .map(|name| Field::new(reader, name.trim(), is_optional))
        .collect()
}

/// The JSON value with only the fields on these paths.
pub(super) fn apply(value: &[u8], paths: &[Path], wrappers: &[String]) -> Result<Vec<u8>, Reason> {
    json::check_is_no_string(value)?;
    json::check_is_no_number(value)?;
    let mut paths = json::paths_in(value, paths);
    if json::is_envelope(value) {
        paths
            .to_mut()
            .push(vec![Segment::Name("schema".to_owned())]);
    }
    let paths = Vec::from_iter(paths.iter().map(Vec::as_slice));
    let raw = serde_json::from_slice(value).map_err(|_invalid| json::not_json())?;
    let kept = project(raw, &paths, wrappers, 0).map_err(|_invalid| json::not_json())?;
    Ok(kept.unwrap_or_else(|| "null".to_owned()).into_bytes())
}

/// What passes of a value, if anything. Each of `paths` is the rest of a listed one.
fn project(
    raw: &RawValue,
    paths: &[&[Segment]],
    wrappers: &[String],
    depth: usize,
) -> serde_json::Result<Option<String>> {
    let text = raw.get();
    if paths.is_empty() {
        return Ok(None);
    }
    if text == "null" || paths.iter().any(|path| path.is_empty()) {
        return Ok(Some(text.to_owned()));
    }
    if depth >= DEPTH_MAX {
        return Err(serde::de::Error::custom("too deep"));
    }

    let mut kept = Vec::new();
    if text.starts_with('{') {
        let members = serde_json::Deserializer::from_str(text).deserialize_map(Members)?;
        for (name, member) in &members {
            let selected = paths.iter().filter(|path| path[0].selects(name));
            let mut rests = Vec::from_iter(selected.map(|path| &path[1..]));
            if members.len() == 1 && json::is_wrapper(name, wrappers) {
                rests.extend(paths);
            }
            if let Some(value) = project(member, &rests, wrappers, depth + 1)? {
                kept.push(format!("{}:{value}", serde_json::to_string(name)?));
            }
        }
        return Ok(Some(format!("{{{}}}", kept.join(","))));
    }
    if text.starts_with('[') {
        for (at, element) in serde_json::from_str::<Vec<&RawValue>>(text)?
            .into_iter()
            .enumerate()
        {
            let rests = paths.iter().filter_map(|path| match path[0] {
                Segment::Name(_) => Some(*path),
                Segment::Index(index) if index != at => None,
                Segment::Index(_) | Segment::Any => Some(&path[1..]),
                Segment::Retired(_) => None,
            });
            kept.extend(project(
                element,
                &Vec::from_iter(rests),
                wrappers,
                depth + 1,
            )?);
        }
        return Ok(Some(format!("[{}]", kept.join(","))));
    }
    Ok(None)
}

/// Reads the members of an object in their order, also repeated ones.
struct Members;

impl<'j> Visitor<'j> for Members {
    type Value = Vec<(String, &'j RawValue)>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
