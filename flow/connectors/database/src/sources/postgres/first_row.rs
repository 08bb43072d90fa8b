//! Notices that a transaction has truncated a partition that it had created.
//!
//! PostgreSQL does that in place, so neither the stream nor the catalog shows it. The partition's
//! first row does: it is then missing without a delete in the stream, or is inserted again.

use serde::{Deserialize, Serialize};

use super::moment::Moment;
use super::pgoutput::{Attribute, Datum};

/// Only the start of each value is kept and compared. Taking two rows for the same one can only
/// have the table read again without need.
pub(super) const VALUE_CHARS_MAX: usize = 200;

/// The first row of a partition, while it is not known whether it outlived its transaction.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct FirstRow {
    pub(super) transaction: u32,
    /// The names of the key's columns, or of all without a key.
    pub(super) columns: Vec<String>,
    /// The text of each column, which is empty for NULL.
    pub(super) values: Vec<String>,
    /// What a look at the table has shown. It holds once the stream has reached this LSN.
    pending: Option<(Verdict, u64)>,
}

/// Whether a new partition is known to have kept its first row.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Intact,
    Doubtful,
}

/// The rows of an insert, update or delete.
pub(super) struct RowChange<'a> {
    pub(super) transaction: u32,
    pub(super) columns: &'a [Attribute],
    /// Has at least the key that the row had. None for an insert.
    pub(super) before: Option<&'a [Datum<'a>]>,
    pub(super) after: Option<&'a [Datum<'a>]>,
}

fn start_of(datum: Datum<'_>) -> &str {
    match datum {
        Datum::Text(text) => {
            let end = text.char_indices().nth(VALUE_CHARS_MAX);
            end.map_or(text, |(at, _)| &text[..at])
        }
        Datum::Null | Datum::Unchanged => "",
    }
}

impl FirstRow {
    /// Remembers the row of an insert, and returns `None` for any other change. `key` has the
    /// indexes of the key's columns.
    pub(super) fn new(change: &RowChange<'_>, key: &[usize]) -> Option<Self> {
        let row = change.after.filter(|_| change.before.is_none())?;
        let kept = (0..row.len()).filter(|at| key.is_empty() || key.contains(at));
        let pair = |at: usize| {
            let name = change.columns[at].name.clone();
            (name, start_of(row[at]).to_owned())
        };
        let (columns, values) = kept.map(pair).unzip();
        Some(Self {
            transaction: change.transaction,
            columns,
            values,
            pending: None,
        })
    }

    /// What a later change of the table proves.
    pub(super) fn judge(&self, change: &RowChange<'_>) -> Option<Verdict> {
        let index = |name: &String| change.columns.iter().position(|it| it.name == *name);
        let Some(indexes) = self.columns.iter().map(index).collect::<Option<Vec<_>>>() else {
            return Some(Verdict::Doubtful);
        };
        let is_this = |row: &[Datum<'_>]| {
            let mut pairs = indexes.iter().zip(&self.values);
            pairs.all(|(at, value)| start_of(row[*at]) == value)
        };

        let was_there = change.before.is_some_and(is_this);
        if was_there && change.transaction != self.transaction {
            return Some(Verdict::Intact);
        }
        (was_there != change.after.is_some_and(is_this)).then_some(Verdict::Doubtful)
    }

    pub(super) fn needs_look(&self) -> bool {
        self.pending.is_none()
    }

    /// Notes whether the table had the row at `moment`. The stream up to there can still show that
    /// it was deleted, or inserted again.
    pub(super) fn on_look(&mut self, is_present: bool, moment: &Moment) {
        self.pending = Some(match is_present {
            true => (Verdict::Intact, moment.lsn),
            false => (Verdict::Doubtful, moment.flushed_lsn),
        });
    }

    pub(super) fn verdict_at(&self, stream_lsn: u64) -> Option<Verdict> {
        let (verdict, lsn) = self.pending?;
        (stream_lsn >= lsn).then_some(verdict)
    }
}
