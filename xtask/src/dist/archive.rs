//! The release archive. Its scripts have the same paths as in a checkout, so the README's commands
//! work in it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{licenses, output};
use crate::paths;

const FILES: [&str; 3] = ["LICENSE", "README.md", "scripts/install.sh"];

/// The demo, the manual with the changelog's upgrade steps, and what deploys both programs.
const FILES_WITH_WORKER: [&str; 8] = [
    "CHANGELOG.md",
    "deploy",
    "docker",
    "docs",
    "examples/flow-revenue/job.sql",
    "examples/flow-setup.sh",
    "scripts/demo.sh",
    "scripts/setup.sh",
];

/// Writes `NAME.tar.gz`, which unpacks to `NAME/`, and `NAME.tar.gz.sha256`. Returns the archive's
/// path.
pub(super) fn write(
    broker: &Path,
    worker: Option<&Path>,
    notices: &str,
    folder: &Path,
    name: &str,
) -> Result<PathBuf> {
    let staged = folder.join(name);
    if staged.exists() {
        fs::remove_dir_all(&staged)?;
    }

    copy(broker, &staged.join("thalweg"))?;
    let mut files = FILES.to_vec();
    if let Some(worker) = worker {
        copy(worker, &staged.join("thalweg-flow"))?;
        files.extend(FILES_WITH_WORKER);
    }
    let destination = std::path::absolute(&staged)?;
    let destination = destination.to_str().context("the path is not UTF-8")?;
    // A checkout may have other files in those folders, such as settings with passwords.
    let tracked;
    if paths::workspace_root().join(".git").exists() {
        let args = [&["ls-files", "-z", "--"], &files[..]].concat();
        tracked = output(paths::workspace_root(), "git", &args)?;
        files = tracked.split_terminator('\0').collect();
    }
    let args = [&["-RP", "--parents", "-t", destination], &files[..]].concat();
    output(paths::workspace_root(), "cp", &args)?;
    fs::write(staged.join(licenses::FILE), notices)?;

    let file = format!("{name}.tar.gz");
    let args = ["--sort=name", "--owner=0", "--group=0", "-czf", &file, name];
    output(folder, "tar", &args)?;
    fs::remove_dir_all(staged)?;
    write_checksum(folder, &file)
}

/// Writes `FILE.sha256`, and returns the path of the file itself.
pub(super) fn write_checksum(folder: &Path, file: &str) -> Result<PathBuf> {
    let checksum = output(folder, "sha256sum", &[file])?;
    fs::write(folder.join(format!("{file}.sha256")), checksum)?;
    Ok(folder.join(file))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    if let Some(folder) = to.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::copy(from, to).with_context(|| from.display().to_string())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_has_runnable_binaries_and_matches_its_checksum() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let program = Path::new("/bin/echo");
        write(program, None, "", folder, "t").unwrap();
        let files = output(folder, "tar", &["-tf", "t.tar.gz"]).unwrap();
        assert_eq!(
            files,
            "t/\nt/LICENSE\nt/README.md\nt/THIRD-PARTY-LICENSES.txt\nt/scripts/\nt/scripts/install.sh\nt/thalweg\n"
        );

        write(program, Some(program), "", folder, "t").unwrap();
        output(folder, "sha256sum", &["--check", "t.tar.gz.sha256"]).unwrap();
        output(folder, "tar", &["-xf", "t.tar.gz"]).unwrap();
        assert!(folder.join("t/CHANGELOG.md").is_file());
        for file in [
            "t/thalweg",
            "t/thalweg-flow",
            "t/scripts/demo.sh",
            "t/docker/build.sh",
        ] {
            output(folder, "test", &["-x", file]).unwrap();
        }
    }
}
