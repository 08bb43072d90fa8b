//! The `debezium-json` format: a change as `before`, `after` and `op`.

use fancy_regex::Regex;
use flow_cdc::envelope::Operation;
use flow_model::{DataType, Field, Kind, Need, Options, Row, Value};

use crate::change_event::truncation;
use crate::connect::Wrappers;
use crate::{Decode, Encode, RecordError, Remark, json};

/// A metadata column of `debezium-json`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Metadata {
    Schema,
    IngestionTime,
    SourceTime,
    /// A member of `source`.
    Source(&'static str),
    Properties,
}

impl Metadata {
    const KEYS: [(&str, Self); 7] = [
        ("schema", Self::Schema),
        ("ingestion-timestamp", Self::IngestionTime),
        ("source.timestamp", Self::SourceTime),
        ("source.database", Self::Source("db")),
        ("source.schema", Self::Source("schema")),
        ("source.table", Self::Source("table")),
        ("source.properties", Self::Properties),
    ];

    pub(crate) fn parse(key: &str) -> Result<Self, String> {
        let found = Self::KEYS.iter().find(|(name, _)| *name == key);
        found.map(|(_, metadata)| *metadata).ok_or_else(|| {
            format!(
                "format 'debezium-json' has no metadata key '{key}'; use one of: {}",
                Self::KEYS.map(|(name, _)| name).join(", ")
            )
        })
    }

    pub(crate) fn data_type(self) -> DataType {
        match self {
            Self::Schema | Self::Source(_) => DataType::String,
            Self::IngestionTime | Self::SourceTime => DataType::TimestampLtz(3),
            Self::Properties => DataType::map(DataType::String, DataType::String),
        }
    }

    fn value(self, schema: &Value, ingested: &Value, source: &Value) -> Result<Value, RecordError> {
        let member = |name| {
            let found = source.as_map().iter().find(|(key, _)| key.as_str() == name);
            found.map_or(&Value::Null, |(_, value)| value)
        };
        Ok(match self {
            Self::Schema => schema.clone(),
            Self::IngestionTime => (!ingested.is_null())
                .then(|| Value::millis(ingested.as_int()))
                .into(),
            Self::SourceTime => match member("ts_ms") {
                Value::Null => Value::Null,
                text => Value::millis(text.as_str().parse().map_err(|_| {
                    RecordError::new("it is not a whole number").within("source.ts_ms")
                })?),
            },
            Self::Source(name) => member(name).clone(),
            Self::Properties => source.clone(),
        })
    }
}

/// The options of `debezium-json`.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) json: json::Settings,
    pub(crate) metadata: Vec<Metadata>,
    with_schema: bool,
    /// The pattern for the names of the source tables that are read.
    pub(crate) included: Option<Regex>,
}

impl Settings {
    /// Whether a metadata column says which table a row is from.
    pub(crate) fn has_origin_column(&self) -> bool {
        self.metadata
            .iter()
            .any(|it| matches!(it, Metadata::Source(_) | Metadata::Properties))
    }

    pub(crate) fn new(prefix: &str, options: &Options, fields: &[Field]) -> Result<Self, String> {
        let mut json = json::Settings::new(prefix, options, fields)?;
        json.is_lossless = options.flag(&format!("{prefix}lossless"), false)?;
        let key = format!("{prefix}table.include");
        let included = options.get(&key).map(|it| {
            Regex::new(&format!("^(?:{it})$")).map_err(|cause| format!("option '{key}': {cause}"))
        });
        Ok(Self {
            json,
            included: included.transpose()?,
            metadata: Vec::new(),
            with_schema: options.flag(&format!("{prefix}schema-include"), false)?,
        })
    }
}

/// Decodes envelopes as changes.
#[derive(Debug)]
pub(crate) struct Reader {
    plain: json::Reader,
    wrappers: Wrappers,
    /// Whether records have a wrapper, if the table says so.
    with_schema: Option<bool>,
    metadata: Vec<Metadata>,
}

impl Reader {
    pub(crate) fn new(
        settings: &Settings,
        fields: &[Field],
        [before, after]: [&Need; 2],
        remark: &Remark,
    ) -> Self {
        let mut fields = envelope(fields);
        let mut needs = vec![before.clone(), after.clone(), Need::All];
        let wants = |is_wanted: fn(&Metadata) -> bool| settings.metadata.iter().any(is_wanted);
        if wants(|metadata| !matches!(metadata, Metadata::Schema)) {
            fields.extend([
                Field::new("ts_ms", DataType::BigInt),
                Field::new("source", Metadata::Properties.data_type()),
            ]);
            needs.extend([Need::All, Need::All]);
        }
        let reader = |fields: &[Field], needs: Vec<Need>, row: &[&str]| {
            json::Reader::new(&settings.json, fields, &Need::Fields(needs))
                .with_remark(remark)
                .expecting_all_of(row)
        };
        let plain = reader(&fields, needs.clone(), &["after"]);

        let mut fields = vec![Field::new("payload", DataType::Row(fields.into()))];
        let mut needs = vec![Need::Fields(needs)];
        if wants(|metadata| matches!(metadata, Metadata::Schema)) {
            fields.push(Field::new("schema", DataType::String));
            needs.push(Need::All);
        }
        Self {
            plain,
            wrappers: Wrappers::new(reader(&fields, needs, &["payload", "after"])),
            metadata: settings.metadata.clone(),
            with_schema: Some(settings.with_schema).filter(|_| !settings.json.is_lossless),
        }
    }
}

