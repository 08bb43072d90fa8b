//! Top-N and deduplication. Entries `sort key, arrival` hold rows, and the cell holds the counts of
//! arrivals and entries. Without retractions only the top rows are kept, and a single one is kept
//! in the cell. With a unique key, the index has `key, name of the entry`, and the cell ends with
//! the key's columns.
//!
//! For example, take the top two by descending price over an input with retractions. A key gets the
//! prices 5, 9 and 7. Its entries are then in the order 9, 7, 5, and its cell counts three arrivals
//! and three entries. If 9 is retracted, the stored 5 enters the result. Without retractions, the
//! operator drops the entry of 5 when 7 arrives.
//!
//! While updates are folded, the operator holds the single row, followed by whether the key has had
//! one. For more rows, it holds the first place that has changed, and the number of rows that the
//! key has had.

use std::cmp::Ordering;

use flow_model::{Kind, Row, Value, codec};
use flow_plan::{Identity, Rank};

use super::identity::superseded;
use super::scope::{Entry, entry};
use super::sort::{compare, sort_key, sort_key_of_encoded};
use super::{Logic, Result, Scope, windows};
use crate::event::row_bytes;
use crate::state::{Bytes, decode, decode_into};

/// The operator of top-N and deduplication.
pub(super) struct TopN {
    pub(super) rank: Rank,
    pub(super) retracts: bool,
    pub(super) identity: Option<Identity>,
    pub(super) folds: bool,
    /// The number of input columns.
    pub(super) width: usize,
}

/// The counts of a key.
struct Counts {
    arrivals: i64,
    size: usize,
}

/// The start of a row's names in the index.
fn index_prefix(key: &[usize], values: &[Value]) -> Vec<u8> {
    let mut prefix = Vec::with_capacity(64);
    for column in key {
        codec::put(&mut prefix, &values[*column]);
    }
    prefix
}

fn index_name(key: &[usize], values: &[Value], name: &[u8]) -> Vec<u8> {
    let mut full = index_prefix(key, values);
    full.extend_from_slice(name);
    full
}

impl TopN {
    fn numbered(&self, mut values: Vec<Value>, index: usize) -> Vec<Value> {
        values.reserve_exact(1);
        values.push(self.rank.numbered.then_some(index as i64 + 1).into());
        values
    }

    fn key(&self, values: &[Value]) -> Vec<u8> {
        sort_key(Vec::with_capacity(48), &self.rank.order, values)
    }

    fn stored_key(&self, row: &[u8]) -> Vec<u8> {
        sort_key_of_encoded(Vec::with_capacity(48), &self.rank.order, row)
    }

    /// Whether a new row goes before the one with this sort key.
    fn beats(&self, values: &[Value], old_key: &[u8]) -> bool {
        self.wins(self.key(values)[..].cmp(old_key))
    }

    /// `order` is that of a new row and an older one.
    fn wins(&self, order: Ordering) -> bool {
        order.is_lt() || (order.is_eq() && self.rank.latest_first)
    }

    fn keep_best(&self, scope: &mut Scope, values: Vec<Value>) -> Result {
        let old = match scope.cells.get(&scope.key)? {
            Some(old) if !self.beats(&values, &self.stored_key(old)) => return Ok(()),
            Some(old) if scope.update_before => Some(self.numbered(decode(old), 0)),
            // It is not emitted.
            old => old.map(|_| Vec::new()),
        };
        scope.set_cell(&values)?;
        scope.replace(old, Some(self.numbered(values, 0)));
        Ok(())
    }

    fn hold_best(&self, scope: &mut Scope, mut values: Vec<Value>) -> Result {
        let (place, mut best) = scope.held.take(&scope.key);
        let (wins, existed) = match best.last() {
            Some(existed) => (
                self.wins(compare(&self.rank.order, &values, &best)),
                existed.is_true(),
            ),
            None => match scope.cells.get(&scope.key)? {
                Some(old) => (self.beats(&values, &self.stored_key(old)), true),
                None => (true, false),
            },
        };
        if wins {
            values.reserve_exact(1);
            values.push(existed.into());
            scope.held.bytes = scope.held.bytes + row_bytes(&values) - row_bytes(&best);
            std::mem::swap(&mut best, &mut values);
        }
        Value::clear(&mut values);
        scope.held.put(place, best);
        Ok(())
    }

