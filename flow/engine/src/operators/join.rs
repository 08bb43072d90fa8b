//! The regular join. Entries `side, row` hold the row's copies, matches and expiry;
//! `EXPIRIES, time, side, row` index them. Rows that never change are mostly
//! [in packs](super::packed_rows) instead.
//!
//! A semi or anti join without a condition only asks whether the right side has a row. While it
//! does, the matches of the left rows are not kept up to date, beyond being positive. The cell
//! exists if they may be out of date.

use flow_model::{Kind, Row, Value, codec};
use flow_plan::{Clock, Identity, Join};
use smallvec::SmallVec;

use super::row_index::{RowIn, RowIndex};
use super::scope::entry;
use super::{Logic, Result, Scope, packed_rows};
use crate::state::{decode, decode_int, ints};

const EXPIRIES: i64 = 2;

/// The joined row, if the condition holds.
pub(super) fn joined(
    join: &Join,
    scope: &mut Scope,
    side: usize,
    own: &[Value],
    other: &[Value],
) -> Result<Option<Vec<Value>>> {
    let mut values = Vec::with_capacity(own.len() + other.len());
    for part in if side == 0 {
        [own, other]
    } else {
        [other, own]
    } {
        part.iter().for_each(|value| value.push_to(&mut values));
    }
    let holds = join.condition.as_ref().map_or(Ok(true), |condition| {
        condition.holds(&values, &mut scope.context)
    })?;
    Ok(holds.then_some(values))
}

/// Emits a row without its partners, if the join shows such rows of its side.
#[inline]
pub(super) fn alone(
    join: &Join,
    scope: &mut Scope,
    side: usize,
    is_matched: bool,
    adds: bool,
    own: &[Value],
) {
    if join.kind.shows(side, is_matched) {
        let nulls = vec![Value::Null; join.widths[1 - side]];
        scope.emit(
            if adds { Kind::Insert } else { Kind::Delete },
            if side == 0 {
                [own, &nulls]
            } else {
                [&nulls, own]
            }
            .concat(),
        );
    }
}

/// Whether the output depends on which rows of a side are matched.
pub(super) fn tracks(join: &Join, side: usize) -> bool {
    join.kind.shows(side, true) || join.kind.shows(side, false)
}

/// A NULL key matches nothing.
pub(super) fn has_null_key(scope: &Scope) -> bool {
    let mut key = scope.key.as_slice();
    std::iter::from_fn(|| codec::take_encoded(&mut key)).any(codec::is_null)
}

/// The operator of a join without time bounds.
pub(super) struct RegularJoin {
    pub(super) join: Join,
    /// The time to live of each input.
    pub(super) ttl_ms: [Option<i64>; 2],
    pub(super) identities: [Option<Identity>; 2],
    /// Whether the rows of an input are only ever read by [`Self::pair`].
    pub(super) packs: [bool; 2],
    pub(super) right_retracts: bool,
    /// The start of the names of each side.
    pub(super) lists: [Vec<u8>; 2],
}

fn index(side: usize) -> RowIndex {
    RowIndex {
        list: side as i64,
        row_in: RowIn::Name,
    }
}

/// Brings the matches of the left rows up to date.
fn recount(scope: &mut Scope) -> Result {
    if scope.cells.get(&scope.key)?.is_none() {
        return Ok(());
    }
    let [left, right] = [0, 1].map(|side| ints(&[side]));
    let rows = scope.range(&right, &right)?;
    let copies: i64 = rows.map(|(_, counts)| decode_int(counts)).sum();
    // A row stays matched when its partners expire.
    let matches = copies.max(1);
    let rows = Vec::from_iter(scope.range(&left, &left)?.map(entry));
    for (name, mut counts) in rows {
        if counts[1].as_int() > 0 {
            counts[1] = matches.into();
            scope.put(&name, &counts)?;
        }
    }
    scope.cells.set(&scope.key, None)
}

/// The stored rows that `row` replaces or retracts, each as often as it is stored.
fn superseded(
    scope: &mut Scope,
    side: usize,
    identity: &Identity,
    row: &Row,
) -> Result<Vec<Vec<Value>>> {
    let mut prefix = ints(&[side as i64]);
    if !identity.is_unique {
        let name = [&prefix[..], &codec::to_bytes(&row.values)].concat();
        if scope.get(&name)?.is_some() {
            return Ok(vec![row.values.clone()]);
        }
    }

    let columns = identity.columns.iter().enumerate();
    let leading = columns
        .take_while(|(index, column)| index == *column)
        .count();
    codec::put_all(&mut prefix, &row.values[..leading]);
    let mut same = Vec::new();
    for (name, stored) in index(side).find(scope, identity, &prefix, &row.values)? {
        let copies = scope.sorted.get(&scope.key, &name)?.map_or(0, decode_int);
        same.extend(std::iter::repeat_n(stored, copies as usize));
    }
    same.truncate(if identity.is_unique { usize::MAX } else { 1 });
    Ok(same)
}

