//! The table of the rows inside a topic's records: the current rows of Debezium's events, or the
//! payloads of Kafka Connect.

use std::collections::BTreeMap;

use flow_connector_api::source_host::{CapturedTable, SOURCE_TYPES_HEADER};
use flow_format::json::{outline, parse_record};
use flow_format::wrapped::{TYPES_HEADER, fields_of_header, fields_of_schema};
use flow_model::{DataType, Field, Options, SourceType};
use flow_plan::{CHECKS_OLD_ROWS, Column, Table};
use flow_sql::{KEY_COLUMN, ROW_PER_RECORD};
use serde_json::Value as Json;
use thalweg_model::batch::Record;

use super::json_shape::{JsonShape, as_columns};

const JSON_EVENTS: [(&str, &str); 2] = [
    ("format", "debezium-json"),
    ("debezium-json.lossless", "true"),
];

/// The newest sampled record that has a row inside it. Its columns are those of today.
#[derive(Clone, Default)]
pub(super) struct Newest {
    /// The record's timestamp and offset.
    place: (i64, i64),
    key: Vec<u8>,
    value: Vec<u8>,
    types: Option<Vec<u8>>,
    source_types: Vec<u8>,
    /// The definition that is stored with the topic, and its time.
    pub(super) described: Option<(CapturedTable, i64)>,
}

/// Returns the payload of Kafka Connect's wrapper, or else the value itself.
fn payload(json: &Json) -> &Json {
    let is_wrapper =
        json["schema"]["type"].is_string() && json.as_object().is_some_and(|it| it.len() == 2);
    json.get("payload").filter(|_| is_wrapper).unwrap_or(json)
}

fn is_event(payload: &Json) -> bool {
    payload["op"].is_string() && (payload.get("after").is_some() || payload.get("before").is_some())
}

/// Returns the fields of the ROW with this name.
fn members(fields: &[Field], name: &str) -> Option<Vec<Field>> {
    match &fields.iter().find(|it| it.name == name)?.data_type {
        DataType::Row(members) => Some(members.to_vec()),
        _ => None,
    }
}

/// Returns the source type of a schema of Kafka Connect, which may be in its form for Avro.
fn source_type(schema: &Json) -> Option<SourceType> {
    if let Json::Array(branches) = schema {
        return branches.iter().find_map(source_type);
    }
    let name = ["connect.name", "name"]
        .iter()
        .find_map(|it| schema[it].as_str());
    let name = ["io.debezium.", "org.apache.kafka.connect."]
        .iter()
        .find_map(|it| name?.strip_prefix(it));
    match name.unwrap_or_default() {
        "data.Time" | "time.Time" | "time.MicroTime" | "time.NanoTime" => Some(SourceType::Time),
        // Its parameter `allowed` does not tell how the database compares the labels. The connector
        // for PostgreSQL lists them in no particular order.
        "data.Enum" | "data.EnumSet" => Some(SourceType::Label),
        "time.ZonedTime" | "time.ZonedTimestamp" | "time.IsoTime" | "time.IsoTimestamp" => {
            Some(SourceType::Opaque)
        }
        // One month equals 30 days.
        "time.Interval" => Some(SourceType::Ambiguous),
        "data.Uuid" => Some(SourceType::Uuid),
        // It also stands for PostgreSQL's `json`, which has no equality of its own.
        "data.Json" => Some(SourceType::Jsonb),
        _ => propagated_type(schema).or_else(|| source_type(schema.get("items")?)),
    }
}

