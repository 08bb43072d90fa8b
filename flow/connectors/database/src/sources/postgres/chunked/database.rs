//! Follows the slot between the queries of a snapshot.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::source::{Positions, position};
use flow_connector_api::{Error, Result};
use futures::FutureExt;
use pgwire_replication::{Lsn, ReplicationEvent};
use tokio::time::{Instant, timeout};
use tokio_postgres::Client;

use super::{NAMES, publication, snapshot};
use crate::capture::{
    Batch, Chunk, Database, Events, Key, Names, Notice, Pages, Progress, Request, stored,
};
use crate::sources::postgres::catalog::Description;
use crate::sources::postgres::decoder::Decoder;
use crate::sources::postgres::monitor::Monitor;
use crate::sources::postgres::session::Session;
use crate::sources::postgres::session::replication::Replication;
use crate::sources::postgres::typed_rows::TypedRows;
use crate::sources::postgres::{POSITION, Position};

const UNSEEN: &str = "unseen";
/// Beyond this many, the server is asked which of them are visible by now.
const UNSEEN_MAX: usize = 2048;
/// How often the lag is measured and new tables are looked for.
const INTERVAL: Duration = Duration::from_secs(5);
/// Row security would leave rows out without a word.
const SETTINGS: &str = "SET lc_monetary = 'C'; SET row_security = off";
/// A transaction takes its snapshot with its first query.
const FREEZE: &str =
    "ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT; SET statement_timeout = 0";
/// The stream has only the lower half of a transaction's id.
const STILL_UNSEEN: &str = "SELECT ARRAY(SELECT id FROM unnest($1::int8[]) AS id WHERE NOT
        txid_visible_in_snapshot(next + (id - next)::bit(32)::int, s))
    FROM txid_current_snapshot() AS s, txid_snapshot_xmax(s) AS next";
/// A transaction can be visible before its WAL is flushed, and only flushed WAL is sent. Taking a
/// transaction id makes a commit, which the server flushes soon.
const END: &str =
    "SELECT (lsn - '0/0')::int8, CASE WHEN lsn > pg_current_wal_flush_lsn() THEN txid_current() END
    FROM pg_current_wal_insert_lsn() AS lsn";

/// What the consumer has acknowledged.
#[derive(Default)]
pub(super) struct Committed {
    lsn: AtomicU64,
    pub(super) is_finished: AtomicBool,
}

/// The connections and the decoder through which a capture reads PostgreSQL.
pub(super) struct Postgres<'a> {
    session: &'a Session<'a>,
    request: &'a Request,
    replication: Replication,
    monitor: Monitor<'a>,
    decoder: Decoder<'a>,
    rows: TypedRows<'a>,
    committed: &'a Arc<Committed>,
    /// The position of the last batch.
    sent: Option<Position>,
    /// The transactions that the next chunk has to see, and may not see yet.
    unseen: Vec<i64>,
    /// The LSN that the reader waits for; `None` once it is reached.
    mark: Option<u64>,
    /// The connection whose transaction sees a table without a key, and that table.
    frozen: Option<(Client, Description)>,
    /// Whether the table that is being read still has its changes passed on.
    is_live: bool,
    end_lsn: u64,
    due: Instant,
}

impl<'a> Postgres<'a> {
    pub(super) async fn open(
        session: &'a Session<'a>,
        request: &'a Request,
        positions: &Positions,
        is_temporary: bool,
        committed: &'a Arc<Committed>,
    ) -> Result<Self> {
        let resumed = position::<Position>(positions, POSITION)?;
        let mut start = resumed.unwrap_or_default();
        let mut monitor = Monitor::new(session, positions).await?;
        let mut replication = Replication::connect(session, start.lsn).await?;
        replication.client.simple_query(SETTINGS).await?;
        session.client.batch_execute(SETTINGS).await?;
        session.await_slot().await?;

        start.timeline = session.timeline().await?;
        if resumed.is_none() {
            session.drop_slot().await?;
            if session.publication == session.slot {
                publication::create(session, request).await?;
            }
            monitor.validate().await?;
            start.lsn = session
                .create_plain_slot(&mut replication, is_temporary)
                .await?;
            monitor.adopt(false, true).await?;
        } else {
            session.apply_failover(&mut replication).await?;
        }
        monitor.check(start.lsn).await?;
        replication.client.start().await?;

        committed.lsn.store(start.lsn, Relaxed);
        Ok(Self {
            session,
            request,
            replication,
            monitor,
            decoder: Decoder::new(session, start),
            rows: TypedRows::new(request),
            committed,
            sent: None,
            unseen: position(positions, UNSEEN)?.unwrap_or_default(),
            mark: None,
            frozen: None,
            is_live: false,
            end_lsn: 0,
            due: Instant::now(),
        })
    }

