//! Tests a power loss at every disk operation. For each crash point in a sequence of operations, it
//! builds images of what the disk may hold, recovers from each, and checks the result.

mod driver;
mod expected;
mod progress;
mod situations;
mod worker;

use std::panic::resume_unwind;
use std::thread;

pub(crate) use driver::journal_options;
pub use progress::Progress;
pub use situations::PowerLossSituations;
use worker::{Failure, FirstFailure, run_worker};

use crate::violation::Violation;

/// The parameters of a power loss run.
#[derive(Clone, Copy, Debug)]
pub struct PowerLoss {
    /// The seed of all random choices.
    pub seed: u64,
    /// The number of operations.
    pub operations: u64,
    /// Images per crash point: one without any unsynced write, one with all, and the rest with
    /// random subsets.
    pub images: u64,
    /// The number of threads that share the checks. It does not affect the result.
    pub threads: u64,
}

/// Statistics of a power loss run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PowerLossOutcome {
    /// The number of crash points, one for each disk operation.
    pub moments: u64,
    /// Images that were recovered.
    pub images: u64,
    /// Batches that were read from them.
    pub batches: u64,
    /// Bytes that were synced in their segments, and only referred to by the journal.
    pub bulk_bytes: u64,
}

impl PowerLossOutcome {
    fn add(&mut self, other: Self) {
        self.moments += other.moments;
        self.images += other.images;
        self.batches += other.batches;
        self.bulk_bytes += other.bulk_bytes;
    }
}

/// Runs a sequence of operations, and checks recovery at every crash point.
///
/// # Errors
/// The first violation, with its operation, crash point and image.
pub fn power_loss(plan: PowerLoss, progress: &Progress) -> Result<PowerLossOutcome, Violation> {
    let first_failure = FirstFailure::none();
    let check = |worker| run_worker(plan, worker, &first_failure, progress);
    // Every thread runs all operations, which is cheap, but checks the images only of its own
    // share.
    let results: Vec<Result<PowerLossOutcome, Failure>> = thread::scope(|scope| {
        let others: Vec<_> = (1..plan.threads)
            .map(|worker| scope.spawn(move || check(worker)))
            .collect();
        let own = check(0);
        let joined = others.into_iter().map(|other| other.join());
        let others = joined.map(|result| result.unwrap_or_else(|panic| resume_unwind(panic)));
        std::iter::once(own).chain(others).collect()
    });

    let mut outcome = PowerLossOutcome::default();
    let mut failure: Option<Failure> = None;
    for result in results {
        match result {
            Ok(done) => outcome.add(done),
            Err(found) => {
                let earliest = failure.take().into_iter().chain([found]);
                failure = earliest.min_by_key(|failure| failure.operation);
            }
        }
    }

    failure.map_or(Ok(outcome), |failure| Err(failure.violation))
}
