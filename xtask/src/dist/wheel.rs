//! The Python wheel with the broker and its pytest fixture.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::{VERSION, archive, licenses};
use crate::{cargo, paths};

/// Writes the wheel and its checksum into `folder`. The notices must be beside the broker.
pub(super) fn write(broker: &Path, target: &str, folder: &Path) -> Result<PathBuf> {
    let mut python = Command::new("python3");
    python.arg(paths::workspace_root().join("python/build_wheel.py"));
    python.args([VERSION, &platform_tag(target)]);
    python.args([broker, &broker.with_file_name(licenses::FILE), folder]);
    archive::write_checksum(folder, cargo::output(&mut python)?.trim())
}

/// The systems on which pip installs it. A static program runs with every C library.
fn platform_tag(target: &str) -> String {
    match target.split_once('-').unwrap_or_default() {
        ("aarch64", "apple-darwin") => "macosx_11_0_arm64".to_owned(),
        (cpu, "apple-darwin") => format!("macosx_11_0_{cpu}"),
        (cpu, "unknown-linux-musl") => format!("manylinux_2_17_{cpu}.musllinux_1_1_{cpu}"),
        ("armv7", _) => "linux_armv7l".to_owned(),
        (cpu, _) => format!("linux_{cpu}"),
    }
}
