//! `MATCH_RECOGNIZE`. Entries `PENDING, time, sort key, number` wait for the watermark. Each row
//! then starts a run and extends the runs that have taken the row before it. A run stores no rows,
//! only a slot for each value that the query reads.

mod runs;
mod slots;

use std::collections::BTreeSet;

use flow_model::{Kind, Row, Value};
use flow_plan::{Clock, Pattern, Skip, Variable};

use super::scope::time_of;
use super::sort::sort_key;
use super::{Logic, Result, Scope};
use crate::state::{decode, ints};
use runs::{Place, Run, Runs};
use slots::Slot;

const PENDING: i64 = -1;

/// The operator of `MATCH_RECOGNIZE`.
pub(super) struct Matcher {
    pattern: Pattern,
    /// The slot of each reference.
    slots: Vec<Slot>,
    /// The references in the condition of each variable.
    reads: Vec<BTreeSet<usize>>,
    /// Whether a row with the time of the watermark is in order.
    accepts_ties: bool,
}

/// Offers one row to one run.
struct Offer<'a> {
    matcher: &'a Matcher,
    run: &'a Run,
    row: &'a [Value],
    /// For each variable, whether the row satisfies it, once that is known.
    verdicts: Vec<Option<bool>>,
}

impl Offer<'_> {
    fn satisfies(&mut self, scope: &mut Scope, variable: usize) -> Result<bool> {
        let Matcher {
            pattern,
            slots,
            reads,
            ..
        } = self.matcher;
        let Some(condition) = &pattern.variables[variable].condition else {
            return Ok(true);
        };
        if let Some(verdict) = self.verdicts[variable] {
            return Ok(verdict);
        }

        let mut values = vec![Value::Null; slots.len()];
        for &index in &reads[variable] {
            let state = slots[index].add(scope, &self.run.slots[index], variable, self.row)?;
            values[index] = slots[index].read(scope, &state)?;
        }
        let verdict = condition.holds(&values, &mut scope.context)?;
        Ok(*self.verdicts[variable].insert(verdict))
    }

    /// Flink does not backtrack: a row that satisfies a greedy variable cannot start or skip the
    /// next one, even if the greedy one is full.
    fn is_barred(&mut self, scope: &mut Scope, place: Place) -> Result<bool> {
        match place.variable.checked_sub(1).filter(|_| place.taken == 0) {
            Some(previous)
                if self.matcher.pattern.variables[previous]
                    .quantifier
                    .is_greedy =>
            {
                self.satisfies(scope, previous)
            }
            _ => Ok(false),
        }
    }

    /// Whether the rest of the pattern may stay without rows.
    fn can_end(&mut self, scope: &mut Scope, mut place: Place) -> Result<bool> {
        while let Some(variable) = self.matcher.pattern.variables.get(place.variable) {
            if place.taken < variable.quantifier.min || self.is_barred(scope, place)? {
                return Ok(false);
            }
            place = place.next_variable();
        }
        Ok(true)
    }

    /// The run after it has taken the row, whose number is given, at `place`.
    fn take(&self, scope: &mut Scope, place: Place, number: i64) -> Result<Run> {
        let Matcher { pattern, slots, .. } = self.matcher;
        let slots = slots.iter().zip(&self.run.slots);
        let slots = slots.map(|(slot, state)| slot.add(scope, state, place.variable, self.row));
        let resume_at = match pattern.skip {
            Skip::PastLastRow => Some(number + 1),
            Skip::ToNextRow => Some(self.run.start + 1),
            Skip::ToFirst(target) if target == place.variable && place.taken == 0 => Some(number),
            Skip::ToLast(target) if target == place.variable => Some(number),
            Skip::ToFirst(_) | Skip::ToLast(_) => self.run.resume_at,
        };
        Ok(Run {
            place: place.after_row(pattern.variables[place.variable].quantifier),
            resume_at,
            slots: slots.collect::<Result<_>>()?,
            ..*self.run
        })
    }

    /// Adds a run for each variable that can take the row.
    fn branch(&mut self, scope: &mut Scope, runs: &mut Runs) -> Result {
        let (variables, mut place) = (&self.matcher.pattern.variables, self.run.place);
        while place.variable < variables.len() && !self.is_barred(scope, place)? {
            if self.satisfies(scope, place.variable)? {
                let run = self.take(scope, place, runs.next_number)?;
                if self.can_end(scope, run.place)? {
                    runs.add_complete(run.clone());
                }
                if run.place.variable < variables.len() && !self.matcher.is_futile(&run, runs) {
                    runs.partial.push(run);
                }
            }
            if place.taken < variables[place.variable].quantifier.min {
                break;
            }
            place = place.next_variable();
        }
        Ok(())
    }
}