impl RegularJoin {
    /// Whether the stored right rows decide which left rows are matched. An expired one could still
    /// be retracted.
    fn asks_for_existence(&self) -> bool {
        !self.join.kind.pairs()
            && self.join.condition.is_none()
            && (self.ttl_ms[1].is_none() || !self.right_retracts)
    }

    /// Counts matches like [`Self::probe`], but a positive number may be too low. `name` is the
    /// row's entry.
    fn matches(&self, scope: &mut Scope, side: usize, name: &[u8], row: &Row) -> Result<i64> {
        if self.asks_for_existence() {
            let right = ints(&[1]);
            let first_two = scope.leading([&right, &right], 2)?;
            let at_least: i64 = first_two.map(|(_, counts)| decode_int(counts)).sum();
            let changes_existence = match (side, row.kind.adds()) {
                (0, _) => false,
                (_, true) => at_least == 0,
                (_, false) => at_least == 1 && scope.get(name)?.is_some(),
            };
            if !changes_existence {
                if at_least + side as i64 > 1 && scope.cells.get(&scope.key)?.is_none() {
                    scope.set_cell(&[true.into()])?;
                }
                return Ok(if side == 0 { at_least } else { 0 });
            }
        }
        if !self.join.kind.pairs() {
            recount(scope)?;
        }
        self.probe(scope, side, row)
    }

    /// Emits the row's matches and returns their number.
    fn probe(&self, scope: &mut Scope, side: usize, row: &Row) -> Result<i64> {
        if self.join.kind.pairs() && !tracks(&self.join, 1 - side) {
            return self.pair(scope, side, row);
        }
        let (other_side, mut matches) = (ints(&[1 - side as i64]), 0);
        let others: Vec<_> = scope.range(&other_side, &other_side)?.map(entry).collect();
        for (name, mut counts) in others {
            let other = decode(&name[other_side.len()..]);
            let Some(values) = joined(&self.join, scope, side, &row.values, &other)? else {
                continue;
            };
            let (copies, before) = (counts[0].as_int(), counts[1].as_int());
            let after = (before + row.kind.weight()).max(0);
            matches += copies;
            let emits = self.join.kind.pairs() || (side == 1 && before.min(after) == 0);
            for values in std::iter::repeat_n(values, if emits { copies as usize } else { 0 }) {
                if (before, after) == (0, 1) {
                    alone(&self.join, scope, 1 - side, false, false, &other);
                    alone(&self.join, scope, 1 - side, true, true, &other);
                }
                if self.join.kind.pairs() {
                    scope.emit(row.kind, values);
                }
                if (before, after) == (1, 0) {
                    alone(&self.join, scope, 1 - side, true, false, &other);
                    alone(&self.join, scope, 1 - side, false, true, &other);
                }
            }
            if tracks(&self.join, 1 - side) {
                counts[1] = after.into();
                scope.put(&name, &counts)?;
            }
        }
        Ok(matches)
    }

    /// As [`Self::probe`], if the rows of the other side are only read.
    fn pair(&self, scope: &mut Scope, side: usize, row: &Row) -> Result<i64> {
        let (list, start) = (&self.lists[1 - side], scope.output.len());
        let (mut partners, mut unpacked) = (SmallVec::<[&[u8]; 4]>::new(), 0);
        let mut failure = None;
        for (name, value) in scope.sorted.range(&scope.key, list, list)? {
            for (index, (other, copies)) in
                packed_rows::rows(&name[list.len()..], value).enumerate()
            {
                unpacked += u64::from(index > 0);
                // A later operator often appends a column.
                let mut values = Vec::with_capacity(self.join.widths[0] + self.join.widths[1] + 1);
                if side == 1 {
                    scope.decoded.append(&mut values, other);
                }
                values.extend_from_slice(&row.values);
                if side == 0 {
                    scope.decoded.append(&mut values, other);
                }
                if let Some(condition) = &self.join.condition
                    && !condition
                        .holds(&values, &mut scope.context)
                        .unwrap_or_else(|cause| {
                            failure = failure.take().into_iter().chain([(other, cause)]).min();
                            false
                        })
                {
                    Value::clear(&mut values);
                    continue;
                }
                for values in std::iter::repeat_n(values, copies as usize) {
                    scope.output.push(Row {
                        kind: row.kind,
                        values,
                    });
                    partners.push(other);
                }
            }
        }

        // Neither an error nor the order of results may depend on which rows are packed.
        if let Some((_, cause)) = failure {
            return Err(cause);
        }
        if !partners.is_sorted() {
            let mut pairs =
                Vec::from_iter(partners.iter().copied().zip(scope.output.drain(start..)));
            pairs.sort_unstable_by_key(|(other, _)| *other);
            scope.output.extend(pairs.into_iter().map(|(_, row)| row));
        }
        drop(partners);
        scope.sorted.reads += unpacked;
        Ok((scope.output.len() - start) as i64)
    }

