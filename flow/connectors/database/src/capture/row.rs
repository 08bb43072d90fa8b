//! Typed rows, which are the same whether they come from a query or from the log.

use std::sync::Arc;

use flow_model::{Value, Zone};
use serde::{Deserialize, Serialize};

/// The schema, which MySQL calls a database, and the table.
pub type Names = [String; 2];

/// What the values of a column mean. One that does not fit its kind, such as an infinite date, is
/// the database's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `Bool`, `Int`, `Double`, `String` or `Bytes`, with no further meaning.
    Plain,
    /// `Double`, of 32 bits.
    Float,
    /// `Decimal` with this scale.
    Decimal(u8),
    /// `Int`: days since 1970.
    Date,
    /// `Int`: microseconds, which may be negative or exceed a day. It has this precision.
    Time(u8),
    /// `Timestamp`: a local date and time with this precision.
    DateTime(u8),
    /// `Timestamp`: an instant.
    Instant,
    /// `String`: labels with commas between them.
    Set,
}

/// A column of a database table.
pub struct Column {
    /// Its name.
    pub name: String,
    /// What its values mean.
    pub kind: Kind,
}

/// Describes the rows of a table between two changes of its definition.
pub struct Layout {
    /// The table.
    pub names: Names,
    /// One for each value of a row; none if it was not asked for or the table lacks it.
    pub columns: Vec<Option<Column>>,
    /// The values that belong to the table's key, for a consumer of all columns.
    pub key: Vec<usize>,
    /// The zone in which the server shows instants, if that is known.
    pub zone: Option<Zone>,
}

/// A column of a key, in a form that loses nothing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyPart {
    /// Sorts as it does in the database.
    Signed(i64),
    /// An unsigned integer, which sorts by its value.
    Unsigned(u64),
    /// A value whose order only the database knows.
    Text(String),
}

pub(crate) type Key = Vec<KeyPart>;

/// The columns and the values of a foreign key that deletes a row with its parent, as in `shop=7`.
pub(crate) type Parent = String;

/// A row at one moment.
#[derive(Clone)]
pub struct Image {
    /// The values, in the order of [`Layout::columns`].
    pub values: Vec<Value>,
    /// The indexes of the values that are NULL because the log lacks them.
    pub unknown: Vec<usize>,
    /// The row's key; empty once the table's snapshot is complete.
    pub(crate) key: Key,
    /// The rows whose deletion cascades to this one.
    pub(crate) parents: Vec<Parent>,
    /// The definition of its table, for a consumer of all columns.
    pub(crate) definition: Option<Arc<flow_connector_api::source_host::CapturedTable>>,
}

impl Image {
    pub(crate) fn new(values: Vec<Value>) -> Self {
        Self {
            values,
            unknown: Vec::new(),
            key: Key::new(),
            parents: Vec::new(),
            definition: None,
        }
    }

    /// Takes the values that an update did not change from the row before it.
    pub(crate) fn fill_from(&mut self, old: &[Value]) {
        for at in self.unknown.drain(..) {
            self.values[at] = old[at].clone();
        }
    }

    /// An estimate of its memory.
    pub(crate) fn bytes(&self) -> usize {
        let values = self.values.iter().map(|value| match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        });
        size_of::<Change>() + size_of_val(&self.values[..]) + values.sum::<usize>()
    }
}

/// Where a change is from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The row was there when its table was read.
    Snapshot,
    /// The log, with the time of the change in milliseconds since 1970.
    Log(i64),
}

/// An insert, update or delete.
#[derive(Clone)]
pub struct Change {
    /// Its table.
    pub layout: Arc<Layout>,
    /// The old row, or `None` for an insert.
    pub before: Option<Image>,
    /// The new row, or `None` for a delete.
    pub after: Option<Image>,
    /// Where it is from.
    pub origin: Origin,
}

impl Change {
    pub(crate) fn of_snapshot(layout: &Arc<Layout>, row: Image) -> Self {
        Self {
            layout: Arc::clone(layout),
            before: None,
            after: Some(row),
            origin: Origin::Snapshot,
        }
    }

    pub(crate) fn images(&self) -> impl Iterator<Item = &Image> {
        self.before.iter().chain(&self.after)
    }

    /// Whether it is an update of one of these values.
    pub fn updates_any(&self, columns: &[usize]) -> bool {
        let (Some(before), Some(after)) = (&self.before, &self.after) else {
            return false;
        };
        columns
            .iter()
            .any(|at| before.values[*at] != after.values[*at])
    }
}
