//! The definition of a topic as a table: the fields of its values, then its key and the metadata of
//! its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use flow_format::{
    Binding, Fault, Format, RecordError, Registered, Registry, SchemaColumns, schema_columns,
};
use flow_kafka::table::registry::{self, SchemaRegistry};
use flow_model::{DataType, Field, Need, Options};
use flow_plan::{Column, Position, Table};
use flow_sql::{DERIVED_KEY, KEY_COLUMN, ROW_PER_RECORD, TYPED_SCHEMA};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;

use super::json_shape::{Guess, UntypedField, as_columns};
use super::lock;
use super::sample::{Framing, Sample};

/// The column with a record's timestamp.
pub const TIMESTAMP: &str = "_timestamp";
/// The column with a record's partition.
pub const PARTITION: &str = "_partition";
/// The column with a record's offset.
pub const OFFSET: &str = "_offset";
/// How long a partition may be silent before a watermark goes on without it. In the jobs of earlier
/// releases, it is also the delay of each topic's watermark.
pub(super) const DELAY_SECONDS: u32 = 5;
/// The column of a value whose schema is not a record.
const BARE_VALUE: &str = "value";
const PROTOBUF: &str = "protobuf-confluent";

/// The table that was inferred for a topic.
pub struct TopicDefinition {
    /// The inferred table, without servers and credentials.
    pub table: Table,
    /// The table of the rows inside the records, if those are Debezium's or Kafka Connect's.
    pub typed: Option<Table>,
    /// The table of the last record of each key, if the topic is compacted and has no change events.
    pub latest: Option<Table>,
    /// The database's type of each text column of `typed` that does not compare as text.
    pub source_types: BTreeMap<String, String>,
    /// Its first columns, if they were inferred from JSON, and not from a schema.
    pub guess: Option<Guess>,
    /// Those of them, at any depth, that have had only NULLs.
    pub untyped: Vec<UntypedField>,
    /// Such fields of `typed`, if its types are inferred too.
    pub untyped_in_rows: Vec<UntypedField>,
    /// Why its name alone must not stand for it.
    pub ambiguity: Option<String>,
    /// Why a job that inserts into the topic has to declare it.
    pub(super) unwritable: Option<&'static str>,
}

/// The registered schema of the keys or of the values.
struct Described {
    columns: SchemaColumns,
    /// Whether a sink that writes with the columns' schema leaves the subject as it is.
    is_writable: bool,
}

pub(super) fn metadata_columns() -> impl Iterator<Item = Column> {
    let value = Column::new(
        Field::new("_value", DataType::String),
        Some("value-text".to_owned()),
    );
    [value].into_iter().chain(flow_sql::record_columns())
}

/// Returns the options of a table with a row for each record, apart from its formats.
pub(super) fn record_options(topic: &str) -> Options {
    let mut options = Options::default();
    options.set("connector", "kafka");
    options.set("topic", topic);
    options.set(ROW_PER_RECORD, "true");
    options.set("scan.startup.mode", "earliest-offset");
    options.set("scan.watermark.idle-timeout", format!("{DELAY_SECONDS} s"));
    options.set("key.fields", KEY_COLUMN);
    options.set("value.fields-include", "EXCEPT_KEY");
    options
}

/// Returns the table that has only the last row of each key, of one that has a row for each record.
fn latest_records(records: &Table) -> Table {
    let mut table = records.clone();
    table
        .primary_key
        .extend(records.columns.iter().position(|it| it.name == KEY_COLUMN));
    let options = records.options.iter();
    table.options = options.filter(|(key, _)| *key != "key.fields").collect();
    table.options.set("connector", "upsert-kafka");
    // Records from before the topic was compacted may have no key.
    table.options.set(DERIVED_KEY, "true");
    table
}

fn fields_of(data_type: &DataType) -> Vec<Field> {
    match data_type {
        DataType::Row(fields) => fields.to_vec(),
        bare => vec![Field::new(BARE_VALUE, bare.clone())],
    }
}

