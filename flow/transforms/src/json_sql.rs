//! `json-sql`: a JSON record as the `Insert` or `Upsert` record that the SQL sinks read.

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::json::{self, Members};

/// The types of the SQL sinks, each with its names in a mapping.
const TYPES: [(&str, &[&str]); 15] = [
    ("Bool", &["bool", "boolean"]),
    ("Char", &["char", "character"]),
    ("SmallInt", &["smallint", "small_int", "int2"]),
    ("Int", &["int", "integer", "int4"]),
    ("BigInt", &["bigint", "big_int", "int8"]),
    ("Float", &["float", "real", "float4"]),
    (
        "DoublePrecision",
        &["double precision", "doubleprecision", "double", "float8"],
    ),
    ("Text", &["text", "varchar", "character varying"]),
    ("Bytes", &["bytes", "bytea", "blob"]),
    ("Numeric", &["numeric", "decimal"]),
    ("Timestamp", &["timestamp", "timestamptz"]),
    ("Date", &["date"]),
    ("Time", &["time"]),
    ("Uuid", &["uuid"]),
    ("Json", &["json", "jsonb"]),
];

/// The parameter `mapping`, as it is written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct MappingSpec {
    table: String,
    #[serde(default)]
    operation: Operation,
    #[serde(default)]
    unique_columns: Vec<String>,
    map_columns: Map<String, Value>,
}

/// The kind of record that a mapping produces.
#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Operation {
    #[default]
    Insert,
    Upsert,
}

/// One entry of `map-columns`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct ColumnSpec {
    json_key: String,
    value: ValueSpec,
}

/// The type and the default of a mapped column.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ValueSpec {
    r#type: String,
    default: Option<Value>,
    #[serde(default)]
    required: bool,
}

/// A mapped column, with the fixed part of its output prepared.
struct Column {
    /// The path of the value; empty for the whole record.
    path: Vec<String>,
    /// The output up to the value.
    head: String,
    is_json: bool,
    /// The JSON text for a missing value; none if that is an error.
    default: Option<String>,
}

/// A validated mapping, with the fixed part of its output prepared.
pub(crate) struct Mapping {
    /// The output up to the first column.
    head: String,
    columns: Vec<Column>,
}

impl Column {
    fn new(name: &str, spec: Value) -> Result<Self, String> {
        let ColumnSpec { json_key, value } =
            serde_json::from_value(spec).map_err(|cause| cause.to_string())?;
        let wanted = value.r#type.to_lowercase();
        let found = TYPES.iter().find(|(_, names)| names.contains(&&*wanted));
        let (type_name, _) = found.ok_or_else(|| {
            let known = TYPES.map(|(_, names)| names[0]).join(", ");
            format!("unknown type '{wanted}'; use one of: {known}")
        })?;
        let path = json_key.strip_prefix("$.").unwrap_or(&json_key).split('.');
        let path = path.filter(|step| json_key != "$" && !step.is_empty());
        let name = Value::from(name);
        Ok(Self {
            path: path.map(str::to_owned).collect(),
            head: format!(r#"{{"column":{name},"type":"{type_name}","raw_value":"#),
            is_json: *type_name == "Json",
            default: match value.default {
                Some(text @ Value::String(_)) => Some(text.to_string()),
                Some(other) => Some(Value::from(other.to_string()).to_string()),
                None => (!value.required).then(|| "null".to_owned()),
            },
        })
    }

    fn find<'a>(&self, whole: &'a RawValue, members: &Members<'a>) -> Option<&'a RawValue> {
        let Some((first, rest)) = self.path.split_first() else {
            return Some(whole);
        };
        let start = members.get(first).or_else(|| child(whole, first, false))?;
        rest.iter()
            .try_fold(start, |value, step| child(value, step, true))
    }
}

/// An array's element by index, or with `of_object` also an object's member.
fn child<'a>(parent: &'a RawValue, step: &str, of_object: bool) -> Option<&'a RawValue> {
    if of_object && parent.get().starts_with('{') {
        return json::parse::<Members<'a>>(parent.get()).ok()?.get(step);
    }
    let index: usize = step.parse().ok()?;
    let elements: Vec<&RawValue> = json::parse(parent.get()).ok()?;
    elements.get(index).copied()
}

impl Mapping {
    pub(crate) fn new(spec: MappingSpec) -> Result<Self, String> {
        let (table, unique) = (Value::from(spec.table), &spec.unique_columns);
        if spec.map_columns.is_empty() {
            return Err("`map-columns` is empty".to_owned());
        }
        let is_mapped = |name: &&String| spec.map_columns.contains_key(*name);
        if let Some(name) = unique.iter().find(|name| !is_mapped(name)) {
            return Err(format!("unique column `{name}` is not in `map-columns`"));
        }
        let head = match spec.operation {
            Operation::Insert => format!(r#"{{"Insert":{{"table":{table},"values":["#),
            Operation::Upsert if unique.is_empty() => {
                return Err("an upsert needs `unique-columns`".to_owned());
            }
            Operation::Upsert => {
                let unique = Value::from(unique.join(","));
                format!(r#"{{"Upsert":{{"table":{table},"uniq_idx":{unique},"values":["#)
            }
        };
        let columns = spec.map_columns.into_iter().map(|(name, column)| {
            Column::new(&name, column).map_err(|cause| format!("column `{name}`: {cause}"))
        });
        Ok(Self {
            head,
            columns: columns.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn apply(&self, text: &str) -> Result<Vec<u8>, String> {
        let whole: &RawValue = json::parse(text)?;
        let members = if whole.get().starts_with('{') {
            json::parse(whole.get())?
        } else {
            Members::default()
        };
        let mut out = Vec::with_capacity(self.head.len() + self.columns.len() * 64 + text.len());
        out.extend_from_slice(self.head.as_bytes());
        for column in &self.columns {
            out.extend_from_slice(column.head.as_bytes());
            let found = column.find(whole, &members).map(RawValue::get);
            match (found.filter(|text| *text != "null"), &column.default) {
                (Some(text), _) if text.starts_with('"') && !column.is_json => {
                    out.extend_from_slice(text.as_bytes());
                }
                (Some(text), _) => {
                    serde_json::to_writer(&mut out, text).map_err(|cause| cause.to_string())?;
                }
                (None, Some(default)) => out.extend_from_slice(default.as_bytes()),
                (None, None) => {
                    let key = column.path.join(".");
                    return Err(format!("the required field `{key}` is missing or null"));
                }
            }
            out.extend_from_slice(b"},");
        }
        out.pop();
        out.extend_from_slice(b"]}}");
        Ok(out)
    }
}
