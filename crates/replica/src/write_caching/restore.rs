//! Takes back the entries that an earlier process had cached and not synced.
//!
//! Entries that are only in a segment file join the log before recovery ends, because the next
//! append would cut them off. They are not durable, so Raft gets them as new entries.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::path::Path;

use thalweg_consensus::{Entry, EntryKind, GroupState};
use thalweg_log::disk::Disk;
use thalweg_log::partition::{Recovered, RecoveredEntry};
use thalweg_log::write_cache::{CachedEntry, EntryId, FILE_NAME, WriteCache};
use thalweg_log::{GroupId, PartitionLog};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, Offset, Tick};

use super::{CachedRun, EntryInFile};
use crate::corrupt::is_unreadable;
use crate::damaged::is_damage;
use crate::follow::FollowError;
use crate::group_commit::BlockAttachments;
use crate::partition::{EntryEnd, Replica, Unwritten};
use crate::{Effect, OpenError, PartitionSpec, Shard, ShardConfig};

/// The cached entries that continue a replica's durable log.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    /// The first ones, which the log has now, each with its end offset.
    in_log: Vec<(EntryInFile, Offset)>,
    /// The others, all of which have their batches.
    copies: Vec<CachedEntry>,
}

/// Finds the cached entries of the logs that are being recovered. After an error, some may be missing.
pub(crate) fn restore_cached<'a, D: Disk + 'a>(
    (disk, config): (&D, &ShardConfig),
    logs: impl Iterator<Item = (GroupId, &'a PartitionSpec, &'a mut PartitionLog<D>)>,
    now: Now,
) -> (BTreeMap<GroupId, Restored>, io::Result<()>) {
    let by_replica =
        logs.map(|(group, spec, log)| ((spec.topic_partition(), spec.replica), (group, log)));
    let mut logs = BTreeMap::from_iter(by_replica);
    let is_wanted = |id: &EntryId| {
        let log = logs.get(&(id.partition, id.replica));
        let last = log.map(|(_, log)| log.last_entry());
        last.is_some_and(|last| id.term == last.term && id.index > last.index)
    };
    let entries = match read_in_order(disk, &config.dir, is_wanted) {
        Ok(_) if defect::is_on(Defect::CacheNotRestored) => Vec::new(),
        Ok(entries) => entries,
        Err(error) => return (BTreeMap::new(), Err(error)),
    };

    let (mut all, mut errors) = (BTreeMap::new(), Vec::new());
    let replica_of = |entry: &CachedEntry| (entry.id.partition, entry.id.replica);
    for own in entries.chunk_by(|a, b| replica_of(a) == replica_of(b)) {
        let (group, log) = logs.get_mut(&replica_of(&own[0])).expect("it was wanted");
        let restored: &mut Restored = all.entry(*group).or_default();
        errors.extend(restored.continue_log(log, own, now).err());
    }
    (all, deciding_error(errors))
}

/// The wanted entries of the cache in `dir`, sorted and without duplicates. Of two records of one
/// entry, that with the batches is kept.
pub(crate) fn read_in_order<D: Disk>(
    disk: &D,
    dir: &Path,
    is_wanted: impl Fn(&EntryId) -> bool,
) -> io::Result<Vec<CachedEntry>> {
    let mut entries = WriteCache::new(disk.clone(), dir, 0).read(is_wanted)?;
    entries.sort_unstable_by_key(|entry| (entry.id, entry.batches.is_none()));
    entries.dedup_by_key(|entry| entry.id);
    Ok(entries)
}

/// Those of a replica's sorted entries that follow the index `last` without a gap.
pub(crate) fn consecutive_after(last: LogIndex, entries: &[CachedEntry]) -> &[CachedEntry] {
    let numbered = entries.iter().zip(last.0 + 1..);
    let consecutive = numbered.take_while(|(entry, index)| entry.id.index.0 == *index);
    &entries[..consecutive.count()]
}

/// Returns one of the replicas' errors. Lost entries of one must not hide intact ones of another.
fn deciding_error(errors: Vec<io::Error>) -> io::Result<()> {
    errors.into_iter().min_by_key(is_lost).map_or(Ok(()), Err)
}

/// Whether an error means that entries are gone for good. That of a segment has the disk's as a cause.
fn is_lost(error: &io::Error) -> bool {
    let causes = std::iter::successors(Some(error as &dyn Error), |&error| error.source());
    let mut causes = causes.filter_map(|cause| cause.downcast_ref());
    is_damage(error) || causes.any(is_unreadable)
}

