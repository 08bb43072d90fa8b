//! Throttles reassignments by delaying a leader's reads for replicas that are far behind.
//!
//! One part is read at a time, and the next one after the time that the rate allows for it. New
//! entries always go to all replicas immediately: otherwise a throttled replica might never catch
//! up.

use std::collections::{BTreeSet, VecDeque};

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::Tick;

use crate::limits::THROTTLED_PARTS_PER_SECOND;
use crate::message::FileRequest;
use crate::segment_copy::CopyJob;
use crate::{Effect, Shard};

/// The rate limit for catch-up traffic from this node.
#[derive(Debug)]
pub(crate) struct ReassignmentThrottle<D: Disk> {
    /// Bytes per second; `None` is unlimited.
    rate: Option<u64>,
    /// The throttled partitions.
    groups: BTreeSet<GroupId>,
    /// The balancer's rate, for its partitions that the other rate does not cover.
    move_rate: u64,
    moving: BTreeSet<GroupId>,
    /// Oldest first.
    waiting: VecDeque<(GroupId, CopyJob<D>)>,
    /// The partition whose read is in flight.
    in_flight: Option<GroupId>,
    next_read_at: Tick,
}

impl<D: Disk> Default for ReassignmentThrottle<D> {
    fn default() -> Self {
        Self {
            rate: None,
            groups: BTreeSet::new(),
            move_rate: 1,
            moving: BTreeSet::new(),
            waiting: VecDeque::new(),
            in_flight: None,
            next_read_at: Tick(0),
        }
    }
}

impl<D: Disk> ReassignmentThrottle<D> {
    fn rate_of(&self, group: GroupId) -> Option<u64> {
        let requested = self.rate.filter(|_| self.groups.contains(&group));
        requested.or_else(|| self.moving.contains(&group).then_some(self.move_rate))
    }

    /// Caps the size of one read, which would be `bytes` without a throttle.
    pub(crate) fn read_size(&self, group: GroupId, bytes: u64) -> u64 {
        let rate = self.rate_of(group);
        rate.map_or(bytes, |rate| {
            bytes.min((rate / THROTTLED_PARTS_PER_SECOND).max(1))
        })
    }

    /// Whether the same request is already queued.
    pub(crate) fn is_queued(&self, request: &FileRequest) -> bool {
        let mut waiting = self.waiting.iter();
        waiting.any(|(_, job)| job.request() == Some(request))
    }

    /// When the next read may start, if one is queued.
    pub(crate) fn deadline(&self) -> Option<Tick> {
        let may_begin = !self.waiting.is_empty() && self.in_flight.is_none();
        may_begin.then_some(self.next_read_at)
    }
}

impl<D: Disk> Shard<D> {
    /// Sets the bytes per second that this node may read for lagging replicas of the partitions
    /// chosen with [`Self::set_throttled`]. `None` is unlimited.
    pub fn set_throttle_rate(&mut self, rate: Option<u64>) {
        self.throttle.rate = rate.map(|rate| rate.max(1));
        self.throttle.next_read_at = self.latest.tick;
        self.start_throttled_reads(self.latest.tick);
    }

    /// Sets whether reassignments of a partition that is led here are throttled.
    pub fn set_throttled(&mut self, group: GroupId, is_throttled: bool) {
        if is_throttled {
            self.throttle.groups.insert(group);
        } else if self.throttle.groups.remove(&group) {
            self.start_throttled_reads(self.latest.tick);
        }
    }

    /// Sets the partitions that the balancer is moving, and the bytes per second that this node may
    /// read for them.
    pub fn throttle_moves(&mut self, groups: BTreeSet<GroupId>, rate: u64) {
        self.throttle.moving = groups;
        self.throttle.move_rate = rate.max(1);
    }

    /// Starts a read for another replica, or queues it if the partition is throttled.
    pub(crate) fn read_throttled(&mut self, group: GroupId, job: CopyJob<D>) {
        if self.throttle.rate_of(group).is_none() {
            self.effects.push(Effect::Copy(job));
            return;
        }
        self.throttle.waiting.push_back((group, job));
        self.start_throttled_reads(self.latest.tick);
    }

    /// Charges a completed read to the throttle.
    pub(crate) fn record_throttled_read(&mut self, group: GroupId, bytes: usize) {
        if self.throttle.in_flight != Some(group) {
            return;
        }
        self.throttle.in_flight = None;
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let rate = self.throttle.rate_of(group);
        let micros = rate.map_or(0, |rate| bytes.saturating_mul(1_000_000) / rate);
        let now = self.latest.tick;
        self.throttle.next_read_at =
            Tick(self.throttle.next_read_at.max(now).0.saturating_add(micros));
        self.start_throttled_reads(now);
    }

    /// Starts the queued reads that are due.
    pub(crate) fn start_throttled_reads(&mut self, now: Tick) {
        while let Some(&(group, _)) = self.throttle.waiting.front() {
            let is_unthrottled = self.throttle.rate_of(group).is_none();
            if !is_unthrottled
                && (self.throttle.in_flight.is_some() || now < self.throttle.next_read_at)
            {
                return;
            }
            if !is_unthrottled {
                self.throttle.in_flight = Some(group);
            }
            let job = self.throttle.waiting.pop_front();
            let job = job.map(|(_, job)| Effect::Copy(job));
            self.effects.extend(job);
        }
    }
}
