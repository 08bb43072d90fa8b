//! The free space of a log directory, and the reserve that lets a full one be emptied (ADR 0051).

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::limits::{FREE_BYTES_MIN, RESERVE_BYTES, RESERVE_SLACK_BYTES};

/// The file system of one log directory. Its methods wait for the disk.
#[derive(Debug)]
pub(crate) struct Volume {
    path: PathBuf,
    /// A file without a name: no backup has it, and the next start finds its space free.
    reserve: Option<File>,
    reserved_bytes: u64,
    /// `thalweg.disk.free.bytes.min`.
    threshold: Option<u64>,
    is_low: bool,
}

impl Volume {
    pub(crate) fn new(path: PathBuf, threshold: Option<u64>) -> Self {
        Self {
            path,
            threshold,
            reserve: None,
            reserved_bytes: 0,
            is_low: false,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether producers have to be refused, as of the last measurement.
    pub(crate) fn is_low(&self) -> bool {
        self.is_low
    }

    /// Grows the reserve as far as there is room, and checks the remaining space against the
    /// threshold. A checkpoint would write `extra_bytes` more records than usual.
    pub(crate) fn measure(&mut self, extra_bytes: u64) {
        let measured = statvfs(&self.path).ok();
        let Some(measured) = measured.filter(|stats| stats.f_blocks > 0) else {
            return;
        };
        let size = measured.f_blocks.saturating_mul(measured.f_frsize);
        let mut free = measured.f_bavail.saturating_mul(measured.f_frsize);

        let lacking = (RESERVE_BYTES + extra_bytes)
            .min(size / 8)
            .saturating_sub(self.reserved_bytes);
        let more = lacking.min(free.saturating_sub(RESERVE_SLACK_BYTES));
        // A file system that cannot allocate ahead has only the threshold.
        if more > 0 && self.reserve(more).is_ok() {
            free -= more;
        }

        // Hysteresis: producers are admitted again only at a higher threshold, so that leaders do
        // not move back and forth.
        let threshold = self
            .threshold
            .unwrap_or_else(|| FREE_BYTES_MIN.min(size / 20));
        self.is_low = free
            < if self.is_low {
                threshold.saturating_add((threshold / 2).min(FREE_BYTES_MIN / 2))
            } else {
                threshold
            };
    }

    /// Frees the reserve until the next measurement.
    pub(crate) fn release(&mut self) {
        // Unlike closing the file, this has freed the blocks when it returns.
        if self
            .reserve
            .as_ref()
            .is_some_and(|file| file.set_len(0).is_ok())
        {
            self.reserved_bytes = 0;
            let _next_checkpoint_tries_again = self.reserve.as_ref().map(File::sync_all);
        }
    }

    fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        let file = match self.reserve.take() {
            Some(file) => file,
            None => tempfile::tempfile_in(&self.path)?,
        };

        let file = self.reserve.insert(file);
        fallocate(&*file, FallocateFlags::empty(), self.reserved_bytes, bytes)?;
        self.reserved_bytes += bytes;
        Ok(())
    }
}

/// Truncates the segment files in a partition's directory, which needs no free block.
pub(crate) fn empty_segments(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            empty_segments(&path)?;
        } else if path.extension().is_some_and(|extension| extension == "log") {
            let file = File::options().write(true).open(path)?;
            file.set_len(0)?;
            file.sync_all()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_grows_with_the_records_that_a_checkpoint_would_write() {
        let dir = tempfile::tempdir().unwrap();
        let mut volume = Volume::new(dir.path().to_owned(), None);
        let reserved = [0, 48 << 20, 0].map(|extra_bytes| {
            volume.measure(extra_bytes);
            volume.reserve.as_ref().unwrap().metadata().unwrap().len() >> 20
        });
        assert_eq!(reserved, [32, 80, 80]);
    }
}