impl Matcher {
    pub(super) fn new(pattern: Pattern, accepts_ties: bool) -> Self {
        Self {
            slots: pattern.references.iter().map(Slot::new).collect(),
            reads: pattern.variables.iter().map(Variable::reads).collect(),
            pattern,
            accepts_ties,
        }
    }

    /// Whether `run` can complete only together with the first one, whose match then discards it.
    /// Without this, a streak of n rows would have n runs.
    fn is_futile(&self, run: &Run, runs: &Runs) -> bool {
        let Some(first) = runs
            .partial
            .first()
            .filter(|first| first.place == run.place)
        else {
            return false;
        };
        let mut read = self.reads[run.place.variable.saturating_sub(1)..]
            .iter()
            .flatten();
        self.pattern.skip == Skip::PastLastRow
            && self.deadline(first) == self.deadline(run)
            && read.all(|index| first.slots[*index] == run.slots[*index])
    }

    fn deadline(&self, run: &Run) -> Option<i64> {
        Some(run.start_ms.saturating_add(self.pattern.within_ms?))
    }

    /// Drops the runs that `WITHIN` has ended, and emits the matches that have waited for them.
    fn expire(&self, scope: &mut Scope, runs: &mut Runs, time: i64) -> Result {
        runs.partial
            .retain(|run| self.deadline(run).is_none_or(|deadline| time < deadline));
        self.emit(scope, runs, time)
    }

    fn advance(&self, scope: &mut Scope, runs: &mut Runs, row: &[Value]) -> Result {
        let time = time_of(self.pattern.time, row, &scope.context)?;
        self.expire(scope, runs, time)?;

        let new = Run {
            start: runs.next_number,
            start_ms: time,
            place: Place::default(),
            resume_at: None,
            slots: vec![Value::Null; self.slots.len()],
        };
        for run in std::mem::take(&mut runs.partial).into_iter().chain([new]) {
            let verdicts = vec![None; self.reads.len()];
            Offer {
                matcher: self,
                run: &run,
                row,
                verdicts,
            }
            .branch(scope, runs)?;
        }
        runs.next_number += 1;

        self.emit(scope, runs, time)?;
        runs.check_size()
    }

    fn emit(&self, scope: &mut Scope, runs: &mut Runs, time: i64) -> Result {
        while let Some(run) = runs.pop_match()? {
            let mut values = decode(&scope.key);
            values.push(Value::millis(time));
            for (slot, state) in self.slots[..self.pattern.measured].iter().zip(&run.slots) {
                values.push(slot.read(scope, state)?);
            }
            scope.emit(Kind::Insert, values);
        }
        Ok(())
    }

    fn store(&self, scope: &mut Scope, runs: &Runs) -> Result {
        if let Some(deadline) = runs.partial.first().and_then(|run| self.deadline(run)) {
            scope.set_timer(self.pattern.time.clock, deadline);
        }
        runs.store(scope)
    }
}

impl Logic for Matcher {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let clock = self.pattern.time.clock;
        if clock == Clock::Processing {
            let mut runs = Runs::take(scope)?;
            self.advance(scope, &mut runs, &row.values)?;
            return self.store(scope, &runs);
        }

        let time = time_of(self.pattern.time, &row.values, &scope.context)?;
        let is_due = self.accepts_ties && time == scope.context.watermark;
        if !is_due && scope.drops_late(clock, time) {
            return Ok(());
        }
        let list = sort_key(ints(&[PENDING, time]), &self.pattern.order, &row.values);
        scope.append(list, &row.values)?;
        if is_due {
            return self.on_timer(scope, time);
        }
        scope.set_timer(clock, time);
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let mut runs = Runs::take(scope)?;
        for (_, row) in scope.take(&ints(&[PENDING]), &ints(&[PENDING, time]))? {
            self.advance(scope, &mut runs, &row)?;
        }
        self.expire(scope, &mut runs, time)?;
        self.store(scope, &runs)
    }
}