/// Returns the type that Debezium names for the columns of its `column.propagate.source.type` and
/// `datatype.propagate.source.type`.
fn propagated_type(schema: &Json) -> Option<SourceType> {
    let parameter = |name: &str| {
        let mut places = ["parameters", "connect.parameters"].into_iter();
        places.find_map(|it| schema[it][format!("__debezium.source.column.{name}")].as_str())
    };
    // A `numeric` without a scale has a length that no declaration can have.
    let length = parameter("length").and_then(|it| it.parse::<u32>().ok());
    let has_scale = matches!(length, Some(1..=1000));
    // The name can have a schema and quotes, and that of an array starts with an underscore.
    match parameter("type")?
        .rsplit('.')
        .next()?
        .trim_matches(['"', '_'])
    {
        "BPCHAR" | "CHAR" | "NCHAR" => Some(SourceType::Padded(None)),
        "VARCHAR" => Some(SourceType::Varchar),
        "CITEXT" => Some(SourceType::Caseless),
        "INET" => Some(SourceType::Inet),
        "NUMRANGE" => Some(SourceType::Ambiguous),
        // Numbers are text with `decimal.handling.mode=string`.
        "NUMERIC" | "DECIMAL" if !has_scale => Some(SourceType::Ambiguous),
        "CIDR" | "MACADDR" | "MACADDR8" | "INT4RANGE" | "INT8RANGE" | "DATERANGE" | "TSRANGE"
        | "TSTZRANGE" | "NUMERIC" | "DECIMAL" | "MONEY" => Some(SourceType::Opaque),
        _ => None,
    }
}

/// Returns the schema of a member of a struct, or of a field of an Avro record.
fn member_schema<'a>(schema: &'a Json, name: &str) -> Option<&'a Json> {
    if let Json::Array(branches) = schema {
        return branches.iter().find_map(|it| member_schema(it, name));
    }
    let mut members = schema["fields"].as_array()?.iter();
    members.find_map(|it| match it.get("field") {
        Some(own) => (own == name).then_some(it),
        None => (it["name"] == name).then_some(&it["type"]),
    })
}

impl Newest {
    pub(super) fn learn(&mut self, record: &Record<'_>, value: &Json) {
        let has_row = match payload(value) {
            event if is_event(event) => event["after"].is_object(),
            row => row.is_object() && !std::ptr::eq(row, value),
        };
        let header = |name: &str| {
            record
                .headers
                .into_iter()
                .find(|it| it.key == name.as_bytes())?
                .value
        };
        let types = header(TYPES_HEADER);
        // A deletion may have the former key of its row, so it counts only if nothing else does.
        let time = if has_row {
            record.timestamp.0
        } else {
            i64::MIN
        };
        let place = (time, record.offset.value());
        if (has_row || types.is_some()) && (self.value.is_empty() || place >= self.place) {
            *self = Self {
                place,
                key: record.key.unwrap_or_default().to_vec(),
                value: record.value.unwrap_or_default().to_vec(),
                types: types.map(<[u8]>::to_vec),
                source_types: header(SOURCE_TYPES_HEADER).unwrap_or_default().to_vec(),
                described: self.described.take(),
            };
        }
    }

    /// Whether one of our sources has named the types, so that they do not depend on a sample.
    pub(super) fn is_captured(&self) -> bool {
        self.types.is_some() || (self.described.is_some() && self.value.is_empty())
    }

    /// Returns the source types of the columns of `typed`, which was derived from `records`.
    pub(super) fn source_types(&self, records: &Table, typed: &Table) -> BTreeMap<String, String> {
        if let Some((table, _)) = &self.described {
            return table.source_types.clone();
        } else if self.types.is_some() {
            return serde_json::from_slice(&self.source_types).unwrap_or_default();
        }
        let value = outline(&self.value);
        let avro = records.options.get("value.avro-confluent.schema");
        let avro = avro.map(|it| parse_record(it.as_bytes()));
        let schema = avro.as_ref().unwrap_or(&value["schema"]);
        // Avro defines the record of both rows only once.
        let rows = match avro.is_some() || is_event(payload(&value)) {
            true => ["after", "before"].map(|it| member_schema(schema, it)),
            false => [Some(schema), None],
        };
        let of_column = |column: &Column| {
            let mut rows = rows.iter().flatten();
            let source = source_type(rows.find_map(|it| member_schema(it, &column.name))?)?;
            let is_text = SourceType::Opaque.tagged(&column.data_type) != column.data_type;
            is_text.then(|| (column.name.clone(), source.to_string()))
        };
        typed.columns.iter().filter_map(of_column).collect()
    }

