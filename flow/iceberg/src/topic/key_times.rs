//! The newest timestamp of each record key, and its partition, in a temporary database on disk.

use flow_connect::{Error, Record, Result};
use rusqlite::Connection;

/// Finds the records that arrive after a newer one of their key from another partition.
pub struct KeyTimes(Connection);

fn unavailable(cause: rusqlite::Error) -> Error {
    Error::Unavailable(format!(
        "cannot keep the topic's keys in a temporary file: {cause}"
    ))
}

impl KeyTimes {
    /// Keys beyond `cache_bytes` go to the disk.
    pub fn new(cache_bytes: usize) -> Result<Self> {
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

    /// Notes a record, and returns the other partition that had a newer one of its key, if any.
    pub fn note(&self, partition: i32, record: &Record) -> Result<Option<i32>> {
        let (Some(key), Some(time)) = (&record.key, record.timestamp) else {
            return Ok(None);
        };
        let newest = self.newest(key, partition, time).map_err(unavailable)?;
        Ok((newest != partition).then_some(newest))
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

    /// Forgets all keys.
    pub fn clear(&self) -> Result<()> {
        self.0
            .execute_batch("DELETE FROM times")
            .map_err(unavailable)
    }
}