    /// Emits the rows from the place `first` on, without those that they replace. `old_size` places
    /// were taken.
    fn announce_upserts(&self, scope: &mut Scope, first: usize, old_size: usize) -> Result {
        let top = (scope.sorted).leading(&scope.key, [&[], &[]], self.rank.limit)?;
        for (index, (_, stored)) in top.enumerate().skip(first) {
            let mut values = Vec::with_capacity(self.width + 1);
            decode_into(&mut values, stored);
            scope.output.push(Row {
                kind: if index < old_size {
                    Kind::UpdateAfter
                } else {
                    Kind::Insert
                },
                values: self.numbered(values, index),
            });
        }
        Ok(())
    }

    /// Notes that a row has entered at the place `first`. `size` counts it.
    fn hold_top(&self, scope: &mut Scope, row: &[Value], first: usize, size: usize) {
        let (place, mut change) = scope.held.take(&scope.key);
        if change.is_empty() {
            change = vec![Value::Int(size as i64 - 1); 2];
        }
        let earlier = change[0].as_int() as usize;
        change[0] = Value::Int(first.min(earlier) as i64);
        scope.held.bytes += (1 + earlier.saturating_sub(first)) * row_bytes(row);
        scope.held.put(place, change);
    }

    /// Emits what the stored row `name` changes in the top rows by entering or leaving. `size`
    /// counts it.
    fn announce(&self, scope: &mut Scope, name: &[u8], row: Row, size: usize) -> Result {
        let adds = row.kind.adds();
        if !self.rank.numbered {
            let outside = match size.checked_sub(self.rank.limit + 1) {
                None => None,
                Some(0) => scope.last(&[], &[])?,
                Some(_) => {
                    let mut top = scope.leading([&[], &[]], self.rank.limit + 1)?;
                    top.nth(self.rank.limit).map(entry)
                }
            };
            if outside
                .as_ref()
                .is_none_or(|(outside, _)| name < &**outside)
            {
                let (with, without) = (
                    Some(self.numbered(row.values, 0)),
                    outside.map(|(_, values)| self.numbered(values, 0)),
                );
                let (old, new) = if adds {
                    (without, with)
                } else {
                    (with, without)
                };
                scope.replace(old, None);
                scope.replace(None, new);
            }
            return Ok(());
        }
        if adds && !scope.update_before {
            let top = scope.leading([&[], &[]], self.rank.limit)?;
            let first = top.take_while(|(other, _)| *other < name).count();
            if self.folds {
                self.hold_top(scope, &row.values, first, size);
                return Ok(());
            }
            return self.announce_upserts(scope, first, size - 1);
        }
        let top = scope.leading([&[], &[]], self.rank.limit + 1)?.enumerate();
        let moved: Vec<_> = top
            .skip_while(|(_, (other, _))| *other < name)
            .map(|(index, (_, value))| (index, decode(value)))
            .collect();
        let mut moved = moved.into_iter().peekable();
        while let Some((index, with)) = moved.next_if(|(index, _)| *index < self.rank.limit) {
            let (with, without) = (
                Some(self.numbered(with, index)),
                moved
                    .peek()
                    .map(|(_, next)| self.numbered(next.clone(), index)),
            );
            if adds {
                scope.replace(without, with)
            } else {
                scope.replace(with, without)
            }
        }
        Ok(())
    }

    /// The columns by which rows are indexed.
    fn unique_key(&self) -> Option<&[usize]> {
        let identity = self
            .identity
            .as_ref()
            .filter(|identity| identity.is_unique)?;
        Some(&identity.columns)
    }

    /// Reads the cell. Builds the index if the entries were stored without it, as in job format 1.
    fn open(&self, scope: &mut Scope) -> Result<Counts> {
        let Some(cell) = scope.cell()? else {
            return Ok(Counts {
                arrivals: 0,
                size: 0,
            });
        };
        if let Some(key) = self.unique_key()
            && !cell[2..].iter().cloned().eq(self.index_marker())
        {
            scope.index.take(&scope.key, &[], &[], |_, _| ())?;
            for (name, values) in scope.sorted.range(&scope.key, &[], &[])? {
                scope
                    .index
                    .put(&scope.key, &index_name(key, &decode(values), name), &[])?;
            }
        }
        Ok(Counts {
            arrivals: cell[0].as_int(),
            size: cell[1].as_int() as usize,
        })
    }

    /// The number of indexed columns and then those, or nothing without an index.
    fn index_marker(&self) -> impl Iterator<Item = Value> {
        let key = self.unique_key().into_iter();
        key.flat_map(|key| std::iter::once(key.len()).chain(key.iter().copied()))
            .map(|number| (number as i64).into())
    }

