//! Loads records that are not in the page cache, on a blocking thread so that no other connection
//! waits.

use std::io;

use thalweg_log::disk::{DiskFile, RealFile};
use thalweg_log::partition::Extent;

use super::output::unreadable;
use super::read_ahead::load;
use crate::limits::{COLD_PROBE_BYTES, COLD_WINDOW_BYTES};

/// The next byte range of an extent.
#[derive(Debug)]
pub(crate) struct ColdRange {
    extent: Extent<RealFile>,
    /// Length in bytes, from the start of the extent.
    pub(super) length: usize,
}

impl ColdRange {
    pub(super) fn first_of(extent: &Extent<RealFile>) -> Self {
        let length = usize::try_from(extent.length).unwrap_or(usize::MAX);
        Self {
            extent: extent.clone(),
            length: length.min(COLD_WINDOW_BYTES),
        }
    }

    /// File positions that represent the whole range: the kernel reads and reclaims neighbouring
    /// pages together.
    fn probes(&self) -> impl Iterator<Item = u64> {
        let last = self.length.saturating_sub(1);
        let offsets = (0..self.length).step_by(COLD_PROBE_BYTES).chain([last]);
        offsets.map(|offset| self.position(offset))
    }

    pub(super) fn is_cached(&self) -> bool {
        self.probes().all(|position| {
            let read = self.extent.file.read_cached_at(&mut [0], position);
            // Other errors are reported when the range is sent.
            !read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        })
    }

    /// Loads the range into the page cache without copying it. Blocks on the disk.
    pub(super) fn read(self) -> io::Result<Self> {
        let file = &self.extent.file;
        load(file, self.extent.position, self.length);
        for position in self.probes() {
            file.read_exact_at(&mut [0], position)
                .map_err(|error| unreadable(&self.extent, &error.to_string()))?;
        }
        Ok(self)
    }

    fn position(&self, offset: usize) -> u64 {
        self.extent.position + u64::try_from(offset).expect("a length fits 64 bits")
    }
}