impl TopicDefinition {
    /// Blocks while it asks the registry. With `readable`, only the schemas of those topics are
    /// used.
    pub fn infer(
        topic: &str,
        sample: &Mutex<Sample>,
        cluster: &ClusterConfig,
        readable: Option<&BTreeSet<String>>,
    ) -> Result<Self> {
        let (mut keys, mut values, guess, mut untyped) = {
            let sample = lock(sample);
            (
                sample.keys.clone(),
                sample.values.clone(),
                sample.guess(),
                sample.untyped_fields(),
            )
        };
        let registry = Arc::new(registry::of_process(cluster, readable)?);
        let mut ids = flow_format::HeaderIds::new(Some(Arc::clone(&registry) as Arc<dyn Registry>));
        keys.resolve_headers(&mut ids)?;
        values.resolve_headers(&mut ids)?;
        let value = describe(&registry, &format!("{topic}-value"), &values)?;
        // Few topics have only a key schema, so those without any keys are not looked up.
        let key = match value.is_some() || keys.examples().next().is_some() {
            true => describe(&registry, &format!("{topic}-key"), &keys)?,
            false => None,
        };
        let key = key.filter(|it| !fields_of(&it.columns.data_type).is_empty());

        let mut options = record_options(topic);
        let url = registry::url_of_process(&cluster.properties);
        match &value {
            Some(value) => value.set_format(&mut options, "value.", &url),
            None => {
                options.set("value.format", "json-strict");
                guess.set_options(&mut options);
            }
        }
        let key_type = key
            .as_ref()
            .map_or(DataType::String, |it| it.columns.data_type.clone());
        match &key {
            Some(key) => key.set_format(&mut options, "key.", &url),
            None => {
                options.set("key.format", "raw");
                options.set("key.raw.escape-binary", "true");
            }
        }
        if matches!(key_type, DataType::Row(_)) {
            options.set("key.as-row", "true");
        }

        let mut fields = value.as_ref().map_or(guess.fields.clone(), |it| {
            as_columns(fields_of(&it.columns.data_type))
        });
        let value_width = fields.len();
        fields.push(Field::new(KEY_COLUMN, key_type));
        let columns = fields.into_iter().map(|field| Column::new(field, None));
        let unwritable = match [&key, &value]
            .into_iter()
            .flatten()
            .all(|it| it.is_writable)
        {
            _ if value_width == 0 => Some("it has neither a schema nor JSON records"),
            true => None,
            false => Some(
                "only JSON and the topic's own Avro schema without references can be written by name",
            ),
        };
        let table = Table {
            name: topic.to_owned(),
            columns: columns.chain(metadata_columns()).collect(),
            primary_key: Vec::new(),
            partition_keys: Vec::new(),
            options,
            position: Position::default(),
        };
        let (typed, source_types) = {
            let sample = lock(sample);
            let typed = sample.newest.typed_table(&table);
            let types = typed
                .as_ref()
                .map(|it| sample.newest.source_types(&table, it));
            (typed, types.unwrap_or_default())
        };
        untyped.retain(|_| value.is_none());
        let is_inferred = !lock(sample).newest.is_captured();
        let in_rows = |it: &UntypedField| {
            let name = it.name.strip_prefix("after.")?.to_owned();
            let path = it.path[1..].to_vec();
            let column = typed
                .as_ref()
                .filter(|_| is_inferred)?
                .columns
                .get(*path.first()?)?;
            name.starts_with(&column.name)
                .then_some(UntypedField { name, path })
        };
        let untyped_in_rows = untyped.iter().filter_map(in_rows).collect();
        let latest = Some(typed.as_ref().unwrap_or(&table))
            .filter(|it| it.options.get(ROW_PER_RECORD).is_some() && lock(sample).is_compacted)
            .map(latest_records);
        let described = lock(sample).newest.described.clone();
        let of_parent = described.filter(|it| it.0.has_children).map(|_| {
            format!(
                "topic '{topic}' lacks the rows of the tables that inherit from its table; {TYPED_SCHEMA}.\"{topic}\" reads the \
                 table as ONLY does, and UNION ALL adds the topics of its children"
            )
        });
        let ambiguity = lock(sample).has_changes.then(|| {
            format!(
                "topic '{topic}' holds the changes of a table, but the brokers do not have its definition; without that, you need \
                 its job's pool and READ on that job's changelog. topics.\"{topic}\" has a row for each change"
            )
        });
        let has_updates = latest.is_some()
            || typed
                .iter()
                .any(|it| it.options.get(ROW_PER_RECORD).is_none());
        let of_filter = (has_updates && lock(sample).is_filtered).then(|| {
            format!(
                "topic '{topic}' is a view that can leave out the update of a row, so its records do not tell the current rows; \
                 filter its source in SQL, as with a materialized view. topics.\"{topic}\" has a row for each record"
            )
        });
        Ok(Self {
            table,
            typed,
            latest,
            source_types,
            guess: value.is_none().then_some(guess),
            untyped_in_rows,
            untyped,
            ambiguity: ambiguity.or(of_parent).or(of_filter),
            unwritable,
        })
    }
}

