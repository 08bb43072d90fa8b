//! Clippy and the linter for workflows.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::source::Change;
use crate::{cargo, paths};

/// `--all-targets` leaves out the tests that plain `cargo test` does not run.
pub(super) const TARGETS: [&str; 2] = ["--workspace --all-targets", "--workspace --test *"];

/// Lints every target. In `.ci/run` the compiler is Clippy, so the build of the tests does that:
/// cargo repeats the stored warnings of the crates that it need not compile.
pub(super) fn clippy() -> Result<()> {
    let compiler = paths::workspace_root().join(".ci/lint-and-compile");
    let is_linting = env::var_os("RUSTC_WORKSPACE_WRAPPER")
        .is_some_and(|wrapper| fs::canonicalize(wrapper).is_ok_and(|path| path == compiler));
    let verb = if is_linting { "build" } else { "clippy" };
    let [most, rest] = TARGETS.map(|targets| deny_warnings(&format!("{verb} {targets}")));
    most.and(rest)
}

/// Lints the edge build, and the worker without queries and Iceberg.
pub(super) fn without_default_features() -> Result<()> {
    deny_warnings(&format!(
        "clippy --no-default-features --package thalweg-broker --package flow-worker {}",
        cargo::SHARED_FEATURES
    ))
}

/// Whether a manifest has changed, or a file whose code depends on a feature.
pub(super) fn features_changed(change: &Change) -> bool {
    let has_features = |path: &str| {
        fs::read_to_string(paths::workspace_root().join(path))
            .is_ok_and(|code| code.contains("feature = \""))
    };
    change
        .iter()
        .flatten()
        .any(|path| path.ends_with("Cargo.toml") || (path.contains("/src/") && has_features(path)))
}

fn deny_warnings(args: &str) -> Result<()> {
    let output = cargo::with_worker(&format!(
        "{args} --locked --keep-going --message-format json"
    ))
    .stderr(Stdio::inherit())
    .output()?;
    // A library and its tests have the same warnings.
    let mut warnings = BTreeSet::new();
    for line in String::from_utf8(output.stdout)?.lines() {
        let event: Value = serde_json::from_str(line)?;
        warnings.extend(event["message"]["rendered"].as_str().map(str::to_owned));
    }
    for warning in &warnings {
        print!("{warning}");
    }
    ensure!(
        output.status.success(),
        "cargo ended with {}",
        output.status
    );
    ensure!(warnings.is_empty(), "{} warnings", warnings.len());
    Ok(())
}

pub(super) fn workflows() -> Result<()> {
    cargo::run(
        Command::new(paths::cache_dir()?.join("actionlint/bin/actionlint"))
            .arg(".github/workflows/ci.yml")
            .current_dir(paths::workspace_root()),
    )
}
