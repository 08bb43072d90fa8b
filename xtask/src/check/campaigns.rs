//! The randomized tests with more seeds and kills than CI's sample.

use anyhow::Result;

use super::log::Log;
use super::nextest;
use crate::{cargo, sim};

/// Sizes of the randomized process tests with `--full`. Their defaults are CI's sample.
const CAMPAIGNS: &[(&str, &str)] = &[
    ("THALWEG_CHAIN_SEEDS", "5"),
    ("THALWEG_COMPACTION_ROUNDS", "10"),
    ("THALWEG_DRILLS", "5"),
    ("THALWEG_EDGES", "50"),
    ("THALWEG_EDGE_ROUNDS", "6"),
    ("THALWEG_ELECTION_SEEDS", "10"),
    ("THALWEG_FLIPS", "40"),
    ("THALWEG_HTTP_LOAD", "10"),
    ("THALWEG_KILL_ROUNDS", "20"),
    ("THALWEG_MONEY_ROUNDS", "12"),
    ("THALWEG_RECOVERIES", "248"),
    ("THALWEG_POWER_CUTS", "300"),
    ("THALWEG_REGISTRY_KILLS", "12"),
    ("FLOW_CDC_HISTORIES", "500"),
    ("FLOW_CDC_PIPELINES", "300"),
    ("FLOW_CHARACTER_STEP", "1"),
    ("FLOW_DEBEZIUM", "live"),
    ("FLOW_EDITS", "250"),
    ("FLOW_FLINK_CDC", "live"),
    ("FLOW_JOB_QUERIES", "3000"),
    ("FLOW_KILLS", "100"),
    ("FLOW_TABLE_COMMITS", "5000"),
    ("FLOW_TAKEOVERS", "20"),
];

/// The worker's process tests that have a campaign, by parts of their names.
const WORKER_TESTS: &str =
    "recovery:: histories:: pipelines:: random_edits:: becomes_a_job kafka_connect:: iceberg::";

pub(super) fn run(log: &Log) -> Result<()> {
    let broker = "--workspace --exclude flow-* --test process";
    let worker = format!(
        "{} --package flow-worker --test process",
        cargo::SHARED_FEATURES
    );
    for (threads, selection) in [
        ("0", format!("{broker} --test sim")),
        ("3", format!("{broker} -- --skip privileged::")),
        ("3", format!("{worker} {WORKER_TESTS}")),
    ] {
        let mut tests = nextest::campaign(&selection, log)?;
        tests.envs(CAMPAIGNS.iter().copied());
        cargo::run(tests.env("THALWEG_TEST_THREADS", threads))?;
    }
    Ok(())
}

/// Simulates seeds that follow from the source's digest, so each change tries others.
pub(super) fn fresh_seeds(digest: u64) -> Result<()> {
    let first = digest % 1_000_000_000;
    for kind in [
        "--workload mixed",
        "--workload pairs",
        "--workload production",
        "--drills",
    ] {
        let args = format!("{kind} --from {first} --seeds 50");
        println!("cargo xtask sim {args}");
        sim::run(&args.split(' ').map(str::to_owned).collect::<Vec<_>>())?;
    }
    Ok(())
}
