//! Handles corruption that is found in a running replica (ADR 0051).
//!
//! Such a replica still votes and follows, since it knows which entries it has acknowledged. It
//! gives up leadership until its entries are repaired or the controller has replaced it.

use std::error::Error;
use std::io;

use bytes::Bytes;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{EntriesRead, ReadError, Repair, Scrub, Scrubbed};
use thalweg_log::{EntryRecord, GroupId};
use thalweg_model::{LogIndex, Now, Offset, ReplicaId, Tick};

use crate::damaged::is_damage;
use crate::limits::{CORRUPT_LEADER_MS_MAX, CORRUPT_LEADER_MS_MIN, REBUILDS_PER_READ_MAX};
use crate::partition::Replica;
use crate::{Effect, Shard};

/// Damage in a replica's files.
#[derive(Debug)]
pub(crate) struct Corruption {
    cause: String,
    /// When the replica next transfers leadership, if it leads.
    transfer_at: Tick,
    /// The delay after that transfer. It grows, because the other replicas may be damaged too.
    backoff_ms: u64,
    /// The log cannot be truncated until it is repaired, so the replica does not follow either.
    pub(crate) blocks_truncation: bool,
}

/// Whether a read failed because the stored bytes are corrupt or unreadable, so that a retry is
/// useless.
fn shows_damage(error: &ReadError) -> bool {
    match error {
        ReadError::Damaged { .. } => true,
        ReadError::Io(cause) => is_unreadable(cause),
        ReadError::OffsetOutOfRange { .. }
        | ReadError::Elsewhere { .. }
        | ReadError::Compacted { .. }
        | ReadError::Unavailable { .. } => false,
    }
}

/// Like [`shows_damage`], for an I/O error.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    const EIO: i32 = 5;

    let is_wrong = is_damage(error as &dyn Error) && error.kind() != io::ErrorKind::Other;
    is_wrong || error.raw_os_error() == Some(EIO)
}

