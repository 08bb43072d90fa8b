//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use std::io;
use std::path::Path;

use thalweg_model::{LogIndex, Offset};

use crate::disk::Disk;
use crate::disk::sim::{DiskCrashPoint, SimDisk};
use crate::epochs::LeaderEpochs;
use crate::incoming::IncomingLog;
use crate::partition::{
    Compaction, LogRemoval, LogState, PartitionLog, RangeWritten, ReplayFilter,
};

impl SimDisk {
    #[doc(hidden)]
    pub fn take_moments(&self) -> Vec<DiskCrashPoint> {
        self.take_crash_points()
    }

    #[doc(hidden)]
    pub fn keep_power(&self) {
        self.cancel_power_cut();
    }

    #[doc(hidden)]
    pub fn ruin_sector(&self, path: &Path, position: usize) -> io::Result<()> {
        self.corrupt_sector(path, position)
    }
}

impl LeaderEpochs {
    #[doc(hidden)]
    pub fn cut_end(&mut self, end: Offset) {
        self.truncate_from_end(end);
    }

    #[doc(hidden)]
    pub fn cut_start(&mut self, log_start: Offset) {
        self.truncate_from_start(log_start);
    }
}

impl<D: Disk> IncomingLog<D> {
    #[doc(hidden)]
    pub fn go_on_with(&mut self, state: LogState) {
        self.retarget(state);
    }
}

impl<D: Disk> PartitionLog<D> {
    #[doc(hidden)]
    pub fn has_all_of(&self, pass: &Compaction<D>) -> bool {
        self.has_sources_of(pass)
    }

    #[doc(hidden)]
    pub fn is_stretch_under_way(&self) -> bool {
        self.is_range_write_in_flight()
    }

    #[doc(hidden)]
    pub fn wants_stretch(&self) -> bool {
        self.wants_range_write()
    }

    #[doc(hidden)]
    pub fn stretch_written(&mut self, written: RangeWritten) {
        self.range_written(written);
    }
}

impl<D: Disk> LogRemoval<D> {
    #[doc(hidden)]
    pub fn doom(self) -> Self {
        self.mark_for_deletion()
    }
}

impl ReplayFilter {
    #[doc(hidden)]
    pub fn replace_append(&mut self, index: LogIndex) -> bool {
        self.supersedes_append(index)
    }

    #[doc(hidden)]
    pub fn replace_truncation(&mut self, index: LogIndex) -> bool {
        self.supersedes_truncation(index)
    }

    #[doc(hidden)]
    pub fn replace_beginning(&mut self) -> bool {
        self.supersedes_snapshot()
    }
}
