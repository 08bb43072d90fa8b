//! Builds and identifies the programs that are measured.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::generator::output;
use super::options::Options;
use crate::paths;

/// The identity of a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Program {
    pub(super) version: String,
    /// The checksum of one of our binaries. A peer is identified by its version.
    pub(super) sha256: Option<String>,
}

impl Program {
    /// Identifies `thalweg` or `thalweg-flow`.
    pub(super) fn read(binary: &Path) -> Result<Self> {
        let first_word = |text: &str| text.split_whitespace().next().map(str::to_owned);
        let sha256 = output(Command::new("sha256sum").stdin(File::open(binary)?))?;
        let banner = output(Command::new(binary).arg("--version"))?;
        let version = banner
            .split_once(' ')
            .and_then(|(_, rest)| first_word(rest));
        Ok(Self {
            version: version.with_context(|| format!("{} has no version", binary.display()))?,
            sha256: Some(first_word(&sha256).context("sha256sum printed nothing")?),
        })
    }

    /// A peer of this version.
    pub(super) fn peer(version: String) -> Self {
        Self {
            version,
            sha256: None,
        }
    }

    /// The JVM that runs the peers.
    pub(super) fn java() -> Result<Self> {
        let banner = output(Command::new("java").arg("--version"))?;
        let version = banner.split_whitespace().nth(1);
        Ok(Self::peer(
            version.context("java has no version")?.to_owned(),
        ))
    }

    /// The Flink that `flow/flink` pins.
    pub(super) fn flink() -> Result<Self> {
        let pom = fs::read_to_string(paths::workspace_root().join("flow/flink/pom.xml"))?;
        let tagged = pom.split_once("<flink.version>");
        let version = tagged.and_then(|(_, rest)| rest.split_once('<'));
        let (version, _) = version.context("the pom names no version of Flink")?;
        Ok(Self::peer(version.to_owned()))
    }
}

/// The broker that the user has named, or else the one that `scripts/install.sh` builds.
pub(super) fn broker(options: &Options) -> Result<PathBuf> {
    let from_environment = || std::env::var_os("THALWEG_BIN").map(PathBuf::from);
    let named = options.thalweg.clone().or_else(from_environment);
    named_or_built(named.as_deref(), "thalweg-broker", "thalweg")
}

/// The binary that the user has named, or else a build of it. Packages that are built together share
/// their features, so this selects both programs, as `scripts/install.sh` does. `scripts/flow.sh`
/// finds RocksDB.
pub(super) fn named_or_built(named: Option<&Path>, package: &str, binary: &str) -> Result<PathBuf> {
    if let Some(path) = named {
        return existing(path);
    }
    let status = Command::new(paths::workspace_root().join("scripts/flow.sh"))
        .args(["cargo", "build", "--locked", "--release", "--bin", binary])
        .args(["thalweg-broker", "flow-worker", package].map(|name| format!("--package={name}")))
        .env("CARGO_TARGET_DIR", paths::target_dir())
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "{package} does not build");
    Ok(paths::target_dir().join("release").join(binary))
}

/// The absolute path of a binary that the user has named.
pub(super) fn existing(path: &Path) -> Result<PathBuf> {
    ensure!(path.is_file(), "there is no file {}", path.display());
    Ok(std::path::absolute(path)?)
}
