//! Decides which objects a partition's leader uploads and deletes during one leader epoch.
//!
//! A change is a segment upload, then a list upload, then a proposal. It takes effect once the
//! proposal is committed. Only objects that neither the committed list nor a proposal names are
//! deleted, so a leader that was deposed without noticing does no harm.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use thalweg_log::partition::{Tier, TierList};
use thalweg_model::{LeaderEpoch, Now, Offset, Tick};
use thalweg_replica::{TierChange, TierStatus};

use crate::garbage::Garbage;
use crate::{List, Object, checksum, names};

/// Most task intervals between two sweeps: an hour by default. Sweeps find uploads that completed
/// late, a deposed leader's too.
const SWEEP_INTERVALS_MAX: u32 = 120;

/// The total retention of a tiered topic; `None` is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// `retention.ms`.
    pub ms: Option<u64>,
    /// `retention.bytes`.
    pub bytes: Option<u64>,
}

/// The committed state of a partition.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The state that its leader has applied.
    pub status: &'a TierStatus,
    /// None if `remote.storage.enable` is off.
    pub retention: Option<Retention>,
    /// The first epoch after its last unclean election. Earlier leaders may have committed lists
    /// that this log lacks.
    pub unclean_epoch: Option<LeaderEpoch>,
}

/// The next step of an [`Uploader`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Download and verify the list, then call [`Uploader::list_loaded`].
    LoadList(Tier),
    /// Download the list with the highest id in the folder, then call
    /// [`Uploader::newest_list_loaded`].
    LoadNewestList,
    /// List the partition's folder, then call [`Uploader::swept`].
    Sweep,
    /// Upload the next segment under this id, if there is one, then call [`Uploader::uploaded`] or
    /// [`Uploader::upload_failed`].
    Upload(TierList),
    /// Upload a list, then call [`Uploader::list_stored`] or [`Uploader::upload_failed`].
    StoreList(String, Bytes),
    /// Propose the change with this log start offset. Call [`Uploader::not_proposed`] if the
    /// replica refuses.
    Propose(TierChange, Offset),
    /// A proposal is not committed yet.
    AwaitCommit,
    /// Delete an object. Call [`Uploader::delete_failed`] if that fails.
    Delete(String),
}

/// The name of an object that is newer than the leader's log: a copy of the data directory, or a
/// later leader, wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketAhead(pub String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Storing,
    Stored,
    Proposed,
}

#[derive(Debug)]
struct Change {
    stage: Stage,
    change: TierChange,
    list: List,
    log_start: Offset,
    /// The objects that become garbage when the change is committed.
    replaced: Vec<String>,
}

/// The tiered storage of one partition, for one leader epoch.
#[derive(Debug)]
pub struct Uploader {
    epoch: LeaderEpoch,
    folder: String,
    interval: Duration,
    next_number: u32,
    /// The content of the committed list.
    committed: Option<(TierList, List)>,
    change: Option<Change>,
    garbage: Garbage,
    /// Until a sweep succeeds: the offset from which no segment can be in the bucket.
    unverified_end: Option<Offset>,
    sweep_due: Tick,
    sweep_intervals: u32,
    /// There may be garbage that only a sweep finds.
    needs_sweep: bool,
}

impl View<'_> {
    fn precedes_unclean_election(&self, id: TierList) -> bool {
        Some(id.epoch) < self.unclean_epoch
    }
}

impl Uploader {
    /// Starts an epoch, once: object names are counted from zero. The leader must have applied all
    /// entries of earlier epochs.
    #[must_use]
    pub fn new(epoch: LeaderEpoch, folder: String, end: Offset, interval: Duration) -> Self {
        Self {
            epoch,
            folder,
            interval,
            next_number: 0,
            committed: None,
            change: None,
            garbage: Garbage::new(interval),
            unverified_end: Some(end),
            sweep_due: Tick(0),
            sweep_intervals: 1,
            needs_sweep: true,
        }
    }

