//! The columns of the tables that envelopes are written to. They decide how a value is read.

use std::collections::HashMap;
use std::time::Duration;

use flow_cdc::Type;
use flow_connector_api::Result;
use tokio::time::Instant;

use super::Database;

/// ALTER TABLE can change the types.
const LIFETIME: Duration = Duration::from_millis(250);

/// What the sink needs to know of a destination column.
pub(super) struct Column {
    pub(super) name: String,
    pub(super) base_type: Type,
    /// Whether it is in the primary key.
    pub(super) is_key: bool,
    /// Whether the database computes it, so that it cannot be written.
    pub(super) is_generated: bool,
    /// Whether the database takes a fraction for this integer without an error.
    pub(super) rounds_to_integer: bool,
}

/// The cached columns of a destination table.
struct Table {
    columns: Vec<Column>,
    loaded_at: Instant,
    is_of_this_batch: bool,
}

/// The tables that were written to lately.
#[derive(Default)]
pub(super) struct Destination(HashMap<String, Table>);

/// The column of this name, or else of this name in another case. It is tried first at `hint`.
pub(super) fn find<'a>(columns: &'a [Column], name: &str, hint: usize) -> Option<&'a Column> {
    let mut candidates = columns.get(hint).into_iter().chain(columns);
    let exact = candidates.find(|column| column.name == name);
    exact.or_else(|| {
        let name = name.to_lowercase();
        let mut columns = columns.iter();
        columns.find(|column| column.name.to_lowercase() == name)
    })
}

impl Destination {
    pub(super) fn start_batch(&mut self) {
        self.0.retain(|_, table| {
            table.is_of_this_batch = false;
            table.loaded_at.elapsed() < LIFETIME
        });
    }

    /// Looks the columns up unless they are known. A column in `names` may have just been added.
    pub(super) async fn load(
        &mut self,
        database: &mut dyn Database,
        table: &str,
        names: impl Iterator<Item = &str>,
    ) -> Result<&[Column]> {
        let is_current = self.0.get(table).is_some_and(|known| {
            let mut names = names.enumerate();
            known.is_of_this_batch
                || names.all(|(at, name)| find(&known.columns, name, at).is_some())
        });
        if !is_current {
            let loaded = Table {
                columns: database.columns(table).await?,
                loaded_at: Instant::now(),
                is_of_this_batch: true,
            };
            self.0.insert(table.to_owned(), loaded);
        }
        Ok(self.columns(table))
    }

    /// Returns the columns of a table; none if it was not loaded.
    pub(super) fn columns(&self, table: &str) -> &[Column] {
        self.0.get(table).map_or(&[], |table| &table.columns)
    }
}