    async fn load_key(&mut self, table: Option<&Names>) -> Result<()> {
        self.rows.keyed = table.cloned();
        self.rows.key = match table.and_then(|names| self.monitor.published(names)) {
            Some(table) => snapshot::key(&self.session.client, table.oid).await?,
            None => Vec::new(),
        };
        Ok(())
    }

    fn description(&self, table: &Names) -> Result<&Description> {
        let gone = || format!("table {} is no longer published", table.join(".")).into();
        self.monitor.published(table).ok_or_else(gone)
    }

    async fn check_server(&mut self) -> Result<()> {
        self.monitor.check_if_due(self.decoder.position.lsn).await?;
        if Instant::now() < self.due || !self.monitor.notices.is_empty() {
            return Ok(());
        }

        self.session.check_standbys().await?;
        publication::extend(self.session, self.request).await?;
        let query = "SELECT (pg_current_wal_flush_lsn() - '0/0')::int8";
        self.end_lsn = self
            .session
            .client
            .query_one(query, &[])
            .await?
            .get::<_, i64>(0) as u64;
        self.due = Instant::now() + INTERVAL;
        Ok(())
    }

    /// The stream may lack what a running transaction did to a table before that was published.
    async fn note_running(&mut self) -> Result<()> {
        // A snapshot lists only the transactions before the last one that has ended.
        self.session
            .client
            .batch_execute("SELECT txid_current()")
            .await?;
        let query = "SELECT txid_snapshot_xip(txid_current_snapshot())";
        let running = self.session.client.query(query, &[]).await?;
        self.unseen
            .extend(running.iter().map(|row| row.get::<_, i64>(0)));
        Ok(())
    }

    /// Returns the next event, or `None` if none arrives in time.
    async fn next(&mut self, wait: Duration) -> Result<Option<ReplicationEvent>> {
        let next = match wait.is_zero() {
            true => self.replication.client.recv().now_or_never(),
            false => timeout(wait, self.replication.client.recv()).await.ok(),
        };
        let ended = || Error::Unavailable("PostgreSQL ended the replication".to_owned());
        next.map(|event| event?.ok_or_else(ended)).transpose()
    }
}

