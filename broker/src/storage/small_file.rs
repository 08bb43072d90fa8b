//! Writes the small files of a data directory, so that a power loss never leaves a partial one.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Creates or replaces a file atomically. The new content is durable when this returns.
pub(crate) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    File::open(path.with_file_name("."))?.sync_all()
}
