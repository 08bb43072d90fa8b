//! The flags that `bench-threads`, `bench-workloads` and `bench-link` share.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;

use super::generator;
use crate::kafka::key_value;
use crate::paths;

/// Common flags.
#[derive(Debug, Args)]
pub(super) struct Options {
    /// Thalweg's binary [default: THALWEG_BIN, else a fresh release build].
    #[arg(long)]
    thalweg: Option<PathBuf>,
    /// Only these scenarios, separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Rounds after the warm-up.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// A setting of Thalweg, KEY=VALUE; may be repeated.
    #[arg(long = "override", value_parser = key_value)]
    pub(super) overrides: Vec<(String, String)>,
    /// A flag of bench-load, such as --load=--spread=4; it replaces the scenario's. May be repeated.
    #[arg(long, allow_hyphen_values = true)]
    pub(super) load: Vec<String>,
    /// A JVM is warmed up until it compiles little, but at most for so many seconds per node and scenario.
    #[arg(long, default_value_t = 20)]
    pub(super) warm_up: u64,
    /// A file that gets the process ids of the last Thalweg started, for `perf record -p`.
    #[arg(long)]
    pub(super) pid_file: Option<PathBuf>,
    /// First of the ports on loopback; each system takes ten.
    #[arg(long, default_value_t = 22500)]
    pub(super) port: u16,
    /// Where the brokers keep their data [default: the cache folder].
    #[arg(long)]
    data: Option<PathBuf>,
}

impl Options {
    /// The binary, which is built only if none is named.
    pub(super) fn binary(&self) -> Result<PathBuf> {
        let from_environment = || std::env::var_os("THALWEG_BIN").map(PathBuf::from);
        match self.thalweg.clone().or_else(from_environment) {
            Some(path) => generator::existing_binary(&path),
            None => generator::build_thalweg(),
        }
    }

    /// The names in `--only`, or else the defaults.
    pub(super) fn selected(
        &self,
        known: &[&'static str],
        defaults: &[&'static str],
    ) -> Result<Vec<&'static str>> {
        for name in &self.only {
            ensure!(
                known.contains(&name.as_str()),
                "no scenario {name}; choose from {}",
                known.join(", ")
            );
        }
        if self.only.is_empty() {
            return Ok(defaults.to_vec());
        }
        let is_named = |name: &&str| self.only.iter().any(|named| named == name);
        Ok(known.iter().copied().filter(is_named).collect())
    }

    /// Runs a benchmark in a new data directory. After a failure it is kept, for the logs.
    pub(super) fn in_new_directory(
        &self,
        run: impl FnOnce(&std::path::Path) -> Result<()>,
    ) -> Result<()> {
        let base = match &self.data {
            Some(dir) => std::path::absolute(dir)?,
            None => paths::cache_dir()?.join("bench-data"),
        };
        let home = base.join(format!("run-{}", std::process::id()));
        fs::create_dir_all(&home)?;
        run(&home).inspect_err(|_| eprintln!("data and logs are kept in {}", home.display()))?;
        Ok(fs::remove_dir_all(&home)?)
    }
}