    fn superseded(&self, scope: &mut Scope, row: &Row) -> Result<Vec<Entry>> {
        let Some(key) = self.unique_key() else {
            if row.kind.adds() {
                return Ok(Vec::new());
            }
            let lists = [&[][..], &self.key(&row.values)];
            return superseded(scope, self.identity.as_ref(), lists, row);
        };
        let prefix = index_prefix(key, &row.values);
        let names = scope.index.range(&scope.key, &prefix, &prefix)?;
        let names: Vec<_> = names
            .map(|(full, _)| Bytes::from_slice(&full[prefix.len()..]))
            .collect();
        let stored = |name: Bytes| {
            let values = scope.get(&name)?.expect("the index names stored entries");
            Ok((name, values))
        };
        names.into_iter().map(stored).collect()
    }

    fn add(&self, scope: &mut Scope, counts: &mut Counts, row: Row) -> Result {
        let mut name = self.key(&row.values);
        let arrival = if self.rank.latest_first {
            -counts.arrivals
        } else {
            counts.arrivals
        };
        codec::put_int(&mut name, arrival);

        // Without retractions, a row that leaves the top never returns.
        let mut leaving = None;
        if !self.retracts && counts.size >= self.rank.limit {
            let Some((last, _)) = scope.range(&name, &[])?.next_back() else {
                return Ok(());
            };
            leaving = Some(Bytes::from_slice(last));
        }

        scope.put(&name, &row.values)?;
        if let Some(key) = self.unique_key() {
            scope
                .index
                .put(&scope.key, &index_name(key, &row.values, &name), &[])?;
        }
        (counts.arrivals, counts.size) = (counts.arrivals + 1, counts.size + 1);
        if self.rank.window.is_none() {
            self.announce(scope, &name, row, counts.size)?;
        }
        if let Some(last) = leaving {
            scope.remove(&last)?;
            counts.size -= 1;
        }
        Ok(())
    }

    fn retract(&self, scope: &mut Scope, counts: &mut Counts, (name, values): Entry) -> Result {
        if let Some(key) = self.unique_key() {
            scope
                .index
                .remove(&scope.key, &index_name(key, &values, &name))?;
        }
        if self.rank.window.is_none() {
            let row = Row {
                kind: Kind::Delete,
                values,
            };
            self.announce(scope, &name, row, counts.size)?;
        }
        counts.size -= 1;
        scope.remove(&name)
    }
}

impl Logic for TopN {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        if let Some(window) = self.rank.window {
            let deadline = windows::deadline(window, &row.values, scope.zone);
            if scope.drops_late(window.clock, deadline) {
                return Ok(());
            }
            scope.set_timer(window.clock, deadline);
        } else if self.rank.limit == 1 && !self.retracts {
            return if self.folds {
                self.hold_best(scope, row.values)
            } else {
                self.keep_best(scope, row.values)
            };
        }

        let mut counts = self.open(scope)?;
        let (before, stored) = (
            (counts.arrivals, counts.size),
            self.superseded(scope, &row)?,
        );
        let is_repeated =
            row.kind.adds() && matches!(&stored[..], [(_, only)] if *only == row.values);
        if !is_repeated {
            for entry in stored {
                self.retract(scope, &mut counts, entry)?;
            }
            if row.kind.adds() {
                self.add(scope, &mut counts, row)?;
            }
        }

        if counts.size == 0 {
            scope.clear()
        } else if before == (counts.arrivals, counts.size) && !self.retracts {
            Ok(())
        } else {
            let counts = [counts.arrivals.into(), (counts.size as i64).into()];
            scope.set_cell(&Vec::from_iter(
                counts.into_iter().chain(self.index_marker()),
            ))
        }
    }

    fn settle(&self, scope: &mut Scope, mut held: Vec<Value>) -> Result {
        if self.rank.limit > 1 {
            let [first, old_size] = [0, 1].map(|at| held[at].as_int() as usize);
            return self.announce_upserts(scope, first, old_size);
        }
        let old = held.pop().filter(Value::is_true).map(|_| Vec::new());
        scope.set_cell(&held)?;
        scope.replace(old, Some(self.numbered(held, 0)));
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, _: i64) -> Result {
        for (index, (_, values)) in scope
            .take(&[], &[])?
            .into_iter()
            .take(self.rank.limit)
            .enumerate()
        {
            scope.emit(Kind::Insert, self.numbered(values, index));
        }
        scope.clear()
    }
}
