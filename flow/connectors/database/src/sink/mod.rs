//! `sql-sink` and `duckdb-sink`. Each transaction writes the rows of a batch and moves its offset,
//! or does neither.

mod decode;
mod destination;
mod draft;
mod duckdb;
mod embedded;
mod envelope;
mod holding;
mod mysql;
mod plain;
mod postgres;
mod sqlite;
mod tombstone;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use flow_cdc::debezium::{BinaryMode, DecimalMode, Modes};
use flow_connector_api::sink::{
    Batch, Batching, ByKey, Deletions, HeldTable, Holding, Note, Sink, TableRows, Writer,
};
use flow_connector_api::values::{Span, Text};
use flow_connector_api::{Backoff, Context, Endpoint, Error, Record, Result};
use serde::Deserialize;

use crate::change::{Change, quote};
use crate::postgres::Server;
use decode::Decoder;
use destination::{Column, Destination};
use embedded::Embedded;
use envelope::Hints;
use holding::Held;
use tombstone::Tombstones;

const GUARANTEE: &str = "exactly once";
const OFFSETS_TABLE: &str = "thalweg_flow_offsets";
const CREATE_OFFSETS: &str = "CREATE TABLE IF NOT EXISTS thalweg_flow_offsets
    (state text, partition_id text, connector text, next_offset bigint NOT NULL, PRIMARY KEY (state, partition_id))";
/// Takes the state and the partition.
const READ_OFFSET: &str = "SELECT coalesce(max(next_offset), 0) FROM thalweg_flow_offsets WHERE state = $1 AND partition_id = $2";
/// Also takes the connector, and the end and the start of the batch. It changes no row if the batch
/// has been written.
const MOVE_OFFSET: &str =
    "INSERT INTO thalweg_flow_offsets AS stored (state, partition_id, connector, next_offset)
    VALUES ($1, $2, $3, CAST(CAST($4 AS text) AS bigint))
    ON CONFLICT (state, partition_id) DO UPDATE SET next_offset = excluded.next_offset
    WHERE stored.next_offset <= CAST(CAST($5 AS text) AS bigint)";

/// The section `sql` of a `sql-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Sql {
    url: Text,
    table: Option<String>,
    decimal_handling_mode: Option<DecimalMode>,
    binary_handling_mode: Option<BinaryMode>,
    #[serde(default)]
    source_types: BTreeMap<String, String>,
    #[serde(alias = "backoff_min")]
    backoff_min: Option<Span>,
    #[serde(alias = "backoff_max")]
    backoff_max: Option<Span>,
    /// Fluvio's own examples have it, and its sink ignores it.
    #[serde(rename = "rust_log")]
    _log_level: Option<String>,
}

/// The section `duckdb` of a `duckdb-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct DuckDb {
    url: Text,
    table: Option<String>,
    decimal_handling_mode: Option<DecimalMode>,
    binary_handling_mode: Option<BinaryMode>,
    #[serde(default)]
    source_types: BTreeMap<String, String>,
}

/// The kind of database that the sink writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Postgres,
    MySql,
    Sqlite,
    DuckDb,
}

impl Dialect {
    /// Returns the name in SQL of a table. Only PostgreSQL has the schemas of its source.
    fn table_name(self, schema: Option<&str>, table: &str) -> String {
        match schema.filter(|_| self == Self::Postgres) {
            Some(schema) => format!("{}.{}", quote(schema), quote(table)),
            None if self == Self::MySql => crate::mysql::quote(table),
            None => quote(table),
        }
    }
}

/// Returns the query that counts 1 if a table has rows.
fn any_row(sql_name: &str) -> String {
    format!("SELECT count(*) FROM (SELECT 1 FROM {sql_name} LIMIT 1) AS t")
}

/// A destination that stores changes and their offset in one transaction.
#[async_trait(?Send)]
trait Database {
    /// Runs [`READ_OFFSET`].
    async fn offset(&mut self, parameters: [&str; 2]) -> Result<i64>;

