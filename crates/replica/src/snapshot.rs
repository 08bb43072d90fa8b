//! Builds and installs Raft snapshots. A follower that needs entries which the leader no longer has
//! discards its log and restarts from the older part of the leader's, whose segments it copies
//! first (`segment_copy.rs`). It receives the rest as entries, which are whole batches.

use std::io;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_consensus::{Message, Snapshot};
use thalweg_log::disk::Disk;
use thalweg_log::incoming::install;
use thalweg_log::journal::{BlockBuilder, EntryKind as JournalKind, JournalEntry, Payload};
use thalweg_log::partition::{LogState, OpenError};
use thalweg_log::producers::ProducerStates;
use thalweg_log::{FileCache, GroupId, PartitionFiles, PartitionLog};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Term};

use crate::directories::RemovedLog;
use crate::group_commit::{BlockAttachments, Completion, DurableEvent, Filled};
use crate::limits::{SNAPSHOT_BYTES_MAX, SNAPSHOT_PRODUCERS_BYTES_MAX};
use crate::partition::{PendingSnapshot, Replica, Unwritten};
use crate::segment_copy::staging_name;
use crate::spec_codec::{SpecError, StoredSpec};
use crate::{Effect, PartitionSpec, Shard};

/// The journal record of an installed snapshot: the membership and the state of the new log.
#[derive(Debug)]
pub(crate) struct StoredSnapshot {
    pub(crate) spec: StoredSpec,
    /// Directory name of the discarded log.
    pub(crate) old_dir: String,
    pub(crate) log: LogState,
}

impl StoredSnapshot {
    fn to_bytes(spec: &Bytes, old_dir: &str, log: &Bytes) -> Bytes {
        let mut out = BytesMut::with_capacity(8 + spec.len() + old_dir.len() + log.len());
        for field in [spec, old_dir.as_bytes()] {
            out.put_u32(u32::try_from(field.len()).expect("names and descriptions are short"));
            out.put_slice(field);
        }
        out.put_slice(log);
        out.freeze()
    }

    pub(crate) fn from_bytes(mut bytes: Bytes) -> Result<Self, SpecError> {
        let spec = PartitionSpec::from_bytes(&take_field(&mut bytes)?)?;
        let old_dir = take_field(&mut bytes)?.to_vec();
        let old_dir = String::from_utf8(old_dir).map_err(|_other| SpecError)?;
        let log = LogState::decode(&bytes).map_err(|_other| SpecError)?;
        Ok(Self { spec, old_dir, log })
    }
}

fn take_field(bytes: &mut Bytes) -> Result<Bytes, SpecError> {
    let length = bytes.try_get_u32().map_err(|_short| SpecError)?;
    let length = usize::try_from(length).map_err(|_large| SpecError)?;
    if bytes.len() < length {
        return Err(SpecError);
    }
    Ok(bytes.split_to(length))
}

/// Decodes the log state in a snapshot. Returns `None` if it is too large, invalid or not portable.
pub(crate) fn decode_snapshot(bytes: &Bytes) -> Option<LogState> {
    if bytes.len() > SNAPSHOT_BYTES_MAX {
        return None;
    }
    let state = LogState::decode(bytes).ok()?;
    state.is_portable().then_some(state)
}

/// Whether the message's snapshot, if it has one, is valid.
pub(crate) fn is_snapshot_valid(message: &Message) -> bool {
    !message.is_snapshot()
        || message.snapshot().is_some_and(|snapshot| {
            decode_snapshot(&snapshot.data).is_some_and(|log| {
                (log.last.index, log.last.term) == (snapshot.index, snapshot.term)
            })
        })
}

/// Drops the producer states that do not fit into a snapshot.
pub(crate) fn trim_producers(mut state: LogState) -> LogState {
    if let Some(inline) = &mut state.producers.inline
        && inline.len() > SNAPSHOT_PRODUCERS_BYTES_MAX
        && let Ok(producers) = ProducerStates::from_snapshot(inline)
    {
        *inline = producers
            .to_snapshot_within(SNAPSHOT_PRODUCERS_BYTES_MAX)
            .into();
    }
    state
}

/// Opens a log with `state` in `dir`, after moving the copied segments there if that is not yet
/// done.
pub(crate) fn open_from_snapshot<D: Disk>(
    disk: &D,
    root: &Path,
    dir: &str,
    files: &FileCache<D>,
    spec: &PartitionSpec,
    state: &LogState,
) -> io::Result<PartitionLog<D>> {
    let path = root.join(dir);
    if !state.segments.is_empty() {
        install(disk, &root.join(staging_name(dir)), &path)?;
    }
    let home = PartitionFiles::new(disk.clone(), path, spec.topic, files);
    Ok(PartitionLog::begin(home, spec.config.clone(), state))
}

impl<D: Disk> Shard<D> {
    /// Gives Raft a snapshot for a follower that needs entries which were removed.
    pub(crate) fn offer_snapshot(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        match replica.build_snapshot() {
            Ok(Some((last, bytes))) => replica.group.offer_snapshot(last, bytes),
            Ok(None) => {
                let dir = &replica.dir;
                let notice = format!("{dir}: too many segments for a follower's snapshot");
                self.effects.push(Effect::Notice(notice));
            }
            Err(error) => {
                // The next heartbeat triggers another attempt.
                let notice = format!("cannot read the snapshot of {}: {error}", replica.dir);
                self.effects.push(Effect::Notice(notice));
            }
        }
    }

