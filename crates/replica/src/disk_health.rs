//! Detects full, failing or slow disks, and shifts work to healthy replicas (ADR 0051).
//!
//! Each node assesses its own disk, and the shell reports the result to the other nodes. A replica
//! gives up its work only while the others have a quorum without it: if all disks are full or slow,
//! nothing moves.

use std::collections::BTreeSet;
use std::fmt;

use thalweg_consensus::Role as RaftRole;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Now, ReplicaId, Tick};

use crate::limits::{
    BULK_JOB_BYTES, DISK_BYTES_PER_MS_MIN, DISK_CHECK_GAP_MS_MAX, DISK_HUNG_MS, DISK_LATE_MS,
    DISK_STRAIN_MS_MAX, FAILING_FOR_MS, SLOW_FOR_MS,
};
use crate::liveness::Links;
use crate::partition::{Replica, Role};
use crate::{Effect, Shard};

/// Why a node cannot write to its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskProblem {
    /// Its free space is below the threshold.
    Full,
    /// A write failed recently.
    Failing,
    /// Its journal writes hang, or have been slow for a long time.
    Slow,
}

impl fmt::Display for DiskProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "its disk is full",
            Self::Failing => "its disk rejects writes",
            Self::Slow => "its disk hangs or is too slow",
        })
    }
}

/// The replicas whose volumes are nearly full.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LowSpace {
    /// Every volume has room.
    #[default]
    Nowhere,
    /// These replicas, of a node with several volumes.
    For(BTreeSet<GroupId>),
    /// The volume with the journal, which all replicas need.
    Everywhere,
}

impl LowSpace {
    pub(crate) fn affects(&self, group: GroupId) -> bool {
        match self {
            Self::Nowhere => false,
            Self::For(groups) => groups.contains(&group),
            Self::Everywhere => true,
        }
    }
}

/// A write whose completion shows that the disk makes progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AwaitedWrite {
    number: u64,
    /// The time that it may take because of its size, before it begins to count as waiting.
    allowed_ms: u64,
}

impl AwaitedWrite {
    fn usual(number: u64) -> Self {
        let allowed_ms = 0;
        Self { number, allowed_ms }
    }
}

/// The oldest outstanding write of the journal, of bulk jobs, of write-behind and of the write cache.
/// Each may go on while another hangs, because they may be in different log directories.
type AwaitedWrites = [Option<AwaitedWrite>; 4];

/// A shard's observations of its disk.
#[derive(Debug, Default)]
pub(crate) struct DiskHealth {
    pub(crate) low_space: LowSpace,
    /// The journal has no room for the pending entries.
    pub(crate) is_journal_blocked: bool,
    /// A write has failed since the last check.
    pub(crate) has_failed_write: bool,
    failing_until: Tick,
    slow_until: Tick,
    checked_at: Tick,
    /// The writes that were outstanding at the last check, and for how long each has been.
    awaited: AwaitedWrites,
    waited_ms: [u64; 4],
    /// Time in which the journal was late, less the time in which it was not.
    strain_ms: u64,
}

impl DiskHealth {
    fn assess(&mut self, awaited: AwaitedWrites, now: Tick) -> Option<DiskProblem> {
        // A pause of the process is not the disk's fault.
        let elapsed_ms =
            (now.0.saturating_sub(self.checked_at.0) / 1_000).min(DISK_CHECK_GAP_MS_MAX);
        self.checked_at = now;

        let before = std::mem::replace(&mut self.awaited, awaited);
        let mut waited_ms = 0;
        for ((write, before), total) in awaited.iter().zip(before).zip(&mut self.waited_ms) {
            let stuck = write.filter(|&write| before == Some(write));
            *total = stuck.map_or(0, |_| *total + elapsed_ms);
            let allowed_ms = stuck.map_or(0, |write| write.allowed_ms);
            waited_ms = waited_ms.max(total.saturating_sub(allowed_ms));
        }
        self.strain_ms = if waited_ms >= DISK_LATE_MS {
            (self.strain_ms + elapsed_ms).min(DISK_STRAIN_MS_MAX)
        } else {
            self.strain_ms.saturating_sub(elapsed_ms)
        };

        if waited_ms >= DISK_HUNG_MS || self.strain_ms >= DISK_STRAIN_MS_MAX {
            self.slow_until = now.after_ms(SLOW_FOR_MS);
        }
        if std::mem::take(&mut self.has_failed_write) {
            self.failing_until = now.after_ms(FAILING_FOR_MS);
        }

        if self.low_space != LowSpace::Nowhere {
            Some(DiskProblem::Full)
        } else if now < self.slow_until {
            Some(DiskProblem::Slow)
        } else {
            (now < self.failing_until).then_some(DiskProblem::Failing)
        }
    }
}

