//! Notices when a field that is text only because the sample had no value for it turns out to hold
//! numbers. Those have another order, so the query starts over, or fails if it has returned rows that depend on it.

use std::sync::{Arc, Mutex};

use flow_model::{DataType, Field, Value};
use flow_runtime::catalog::lock;
use flow_runtime::catalog::sample::{Sample, UntypedField};
use flow_state::Result;
use thalweg_client::Fetched;

/// Such fields in a table that one query reads.
#[derive(Default)]
pub(super) struct Untyped {
    sample: Arc<Mutex<Sample>>,
    fields: Vec<UntypedField>,
    /// Those for which the query has not met a value yet.
    unmet: Mutex<Vec<UntypedField>>,
    /// Whether the columns are those within `after` in the sample's change events.
    is_in_events: bool,
}

/// Whether a value has anything but NULLs at the path, in any element of the arrays on the way.
fn has_value(value: &Value, data_type: &DataType, path: &[usize]) -> bool {
    match (value, data_type, path) {
        (Value::List(items), DataType::Array(element), _) => {
            items.iter().any(|it| has_value(it, element, path))
        }
        (Value::List(members), DataType::Row(fields), [at, rest @ ..]) => {
            has_value(&members[*at], &fields[*at].data_type, rest)
        }
        _ => !value.is_null(),
    }
}

/// Whether the field at the path has numbers.
fn is_number(data_type: &DataType, path: &[usize]) -> bool {
    match (data_type, path) {
        (DataType::Array(element), _) => is_number(element, path),
        (DataType::Row(fields), [at, rest @ ..]) => {
            (fields.get(*at)).is_some_and(|it| is_number(&it.data_type, rest))
        }
        _ => matches!(data_type, DataType::BigInt | DataType::Double),
    }
}

impl Untyped {
    pub(super) fn new(
        sample: &Arc<Mutex<Sample>>,
        fields: Vec<UntypedField>,
        is_in_events: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            sample: Arc::clone(sample),
            unmet: Mutex::new(fields.clone()),
            fields,
            is_in_events,
        })
    }

    /// Returns the names of those that have numbers. Any query may have found them.
    pub(super) fn retyped(&self, columns: &[Field]) -> Vec<String> {
        if self.fields.is_empty() {
            return Vec::new();
        }
        let guess = lock(&self.sample).guess();
        let current = &guess.fields;
        let row = match current.iter().find(|it| it.name == "after") {
            Some(after) if self.is_in_events => after.data_type.clone(),
            _ => DataType::Row(current[..].into()),
        };
        let numbers = self.fields.iter().filter(|it| {
            is_number(&row, &it.path)
                || (!self.is_in_events && it.path.len() == 1 && guess.is_mixed(it.path[0]))
        });
        let name = |it: &UntypedField| {
            let column = &columns[it.path[0]].name;
            // The column of a field such as `_offset` has another name.
            match it.name.starts_with(column) {
                true => it.name.clone(),
                false => column.clone(),
            }
        };
        numbers.map(name).collect()
    }

    /// Whether the column is or contains such a field.
    pub(super) fn is_in(&self, column: usize) -> bool {
        lock(&self.unmet).iter().any(|it| it.path[0] == column)
    }

    /// Adds a chunk to the topic's sample.
    pub(super) fn learn_all(&self, chunk: &Fetched) -> Result<()> {
        lock(&self.sample).learn(chunk)
    }

    /// Adds a chunk to the topic's sample if its rows have the first value of one of the fields.
    pub(super) fn learn<'a>(
        &self,
        chunk: &Fetched,
        rows: impl Iterator<Item = &'a [Value]> + Clone,
        fields: &[Field],
    ) -> Result<()> {
        let is_met = |it: &&UntypedField| {
            let (at, rest) = (it.path[0], &it.path[1..]);
            (rows.clone()).any(|row| has_value(&row[at], &fields[at].data_type, rest))
        };
        let met = Vec::from_iter(lock(&self.unmet).iter().filter(is_met).cloned());
        if !met.is_empty() {
            lock(&self.sample).learn(chunk)?;
            lock(&self.unmet).retain(|it| !met.contains(it));
        }
        Ok(())
    }
}
