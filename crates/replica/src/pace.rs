//! Moves that are not to take a whole network: what a leader reads for replicas that lack much waits until its turn comes.
//!
//! One piece is read at a time, and the next one when as much time has passed as it may take. What is new goes to all replicas at once
//! in any case: a replica that had to wait for that, too, would never have everything.

use std::collections::{BTreeSet, VecDeque};

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::Tick;

use crate::copy::CopyJob;
use crate::limits::PACED_PARTS_PER_SECOND;
use crate::message::FileRequest;
use crate::{Effect, Shard};

/// The pace of moves away from this node.
#[derive(Debug)]
pub(crate) struct Pace<D: Disk> {
    /// Bytes a second; none is as fast as it goes.
    rate: Option<u64>,
    /// The partitions that keep to it.
    groups: BTreeSet<GroupId>,
    /// Oldest first.
    waiting: VecDeque<(GroupId, CopyJob<D>)>,
    /// Whose piece is being read.
    under_way: Option<GroupId>,
    /// When the next one may be.
    next: Tick,
}

impl<D: Disk> Default for Pace<D> {
    fn default() -> Self {
        Self {
            rate: None,
            groups: BTreeSet::new(),
            waiting: VecDeque::new(),
            under_way: None,
            next: Tick(0),
        }
    }
}

impl<D: Disk> Pace<D> {
    fn rate_of(&self, group: GroupId) -> Option<u64> {
        self.rate.filter(|_| self.groups.contains(&group))
    }

    /// How much of a partition to read at once, if it would be `bytes` without a limit.
    pub(crate) fn piece(&self, group: GroupId, bytes: u64) -> u64 {
        let rate = self.rate_of(group);
        rate.map_or(bytes, |rate| {
            bytes.min((rate / PACED_PARTS_PER_SECOND).max(1))
        })
    }

    /// Whether a part of a file waits already.
    pub(crate) fn has(&self, wanted: &FileRequest) -> bool {
        let mut waiting = self.waiting.iter();
        waiting.any(|(_, job)| job.request() == Some(wanted))
    }

    /// When the next piece may be read, if one waits.
    pub(crate) fn deadline(&self) -> Option<Tick> {
        let may_begin = !self.waiting.is_empty() && self.under_way.is_none();
        may_begin.then_some(self.next)
    }
}

impl<D: Disk> Shard<D> {
    /// Bytes a second that this node may read for replicas of the partitions that [`Self::keep_pace`] names and that lack much; none is as many as it can.
    pub fn set_pace(&mut self, rate: Option<u64>) {
        self.pace.rate = rate.map(|rate| rate.max(1));
        self.pace.next = self.latest.tick;
        self.go_on_pacing(self.latest.tick);
    }

    /// Whether moves of a partition that is led here keep to the pace.
    pub fn keep_pace(&mut self, group: GroupId, keeps: bool) {
        if keeps {
            self.pace.groups.insert(group);
        } else if self.pace.groups.remove(&group) {
            self.go_on_pacing(self.latest.tick);
        }
    }

    /// Has something read for another replica, at once or when its turn comes.
    pub(crate) fn read_paced(&mut self, group: GroupId, job: CopyJob<D>) {
        if self.pace.rate_of(group).is_none() {
            self.effects.push(Effect::Copy(job));
            return;
        }
        self.pace.waiting.push_back((group, job));
        self.go_on_pacing(self.latest.tick);
    }

    /// So many bytes were read for another replica.
    pub(crate) fn was_read(&mut self, group: GroupId, bytes: usize) {
        if self.pace.under_way != Some(group) {
            return;
        }
        self.pace.under_way = None;
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let rate = self.pace.rate_of(group);
        let micros = rate.map_or(0, |rate| bytes.saturating_mul(1_000_000) / rate);
        let now = self.latest.tick;
        self.pace.next = Tick(self.pace.next.max(now).0.saturating_add(micros));
        self.go_on_pacing(now);
    }

    /// Begins with the next piece, if it is time.
    pub(crate) fn go_on_pacing(&mut self, now: Tick) {
        while let Some(&(group, _)) = self.pace.waiting.front() {
            let is_free = self.pace.rate_of(group).is_none();
            if !is_free && (self.pace.under_way.is_some() || now < self.pace.next) {
                return;
            }
            if !is_free {
                self.pace.under_way = Some(group);
            }
            let job = self.pace.waiting.pop_front();
            let job = job.map(|(_, job)| Effect::Copy(job));
            self.effects.extend(job);
        }
    }
}
