//! `OVER` in any order. Entries `ROWS, sort key, number` hold the partition's rows, and
//! `RESULTS, sort key, number` what was emitted for each. In the index, `STATES, sort key, number`
//! may hold the accumulators after a row.
//!
//! A change computes the rows from its place on, until the accumulators are what they were before
//! it. The ranks that a top-N drops all have the same accumulators, so that it ends at the first of
//! those.

use std::collections::{BTreeSet, VecDeque};

use flow_model::{DataType, Kind, Row, Value, codec};
use flow_plan::{Attribute, Clock, Frame, Identity, Reducer, SortedOver};

use super::accumulators::UserFunctions;
use super::row_index::{RowIn, RowIndex};
use super::scope::{Entry, entry};
use super::sort::sort_key;
use super::{Accumulators, Logic, Result, Scope};
use crate::state::{Bytes, concat, decode, ints};

const ROWS: i64 = -1;
const RESULTS: i64 = -2;
const STATES: i64 = -3;
const INDEX: RowIndex = RowIndex {
    list: ROWS,
    row_in: RowIn::Value,
};
/// The accumulators of `LAG` and `LEAD` grow with their offset, and are not stored with more values
/// than this.
const RECENT_VALUES_MAX: usize = 16;

/// How the accumulators before a row are found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Resume {
    /// They are stored. Where they are missing, as in job format 1, an earlier row has them, or
    /// none.
    Stored,
    /// They follow from the rows in the frame.
    FromFrame,
    /// Only by computing the whole partition.
    Never,
}

/// The operator of `OVER` aggregates in any order.
pub(super) struct Partitions {
    over: SortedOver,
    identity: Option<Identity>,
    accumulators: Accumulators,
    resume: Resume,
    /// See [`flow_plan::Plan::rank_limit`].
    limit: Option<i64>,
}

/// A computation that has passed some rows.
struct Progress {
    state: Vec<Value>,
    /// The rows that it will have to retract, oldest first.
    frame: VecDeque<Vec<Value>>,
    next: Option<Entry>,
}

/// The name in another list of a row, or of a group of peers.
fn name_in(list: i64, row_name: &[u8]) -> Vec<u8> {
    [&ints(&[list]), &row_name[ints(&[ROWS]).len()..]].concat()
}

/// The stored row above or below a name, which need not exist. Without a name, the lowest or the
/// highest row.
fn neighbor(scope: &mut Scope, name: Option<&[u8]>, is_above: bool) -> Result<Option<Entry>> {
    let all = ints(&[ROWS]);
    if is_above {
        return scope.first(&concat(&[name.unwrap_or(&all), &[0]]), &all);
    }
    match name {
        Some(name) => Ok(scope.sorted.last_below(&scope.key, &all, name)?.map(entry)),
        None => scope.last(&all, &all),
    }
}

/// Whether values of the type are equal exactly if their encodings are.
fn has_one_encoding(data_type: &DataType) -> bool {
    use DataType as T;
    !data_type.is_approximate()
        && !matches!(
            data_type,
            T::Array(_) | T::Row(_) | T::Map(..) | T::Multiset(_)
        )
}

impl Partitions {
    /// `columns` are those of the input.
    pub(super) fn new(
        over: SortedOver,
        identity: Option<Identity>,
        columns: &[Attribute],
        limit: Option<i64>,
        functions: UserFunctions<'_>,
        is_batch: bool,
        is_exact: bool,
    ) -> Self {
        let slides = matches!(over.frame, Frame::Rows(Some(_)));
        let accumulators = Accumulators::new(vec![over.call.clone()], slides, functions)
            .exact(is_exact)
            .for_batch_frames(is_batch);
        let peers_share_names = !matches!(over.frame, Frame::Range(_))
            || (over.order.iter()).all(|key| has_one_encoding(&columns[key.column].data_type));
        // Other distinct results can depend on the order in which values have come and gone.
        let forgets = !over.call.distinct || over.call.reducer == Reducer::Count;
        let resume = match accumulators.has_entries() {
            false if peers_share_names => Resume::Stored,
            true if slides && forgets => Resume::FromFrame,
            _ => Resume::Never,
        };
        Self {
            over,
            identity,
            accumulators,
            resume,
            limit,
        }
    }

    /// Whether rows are computed in the order of their names.
    fn ascends(&self) -> bool {
        self.over.call.reducer != Reducer::Lead
    }

    /// The most rows in a frame that slides, and otherwise zero.
    fn frame_rows(&self) -> usize {
        match self.over.frame {
            Frame::Rows(Some(count)) => count as usize + 1,
            Frame::Rows(None) | Frame::Range(_) | Frame::Whole => 0,
        }
    }

    fn are_peers(&self, a: &[Value], b: &[Value]) -> bool {
        match self.over.frame {
            Frame::Rows(_) => false,
            Frame::Range(_) => self
                .over
                .order
                .iter()
                .all(|key| a[key.column] == b[key.column]),
            Frame::Whole => true,
        }
    }

