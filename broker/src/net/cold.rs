//! Records that are on the disk and not in memory: read by a thread that nobody else waits for.

use std::io;

use thalweg_log::disk::{DiskFile, RealFile};
use thalweg_log::partition::Extent;

use super::output::unreadable;
use super::read_ahead::load;
use crate::limits::{COLD_PROBE_BYTES, COLD_WINDOW_BYTES};

/// The next stretch of an extent.
#[derive(Debug)]
pub(crate) struct ColdRange {
    extent: Extent<RealFile>,
    /// Bytes of it, from its beginning.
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

    /// Places that stand for the whole range: the kernel reads further than they are apart.
    fn probes(&self) -> impl Iterator<Item = u64> {
        let last = self.length.saturating_sub(1);
        let places = (0..self.length).step_by(COLD_PROBE_BYTES).chain([last]);
        places.map(|at| self.position(at))
    }

    pub(super) fn is_cached(&self) -> bool {
        self.probes().all(|position| {
            let read = self.extent.file.read_cached_at(&mut [0], position);
            // What cannot be read at all is told by the one who sends it.
            !read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        })
    }

    /// Brings it into the page cache, without copying it. Waits for the disk.
    pub(super) fn read(self) -> io::Result<Self> {
        let file = &self.extent.file;
        load(file, self.extent.position, self.length);
        for position in self.probes() {
            file.read_exact_at(&mut [0], position)
                .map_err(|error| unreadable(&self.extent, &error.to_string()))?;
        }
        Ok(self)
    }

    fn position(&self, at: usize) -> u64 {
        self.extent.position + u64::try_from(at).expect("a length fits 64 bits")
    }
}
