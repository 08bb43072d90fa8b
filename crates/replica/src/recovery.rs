//! Opens a shard from stable storage: loads the manifest, then replays the journal.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_consensus::{Entry, EntryKind as RaftKind, Group, GroupState, HardState, Membership};
use thalweg_log::disk::Disk;
use thalweg_log::journal::{
    EntryKind, Journal, JournalError, JournalOptions, Payloads, ReplayedEntry, Saved, ShardId,
};
use thalweg_log::manifest::{GroupManifest, Manifest, ManifestError};
use thalweg_log::partition::{LogRemoval, LogState, RecoverError, RecoveredEntry, ReplayFilter};
use thalweg_log::{FileCache, GroupId, PartitionFiles, PartitionLog};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, Offset, Term};

use crate::damaged::{
    DamagedReplica, IsDispensable, OpenFailure, ReplicaIdentity, is_damage, leave_out,
};
use crate::directories::RemovedLog;
use crate::group_commit::journal_hard_state;
use crate::limits::{BLOCKS_IN_FLIGHT_MAX, WRITE_BEHIND_BYTES_MAX};
use crate::mirror::apply_mirror_note;
use crate::partition::Replica;
use crate::producer_limit::ProducerLimit;
use crate::saved_entries::ReplayInput;
use crate::snapshot::{StoredSnapshot, open_from_snapshot};
use crate::spec_codec::{SpecError, StoredSpec};
use crate::write_caching::{Restored, check_restored, restore_cached};
use crate::{PartitionSpec, Shard, ShardConfig};

