//! Changes to the rows of tables, and how consecutive ones are combined into few statements.

use std::borrow::Cow;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use async_trait::async_trait;
use flow_connector_api::{Error, Result};

/// Why an update that finds no row is refused.
pub(crate) const MISSING_ROW: &str = "the row is missing, and the update lacks large values that it did not change; copy the row, or set REPLICA IDENTITY FULL on the source table";

/// A value in the database's text form; none for NULL.
pub type Cell<'a> = Option<Cow<'a, str>>;

/// What a change does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Adds a row.
    Insert,
    /// Adds a row, or overwrites the one with its key.
    Upsert,
    /// Sets some columns of the row with this key, which must exist.
    Update,
    /// Updates a row like [`Self::Update`], but tolerates a missing row.
    UpdateIfPresent,
    /// Changes the key of a row. The columns are those of the old key, and the same again for the
    /// new one.
    Move,
    /// Deletes the row with this key; without key columns, all rows.
    Delete,
    /// Deletes the row with this key, in which NULL equals NULL.
    DeleteWithNulls,
}

/// Whether a change is also about the rows of the tables that inherit from its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Children {
    /// The change also applies to inheriting tables, as in SQL.
    Included,
    /// It is if a trigger or rule writes the table's rows to them, which makes them partitions.
    IfRouted,
    /// The change leaves out inheriting tables, which have changes of their own.
    Excluded,
}

/// What the changes of one statement have in common. Names are data: they are checked or quoted
/// before they enter SQL.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shape {
    /// What it does.
    pub action: Action,
    /// The table as SQL would name it, such as `public."Orders"`.
    pub table: String,
    /// Whether that includes the tables that inherit from it.
    pub children: Children,
    /// The names of the values.
    pub columns: Vec<String>,
    /// The indexes of the key columns.
    pub key: Vec<usize>,
    /// The indexes of the columns that take the bytes of their text.
    pub binary: Vec<usize>,
}

/// A change to one row.
pub struct Change<'a> {
    /// Its table and columns.
    pub shape: Rc<Shape>,
    /// One for each column.
    pub values: Vec<Cell<'a>>,
}

/// Changes of one shape, no two of which have the same key.
pub type Statement<'a, 'b> = Vec<&'b Change<'a>>;

/// A connection that applies changes.
#[async_trait(?Send)]
pub trait ChangeWriter {
    /// Runs a command such as `BEGIN`.
    async fn run(&mut self, command: &str) -> Result<()>;

    /// Applies the changes. A transaction must be open.
    async fn apply(&mut self, changes: &[Change<'_>]) -> Result<()>;

    /// Commits the open transaction if `result` is a success, and otherwise rolls it back.
    async fn finish(&mut self, result: Result<()>) -> Result<()> {
        match result {
            Ok(()) => self.run("COMMIT").await,
            Err(Error::Rejected(_)) => {
                self.run("ROLLBACK").await?;
                result
            }
            // The connection is not used again.
            Err(_) => result,
        }
    }
}

impl Shape {
    fn key_names(&self) -> impl Iterator<Item = &String> {
        self.key.iter().map(|index| &self.columns[*index])
    }

    fn is_keyed_like(&self, other: &Self) -> bool {
        !self.key.is_empty() && self.table == other.table && self.key_names().eq(other.key_names())
    }

    /// Whether it is an update that must find its row.
    pub(crate) fn needs_row(&self) -> bool {
        self.action == Action::Update
    }

    /// The indexes of the columns outside the key.
    pub(crate) fn others(&self) -> impl Iterator<Item = usize> {
        (0..self.columns.len()).filter(|index| !self.key.contains(index))
    }

    /// What follows `INSERT … VALUES` in an upsert, given the columns as they are spelled in SQL
    /// and the indexes of those that it overwrites.
    pub(crate) fn on_conflict(
        &self,
        names: &[String],
        overwritten: impl Iterator<Item = usize>,
    ) -> String {
        if self.action != Action::Upsert {
            return String::new();
        }
        let key = join(self.key.iter().copied(), ", ", |at| names[at].clone());
        let set = |at: usize| format!("{0} = excluded.{0}", names[at]);
        match &*join(overwritten, ", ", set) {
            "" => format!(" ON CONFLICT ({key}) DO NOTHING"),
            set => format!(" ON CONFLICT ({key}) DO UPDATE SET {set}"),
        }
    }

    /// Names the table in an error of one of its statements. The errors for a missing table or
    /// column name it already.
    pub(crate) fn blame(&self, error: Error) -> Error {
        let named = |cause: String| format!("table {}: {cause}", self.table);
        match error {
            Error::Rejected(cause) => Error::Rejected(named(cause)),
            Error::Failed(cause) => Error::Failed(named(cause)),
            Error::Unavailable(_) | Error::Throttled(..) => error,
        }
    }
}

impl Change<'_> {
    /// Returns the key's values, or `None` without a key or with NULL in it, as such rows never
    /// conflict.
    fn key(&self) -> Option<Vec<&str>> {
        let key = self.shape.key.iter().map(|at| self.values[*at].as_deref());
        key.collect::<Option<Vec<_>>>()
            .filter(|key| !key.is_empty())
    }

    /// Returns the changes with the effect of this one if NULL is a key like any other, as it is for a
    /// group. Such a row conflicts with none, so an upsert has to delete it first.
    pub(crate) fn with_null_as_key(self) -> Vec<Self> {
        let shape = &*self.shape;
        if !matches!(shape.action, Action::Upsert | Action::Delete)
            || shape.key.iter().all(|at| self.values[*at].is_some())
        {
            return vec![self];
        }
        let deletion = Self {
            shape: Rc::new(Shape {
                action: Action::DeleteWithNulls,
                columns: shape.key_names().cloned().collect(),
                key: (0..shape.key.len()).collect(),
                binary: Vec::new(),
                ..shape.clone()
            }),
            values: shape
                .key
                .iter()
                .map(|at| self.values[*at].clone())
                .collect(),
        };
        let is_upsert = shape.action == Action::Upsert;
        [deletion]
            .into_iter()
            .chain(is_upsert.then_some(self))
            .collect()
    }

    /// Returns a change that borrows this one's values.
    pub fn borrowed(&self) -> Change<'_> {
        let values = self
            .values
            .iter()
            .map(|cell| cell.as_deref().map(Cow::from));
        Change {
            shape: Rc::clone(&self.shape),
            values: values.collect(),
        }
    }