impl Described {
    fn set_format(&self, options: &mut Options, scope: &str, url: &str) {
        let format = self.columns.format;
        options.set(format!("{scope}format"), format);
        if flow_format::REGISTRY_FORMATS.contains(&format) {
            options.set(format!("{scope}{format}.url"), url);
        }
        if format == PROTOBUF {
            options.set(format!("{scope}{format}.lossless"), "true");
        }
        if let Some(schema) = &self.columns.reader_schema {
            options.set(format!("{scope}{format}.schema"), schema);
        }
    }
}

/// By the latest version of the subject, or else by the schemas that the records name.
fn describe(
    registry: &Arc<SchemaRegistry>,
    subject: &str,
    framing: &Framing,
) -> Result<Option<Described>> {
    if !framing.may_have_schema() {
        return Ok(None);
    }
    let latest = registry.latest(subject)?;
    let needs_examples = latest
        .as_ref()
        .is_none_or(|it| it.schema_type == "PROTOBUF");
    let mut written: BTreeMap<i32, Option<Registered>> = BTreeMap::new();
    for (id, _) in framing.examples().filter(|_| needs_examples) {
        if let std::collections::btree_map::Entry::Vacant(entry) = written.entry(id) {
            entry.insert(unless_absent(registry.schema(id))?);
        }
    }
    let schema_of = |(id, record)| Some((written.get(&id)?.as_ref()?, record));
    let examples = Vec::from_iter(framing.examples().filter_map(schema_of));

    if let Some(latest) = &latest {
        let columns = schema_columns(&[latest], &examples).map_err(|cause| {
            format!("cannot use the latest schema of subject '{subject}': {cause}")
        })?;
        let is_writable = columns.reader_schema.is_some() && latest.references.is_empty();
        return Ok(Some(Described {
            columns,
            is_writable,
        }));
    }

    // Any binary data can start with a zero byte, so all examples must fit.
    let schemas: Option<Vec<_>> = written.values().rev().map(Option::as_ref).collect();
    let columns = schemas.and_then(|schemas| schema_columns(&schemas, &examples).ok());
    let described = columns.map(|columns| Described {
        columns,
        is_writable: false,
    });
    Ok(described.filter(|it| reads_all(&it.columns, registry, framing)))
}

/// Turns the error for a schema that does not exist or may not be read into `None`.
fn unless_absent(found: Result<Registered, RecordError>) -> Result<Option<Registered>> {
    match found {
        Err(error) if error.fault == Fault::Outage => Err(error.into()),
        found => Ok(found.ok()),
    }
}

fn reads_all(columns: &SchemaColumns, registry: &Arc<SchemaRegistry>, framing: &Framing) -> bool {
    let fields = fields_of(&columns.data_type);
    let needs = vec![Need::All; fields.len()];
    let binding = Binding {
        registry: Arc::clone(registry) as Arc<dyn Registry>,
        default_subject: None,
    };
    let options = Options::from_iter([("protobuf-confluent.lossless", "true")]);
    let format = Format::with_registry(columns.format, "", &options, fields, |_| Ok(binding));
    format.is_ok_and(|format| {
        let decoder = format.decoder(needs);
        let mut records = framing.examples();
        records.all(|(_, record)| decoder.read(record, &mut Vec::new()).is_ok())
    })
}
