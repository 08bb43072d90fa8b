//! One thread of a power loss run: it performs all operations, and checks the images of every n-th.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use thalweg_log::disk::Disk;
use thalweg_log::disk::sim::PowerCut;

use super::driver::Driver;
use super::expected::recover_and_check;
use super::{PowerLoss, PowerLossOutcome, Progress};
use crate::Random;
use crate::violation::Violation;

/// A violation, and the operation that caused it.
pub(super) struct Failure {
    pub(super) operation: u64,
    pub(super) violation: Violation,
}

/// The earliest operation known to have failed. Later ones need no check.
pub(super) struct FirstFailure(AtomicU64);

impl FirstFailure {
    pub(super) const fn none() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }

    fn is_before(&self, operation: u64) -> bool {
        self.0.load(Ordering::Relaxed) < operation
    }

    fn record(&self, operation: u64) {
        self.0.fetch_min(operation, Ordering::Relaxed);
    }
}

/// Runs all operations, and checks those whose number modulo the thread count is `worker`.
pub(super) fn run_worker(
    plan: PowerLoss,
    worker: u64,
    first_failure: &FirstFailure,
    progress: &Progress,
) -> Result<PowerLossOutcome, Failure> {
    let fail_at = |operation| {
        move |violation: Violation| {
            first_failure.record(operation);
            Failure {
                operation,
                violation: violation.at(format_args!("operation {operation}")),
            }
        }
    };

    let mut driver = catch_panic(|| Driver::new(plan.seed)).map_err(fail_at(0))?;
    let mut random = Random::new(plan.seed).split();
    let mut outcome = PowerLossOutcome::default();

    for operation in 0..plan.operations {
        if first_failure.is_before(operation) {
            break;
        }
        let random = random.split();
        if operation % plan.threads == worker {
            let checked = check_operation(&mut driver, plan.images, random, progress);
            outcome.add(checked.map_err(fail_at(operation))?);
            progress.operation_done();
        } else {
            catch_panic(|| driver.run_operation()).map_err(fail_at(operation))?;
        }
    }

    Ok(outcome)
}

/// Runs the next operation, and recovers from every image of each of its crash points.
fn check_operation(
    driver: &mut Driver,
    images: u64,
    mut random: Random,
    progress: &Progress,
) -> Result<PowerLossOutcome, Violation> {
    let before = driver.expected.clone();
    let bulk_before = driver.bulk_bytes();

    driver.disk.record_crash_points();
    let in_flight = catch_panic(|| driver.run_operation())?;
    let mut outcome = PowerLossOutcome {
        bulk_bytes: driver.bulk_bytes() - bulk_before,
        ..PowerLossOutcome::default()
    };

    for (number, crash_point) in driver.disk.take_crash_points().iter().enumerate() {
        outcome.moments += 1;
        for image in 0..images {
            let cut = match image {
                0 => PowerCut::LosesUnsynced,
                1 => PowerCut::KeepsUnsynced,
                _ => PowerCut::Random,
            };
            let disk = crash_point
                .cut(cut, random.roll())
                .with_thresholds(*driver.disk.thresholds());
            let read = catch_panic(|| recover_and_check(&disk, &driver.specs, &before, &in_flight));
            let context = format_args!("{in_flight:?}, moment {number}, image {image}");
            outcome.batches += read.map_err(|violation| violation.at(context))?;
            outcome.images += 1;
            progress.image_done();
        }
    }

    Ok(outcome)
}

/// Runs `work`, and turns a failed assertion into a violation.
fn catch_panic<T>(work: impl FnOnce() -> Result<T, Violation>) -> Result<T, Violation> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
        let detail = message.unwrap_or("a panic").to_owned();
        Err(Violation::new("the machine's invariants hold", detail))
    })
}
