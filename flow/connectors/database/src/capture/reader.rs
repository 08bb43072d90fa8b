//! Reads a snapshot in chunks and merges it with the database's log, without taking locks.
//!
//! 1. A cursor divides a table in the order of its key. Changes at or below it are passed on, and
//!    those above it are dropped.
//! 2. Once queries see every transaction that has been read, the next chunk is selected.
//! 3. The log is read to its present end, and its changes in the chunk's range go to the chunk.
//! 4. The chunk is now that range as of the position in the log. It is sent with the new cursor.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::source::Positions;
use flow_connector_api::{Context, Error, Result};
use tokio::time::{Instant, sleep};

use super::progress::Cursor;
use super::{
    Batch, Change, Chunk, Consumer, Extent, FINISHED, Key, KeyPart, Names, Notice, Progress,
    Request,
};

/// How long the log is left unread while a transaction in it is not yet visible to queries.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the position advances without changes, so that the server may remove its old log.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The limit until the size of a table's rows is known.
const FIRST_CHUNK_ROWS: usize = 256;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const RETRIES_UNTIL_WARNING: u32 = 10;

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

    /// Whether queries see every transaction that has been read.
    async fn is_visible(&mut self) -> Result<bool>;

    /// Reads the rows that follow a key, in the order of the keys.
    async fn select(&mut self, table: &Names, after: Option<&Key>, rows: usize) -> Result<Chunk>;

    /// Returns for each key whether it is at or below `bound` in the database's order.
    async fn compare(&mut self, table: &Names, keys: &[&Key], bound: &Key) -> Result<Vec<bool>>;

    /// Adds its changed positions, its lag and its acknowledgement.
    fn complete(&mut self, batch: &mut Batch);
}

/// Whether an earlier run has read all that was asked for.
pub(crate) fn is_finished(request: &Request, positions: &Positions) -> bool {
    request.extent == Extent::Snapshot && positions.contains_key(FINISHED)
}

/// Sends what follows `positions`, until the request's extent ends or an error occurs.
pub(crate) async fn read(
    database: &mut dyn Database,
    request: &Request,
    context: &Context,
    positions: &Positions,
    consumer: &dyn Consumer,
) -> Result<()> {
    let mut reader = Reader {
        database,
        consumer,
        progress: Progress::new(request, context, positions)?,
        chunk: None,
        is_altered: false,
        due: Instant::now(),
    };
    reader.catch_up().await?;

    loop {
        if let Some(table) = reader.progress.unread().cloned() {
            let label = table.join(".");
            context.log(format_args!("reads the rows of table {label}"));
            reader.read_table(&table, request.chunk_rows).await?;
            context.log(format_args!("has read the rows of table {label}"));
        } else if request.extent == Extent::Snapshot {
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
    /// When a batch is sent even if it has no rows.
    due: Instant,
}

impl Reader<'_> {
    async fn read_table(&mut self, table: &Names, rows_max: usize) -> Result<()> {
        // The log may have been left in the middle of a transaction.
        self.catch_up().await?;

        let (mut rows, mut retries) = (FIRST_CHUNK_ROWS, 0);
        while self.progress.has(table) && *self.progress.cursor(table) != Cursor::All {
            let Some(chunk) = self.read_chunk(table, rows.min(rows_max)).await? else {
                retries += 1;
                if retries == RETRIES_UNTIL_WARNING {
                    self.progress.warn(format!(
                        "table {} keeps changing while it is read; without a primary key, it needs a moment without writes",
                        table.join(".")
                    ));
                }
                sleep(RETRY_PAUSE * retries.min(RETRIES_UNTIL_WARNING)).await;
                self.catch_up().await?;
                continue;
            };

            (rows, retries) = (chunk.fitting_rows(), 0);
            let cursor = chunk.end().cloned().map_or(Cursor::All, Cursor::UpTo);
            self.progress.set_cursor(table, cursor);
            let batch = self.batch(chunk.into_changes())?;
            self.send(batch).await?;
        }
        Ok(())
    }

    /// Reads the next chunk of a table. Returns `None` if the chunk has to be read again.
    async fn read_chunk(&mut self, table: &Names, rows: usize) -> Result<Option<Chunk>> {
        self.await_visibility().await?;
        let after = match self.progress.cursor(table) {
            Cursor::UpTo(key) => Some(key),
            Cursor::Nothing if self.progress.has(table) => None,
            Cursor::Nothing | Cursor::All => return Ok(None),
        };

        // A query can fail because of DDL that is still ahead in the log.
        let mut failure = None;
        match select(self.database, table, after, rows).await {
            Ok(chunk) => self.chunk = Some(chunk),
            Err(error @ (Error::Failed(_) | Error::Rejected(_))) => failure = Some(error),
            Err(error @ (Error::Unavailable(_) | Error::Throttled(..))) => return Err(error),
        }

        (self.progress.current, self.is_altered) = (Some(table.clone()), false);
        self.catch_up().await?;
        self.progress.current = None;
        match failure {
            Some(error) if !self.is_altered => Err(error),
            _ => Ok(self.chunk.take()),
        }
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
            self.divide(&table, &mut events.changes).await?;
        }

        let mut batch = self.batch(events.changes)?;
        let is_due = !events.notices.is_empty() || Instant::now() >= self.due;
        for (table, notice) in events.notices {
            if self.progress.current.as_ref() == Some(&table) {
                self.chunk = None;
                self.is_altered |= !matches!(notice, Notice::Undecodable(_));
            }
            batch
                .emptied
                .extend(self.progress.on_notice(&table, notice)?);
        }
        if is_due || !batch.changes.is_empty() {
            self.send(batch).await?;
        }
        Ok(())
    }

    /// Removes the rows above the table's cursor, and gives the chunk those in its range. An update
    /// that moves a row across the cursor becomes an insert or a delete.
    async fn divide(&mut self, table: &Names, changes: &mut Vec<Change>) -> Result<()> {
        let own = changes.iter().filter(|it| it.layout.names == *table);
        let keys: Vec<_> = own.flat_map(Change::images).map(|row| &row.key).collect();
        let is_read = match self.progress.cursor(table) {
            Cursor::All => return Ok(()),
            Cursor::Nothing => vec![false; keys.len()],
            Cursor::UpTo(cursor) => compare(self.database, table, &keys, cursor).await?,
        };
        let is_in_range = match self.chunk.as_ref().and_then(Chunk::end) {
            Some(end) => compare(self.database, table, &keys, end).await?,
            None => vec![true; keys.len()],
        };

        let mut places = is_read.into_iter().zip(is_in_range);
        for change in changes.iter_mut().filter(|it| it.layout.names == *table) {
            let [before, after] = [&mut change.before, &mut change.after].map(|row| {
                let (is_read, is_in_range) = row.as_ref().and_then(|_| places.next())?;
                row.take_if(|_| !is_read).filter(|_| is_in_range)
            });
            if let Some(chunk) = &mut self.chunk {
                before.into_iter().for_each(|row| chunk.remove(row));
                after
                    .into_iter()
                    .for_each(|row| chunk.put(&change.layout, row));
            }
        }
        changes.retain(|change| change.images().next().is_some());
        self.chunk.take_if(|chunk| chunk.is_spoiled());
        Ok(())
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

    async fn send(&mut self, mut batch: Batch) -> Result<()> {
        batch.positions.extend(self.progress.take_positions());
        batch.is_behind = self.database.is_before_mark() || self.progress.unread().is_some();
        self.database.complete(&mut batch);
        self.due = Instant::now() + IDLE_INTERVAL;
        self.consumer.take(batch).await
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