    /// Adds or retracts exactly this row.
    fn apply(&self, scope: &mut Scope, side: usize, mut row: Row) -> Result {
        let mut name = std::mem::take(&mut scope.name);
        name.clone_from(&self.lists[side]);
        codec::put_all(&mut name, &row.values);
        self.apply_named(scope, side, &name, &row)?;
        scope.name = name;
        Value::clear(&mut row.values);
        Ok(())
    }

    fn apply_named(&self, scope: &mut Scope, side: usize, name: &[u8], row: &Row) -> Result {
        let is_joinable = !has_null_key(scope);
        let matches = if is_joinable {
            self.matches(scope, side, name, row)?
        } else {
            0
        };
        alone(
            &self.join,
            scope,
            side,
            matches > 0,
            row.kind.adds(),
            &row.values,
        );
        let (list, encoded) = name.split_at(self.lists[side].len());
        if !is_joinable || (self.packs[side] && packed_rows::add(scope, side, list, encoded)?) {
            return Ok(());
        }

        let copies = scope.sorted.get(&scope.key, name)?.map_or(0, decode_int) + row.kind.weight();
        if copies <= 0 {
            index(side).remove(scope, name, &row.values)?;
            return scope.remove(name);
        }
        index(side).add(scope, name, &row.values)?;
        // A timer of the wall clock fires after its millisecond.
        let expiry = self.ttl_ms[side].map(|ttl| scope.context.now_ms.saturating_add(ttl - 1));
        scope.put(name, &[copies.into(), matches.into(), expiry.into()])?;
        if let Some(expiry) = expiry {
            scope.put(&[&ints(&[EXPIRIES, expiry]), name].concat(), &[])?;
            scope.set_timer(Clock::Processing, expiry);
        }
        Ok(())
    }
}

impl Logic for RegularJoin {
    fn on_row(&self, scope: &mut Scope, side: usize, mut row: Row) -> Result {
        let adds = row.kind.adds();
        let identity = self.identities[side].as_ref();
        let Some(identity) = identity.filter(|it| (it.is_unique || !adds) && !has_null_key(scope))
        else {
            return self.apply(scope, side, row);
        };

        let (stored, expires) = (
            superseded(scope, side, identity, &row)?,
            self.ttl_ms[side].is_some(),
        );
        if adds && !expires && matches!(&stored[..], [only] if *only == row.values) {
            return Ok(());
        }
        // The results of a row that has expired here are still retracted.
        let is_applied = adds || (stored.is_empty() && expires);
        for values in stored {
            let kind = if adds { Kind::UpdateBefore } else { row.kind };
            self.apply(scope, side, Row { kind, values })?;
            if adds {
                row.kind = Kind::UpdateAfter;
            }
        }
        if is_applied {
            self.apply(scope, side, row)
        } else {
            Ok(())
        }
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let due = ints(&[EXPIRIES, time]);
        for (name, _) in scope.take(&due, &due)? {
            let name = &name[due.len()..];
            let side = decode_int(name) as usize;
            if self.ttl_ms[side].is_some()
                && scope
                    .get(name)?
                    .is_some_and(|counts| counts[2] == Value::Int(time))
            {
                scope.remove(name)?;
                index(side).remove(scope, name, &decode(name)[1..])?;
            }
        }
        // The cell must not outlast the rows.
        if !self.join.kind.pairs() && scope.first(&ints(&[1]), &ints(&[1]))?.is_none() {
            recount(scope)?;
        }
        Ok(())
    }

    fn list_read_by(&self, side: usize) -> Option<&[u8]> {
        (self.join.kind.pairs()).then(|| &self.lists[1 - side][..])
    }

    fn expires_rows(&self) -> bool {
        true
    }
}
