//! Whether the files of a log that was just opened are still there. Their content is checked when it is read: see `verify`.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use super::PartitionLog;
use crate::disk::{Disk, DiskFile};
use crate::segment::FileKind;

impl<D: Disk> PartitionLog<D> {
    /// Checks that every segment has its file, and that the newest is not too short. Reads no batch.
    ///
    /// # Errors
    /// `NotFound` or `UnexpectedEof` if that is not so; any other if the disk fails.
    pub fn check_files(&self) -> io::Result<()> {
        let mut waiting = self.behind.bytes;
        let written = self.segments.iter().rev().filter_map(|segment| {
            let bytes = segment.bytes.saturating_sub(std::mem::take(&mut waiting));
            (bytes > 0).then_some((segment.id(), bytes))
        });
        let written: Vec<_> = written.collect();
        let Some(&(newest, bytes)) = written.first() else {
            return Ok(());
        };
        let names: BTreeSet<_> = self
            .home
            .disk()
            .list(self.home.dir())?
            .into_iter()
            .collect();
        for (segment, _) in written {
            let path = self.home.path(segment, FileKind::Log);
            if !path
                .file_name()
                .is_some_and(|name| names.contains(Path::new(name)))
            {
                let what = format!("{} is missing", path.display());
                return Err(io::Error::new(io::ErrorKind::NotFound, what));
            }
        }
        let length = self.home.file(newest, FileKind::Log)?.len()?;
        if length < bytes {
            let path = self.home.path(newest, FileKind::Log);
            let what = format!("{} has {length} of {bytes} bytes", path.display());
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, what));
        }
        Ok(())
    }
}