    /// Returns the columns of the stored definition, unless the records have other or newer ones. A
    /// source of release 0.5.0 does not update the definition.
    fn described_fields(&self, of_record: &[Field]) -> Option<Vec<Field>> {
        let (table, _) = self
            .described
            .as_ref()
            .filter(|it| it.1 >= self.place.0 && self.is_captured())?;
        let fields = fields_of_header(&parse_record(table.types.as_bytes()));
        of_record
            .iter()
            .all(|old| fields.iter().any(|it| it.name == old.name))
            .then_some(fields)
    }

    /// Derives the typed table from the table that has a row for each record.
    pub(super) fn typed_table(&self, records: &Table) -> Option<Table> {
        let mut table = self.table_inside(records)?;
        let has_events = table.options.get(ROW_PER_RECORD).is_none();
        if has_events && table.primary_key.is_empty() && !self.is_captured() {
            table.options.set(CHECKS_OLD_ROWS, "true");
        }
        Some(table)
    }

    fn table_inside(&self, records: &Table) -> Option<Table> {
        let outer = Vec::from_iter(records.columns.iter().map(Column::field));
        if let Some(url) = records.options.get("value.avro-confluent.url") {
            members(&outer, "before").filter(|_| outer.iter().any(|it| it.name == "op"))?;
            let key = members(&outer, KEY_COLUMN).unwrap_or_default();
            let options = [
                ("format", "debezium-avro-confluent"),
                ("debezium-avro-confluent.url", url),
            ];
            return of_events(records, members(&outer, "after")?, &key, options);
        }

        if let Some((table, _)) = self.described.as_ref().filter(|_| self.value.is_empty()) {
            let key = Vec::from_iter(table.key.iter().map(|it| Field::new(it, DataType::Null)));
            return of_events(records, self.described_fields(&[])?, &key, JSON_EVENTS);
        }

        let [key, value] = [&self.key, &self.value].map(|it| outline(it));
        let described = fields_of_schema(&value["schema"]);
        if !is_event(payload(&value)) {
            return of_payloads(records, described, fields_of_schema(&key["schema"]));
        }
        let fields = match &self.types {
            Some(types) => fields_of_header(&parse_record(types)),
            None => members(&described, "after").or_else(|| members(&outer, "after"))?,
        };
        let mut key_shape = JsonShape::default();
        key_shape.learn(payload(&key));
        let fields = self.described_fields(&fields).unwrap_or(fields);
        of_events(records, fields, &key_shape.fields(), JSON_EVENTS)
    }
}

fn of_events(
    records: &Table,
    fields: Vec<Field>,
    key: &[Field],
    format: [(&str, &str); 2],
) -> Option<Table> {
    // A key with other members, as Debezium gives it to shards, does not identify rows by columns.
    let key = key
        .iter()
        .map(|member| fields.iter().position(|it| it.name == member.name));
    let options = [
        ("connector", "kafka"),
        ("topic", records.name.as_str()),
        ("scan.startup.mode", "earliest-offset"),
    ];
    let table = Table {
        primary_key: key.collect::<Option<_>>().unwrap_or_default(),
        columns: fields.into_iter().map(|it| Column::new(it, None)).collect(),
        options: Options::from_iter(options.into_iter().chain(format)),
        ..records.clone()
    };
    Some(table).filter(|it| !it.columns.is_empty())
}

fn of_payloads(records: &Table, fields: Vec<Field>, key: Vec<Field>) -> Option<Table> {
    let mut table = Some(records.clone()).filter(|_| !fields.is_empty())?;
    let key_at = table.columns.iter().position(|it| it.name == KEY_COLUMN)?;
    table.options.set("value.format", "connect-json");
    if !key.is_empty() {
        table.columns[key_at].data_type = DataType::Row(key.into());
        table.options = table
            .options
            .iter()
            .filter(|(name, _)| !name.starts_with("key.raw."))
            .collect();
        table.options.set("key.format", "connect-json");
        table.options.set("key.as-row", "true");
    }
    table.columns.splice(
        ..key_at,
        as_columns(fields)
            .into_iter()
            .map(|it| Column::new(it, None)),
    );
    Some(table)
}

