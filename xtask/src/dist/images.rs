//! The images of a release, as one file for `docker load`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{VERSION, archive, output};
use crate::paths;

/// Fails before the long build if the images could not be built after it.
pub(super) fn check_engine() -> Result<()> {
    let info = output(Path::new("."), "docker", &["info"]);
    info.map(drop).context("the images need a Docker engine")
}

/// Builds the images from an archive with both programs, and saves them beside it.
pub(super) fn build_and_save(archive: &Path) -> Result<PathBuf> {
    let status = Command::new(paths::workspace_root().join("docker/build.sh"))
        .arg(archive)
        .env_remove("THALWEG_IMAGE")
        .env_remove("THALWEG_FLOW_IMAGE")
        .status()
        .context("cannot run docker/build.sh")?;
    ensure!(status.success(), "docker/build.sh ended with {status}");

    let folder = archive.parent().context("the archive has no folder")?;
    let file = format!("thalweg-images-{VERSION}-{}.tar", std::env::consts::ARCH);
    let names = [
        ("thalweg:latest", format!("thalweg:{VERSION}")),
        ("thalweg:small", format!("thalweg:{VERSION}-small")),
        ("thalweg-flow:latest", format!("thalweg-flow:{VERSION}")),
    ];
    let mut save = vec!["save", "--output", &file];
    for (name, versioned) in &names {
        output(folder, "docker", &["tag", name, versioned])?;
        save.extend([name, versioned.as_str()]);
    }
    output(folder, "docker", &save)?;
    // Docker makes the file readable by its owner only.
    output(folder, "chmod", &["644", &file])?;
    output(folder, "gzip", &["--force", &file])?;
    archive::write_checksum(folder, &format!("{file}.gz"))
}
