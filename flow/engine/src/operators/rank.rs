//! Top-N and deduplication. Entries `sort key, arrival` hold rows, and the cell holds the counts of arrivals and entries.
//! Without retractions only the top rows are kept, and a single one is kept in the cell.

use flow_model::{Kind, Row, Value, codec};
use flow_plan::Rank;

use super::scope::entry;
use super::sort::sort_key;
use super::{Logic, Result, Scope, windows};
use crate::state::decode;

pub(super) struct TopN {
    pub(super) rank: Rank,

    pub(super) retracts: bool,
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

    fn keep_best(&self, scope: &mut Scope, values: Vec<Value>) -> Result {
        let old = scope.cell()?;
        let order = old
            .as_ref()
            .map(|old| self.key(&values).cmp(&self.key(old)));
        if order.is_none_or(|order| order.is_lt() || (order.is_eq() && self.rank.latest_first)) {
            scope.set_cell(&values)?;
            scope.replace(
                old.map(|old| self.numbered(old, 0)),
                Some(self.numbered(values, 0)),
            );
        }
        Ok(())
    }

    /// Emits the new row `name` and those that it moves down, without the rows that they replace.
    fn announce_upserts(
        &self,
        scope: &mut Scope,
        name: &[u8],
        values: Vec<Value>,
        size: usize,
    ) -> Result {
        let top = scope
            .sorted
            .range(&scope.key, &[], &[])?
            .take(self.rank.limit)
            .enumerate();
        let mut new = Some(values);
        for (index, (_, stored)) in top.skip_while(|(_, (other, _))| *other < name) {
            scope.output.push(Row {
                kind: if index + 1 < size {
                    Kind::UpdateAfter
                } else {
                    Kind::Insert
                },
                values: self.numbered(new.take().unwrap_or_else(|| decode(stored)), index),
            });
        }
        Ok(())
    }

    /// Emits what the stored row `name` changes in the top rows by entering or leaving. `size` counts it.
    fn announce(&self, scope: &mut Scope, name: &[u8], row: Row, size: usize) -> Result {
        let adds = row.kind.adds();
        if !self.rank.numbered {
            let mut entries = scope.range(&[], &[])?;
            let outside = match size.checked_sub(self.rank.limit + 1) {
                None => None,
                Some(0) => entries.next_back().map(entry),
                Some(_) => entries.nth(self.rank.limit).map(entry),
            };
            drop(entries);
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
            return self.announce_upserts(scope, name, row.values, size);
        }
        let top = scope.range(&[], &[])?.take(self.rank.limit + 1).enumerate();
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
            return self.keep_best(scope, row.values);
        }
        let (arrivals, mut size) = scope.cell()?.map_or((0, 0), |counts| {
            (counts[0].as_int(), counts[1].as_int() as usize)
        });
        let mut name = self.key(&row.values);
        let mut leaving = None;
        if row.kind.adds() {
            codec::put_int(
                &mut name,
                if self.rank.latest_first {
                    -arrivals
                } else {
                    arrivals
                },
            );
            if !self.retracts && size >= self.rank.limit {
                leaving = scope
                    .range(&name, &[])?
                    .next_back()
                    .map(|(last, _)| last.into());
                if leaving.is_none() {
                    return Ok(());
                }
            }
            scope.put(&name, &row.values)?;
            size += 1;
        } else {
            let Some(found) = scope.find(&name, &row.values)? else {
                return Ok(());
            };
            (name, leaving) = (found.to_vec(), Some(found));
        }
        if self.rank.window.is_none() {
            self.announce(scope, &name, row, size)?;
        }
        if let Some(name) = leaving {
            scope.remove(&name)?;
            size -= 1;
        }
        if size == 0 {
            scope.clear()
        } else {
            scope.set_cell(&[(arrivals + 1).into(), (size as i64).into()])
        }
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
