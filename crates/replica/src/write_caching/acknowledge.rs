//! The leader's part of write caching: it counts the followers' reports, and completes the appends
//! that a majority has cached, within the topic's limits.

use std::collections::{BTreeMap, VecDeque};

use thalweg_consensus::Message;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{LogIndex, Offset, ReplicaId, Tick};

use crate::commit::completions;
use crate::delayed_fetch::{NewData, StableChange};
use crate::partition::{AckWaiter, Replica, Role};
use crate::{Effect, Shard};

/// How far a leader's entries are cached.
#[derive(Debug, Default)]
pub(crate) struct CachedProgress {
    /// The last report of each follower.
    reports: BTreeMap<ReplicaId, LogIndex>,
    /// The offset up to which records are acknowledged and readable because they are cached.
    end: Offset,
    /// The last entry and the time of each advance of `end` that is not committed yet.
    advances: VecDeque<(LogIndex, Tick)>,
}

impl CachedProgress {
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// Forgets the report of a follower whose node may have restarted.
    pub(crate) fn forget(&mut self, follower: ReplicaId) {
        self.reports.remove(&follower);
    }
}

impl<D: Disk> Shard<D> {
    /// Handles a follower's report that it has cached the entries up to `index`.
    pub(crate) fn on_cache_report(&mut self, group: GroupId, report: &Message, index: LogIndex) {
        if let Some(replica) = self.replicas.get_mut(&group)
            && let Role::Leader(leader) = &mut replica.role
            && report.term() == replica.group.term()
            && index <= replica.group.last_index()
        {
            let known = leader.cached.reports.entry(report.from()).or_default();
            *known = index.max(*known);
            replica.group.on_cache_report(report.from(), index);
            self.process_ready(group);
            self.acknowledge_cached(group);
        }
    }

    /// Makes the records that enough replicas have cached readable, and completes their appends.
    pub(super) fn acknowledge_cached(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get(&group) else {
            return;
        };
        let limits = self.caching.limits_of(replica);
        let Some((limits, index)) = limits.zip(self.cached_by_quorum(replica)) else {
            return;
        };

        let replica = self.replicas.get_mut(&group).expect("it was just found");
        if replica.in_file_bytes > 0 {
            replica.group.forget_entries(index);
        }
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        let (progress, now) = (&mut leader.cached, self.latest.tick);
        let committed = replica.group.committed();
        let synced = (progress.advances).partition_point(|&(index, _)| index <= committed);
        progress.advances.drain(..synced);
        let oldest = progress.advances.front();
        if oldest.is_some_and(|(_, at)| now.0.saturating_sub(at.0) / 1_000 >= limits.window_ms) {
            return;
        }

        let known = (replica.uncommitted).partition_point(|entry| entry.end <= progress.end);
        let entries = replica.uncommitted.range(known..).take_while(|entry| {
            let records = (entry.end - replica.high_watermark).unsigned_abs();
            entry.index <= index && records < limits.records
        });
        let Some(last) = entries.clone().last() else {
            return;
        };
        progress.end = last.end;
        progress.advances.push_back((last.index, now));

        let mut done = take_cacheable(&mut leader.until_committed, last.end);
        done.extend(take_cacheable(&mut leader.until_durable, last.end));
        self.caching.acknowledgements += done.len() as u64;
        (self.effects).extend(completions(done, replica.log.log_start()));

        // The commit counts these bytes again, for readers that take only synced records.
        let new_data = NewData {
            bytes: entries.map(|entry| entry.bytes).sum(),
            stable: StableChange::Unchanged,
        };
        let woken = self.waiters.on_new_data(group, new_data);
        self.effects.extend(woken.into_iter().map(Effect::Wake));
    }

    /// The last entry that is cached or durable on the leader, on a majority of the voters and on
    /// `min.insync.replicas` of them.
    fn cached_by_quorum(&self, replica: &Replica<D>) -> Option<LogIndex> {
        let reports = &replica.serving()?.cached.reports;
        let (voters, own) = (replica.group.stable_voters()?, replica.cached_index());
        let index_of = |&voter: &ReplicaId| {
            if voter == replica.spec.replica {
                own
            } else if self.caching.is_partner(replica, voter) {
                let reported = reports.get(&voter).copied().unwrap_or_default();
                reported.max(replica.group.matched(voter))
            } else {
                LogIndex(0)
            }
        };

        let mut indexes: Vec<_> = voters.iter().map(index_of).collect();
        indexes.sort_unstable_by(|a, b| b.cmp(a));
        let needed = (voters.len() / 2 + 1).max(replica.spec.min_insync_replicas);
        indexes.get(needed - 1).map(|&index| index.min(own))
    }
}

/// Removes the waiters up to `end` that need not wait for a sync.
fn take_cacheable(queue: &mut VecDeque<AckWaiter>, end: Offset) -> Vec<AckWaiter> {
    let count = queue.partition_point(|waiter| waiter.end <= end);
    let (done, kept): (Vec<_>, Vec<_>) =
        queue.drain(..count).partition(|waiter| waiter.is_cacheable);
    for waiter in kept.into_iter().rev() {
        queue.push_front(waiter);
    }
    done
}
