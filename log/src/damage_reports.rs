//! The derived files in which a shard's readers have found damage, until they are rebuilt.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::file_cache::LogNumber;
use crate::segment::{FileKind, SegmentId};

type ReportedFile = (LogNumber, SegmentId, FileKind);

/// The longest pause after a failure that may pass, such as a full disk, in calls of
/// [`DamageReports::retry_failed`].
const PAUSE_MAX: u32 = 16;

/// The pause once a rebuild has failed twice because of what the files hold: a day, at one call a
/// minute. A repair ends it.
const PAUSE_AFTER_DAMAGE: u32 = 1_440;

/// The reports about all logs of a shard; clones share them. Any thread may add one.
#[derive(Clone, Debug, Default)]
pub struct DamageReports(Arc<Mutex<Reports>>);

#[derive(Debug, Default)]
struct Reports {
    pending: BTreeSet<ReportedFile>,
    /// Files that could not be rebuilt. They wait for [`DamageReports::retry_failed`], because each
    /// attempt scans a segment.
    failed: BTreeMap<ReportedFile, Pause>,
    /// The last pauses of the files that are being tried again.
    retried: BTreeMap<ReportedFile, Pause>,
    outcomes: Vec<(PathBuf, io::Result<()>)>,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    length: u32,
    left: u32,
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

    /// Allows another attempt for the files whose pause is over. It is called at a fixed interval.
    pub fn retry_failed(&self) {
        let reports = &mut *self.lock();
        let due = reports.failed.extract_if(.., |_, pause| {
            pause.left -= 1;
            pause.left == 0
        });
        reports.retried = due.collect();
        reports.pending.extend(reports.retried.keys());
    }

    /// Ends all pauses, because damaged records have been overwritten.
    pub fn retry_soon(&self) {
        for pause in self.lock().failed.values_mut() {
            pause.left = 1;
        }
    }

    /// Takes the paths of the damaged files, each with the result of its rebuild.
    #[must_use]
    pub fn take_outcomes(&self) -> Vec<(PathBuf, io::Result<()>)> {
        std::mem::take(&mut self.lock().outcomes)
    }

    pub(crate) fn add(&self, file: ReportedFile) {
        let mut reports = self.lock();
        if !reports.failed.contains_key(&file) {
            reports.pending.insert(file);
        }
    }

    pub(crate) fn contains(&self, file: ReportedFile) -> bool {
        let reports = self.lock();
        reports.pending.contains(&file) || reports.failed.contains_key(&file)
    }

    /// Removes a pending report, and returns whether there was one.
    pub(crate) fn remove(&self, file: ReportedFile) -> bool {
        self.lock().pending.remove(&file)
    }

    pub(crate) fn add_outcome(&self, file: ReportedFile, path: PathBuf, result: io::Result<()>) {
        let mut reports = self.lock();
        reports.pending.remove(&file);
        let last = reports.retried.remove(&file);
        if let Err(error) = &result {
            use io::ErrorKind::{InvalidData, NotFound, Other, UnexpectedEof};

            let is_damage = [InvalidData, NotFound, Other, UnexpectedEof].contains(&error.kind());
            let length = match last {
                None => 1,
                Some(_) if is_damage => PAUSE_AFTER_DAMAGE,
                Some(last) => (2 * last.length).min(PAUSE_MAX),
            };
            reports.failed.insert(
                file,
                Pause {
                    length,
                    left: length,
                },
            );
        }
        reports.outcomes.push((path, result));
    }
}

/// Reported files of any of a shard's logs.
#[derive(Debug)]
pub struct DamagedFiles(BTreeSet<ReportedFile>);

impl DamagedFiles {
    pub(crate) fn of(&self, log: LogNumber) -> impl Iterator<Item = (SegmentId, FileKind)> {
        let own = self.0.iter().filter(move |(number, ..)| *number == log);
        own.map(|&(_, segment, kind)| (segment, kind))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Offset;

    use super::*;
    use crate::FileCache;
    use crate::disk::SimDisk;

    /// The minutes in which a file that is read all the time is rebuilt, with a repair after an hour.
    fn attempts(failure: io::ErrorKind) -> Vec<u32> {
        let log = FileCache::<SimDisk>::new(8).next_log_number();
        let file = (log, SegmentId::plain(Offset::ZERO), FileKind::Offsets);
        let (reports, mut minutes) = (DamageReports::default(), Vec::new());
        for minute in 0..70 {
            if minute == 60 {
                reports.retry_soon();
            }
            reports.retry_failed();
            reports.add(file);
            if reports.take_pending().is_some() {
                reports.add_outcome(file, PathBuf::new(), Err(failure.into()));
                minutes.push(minute);
            }
        }
        minutes
    }

    #[test]
    fn a_failed_rebuild_is_repeated_only_while_it_can_succeed() {
        assert_eq!(attempts(io::ErrorKind::InvalidData), [0, 1, 60]);
        assert_eq!(
            attempts(io::ErrorKind::StorageFull),
            [0, 1, 3, 7, 15, 31, 47, 60]
        );
    }
}