    /// Queues the installation of a snapshot, which replaces the replica's log with one in a new
    /// directory.
    pub(crate) fn queue_snapshot(&mut self, group: GroupId, mut snapshot: Snapshot) {
        let (dir, copied) = self.take_snapshot_dir(group, &snapshot.data);
        let received =
            decode_snapshot(&snapshot.data).expect("the snapshot was validated on receipt");
        let state = copied.unwrap_or(received);
        let mut bytes = Vec::new();
        state.encode(&mut bytes);
        snapshot.data = bytes.into();
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.last_queued = snapshot.index;
        replica.proposed = (Term(0), LogIndex(0));
        // None of these entries is known to be the one committed at its index.
        replica.uncommitted.clear();

        let pending = PendingSnapshot {
            snapshot,
            dir,
            in_flight: false,
        };
        replica
            .unwritten
            .push_back(Unwritten::Snapshot(Box::new(pending)));
    }

    /// Switches to the new log, now that the snapshot is durable in the journal.
    pub(crate) fn on_snapshot_durable(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let Some(Unwritten::Snapshot(pending)) = replica.unwritten.pop_front() else {
            unreachable!("a snapshot stays at the front until it is durable");
        };
        if let Err(error) = self.install_snapshot(group, *pending) {
            self.fail(format!(
                "cannot install the snapshot of Raft group {group}: {error}"
            ));
            return;
        }
        let woken = self.waiters.on_change(group);
        self.effects.extend(woken.into_iter().map(Effect::Wake));
    }

    fn install_snapshot(
        &mut self,
        group: GroupId,
        pending: PendingSnapshot,
    ) -> Result<(), OpenError> {
        let PendingSnapshot { snapshot, dir, .. } = pending;
        let state = LogState::decode(&snapshot.data).expect("it was encoded here");
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let root = &self.config.dir;
        let mut log =
            open_from_snapshot(&self.disk, root, &dir, &self.files, &replica.spec, &state)?;
        self.directories.release(&staging_name(&dir));
        log.finish_recovery()?;
        let (old_dir, old_log) = replica.replace_log(&snapshot, dir, log)?;
        let (count, bytes) = (state.segments.len(), replica.log.size_bytes());
        let notice = format!(
            "{} installed a snapshot and resumes at offset {}, after copying {count} segments of {bytes} bytes",
            replica.dir,
            replica.log.log_end()
        );
        self.effects.push(Effect::Notice(notice));
        self.directories
            .queue_removal(RemovedLog::replaced(old_dir, old_log));
        Ok(())
    }
}

impl<D: Disk> Replica<D> {
    /// Encodes the state of the older part of the log, and returns it with that part's last entry.
    /// Returns `None` if it does not fit into a snapshot.
    fn build_snapshot(&self) -> io::Result<Option<((LogIndex, Term), Bytes)>> {
        let mut segments_max = usize::MAX;
        loop {
            let state = self.log.portable(self.group.committed(), segments_max)?;
            let Some(state) = state else {
                return Ok(None);
            };
            let state = trim_producers(state);
            let mut bytes = Vec::new();
            state.encode(&mut bytes);
            if bytes.len() <= SNAPSHOT_BYTES_MAX {
                let last = (state.last.index, state.last.term);
                return Ok(Some((last, bytes.into())));
            }
            if state.segments.is_empty() {
                return Ok(None);
            }
            segments_max = state.segments.len() / 2;
        }
    }

    /// Writes the snapshot record into the block if it fits. The snapshot stays at the front of the
    /// queue until it is durable.
    pub(crate) fn write_snapshot(
        &self,
        mut pending: Box<PendingSnapshot>,
        block: &mut BlockBuilder,
        attachments: &mut BlockAttachments<D>,
    ) -> (Unwritten, Filled) {
        if pending.in_flight {
            return (Unwritten::Snapshot(pending), Filled::All);
        }

        let PendingSnapshot { snapshot, dir, .. } = &*pending;
        let members = (snapshot.membership_index, &snapshot.membership);
        let spec = self.spec.to_bytes(dir, members);
        let payload = StoredSnapshot::to_bytes(&spec, &self.dir, &snapshot.data);
        let in_flight = block.fits(payload.len());
        if in_flight {
            if !defect::is_on(Defect::BeginningNotStored) {
                block.push(&JournalEntry {
                    group: self.id,
                    index: snapshot.index,
                    term: snapshot.term,
                    kind: JournalKind::Begin,
                    payload: Payload::Inline(&[payload]),
                });
            }
            attachments.completions.push(Completion {
                group: self.id,
                event: DurableEvent::Snapshot,
            });
        }

        let filled = if in_flight {
            Filled::All
        } else {
            Filled::BlockFull
        };
        pending.in_flight = in_flight;
        (Unwritten::Snapshot(pending), filled)
    }

    /// Switches to another log, and returns the old one with its directory name.
    fn replace_log(
        &mut self,
        snapshot: &Snapshot,
        dir: String,
        log: PartitionLog<D>,
    ) -> io::Result<(String, PartitionLog<D>)> {
        self.tail.clear();
        self.uncommitted.clear();
        self.pending_starts.clear();
        self.large.syncs.clear();
        self.synced_to = LogIndex(0);
        let end = log.log_end();
        assert!(
            end >= self.high_watermark,
            "committed records are never lost"
        );
        self.high_watermark = end;
        self.durable_end = end;
        let old = std::mem::replace(&mut self.log, log);
        let old_dir = std::mem::replace(&mut self.dir, dir);
        if self.group.known_from() == snapshot.index {
            self.expose_older_entries()?;
        }
        Ok((old_dir, old))
    }
}
