//! Finds the rows with an identity in a list of entries, without reading all of a long one.
//!
//! A list gets an index once a search has read many of its entries. The index then has
//! `list, COLUMNS`, which holds the indexed columns, and
//! `list, ROWS, those columns of a row, its name`.

use flow_model::{Value, codec};
use flow_plan::Identity;

use super::identity::is_same;
use super::{Result, Scope};
use crate::state::{Bytes, concat, decode, ints};

const COLUMNS: i64 = 0;
const ROWS: i64 = 1;
/// Searching this many entries costs less than keeping an index of them.
const UNINDEXED_MAX: usize = 32;

/// Where an entry has its row.
#[derive(Clone, Copy)]
pub(super) enum RowIn {
    /// The row is in the entry's name, after the number of the list.
    Name,
    Value,
}

/// The entries whose names start with a number. It must be told of each one that is added or
/// removed.
#[derive(Clone, Copy)]
pub(super) struct RowIndex {
    pub(super) list: i64,
    pub(super) row_in: RowIn,
}

impl RowIndex {
    /// The indexed columns. An upgrade of the job can leave them different from its identity.
    fn columns(self, scope: &mut Scope) -> Result<Option<Vec<usize>>> {
        if scope.index.is_unused() {
            return Ok(None);
        }
        let stored = scope.index.get(&scope.key, &ints(&[self.list, COLUMNS]))?;
        Ok(stored.map(|it| decode(it).iter().map(|at| at.as_int() as usize).collect()))
    }

    fn prefix(self, columns: &[usize], values: &[Value]) -> Vec<u8> {
        let mut prefix = ints(&[self.list, ROWS]);
        for column in columns {
            codec::put(&mut prefix, &values[*column]);
        }
        prefix
    }

    fn row(self, name: &[u8], value: &[u8]) -> Vec<Value> {
        match self.row_in {
            RowIn::Name => decode(&name[ints(&[self.list]).len()..]),
            RowIn::Value => decode(value),
        }
    }

    pub(super) fn add(self, scope: &mut Scope, name: &[u8], values: &[Value]) -> Result {
        let Some(columns) = self.columns(scope)? else {
            return Ok(());
        };
        let name = concat(&[&self.prefix(&columns, values), name]);
        scope.index.put(&scope.key, &name, &[])
    }

    pub(super) fn remove(self, scope: &mut Scope, name: &[u8], values: &[Value]) -> Result {
        let Some(columns) = self.columns(scope)? else {
            return Ok(());
        };
        let name = concat(&[&self.prefix(&columns, values), name]);
        scope.index.remove(&scope.key, &name)?;

        let rows = ints(&[self.list, ROWS]);
        if scope.index.first(&scope.key, &rows, &rows)?.is_none() {
            scope
                .index
                .remove(&scope.key, &ints(&[self.list, COLUMNS]))?;
        }
        Ok(())
    }

    fn build(self, scope: &mut Scope, columns: &[usize]) -> Result {
        let list = ints(&[self.list]);
        scope.index.take(&scope.key, &list, &list, |_, _| ())?;
        for (name, value) in scope.sorted.range(&scope.key, &list, &list)? {
            let name = concat(&[&self.prefix(columns, &self.row(name, value)), name]);
            scope.index.put(&scope.key, &name, &[])?;
        }
        let columns = ints(&Vec::from_iter(columns.iter().map(|at| *at as i64)));
        (scope.index).put(&scope.key, &ints(&[self.list, COLUMNS]), &columns)
    }

    /// The names and rows of the entries that stand for the same row as `values`, in their order.
    /// All of those names start with `within`.
    pub(super) fn find(
        self,
        scope: &mut Scope,
        identity: &Identity,
        within: &[u8],
        values: &[Value],
    ) -> Result<Vec<(Bytes, Vec<Value>)>> {
        let mut found = Vec::new();
        let mut visit = |name: &[u8], value: &[u8]| {
            let stored = self.row(name, value);
            if is_same(identity, &stored, values) {
                found.push((Bytes::from_slice(name), stored));
            }
        };
        if self.columns(scope)?.as_ref() == Some(&identity.columns) {
            let prefix = self.prefix(&identity.columns, values);
            for (indexed, _) in scope.index.range(&scope.key, &prefix, &prefix)? {
                let name = &indexed[prefix.len()..];
                let value = scope.sorted.get(&scope.key, name)?;
                visit(name, value.expect("the index names stored entries"));
            }
            return Ok(found);
        }

        let mut count = 0;
        for (name, value) in scope.range(within, within)? {
            visit(name, value);
            count += 1;
        }
        if count > UNINDEXED_MAX + found.len() {
            self.build(scope, &identity.columns)?;
        }
        Ok(found)
    }
}
