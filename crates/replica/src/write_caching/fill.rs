//! Puts new entries into the write cache. An I/O thread does that for all replicas together, one job
//! at a time.

use thalweg_consensus::Role as RaftRole;
use thalweg_log::disk::Disk;
use thalweg_log::partition::RangeWrite;
use thalweg_log::write_cache::{CacheWritten, CachedEntry, EntryId};
use thalweg_log::{GroupId, crc32c};
use thalweg_model::{Now, Offset};

use super::{CachedRun, EntryInFile};
use crate::group_commit::{BlockAttachments, first_offset};
use crate::limits::{BULK_JOB_BYTES, CACHE_RETRY_MS, CACHED_BYTES_MAX, CACHED_IN_FILE_BYTES_MAX};
use crate::partition::Replica;
use crate::{Effect, PeerMessage, RangeWriteJob, Shard};

/// The entries of one replica in a job.
#[derive(Debug)]
pub(super) struct Extension {
    run: CachedRun,
    /// The entries if they get no copy, and the offset up to which the segment must have records.
    in_file: Option<(Vec<EntryInFile>, Offset)>,
}

/// A job that is being put together.
struct NextJob<D: Disk> {
    /// The bytes that further records may take.
    room: usize,
    /// The bytes of all entries that would then be cached.
    unsynced_bytes: u64,
    entries: Vec<CachedEntry>,
    ranges: Vec<(GroupId, RangeWrite<D>)>,
    extensions: Vec<Extension>,
}

impl<D: Disk> Shard<D> {
    /// Starts a job with the new entries of all caching replicas, unless one is in flight.
    pub(crate) fn cache_writes(&mut self, now: Now) {
        self.release_durable();
        self.request_cache_mark();
        let is_busy = !self.caching.in_flight.is_empty();
        if self.caching.changed.is_empty() || is_busy || self.failed.is_some() {
            return;
        }

        let is_paused = self.caching.retry_from.is_some_and(|at| now.tick < at);
        let has_room = !is_paused && self.caching.unsynced_bytes < CACHED_BYTES_MAX;
        let mut job = NextJob {
            room: if has_room {
                self.caching.cache.room()
            } else {
                0
            },
            unsynced_bytes: self.caching.unsynced_bytes,
            entries: Vec::new(),
            ranges: Vec::new(),
            extensions: Vec::new(),
        };
        let changed = std::mem::take(&mut self.caching.changed);
        let mut left_over = Vec::new();
        for &group in &changed {
            if job.room > 0 && !self.add_uncached(group, &mut job, now) {
                left_over.push(group);
            }
            self.acknowledge_cached(group);
        }

        if !job.entries.is_empty() {
            self.caching.changed.extend(left_over);
            self.caching.in_flight = job.extensions;
            self.caching.jobs += 1;
            self.effects.push(Effect::WriteStretches(RangeWriteJob {
                ranges: job.ranges,
                cache: Some(Box::new(self.caching.cache.write(job.entries))),
            }));
        }
    }

    /// Adds a replica's entries that are neither durable nor cached. Returns false if some of them
    /// have found no room.
    fn add_uncached(&mut self, group: GroupId, job: &mut NextJob<D>, now: Now) -> bool {
        let replica = self.replicas.get(&group);
        let Some(replica) = replica.filter(|replica| self.caching.limits_of(replica).is_some())
        else {
            return true;
        };
        // Records that get a bulk write anyway need no copy.
        let is_in_file = replica.may_bypass_journal()
            && replica.log.takes_bulk()
            && replica.log.takes_range_writes()
            && self
                .bulk_bytes_min()
                .is_some_and(|min| replica.has_bulk_backlog(min));
        let is_too_far_ahead = replica.in_file_bytes >= CACHED_IN_FILE_BYTES_MAX
            || job.unsynced_bytes >= CACHED_BYTES_MAX
            || !replica.group.is_alone() && self.caching.is_lagging(now.tick);
        // The entries of a stalled replica would not be synced soon.
        if is_in_file && is_too_far_ahead || replica.is_stalled() {
            return true;
        }
        self.append_for_cache(group, is_in_file, job.room, now);

        let replica = self.replicas.get_mut(&group).expect("it was just found");
        let mut uncached = replica.uncached(is_in_file).peekable();
        let mut entries = Vec::new();
        while let Some(entry) = uncached.next_if(|entry| entry.record_bytes() <= job.room) {
            job.room -= entry.record_bytes();
            entries.push(entry);
        }
        let is_complete = uncached.peek().is_none();
        drop(uncached);
        let Some(last) = entries.last() else {
            return is_complete;
        };

        // The next append reports a failure, and the end of the job notices it.
        if is_in_file && let Ok(Some(range)) = replica.log.write_to_end() {
            job.ranges.push((group, range));
        }
        let in_file = || Vec::from_iter(entries.iter().map(EntryInFile::of));
        let bytes = entries.iter().map(|entry| u64::from(entry.bytes)).sum();
        job.unsynced_bytes += bytes;
        job.extensions.push(Extension {
            run: CachedRun {
                group,
                term: last.id.term,
                last: last.id.index,
                count: entries.len() as u64,
                bytes,
                cached_at: now.tick,
            },
            in_file: is_in_file.then(|| (in_file(), replica.log.log_end())),
        });
        job.entries.append(&mut entries);
        is_complete
    }

