//! `cargo xtask history`: builds and runs the history checker.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{cargo, paths};

/// Entry point of the command. Every argument is a history file.
pub(crate) fn run(files: &[String]) -> Result<()> {
    let status = Command::new(cargo::binary("thalweg-history")?)
        .args(files)
        .current_dir(paths::workspace_root())
        .status()
        .context("cannot run thalweg-history")?;
    ensure!(
        status.success(),
        "a promise is broken, or a file is no history"
    );
    Ok(())
}
