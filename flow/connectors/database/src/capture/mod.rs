//! Reads the rows of database tables in chunks, and their changes from the database's log.
//!
//! Each batch comes with the positions behind it. A consumer that commits both together gets each
//! row and each change exactly once, also if it is interrupted during the snapshot.

mod chunk;
mod mirror;
mod notice;
mod progress;
mod reader;
mod request;
mod row;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use flow_connector_api::Result;

pub(crate) use chunk::Chunk;
pub(crate) use mirror::{Deletion, Mirror};
pub(crate) use notice::Notice;
pub(crate) use progress::{Demand, Progress, tables_with_rows};
pub(crate) use reader::{Database, Events, Pages, is_finished, read};
pub use request::{Extent, Policy, Request, TableFilter, Truncation};
pub(crate) use request::{column_in, unknown_exclusion};
pub use row::{Change, Column, Image, Kind, Layout, Names, Origin};
pub(crate) use row::{Key, KeyPart, Parent};

/// The position that follows the last batch.
const FINISHED: &str = "finished";

/// Changed positions; `None` deletes one.
pub type PositionChanges = Vec<(String, Option<serde_json::Value>)>;

/// What must be committed together.
#[derive(Default)]
pub struct Batch {
    /// The changes, in the order in which they happened.
    pub changes: Vec<Change>,
    /// The tables that lose all their rows after those changes.
    pub emptied: Vec<Emptied>,
    /// Where to go on after it.
    pub positions: PositionChanges,
    /// The bytes of the log that are still to be read.
    pub lag: u64,
    /// Whether the reader is busy with a snapshot, or with the log from before its start.
    pub is_behind: bool,
    /// Whether the request's extent ends with it.
    pub is_last: bool,
    /// The function to call once the batch is committed. It also stands for those of earlier
    /// batches.
    pub acknowledge: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl Batch {
    pub(crate) fn last() -> Self {
        Self {
            positions: vec![(FINISHED.to_owned(), Some(true.into()))],
            is_last: true,
            ..Self::default()
        }
    }
}

/// A table that has lost all its rows.
pub struct Emptied {
    /// The table.
    pub names: Names,
    /// Whether it is about to be read again, and was not truncated.
    pub precedes_snapshot: bool,
}

/// Why the rows up to a batch may be no state that the tables have had.
#[derive(Clone, Copy)]
pub struct Stage {
    /// Whether the batch ends within a transaction.
    pub is_in_transaction: bool,
    /// Whether a table has yet to be read, or to be read again.
    pub is_in_snapshot: bool,
}

/// Takes what a reader has read.
#[async_trait(?Send)]
pub trait Consumer {
    /// Waits until it has room for the batch.
    async fn take(&self, batch: Batch) -> Result<()>;

    /// Takes a batch as [`Self::take`] does, with its place in the reader's work.
    async fn take_at(&self, batch: Batch, _stage: Stage) -> Result<()> {
        self.take(batch).await
    }

    /// Learns that a table was created, or that it was dropped or renamed.
    async fn on_table(&self, _table: &Names, _exists: bool) -> Result<()> {
        Ok(())
    }

    /// Waits until it wants no further batch and will acknowledge none.
    async fn closed(&self) {
        std::future::pending().await
    }
}

pub(crate) fn stored(state: &impl serde::Serialize) -> serde_json::Value {
    serde_json::to_value(state).expect("positions have string keys only")
}

/// A hash that is the same in all releases, for the names and ids that a reader has on a server.
pub(crate) fn stable_hash(text: &str) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(text.as_bytes());
    crc.sum()
}
