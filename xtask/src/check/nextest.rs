//! Runs tests with `cargo-nextest`, whose schedule is in `.config/nextest.toml`.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use super::inventory::Test;
use super::log::Log;
use crate::{cargo, paths};

/// Every target that can have tests, including those that plain `cargo test` leaves out.
pub(super) const ALL_TESTS: &str = "--workspace --lib --bins --test *";

/// A test that mostly waits takes one slot, and one that computes takes several.
const SLOTS_PER_CORE: usize = 5;

/// `cargo test` cannot weigh tests, so it runs only this many more than there are cores.
const EXTRA_TEST_THREADS: usize = 3;

/// The folder in which `setup.sh nextest` installs it.
fn folder() -> Result<PathBuf> {
    Ok(paths::cache_dir()?.join("cargo-nextest/bin"))
}

pub(super) fn is_installed() -> Result<bool> {
    Ok(folder()?.join("cargo-nextest").exists())
}

/// Lets a cargo command find nextest.
pub(super) fn on_path(mut cargo: Command) -> Result<Command> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = [folder()?].into_iter().chain(env::split_paths(&path));
    cargo.env("PATH", env::join_paths(folders)?);
    Ok(cargo)
}

fn command(cargo: fn(&str) -> Command, args: &str, log: &Log) -> Result<Command> {
    let threads = threads(|cores| cores * SLOTS_PER_CORE)?;
    let line = format!("nextest run --locked --retries 0 --test-threads {threads} {args}");
    let mut tests = on_path(cargo(&line))?;
    tests.env("THALWEG_TEST_LOG", &log.path);
    Ok(tests)
}

fn threads(default: fn(usize) -> usize) -> Result<String> {
    let cores = std::thread::available_parallelism()?.get();
    Ok(env::var("RUST_TEST_THREADS").unwrap_or_else(|_| default(cores).to_string()))
}

/// Runs the tests of plain `cargo test`. That command itself runs them unless nextest is there,
/// because compiling nextest takes longer than they do.
pub(super) fn run_quick(log: &Log) -> Result<()> {
    if is_installed()? {
        return cargo::run(&mut command(cargo::command, "", log)?);
    }
    cargo::run(
        cargo::command("test --locked --no-fail-fast")
            .arg("--config=target.'cfg(unix)'.runner=['.config/time-test']")
            .args(["--", "--quiet"])
            .env(
                "RUST_TEST_THREADS",
                threads(|cores| cores + EXTRA_TEST_THREADS)?,
            )
            .env("THALWEG_TEST_LOG", &log.path),
    )
}

/// Runs exactly these tests, in one pool.
pub(super) fn run(tests: &[&Test], log: &Log) -> Result<()> {
    if tests.is_empty() {
        return Ok(());
    }
    let mut pool = command(cargo::with_worker, ALL_TESTS, log)?;
    for Test { program, name, .. } in tests {
        pool.arg(format!("--filterset=test(={name}) & binary_id(={program})"));
    }
    let before = log.tests_of_this_run()?.len();
    cargo::run(&mut pool)?;
    let ran = log.tests_of_this_run()?.len() - before;
    ensure!(ran == tests.len(), "{ran} of {} tests ran", tests.len());
    Ok(())
}

/// The command for tests that may run for hours. The arguments select them.
pub(super) fn campaign(args: &str, log: &Log) -> Result<Command> {
    // The worker's tests start the broker, but do not depend on its package.
    cargo::binary("thalweg")?;
    command(
        cargo::with_worker,
        &format!("--profile campaign {args}"),
        log,
    )
}
