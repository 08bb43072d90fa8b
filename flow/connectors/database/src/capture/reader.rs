//! Reads a snapshot in chunks and merges it with the database's log, without taking locks.
//!
//! 1. A cursor divides a table in the order of its key. Changes at or below it are passed on, and
//!    those above it are dropped.
//! 2. Once queries see every transaction that has been read, the next chunk is selected.
//! 3. The log is read to its present end, and its changes in the chunk's range go to the chunk.
//! 4. The chunk is now that range as of the position in the log. It is sent with the new cursor.
//!
//! A table that the consumer already has is read in the same way, but staged in the [`Mirror`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::source::Positions;
use flow_connector_api::{Error, Result};
use tokio::time::{Instant, sleep};

use super::progress::Cursor;
use super::{
    Batch, Change, Chunk, Consumer, Deletion, Extent, FINISHED, Key, KeyPart, Mirror, Names,
    Notice, Progress, Request, Stage,
};

/// How long the log is left unread while a transaction in it is not yet visible to queries.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the position advances without changes, so that the server may remove its old log.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The limit until the size of a table's rows is known.
const FIRST_CHUNK_ROWS: usize = 256;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The attempts at a chunk that lead to a warning. If it is the first chunk of its table, other
/// tables then get their turn.
const RETRIES_MAX: u32 = 10;
/// An attempt to freeze a table reads no rows, so this many count as one.
const FREEZES_PER_RETRY: u32 = 20;
const PAGE_BYTES: usize = 1 << 20;
const LOG_ALL_VALUES: &str = "the log lacks the large values of rows whose keys change, so set REPLICA IDENTITY FULL on it and its partitions";
const WRITE_LESS: &str =
    "it needs a moment with fewer writes, or with none if it has no primary key";

/// A stretch of the log.
#[derive(Default)]
pub(crate) struct Events {
    pub(crate) changes: Vec<Change>,
    /// The notices about tables, which apply after the changes.
    pub(crate) notices: Vec<(Names, Notice)>,
    /// Its size in the log.
    pub(crate) bytes: usize,
}

impl Events {
    /// How long to wait for the first event.
    pub(crate) const WAIT: Duration = Duration::from_millis(250);

    /// A notice ends it, because it can change what is needed of the changes that follow.
    pub(crate) fn is_complete(&self) -> bool {
        !self.notices.is_empty() || self.changes.len() >= 1024 || self.bytes >= 1 << 20
    }
}

/// A connection for queries, and a position in the log.
#[async_trait(?Send)]
pub(crate) trait Database {
    /// Reads on in the log, at most to the mark.
    async fn read_log(&mut self, progress: &Progress<'_>) -> Result<Events>;

    /// Marks a place in the log after every transaction that a query may have seen so far.
    async fn mark(&mut self) -> Result<()>;

    /// Whether the log has yet to be read to the end of a transaction at or after the mark.
    fn is_before_mark(&self) -> bool;

    /// Whether the log is known to have been read into the middle of a transaction.
    fn is_in_transaction(&self) -> bool {
        false
    }

    /// Whether queries see every transaction that has been read.
    async fn is_visible(&mut self) -> Result<bool>;

    /// Looks a table up before its first chunk. With `is_live`, its changes are being decoded. Returns
    /// whether it has no key, and can be [frozen](Self::freeze).
    async fn prepare(&mut self, table: &Names, is_live: bool) -> Result<bool>;

    /// Starts a transaction that sees the table as it is now. Returns a chunk without rows, which
    /// shows whether the log has a change that the transaction may or may not see.
    async fn freeze(&mut self, table: &Names) -> Result<Chunk>;

    /// Reads all rows that this transaction sees.
    async fn scan(&mut self, table: &Names, pages: &mut Pages<'_>) -> Result<()>;

    /// Ends that transaction, if there is one.
    fn thaw(&mut self);

    /// Reads the rows that follow a key, in the order of the keys.
    async fn select(&mut self, table: &Names, after: Option<&Key>, rows: usize) -> Result<Chunk>;

    /// Returns for each key whether it is at or below `bound` in the database's order.
    async fn compare(&mut self, table: &Names, keys: &[&Key], bound: &Key) -> Result<Vec<bool>>;

    /// Adds its changed positions, its lag and its acknowledgement.
    fn complete(&mut self, batch: &mut Batch);
}

/// Passes on the rows of a frozen table in batches of bounded size.
pub(crate) struct Pages<'a> {
    consumer: &'a dyn Consumer,
    staging: Option<&'a dyn Mirror>,
    rows: Vec<Change>,
    bytes: usize,
}

impl Pages<'_> {
    pub(crate) async fn push(&mut self, row: Change) -> Result<()> {
        self.bytes += row.images().map(|it| it.bytes()).sum::<usize>();
        self.rows.push(row);
        if self.bytes > PAGE_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        self.bytes = 0;
        let changes = std::mem::take(&mut self.rows);
        if let Some(mirror) = self.staging {
            return mirror.stage(changes);
        }
        let batch = Batch {
            changes,
            is_behind: true,
            ..Batch::default()
        };
        self.consumer.take(batch).await
    }
}

