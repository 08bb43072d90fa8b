//! `cargo xtask test`: runs one crate's tests, with the libraries that the other commands compile.

use std::path::Path;

use anyhow::{Context, Result};

use crate::cargo::{self, SHARED_FEATURES, Workspace};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The crate's name or folder, such as flow-engine or broker
    #[arg(value_name = "CRATE")]
    name: String,
    /// A part of the tests' names, and options of `cargo test`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Entry point of the command.
pub(crate) fn run(Options { name, args }: &Options) -> Result<()> {
    let workspace = Workspace::read()?;
    let names = [name.clone(), format!("thalweg-{name}")];
    let mut packages = workspace.packages.iter();
    let package = packages
        .find(|package| names.contains(&package.name) || package.folder() == Path::new(name))
        .with_context(|| format!("there is no crate {name}; Cargo.toml lists their folders"))?;

    let mut tests = if package.name == "flow-worker" {
        cargo::script("scripts/flow.sh test")
    } else if package.folder().starts_with("flow") && !workspace.is_default(package) {
        cargo::with_worker("test --locked")
    } else {
        cargo::command("test --locked")
    };
    tests.args([SHARED_FEATURES, "--package", &package.name]);

    // A filter should find any process test of the broker, and not only those of `smoke`.
    let for_cargo: Vec<_> = args.iter().take_while(|arg| *arg != "--").collect();
    if package.name == "thalweg-broker" && matches!(for_cargo[..], [one] if !one.starts_with('-')) {
        tests.args(["--bins", "--test", "process"]);
    } else if package.name == "thalweg-sim" && !for_cargo.iter().any(|it| it.starts_with('-')) {
        tests.args(["--lib", "--bins", "--test", "*"]);
    }
    cargo::run(tests.args(args))
}
