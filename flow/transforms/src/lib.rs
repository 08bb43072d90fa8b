//! The built-in transforms of connectors, under the names of Fluvio's hub. Each turns one value
//! into any number of values.

mod csv_json;
mod jolt;
pub mod json;
mod json_sql;
mod text;
mod xml_json;

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

/// The `with` section of a transform. Nested values are JSON text.
pub type Parameters = BTreeMap<String, String>;

/// A transform with its parameters.
pub struct Transform(Kind);

/// A built-in transform with its parsed parameters.
enum Kind {
    Jolt(jolt::Jolt),
    JsonSql(json_sql::Mapping),
    RegexFilter(regex::bytes::Regex),
    ArrayMap,
    Csv(csv_json::Dialect),
    Xml,
    Rss,
}

/// `jolt` for `infinyon/jolt@0.4.1`.
pub fn short_name(uses: &str) -> &str {
    let name = uses.split_once('@').map_or(uses, |(name, _)| name);
    name.rsplit_once('/').map_or(name, |(_, name)| name)
}

/// The short name, unless `uses` belongs to another group than those of the built-in transforms.
pub fn hub_name(uses: &str) -> Option<&str> {
    let group = uses.split_once('/').map(|(group, _)| group);
    matches!(group, None | Some("infinyon" | "infinyon-labs")).then(|| short_name(uses))
}

impl Transform {
    /// The built-in transform that `uses` names, in any version, if there is one.
    pub fn new(uses: &str, parameters: &Parameters) -> Result<Option<Self>, String> {
        let Some(name) = hub_name(uses) else {
            return Ok(None);
        };
        let required = |name: &str| {
            let value = parameters.get(name);
            value.ok_or_else(|| format!("the parameter `{name}` is required"))
        };
        let (kind, known): (_, &[&str]) = match name {
            "jolt" => (
                Kind::Jolt(jolt::Jolt::parse(nested("spec", required("spec")?)?)?),
                &["spec"],
            ),
            "json-sql" => {
                let mapping = json_sql::Mapping::new(nested("mapping", required("mapping")?)?)?;
                (Kind::JsonSql(mapping), &["mapping"])
            }
            "regex-filter" => {
                let regex = regex::bytes::Regex::new(required("regex")?).map_err(|cause| {
                    let cause = cause.to_string();
                    format!("`regex`: {}", cause.lines().last().unwrap_or_default())
                })?;
                (Kind::RegexFilter(regex), &["regex"])
            }
            "array-map-json" => (Kind::ArrayMap, &[]),
            "csv-json" => (
                Kind::Csv(csv_json::Dialect::new(parameters)?),
                &["delimiter", "header_case", "encoding"],
            ),
            "xml-json" => (Kind::Xml, &[]),
            "rss-json" => (Kind::Rss, &[]),
            _ => return Ok(None),
        };
        // Files for early releases of Fluvio have `invoke`, which modules ignore.
        let is_known = |name: &str| name == "invoke" || known.contains(&name);
        match parameters.keys().find(|name| !is_known(name)) {
            Some(unknown) => Err(format!("unknown parameter `{unknown}`")),
            None => Ok(Some(Self(kind))),
        }
    }

    /// The values that `value` becomes, or why it is a bad record.
    pub fn apply(&self, value: &[u8]) -> Result<Vec<Vec<u8>>, String> {
        let document = match &self.0 {
            Kind::RegexFilter(regex) => {
                let kept = regex.is_match(value).then(|| value.to_vec());
                return Ok(Vec::from_iter(kept));
            }
            Kind::ArrayMap => {
                let text = json::decode(value)?;
                let elements: Vec<&RawValue> = serde_json::from_str(&text)
                    .map_err(|cause| format!("not a JSON array: {cause}"))?;
                return Ok(elements.into_iter().map(json::compact).collect());
            }
            Kind::JsonSql(mapping) => return Ok(vec![mapping.apply(&json::decode(value)?)?]),
            Kind::Jolt(spec) => spec.apply(json::parse(&json::decode(value)?)?)?,
            Kind::Csv(dialect) => dialect.read(value)?,
            Kind::Xml => xml_json::read(&text::decode_xml(value)?)?,
            Kind::Rss => read_feed(&text::decode_xml(value)?)?,
        };
        Ok(vec![document.to_string().into_bytes()])
    }
}

fn nested<T: serde::de::DeserializeOwned>(name: &str, text: &str) -> Result<T, String> {
    // By way of a value, so that the message has no position in a text that the user never saw.
    serde_json::from_str(text)
        .and_then(serde_json::from_value)
        .map_err(|cause| format!("`{name}`: {cause}"))
}

fn read_feed(text: &str) -> Result<Value, String> {
    let channel = rss::Channel::read_from(text.as_bytes())
        .map_err(|cause| format!("not an RSS feed: {cause}; xml-json reads Atom and other XML"))?;
    let mut value = serde_json::to_value(channel).map_err(|cause| cause.to_string())?;
    prune(&mut value);
    Ok(value)
}

/// Removes null and empty members. Returns whether anything is left.
fn prune(value: &mut Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(elements) => {
            elements.retain_mut(prune);
            !elements.is_empty()
        }
        Value::Object(members) => {
            members.retain(|_, member| prune(member));
            !members.is_empty()
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}
