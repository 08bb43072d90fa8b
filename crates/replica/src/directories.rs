//! The names of partition directories, and the removed logs that still occupy some of them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use thalweg_log::disk::Disk;
use thalweg_log::partition::LogRemoval;
use thalweg_log::{GroupId, PartitionLog};

use crate::limits::{CHECKPOINT_REMOVALS_MAX, LOOKUP_ERRORS_MAX};
use crate::segment_copy::staging_name;
use crate::{PartitionSpec, Shard};

/// A removed or replaced log. Its files are deleted once the manifest records that.
#[derive(Debug)]
pub(crate) struct RemovedLog<D: Disk> {
    /// The group, if it was removed too.
    pub(crate) group: Option<GroupId>,
    /// Name of its directory.
    pub(crate) dir: String,
    /// Its files, if it had any.
    pub(crate) removal: Option<LogRemoval<D>>,
}

impl<D: Disk> RemovedLog<D> {
    /// The old log of a replica that continues with another one.
    pub(crate) fn replaced(dir: String, log: PartitionLog<D>) -> Self {
        Self {
            group: None,
            dir,
            removal: log.removal(),
        }
    }
}

/// Keeps a directory name reserved for as long as files may exist under it.
#[derive(Debug)]
pub(crate) struct Directories<D: Disk> {
    /// Names of partition directories, those of removed partitions included. Each follows its lower
    /// case form.
    reserved: BTreeSet<(String, String)>,
    /// Logs whose removal is not yet in the manifest, oldest first.
    removed: Vec<RemovedLog<D>>,
    /// The former names of the directories that are being deleted.
    deleting: BTreeMap<PathBuf, String>,
}

impl<D: Disk> Default for Directories<D> {
    fn default() -> Self {
        Self {
            reserved: BTreeSet::new(),
            removed: Vec::new(),
            deleting: BTreeMap::new(),
        }
    }
}

impl<D: Disk> Directories<D> {
    pub(crate) fn reserve(&mut self, name: String) {
        self.reserved.insert((name.to_ascii_lowercase(), name));
    }

    pub(crate) fn release(&mut self, name: &str) {
        self.reserved
            .remove(&(name.to_ascii_lowercase(), name.to_owned()));
    }

    /// On macOS, the directories of the topics `orders` and `Orders` would be the same.
    fn is_reserved_in_any_case(&self, name: &str) -> bool {
        let first = (name.to_ascii_lowercase(), String::new());
        let found = self.reserved.range(&first..).next();
        found.is_some_and(|(lower, _)| *lower == first.0)
    }

    /// Queues a log for deletion after a checkpoint has dropped it from the manifest.
    pub(crate) fn queue_removal(&mut self, log: RemovedLog<D>) {
        self.removed.push(log);
    }

    pub(crate) fn pending_removals(&self) -> &[RemovedLog<D>] {
        &self.removed
    }

    /// How many of the oldest removed logs the next checkpoint drops. The last one is that of a
    /// group, because the group's staged logs precede it, and must not be deleted without it.
    pub(crate) fn removals_per_checkpoint(&self) -> usize {
        let counted = (1..).zip(&self.removed);
        let mut groups = counted.filter(|(_, log)| log.group.is_some() && log.removal.is_some());
        let last = groups.nth(CHECKPOINT_REMOVALS_MAX - 1);
        last.map_or(self.removed.len(), |(count, _)| count)
    }

    /// Marks the oldest `count` removed logs for deletion, and returns their files. The manifest must
    /// have dropped these logs. A renamed directory keeps its name reserved until it is deleted, because
    /// the removal of one of its segments may still be queued under the old path.
    pub(crate) fn finish_removals(&mut self, count: usize) -> Vec<LogRemoval<D>> {
        let mut removals = Vec::new();
        for RemovedLog { dir, removal, .. } in self.removed.drain(..count) {
            if let Some(removal) = removal.map(LogRemoval::mark_for_deletion) {
                self.deleting.insert(removal.dir().to_owned(), dir);
                removals.push(removal);
            } else {
                self.reserved.remove(&(dir.to_ascii_lowercase(), dir));
            }
        }
        removals
    }

    /// Releases the name of a directory under `root` that has been deleted.
    pub(crate) fn on_deleted(&mut self, dir: &Path, root: &Path) {
        let own = || dir.strip_prefix(root).unwrap_or(dir).display().to_string();
        let name = self.deleting.remove(dir).unwrap_or_else(own);
        self.release(&name);
    }
}

impl<D: Disk> Shard<D> {
    /// Reserves a directory name. It is Kafka's name, unless a removed partition's files still
    /// occupy that, possibly from an earlier process, or another name differs from it only in case.
    pub(crate) fn reserve_directory(&mut self, spec: &PartitionSpec) -> String {
        let base_name = spec.directory();
        let others = (0_u32..).map(|number| match number {
            0 => format!("{base_name}.{}", spec.topic),
            // Several removed replicas of the same partition may still have directories.
            _ => format!("{base_name}.{}.{number}", spec.topic),
        });
        let mut errors = 0;
        let dir = std::iter::once(base_name.clone())
            .chain(others)
            .find(|dir| !self.is_in_use(dir, &mut errors))
            .expect("there are more names than directories");
        self.directories.reserve(dir.clone());
        dir
    }

    /// A name that cannot be looked up counts as used, unless the disk fails for all of them. The
    /// first write then reports that.
    fn is_in_use(&self, dir: &str, errors: &mut u32) -> bool {
        let mut exists = || match self.disk.list(&self.config.dir.join(dir)) {
            Ok(_) => true,
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(_) => {
                *errors += 1;
                *errors <= LOOKUP_ERRORS_MAX
            }
        };
        let is_known = |name| self.directories.is_reserved_in_any_case(name);
        is_known(dir) || is_known(&staging_name(dir)) || exists()
    }
}
