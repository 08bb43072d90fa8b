//! `postgres-source`: a snapshot of tables and then their changes, as Debezium's envelopes.

mod catalog;
mod chunked;
mod decoder;
mod envelope;
mod exclusions;
mod first_row;
mod moment;
mod monitor;
mod pgoutput;
mod session;
mod snapshot;
mod stream;
mod tracked;
mod typed_rows;

use async_trait::async_trait;
use flow_connector_api::source::{Chunk, Output, Positions, Source, position};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::Text;
use flow_connector_api::{Context, Endpoint, Error, Record, Result, Secrets, external_name};
use serde::{Deserialize, Serialize};

pub use chunked::PostgresCapture;
pub(super) use envelope::describe;

use super::topics::{Publisher, Settings, subject};
use crate::capture::Policy;
use crate::postgres::{Server, Table};
use monitor::Monitor;
use session::Session;
use session::replication::Replication;

const POSITION: &str = "slot";
/// A first start replaces the slot and publication of its name, which must never be those of
/// another tool.
const PREFIX: &str = "thalweg_";
const NAME_BYTES_MAX: usize = 63;

/// The section `postgres` of a `postgres-source`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Postgres {
    url: Text,
    #[serde(default)]
    tables: Vec<String>,
    #[serde(default)]
    exclude_columns: Vec<String>,
    publication: Option<String>,
    slot: Option<String>,
    snapshot: Option<bool>,
    on_unsent_change: Option<Policy>,
    #[serde(default)]
    topic_per_table: bool,
}

/// The stored position of a reader in the write-ahead log.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Position {
    /// All transactions that committed before this LSN are in the topic.
    lsn: u64,
    /// The commit LSN of a transaction of which only the first changes are, and their number.
    partial: Option<(u64, u64)>,
    /// Committed only with the first part of a first snapshot that takes several transactions.
    needs_snapshot: bool,
    /// False for a topic that an earlier release began, where a key must keep its bytes.
    #[serde(default)]
    resolves_domains_in_keys: bool,
    /// The server's timeline, or 0 in a position of an earlier release.
    #[serde(default)]
    timeline: u32,
}

impl Position {
    /// Returns the timeline, and the LSN before which all sent changes were committed.
    fn extent(self) -> (u32, u64) {
        let partial = self.partial.map_or(0, |(commit_lsn, _)| commit_lsn + 1);
        (self.timeline, self.lsn.max(partial))
    }
}

fn check_name(key: &str, name: &str) -> Result<(), String> {
    let is_legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_legal) {
        return Ok(());
    }
    Err(format!(
        "`{key}` must have 1 to {NAME_BYTES_MAX} lower-case letters, digits or underscores"
    ))
}

impl Postgres {
    fn has_snapshot(&self) -> bool {
        self.snapshot != Some(false)
    }

    fn policy(&self) -> Policy {
        self.on_unsent_change.unwrap_or(match self.has_snapshot() {
            true => Policy::Snapshot,
            false => Policy::Warn,
        })
    }

    fn slot(&self, job: &str) -> String {
        let own = format!("{PREFIX}{}", external_name(job)).to_lowercase();
        self.slot.clone().unwrap_or(own.replace(['-', '.'], "_"))
    }

    async fn run(
        &self,
        host: &dyn Host,
        context: &Context,
        positions: &Positions,
        output: &Output,
    ) -> Result<()> {
        let slot = self.slot(&context.name);
        check_name("slot", &slot)?;
        let server = Server::parse(&context.resolve(&self.url)?)?;
        let client = server.connect_unpooled().await?;
        let row = check_server(&client).await?;

        let stored = position::<Position>(positions, POSITION)?;
        let settings = Settings {
            has_mirror: self.has_snapshot() && self.policy() == Policy::Snapshot,
            has_topic_per_table: self.topic_per_table,
        };
        let publisher = &Publisher::open(host, context, output, settings, positions).await?;
        let session = Session {
            client,
            server,
            user: row.get("user"),
            context,
            publisher,
            has_mirror: publisher.has_mirror(),
            names: [context.name.clone(), row.get("database")],
            publication: self.publication.clone().unwrap_or(slot.clone()),
            slot,
            tables: &self.tables,
            exclusions: exclusions::Exclusions(&self.exclude_columns),
            request: None,
            policy: self.policy(),
            failover: session::failover::Failover::default(),
            resolves_domains_in_keys: stored.is_none_or(|it| it.resolves_domains_in_keys),
        };
        let mut monitor = Monitor::new(&session, positions).await?;
        let mut position = match stored {
            Some(stored) => resume(&session, &mut monitor, stored).await?,
            None => start(&session, &mut monitor, self.has_snapshot(), true).await?,
        };
        publisher.create_topics(&monitor.keys()).await?;

        loop {
            position = stream::follow(&session, &mut monitor, position, None).await?;

            // The stream is followed up to a new snapshot, so that its rows fit in exactly there.
            let mut holder = Replication::connect(&session, 0).await?;
            let exported = match session.export_snapshot(&mut holder).await {
                Err(error) if !monitor.has_unread() => {
                    session.warn(format_args!(
                        "cannot store the rows of its tables before its next start: {error}"
                    ));
                    monitor.takes_baselines = false;
                    continue;
                }
                exported => exported?,
            };
            monitor.check(position.lsn).await?;
            position = stream::follow(&session, &mut monitor, position, Some(exported.lsn)).await?;
            snapshot::send(&session, &mut monitor, &exported, position).await?;
        }
    }
}