/// Whether an earlier run has read all that was asked for.
pub(crate) fn is_finished(request: &Request, positions: &Positions) -> bool {
    request.extent == Extent::Snapshot && positions.contains_key(FINISHED)
}

/// Sends what follows `progress`, until the request's extent ends or an error occurs.
pub(crate) async fn read(
    database: &mut dyn Database,
    progress: Progress<'_>,
    consumer: &dyn Consumer,
) -> Result<()> {
    let mut reader = Reader {
        database,
        consumer,
        progress,
        chunk: None,
        is_altered: false,
        needs_scan: false,
        due: Instant::now(),
        is_in_transaction: false,
    };
    reader.catch_up().await?;

    loop {
        // The rows of a renamed shard must be deleted before they return under its new name.
        if reader.progress.dropped_shard().is_some() {
            reader.delete_dropped_shard().await?;
        } else if reader.progress.next_to_read().is_some() {
            reader.read_next_table().await?;
        } else if reader.progress.request.extent == Extent::Snapshot
            && !reader.progress.is_in_snapshot()
        {
            return reader.send(Batch::last()).await;
        } else {
            reader.follow().await?;
        }
    }
}

/// Alternates between snapshot chunks and the log, and passes both to the consumer.
struct Reader<'a> {
    database: &'a mut dyn Database,
    consumer: &'a dyn Consumer,
    progress: Progress<'a>,
    chunk: Option<Chunk>,
    /// Whether the current table has had a notice since its last query.
    is_altered: bool,
    /// Whether the table that is being read has to be frozen and scanned.
    needs_scan: bool,
    /// When a batch is sent even if it has no rows.
    due: Instant,
    /// Whether the last batch has ended within a transaction.
    is_in_transaction: bool,
}