    /// All rows, each with its result.
    fn compute(&self, scope: &mut Scope) -> Result<Vec<Entry>> {
        let all = ints(&[ROWS]);
        let mut rows: Vec<_> = scope.range(&all, &all)?.map(entry).collect();
        if !self.ascends() {
            rows.reverse();
        }
        let (mut state, mut results) = (self.accumulators.empty(), Vec::with_capacity(rows.len()));
        for peers in rows.chunk_by(|a, b| self.are_peers(&a.1, &b.1)) {
            if let Frame::Rows(Some(count)) = self.over.frame
                && let Some(leaving) = results.len().checked_sub(count as usize + 1)
            {
                self.accumulators
                    .apply(scope, &mut state, &rows[leaving].1, -1)?;
            }
            for (_, values) in peers {
                self.accumulators.apply(scope, &mut state, values, 1)?;
            }
            for (name, values) in peers {
                results.push((
                    name.clone(),
                    self.accumulators
                        .results_or_tickets(scope, &state, values.clone())?,
                ));
            }
        }
        Accumulators::discard(scope)?;
        let rows = results.iter_mut().map(|(_, values)| values);
        self.accumulators.redeem(scope, rows).map(|()| results)
    }

    /// The computation as it is at this name, or at an earlier one.
    fn resume(&self, scope: &mut Scope, name: &[u8]) -> Result<Progress> {
        let (mut state, ascends) = (self.accumulators.empty(), self.ascends());
        let mut passed = neighbor(scope, Some(name), !ascends)?;
        while let Some((name, _)) = passed.as_ref().filter(|_| self.resume == Resume::Stored) {
            // An earlier version of the job may have had another limit.
            if let Some(stored) = scope
                .index
                .get(&scope.key, &name_in(STATES, name))?
                .map(decode)
                && Accumulators::rank_cap(&stored).is_none_or(|cap| Some(cap) == self.limit)
            {
                state = stored;
                break;
            }
            passed = neighbor(scope, Some(name), !ascends)?;
        }
        let next = neighbor(scope, passed.as_ref().map(|(name, _)| &name[..]), ascends)?;

        let mut frame = VecDeque::new();
        while let Some((name, values)) = passed.take().filter(|_| frame.len() < self.frame_rows()) {
            frame.push_front(values);
            passed = neighbor(scope, Some(&name), !ascends)?;
        }
        if self.resume == Resume::FromFrame {
            for values in &frame {
                self.accumulators.apply(scope, &mut state, values, 1)?;
            }
        }
        Ok(Progress { state, frame, next })
    }

    /// Stores the accumulators after a row. Returns false if they may differ from the earlier ones.
    fn store(&self, scope: &mut Scope, row_name: &[u8], state: &mut [Value]) -> Result<bool> {
        if self.resume == Resume::FromFrame {
            return Ok(true);
        }
        let name = name_in(STATES, row_name);
        if matches!(self.over.call.reducer, Reducer::Lag | Reducer::Lead)
            && state
                .iter()
                .any(|it| it.as_list().len() > RECENT_VALUES_MAX)
        {
            return scope.index.remove(&scope.key, &name).map(|()| false);
        }

        self.accumulators.forget_position(state);
        let state = codec::to_bytes(state);
        let is_same = scope.index.get(&scope.key, &name)? == Some(&state[..]);
        if !is_same {
            scope.index.put(&scope.key, &name, &state)?;
        }
        Ok(is_same)
    }

    /// The rows whose accumulators may differ after rows were added or removed at `changes`, which
    /// are in the order of computation. Each has the result of a frame that ends with it.
    fn recompute(&self, scope: &mut Scope, mut changes: &[Bytes]) -> Result<Vec<Entry>> {
        let (mut results, ascends, frame_rows) = (Vec::new(), self.ascends(), self.frame_rows());
        while let Some(change) = changes.first() {
            let (mut progress, mut since_change) = (self.resume(scope, change)?, 0);
            let state = &mut progress.state;
            loop {
                let Some((name, values)) = progress.next else {
                    changes = &[];
                    break;
                };
                while let [change, later @ ..] = changes
                    && (*change == name || (*change < name) == ascends)
                {
                    (changes, since_change) = (later, 0);
                }

                if frame_rows > 0 {
                    if progress.frame.len() == frame_rows
                        && let Some(leaving) = progress.frame.pop_front()
                    {
                        self.accumulators.apply(scope, state, &leaving, -1)?;
                    }
                    progress.frame.push_back(values.clone());
                }
                if Accumulators::rank_cap(state).is_none() {
                    self.accumulators.apply(scope, state, &values, 1)?;
                    if let Some(limit) = self.limit {
                        Accumulators::cap_rank(state, limit);
                    }
                }
                results.push((
                    name.clone(),
                    self.accumulators.results(scope, state, values)?,
                ));

                since_change += 1;
                if self.store(scope, &name, state)? && since_change > frame_rows {
                    break;
                }
                progress.next = neighbor(scope, Some(&name), ascends)?;
            }
            if self.resume == Resume::FromFrame {
                Accumulators::discard(scope)?;
            }
        }
        Ok(results)
    }

