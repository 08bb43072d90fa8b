//! Short runs with a power loss at every disk operation.

mod situation;

use situation::search;
use thalweg_sim::{PowerLoss, PowerLossOutcome, PowerLossSituations, Progress, power_loss};

fn assert_recovers(plan: PowerLoss) -> PowerLossOutcome {
    let progress = Progress::default();
    let outcome = power_loss(plan, &progress);
    let outcome = outcome.unwrap_or_else(|violation| panic!("seed {}: {violation}", plan.seed));
    assert_eq!(progress.operations(), plan.operations);
    assert_eq!(progress.images(), outcome.images);
    outcome
}

/// Checks a run, and returns the situations that it has reached.
fn situations(seed: u64, operations: u64) -> PowerLossSituations {
    let plan = PowerLoss {
        seed,
        operations,
        images: 3,
        threads: 1,
    };
    assert_recovers(plan);
    PowerLossSituations::of(plan).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
}

#[test]
fn acknowledged_data_survives_power_loss_at_every_crash_point() {
    for seed in [1, 2] {
        let outcome = assert_recovers(PowerLoss {
            seed,
            operations: 40,
            images: 6,
            threads: 1,
        });
        assert!(outcome.images > 1_000, "{outcome:?}");
        assert_eq!(outcome.bulk_bytes > 0, seed == 2, "{outcome:?}");
    }
}

/// Regression: a checkpoint had taken over the directories to sync, and a batch that the journal
/// only references was acknowledged before they were synced.
#[test]
fn batch_outside_the_journal_is_durable_during_a_checkpoint() {
    search("a large batch arrives during a checkpoint", [337], |seed| {
        situations(seed, 12).large_batches_in_checkpoints > 0
    });
}

#[test]
fn outcome_is_independent_of_the_thread_count() {
    let outcomes = [1, 2, 5].map(|threads| {
        assert_recovers(PowerLoss {
            seed: 3,
            operations: 30,
            images: 4,
            threads,
        })
    });
    assert_eq!(outcomes[0], outcomes[1]);
    assert_eq!(outcomes[0], outcomes[2]);
}

/// Regression: a roll truncated the producer snapshot that the last checkpoint had written at the
/// same offset. Every third seed has many producers, low thresholds and segments that roll by time.
#[test]
fn files_of_the_manifest_survive_on_both_sides_of_each_threshold() {
    search("a segment rolls at a snapshot", [6], |seed| {
        situations(seed, 80).rolls_at_snapshots > 0
    });
}

#[test]
fn low_thresholds_survive_power_loss() {
    for seed in [3, 9] {
        situations(seed, 80);
    }
}

#[test]
fn erasing_the_journal_survives_power_loss() {
    situations(5_000_000, 60);
}
