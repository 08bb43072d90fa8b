//! `cargo xtask sim`: builds the simulator and runs it.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::stopwatch::Stopwatch;
use crate::{bug_bank, cargo, paths};

/// The simulator shares one build with the bug bank. Only the bank turns a defect on.
pub(crate) const BUILD: &str =
    "build --quiet --profile sim --package thalweg-sim --features defects";

/// Entry point of the command. The arguments go to the simulator, or after `--bank` to the bug
/// bank.
pub(crate) fn run(args: &[String]) -> Result<()> {
    if let Some((first, rest)) = args.split_first()
        && first == "--bank"
    {
        return bug_bank::run(rest);
    }

    cargo::run(&mut cargo::command(BUILD))?;
    let started = Stopwatch::start();
    let status = Command::new(paths::target_dir().join("sim/thalweg-sim"))
        .args(args)
        .status()
        .context("cannot run the simulator")?;

    println!("{:.1} s", started.elapsed().as_secs_f64());
    ensure!(status.success(), "the simulator found something");
    Ok(())
}