/// Why a shard does not open. Nothing was truncated or removed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The manifest is damaged or unreadable.
    #[error("the manifest cannot be used: {0}")]
    Manifest(#[from] ManifestError),
    /// The journal is damaged or unreadable.
    #[error("the journal cannot be used: {0}")]
    Journal(#[from] JournalError),
    /// A file or directory cannot be accessed.
    #[error("{path}: {source}")]
    Io {
        /// Its path.
        path: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A stored partition spec is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// A partition's log cannot be opened.
    #[error("partition {directory} cannot be opened: {cause}")]
    Log {
        /// Its directory.
        directory: String,
        /// The underlying error.
        cause: String,
    },
    /// A partition's journal entries do not match its log.
    #[error("partition {directory} cannot be recovered: {cause}")]
    Recover {
        /// Its directory.
        directory: String,
        /// The underlying error.
        #[source]
        cause: RecoverError,
    },
}

/// A partition during recovery.
struct Recovering<D: Disk> {
    spec: PartitionSpec,
    dir: String,
    /// The membership and the index of its entry, unless it is the initial one.
    members: Option<(LogIndex, Membership)>,
    hard_state: HardState,
    log: PartitionLog<D>,
    /// The directory names of its earlier logs, as far as the journal knows.
    old_dirs: BTreeSet<String>,
}

impl<D: Disk> Shard<D> {
    /// Opens the shard, creating its directory if needed, and recovers everything that was
    /// acknowledged. The time depends on the journal's contents, not on the total amount of data.
    ///
    /// # Errors
    /// Something on stable storage is damaged or unreadable. The error names it.
    pub fn open(disk: D, config: ShardConfig, now: Now) -> Result<Self, OpenError> {
        Self::open_around_damage(disk, config, now, |_, _| false)
    }

    /// As [`Self::open`], but leaves out the damaged replicas for which `is_dispensable` holds,
    /// given their partition and whether it has other voters: see [`Self::damaged`].
    ///
    /// # Errors
    /// Anything else is damaged or cannot be read.
    pub fn open_around_damage(
        disk: D,
        config: ShardConfig,
        now: Now,
        is_dispensable: IsDispensable,
    ) -> Result<Self, OpenError> {
        let io = |source| OpenError::Io {
            path: config.dir.display().to_string(),
            source,
        };

        disk.create_dir_all(&config.dir).map_err(io)?;
        let (mut manifest, state) = Manifest::open(&disk, &config.dir)?;
        manifest.set_bytes_min(config.manifest_bytes_min);

        let shard = ShardId {
            directory: config.directory,
            shard: 0,
        };
        let options = JournalOptions {
            depth: BLOCKS_IN_FLIGHT_MAX,
            ..config.journal
        };
        let journal_dir = config.dir.join("journal");
        let checkpoints = (state.checkpoint, manifest.settled_checkpoint());
        let (mut journal, replay) =
            Journal::load(&disk, &journal_dir, shard, checkpoints, options)?;
        let files = FileCache::new(disk.thresholds().cached_files_max());

        let mut recovery = Recovery {
            disk: &disk,
            config: &config,
            files: &files,
            groups: BTreeMap::new(),
            unwritten_bytes: 0,
            is_dispensable,
            damaged: Vec::new(),
            incomplete: Vec::new(),
            created: BTreeMap::new(),
            producer_limit: ProducerLimit::default(),
        };

        let saved = Saved::new(disk.clone(), journal_dir);
        let mut history = ReplayInput::read(&saved, state.groups, replay.entries).map_err(io)?;
        recovery.replay_all(&history, &mut journal.payloads(), now)?;
        let logs = recovery.groups.iter_mut();
        let logs = logs.map(|(&group, partition)| (group, &partition.spec, &mut partition.log));
        let (cached, cache_result) = restore_cached((&disk, &config), logs, now);
        if manifest.has_cache_mark() {
            check_restored(&config, &cache_result)?;
        }
        recovery.finish()?;
        let Recovery {
            groups,
            mut damaged,
            incomplete,
            created,
            producer_limit,
            ..
        } = recovery;
        history.created = created;

        // Write nothing until everything has been read successfully.
        if journal.must_settle() {
            manifest.settle().map_err(io)?;
            journal.settle()?;
        }
        journal.start()?;

        let mut opened = Self::empty(disk, config, files, journal, manifest);
        opened.producer_limit = producer_limit;
        for (group, recovering) in groups {
            let stored = recovering.identity();
            if let Err(failure) = opened.adopt(group, recovering, cached.get(&group)) {
                damaged.push(leave_out(group, Some(stored), failure, is_dispensable)?);
            }
        }
        for (group, path) in incomplete {
            opened.mark_corrupt(group, &format!("{} is missing", path.display()));
        }

        opened.resume_cached(cached, cache_result);

        let tidied = opened.save_damaged(&saved, &history, damaged);
        tidied
            .and_then(|()| opened.remove_leftovers())
            .map_err(|source| OpenError::Io {
                path: opened.config.dir.display().to_string(),
                source,
            })?;
        opened.inherit_cache_mark();
        Ok(opened)
    }

    fn adopt(
        &mut self,
        group: GroupId,
        recovering: Recovering<D>,
        cached: Option<&Restored>,
    ) -> Result<(), OpenFailure> {
        let Recovering {
            spec,
            dir,
            members,
            hard_state,
            mut log,
            old_dirs,
        } = recovering;

        for old_dir in old_dirs.into_iter().filter(|old_dir| *old_dir != dir) {
            let path = self.config.dir.join(&old_dir);
            self.directories.reserve(old_dir.clone());
            self.directories.queue_removal(RemovedLog {
                group: None,
                dir: old_dir,
                removal: Some(LogRemoval::new(self.disk.clone(), path)),
            });
        }

        if is_only_replica(&spec, members.as_ref(), &log) {
            log.rebuild_entries_read_at_start();
        }
        let mut state = group_state(&spec, members, hard_state, &log)
            .map_err(|error| log_error(&dir, &error))?;
        if let Some(cached) = cached {
            cached.exclude_from_state(&mut state);
        }
        let raft = Group::new(self.group_config(group, &spec), state);
        let mark = committed_end(&log, raft.committed());
        let mark = mark.map_err(|error| log_error(&dir, &error))?;
        let inline_bytes_max = self.config.journal.inline_bytes_max;
        let mut replica = Replica::new(group, spec, dir, raft, log, inline_bytes_max);
        replica.high_watermark = replica.high_watermark.max(mark);
        if let Some(cached) = cached {
            cached.exclude_from_offsets(&mut replica);
        }
        replica
            .recover_log_start()
            .map_err(|error| log_error(&replica.dir, &error))?;

        self.by_partition
            .insert(replica.spec.topic_partition(), group);
        self.directories.reserve(replica.dir.clone());
        self.next_group = self.next_group.max(GroupId(group.0 + 1));
        let (end, waiting) = (replica.log.log_end(), replica.log.waiting_bytes());
        if let Some(waiting) = usize::try_from(waiting).ok().filter(|&waiting| waiting > 0) {
            self.write_behind.record(group, end, waiting);
        }

        self.insert(replica);
        Ok(())
    }
}

struct Recovery<'a, D: Disk> {
    disk: &'a D,
    config: &'a ShardConfig,
    files: &'a FileCache<D>,
    groups: BTreeMap<GroupId, Recovering<D>>,
    /// Replayed bytes that are not yet in their segments.
    unwritten_bytes: u64,
    is_dispensable: IsDispensable,
    damaged: Vec<DamagedReplica>,
    /// Replicas that lack the file of an older segment.
    incomplete: Vec<(GroupId, std::path::PathBuf)>,
    created: BTreeMap<GroupId, GroupManifest>,
    producer_limit: ProducerLimit,
}

impl<D: Disk> Recovering<D> {
    fn identity(&self) -> ReplicaIdentity {
        let members = self.members.as_ref();
        ReplicaIdentity {
            partition: self.spec.topic_partition(),
            replica: self.spec.replica,
            directory: self.dir.clone(),
            has_other_voters: members.map_or(self.spec.voters.len() > 1, |(_, members)| {
                members.voters != [self.spec.replica]
            }),
        }
    }
}

impl<D: Disk> Recovery<'_, D> {
    fn open(&self, stored: &StoredSpec, state: &LogState) -> PartitionLog<D> {
        let path = self.config.dir.join(&stored.directory);
        let home = PartitionFiles::new(self.disk.clone(), path, stored.spec.topic, self.files);
        PartitionLog::open(home, stored.spec.config.clone(), state)
    }

    fn replay_all(
        &mut self,
        history: &ReplayInput,
        payloads: &mut Payloads<'_, D>,
        now: Now,
    ) -> Result<(), OpenError> {
        for (&group, manifest) in &history.checkpointed {
            self.restore(group, manifest)?;
            if let Some(reason) = history.unreadable.get(&group) {
                let cause = std::io::Error::other(reason.clone());
                self.mark_damaged(group, log_error(&manifest.directory, &cause))?;
            }
        }

        for (entry, superseded) in history
            .entries
            .iter()
            .zip(find_superseded(&history.entries))
        {
            if self
                .damaged
                .iter()
                .any(|damaged| damaged.group == entry.group)
            {
                continue;
            }
            let producers = self.producers_of(entry.group);
            let replayed = match entry.kind {
                EntryKind::Begin => self.replay_snapshot(entry, payloads, superseded),
                _ if superseded => Ok(()),
                EntryKind::Append { .. }
                | EntryKind::Truncate
                | EntryKind::HardState { .. }
                | EntryKind::Membership
                | EntryKind::Checkpoint { .. } => self.replay(entry, payloads, now),
            };
            if let Err(failure) = replayed {
                self.mark_damaged(entry.group, failure)?;
            }
            self.limit_producers(entry.group, producers);
        }

        Ok(())
    }

    fn producers_of(&self, group: GroupId) -> usize {
        let partition = self.groups.get(&group);
        partition.map_or(0, |partition| partition.log.producers().len())
    }

    /// Counts the producers that a partition has loaded since it had `before` of them.
    fn limit_producers(&mut self, group: GroupId, before: usize) {
        let added = self.producers_of(group).saturating_sub(before);
        let (limit, thresholds) = (&mut self.producer_limit, self.disk.thresholds());
        limit.totals.states += added;
        if added > 0 && limit.totals.states > thresholds.producers_loaded_max() {
            let all = self.groups.values_mut();
            limit.evict_oldest(all.map(|it| it.log.producers_mut()), thresholds);
        }
    }

    fn mark_damaged(&mut self, group: GroupId, failure: OpenFailure) -> Result<(), OpenError> {
        let stored = self
            .groups
            .remove(&group)
            .as_ref()
            .map(Recovering::identity);
        let damaged = leave_out(group, stored, failure, self.is_dispensable)?;
        self.damaged.push(damaged);
        Ok(())
    }

    fn restore(&mut self, group: GroupId, manifest: &GroupManifest) -> Result<(), OpenError> {
        let stored = PartitionSpec::from_bytes(&manifest.membership)?;
        let log = self.open(&stored, &manifest.log);
        let StoredSpec {
            spec,
            directory: dir,
            members,
        } = stored;
        let stored = manifest.hard_state;
        let hard_state = HardState {
            term: stored.term,
            vote: stored.vote,
            commit: stored.commit,
        };

        self.groups.insert(
            group,
            Recovering {
                spec,
                dir,
                members,
                hard_state,
                log,
                old_dirs: BTreeSet::new(),
            },
        );
        Ok(())
    }

    fn replay(
        &mut self,
        entry: &ReplayedEntry,
        payloads: &mut Payloads<'_, D>,
        now: Now,
    ) -> Result<(), OpenFailure> {
        if entry.kind == EntryKind::Membership && !self.groups.contains_key(&entry.group) {
            return Ok(self.create(entry, payloads)?);
        }

        // An unknown group was removed, and the manifest already records that.
        let Some(partition) = self.groups.get_mut(&entry.group) else {
            return Ok(());
        };

        match entry.kind {
            EntryKind::HardState { vote } => {
                // The manifest may have a later one, which never was in a durable block.
                if entry.term >= partition.hard_state.term {
                    let commit = entry.index.max(partition.hard_state.commit);
                    let term = entry.term;
                    partition.hard_state = HardState { term, vote, commit };
                }
            }
            EntryKind::Append { base_offset } => {
                let recovered = RecoveredEntry {
                    index: entry.index,
                    term: entry.term,
                    base_offset,
                    length: entry.payload_bytes,
                    checksum: entry.payload_crc,
                };
                let mut failed_read = None;
                let fetch = || match &entry.location {
                    Some(location) => payloads
                        .read(location)
                        .inspect_err(|error| failed_read = Some(error.kind())),
                    None => Err(std::io::Error::other(format!(
                        "entry {} was synced in its segment, where it is missing or damaged",
                        entry.index
                    ))),
                };
                let divisor = self.disk.thresholds().write_behind_divisor;
                let bytes_max = (WRITE_BEHIND_BYTES_MAX / divisor) as u64;
                let bytes_before = partition.log.waiting_bytes();
                if let Err(cause) = partition.log.recover_append(&recovered, now, fetch) {
                    // An entry that cannot be read cannot be saved either, so only another voter
                    // can make up for it.
                    let is_recoverable =
                        failed_read.is_none() || partition.identity().has_other_voters;
                    let damage = failed_read.and_then(|kind| payloads.damage(entry, kind));
                    if let Some(damage) = damage.filter(|_| !is_recoverable) {
                        return Err(damage.into());
                    }
                    let (is_damage, directory) =
                        (is_recoverable && is_damage(&cause), partition.dir.clone());
                    return Err(OpenFailure::new(
                        is_damage,
                        OpenError::Recover { directory, cause },
                    ));
                }
                apply_mirror_note(&mut partition.log);
                self.unwritten_bytes += partition.log.waiting_bytes().saturating_sub(bytes_before);
                if self.unwritten_bytes > bytes_max {
                    self.unwritten_bytes -= partition.log.waiting_bytes();
                    let written = partition.log.write_out();
                    written.map_err(|error| log_error(&partition.dir, &error))?;
                }
            }
            EntryKind::Truncate => {
                let truncated = partition.log.recover_truncate(entry.index);
                truncated.map_err(|error| log_error(&partition.dir, &error))?;
            }
            EntryKind::Begin | EntryKind::Membership | EntryKind::Checkpoint { .. } => {}
        }

        Ok(())
    }

    /// Makes the logs ready for appends.
    fn finish(&mut self) -> Result<(), OpenError> {
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            let producers = self.producers_of(group);
            let mut partition = self.groups.remove(&group).expect("it was just listed");
            let stored = partition.identity();
            let mut opened = partition.log.finish_recovery();
            let can_be_left_out = stored.can_be_left_out(self.is_dispensable);
            // A log that the node cannot start without is read from its beginning.
            let is_read_at_start = !(self.is_dispensable)(stored.partition, false);
            if stored.has_other_voters && can_be_left_out && is_read_at_start {
                opened = opened.and_then(|()| Ok(partition.log.check_files()?));
            } else if stored.has_other_voters && can_be_left_out {
                // Without an older segment it still votes, or two such replicas would take the
                // quorum from an intact third. It is marked, so it does not lead.
                opened = opened.and_then(|()| {
                    let missing = partition.log.missing_older_file()?;
                    self.incomplete.extend(missing.map(|path| (group, path)));
                    Ok(())
                });
            } else if can_be_left_out {
                // An only replica serves what it has left, but no checkpoint can succeed with
                // appends that have no file.
                opened = opened.and_then(|()| Ok(partition.log.check_active_file()?));
            }
            if let Err(error) = opened {
                let failure = log_error(&partition.dir, &error);
                self.damaged.push(leave_out(
                    group,
                    Some(stored),
                    failure,
                    self.is_dispensable,
                )?);
            } else {
                self.groups.insert(group, partition);
                self.limit_producers(group, producers);
            }
        }

        Ok(())
    }

    /// Restores a partition that was created since the last checkpoint.
    fn create(
        &mut self,
        entry: &ReplayedEntry,
        payloads: &mut Payloads<'_, D>,
    ) -> Result<(), OpenError> {
        let payload = payload_of(entry, payloads)?;
        let stored = PartitionSpec::from_bytes(&payload)?;
        let first = GroupManifest {
            topic: stored.spec.topic,
            topic_name: stored.spec.topic_name,
            partition: stored.spec.partition,
            directory: stored.directory,
            replica: stored.spec.replica,
            hard_state: journal_hard_state(&HardState::default()),
            membership: payload,
            log: LogState::default(),
        };
        self.restore(entry.group, &first)?;
        self.created.insert(entry.group, first);
        Ok(())
    }
}