#[cfg(test)]
mod tests {
    use flow_plan::Position;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_text_has_the_type_that_debezium_names_or_propagates() {
        for (name, propagated, expected) in [
            (None, None, None),
            (None, Some("TEXT"), None),
            (None, Some("BPCHAR"), Some(SourceType::Padded(None))),
            (None, Some("_CITEXT"), Some(SourceType::Caseless)),
            (None, Some("MACADDR"), Some(SourceType::Opaque)),
            (None, Some("INT4RANGE"), Some(SourceType::Opaque)),
            (None, Some("NUMERIC"), Some(SourceType::Ambiguous)),
            (None, Some("NUMERIC 0"), Some(SourceType::Ambiguous)),
            (None, Some("NUMERIC 131089"), Some(SourceType::Ambiguous)),
            (None, Some("DECIMAL 10"), Some(SourceType::Opaque)),
            (Some("data.Enum"), Some("MOOD"), Some(SourceType::Label)),
            (Some("time.Interval"), None, Some(SourceType::Ambiguous)),
            (None, Some("NUMRANGE"), Some(SourceType::Ambiguous)),
        ] {
            let mut words = propagated.into_iter().flat_map(str::split_whitespace);
            let schema = json!({
                "type": "string",
                "name": name.map(|it| format!("io.debezium.{it}")),
                "parameters": {
                    "__debezium.source.column.type": words.next(),
                    "__debezium.source.column.length": words.next(),
                },
            });
            assert_eq!(source_type(&schema), expected, "{schema}");
        }
    }

    #[test]
    fn a_newest_event_with_half_a_surrogate_pair_has_a_typed_table() {
        let newest = Newest {
            value: br#"{"op":"c","before":null,"after":{"s":"cut \ud83d"}}"#.into(),
            ..Newest::default()
        };
        let row = DataType::Row([Field::new("s", DataType::String)].into());
        let events = Table {
            name: "t".to_owned(),
            columns: vec![Column::new(Field::new("after", row), None)],
            primary_key: Vec::new(),
            partition_keys: Vec::new(),
            options: Options::default(),
            position: Position::default(),
        };
        assert_eq!(newest.typed_table(&events).unwrap().columns[0].name, "s");
    }

    #[test]
    fn the_avro_schema_of_debezium_tells_which_texts_are_no_text() {
        let of = |name: &str| json!(["null", {"type": "string", "connect.name": name}]);
        let list = json!({"type": "array", "items": of("io.debezium.data.Enum")});
        let named = |name: &str| {
            let parameters = json!({"__debezium.source.column.type": name});
            json!({"type": "string", "connect.parameters": parameters})
        };
        let row = json!({"type": "record", "name": "Value", "fields": [
            {"name": "doc", "type": of("io.debezium.data.Json")},
            {"name": "code", "type": named("BPCHAR")},
            {"name": "mail", "type": named(r#""EXTENSIONS"."CITEXT""#)},
            {"name": "note", "type": named("VARCHAR")},
            {"name": "made", "type": of("io.debezium.time.ZonedTimestamp")},
            {"name": "moods", "type": list},
            {"name": "id", "type": of("io.debezium.data.Uuid")},
        ]});
        let schema = json!({"type": "record", "name": "Envelope", "fields": [
            {"name": "before", "type": ["null", row]},
            {"name": "after", "type": ["null", "Value"]},
        ]});
        let columns = ["doc", "code", "mail", "note", "made", "moods", "id"]
            .map(|it| Field::new(it, DataType::String));
        let table = Table {
            name: "t".to_owned(),
            columns: columns.map(|it| Column::new(it, None)).into(),
            primary_key: Vec::new(),
            partition_keys: Vec::new(),
            options: Options::from_iter([("value.avro-confluent.schema", &*schema.to_string())]),
            position: Position::default(),
        };
        assert_eq!(
            json!(Newest::default().source_types(&table, &table)),
            json!({"doc": "jsonb", "code": "bpchar", "mail": "citext", "made": "opaque", "moods": "enum", "id": "uuid", "note": "varchar"})
        );
    }
}