    /// Runs a query that returns one integer of 64 bits.
    async fn integer(&mut self, query: &str) -> Result<i64>;

    /// Whether a table, which must exist, has rows.
    async fn has_rows(&mut self, table: &str) -> Result<bool>;

    /// The columns of a table, which must exist.
    async fn columns(&mut self, table: &str) -> Result<Vec<Column>>;

    /// Runs [`MOVE_OFFSET`] and applies the changes, in one transaction. `destination` has the
    /// columns of the tables that envelopes change.
    async fn commit(
        &mut self,
        parameters: [&str; 5],
        changes: &[Change<'_>],
        destination: &Destination,
    ) -> Result<()>;

    /// Lets other processes use the database until the next call.
    fn release(&mut self) {}
}

/// Checks the number of rows that [`MOVE_OFFSET`] changed.
fn check_moved(rows: u64) -> Result<()> {
    let message = "the database is ahead of this process, so another one has written to it";
    (rows == 1)
        .then_some(())
        .ok_or_else(|| Error::Unavailable(message.to_owned()))
}

/// The writer that decodes each batch and applies it to a database.
struct Rows<'a, D> {
    context: &'a Context,
    decoder: Decoder<'a>,
    destination: Destination,
    database: D,
    /// Identifies the offsets in the database.
    state: String,
    held: Option<Held>,
    has_plain_rows: bool,
}

fn writer<'a>(
    context: &'a Context,
    decoder: Decoder<'a>,
    database: impl Database + 'a,
) -> Box<dyn Writer + 'a> {
    Box::new(Rows {
        context,
        decoder,
        destination: Destination::default(),
        database,
        state: context.state.clone(),
        held: None,
        has_plain_rows: false,
    })
}

#[async_trait(?Send)]
impl<D: Database> Writer for Rows<'_, D> {
    fn take_plain_rows(&mut self) {
        self.has_plain_rows = true;
    }

    async fn hold(&mut self, table: &HeldTable) -> Result<Holding> {
        let holding = self.inspect(table).await;
        self.database.release();
        self.decoder.hidden_key.clone_from(&table.hidden_key);
        holding
    }

    async fn note(&mut self, note: Note) -> Result<()> {
        self.store_note(note).await
    }

    async fn clear(&mut self, own_rows: u64) -> Result<bool> {
        self.delete_all(own_rows).await
    }

    async fn rewind(&mut self, partition: i32) -> Result<()> {
        self.set_offset(&[self.state.clone(), partition.to_string()], 0, &[])
            .await
    }

    fn deletions(&self) -> Option<Box<dyn Deletions>> {
        if self.has_plain_rows {
            return Some(Box::new(ByKey));
        }
        Some(Box::new(Tombstones {
            topic: self.context.topic.clone(),
            sources: BTreeMap::new(),
        }))
    }

    async fn resume(&mut self, partition: i32, committed: i64) -> Result<i64> {
        self.decoder.partitions += 1;
        let parameters = [&self.state, &partition.to_string()];
        let stored = self.database.offset(parameters.map(String::as_str)).await;
        self.database.release();
        Ok(committed.max(stored?))
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let is_truncation = matches!(batch.records, [record] if decode::operation(record).is_some_and(|it| it == "t"));
        let written = match self.apply(batch).await {
            // It is no bad record, since the table would keep deleted rows without it.
            Err(Error::Rejected(cause)) if is_truncation => self.context.gap(cause),
            written => written,
        };
        self.database.release();
        for warning in self.decoder.envelopes.warnings.drain(..) {
            self.context.log(warning);
        }
        written
    }
}