    /// The leader epoch.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The prefix of the partition's objects.
    #[must_use]
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// The next action, if any. An action whose result is never reported is repeated, or cleaned up
    /// by a sweep.
    ///
    /// # Panics
    /// The replica does not serve the partition in this epoch.
    pub fn next(&mut self, view: View<'_>, now: Now) -> Option<Action> {
        let status = view.status;
        assert_eq!(
            status.leads_in,
            Some(self.epoch),
            "only a serving leader knows all committed lists"
        );

        if let Some(action) = self.continue_change(status, now.tick) {
            return Some(action);
        }
        if let (None, Some(tier)) = (view.retention, status.tier) {
            self.begin_drop_tier(tier, status);
            return self.continue_change(status, now.tick);
        }

        if let Some(name) = self.garbage.take_due(now.tick) {
            return Some(Action::Delete(name));
        }

        let loaded = self.committed.as_ref().map(|(id, _)| *id);
        match status.tier {
            Some(tier) if view.precedes_unclean_election(tier.list) => {
                return Some(Action::LoadNewestList);
            }
            Some(tier) if loaded != Some(tier.list) => return Some(Action::LoadList(tier)),
            Some(_) => {}
            None => self.committed = None,
        }

        if self.unverified_end.is_some() || now.tick >= self.sweep_due {
            let pause = self.interval.saturating_mul(self.sweep_intervals);
            self.sweep_due = now.tick.after(pause);
            return Some(Action::Sweep);
        }

        let retention = view.retention?;
        if self.expire(status, retention, now) {
            return self.continue_change(status, now.tick);
        }
        Some(Action::Upload(self.new_id()))
    }

    /// Supplies the content of the committed list.
    pub fn list_loaded(&mut self, id: TierList, list: List) {
        self.committed = Some((id, list));
    }

    /// After an unclean election, this log's list and some of its objects may be deleted. Commits
    /// what is left of it according to the newest list, which is empty if the folder has none.
    pub fn newest_list_loaded(&mut self, mut list: List, status: &TierStatus) {
        let Some(tier) = status.tier else {
            return;
        };
        list.objects.retain(|object| object.next <= tier.end);
        match (list.objects.first(), list.objects.last()) {
            (Some(&first), Some(last)) if last.next == tier.end => {
                self.begin_change(list, 0, first.first);
            }
            _ => self.begin_drop_tier(tier, status),
        }
    }

    /// Reports the objects in the folder, and queues the unreferenced ones for deletion.
    ///
    /// # Errors
    /// One of them is newer than this log. Nothing is uploaded until a sweep succeeds.
    pub fn swept(
        &mut self,
        mut found: Vec<String>,
        view: View<'_>,
        now: Tick,
    ) -> Result<(), BucketAhead> {
        let end = (self.unverified_end).unwrap_or(view.status.marks.high_watermark);
        let own = self.committed.as_ref().map(|(id, _)| *id);
        let replaced = own.filter(|&id| !found.contains(&names::list(&self.folder, id)));
        let is_ahead = |name: &&String| {
            names::first_offset(name).is_some_and(|first| first >= end)
                || replaced.is_some_and(|list| names::id(name) > Some(list))
        };

        // Segments that an unclean election cut off may be the last copy of their records. They
        // stay until the log start passes them.
        let is_cut_off = |name: &String| {
            names::id(name).is_some_and(|id| view.precedes_unclean_election(id))
                && names::first_offset(name) >= Some(view.status.marks.log_start)
        };
        found.retain(|name| view.retention.is_none() || !is_cut_off(name));
        if let Some(name) = found.iter().find(is_ahead)
            && view.retention.is_some()
        {
            self.unverified_end = Some(end);
            return Err(BucketAhead(name.clone()));
        }

        let unused = TierList {
            epoch: self.epoch,
            number: self.next_number,
        };
        let is_ours = |name: &String| names::id(name).is_some_and(|id| id < unused);
        let mut garbage: BTreeSet<_> = found.into_iter().filter(is_ours).collect();
        if let Some((id, list)) = &self.committed {
            for name in list.names(&self.folder, *id) {
                garbage.remove(&name);
            }
        }

        self.garbage.merge(garbage, now);
        (self.unverified_end, self.needs_sweep) = (None, false);
        self.sweep_intervals = (self.sweep_intervals * 2).min(SWEEP_INTERVALS_MAX);
        Ok(())
    }

    /// The segment is in the bucket.
    pub fn uploaded(&mut self, object: Object) {
        let mut list = self.committed_list();
        // Deleted records can leave a gap. What precedes it is below the log start offset.
        let has_gap = (list.objects.last()).is_some_and(|last| last.next != object.first);
        let dropped = if has_gap { list.objects.len() } else { 0 };
        list.objects.push(object);
        self.begin_change(list, dropped, Offset::ZERO);
    }

    /// The list is in the bucket.
    pub fn list_stored(&mut self) {
        self.set_stage(Stage::Stored);
    }