impl<D: Disk> Recovery<'_, D> {
    /// Replays the installation of a snapshot. `superseded` means that a later snapshot replaced
    /// it.
    fn replay_snapshot(
        &mut self,
        entry: &ReplayedEntry,
        payloads: &mut Payloads<'_, D>,
        superseded: bool,
    ) -> Result<(), OpenFailure> {
        let Some(partition) = self.groups.get_mut(&entry.group) else {
            return Ok(());
        };
        let StoredSnapshot { spec, old_dir, log } =
            StoredSnapshot::from_bytes(payload_of(entry, payloads)?)?;
        if entry.index == LogIndex(0) {
            // An inherited log was discarded, and its commit index with it.
            partition.hard_state.commit = entry.index;
        }
        partition.old_dirs.extend([old_dir, spec.directory.clone()]);
        if superseded || partition.dir == spec.directory {
            return Ok(()); // Superseded, or already in a checkpoint.
        }
        let (root, dir) = (&self.config.dir, &spec.directory);
        let opened = open_from_snapshot(self.disk, root, dir, self.files, &spec.spec, &log);
        partition.log = opened.map_err(|error| log_error(&spec.directory, &error))?;
        partition.dir = spec.directory;
        partition.members = spec.members;
        Ok(())
    }
}

fn payload_of<D: Disk>(
    entry: &ReplayedEntry,
    payloads: &mut Payloads<'_, D>,
) -> Result<Bytes, OpenError> {
    let location = entry.location.as_ref().ok_or(SpecError)?;
    let payload = payloads.read(location);
    payload.map_err(|source| match payloads.damage(entry, source.kind()) {
        Some(damage) => damage.into(),
        None => OpenError::Io {
            path: "journal".to_owned(),
            source,
        },
    })
}