impl Endpoint for Postgres {
    fn guarantee(&self) -> &'static str {
        "exactly once, unless a snapshot is interrupted after more than 14 minutes"
    }

    fn subject(&self) -> Option<String> {
        let tables = match &self.publication {
            Some(name) => format!("publication '{name}'"),
            None => format!("tables {}", self.tables.join(", ")),
        };
        Some(subject(tables, &self.exclude_columns, self.topic_per_table))
    }

    fn check(&self) -> Result<(), String> {
        if self.tables.is_empty() == self.publication.is_none() {
            return Err("set either `tables` or `publication`".to_owned());
        }
        for (key, name) in [("slot", &self.slot), ("publication", &self.publication)] {
            name.iter().try_for_each(|name| check_name(key, name))?;
        }
        if self
            .slot
            .as_ref()
            .is_some_and(|name| !name.starts_with(PREFIX))
        {
            return Err(format!(
                "`slot` must start with {PREFIX}; the connector creates it"
            ));
        }
        self.url.check(Server::parse)
    }

    fn leftover(&self, job: &str) -> Option<String> {
        Some(format!(
            "PostgreSQL keeps all new WAL until you run: SELECT pg_drop_replication_slot('{}')",
            self.slot(job)
        ))
    }
}

#[async_trait(?Send)]
impl Source for Postgres {
    fn captures_tables(&self) -> bool {
        true
    }

    fn has_topic_per_table(&self) -> bool {
        self.topic_per_table
    }

    async fn read(
        &self,
        host: &dyn Host,
        context: &Context,
        positions: Positions,
        output: &Output,
    ) -> Result<()> {
        self.run(host, context, &positions, output).await
    }

    async fn release(&self, job: &str, secrets: &Secrets) -> Result<bool> {
        let slot = self.slot(job);
        // A job with such a name has never started.
        if check_name("slot", &slot).is_err() {
            return Ok(true);
        }
        let server = Server::parse(&secrets.substitute("", &self.url.0)?)?;
        session::removal::remove(&server, &format!("^{slot}$"), self.publication.is_none()).await?;
        Ok(true)
    }

    fn has_long_transactions(&self) -> bool {
        true
    }

    fn describe(&self, record: &Record) -> Option<String> {
        envelope::describe(record)
    }
}

/// Returns the connection's `database`, `user` and `process`.
async fn check_server(client: &tokio_postgres::Client) -> Result<tokio_postgres::Row> {
    let query = "SELECT current_setting('wal_level'), current_database()::text AS database,
        session_user::text AS user, pg_backend_pid() AS process, pg_is_in_recovery() AS is_standby";
    let row = client.query_one(query, &[]).await?;
    match row.get::<_, &str>(0) {
        "logical" if row.get("is_standby") => Err(Error::Unavailable(
            "the server is a standby; promote it, or connect to the primary".to_owned(),
        )),
        "logical" => Ok(row),
        _ => Err("PostgreSQL must run with wal_level = logical".into()),
    }
}

/// Creates the slot and sends the first snapshot. Until that is committed, each start does so anew.
async fn start(
    session: &Session<'_>,
    monitor: &mut Monitor<'_>,
    needs_snapshot: bool,
    is_first: bool,
) -> Result<Position> {
    let mut holder = Replication::connect(session, 0).await?;
    session.prepare_publication().await?;
    let slot = async {
        monitor.validate().await?;
        session.create_slot(&mut holder).await
    };
    let exported = slot.await;
    if exported.is_err() && session.owns_publication() {
        // If this fails too, the next start or `delete` removes it.
        let command = format!("DROP PUBLICATION IF EXISTS \"{}\"", session.publication);
        let _ = session.client.batch_execute(&command).await;
    }
    let exported = exported?;
    let position = Position {
        lsn: exported.lsn,
        resolves_domains_in_keys: session.resolves_domains_in_keys,
        timeline: session.timeline().await?,
        ..Position::default()
    };
    monitor.adopt(needs_snapshot, !needs_snapshot).await?;
    session.publisher.create_topics(&monitor.keys()).await?;
    monitor.describe().await?;

    if needs_snapshot {
        session.publisher.output.set_in_snapshot(true);
        session.publisher.output.set_connected();
        if is_first {
            session.publisher.restore(&monitor.names()).await?;
        }
        session.publisher.create_topics(&monitor.keys()).await?;
        let unfinished = Position {
            needs_snapshot,
            ..position
        };
        snapshot::send(session, monitor, &exported, unfinished).await?;
    } else {
        let chunk = Chunk {
            positions: monitor.take_positions(),
            ..Chunk::default()
        };
        session.commit(chunk.at(POSITION, position)).await?;
        session.publisher.output.set_connected();
    }
    Ok(position)
}

async fn resume(
    session: &Session<'_>,
    monitor: &mut Monitor<'_>,
    stored: Position,
) -> Result<Position> {
    if let Some(cause) = session.find_gap(stored.lsn, stored.extent()).await? {
        session.warn(format_args!(
            "{cause}; the source reads all its tables again"
        ));
        session.publisher.adopt(&monitor.used_names())?;
        monitor.start_over();
        return start(session, monitor, true, false).await;
    }
    if stored.needs_snapshot {
        session.warn("repeats a snapshot of which some rows are in the topic already");
    }

    monitor.adopt(stored.needs_snapshot, true).await?;
    session.publisher.adopt(&monitor.used_names())?;
    for table in session.tables {
        match Table::find(&session.client, table).await {
            Err(Error::Failed(cause) | Error::Rejected(cause)) => session.warn(cause),
            found => drop(found?),
        }
    }
    monitor.check(stored.lsn).await?;
    Ok(Position {
        timeline: session.timeline().await?,
        needs_snapshot: false,
        ..stored
    })
}
