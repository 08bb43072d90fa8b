//! The derived files in which a shard's readers have found damage, until they are rebuilt.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::file_cache::LogNumber;
use crate::segment::{FileKind, SegmentId};

type ReportedFile = (LogNumber, SegmentId, FileKind);

/// The reports about all logs of a shard; clones share them. Any thread may add one.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct DamageReports(Arc<Mutex<Reports>>);

#[derive(Debug, Default)]
struct Reports {
    pending: BTreeSet<ReportedFile>,
    /// Files that could not be rebuilt. They wait for [`DamageReports::retry_failed`], because each
    /// attempt scans a segment.
    failed: BTreeSet<ReportedFile>,
    outcomes: Vec<(PathBuf, io::Result<()>)>,
}

impl DamageReports {
    fn lock(&self) -> MutexGuard<'_, Reports> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether there is no report and no outcome.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let reports = self.lock();
        reports.pending.is_empty() && reports.failed.is_empty() && reports.outcomes.is_empty()
    }

    /// Takes the files that are to be rebuilt now. Those of a log that is gone are dropped with the
    /// result.
    #[must_use]
    pub fn take_pending(&self) -> Option<DamagedFiles> {
        let pending = std::mem::take(&mut self.lock().pending);
        (!pending.is_empty()).then_some(DamagedFiles(pending))
    }

    /// Allows another attempt for the files that could not be rebuilt.
    pub fn retry_failed(&self) {
        let reports = &mut *self.lock();
        reports.pending.append(&mut reports.failed);
    }

    /// Takes the paths of the damaged files, each with the result of its rebuild.
    #[must_use]
    pub fn take_outcomes(&self) -> Vec<(PathBuf, io::Result<()>)> {
        std::mem::take(&mut self.lock().outcomes)
    }

    pub(crate) fn add(&self, file: ReportedFile) {
        let mut reports = self.lock();
        if !reports.failed.contains(&file) {
            reports.pending.insert(file);
        }
    }

    pub(crate) fn contains(&self, file: ReportedFile) -> bool {
        let reports = self.lock();
        reports.pending.contains(&file) || reports.failed.contains(&file)
    }

    /// Removes a pending report, and returns whether there was one.
    pub(crate) fn remove(&self, file: ReportedFile) -> bool {
        self.lock().pending.remove(&file)
    }

    pub(crate) fn add_outcome(&self, file: ReportedFile, path: PathBuf, result: io::Result<()>) {
        let mut reports = self.lock();
        reports.pending.remove(&file);
        if result.is_err() {
            reports.failed.insert(file);
        }
        reports.outcomes.push((path, result));
    }
}

/// Reported files of any of a shard's logs.
#[doc(hidden)]
#[derive(Debug)]
pub struct DamagedFiles(BTreeSet<ReportedFile>);

impl DamagedFiles {
    pub(crate) fn of(&self, log: LogNumber) -> impl Iterator<Item = (SegmentId, FileKind)> {
        let own = self.0.iter().filter(move |(number, ..)| *number == log);
        own.map(|&(_, segment, kind)| (segment, kind))
    }
}
