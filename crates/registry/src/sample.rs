//! Makes up records of a schema, on which a transform can be tried before it is set.

use crate::format::Parsed;
use crate::json::Json;
use crate::schema::Version;
use crate::state::Registry;
use crate::wire::Part;

/// The value of every string. It can be sliced, and parsed as a number.
pub(crate) const SAMPLE_TEXT: &str = "0000000000000000";
/// Below this many levels, optional values are left out, which ends a recursive type.
pub(crate) const SAMPLE_DEPTH: usize = 5;
/// A schema that needs more values has no sample.
pub(crate) const SAMPLE_VALUES_MAX: usize = 10_000;

impl Registry {
    /// Returns valid values of a version, each after the schema id: one for each Protobuf message,
    /// and otherwise one. There is none if the schema's constraints are hard to meet.
    pub fn samples(&self, version: &Version) -> Vec<Vec<u8>> {
        let Ok(codec) = self.codec(version) else {
            return Vec::new();
        };
        let payloads = match &*codec.parsed {
            Parsed::Avro(it) => Vec::from_iter(it.sample()),
            Parsed::Protobuf(it) => it.samples().unwrap_or_default(),
            Parsed::Json(_) => {
                let schema = Json::parse_schema(&version.schema.schema).ok();
                let value = schema.and_then(|it| of_json_schema(&it));
                Vec::from_iter(value.map(|it| it.to_string().into_bytes()))
            }
        };
        let is_valid = |data: &Vec<u8>| {
            let framed = Part::Value.split(data, std::iter::empty());
            framed
                .and_then(|it| codec.rewrite(&it, b"null", &codec.decode(&it)?))
                .is_ok()
        };
        let id = version.id.to_be_bytes();
        let records = payloads.iter().map(|it| [&[0][..], &id, it].concat());
        records.filter(is_valid).collect()
    }
}

fn of_json_schema(schema: &Json) -> Option<Json> {
    let listed = || {
        ["enum", "examples"]
            .iter()
            .find_map(|key| schema.items(key).first())
    };
    if let Some(value) = schema.get("const").or_else(listed) {
        return Some(value.clone());
    }
    let types = schema.get("type").into_iter().chain(schema.items("type"));
    let name = types.filter_map(Json::str).find(|it| *it != "null");
    Some(
        match name.or_else(|| schema.get("properties").map(|_| "object")) {
            Some("object") => {
                let members = schema.entries("properties");
                let members =
                    members.filter_map(|(key, it)| Some((key.clone(), of_json_schema(it)?)));
                Json::Object(members.collect())
            }
            Some("array") => {
                Json::Array(Vec::from_iter(schema.get("items").and_then(of_json_schema)))
            }
            Some("string") => SAMPLE_TEXT.into(),
            Some("boolean") => Json::Bool(false),
            Some(_) => schema
                .get("minimum")
                .cloned()
                .unwrap_or_else(|| Json::Number("0".to_owned())),
            None => schema
                .items("oneOf")
                .iter()
                .chain(schema.items("anyOf"))
                .find_map(of_json_schema)?,
        },
    )
}
