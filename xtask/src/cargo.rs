//! Runs cargo and the scripts at the root of the checkout, and reads the workspace's packages.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::paths;

/// Selecting this package beside another gives the libraries the features of `--workspace`.
pub(crate) const SHARED_FEATURES: &str = "--package=thalweg-shared-features";

/// Cargo, with arguments that are separated by spaces.
pub(crate) fn command(args: &str) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command
        .args(args.split_whitespace())
        .current_dir(paths::workspace_root());
    command
}

/// Cargo for builds that may include the worker, which links to the system's RocksDB.
pub(crate) fn with_worker(args: &str) -> Command {
    script(&format!("scripts/flow.sh cargo {args}"))
}

/// A script of the checkout and its arguments, separated by spaces.
pub(crate) fn script(line: &str) -> Command {
    let (path, args) = line.split_once(' ').unwrap_or((line, ""));
    let mut script = Command::new(paths::workspace_root().join(path));
    script
        .args(args.split_whitespace())
        .current_dir(paths::workspace_root())
        .env("CARGO_TARGET_DIR", paths::target_dir());
    script
}

/// Runs a command, which must succeed.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    output(command.stdin(Stdio::inherit()).stdout(Stdio::inherit())).map(drop)
}

/// Runs a command, which must succeed, and returns its standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run {name}"))?;
    ensure!(
        output.status.success(),
        "{name} ended with {}",
        output.status
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// Builds a program of the workspace that does not need the worker, and returns its path.
pub(crate) fn binary(name: &str) -> Result<PathBuf> {
    run(command("build --locked --quiet --workspace --bin").arg(name))?;
    Ok(paths::target_dir().join("debug").join(name))
}

/// The output of `cargo metadata`.
#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    pub(crate) packages: Vec<Package>,
    workspace_default_members: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    pub(crate) id: String,
    pub(crate) name: String,
    manifest_path: PathBuf,
    pub(crate) targets: Vec<Target>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Target {
    pub(crate) name: String,
    pub(crate) kind: Vec<String>,
    /// Whether `cargo test` runs it without being asked to.
    pub(crate) test: bool,
}

impl Workspace {
    pub(crate) fn read() -> Result<Self> {
        let json = output(&mut command(
            "metadata --format-version 1 --no-deps --offline",
        ))?;
        Ok(serde_json::from_str(&json)?)
    }

    /// Whether plain `cargo` commands cover the package.
    pub(crate) fn is_default(&self, package: &Package) -> bool {
        self.workspace_default_members.contains(&package.id)
    }
}

impl Package {
    /// The package's folder, relative to the root of the checkout.
    pub(crate) fn folder(&self) -> PathBuf {
        let folder = self.manifest_path.with_file_name("");
        let inside = folder.strip_prefix(paths::workspace_root());
        inside.unwrap_or(&folder).to_owned()
    }
}