impl Decode for Reader {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let described = match self.with_schema {
            Some(false) => None,
            Some(true) | None => self.wrappers.reader_for(record),
        };
        let (reader, is_wrapped) = match &described {
            Some(reader) => (&**reader, true),
            None if self.with_schema == Some(true) => (&self.wrappers.base, true),
            None => (&self.plain, false),
        };

        let mut envelopes = Vec::new();
        reader.decode(record, &mut envelopes)?;
        for Row { values, .. } in &envelopes {
            let [before, after, Value::String(op), extra @ ..] = (if is_wrapped {
                values[0].as_list()
            } else {
                values
            }) else {
                return Err(RecordError::new("it is missing; 'schema-include' must be true exactly if records have a `payload`").within("op"));
            };
            let [schema, ingested, source] = [
                values.get(1).filter(|_| is_wrapped),
                extra.first(),
                extra.get(1),
            ]
            .map(|value| value.unwrap_or(&Value::Null));
            let metadata = self
                .metadata
                .iter()
                .map(|metadata| metadata.value(schema, ingested, source));
            let metadata = metadata.collect::<Result<Vec<_>, _>>()?;
            push_change(op, [before, after], &metadata, rows)?;
        }
        Ok(())
    }
}

/// The fields of a change to a row of these columns.
pub(crate) fn envelope(columns: &[Field]) -> Vec<Field> {
    let row = DataType::Row(columns.into());
    vec![
        Field::new("before", row.clone()),
        Field::new("after", row),
        Field::new("op", DataType::String),
    ]
}

/// Appends the rows of one change, each followed by `metadata`.
pub(crate) fn push_change(
    op: &str,
    [before, after]: [&Value; 2],
    metadata: &[Value],
    rows: &mut Vec<Row>,
) -> Result<(), RecordError> {
    let kinds: &[Kind] = match Operation::parse(op) {
        Some(Operation::Create) => &[Kind::Insert],
        Some(Operation::Update) => &[Kind::UpdateBefore, Kind::UpdateAfter],
        Some(Operation::Delete) => &[Kind::Delete],
        Some(Operation::Truncate) => return Err(truncation()),
        None => {
            return Err(RecordError::new(format!("{op:?} is none of c, r, u and d")).within("op"));
        }
    };
    for &kind in kinds {
        match if kind.adds() { after } else { before } {
            Value::List(values) => rows.push(Row {
                kind,
                values: [values, metadata].concat(),
            }),
            _ if kind.adds() => return Err(RecordError::new("it is null").within("after")),
            // `OldRows` decides whether the table can do without it.
            _ if kind == Kind::UpdateBefore => rows.push(Row {
                kind,
                values: Vec::new(),
            }),
            _ => return Err(missing_old_row()),
        }
    }
    Ok(())
}

/// Checks the old rows that a reader of changes gives.
#[derive(Debug)]
pub(crate) struct OldRows {
    pub(crate) changes: Box<dyn Decode>,
    /// Whether the table has a primary key, by which the job finds the old row of an update.
    pub(crate) are_optional: bool,
}

impl Decode for OldRows {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let first = rows.len();
        self.changes.decode(record, rows)?;

        let is_missing = |row: &mut Row| row.kind == Kind::UpdateBefore && row.values.is_empty();
        if rows.extract_if(first.., is_missing).count() > 0 && !self.are_optional {
            return Err(missing_old_row());
        }
        Ok(())
    }
}

fn missing_old_row() -> RecordError {
    RecordError::new("it is null; a PostgreSQL table needs REPLICA IDENTITY FULL, unless the job declares its PRIMARY KEY").within("before")
}

/// Encodes each change as the envelope of a creation or a deletion.
#[derive(Debug)]
pub(crate) struct Writer(pub(crate) json::Writer);

impl Encode for Writer {
    fn encode(&self, kind: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let (head, tail) = match (kind.adds(), self.0.omits_nulls()) {
            (true, false) => (r#"{"before":null,"after":"#, r#","op":"c"}"#),
            (true, true) => (r#"{"after":"#, r#","op":"c"}"#),
            (false, false) => (r#"{"before":"#, r#","after":null,"op":"d"}"#),
            (false, true) => (r#"{"before":"#, r#","op":"d"}"#),
        };
        out.extend_from_slice(head.as_bytes());
        self.0.encode(kind, values, out)?;
        out.extend_from_slice(tail.as_bytes());
        Ok(())
    }
}