    /// Names the row in a message: by its key, or else by the start of each value.
    pub fn describe(&self) -> String {
        const VALUE_BYTES_MAX: usize = 60;

        let column = |at: usize| match self.values[at].as_deref() {
            None => format!("{} = NULL", self.shape.columns[at]),
            Some(text) => {
                let start = &text[..text.floor_char_boundary(VALUE_BYTES_MAX)];
                format!("{} = {start:?}", self.shape.columns[at])
            }
        };
        match &self.shape.key[..] {
            [] => format!("the row ({})", join(self.shape.others(), ", ", column)),
            key => format!(
                "the row with the key ({})",
                join(key.iter().copied(), ", ", column)
            ),
        }
    }
}

/// For each change to one table, whether it is a deletion whose key a later change writes.
pub fn overwritten_deletions(changes: &[Change<'_>]) -> Vec<bool> {
    let mut written = HashSet::new();
    let mut overwritten = vec![false; changes.len()];
    for (change, is_overwritten) in changes.iter().zip(&mut overwritten).rev() {
        match (change.shape.action, change.key()) {
            (Action::Delete, Some(key)) => *is_overwritten = written.contains(&key),
            (Action::Upsert, Some(key)) => drop(written.insert(key)),
            _ => {}
        }
    }
    overwritten
}

pub(crate) fn join(
    indexes: impl Iterator<Item = usize>,
    separator: &str,
    item: impl Fn(usize) -> String,
) -> String {
    indexes.map(item).collect::<Vec<_>>().join(separator)
}

/// A name as a quoted SQL identifier.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Statements with the effect of the changes in their order.
pub fn statements<'a, 'b>(mut changes: &'b [Change<'a>]) -> Vec<Statement<'a, 'b>> {
    let mut all = Vec::new();
    while let Some(first) = changes.first() {
        // A run has one table and key, at most one shape of deletion, and at most one other shape.
        let mut shapes = [None, None];
        let run = changes.iter().take_while(|Change { shape, .. }| {
            let known = shapes[usize::from(shape.action == Action::Delete)].get_or_insert(shape);
            *known == shape && (*shape == first.shape || shape.is_keyed_like(&first.shape))
        });
        // A move concerns two keys, so it is a run of its own.
        let run = run.take_while(|change| change.shape.action != Action::Move);
        let (run, rest) = changes.split_at(run.count().max(1));
        changes = rest;
        all.extend(net(run).into_iter().filter(|rows| !rows.is_empty()));
    }
    all
}

/// The deletions of a run, and then the last write of each key that no deletion follows.
fn net<'a, 'b>(run: &'b [Change<'a>]) -> [Statement<'a, 'b>; 2] {
    let (mut deletions, mut writes) = (Vec::new(), Vec::new());
    let mut is_deleted = HashMap::new();
    for change in run.iter().rev() {
        let key = change.key();
        if change.shape.action == Action::Delete {
            if key.is_none_or(|key| is_deleted.insert(key, true) != Some(true)) {
                deletions.push(change);
            }
        } else if key.is_none_or(|key| match is_deleted.entry(key) {
            Entry::Occupied(_) => false,
            Entry::Vacant(entry) => !*entry.insert(false),
        }) {
            writes.push(change);
        }
    }
    writes.reverse();
    [deletions, writes]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn apply<'a>(changes: impl IntoIterator<Item = &'a Change<'a>>) -> BTreeMap<String, String> {
        let mut rows = BTreeMap::new();
        for Change { shape, values } in changes {
            let (key, value) = (format!("{} {:?}", shape.table, values[0]), &values[1]);
            match shape.action {
                Action::Delete => drop(rows.remove(&key)),
                Action::Update if !rows.contains_key(&key) => {}
                _ => drop(rows.insert(key, format!("{value:?}"))),
            }
        }
        rows
    }

    #[test]
    fn combined_statements_have_the_effect_of_the_changes() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..500 {
            let change = |value: usize| Change {
                shape: Rc::new(Shape {
                    action: [Action::Upsert, Action::Delete, Action::Update][random.usize(..7) / 3],
                    table: (random.usize(..9) / 8).to_string(),
                    children: Children::Included,
                    columns: vec!["k".to_owned(), "v".to_owned()],
                    key: vec![0],
                    binary: Vec::new(),
                }),
                values: [random.usize(..4), value]
                    .map(|n| Some(n.to_string().into()))
                    .into(),
            };
            let changes: Vec<_> = (0..20).map(change).collect();
            let combined = statements(&changes);
            assert_eq!(apply(combined.concat()), apply(&changes));
            for rows in combined {
                let keys: BTreeMap<_, _> = rows.iter().map(|row| (&row.values[0], ())).collect();
                assert!(keys.len() == rows.len() && rows.iter().all(|r| r.shape == rows[0].shape));
            }
        }
    }
}