    /// The start of the names of a row and its peers.
    fn group_of(&self, values: &[Value]) -> Vec<u8> {
        match self.over.frame {
            Frame::Whole => ints(&[ROWS]),
            Frame::Rows(_) | Frame::Range(_) => sort_key(ints(&[ROWS]), &self.over.order, values),
        }
    }

    /// The rows whose results may differ after these were added or removed, each with its result.
    fn affected(&self, scope: &mut Scope, changes: &[Entry], adds: bool) -> Result<Vec<Entry>> {
        if self.resume == Resume::Never {
            return self.compute(scope);
        }
        let mut names = Vec::from_iter(changes.iter().map(|(name, _)| name.clone()));
        names.sort();
        if !self.ascends() {
            names.reverse();
        }
        let recomputed = self.recompute(scope, &names)?;
        if matches!(self.over.frame, Frame::Rows(_)) {
            return Ok(recomputed);
        }

        // Peers share the result of the last of them.
        let touched = recomputed.iter().chain(changes);
        let (added, mut results) = (changes.last().filter(|_| adds), Vec::new());
        for group in BTreeSet::from_iter(touched.map(|(_, values)| self.group_of(values))) {
            let last = scope.sorted.last(&scope.key, &group, &group)?;
            let Some(last) = last.map(|(name, _)| name_in(STATES, name)) else {
                continue;
            };
            let state = scope.index.get(&scope.key, &last)?;
            let state = decode(state.expect("only LAG and LEAD leave rows without accumulators"));
            let result = self.accumulators.results(scope, &state, Vec::new())?;

            let emitted = name_in(RESULTS, &group);
            let rows = match scope.first(&emitted, &emitted)? {
                Some((_, old)) if old == result => {
                    Vec::from_iter(added.filter(|it| it.0.starts_with(&group)).cloned())
                }
                _ => scope.range(&group, &group)?.map(entry).collect(),
            };
            for (name, mut values) in rows {
                values.extend_from_slice(&result);
                results.push((name, values));
            }
        }
        Ok(results)
    }

    /// The stored rows that `row` replaces or retracts. An equal one would be in the list `likely`.
    ///
    /// State of job format 1 can have several rows for one unique key.
    fn superseded(&self, scope: &mut Scope, likely: &[u8], row: &Row) -> Result<Vec<Entry>> {
        let is_unique = self.identity.as_ref().is_some_and(|it| it.is_unique);
        if !is_unique {
            if row.kind.adds() {
                return Ok(Vec::new());
            } else if let Some(name) = scope.find(likely, &row.values)? {
                return Ok(vec![(name, row.values.clone())]);
            }
        }
        let Some(identity) = &self.identity else {
            return Ok(Vec::new());
        };
        let mut same = INDEX.find(scope, identity, &ints(&[ROWS]), &row.values)?;
        same.truncate(if is_unique { usize::MAX } else { 1 });
        Ok(same)
    }
}

impl Logic for Partitions {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let list = sort_key(ints(&[ROWS]), &self.over.order, &row.values);
        let mut changes = self.superseded(scope, &list, &row)?;
        for (name, old) in &changes {
            scope.remove(name)?;
            INDEX.remove(scope, name, old)?;
            scope.index.remove(&scope.key, &name_in(STATES, name))?;
            let name = name_in(RESULTS, name);
            let emitted = scope.get(&name)?;
            scope.replace(emitted.map(|result| [&old[..], &result].concat()), None);
            scope.remove(&name)?;
        }
        let adds = row.kind.adds();
        if adds {
            let name = scope.next_name(list)?;
            scope.put(&name, &row.values)?;
            INDEX.add(scope, &name, &row.values)?;
            changes.push((Bytes::from_vec(name), row.values));
        }
        if self.over.is_batch {
            scope.set_timer(Clock::Event, i64::MAX);
            return Ok(());
        }

        for (name, values) in self.affected(scope, &changes, adds)? {
            let (name, (row, result)) =
                (name_in(RESULTS, &name), values.split_at(values.len() - 1));
            let old = scope.get(&name)?;
            if old.as_deref() != Some(result) {
                scope.put(&name, result)?;
                scope.replace(old.map(|old| [row, &old].concat()), Some(values));
            }
        }
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, _: i64) -> Result {
        for (_, values) in self.compute(scope)? {
            scope.emit(Kind::Insert, values);
        }
        scope.clear()
    }
}
