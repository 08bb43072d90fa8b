//! `OVER` and top-N in a view. Entries `ROWS, sort key, row, number` each hold a [`Stored`] row. The
//! row is not in the name if none is ever retracted. The cell exists once a partition has results.
//!
//! A change only leaves a task at its place. At the end of the commit, each task computes the rows
//! from there on, until the accumulators are what they were before. Peers share the result of the
//! last of them, so their results are published by further tasks, after all are computed.

use std::collections::VecDeque;

use flow_model::{DataType, Kind, Row, Value, codec};
use flow_plan::{Aggregate, Frame, Rank, Reducer, SortKey, SortedOver};

use super::STEP_ROWS;
use crate::operators::sort::sort_key;
use crate::operators::{Accumulators, Logic, Result, Scope, Turn};
use crate::state::{Bytes, concat, decode, decode_int, ints};

const ROWS: i64 = -1;
/// A task is one of these, followed by the name at which it starts.
const COMPUTE: u8 = 0;
const PUBLISH: u8 = 1;
/// A task that has visited this many rows loads those of its whole step.
const READ_AHEAD_AFTER: usize = 4;

/// The operator of a view's `OVER` or top-N.
pub(super) struct Ordered {
    order: Vec<SortKey>,
    frame: Frame,
    accumulators: Accumulators,
    /// Rows with a higher result have neither that nor accumulators.
    limit: Option<i64>,
    shows_result: bool,
    retracts: bool,
    /// Whether the names are in reverse order, in which `LEAD` is `LAG`.
    is_reversed: bool,
    list: Vec<u8>,
}

/// A row of a partition. Its entry has the row, and then the two encoded parts.
struct Stored {
    name: Bytes,
    values: Vec<Value>,
    /// The encoded accumulators after the row, or NULL.
    state: Value,
    /// The encoded result that was emitted for it, or NULL.
    emitted: Value,
}

fn encoded(values: Option<&[Value]>) -> Value {
    values.map_or(Value::Null, |it| Value::Bytes(codec::to_bytes(it).into()))
}

impl Stored {
    fn of((name, value): (&[u8], &[u8])) -> Self {
        let mut values = decode(value);
        let [emitted, state] = [(); 2].map(|()| values.pop().unwrap_or_default());
        Self {
            name: Bytes::from_slice(name),
            values,
            state,
            emitted,
        }
    }

    fn accumulators(&self) -> Option<Vec<Value>> {
        (!self.state.is_null()).then(|| decode(self.state.as_bytes()))
    }

    /// Replaces the emitted result. Returns whether it differs.
    fn show(&mut self, scope: &mut Scope, result: Value) -> bool {
        if self.emitted == result {
            return false;
        }
        for (kind, result) in [(Kind::Delete, &self.emitted), (Kind::Insert, &result)] {
            if !result.is_null() {
                scope.emit(
                    kind,
                    [&self.values[..], &decode(result.as_bytes())].concat(),
                );
            }
        }
        self.emitted = result;
        true
    }

    fn save(mut self, scope: &mut Scope) -> Result {
        self.values.extend([self.state, self.emitted]);
        scope.put(&self.name, &self.values)
    }
}

fn postpone(scope: &mut Scope, task: u8, name: &[u8]) {
    scope.postpone(Turn::Later, &concat(&[&[task], name]), 1);
}

impl Ordered {
    /// Returns `None` for a function whose accumulators grow with the partition.
    pub(super) fn over(over: &SortedOver, limit: Option<i64>, retracts: bool) -> Option<Self> {
        let slides = matches!(over.frame, Frame::Rows(Some(_)));
        let accumulators =
            Accumulators::new(vec![over.call.clone()], slides, &|_| None).exact(true);
        let is_reversed = over.call.reducer == Reducer::Lead;
        let order = over.order.iter().map(|key| SortKey {
            column: key.column,
            descending: key.descending != is_reversed,
            nulls_first: key.nulls_first != is_reversed,
        });
        (slides || !accumulators.has_entries()).then(|| Self {
            order: order.collect(),
            frame: over.frame,
            accumulators,
            limit,
            shows_result: true,
            retracts,
            is_reversed,
            list: ints(&[ROWS]),
        })
    }

