//! Checks that cargo compiles the large libraries of both programs once.
//!
//! Cargo reuses a library only if it and everything beneath it have the same version, features and
//! profile. `tidy` compares the versions; this compares the rest.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::paths;

/// The libraries that take longest to compile among those that both programs use.
const LIBRARIES: [&str; 5] = ["wasmtime", "rustls", "regex", "clap", "protox"];

const BROKER: &str = "Cargo.toml";
const WORKER: &str = "flow/Cargo.toml";

pub(crate) fn check() -> Result<()> {
    let shared = tree(BROKER, &LIBRARIES)?;
    let shared: BTreeSet<&str> = shared.iter().map(|line| name(line)).collect();
    let mut differences = Vec::new();

    let worker = tree(WORKER, &["flow-worker"])?;
    for line in tree(BROKER, &["thalweg-broker"])?.difference(&worker) {
        let others = worker
            .iter()
            .filter(|other| package(other) == package(line));
        for other in others.filter(|_| shared.contains(name(line))) {
            differences.push(format!("broker: {line}\nworker: {other}"));
        }
    }

    let [broker, worker] = [BROKER, WORKER].map(|path| paths::workspace_root().join(path));
    let (broker, worker) = (fs::read_to_string(broker)?, fs::read_to_string(worker)?);
    let (broker, worker) = (profile(&broker, &shared), profile(&worker, &shared));
    let settings = broker.symmetric_difference(&worker);
    differences.extend(settings.map(|line| format!("only one release profile has: {line}")));

    ensure!(
        differences.is_empty(),
        "shared libraries would be compiled twice; add features to crates/shared-features, and \
         settings to both profiles:\n{}",
        differences.join("\n")
    );
    Ok(())
}

/// `NAME VERSION FEATURES` for these packages and for every library that is linked with them.
fn tree(manifest: &str, packages: &[&str]) -> Result<BTreeSet<String>> {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["tree", "--locked", "--manifest-path", manifest])
        .args(["--edges", "normal,no-proc-macro", "--prefix", "none"])
        .args(["--format", "{p} {f}"])
        .args(packages.iter().flat_map(|package| ["--package", package]))
        .current_dir(paths::workspace_root())
        .output()
        .context("cannot run cargo tree")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cargo tree failed: {errors}");
    let text = String::from_utf8(output.stdout)?;
    let lines = text.lines().map(|line| line.trim_end_matches("(*)").trim());
    Ok(lines.map(str::to_owned).collect())
}

fn name(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

/// The name and the version.
fn package(line: &str) -> Vec<&str> {
    line.split(' ').take(2).collect()
}

/// The settings of a manifest's release profile that apply to the shared packages.
fn profile<'a>(manifest: &'a str, shared: &BTreeSet<&str>) -> BTreeSet<&'a str> {
    let mut table = "";
    let mut settings = BTreeSet::new();
    for line in manifest.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        let key = line.split(['.', ' ']).next().unwrap_or_default();
        if line.starts_with('[') {
            table = line;
        } else if table == "[profile.release]" && !line.is_empty()
            || table == "[profile.release.package]" && shared.contains(key)
        {
            settings.insert(line);
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_release_settings_of_shared_packages_count() {
        let manifest = "[profile.dev]\ndebug = false\n\n[profile.release]\nlto = \"off\" # why\n\n\
                        [profile.release.package]\ngimli.opt-level = 1\narrow.opt-level = 0\n";
        let settings = profile(manifest, &BTreeSet::from(["gimli"]));
        assert_eq!(
            settings,
            BTreeSet::from(["gimli.opt-level = 1", "lto = \"off\""])
        );
    }
}
