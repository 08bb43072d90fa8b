//! A topic as a queryable table, with its inferred definition.

mod decoder;
mod latest;
mod scan;

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex};

use flow_kafka::table::{TableFormat, registry};
use flow_model::{DataType, Field, Need, SourceType, Value};
use flow_plan::Column;
use flow_query::{Chunk, Rows, Scan, Table};
use flow_runtime::catalog::sample::{Guess, Sample, UntypedField};
use flow_runtime::catalog::topic::{TIMESTAMP, TopicDefinition};
use flow_runtime::catalog::{Rights, lock};
use flow_sql::documents::{CLOSED, Mentions};
use flow_sql::{KEY_COLUMN, ROW_PER_RECORD};
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt};
use thalweg_client::Fetched;
use thalweg_model::batch::Record;

use super::change_table::{ChangeTable, SharedCopy};
use super::job_table::{JobTable, with_way_around};
use super::reading::Reading;
use super::row_store::LazyStore;
use super::untyped::Untyped;
use latest::LatestRecords;
use scan::TopicScan;

/// Types are inferred from about this many records at each end of a topic.
const SAMPLE_RECORDS: usize = 1000;
const ADVICE: &str = "or repeat the query in this session, which now infers one";

/// What queries keep of a topic.
#[derive(Default)]
pub(super) struct Learned {
    sample: Arc<Mutex<Sample>>,
    /// The rows of its change events, without and with the metadata of their records.
    rows: [SharedCopy; 2],
    /// The last record of each key, if the topic is compacted, with the types of the most recent queries.
    latest: Mutex<Vec<Arc<JobTable>>>,
    has_changes: Mutex<bool>,
}

impl Learned {
    /// Whether the topic had change events when it was last opened.
    pub(super) fn has_changes(&self) -> bool {
        *lock(&self.has_changes)
    }
}

/// A table whose columns were inferred from JSON values.
struct Sampled {
    table: flow_plan::Table,
    guess: Guess,
    untyped: Vec<UntypedField>,
}

/// A [`Sampled`] table as some statements read it.
struct Read {
    table: flow_plan::Table,
    source_types: BTreeMap<String, String>,
    untyped: Arc<Untyped>,
}

impl Sampled {
    fn of(table: &flow_plan::Table, topic: &TopicDefinition) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            guess: topic.guess.clone()?,
            table: table.clone(),
            untyped: topic.untyped.clone(),
        }))
    }

    fn read_by(&self, mentions: &Mentions, learned: &Learned) -> Result<Read> {
        let (mut table, mut untyped) = (self.table.clone(), self.untyped.clone());
        let mut documents = mentions.apply(&mut table)?;
        documents.retain(|at| table.columns[*at].data_type == DataType::String);
        untyped.retain(|it| !documents.contains(&it.path[0]));
        let jsonb = |at: &usize| {
            (
                table.columns[*at].name.clone(),
                SourceType::Jsonb.to_string(),
            )
        };
        Ok(Read {
            source_types: documents.iter().map(jsonb).collect(),
            untyped: Untyped::new(&learned.sample, untyped, false),
            table,
        })
    }

    /// Whether the topic's sample has come to suggest other columns.
    fn is_outdated(&self, learned: &Learned) -> bool {
        lock(&learned.sample).guess() != self.guess
    }
}

/// A topic as one query reads it.
pub(super) struct TopicTable {
    reading: Arc<Reading>,
    learned: Arc<Learned>,
    format: TableFormat,
    fields: Vec<Field>,
    source_types: BTreeMap<String, String>,
    ambiguity: Option<String>,
    sampled: Option<Arc<Sampled>>,
    untyped: Arc<Untyped>,
    /// The tables that statements have got in its place. Their scans may find numbers in untyped fields.
    variants: Mutex<Vec<Arc<Self>>>,
    typed: Option<Arc<dyn Table>>,
    latest: Option<Arc<dyn Table>>,
}

impl TopicTable {
    pub(super) async fn open(
        reading: Arc<Reading>,
        cluster: &ClusterConfig,
        learned: Arc<Learned>,
        rights: Option<&Rights>,
        store: &Arc<LazyStore>,
    ) -> Result<Self> {
        let (records, topic) = (&reading.records, reading.topic.as_str());
        Sample::update(
            &learned.sample,
            records,
            topic,
            SAMPLE_RECORDS,
            reading.states(),
        )
        .await?;
        let schemas = rights.map(Rights::schemas);
        let infer = || TopicDefinition::infer(topic, &learned.sample, cluster, schemas.as_ref());
        let definition = tokio::task::block_in_place(infer)?;
        let bind = |table: &flow_plan::Table| {
            registry::with_own_registry(table, cluster, schemas.as_ref())
        };
        let of_records = |table: flow_plan::Table| -> Result<Self> {
            Ok(Self {
                reading: Arc::clone(&reading),
                learned: Arc::clone(&learned),
                format: TableFormat::parse(&table)?,
                fields: table.columns.iter().map(Column::field).collect(),
                source_types: Default::default(),
                ambiguity: None,
                sampled: None,
                untyped: Arc::default(),
                variants: Mutex::default(),
                typed: None,
                latest: None,
            })
        };
        let latest: Option<Arc<dyn Table>> = match definition.latest.as_ref().map(bind) {
            Some(table) => {
                let opening = LatestRecords::open(table, &definition, &learned, &reading, store);
                Some(Arc::new(opening.await?))
            }
            None => None,
        };
        let typed: Option<Arc<dyn Table>> = match definition.typed.as_ref().map(bind) {
            Some(table) if table.options.get(ROW_PER_RECORD).is_some() => Some(Arc::new(Self {
                source_types: definition.source_types.clone(),
                ..of_records(table)?
            })),
            Some(table) => Some(Arc::new(ChangeTable::new(
                table,
                definition.source_types.clone(),
                Untyped::new(&learned.sample, definition.untyped_in_rows.clone(), true),
                learned.rows.clone(),
                Arc::clone(&reading),
                Arc::clone(store),
            ))),
            None => None,
        };
        let has_changes =
            (definition.typed.iter()).any(|it| it.options.get(ROW_PER_RECORD).is_none());
        *lock(&learned.has_changes) = has_changes;
        let table = bind(&definition.table);
        Ok(Self {
            typed,
            latest,
            sampled: Sampled::of(&table, &definition),
            ambiguity: definition.ambiguity,
            ..of_records(table)?
        })
    }

