//! The connector's ordinary connection, and its publication and slots.

pub(super) mod failover;
mod obstacles;
pub(super) mod removal;
pub(super) mod replication;

use std::time::Duration;

use flow_connector_api::source::Chunk;
use flow_connector_api::{Context, Error, Result};
use pgwire_replication::Lsn;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::capture::{Names, Policy, Request};
use crate::postgres::{Server, Table};
use crate::sources::topics::Publisher;
use replication::Replication;

/// How long the server may take to notice that a replication connection has ended.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the snapshot and the stream work with.
pub(crate) struct Session<'a> {
    pub(super) client: Client,
    pub(super) server: Server,
    pub(super) user: String,
    pub(super) context: &'a Context,
    pub(super) publisher: &'a Publisher<'a>,
    /// Whether the connector or the job stores the rows that it has sent.
    pub(super) has_mirror: bool,
    /// The connector's name and the database's, for the envelope.
    pub(super) names: [String; 2],
    pub(super) slot: String,
    pub(super) publication: String,
    /// The tables to publish; empty if the user has created the publication.
    pub(super) tables: &'a [String],
    pub(super) exclusions: super::exclusions::Exclusions<'a>,
    /// Set for the table of a SQL job, which has neither `tables` nor a use for `publisher`.
    pub(super) request: Option<&'a Request>,
    pub(super) policy: Policy,
    pub(super) failover: failover::Failover,
    /// A copy of the flag of this name in the stored position.
    pub(super) resolves_domains_in_keys: bool,
}

/// A snapshot of the database. It lasts while the connection that exported it is open and unused.
pub(super) struct Exported {
    pub(super) name: String,
    /// It has exactly the transactions that committed before this LSN.
    pub(super) lsn: u64,
}

