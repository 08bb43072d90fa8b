//! Decides how an epoch may end, and reports whether the committed results are complete.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use flow_connector_api::table::Cut;
use flow_state::clock;

use crate::job::{Control, Incomplete};

/// A transaction ends in good time before the brokers' default `transaction.max.timeout.ms`.
const OPEN_MAX: Duration = Duration::from_secs(10 * 60);
/// A transaction that was interrupted sooner than this has not timed out.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Readers learn of a source transaction that takes longer than this.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// At most two causes go away in this time, because the brokers store each change.
const FLAP_INTERVAL: Duration = Duration::from_secs(5);
const LARGE: &str = "it is applying a large transaction";

/// What becomes of the results so far when an epoch has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// They are committed.
    Commit,
    /// They join an open transaction.
    Spill,
    /// They are committed although the input never had their state, and readers are told.
    Split,
}

/// The facts that decide an [`Ending`].
#[derive(Clone, Copy)]
pub(super) struct Facts {
    pub(super) cut: Cut,
    /// Whether the engine keeps the results of a partial transaction in its state.
    pub(super) has_only_views: bool,
    /// Whether the sinks have a part of one net change.
    pub(super) is_output_partial: bool,
    pub(super) can_spill: bool,
}

impl Facts {
    pub(super) fn ending(self) -> Ending {
        let must_wait = match self.cut {
            Cut::Backfill => false,
            Cut::Whole => self.is_output_partial,
            Cut::InTransaction => self.is_output_partial || !self.has_only_views,
            Cut::AtomicBackfill => true,
        };
        match (must_wait, self.can_spill) {
            (false, _) => Ending::Commit,
            (true, true) => Ending::Spill,
            (true, false) => Ending::Split,
        }
    }
}

/// The state of one run between the boundaries of transactions.
pub(super) struct Boundaries {
    /// When the job has begun the transaction that it is in.
    pub(super) entered_at: Option<Instant>,
    open_max: Duration,
    /// When the last two causes have appeared, apart from that of the start.
    appeared_at: [Option<Instant>; 2],
    /// Why the last submitted epoch leaves the results incomplete.
    pub(super) incomplete: Option<Incomplete>,
}

impl Boundaries {
    pub(super) fn new(incomplete: Option<Incomplete>) -> Self {
        Self {
            entered_at: None,
            open_max: OPEN_MAX,
            appeared_at: [None; 2],
            incomplete,
        }
    }

    /// Shortens the transactions of a run whose predecessor has lost a long one. The brokers may
    /// allow less than their default, and the job would otherwise never get past it.
    pub(super) fn learn_from_last_run(&mut self, control: &Control) {
        let lost = Duration::from_millis(control.open_transaction_ms.swap(0, Relaxed));
        if lost >= TIMEOUT_MIN {
            self.open_max = OPEN_MAX.min(lost / 2);
        }
    }

    /// Whether a transaction that began at this time has to be committed as it is.
    pub(super) fn is_overdue(&self, opened_at: Option<Instant>) -> bool {
        opened_at.is_some_and(|it| it.elapsed() > self.open_max)
    }

    pub(super) fn note(&mut self, is_in_transaction: bool) {
        self.entered_at = is_in_transaction.then(|| self.entered_at.unwrap_or_else(clock::now));
    }

    /// Notes a commit. `cause` is that of the sources. Results stay incomplete until a commit
    /// `is_settled` at a state of the input.
    pub(super) fn on_commit(
        &mut self,
        ending: Ending,
        cause: Option<Incomplete>,
        is_settled: bool,
    ) {
        let is_flapping = self.appeared_at[0].is_some_and(|it| it.elapsed() < FLAP_INTERVAL);
        let was_complete = self.incomplete.is_none();
        let earlier = self
            .incomplete
            .take()
            .filter(|_| !is_settled || is_flapping);
        self.incomplete = cause
            .or(earlier)
            .or_else(|| (ending == Ending::Split).then(|| LARGE.into()));
        if self.incomplete.is_none() {
            self.open_max = OPEN_MAX;
        } else if was_complete {
            self.appeared_at = [self.appeared_at[1], Some(clock::now())];
        }
    }

    /// Updates the job's status. A cause appears before its commit, and goes after the next one.
    pub(super) fn publish(
        &self,
        control: &Control,
        opened_at: Option<Instant>,
        is_committed: bool,
    ) {
        let is_slow = [self.entered_at, opened_at]
            .iter()
            .flatten()
            .any(|it| it.elapsed() > SILENCE_MAX);
        let cause = self
            .incomplete
            .clone()
            .or_else(|| is_slow.then(|| LARGE.into()));
        if cause.is_some() || is_committed {
            control.set_incomplete(cause);
        }
        if opened_at.is_some() || is_committed {
            let age_ms = opened_at.map_or(0, |it| it.elapsed().as_millis() as u64);
            control.open_transaction_ms.store(age_ms, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_transaction_reaches_readers_only_as_a_split() {
        for (cut, [has_only_views, is_output_partial, can_spill], expected) in [
            (Cut::Whole, [false, false, true], Ending::Commit),
            (Cut::Whole, [true, true, true], Ending::Spill),
            (Cut::InTransaction, [true, false, true], Ending::Commit),
            (Cut::InTransaction, [false, false, true], Ending::Spill),
            (Cut::InTransaction, [false, false, false], Ending::Split),
            (Cut::Backfill, [false, false, true], Ending::Commit),
            (Cut::AtomicBackfill, [true, false, true], Ending::Spill),
        ] {
            let facts = Facts {
                cut,
                has_only_views,
                is_output_partial,
                can_spill,
            };
            assert_eq!(facts.ending(), expected, "{cut:?}");
        }
    }

    #[test]
    fn a_split_is_reported_from_before_its_commit_until_after_the_one_that_completes_it() {
        let (control, mut boundaries) = (Control::default(), Boundaries::new(None));
        for (ending, is_settled, is_committed, expected) in [
            (Ending::Commit, false, true, None),
            (Ending::Split, false, false, Some(LARGE)),
            (Ending::Commit, false, true, Some(LARGE)),
            (Ending::Commit, true, false, Some(LARGE)),
            (Ending::Commit, true, true, None),
        ] {
            boundaries.on_commit(ending, None, is_settled);
            boundaries.publish(&control, None, is_committed);
            assert_eq!(*control.incomplete.borrow(), expected.map(Incomplete::from));
        }
    }
}