    /// The upload of a segment or a list failed, and may yet complete.
    pub fn upload_failed(&mut self, now: Tick) {
        self.change = None;
        self.sweep_by(now.after(self.interval));
    }

    /// The proposal is not in the log.
    pub fn not_proposed(&mut self) {
        self.set_stage(Stage::Stored);
    }

    /// The object may still exist.
    pub fn delete_failed(&mut self, name: String, now: Tick) {
        self.garbage.retry(name, now);
    }

    fn set_stage(&mut self, stage: Stage) {
        if let Some(change) = &mut self.change {
            change.stage = stage;
        }
    }

    fn sweep_by(&mut self, due: Tick) {
        self.sweep_due = self.sweep_due.min(due);
        (self.sweep_intervals, self.needs_sweep) = (1, true);
    }

    fn new_id(&mut self) -> TierList {
        let (epoch, number) = (self.epoch, self.next_number);
        self.next_number += 1;
        TierList { epoch, number }
    }

    fn committed_list(&self) -> List {
        let list = self.committed.as_ref().map(|(_, list)| list.clone());
        list.unwrap_or_default()
    }

    /// Starts a change that drops all objects from the log.
    fn begin_drop_tier(&mut self, tier: Tier, status: &TierStatus) {
        self.change = Some(Change {
            stage: Stage::Stored,
            change: TierChange::Ended(tier.list),
            list: List::default(),
            // Followers that still have older records drop them too.
            log_start: status.marks.local_start,
            replaced: Vec::new(),
        });
    }

    /// Starts to commit `list` without its first `dropped` objects.
    fn begin_change(&mut self, mut list: List, dropped: usize, log_start: Offset) {
        let end = list.objects.last().map_or(Offset::ZERO, |last| last.next);
        let dropped = list.objects.drain(..dropped);
        let mut replaced: Vec<_> = dropped.map(|object| object.name(&self.folder)).collect();
        let previous = self.committed.as_ref();
        replaced.extend(previous.map(|(id, _)| names::list(&self.folder, *id)));
        let tier = Tier {
            list: self.new_id(),
            checksum: checksum(&list.encode()),
            end,
            bytes: list.bytes(),
        };
        self.change = Some(Change {
            stage: Stage::Storing,
            change: TierChange::Is(tier),
            list,
            log_start,
            replaced,
        });
    }

    fn continue_change(&mut self, status: &TierStatus, now: Tick) -> Option<Action> {
        let change = self.change.as_mut()?;
        let wanted = match change.change {
            TierChange::Is(tier) => Some(tier),
            TierChange::Ended(_) => None,
        };
        match (change.stage, wanted) {
            (Stage::Storing, Some(tier)) => {
                let name = names::list(&self.folder, tier.list);
                return Some(Action::StoreList(name, change.list.encode().into()));
            }
            (Stage::Storing | Stage::Stored, _) => {
                change.stage = Stage::Proposed;
                let log_start = change.log_start.max(status.marks.log_start);
                return Some(Action::Propose(change.change, log_start));
            }
            (Stage::Proposed, _) if status.tier != wanted => return Some(Action::AwaitCommit),
            (Stage::Proposed, _) => {}
        }

        let Change { list, replaced, .. } = self.change.take()?;
        self.garbage.add(replaced, now);
        self.committed = wanted.map(|tier| (tier.list, list));
        if wanted.is_none() {
            self.sweep_by(now);
        }
        None
    }

    /// Starts a change that drops the objects below the log start offset or beyond retention.
    /// Returns whether there are any.
    fn expire(&mut self, status: &TierStatus, retention: Retention, now: Now) -> bool {
        let Some((_, list)) = &self.committed else {
            return false;
        };

        let mut size = list.bytes() + status.waiting_bytes;
        let mut start = status.marks.log_start;
        let mut count = 0;
        for object in &list.objects {
            let age = u64::try_from(now.wall.0.saturating_sub(object.retention_timestamp().0))
                .unwrap_or(0);
            size -= object.bytes;
            let too_old = retention.ms.is_some_and(|limit| age > limit);
            let too_large = retention.bytes.is_some_and(|limit| size >= limit);
            if object.next > start && !too_old && !too_large {
                break;
            }
            start = start.max(object.next);
            count += 1;
        }

        if count > 0 {
            self.begin_change(self.committed_list(), count, start);
        }
        count > 0
    }
}