impl<D: Disk> Shard<D> {
    /// Notes that a replica's files are damaged.
    pub fn mark_corrupt(&mut self, group: GroupId, cause: &str) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        if replica.corruption.is_none() {
            replica.corruption = Some(Box::new(Corruption {
                cause: cause.to_owned(),
                transfer_at: Tick(0),
                backoff_ms: CORRUPT_LEADER_MS_MIN,
                blocks_truncation: false,
            }));
            self.corrupt.insert(group);
            self.effects.push(Effect::Warning(format!(
                "the replica in {} is damaged, and is repaired from the others if they are intact: {cause}",
                replica.dir
            )));
        }
        self.wake_group(group);
    }

    /// Marks a replica that cannot truncate without reading damaged data.
    pub(crate) fn block_truncation(&mut self, group: GroupId, cause: &str) {
        self.mark_corrupt(group, cause);
        let replica = self.replicas.get_mut(&group);
        if let Some(corruption) = replica.and_then(|replica| replica.corruption.as_mut()) {
            corruption.blocks_truncation = true;
        }
    }

    /// Marks the replica if a read has failed because of damage. Returns whether it has.
    pub(crate) fn note_read_error(&mut self, group: GroupId, error: &ReadError) -> bool {
        let is_damage = shows_damage(error);
        if is_damage {
            self.mark_corrupt(group, &error.to_string());
        }
        is_damage
    }

    /// As [`Self::note_read_error`], for an entry that another thread has read. A new leader may
    /// have replaced it meanwhile, so it is read once more.
    pub(crate) fn confirm_damage(
        &mut self,
        group: GroupId,
        index: LogIndex,
        error: &ReadError,
    ) -> bool {
        let Some(replica) = self
            .replicas
            .get_mut(&group)
            .filter(|_| shows_damage(error))
        else {
            return false;
        };
        if replica.corruption.is_some() {
            return true;
        }

        let entry = replica.log.entries(index, index.next(), 1);
        let error = entry.and_then(EntriesRead::perform).err();
        error.is_some_and(|error| self.note_read_error(group, &error))
    }

    /// Lets another replica lead when a new leader cannot read an uncommitted entry that only it
    /// has.
    pub(crate) fn discard_damaged_tail(&mut self, group: GroupId, damaged: LogIndex) {
        if let Some(replica) = self.replicas.get_mut(&group)
            && replica.serving().is_none()
            && replica.group.abandon_tail(damaged)
        {
            self.effects.push(Effect::Warning(format!(
                "the replica in {} gives up the damaged end of its log, which was never committed",
                replica.dir
            )));
            self.process_ready(group);
        }
    }

    /// The replicas that are marked as corrupt, with the causes.
    pub fn corrupt(&self) -> impl Iterator<Item = (GroupId, &str)> {
        self.corrupt.iter().filter_map(|group| {
            let corruption = self.replicas.get(group)?.corruption.as_ref()?;
            Some((*group, corruption.cause.as_str()))
        })
    }

    /// The replicas that have committed entries which their leaders lack.
    pub fn diverged(&self) -> impl Iterator<Item = GroupId> {
        let replicas = self.replicas.values();
        replicas
            .filter(|replica| replica.has_diverged)
            .map(|replica| replica.id)
    }

    /// The job that verifies a replica's next committed entries on disk, starting at `from`.
    /// Returns `None` at the end of its files.
    ///
    /// # Errors
    /// Its sidecar cannot be read. If the cause is damage, the replica is marked as corrupt.
    pub fn scrub(
        &mut self,
        group: GroupId,
        from: Offset,
        bytes_max: u64,
    ) -> Result<Option<Scrub<D::File>>, ReadError> {
        let is_copied = self.members(group).len() > 1;
        self.checked_read(group, |replica| {
            // Nothing reads the deleted records of a single replica, so deleting damaged ones clears it.
            let from = if is_copied {
                from
            } else {
                from.max(replica.log.log_start())
            };
            replica.log.scrub(from, bytes_max, replica.high_watermark)
        })
    }

    /// Checks a part of a replica's index of aborted transactions. Returns whether more is left.
    ///
    /// # Errors
    /// As [`Self::scrub`].
    pub fn check_aborted(&mut self, group: GroupId) -> Result<bool, ReadError> {
        self.checked_read(group, |replica| replica.log.check_aborted())
    }

    /// Reads from a replica, if it exists. Marks it for damage that a rebuild does not remove.
    fn checked_read<T: Default>(
        &mut self,
        group: GroupId,
        read: impl Fn(&Replica<D>) -> io::Result<T>,
    ) -> Result<T, ReadError> {
        let mut retries = 0..REBUILDS_PER_READ_MAX;
        let read = loop {
            let read = self
                .replicas
                .get(&group)
                .map_or_else(|| Ok(T::default()), &read);
            if read.is_ok() || retries.next().is_none() || !self.rebuild_files_of(group) {
                break read;
            }
        };
        read.map_err(ReadError::from).inspect_err(|error| {
            self.note_read_error(group, error);
        })
    }

    /// Marks the replica if the scrub has found damage in a segment that it still has.
    pub fn note_scrubbed(&mut self, group: GroupId, scrubbed: &Scrubbed) {
        let replica = self.replicas.get_mut(&group);
        if replica.is_some_and(|replica| replica.log.distrust(scrubbed))
            && let Some(cause) = scrubbed.damage()
        {
            self.mark_corrupt(group, &cause);
        }
    }

    /// The job that overwrites damaged entries with intact copies; none if that cannot be done.
    ///
    /// # Errors
    /// The segment's file cannot be opened.
    pub fn repair(
        &self,
        group: GroupId,
        scrubbed: &Scrubbed,
        copies: Vec<(EntryRecord, Bytes)>,
    ) -> io::Result<Option<Repair<D::File>>> {
        let replica = self.replicas.get(&group);
        replica.map_or(Ok(None), |replica| replica.log.repair(scrubbed, copies))
    }

    /// Removes the mark from a replica whose damaged entries were all overwritten.
    pub fn mark_repaired(&mut self, group: GroupId, bytes: usize) {
        self.files.damage().retry_soon();
        self.corrupt.remove(&group);
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.corruption = None;
            self.effects.push(Effect::Notice(format!(
                "the replica in {} was repaired with {bytes} bytes from the others",
                replica.dir
            )));
        }
    }

    /// Transfers leadership from a corrupt replica to the next voter by id, so that an intact one
    /// eventually leads.
    pub(crate) fn transfer_if_corrupt(&mut self, group: GroupId, now: Now) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        if replica.serving().is_none() {
            return;
        }
        let Some(corruption) = &replica.corruption else {
            return;
        };
        if !replica.group.is_alone() {
            replica.idle_ticks = 0;
        }
        if now.tick < corruption.transfer_at {
            return;
        }

        let own = replica.spec.replica;
        let mut others = replica.group.members().voters.clone();
        others.sort_unstable_by_key(|&ReplicaId(id)| id.wrapping_sub(own.0));
        if others
            .into_iter()
            .any(|to| self.transfer_leadership(group, Some(to), now))
            && let Some(replica) = self.replicas.get_mut(&group)
            && let Some(corruption) = &mut replica.corruption
        {
            corruption.transfer_at = now.tick.after_ms(corruption.backoff_ms);
            corruption.backoff_ms = (2 * corruption.backoff_ms).min(CORRUPT_LEADER_MS_MAX);
        }
    }
}