    pub(super) fn column(&self, name: &str) -> usize {
        let found = self.fields.iter().rposition(|field| field.name == name);
        found.expect("every topic has the key and the metadata")
    }

    /// The only keys that a query needs, if it lists them and records hold them as plain text.
    pub(super) fn listed_keys(&self, scan: &Scan) -> Option<HashSet<String>> {
        let key = self.column(KEY_COLUMN);
        let is_text = self.format.has_raw_key() && self.fields[key].data_type == DataType::String;
        let listed = scan.values(key).filter(|_| is_text)?;
        Some(listed.iter().map(|it| it.as_str().to_owned()).collect())
    }

    fn needs(&self, columns: &[usize]) -> Vec<Need> {
        let mut needs = vec![Need::Nothing; self.fields.len()];
        columns.iter().for_each(|at| needs[*at] = Need::All);
        needs
    }

    /// The rows of the wanted records. Only `columns` are sure to have their values.
    pub(super) fn decode(
        &self,
        chunk: &Fetched,
        columns: &[usize],
        is_wanted: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<Rows> {
        let rows = self.format.decode(chunk, &self.needs(columns), is_wanted)?;

        let timestamp = self.column(TIMESTAMP);
        let values = rows.into_iter().map(|mut row| {
            // The oldest message format has no timestamps.
            if row.values[timestamp].as_timestamp().millis < 0 {
                row.values[timestamp] = Value::Null;
            }
            row.values
        });
        let rows: Rows = values.collect();
        self.untyped
            .learn(chunk, rows.iter().map(|it| &it[..]), &self.fields)?;
        Ok(rows)
    }

    /// What a query reports if it cannot decode a chunk.
    pub(super) fn failure(&self, chunk: &Fetched, error: Error) -> flow_query::Error {
        match self.widens(chunk) {
            true => flow_query::Error::outdated(format!("{error}, {ADVICE}")),
            false => with_way_around(chunk, error).into(),
        }
    }

    /// Whether a column has another type once the sample includes these records.
    fn widens(&self, chunk: &Fetched) -> bool {
        self.sampled.as_ref().is_some_and(|it| {
            let is_learned = lock(&self.learned.sample).learn(chunk).is_ok();
            is_learned && it.is_outdated(&self.learned)
        })
    }
}

impl Table for TopicTable {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn typed(&self) -> Option<Arc<dyn Table>> {
        self.typed.clone()
    }

    fn current_rows(&self) -> Option<Arc<dyn Table>> {
        self.latest.clone().or_else(|| self.typed())
    }

    fn retyped_fields(&self) -> Vec<String> {
        let typed = self.typed.iter().flat_map(|it| it.retyped_fields());
        let variants = lock(&self.variants).clone();
        let of_variants = variants.iter().flat_map(|it| it.retyped_fields());
        let own = self.untyped.retyped(&self.fields);
        own.into_iter().chain(typed).chain(of_variants).collect()
    }

    fn as_read_by(&self, statements: &str) -> flow_query::Result<Option<Arc<dyn Table>>> {
        let Some(sampled) = &self.sampled else {
            return Ok(None);
        };
        let mentions = Mentions::of(statements);
        let mut read = sampled.read_by(&mentions, &self.learned)?;
        if mentions.has_star() && sampled.guess.has_all_fields() {
            let closed = format!("*;{}", read.table.options.get(CLOSED).unwrap_or_default());
            read.table.options.set(CLOSED, closed);
        }
        let format = TableFormat::parse(&read.table).map_err(Error::from)?;
        let variant = Arc::new(Self {
            reading: Arc::clone(&self.reading),
            learned: Arc::clone(&self.learned),
            format,
            fields: read.table.columns.iter().map(Column::field).collect(),
            source_types: read.source_types,
            ambiguity: None,
            sampled: Some(Arc::clone(sampled)),
            untyped: read.untyped,
            variants: Mutex::default(),
            typed: None,
            latest: None,
        });
        lock(&self.variants).push(Arc::clone(&variant));
        Ok(Some(variant))
    }

    fn ambiguity(&self) -> Option<&str> {
        self.ambiguity.as_deref()
    }

    fn source_type(&self, column: usize) -> Option<SourceType> {
        SourceType::parse(self.source_types.get(&self.fields[column].name)?)
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, flow_query::Result<Chunk>> {
        let chunks = |scan: TopicScan| {
            stream::try_unfold(scan, |mut scan| async {
                Ok(scan.next().await?.map(|chunk| (chunk, scan)))
            })
        };
        let open = TopicScan::start(self, scan).map_ok(chunks);
        open.try_flatten_stream().boxed()
    }
}