#[async_trait(?Send)]
impl Database for Postgres<'_> {
    async fn read_log(&mut self, progress: &Progress<'_>) -> Result<Events> {
        let committed = Lsn::from_u64(self.committed.lsn.load(Relaxed));
        self.replication.client.update_applied_lsn(committed);
        self.check_server().await?;
        let unread = progress.unread();
        if self.rows.keyed.as_ref() != unread {
            self.load_key(unread).await?;
        }

        let is_live = unread.is_some_and(|table| progress.is_live(table));
        if !std::mem::replace(&mut self.is_live, is_live) && is_live {
            self.note_running().await?;
        }

        let mut wait = Events::WAIT;
        loop {
            // The change that has led to a finding already has the table's new columns.
            self.rows.events.changes.pop_if(|last| {
                let is_held = |(table, notice): &(Names, Notice)| {
                    *table == last.layout.names && matches!(notice, Notice::Unsent(_))
                };
                self.session.has_mirror && self.monitor.notices.iter().any(is_held)
            });
            self.rows.events.notices.append(&mut self.monitor.notices);
            let is_reached = |mark: &mut u64| {
                // A baseline must not take the result of an unsent change for what was sent.
                self.decoder.position.lsn >= *mark
                    && self.decoder.is_between_transactions()
                    && !(is_live && self.monitor.has_doubts())
            };
            if self.mark.take_if(is_reached).is_some() || self.rows.events.is_complete() {
                break;
            }
            let Some(event) = self.next(std::mem::take(&mut wait)).await? else {
                break;
            };

            match &event {
                ReplicationEvent::Begin { xid, .. } if unread.is_some() => {
                    self.unseen.push((*xid).into())
                }
                ReplicationEvent::XLogData { data, .. } => self.rows.events.bytes += data.len(),
                _ => {}
            }
            self.decoder
                .on_event(event, &mut self.monitor, Some(&mut self.rows))
                .await?;
        }

        let events = self.rows.take(progress);
        let mut notices = events.notices.iter().map(|(_, notice)| notice);
        if notices.any(|it| {
            matches!(
                it,
                Notice::Appeared | Notice::Unsent(_) | Notice::Truncated | Notice::Undecodable(_)
            )
        }) {
            self.note_running().await?;
        } else if self.unseen.len() > UNSEEN_MAX {
            self.is_visible().await?;
        } else if unread.is_none() {
            self.unseen.clear();
        }
        Ok(events)
    }

    async fn mark(&mut self) -> Result<()> {
        let end: i64 = self.session.client.query_one(END, &[]).await?.get(0);
        self.mark = Some(end as u64);
        Ok(())
    }

    fn is_before_mark(&self) -> bool {
        self.mark.is_some()
    }

    async fn is_visible(&mut self) -> Result<bool> {
        if !self.unseen.is_empty() {
            self.unseen = self
                .session
                .client
                .query_one(STILL_UNSEEN, &[&self.unseen])
                .await?
                .get(0);
        }
        Ok(self.unseen.is_empty())
    }

    async fn prepare(&mut self, table: &Names, _: bool) -> Result<bool> {
        self.load_key(Some(table)).await?;
        Ok(self.rows.key.is_empty())
    }

    async fn freeze(&mut self, table: &Names) -> Result<Chunk> {
        let description = self.description(table)?.clone();
        let chunk = snapshot::empty_chunk(self.request, &description);
        let client = match self.frozen.take() {
            Some((client, _)) => client,
            None => self.session.server.connect().await?,
        };
        client
            .batch_execute(&format!("{FREEZE}; {SETTINGS}"))
            .await?;
        self.frozen = Some((client, description));
        if self.is_live {
            self.monitor.check(self.decoder.position.lsn).await?;
        }
        Ok(chunk)
    }

    async fn scan(&mut self, _: &Names, pages: &mut Pages<'_>) -> Result<()> {
        let (client, table) = self.frozen.as_ref().expect("the table is frozen");
        snapshot::scan(client, self.request, table, pages).await
    }

    fn thaw(&mut self) {
        self.frozen = None;
    }

    async fn select(&mut self, table: &Names, after: Option<&Key>, rows: usize) -> Result<Chunk> {
        let description = self.description(table)?;
        let (client, key) = (&self.session.client, &self.rows.key);
        let chunk = snapshot::select(client, self.request, description, key, after, rows).await;
        // The stream has no DDL, so the catalog has to say whether that has misled the query.
        if !chunk.as_ref().is_ok_and(|chunk| chunk.end().is_some()) {
            self.monitor.check(self.decoder.position.lsn).await?;
        }
        chunk
    }

    async fn compare(&mut self, _: &Names, keys: &[&Key], bound: &Key) -> Result<Vec<bool>> {
        snapshot::compare(&self.session.client, &self.rows.key, keys, bound).await
    }

    fn complete(&mut self, batch: &mut Batch) {
        let position = self.decoder.position;
        batch.lag = self.end_lsn.saturating_sub(position.lsn);
        let sent = self.sent.replace(position);
        if sent == Some(position) && batch.positions.is_empty() && !self.monitor.has_changes() {
            return;
        }

        let mut store = |name: &str, value| batch.positions.push((name.to_owned(), Some(value)));
        if sent.is_none() {
            store(
                NAMES,
                stored(&[&self.session.slot, &self.session.publication]),
            );
        }
        store(POSITION, stored(&position));
        store(UNSEEN, stored(&self.unseen));
        batch.positions.extend(self.monitor.take_positions());

        let (committed, is_last) = (Arc::clone(self.committed), batch.is_last);
        batch.acknowledge = Some(Box::new(move || {
            committed.lsn.store(position.lsn, Relaxed);
            committed.is_finished.store(is_last, Relaxed);
        }));
    }
}