    pub(super) fn top(rank: &Rank) -> Option<Self> {
        let numbers = SortedOver {
            order: rank.order.clone(),
            frame: Frame::Rows(None),
            call: Aggregate::new(Reducer::Count, Vec::new(), DataType::BigInt),
            is_batch: false,
        };
        Some(Self {
            shows_result: rank.numbered,
            ..Self::over(&numbers, i64::try_from(rank.limit).ok(), true)?
        })
    }

    /// Returns the name of the last of the rows that tie with this one, or of a further one.
    fn name_of(&self, scope: &mut Scope, row: &Row) -> Result<Vec<u8>> {
        let mut name = sort_key(self.list.clone(), &self.order, &row.values);
        let (mask, step) = if self.is_reversed { (0xff, -1) } else { (0, 1) };
        if self.retracts {
            name.extend(codec::to_bytes(&row.values).iter().map(|byte| byte ^ mask));
        }
        // The numbers have no gaps, and the store finds an absent name much faster than a range.
        let (sorted, key) = (&mut scope.sorted, &scope.key);
        let last = match sorted.get(key, &concat(&[&name, &ints(&[0])]))?.is_some() {
            false => None,
            true if self.is_reversed => sorted.first(key, &name, &name)?,
            true => sorted.last(key, &name, &name)?,
        };
        let last = last.map(|(last, _)| decode_int(&last[name.len()..]));
        let number = last.map_or(0, |last| last + step * i64::from(row.kind.adds()));
        codec::put_int(&mut name, number);
        Ok(name)
    }

    fn before(&self, scope: &mut Scope, name: &[u8]) -> Result<Option<Stored>> {
        Ok(scope
            .sorted
            .last_below(&scope.key, &self.list, name)?
            .map(Stored::of))
    }

    /// Returns the first row from `name` on, for a task that has `visited` so many.
    fn at(&self, scope: &mut Scope, name: &[u8], visited: usize) -> Result<Option<Stored>> {
        let count = if visited == READ_AHEAD_AFTER {
            STEP_ROWS
        } else {
            1
        };
        Ok(scope
            .leading([name, &self.list], count)?
            .next()
            .map(Stored::of))
    }

    /// Returns the start of the names of a row and its peers.
    fn peers(&self, row: &Stored) -> Bytes {
        match self.frame {
            Frame::Rows(_) => row.name.clone(),
            Frame::Range(_) => sort_key(self.list.clone(), &self.order, &row.values).into(),
            Frame::Whole => Bytes::from_slice(&self.list),
        }
    }

    /// Returns the encoded result. Beyond the limit it is NULL, and the accumulators end.
    fn result(&self, scope: &mut Scope, state: &mut Option<Vec<Value>>) -> Result<Value> {
        let Some(accumulators) = state else {
            return Ok(Value::Null);
        };
        let mut result = self.accumulators.results(scope, accumulators, Vec::new())?;
        if self.limit.is_some_and(|limit| result[0].as_int() > limit) {
            *state = None;
            return Ok(Value::Null);
        } else if !self.shows_result {
            result[0] = Value::Null;
        }
        Ok(encoded(Some(&result)))
    }

    /// Computes frames that start with the partition.
    fn compute(&self, scope: &mut Scope, from: &[u8]) -> Result {
        let (previous, mut next) = (self.before(scope, from)?, self.at(scope, from, 0)?);
        let empty = || Some(self.accumulators.empty());
        let mut state = previous.as_ref().map_or_else(empty, Stored::accumulators);
        let mut group = previous.map(|row| self.peers(&row));
        let ends = |group: &[u8], next: &Option<Stored>| {
            next.as_ref().is_none_or(|it| !it.name.starts_with(group))
        };
        // The last of some peers may have been retracted.
        if let Some(group) = group
            .as_ref()
            .filter(|it| from.starts_with(it) && ends(it, &next))
        {
            postpone(scope, PUBLISH, group);
        }

        let (mut visited, mut follows_new_row) = (0, false);
        while let Some(mut row) = next {
            if visited == STEP_ROWS {
                postpone(scope, COMPUTE, &row.name);
                break;
            }
            visited += 1;
            next = self.at(scope, &concat(&[&row.name, &[0]]), visited)?;
            if let Some(state) = &mut state {
                self.accumulators.apply(scope, state, &row.values, 1)?;
                self.accumulators.forget_position(state);
            }
            let peers = self.peers(&row);
            let (is_first, is_last) = (group.as_ref() != Some(&peers), ends(&peers, &next));
            let (is_new, mut has_changed) = (row.emitted.is_null(), false);
            if is_first && is_last {
                let result = self.result(scope, &mut state)?;
                has_changed = row.show(scope, result);
            } else {
                if is_new && (is_first || !follows_new_row) {
                    postpone(scope, PUBLISH, &row.name);
                }
                if is_last {
                    postpone(scope, PUBLISH, &peers);
                }
            }
            (group, follows_new_row) = (Some(peers), is_new);

            let after = encoded(state.as_deref());
            if has_changed || row.state != after {
                row.state = after;
                row.save(scope)?;
            } else if &row.name[..] > from {
                break;
            }
        }
        Ok(())
    }

