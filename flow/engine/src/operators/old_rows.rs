//! Replaces each retraction by the row that was added for its key.
//!
//! With a unique key the cell holds the row, and an empty cell marks a key whose retraction has
//! passed. Otherwise the entries are the key's rows in order of arrival.

use flow_model::{Kind, Row};
use flow_plan::{Clock, UnknownRows};

use super::{Logic, Result, Scope};

/// Where unknown retractions pass, a deletion that is repeated within this time does not.
const DELETION_MEMORY_MS: i64 = 24 * 3_600_000;

/// The operator that remembers the row of each unique key.
pub(super) struct OneRow {
    pub(super) unknown: UnknownRows,
    /// An unknown retraction is dropped if all these columns are NULL.
    pub(super) tombstone_columns: Option<Vec<usize>>,
    /// Under a time to live, an unchanged row is emitted again to keep it alive downstream.
    pub(super) repeats: bool,
}

impl OneRow {
    fn add(&self, scope: &mut Scope, row: Row) -> Result {
        let stored = scope.cell()?;
        if stored.is_none()
            && row.kind == Kind::UpdateAfter
            && self.unknown == UnknownRows::MayBeEarlier
        {
            return Err(
                "an update has no old row, and this job may have read that row before it was upgraded; \
                 give a PostgreSQL table REPLICA IDENTITY FULL, or start the job over with --reset"
                    .to_owned(),
            );
        }

        scope.set_cell(&row.values)?;
        match stored.filter(|old| !old.is_empty()) {
            Some(old) if scope.is_same(&old, &row.values) && !self.repeats => {}
            Some(old) => scope.replace(Some(old), Some(row.values)),
            None => scope.output.push(row),
        }
        Ok(())
    }

    fn retract(&self, scope: &mut Scope, row: Row) -> Result {
        let stored = scope.cell()?;
        let is_marked = self.unknown != UnknownRows::NeverAdded;
        scope.cells.set(&scope.key, is_marked.then_some(&[]))?;
        if is_marked && row.kind == Kind::Delete {
            let expiry = scope.context.now_ms.saturating_add(DELETION_MEMORY_MS);
            scope.set_timer(Clock::Processing, expiry);
        }

        let is_bare = |columns: &Vec<usize>| columns.iter().all(|at| row.values[*at].is_null());
        let is_tombstone =
            row.kind == Kind::Delete && self.tombstone_columns.as_ref().is_some_and(is_bare);
        match stored {
            Some(old) if !old.is_empty() => scope.emit(row.kind, old),
            None if is_marked && !is_tombstone => scope.output.push(row),
            _ => {}
        }
        Ok(())
    }
}

impl Logic for OneRow {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        if row.kind.adds() {
            self.add(scope, row)
        } else {
            self.retract(scope, row)
        }
    }

    fn on_timer(&self, scope: &mut Scope, _: i64) -> Result {
        if scope.cell()?.is_some_and(|cell| cell.is_empty()) {
            scope.cells.set(&scope.key, None)?;
        }
        Ok(())
    }
}

/// The operator that remembers all rows of a key that is not unique.
pub(super) struct ManyRows {
    pub(super) unknown: UnknownRows,
    pub(super) is_checked: bool,
}

impl Logic for ManyRows {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        if row.kind.adds() {
            scope.append(Vec::new(), &row.values)?;
            scope.output.push(row);
        } else if let Some((name, old)) = scope.first(&[], &[])? {
            scope.remove(&name)?;
            scope.emit(row.kind, old);
        } else if self.unknown != UnknownRows::NeverAdded {
            scope.output.push(row);
        } else if self.is_checked {
            return Err(
                "an event without a key changes or deletes a row that its topic lacks; capture the table into a new topic, \
                 with a primary key or with whole old rows, as with REPLICA IDENTITY FULL"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

/// Follows a lookup join, whose table may have more or fewer matches when a row is retracted.
/// Each entry holds the list of the results of one input row.
pub(super) struct Groups {
    pub(super) unknown: UnknownRows,
}

impl Logic for Groups {
    fn on_row(&self, scope: &mut Scope, _: usize, mut row: Row) -> Result {
        let mut group = row.values.split_off(row.values.len() - 1);
        if row.kind.adds() {
            scope.append(Vec::new(), &group)?;
        } else if let Some((name, old)) = scope.first(&[], &[])? {
            scope.remove(&name)?;
            group = old;
        } else if self.unknown == UnknownRows::NeverAdded {
            return Ok(());
        }

        for result in group[0].as_list() {
            scope.emit(row.kind, result.as_list().to_vec());
        }
        Ok(())
    }
}
