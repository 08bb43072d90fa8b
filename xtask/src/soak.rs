//! `cargo xtask soak`: mixed load on an optimised broker for a long time, with kills and restarts.

use anyhow::{Context, Result};

use crate::{cargo, paths};

/// The test that runs the load. CI runs it for a few seconds.
const TEST: &str = "soak::mixed_load_stays_flat_and_loses_nothing";

/// Entry point of the command.
pub(crate) fn run(minutes: u64) -> Result<()> {
    let mut build = cargo::command("build --quiet --release --package thalweg-broker");
    cargo::run(&mut build).context("the broker was not built")?;

    let mut test = cargo::command("test --quiet --package thalweg-broker --test process");
    test.args(["--", "--exact", TEST, "--nocapture"])
        .env("THALWEG_BIN", paths::target_dir().join("release/thalweg"))
        .env("THALWEG_SOAK_SECONDS", (minutes * 60).to_string());
    cargo::run(&mut test).context("the soak test failed")
}