    /// Gives peers the result of the last of them, up to the first that has it already.
    fn publish(&self, scope: &mut Scope, from: &[u8]) -> Result {
        let mut next = self.at(scope, from, 0)?;
        let Some(peers) = next.as_ref().map(|row| self.peers(row)) else {
            return Ok(());
        };
        let last = scope
            .sorted
            .last(&scope.key, &peers, &peers)?
            .map(Stored::of);
        let result = self.result(scope, &mut last.and_then(|it| it.accumulators()))?;
        let mut visited = 0;
        while let Some(mut row) = next.filter(|it| it.name.starts_with(&peers)) {
            if visited == STEP_ROWS {
                postpone(scope, PUBLISH, &row.name);
                break;
            }
            visited += 1;
            next = self.at(scope, &concat(&[&row.name, &[0]]), visited)?;
            if row.show(scope, result.clone()) {
                row.save(scope)?;
            } else if &row.name[..] > from {
                break;
            }
        }
        Ok(())
    }

    /// Computes frames of a row and those `preceding` it. Their accumulators are not stored.
    fn slide(&self, scope: &mut Scope, from: &[u8], preceding: usize) -> Result {
        let (mut frame, mut name) = (VecDeque::new(), Bytes::from_slice(from));
        while frame.len() < preceding
            && let Some(row) = self.before(scope, &name)?
        {
            frame.push_front(row.values);
            name = row.name;
        }
        let mut state = self.accumulators.empty();
        for values in &frame {
            self.accumulators.apply(scope, &mut state, values, 1)?;
        }

        let (mut next, mut visited) = (self.at(scope, from, 0)?, 0);
        while let Some(mut row) = next.filter(|it| visited <= preceding || it.emitted.is_null()) {
            if visited == preceding.saturating_add(STEP_ROWS) {
                postpone(scope, COMPUTE, &row.name);
                break;
            }
            visited += 1;
            next = self.at(scope, &concat(&[&row.name, &[0]]), visited)?;
            self.accumulators.apply(scope, &mut state, &row.values, 1)?;
            let result = self.accumulators.results(scope, &state, Vec::new())?;
            frame.push_back(row.values.clone());
            if frame.len() > preceding
                && let Some(leaving) = frame.pop_front()
            {
                self.accumulators.apply(scope, &mut state, &leaving, -1)?;
            }
            if row.show(scope, encoded(Some(&result))) {
                row.save(scope)?;
            }
        }
        Accumulators::discard(scope)
    }
}

impl Logic for Ordered {
    fn on_row(&self, scope: &mut Scope, _: usize, mut row: Row) -> Result {
        let name = self.name_of(scope, &row)?;
        if row.kind.adds() {
            row.values.extend([Value::Null, Value::Null]);
            scope.put(&name, &row.values)?;
        } else if let Some(value) = scope.sorted.get(&scope.key, &name)? {
            let mut stored = Stored::of((&name, value));
            stored.show(scope, Value::Null);
            scope.remove(&name)?;
        }
        // One task computes all rows of a new partition.
        let is_new = scope.cells.get(&scope.key)?.is_none();
        postpone(scope, COMPUTE, if is_new { &self.list } else { &name });
        Ok(())
    }

    fn resume(&self, scope: &mut Scope, task: &[u8], _: i64) -> Result {
        let from = &task[1..];
        let has_rows = scope.leading([&self.list, &self.list], 1)?.count() > 0;
        if !has_rows || from == self.list {
            scope
                .cells
                .set(&scope.key, has_rows.then_some(&[Value::Null]))?;
        }
        match (task[0], self.frame) {
            (PUBLISH, _) => self.publish(scope, from),
            (_, Frame::Rows(Some(preceding))) => self.slide(scope, from, preceding as usize),
            _ => self.compute(scope, from),
        }
    }
}