impl Session<'_> {
    pub(super) fn warn(&self, message: impl std::fmt::Display) {
        self.context.log(format_args!("warning: {message}"));
    }

    /// Whether a table of the publication is wanted.
    pub(super) fn captures(&self, table: &Names) -> bool {
        self.request.is_none_or(|it| it.tables.matches(table))
    }

    pub(super) async fn send(&self, chunk: Chunk) -> Result<()> {
        self.publisher.send(chunk, Vec::new()).await
    }

    /// Sends a chunk, and waits until it is committed.
    pub(super) async fn commit(&self, chunk: Chunk) -> Result<()> {
        let (sender, committed) = oneshot::channel();
        let chunk = chunk.then(|outcome| drop(sender.send(outcome)));
        self.send(chunk).await?;

        let outcome = committed.await.map(drop);
        outcome.map_err(Error::unavailable("the slot's position was not stored"))
    }

    /// Creates the publication of `tables`, or without any, checks that it exists.
    pub(super) async fn prepare_publication(&self) -> Result<()> {
        let (client, name, tables) = (&self.client, &self.publication, self.tables);
        let query = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND (active OR database IS DISTINCT FROM current_database())";
        if client.query_opt(query, &[&self.slot]).await?.is_some() {
            let message = format!(
                "replication slot '{}' is in use; `slot` sets another name",
                self.slot
            );
            return Err(Error::Unavailable(message));
        }
        if tables.is_empty() {
            let query = "SELECT FROM pg_publication WHERE pubname = $1";
            let missing = || format!("publication '{name}' does not exist").into();
            return client
                .query_opt(query, &[name])
                .await?
                .map(drop)
                .ok_or_else(missing);
        }

        let (mut found, mut missing) = (Vec::new(), Vec::new());
        for table in tables {
            match Table::find(client, table).await {
                Err(Error::Rejected(cause)) => missing.push(cause),
                table => found.push(table?),
            }
        }
        let oids = Vec::from_iter(found.iter().map(|it| it.oid));
        self.check_publishable(&oids, missing).await?;
        let names = Vec::from_iter(found.into_iter().map(|it| it.sql_name));
        self.create_publication(&names).await
    }

    /// Replaces the publication by one of the tables with these names in SQL.
    pub(super) async fn create_publication(&self, names: &[String]) -> Result<()> {
        let (client, name) = (&self.client, &self.publication);

        // From version 18 on, updates fail if the replica identity has a column that is left out.
        let query = "SELECT current_setting('server_version_num')::int >= 180000";
        let generated = match client.query_one(query, &[]).await?.get(0) {
            true => ", publish_generated_columns = stored",
            false => "",
        };
        let script = format!(
            "DROP PUBLICATION IF EXISTS \"{name}\"; CREATE PUBLICATION \"{name}\" FOR TABLE {} WITH (publish_via_partition_root{generated})",
            names.join(", ")
        );
        Ok(client.batch_execute(&script).await?)
    }

    /// Adds a table, without its children, to the connector's publication.
    /// If that is not possible, returns the table's name and the reason.
    pub(super) async fn publish_table(&self, table: u32) -> Result<Option<(String, String)>> {
        let query = "SELECT oid::regclass::text FROM pg_class WHERE oid = $1 AND NOT EXISTS
            (SELECT FROM pg_publication_rel JOIN pg_publication AS p ON p.oid = prpubid WHERE prrelid = $1 AND pubname = $2)";
        let publication = &self.publication;
        let Some(row) = self.client.query_opt(query, &[&table, publication]).await? else {
            return Ok(None);
        };
        let name: String = row.get(0);

        if self.tables.is_empty() {
            return Ok(Some((
                name,
                format!("it is not in publication '{publication}'"),
            )));
        } else if let causes @ [_, ..] = &self.obstacles(&[table]).await?[..] {
            return Ok(Some((name, causes.join("\n"))));
        }
        let command = format!("ALTER PUBLICATION \"{publication}\" ADD TABLE ONLY {name}");
        match self
            .client
            .batch_execute(&command)
            .await
            .map_err(Error::from)
        {
            Ok(()) => Ok(None),
            Err(Error::Rejected(cause) | Error::Failed(cause)) => Ok(Some((name, cause))),
            Err(error @ (Error::Unavailable(_) | Error::Throttled(..))) => Err(error),
        }
    }

    /// Replaces the slot of an earlier state.
    pub(super) async fn create_slot(&self, holder: &mut Replication) -> Result<Exported> {
        self.drop_slot().await?;
        let options = if self.creates_failover_slot().await? {
            "(SNAPSHOT 'export', FAILOVER)"
        } else {
            "EXPORT_SNAPSHOT"
        };
        let exported = export(holder, &format!("\"{}\"", self.slot), options).await?;
        self.announce_slot();
        Ok(exported)
    }

    /// Creates the slot without a snapshot, and returns its LSN. A temporary one ends with
    /// `holder`.
    pub(super) async fn create_plain_slot(
        &self,
        holder: &mut Replication,
        is_temporary: bool,
    ) -> Result<u64> {
        let options = if !is_temporary && self.creates_failover_slot().await? {
            "(SNAPSHOT 'nothing', FAILOVER)"
        } else {
            "NOEXPORT_SNAPSHOT"
        };
        let lifetime = if is_temporary { "TEMPORARY" } else { "" };
        let command = format!(
            "CREATE_REPLICATION_SLOT \"{}\" {lifetime} LOGICAL pgoutput {options}",
            self.slot
        );
        holder.client.simple_query(&command).await?;
        if !is_temporary {
            self.announce_slot();
        }

        let query = "SELECT (confirmed_flush_lsn - '0/0')::int8 FROM pg_replication_slots WHERE slot_name = $1";
        let lsn: i64 = self.client.query_one(query, &[&self.slot]).await?.get(0);
        Ok(lsn as u64)
    }

    fn announce_slot(&self) {
        self.context.log(format_args!(
            "created replication slot '{}'; PostgreSQL keeps its WAL until it is read or the slot is dropped",
            self.slot
        ));
    }

    pub(super) async fn drop_slot(&self) -> Result<()> {
        let query = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
            WHERE slot_name = $1 AND database = current_database()";
        self.client.execute(query, &[&self.slot]).await?;
        Ok(())
    }

    /// Only a new slot gives a snapshot with an exact place in the WAL. This one ends with
    /// `holder`.
    pub(super) async fn export_snapshot(&self, holder: &mut Replication) -> Result<Exported> {
        let query = "SELECT 'thalweg_snapshot_' || md5(random()::text)";
        let name: String = self.client.query_one(query, &[]).await?.get(0);
        export(holder, &format!("{name} TEMPORARY"), "EXPORT_SNAPSHOT").await
    }

    /// Waits a moment for the connector's previous replication connection to let go of the slot.
    pub(super) async fn await_slot(&self) -> Result<()> {
        let query = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND active";
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        while self.client.query_opt(query, &[&self.slot]).await?.is_some()
            && Instant::now() < deadline
        {
            sleep(RELEASE_TIMEOUT / 100).await;
        }
        Ok(())
    }

    /// The bytes of WAL that the slot keeps.
    pub(super) async fn retained_bytes(&self) -> Result<u64> {
        let query = "SELECT coalesce(max(pg_current_wal_lsn() - restart_lsn), 0)::int8 FROM pg_replication_slots WHERE slot_name = $1";
        let bytes: i64 = self.client.query_one(query, &[&self.slot]).await?.get(0);
        Ok(bytes.max(0) as u64)
    }

    /// Publishes the tables that were added to `tables`, or that have replaced one of them. The stream
    /// has no message for that.
    pub(super) async fn publish_listed(&self) -> Result<()> {
        let query = "SELECT name FROM unnest($1::text[]) AS name WHERE to_regclass(name) <> ALL
            (SELECT prrelid FROM pg_publication_rel JOIN pg_publication AS p ON p.oid = prpubid WHERE pubname = $2)
            AND to_regclass(name) IS NOT NULL";
        for row in self
            .client
            .query(query, &[&self.tables, &self.publication])
            .await?
        {
            let table = Table::find(&self.client, row.get::<_, &str>(0)).await?;
            if let Some((name, cause)) = self.publish_table(table.oid).await? {
                return Err(format!(
                    "cannot add table {name} to publication '{}': {cause}",
                    self.publication
                )
                .into());
            }
        }
        Ok(())
    }

    /// Says why the slot does not continue after `lsn`, if it does not. Only a source with a mirror can
    /// go on then. `read` has the timeline and the highest LSN of which changes were sent.
    pub(super) async fn find_gap(&self, lsn: u64, read: (u32, u64)) -> Result<Option<String>> {
        let query = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND wal_status <> 'lost'
            AND to_jsonb(pg_replication_slots) ->> 'invalidation_reason' IS NULL
            AND $2::text::pg_lsn BETWEEN confirmed_flush_lsn AND pg_current_wal_insert_lsn()";
        let (slot, lsn) = (&self.slot, Lsn::from_u64(lsn).to_string());
        let cause = if self.client.query_opt(query, &[slot, &lsn]).await?.is_none() {
            format!(
                "replication slot '{slot}' is gone or no longer has the changes after LSN {lsn}"
            )
        } else if !self.descends_from(read).await? {
            "the server lacks changes that were read from its predecessor".to_owned()
        } else {
            return Ok(None);
        };
        match self.has_mirror {
            true => Ok(Some(cause)),
            false => Err(format!("{cause}; --reset starts over with a new snapshot").into()),
        }
    }

    /// Returns the server's timeline, which changes with each failover.
    pub(super) async fn timeline(&self) -> Result<u32> {
        let query =
            "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int::oid";
        Ok(self.client.query_one(query, &[]).await?.get(0))
    }

    /// Whether the server has the WAL of a timeline up to an LSN. The timeline 0 is unknown.
    async fn descends_from(&self, (timeline, lsn): (u32, u64)) -> Result<bool> {
        let current = self.timeline().await?;
        if timeline == 0 || timeline >= current {
            return Ok(timeline <= current);
        }
        let mut replication = Replication::connect(self, 0).await?;
        let command = format!("TIMELINE_HISTORY {current}");
        let row = replication.client.simple_query(&command).await?.concat();
        let history = row
            .last()
            .and_then(|it| Some(it.as_ref()?.to_vec()))
            .unwrap_or_default();
        let end = String::from_utf8_lossy(&history).lines().find_map(|line| {
            let rest = line.strip_prefix(&format!("{timeline}\t"))?;
            Lsn::parse(rest.split('\t').next()?).ok()
        });
        Ok(end.is_some_and(|end| lsn <= end.as_u64()))
    }
}

async fn export(holder: &mut Replication, slot: &str, options: &str) -> Result<Exported> {
    let command = format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput {options}");
    let row = holder.client.simple_query(&command).await?.concat();

    let field = |index: usize| String::from_utf8(row.get(index)?.as_ref()?.to_vec()).ok();
    let lsn = field(1).and_then(|text| Lsn::parse(&text).ok());
    Ok(Exported {
        name: field(2).ok_or("PostgreSQL returned no snapshot for the slot")?,
        lsn: lsn
            .ok_or("PostgreSQL returned no LSN for the slot")?
            .as_u64(),
    })
}