impl<D: Disk> Shard<D> {
    /// The problem with this node's disk, if any.
    #[must_use]
    pub fn disk_problem(&self) -> Option<DiskProblem> {
        self.links.own_disk_problem
    }

    /// The disk problem that another node last reported.
    #[must_use]
    pub fn disk_problem_of(&self, node: BrokerId) -> Option<DiskProblem> {
        self.links.disk_problem_of(node)
    }

    /// Records another node's report about its disk.
    pub fn on_peer_disk_problem(&mut self, node: BrokerId, disk_problem: Option<DiskProblem>) {
        if self.links.set_disk_problem(node, disk_problem) {
            for group in self.shared_with(node) {
                self.wake_group(group);
            }
        }
    }

    /// Sets which volumes are below the free-space threshold. Produce requests to them are
    /// rejected.
    pub fn set_low_space(&mut self, low_space: LowSpace, now: Now) {
        if low_space != self.health.low_space {
            for replica in self.replicas.values_mut() {
                let has_room = !low_space.affects(replica.id);
                replica.log.allow_preallocation(has_room);
            }
        }
        self.health.low_space = low_space;
        self.check_disk_health(now);
    }

    /// Frees the preallocated space of all logs, before a shutdown.
    pub fn end_preallocation(&mut self) {
        for replica in self.replicas.values_mut() {
            replica.log.allow_preallocation(false);
        }
    }

    pub(crate) fn check_disk_health(&mut self, now: Now) {
        let is_busy = self.group_commit.blocks_in_flight() > 0 || self.health.is_journal_blocked;
        let awaited = [
            is_busy.then(|| AwaitedWrite::usual(self.durable_block())),
            // Write caching can make a job much larger than its usual size.
            self.bulk.oldest_job().map(|(number, bytes)| AwaitedWrite {
                number,
                allowed_ms: bytes.saturating_sub(2 * BULK_JOB_BYTES) as u64 / DISK_BYTES_PER_MS_MIN,
            }),
            self.write_behind.awaited_job().map(AwaitedWrite::usual),
            self.caching.awaited_job().map(AwaitedWrite::usual),
        ];
        self.health.has_failed_write |= self.health.is_journal_blocked && self.lacks_room();
        let disk_problem = self.health.assess(awaited, now.tick);
        if std::mem::replace(&mut self.links.own_disk_problem, disk_problem) == disk_problem {
            return;
        }

        self.effects.push(match disk_problem {
            Some(disk_problem) => Effect::Warning(format!(
                "this node cannot write, because {disk_problem}; other replicas take over where they can"
            )),
            None => Effect::Notice("this node can write again".to_owned()),
        });
        for group in self.schedule.replicated().collect::<Vec<_>>() {
            self.wake_group(group);
        }
    }

    /// Gives up leadership if this node's disk is unhealthy and the other voters can elect a leader
    /// among themselves. With two voters, the other one takes over instead.
    pub(crate) fn yield_if_unhealthy(&mut self, group: GroupId, now: Now) {
        let (Some(disk_problem), Some(replica)) = (self.disk_problem(), self.replicas.get(&group))
        else {
            return;
        };
        let Role::Leader(leader) = &replica.role else {
            return;
        };

        // Followers cannot catch up from a disk that hangs.
        let is_slow = disk_problem == DiskProblem::Slow;
        let can_elect = |id| {
            replica.is_healthy(&self.links, id)
                && (is_slow || leader.in_sync.replicas.contains(&id))
        };
        if !replica.group.is_quorum(can_elect) {
            return;
        }

        // A transfer waits until the leader's own disk has every entry.
        let is_stuck = is_slow && replica.group.committed() < replica.group.last_index();
        if is_stuck || leader.has_failed_transfer || !leader.serving {
            self.resign(group, now);
        } else {
            self.transfer_leadership(group, None, now);
        }
    }

