//! Copies files, with reflinks where possible. The original is only read.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use thalweg_platform::platform;

/// Copies a file. Where the file system supports reflinks, the copy takes no space until one of the
/// two changes.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if reflink(from, to).is_ok() {
        return Ok(());
    }
    io::copy(&mut File::open(from)?, &mut File::create(to)?)?;
    Ok(())
}

/// Whether the file can be reflinked into the folder, so that a copy takes no space.
pub(super) fn can_reflink(from: &Path, folder: &Path) -> bool {
    let probe = folder.join("probe");
    let cloned = reflink(from, &probe);
    let removed = fs::remove_file(&probe);
    cloned.is_ok() && removed.is_ok()
}

fn reflink(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (File::open(from)?, File::create(to)?);
    platform().reflink(&from, &to)
}