impl Reader<'_> {
    async fn read_next_table(&mut self) -> Result<()> {
        // The log may have been left in the middle of a transaction.
        self.catch_up().await?;
        let next = self.progress.next_to_read().cloned();
        let Some(table) = &next.filter(|_| self.progress.dropped_shard().is_none()) else {
            return Ok(());
        };
        let (context, label, started) = (self.progress.context, table.join("."), Instant::now());
        context.log(format_args!("reads the rows of table {label}"));
        self.progress.begin(table)?;
        if self.progress.is_live(table) {
            // This lets the database note which transactions the queries have to see.
            self.catch_up().await?;
        }

        self.read_table(table).await?;
        self.database.thaw();
        let is_complete = self.progress.end(table, started).await?;
        self.send(Batch::default()).await?;
        if is_complete {
            context.log(format_args!("has read the rows of table {label}"));
        }
        Ok(())
    }

    async fn read_table(&mut self, table: &Names) -> Result<()> {
        self.needs_scan = false;
        let (mut rows, mut retries) = (FIRST_CHUNK_ROWS, 0);
        while self.progress.is_reading() && *self.progress.cursor(table) != Cursor::All {
            rows = rows.min(self.progress.request.chunk_rows);
            let chunk = self.read_chunk(table, rows).await?;
            let lacks_values = chunk.as_ref().is_some_and(Chunk::lacks_values);
            let Some(chunk) = chunk.filter(|_| !lacks_values) else {
                (rows, retries) = (rows.div_ceil(2), retries + 1);
                let pauses = if self.needs_scan {
                    retries / FREEZES_PER_RETRY
                } else {
                    retries
                };
                if pauses >= RETRIES_MAX {
                    let remedy = if lacks_values {
                        LOG_ALL_VALUES
                    } else {
                        WRITE_LESS
                    };
                    let label = table.join(".");
                    self.progress.warn(format!(
                        "table {label} keeps changing while it is read; {remedy}"
                    ));
                    if *self.progress.cursor(table) == Cursor::Nothing {
                        break;
                    }
                }
                if !self.needs_scan || retries.is_multiple_of(FREEZES_PER_RETRY) {
                    sleep(RETRY_PAUSE * pauses.min(RETRIES_MAX)).await;
                }
                self.catch_up().await?;
                continue;
            };
            if self.needs_scan {
                return self.scan(table).await;
            }

            (rows, retries) = (chunk.fitting_rows(), 0);
            let cursor = chunk.end().cloned().map_or(Cursor::All, Cursor::UpTo);
            self.progress.set_cursor(table, cursor);
            let mut batch = self.batch(chunk.into_changes())?;
            if let Some(mirror) = self.progress.staging(table) {
                mirror.stage(std::mem::take(&mut batch.changes))?;
            }
            self.send(batch).await?;
        }
        Ok(())
    }

    /// Reads a frozen table, while the log waits at the place that the rows belong to.
    async fn scan(&mut self, table: &Names) -> Result<()> {
        self.progress.on_sent(table)?;
        self.send(Batch::default()).await?;
        let mut pages = Pages {
            consumer: self.consumer,
            staging: self.progress.staging(table),
            rows: Vec::new(),
            bytes: 0,
        };
        self.database.scan(table, &mut pages).await?;
        pages.flush().await?;
        self.progress.set_cursor(table, Cursor::All);
        Ok(())
    }

    /// Reads the next chunk of a table. Returns `None` if the query or its chunk was of no use.
    async fn read_chunk(&mut self, table: &Names, rows: usize) -> Result<Option<Chunk>> {
        self.await_visibility().await?;
        if !self.progress.is_reading() || *self.progress.cursor(table) == Cursor::All {
            return Ok(None);
        }

        // A query can fail because of DDL that is still ahead in the log.
        let mut failure = None;
        match self.query(table, rows).await {
            Ok(chunk) => self.chunk = Some(chunk),
            Err(error @ (Error::Failed(_) | Error::Rejected(_))) => failure = Some(error),
            Err(error @ (Error::Unavailable(_) | Error::Throttled(..))) => return Err(error),
        }

        (self.progress.current, self.is_altered) = (Some(table.clone()), false);
        self.catch_up().await?;
        self.progress.current = None;
        match failure {
            Some(error) if !self.is_altered => {
                self.progress.on_failure(table, error).map(|()| None)
            }
            _ => Ok(self.chunk.take()),
        }
    }

    async fn query(&mut self, table: &Names, rows: usize) -> Result<Chunk> {
        if let Cursor::UpTo(key) = self.progress.cursor(table) {
            return select(self.database, table, Some(key), rows).await;
        }
        if !self.needs_scan {
            let can_freeze = self
                .database
                .prepare(table, self.progress.is_live(table))
                .await?;
            // Only a mirror can complete a scan that was interrupted.
            self.needs_scan = can_freeze && self.progress.mirror.is_some();
        }
        match self.needs_scan {
            true => self.database.freeze(table).await,
            false => select(self.database, table, None, rows).await,
        }
    }

    async fn delete_dropped_shard(&mut self) -> Result<()> {
        // The rest of the log may replace the table.
        self.catch_up().await?;
        if let Some((mirror, table)) = self.progress.dropped_shard() {
            mirror.delete(&table, &Deletion::All).await?;
            self.progress.remove(&table);
        }
        Ok(())
    }

    /// A transaction is in the log before it is visible, and for long if it waits for a replica.
    async fn await_visibility(&mut self) -> Result<()> {
        let mut started = Instant::now();
        while !self.database.is_visible().await? {
            sleep(started.elapsed() / 4).await;
            if started.elapsed() > VISIBILITY_TIMEOUT {
                self.progress
                    .warn("the snapshot waits for a transaction to end".to_owned());
                self.catch_up().await?;
                started = Instant::now();
            }
        }
        Ok(())
    }

    async fn catch_up(&mut self) -> Result<()> {
        self.database.mark().await?;
        loop {
            self.follow().await?;
            if !self.database.is_before_mark() {
                return Ok(());
            }
        }
    }

    /// Reads a stretch of the log, and sends what the consumer needs of it.
    async fn follow(&mut self) -> Result<()> {
        let mut events = self.database.read_log(&self.progress).await?;
        if let Some(table) = self.progress.unread().cloned() {
            self.route(&table, &mut events).await?;
        }

        let mut batch = self.batch(events.changes)?;
        let has_ended = self.is_in_transaction && !self.database.is_in_transaction();
        let is_due = has_ended || !events.notices.is_empty() || Instant::now() >= self.due;
        for (table, notice) in events.notices {
            self.check_chunk(&table, &notice);
            if matches!(notice, Notice::Appeared | Notice::Dropped) {
                let exists = matches!(notice, Notice::Appeared);
                self.consumer.on_table(&table, exists).await?;
            }
            batch
                .emptied
                .extend(self.progress.on_notice(&table, notice)?);
        }
        if let Some(mirror) = self.progress.mirror
            && !self.progress.deletions.is_empty()
        {
            self.send_with_deletions(batch, mirror).await?;
        } else if is_due || !batch.changes.is_empty() {
            self.send(batch).await?;
        }
        Ok(())
    }

    /// Discards the chunk if a notice may concern its rows.
    fn check_chunk(&mut self, table: &Names, notice: &Notice) {
        let is_current = self.progress.current.as_ref() == Some(table);
        match notice {
            // The table will be read once more.
            Notice::UnsentWrite(_) if self.progress.mirror.is_some() => {}
            Notice::Orphaned(parents) => drop(
                self.chunk
                    .take_if(|it| is_current && it.has_child_of(parents)),
            ),
            _ => {
                self.needs_scan &= self.progress.unread() != Some(table);
                self.chunk.take_if(|_| is_current);
                self.is_altered |= is_current && !matches!(notice, Notice::Undecodable(_));
            }
        }
    }

    /// The tables count as stale until their deletions are complete, in case of a crash.
    async fn send_with_deletions(&mut self, batch: Batch, mirror: &dyn Mirror) -> Result<()> {
        let is_in_snapshot = self.progress.is_in_snapshot();
        let deletions = std::mem::take(&mut self.progress.deletions);
        let tables = deletions.iter().map(|(table, _)| table);
        let fresh = Vec::from_iter(tables.filter(|it| !self.progress.set_stale(it, true)));
        self.send_at(batch, is_in_snapshot).await?;
        for (table, rows) in &deletions {
            mirror.delete(table, rows).await?;
        }
        for table in fresh {
            self.progress.set_stale(table, false);
        }
        self.send(Batch::default()).await
    }

    /// Gives the changes of a table that is not fully read to the chunk, the mirror and the consumer.
    async fn route(&mut self, table: &Names, events: &mut Events) -> Result<()> {
        let is_own = |change: &Change| change.layout.names == *table;
        let is_whole = if let Some(mirror) = self.progress.staging(table) {
            let mut own = Vec::from_iter(events.changes.iter().filter(|it| is_own(it)).cloned());
            if !self.progress.is_live(table) {
                events.changes.retain(|it| !is_own(it));
            }
            let is_whole = self.divide(table, &mut own).await?;
            mirror.stage(own)?;
            is_whole
        } else {
            self.divide(table, &mut events.changes).await?
        };
        if !is_whole && self.progress.mirror.is_some() {
            let cause = "had the key of a row with large values changed while it was read";
            events
                .notices
                .insert(0, (table.clone(), Notice::UnsentWrite(cause.to_owned())));
        }
        Ok(())
    }

    /// Removes the rows above the table's cursor, and gives the chunk those in its range. An update
    /// that moves a row across the cursor becomes an insert or a delete. Returns whether those inserts
    /// have all their values.
    async fn divide(&mut self, table: &Names, changes: &mut Vec<Change>) -> Result<bool> {
        let own = changes.iter().filter(|it| it.layout.names == *table);
        let keys: Vec<_> = own.flat_map(Change::images).map(|row| &row.key).collect();
        let is_read = match self.progress.cursor(table) {
            Cursor::All => return Ok(true),
            Cursor::Nothing => vec![false; keys.len()],
            Cursor::UpTo(cursor) => compare(self.database, table, &keys, cursor).await?,
        };
        let is_in_range = match self.chunk.as_ref().and_then(Chunk::end) {
            Some(end) => compare(self.database, table, &keys, end).await?,
            None => vec![true; keys.len()],
        };

        let mut is_whole = true;
        let mut places = is_read.into_iter().zip(is_in_range);
        for change in changes.iter_mut().filter(|it| it.layout.names == *table) {
            let in_range = [&mut change.before, &mut change.after].map(|row| {
                let (is_read, is_in_range) = row.as_ref().and_then(|_| places.next())?;
                row.take_if(|_| !is_read).filter(|_| is_in_range)
            });
            is_whole &= change.before.is_some() || change.images().all(|it| it.unknown.is_empty());
            if let Some(chunk) = &mut self.chunk {
                chunk.apply(&change.layout, in_range);
            }
        }
        changes.retain(|change| change.images().next().is_some());
        self.chunk.take_if(|chunk| chunk.is_spoiled());
        Ok(is_whole)
    }

    fn batch(&mut self, changes: Vec<Change>) -> Result<Batch> {
        for run in changes.chunk_by(|a, b| Arc::ptr_eq(&a.layout, &b.layout)) {
            self.progress.on_sent(&run[0].layout.names)?;
        }
        Ok(Batch {
            changes,
            ..Batch::default()
        })
    }

    async fn send(&mut self, batch: Batch) -> Result<()> {
        self.send_at(batch, self.progress.is_in_snapshot()).await
    }

    async fn send_at(&mut self, mut batch: Batch, is_in_snapshot: bool) -> Result<()> {
        batch.positions.extend(self.progress.take_positions());
        batch.is_behind = self.database.is_before_mark() || self.progress.unread().is_some();
        self.database.complete(&mut batch);
        self.due = Instant::now() + IDLE_INTERVAL;
        self.is_in_transaction = self.database.is_in_transaction();
        let stage = Stage {
            is_in_transaction: self.is_in_transaction,
            is_in_snapshot,
        };
        self.consumer.take_at(batch, stage).await
    }
}

/// Rows would be repeated if the server sorted keys in another way than they compare.
async fn select(
    database: &mut dyn Database,
    table: &Names,
    after: Option<&Key>,
    rows: usize,
) -> Result<Chunk> {
    let chunk = database.select(table, after, rows).await?;
    if let Some(after) = after
        && compare(database, table, &chunk.outer_keys(), after)
            .await?
            .contains(&true)
    {
        let label = table.join(".");
        return Err(
            format!("the server does not return table {label} in the order of its key").into(),
        );
    }
    Ok(chunk)
}

async fn compare(
    database: &mut dyn Database,
    table: &Names,
    keys: &[&Key],
    bound: &Key,
) -> Result<Vec<bool>> {
    if !keys.is_empty() && bound.iter().any(|part| matches!(part, KeyPart::Text(_))) {
        return database.compare(table, keys, bound).await;
    }
    Ok(keys.iter().map(|key| *key <= bound).collect())
}
