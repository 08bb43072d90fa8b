//! The staged changes of a commit that is larger than the memory, in a temporary database on disk.

use flow_connector_api::{Error, Result};
use rusqlite::{Connection, OptionalExtension};

/// The last encoded row of each key; none for a deletion.
pub(super) struct Overflow(Connection);

fn unavailable(cause: rusqlite::Error) -> Error {
    Error::Unavailable(format!(
        "cannot keep the staged rows in a temporary file: {cause}"
    ))
}

impl Overflow {
    pub(super) fn new() -> Result<Self> {
        let database = Connection::open("").map_err(unavailable)?;
        let setup = "PRAGMA journal_mode = OFF; CREATE TABLE changes (key PRIMARY KEY, value) WITHOUT ROWID; BEGIN";
        database.execute_batch(setup).map_err(unavailable)?;
        Ok(Self(database))
    }

    pub(super) fn set(&self, key: &[u8], row: Option<&[u8]>) -> Result<()> {
        let replace = self.0.prepare_cached("REPLACE INTO changes VALUES (?, ?)");
        replace
            .and_then(|mut it| it.execute((key, row)))
            .map(drop)
            .map_err(unavailable)
    }

    /// Returns the change of a key, if it has one.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Option<Vec<u8>>>> {
        let select = self
            .0
            .prepare_cached("SELECT value FROM changes WHERE key = ?");
        select
            .and_then(|mut it| it.query_row([key], |row| row.get(0)).optional())
            .map_err(unavailable)
    }

    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(Vec<u8>, Option<Vec<u8>>) -> Result<()>,
    ) -> Result<()> {
        let mut select = self
            .0
            .prepare("SELECT key, value FROM changes")
            .map_err(unavailable)?;
        for change in select
            .query_map([], |it| Ok((it.get(0)?, it.get(1)?)))
            .map_err(unavailable)?
        {
            let (key, row) = change.map_err(unavailable)?;
            visit(key, row)?;
        }
        Ok(())
    }
}