    /// Puts records into the log before their turn in the journal. Every earlier entry has to be
    /// cached or durable, so the limits of the cache also limit their memory.
    fn append_for_cache(&mut self, group: GroupId, is_in_file: bool, room: usize, now: Now) {
        let replica = &self.replicas[&group];
        let last = replica.log.last_entry().index;
        if replica.cached_index() < last || replica.rejects_appends {
            return;
        }
        if is_in_file {
            let mut attachments = BlockAttachments::default();
            self.append_backlog(group, BULK_JOB_BYTES, &mut attachments, now);
            self.note_appends(group, &mut attachments);
        } else if replica.has_pending()
            && replica.group.last_index() == last
            && !self.pauses_for_segments(group)
        {
            self.propose(group, |bytes| bytes <= room, now);
            self.process_ready(group);
        }
    }

    /// Acknowledges or reports the entries of a job that has ended.
    pub(crate) fn cache_written(&mut self, written: CacheWritten) {
        let extensions = std::mem::take(&mut self.caching.in_flight);
        if let Err(error) = self.caching.cache.written(written) {
            let retry_from = self.latest.tick.after_ms(CACHE_RETRY_MS);
            if self.caching.retry_from.replace(retry_from).is_none() {
                self.effects.push(Effect::Warning(format!(
                    "cannot write to the write cache, so writes wait for their syncs: {error}"
                )));
            }
            return;
        }

        self.caching.retry_from = None;
        for extension in extensions {
            let group = extension.run.group;
            self.caching.add_unsynced(extension.run);
            let Some(replica) = self.replicas.get_mut(&group) else {
                continue;
            };
            self.caching.note_change(replica);
            let is_permitted = self.caching.limits_of(replica).is_some();
            if !is_permitted || self.failed.is_some() || !replica.extend_cached(extension) {
                continue;
            }
            if let RaftRole::Follower { leader: Some(to) } = replica.group.role() {
                let report = replica.group.cache_report(to, replica.cached_index());
                self.send(group, PeerMessage::Raft(report));
            } else if replica.group.role() == RaftRole::Leader
                && replica.in_file_bytes > 0
                && self.caching.unsynced_bytes > CACHED_IN_FILE_BYTES_MAX
            {
                // Slow followers get the entries from the log, so that memory stays bounded.
                replica.group.forget_entries(replica.cached_index());
            }
            self.acknowledge_cached(group);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// The entries that may be cached next. They end before a large one, which only its own sync
    /// makes durable. Without copies, they also end with the log.
    fn uncached(&self, is_in_file: bool) -> impl Iterator<Item = CachedEntry> {
        let entries = self.group.cacheable_after(self.cached_index());
        entries.map_while(move |entry| {
            let is_missing = is_in_file && entry.index > self.log.last_entry().index;
            if is_missing || self.large.is_large(entry.data.len()) {
                return None;
            }
            let checksum = self.log.checksum_of_newest(entry.index, entry.term);
            Some(CachedEntry {
                id: EntryId {
                    partition: self.spec.topic_partition(),
                    replica: self.spec.replica,
                    term: entry.term,
                    index: entry.index,
                },
                base: first_offset(&entry.data)?,
                bytes: u32::try_from(entry.data.len()).ok()?,
                checksum: checksum.unwrap_or_else(|| crc32c(&entry.data)),
                batches: (!is_in_file).then_some(entry.data),
            })
        })
    }

    /// Counts a job's entries as cached. Returns false if their segment lacks them, or if the term
    /// has changed, so that they may have been replaced.
    fn extend_cached(&mut self, Extension { run, in_file }: Extension) -> bool {
        if run.term != self.group.term() || !self.group.has_entry(run.last, run.term) {
            return false;
        }
        if let Some((entries, end)) = in_file {
            if self.log.unwritten_from().is_some_and(|first| first < end) {
                return false;
            }
            self.leave_in_file(&entries);
        }
        self.last_cached = (run.term, run.last);
        true
    }
}