    /// Whether a follower stops appending the leader's records to preserve its remaining space. It
    /// does so only while the leader has a quorum without it.
    pub(crate) fn pauses_for_space(&self, group: GroupId) -> bool {
        self.health.low_space.affects(group)
            && self.replicas.get(&group).is_some_and(|replica| {
                matches!(replica.group.role(), RaftRole::Follower { leader: Some(_) })
                    && !replica.is_internal()
                    && replica
                        .group
                        .is_quorum(|id| replica.is_healthy(&self.links, id))
            })
    }

    /// Whether a producer's batch would go to a nearly full disk: the leader's, or one that the
    /// commit needs.
    pub(crate) fn rejects_producers(&self, group: GroupId) -> bool {
        self.health.low_space.affects(group)
            || self.links.has_full_nodes()
                && self.replicas.get(&group).is_some_and(|replica| {
                    let has_room =
                        |id| replica.disk_problem_of(&self.links, id) != Some(DiskProblem::Full);
                    !replica.group.has_quorum(has_room)
                })
    }
}

impl<D: Disk> Replica<D> {
    /// The disk problem of a replica's node, which may be this node.
    pub(crate) fn disk_problem_of(&self, links: &Links, replica: ReplicaId) -> Option<DiskProblem> {
        if replica == self.spec.replica {
            return links.own_disk_problem;
        }
        links.disk_problem_of(*self.peers.get(&replica)?)
    }

    /// Whether a replica, which may be this one, is on a node that responds and can write.
    pub(crate) fn is_healthy(&self, links: &Links, replica: ReplicaId) -> bool {
        (replica == self.spec.replica || self.is_reachable(links, replica))
            && self.disk_problem_of(links, replica).is_none()
    }

    /// Whether a replica's disk is unhealthy and the others can commit without it.
    pub(crate) fn is_sidelined(&self, links: &Links, replica: ReplicaId) -> bool {
        self.disk_problem_of(links, replica).is_some()
            && self.group.is_quorum(|id| self.is_healthy(links, id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(number: u64) -> AwaitedWrites {
        [Some(AwaitedWrite::usual(number)), None, None, None]
    }

    /// Assesses a busy journal every 100 ms for a minute. Each block takes `block_ms`.
    fn verdicts(block_ms: u64) -> Vec<Option<DiskProblem>> {
        let mut health = DiskHealth::default();
        let checks = (0..600).map(|check| check * 100);
        checks
            .map(|ms| health.assess(block(ms / block_ms), Tick(ms * 1_000)))
            .collect()
    }

    #[test]
    fn a_busy_disk_is_healthy_and_a_slow_one_stays_slow() {
        for block_ms in [1, 100, 400] {
            assert!(verdicts(block_ms).iter().all(Option::is_none), "{block_ms}");
        }

        for (block_ms, checks_max) in [(1_500, 200), (3_000, 150), (60_000, 45)] {
            let verdicts = verdicts(block_ms);
            let first = verdicts.iter().position(Option::is_some).unwrap();
            assert!(first <= checks_max, "{block_ms}: {first}");
            assert!(
                verdicts[first..]
                    .iter()
                    .all(|verdict| *verdict == Some(DiskProblem::Slow))
            );
        }
    }

    #[test]
    fn a_pause_of_the_process_is_not_the_disks_fault() {
        let mut health = DiskHealth::default();
        for seconds in [0, 60] {
            assert_eq!(health.assess(block(0), Tick(seconds * 1_000_000)), None);
        }
    }
}