/// Fails if cached entries are intact but were not restored, as without a permission. They can only
/// be restored while the log has not changed, so a start would lose them.
pub(crate) fn check_restored(
    config: &ShardConfig,
    result: &io::Result<()>,
) -> Result<(), OpenError> {
    match result {
        Err(error) if !is_lost(error) => {
            let text = format!(
                "cannot restore its records, which may have no other copy: {error}; keep the file, remove the cause and start again"
            );
            Err(OpenError::Io {
                path: config.dir.join(FILE_NAME).display().to_string(),
                source: io::Error::new(error.kind(), text),
            })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Restored {
    fn continue_log<D: Disk>(
        &mut self,
        log: &mut PartitionLog<D>,
        entries: &[CachedEntry],
        now: Now,
    ) -> io::Result<()> {
        // A directory that is restored from a backup may have the cache of another history.
        if entries[0].base != log.log_end() {
            return Ok(());
        }
        let entries = consecutive_after(log.last_entry().index, entries);
        let last_in_file = entries.iter().rposition(|entry| entry.batches.is_none());
        let (in_file, copies) = entries.split_at(last_in_file.map_or(0, |at| at + 1));

        for entry in in_file {
            let recovered = RecoveredEntry {
                index: entry.id.index,
                term: entry.id.term,
                base_offset: Some(entry.base),
                length: entry.bytes,
                checksum: entry.checksum,
            };
            let mut is_lost = false;
            let fetch = || {
                is_lost = entry.batches.is_none();
                (entry.batches.clone()).ok_or_else(|| io::ErrorKind::NotFound.into())
            };
            match log.recover_append(&recovered, now, fetch) {
                Ok(Recovered::Intact | Recovered::Repaired) => {
                    self.in_log.push((EntryInFile::of(entry), log.log_end()));
                }
                Err(error) if !is_lost => return Err(io::Error::other(error)),
                Ok(Recovered::Known | Recovered::Noted | Recovered::Stale) | Err(_) => {
                    return Ok(());
                }
            }
        }
        self.copies = copies.to_vec();
        Ok(())
    }

    /// Takes the entries that are not durable out of a state that describes the whole log.
    pub(crate) fn exclude_from_state(&self, state: &mut GroupState) {
        let Some((first, _)) = self.in_log.first() else {
            return;
        };
        state.last = LogIndex(first.index.0 - 1);
        state.hard_state.commit = state.hard_state.commit.min(state.last);
        state.start.0 = state.start.0.min(state.last);
        state.terms.retain(|&(index, _)| index <= state.last);
    }

    /// The same for the offsets of a new replica.
    pub(crate) fn exclude_from_offsets<D: Disk>(&self, replica: &mut Replica<D>) {
        if let Some((first, _)) = self.in_log.first() {
            replica.durable_end = first.base;
            replica.high_watermark = replica.high_watermark.min(first.base);
            for uncommitted in &mut replica.uncommitted {
                uncommitted.end = first.base;
            }
        }
    }
}

impl<D: Disk> Shard<D> {
    /// Gives the restored entries to their Raft groups. They are then written like entries from a
    /// leader, and stay in the cache until they are durable.
    pub(crate) fn resume_cached(
        &mut self,
        all: BTreeMap<GroupId, Restored>,
        result: io::Result<()>,
    ) {
        if let Err(error) = result {
            self.caching.is_unreadable = true;
            self.effects.push(Effect::Warning(format!(
                "cannot read the write cache, so the newest records of topics with write.caching may be missing on this node: {error}"
            )));
        }

        let mut count = 0;
        for (group, restored) in all {
            self.process_ready(group);
            let replica = self.replicas.get_mut(&group);
            if let Some(run) = replica.and_then(|replica| replica.resume_cached(restored)) {
                count += run.count;
                self.caching.add_unsynced(run);
                self.process_ready(group);
            }
        }
        self.caching.cache.keep(count);
    }

    /// Whether the write cache could not be read when the shard was opened, so that its entries may
    /// be lost as after a power loss.
    #[must_use]
    pub fn is_cache_unreadable(&self) -> bool {
        self.caching.is_unreadable
    }
}

impl<D: Disk> Replica<D> {
    fn resume_cached(&mut self, Restored { in_log, copies }: Restored) -> Option<CachedRun> {
        let (term, durable) = self.group.last_entry();
        for &(entry, end) in &in_log {
            let (index, bytes) = (entry.index, entry.bytes as usize);
            self.uncommitted.push_back(EntryEnd { index, end, bytes });
            self.unwritten.push_back(Unwritten::InFile(entry));
            self.in_file_bytes += u64::from(entry.bytes);
        }
        if let Some((last, _)) = in_log.last() {
            let ready = self.group.restore_stored(last.index);
            (self.unwritten).extend(ready.map(|ready| Unwritten::Ready(ready, Vec::new())));
        }

        let mut bytes = self.in_file_bytes;
        for copy in copies {
            let entry = Entry {
                index: copy.id.index,
                term,
                kind: EntryKind::Data,
                data: copy.batches.unwrap_or_default(),
            };
            if self.group.restore(&entry) {
                bytes += u64::from(copy.bytes);
            }
        }

        let last = Some(self.group.last_index()).filter(|&last| last > durable)?;
        self.last_cached = (term, last);
        Some(CachedRun {
            cached_at: Tick(0),
            group: self.id,
            term,
            last,
            count: last.0 - durable.0,
            bytes,
        })
    }

    /// Appends the restored entries to the log, for a reader of a stopped node.
    pub(crate) fn append_restored(&mut self, now: Now) -> Result<(), FollowError> {
        for unwritten in std::mem::take(&mut self.unwritten) {
            if let Unwritten::Replicated(entry) = unwritten
                && entry.index == self.log.last_entry().index.next()
                && entry.index <= self.last_cached.1
            {
                self.append_replicated(&entry, &mut BlockAttachments::default(), now)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use io::ErrorKind::{InvalidData, StorageFull};

    use super::*;

    #[test]
    fn lost_entries_do_not_hide_an_error_that_must_stop_the_start() {
        for kinds in [[InvalidData, StorageFull], [StorageFull, InvalidData]] {
            let error = deciding_error(kinds.map(io::Error::from).into()).unwrap_err();
            assert_eq!(error.kind(), StorageFull);
            assert!(!is_lost(&error));
        }
    }
}
