//! Interval and window joins. Entries `side, time, number` hold a row and whether it has matched.

use flow_model::{Kind, Row};
use flow_plan::{Join, Time};

use super::join::{alone, has_null_key, joined, tracks};
use super::scope::{entry, time_of};
use super::{Logic, Result, Scope, windows};
use crate::state::ints;

/// The operator of interval joins and window joins.
pub(super) struct IntervalJoin {
    pub(super) join: Join,
    pub(super) times: [Time; 2],
    pub(super) bounds: Option<(i64, i64)>,
}

impl IntervalJoin {
    /// The times of a row's partners, relative to its own.
    fn reach(&self, side: usize) -> (i64, i64) {
        let (lower, upper) = self.bounds.unwrap_or_default();
        if side == 0 {
            (-upper, -lower)
        } else {
            (lower, upper)
        }
    }

    /// How long after its time a row is dropped. An interval join still accepts rows exactly at the
    /// watermark.
    fn lifetime(&self, side: usize) -> i64 {
        self.reach(side).1 + i64::from(self.bounds.is_some())
    }
}

impl Logic for IntervalJoin {
    fn on_row(&self, scope: &mut Scope, side: usize, Row { mut values, .. }: Row) -> Result {
        let (column, other_side) = (self.times[side], 1 - side as i64);
        let time = match self.bounds {
            Some(_) => time_of(column, &values, &scope.context)?,
            None => windows::deadline(column, &values, scope.zone),
        };
        if self.bounds.is_none() && scope.drops_late(column.clock, time) {
            return Ok(());
        }
        let (from, to) = self.reach(side);
        let partners = scope.range(
            &ints(&[other_side, time.saturating_add(from)]),
            &ints(&[other_side, time.saturating_add(to)]),
        )?;
        let mut matched = false;
        for (name, mut other) in partners.map(entry).collect::<Vec<_>>() {
            let had_matched = other.pop().unwrap_or_default().is_true();
            let Some(pair) = joined(&self.join, scope, side, &values, &other)? else {
                continue;
            };
            if self.join.kind.pairs() {
                scope.emit(Kind::Insert, pair);
            }
            matched = true;
            if !had_matched && tracks(&self.join, 1 - side) {
                alone(&self.join, scope, 1 - side, true, true, &other);
                other.push(true.into());
                scope.put(&name, &other)?;
            }
        }
        if matched {
            alone(&self.join, scope, side, true, true, &values);
        }
        let expiry = time.saturating_add(self.lifetime(side));
        if !has_null_key(scope) && !scope.has_passed(column.clock, expiry) {
            values.push(matched.into());
            scope.set_timer(column.clock, expiry);
            scope.append(ints(&[side as i64, time]), &values)?;
        } else if !matched {
            let is_late = !has_null_key(scope) && time < scope.context.watermark;
            scope.late_rows += u64::from(is_late && !self.join.kind.keeps(side));
            alone(&self.join, scope, side, false, true, &values);
        }
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        for side in 0..2 {
            let last = time.saturating_sub(self.lifetime(side));
            let (first, last) = (ints(&[side as i64]), ints(&[side as i64, last]));
            if !self.join.kind.keeps(side) {
                scope.discard(&first, &last)?;
                continue;
            }
            for (_, mut values) in scope.take(&first, &last)? {
                if !values.pop().unwrap_or_default().is_true() {
                    alone(&self.join, scope, side, false, true, &values);
                }
            }
        }
        Ok(())
    }

    fn delay_ms(&self) -> i64 {
        self.lifetime(0).max(self.lifetime(1)).max(0)
    }
}