impl<D: Database> Rows<'_, D> {
    /// Returns the envelopes for the records, unless they can be applied as they are.
    async fn envelopes(&mut self, records: &[Record]) -> Result<Option<Vec<Record>>> {
        if !self.has_plain_rows {
            return Ok(None);
        }
        let table = &self.context.topic;
        let name = self.decoder.table.map_or_else(
            || self.decoder.dialect.table_name(None, table),
            str::to_owned,
        );
        let columns = self
            .destination
            .load(&mut self.database, &name, std::iter::empty())
            .await?;
        let mut envelopes = Vec::new();
        for record in records {
            envelopes.extend(plain::of_row(record, table, columns).map_err(Error::Rejected)?);
        }
        Ok(Some(envelopes))
    }

    async fn apply(&mut self, batch: Batch<'_>) -> Result<()> {
        self.destination.start_batch();
        let envelopes = self.envelopes(batch.records).await?;
        let mut changes = Vec::with_capacity(batch.records.len());
        for record in envelopes.as_deref().unwrap_or(batch.records) {
            let decoded = self
                .decoder
                .decode(record, &mut self.destination, &mut self.database);
            match decoded.await? {
                Some(change) if self.held.is_some() => changes.extend(change.with_null_as_key()),
                change => changes.extend(change),
            }
        }

        let [partition, to, from] =
            [batch.partition.into(), batch.to, batch.from].map(|n| n.to_string());
        let parameters = [&self.state, &partition, &self.context.name, &to, &from];
        self.database
            .commit(parameters.map(String::as_str), &changes, &self.destination)
            .await
    }
}

impl Endpoint for Sql {
    fn guarantee(&self) -> &'static str {
        GUARANTEE
    }

    fn check(&self) -> Result<(), String> {
        self.url.check(|url| match sqlite::path(url) {
            Some(_) => Ok(()),
            None if url.starts_with("postgres") => Server::parse(url).map(drop),
            None if mysql::is_url(url) => crate::mysql::Server::parse(url).map(drop),
            None => Err(
                "`url` must start with postgresql://, mysql://, mariadb:// or sqlite:".to_owned(),
            ),
        })
    }

    fn backoff(&self) -> Backoff {
        Span::backoff(self.backoff_min, self.backoff_max)
    }
}

#[async_trait(?Send)]
impl Sink for Sql {
    fn table_rows(&self) -> Option<TableRows> {
        Some(TableRows::Events)
    }

    fn destination(&self) -> String {
        format!("{} {:?}", self.url.0, self.table)
    }

    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let url = context.resolve(&self.url)?;
        let hints = Hints {
            modes: Modes {
                decimals: self.decimal_handling_mode,
                bytes: self.binary_handling_mode,
            },
            source_types: &self.source_types,
        };
        let decoder = |dialect| Decoder::new(dialect, self.table.as_deref(), hints);
        Ok(match sqlite::path(&url) {
            Some(path) => {
                let database = Embedded::<sqlite::Sqlite>::open(path)?;
                writer(context, decoder(Dialect::Sqlite), database)
            }
            None if mysql::is_url(&url) => {
                let server = crate::mysql::Server::parse(&url)?;
                let database = mysql::open(&server, &context.state).await?;
                writer(context, decoder(Dialect::MySql), database)
            }
            None => {
                let database = postgres::open(&Server::parse(&url)?).await?;
                writer(context, decoder(Dialect::Postgres), database)
            }
        })
    }
}

impl Endpoint for DuckDb {
    fn guarantee(&self) -> &'static str {
        GUARANTEE
    }
}

#[async_trait(?Send)]
impl Sink for DuckDb {
    fn table_rows(&self) -> Option<TableRows> {
        Some(TableRows::Events)
    }

    fn destination(&self) -> String {
        format!("{} {:?}", self.url.0, self.table)
    }

    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let database = Embedded::<duckdb::DuckDb>::open(&context.resolve(&self.url)?)?;
        let hints = Hints {
            modes: Modes {
                decimals: self.decimal_handling_mode,
                bytes: self.binary_handling_mode,
            },
            source_types: &self.source_types,
        };
        let decoder = Decoder::new(Dialect::DuckDb, self.table.as_deref(), hints);
        Ok(writer(context, decoder, database))
    }

    /// An open file locks other processes out, so it is open only for each batch, with pauses
    /// between them.
    fn batching(&self) -> Batching {
        Batching {
            records_max: 100_000,
            linger: Duration::from_secs(1),
            bytes: 8 << 20,
        }
    }
}