fn log_error(dir: &str, error: &(impl std::error::Error + 'static)) -> OpenFailure {
    let (directory, cause) = (dir.to_owned(), error.to_string());
    OpenFailure::new(is_damage(error), OpenError::Log { directory, cause })
}

/// For each journal entry, whether a later one of the same group supersedes it.
pub(crate) fn find_superseded(entries: &[ReplayedEntry]) -> Vec<bool> {
    let mut later: BTreeMap<GroupId, ReplayFilter> = BTreeMap::new();
    let mut superseded = vec![false; entries.len()];
    for (entry, superseded) in entries.iter().zip(&mut superseded).rev() {
        let later = later.entry(entry.group).or_default();
        *superseded = match entry.kind {
            EntryKind::Append { .. } => later.supersedes_append(entry.index),
            EntryKind::Truncate => later.supersedes_truncation(entry.index),
            EntryKind::Begin => later.supersedes_snapshot(),
            EntryKind::HardState { .. } | EntryKind::Membership | EntryKind::Checkpoint { .. } => {
                false
            }
        };
    }
    superseded
}

/// Whether the group has no other member, and its log has no later change of members.
fn is_only_replica<D: Disk>(
    spec: &PartitionSpec,
    members: Option<&(LogIndex, Membership)>,
    log: &PartitionLog<D>,
) -> bool {
    let alone = Membership {
        voters: vec![spec.replica],
        ..Membership::default()
    };
    let initial = spec.voters.iter().map(|&(replica, _)| replica);
    let mut later = log.internal_after(members.map_or(LogIndex(0), |(index, _)| *index));
    members.map_or_else(
        || initial.eq([spec.replica]),
        |(_, members)| *members == alone,
    ) && later.all(|(_, payload)| RaftKind::of_stored(payload) != RaftKind::Membership)
}

/// The high watermark that corresponds to a commit index.
pub(crate) fn committed_end<D: Disk>(
    log: &PartitionLog<D>,
    committed: LogIndex,
) -> std::io::Result<Offset> {
    let entry = log.entry_at(committed)?;
    let end = entry.map(|entry| entry.record.next_offset());
    // Entries before the first remaining one were committed when they were removed or compacted.
    Ok(end.unwrap_or_else(|| log.offset_before_entries()))
}

pub(crate) fn group_state<D: Disk>(
    spec: &PartitionSpec,
    members: Option<(LogIndex, Membership)>,
    hard_state: HardState,
    log: &PartitionLog<D>,
) -> std::io::Result<GroupState> {
    let (membership_index, membership) = members.unwrap_or_else(|| {
        let voters = spec.voters.iter().map(|&(replica, _)| replica).collect();
        let initial = Membership {
            voters,
            ..Membership::default()
        };
        (LogIndex(0), initial)
    });
    let changes = changes_after(log, membership_index)?;

    let (before, last) = (log.before_first_entry(), log.last_entry());
    let alone = membership.voters == [spec.replica] && membership.voters_outgoing.is_empty()
        || defect::is_on(Defect::RestartCommitsAll);
    let state = GroupState {
        hard_state,
        membership,
        membership_index,
        changes,
        start: (before.index, before.term),
        terms: Vec::new(),
        last: last.index,
    };

    if alone && state.changes.is_empty() {
        // Everything that a sole voter has on stable storage is committed.
        let hard_state = HardState {
            commit: last.index,
            ..hard_state
        };
        return Ok(GroupState {
            hard_state,
            start: (last.index, last.term),
            ..state
        });
    }

    let commit = hard_state.commit.clamp(before.index, last.index);
    let hard_state = HardState {
        commit,
        ..hard_state
    };
    Ok(GroupState {
        hard_state,
        terms: term_runs(log, before.index.next(), last.index)?,
        ..state
    })
}

/// The membership entries after `index`, the entry of the stored membership.
fn changes_after<D: Disk>(log: &PartitionLog<D>, index: LogIndex) -> std::io::Result<Vec<Entry>> {
    let mut changes = Vec::new();
    for (index, payload) in log.internal_after(index) {
        let kind = RaftKind::of_stored(payload);
        if let Some(term) = log.term_at(index)? {
            changes.push(Entry {
                index,
                term,
                kind,
                data: payload.clone(),
            });
        }
    }
    changes.retain(|change| change.kind == RaftKind::Membership);
    Ok(changes)
}

/// First index of each term from `first` to `last`. Terms never decrease, so a binary search finds
/// the end of each.
pub(crate) fn term_runs<D: Disk>(
    log: &PartitionLog<D>,
    first: LogIndex,
    last: LogIndex,
) -> std::io::Result<Vec<(LogIndex, Term)>> {
    let term_at = |index| {
        let missing =
            || std::io::Error::other("an entry between the first and the last is missing");
        log.term_at(index)?.ok_or_else(missing)
    };

    let mut runs = Vec::new();
    let mut next = first;
    while next <= last {
        let term = term_at(next)?;
        runs.push((next, term));
        let (mut inside, mut beyond) = (next.0, last.0 + 1);
        while beyond - inside > 1 {
            let middle = inside + (beyond - inside) / 2;
            if term_at(LogIndex(middle))? == term {
                inside = middle;
            } else {
                beyond = middle;
            }
        }
        next = LogIndex(beyond);
    }

    Ok(runs)
}
