//! The newest timestamp of each of a table's keys, and the partition of the topic that had it, in
//! a temporary database on disk.

use flow_connector_api::{Error, Result};
use rusqlite::Connection;

/// The record from which a change comes.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub(crate) partition: i32,
    pub(crate) timestamp: i64,
    /// Whether only its key is noted, and nothing is staged.
    pub(crate) is_recalled: bool,
}

/// Finds the changes that arrive after a newer one of their key from another partition.
pub(super) struct KeyTimes(Connection);

fn unavailable(cause: rusqlite::Error) -> Error {
    Error::Unavailable(format!(
        "cannot keep the topic's keys in a temporary file: {cause}"
    ))
}

impl KeyTimes {
    /// Keys beyond `cache_bytes` go to the disk.
    pub(super) fn new(cache_bytes: usize) -> Result<Self> {
        let database = Connection::open("").map_err(unavailable)?;
        let setup = format!(
            "PRAGMA journal_mode = OFF; PRAGMA cache_size = -{};
             CREATE TABLE times (key PRIMARY KEY, origin, time) WITHOUT ROWID;
             BEGIN",
            cache_bytes >> 10
        );
        database.execute_batch(&setup).map_err(unavailable)?;
        Ok(Self(database))
    }

    /// Notes a change of a key, and rejects it if another partition had a newer one.
    pub(super) fn note(&self, key: &[u8], arrival: Arrival) -> Result<()> {
        let partition = arrival.partition;
        let newest = self.newest(key, partition, arrival.timestamp);
        match newest.map_err(unavailable)? {
            other if other != partition && !arrival.is_recalled => Err(Error::Rejected(format!(
                "a newer record of its key in partition {other} was applied first, because the \
                 timestamps of partition {partition} go back"
            ))),
            _ => Ok(()),
        }
    }

    fn newest(&self, key: &[u8], partition: i32, time: i64) -> rusqlite::Result<i32> {
        let mut upsert = self.0.prepare_cached(
            "INSERT INTO times VALUES (?1, ?2, ?3)
             ON CONFLICT DO UPDATE SET origin = ?2, time = ?3 WHERE time <= ?3",
        )?;
        if upsert.execute((key, partition, time))? > 0 {
            return Ok(partition);
        }
        let mut select = self
            .0
            .prepare_cached("SELECT origin FROM times WHERE key = ?")?;
        select.query_row([key], |row| row.get(0))
    }

    pub(super) fn has(&self, key: &[u8]) -> Result<bool> {
        let select = self.0.prepare_cached("SELECT 1 FROM times WHERE key = ?");
        select
            .and_then(|mut it| it.exists([key]))
            .map_err(unavailable)
    }

    pub(super) fn clear(&self) -> Result<()> {
        self.0
            .execute_batch("DELETE FROM times")
            .map_err(unavailable)
    }
}
