//! A node's recovery as one state machine, which takes events and returns actions. The broker and
//! the simulator only perform those (`docs/internals/rollbacks.md`).
//!
//! The [`Guard`] decides when replicas may vote. Around it, `quorum` notices a lost metadata quorum,
//! `returning` takes back a node that was given up, `replacement` gives up damaged replicas, and
//! `ways_out` chooses the operator's advice.

mod alone;
mod losses;
mod protocol;
mod quorum;
mod replacement;
mod returning;
mod ways_out;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Now, Tick, Uuid};
use thalweg_replica::Shard;

pub use self::alone::{OriginalMark, raise_terms_if_restored};
pub use self::losses::possible_losses;
pub use self::protocol::{Action, ClusterView, ConfiguredVoters, Event, MetadataEnds, Notice};
pub use self::quorum::QUORUM_LOSS_TIMEOUT;
use self::quorum::QuorumWatch;
use self::replacement::AwaitedPartners;
use self::returning::MetadataProgress;
pub use self::returning::{DroppedReplicas, drop_obsolete};
pub use self::ways_out::{QuorumWait, Remedy, named, offline_remedies, stored_partitions};
use crate::rollback::{Guard, STATUS_INTERVAL_MS, Status, StoredHistory};
use crate::{Follower, metadata_log, sole_voter};

/// Terms that a replica skips when it starts without another voter and its clock is wrong: more than
/// the elections that it may have forgotten, and few enough for half a million such starts in a 31-bit
/// leader epoch.
const SKIPPED_TERMS: Range<u64> = 100..4_196;

/// What a node knows when its process starts.
#[derive(Clone, Copy, Debug)]
pub struct NodeStart<'a> {
    /// The node.
    pub node: BrokerId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// The random id of this process.
    pub incarnation: Uuid,
    /// Its history file.
    pub stored: Option<&'a StoredHistory>,
    /// A random number, which chooses how many terms are skipped.
    pub random: u64,
}

/// The recovery of a node that can have peers.
#[derive(Debug)]
pub struct Recovery {
    node: BrokerId,
    guard: Guard,
    statuses_due: Tick,
    quorum: QuorumWatch,
    progress: MetadataProgress,
    partners: AwaitedPartners,
}

impl Recovery {
    /// Holds the replicas of a shard that was just opened, and has received no message yet.
    pub fn start<D: Disk>(shard: &mut Shard<D>, start: NodeStart<'_>, now: Tick) -> Self {
        let ids = (start.node, start.directory, start.incarnation);
        let mut guard = Guard::start(shard, ids, start.stored, now);
        let choices = SKIPPED_TERMS.end - SKIPPED_TERMS.start;
        guard.skip_terms(SKIPPED_TERMS.start + start.random % choices);
        guard.follow_clock();
        Self {
            node: start.node,
            guard,
            statuses_due: now,
            quorum: QuorumWatch::default(),
            progress: MetadataProgress::default(),
            partners: AwaitedPartners::new(),
        }
    }

    /// Handles an event. `follower` may be `None` until the node has joined.
    pub fn on_event<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        follower: Option<&Follower>,
        event: Event,
        now: Now,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        match (event, follower) {
            (Event::Tick, _) => actions = self.on_tick(shard, follower, now),
            (Event::TakeoverCheck, Some(follower)) => {
                let not_awaited = self.guard.dispensable(now.tick);
                let takeovers = sole_voter::act(shard, follower, &not_awaited, now);
                if takeovers.started > 0 {
                    actions.push(Action::Report(Notice::TookOver(takeovers.started)));
                }
                actions.extend(takeovers.wanted.map(Action::RequestSoleVoters));
            }
            (Event::Review { view, led }, Some(follower)) => {
                actions.extend(self.check_progress(shard, follower, &view, now.tick));
                actions.extend(self.replace_overruled(shard, follower.image(), &led));
                actions.extend(self.check_quorum(&view, now.tick));
            }
            (Event::Damaged { report, led }, Some(follower)) => {
                actions = self.on_damaged(follower.image(), report, &led);
            }
            (Event::Status(from, status), _) => {
                if self.guard.on_status(shard, from, *status, now.tick) {
                    actions.push(Action::Report(Notice::RolledBack(from)));
                }
            }
            (Event::LogEnds(from, partitions, ends), _) => {
                self.guard.on_log_ends(from, &partitions, &ends);
                actions.extend(self.on_partner_ends(&partitions, &ends, now.tick));
            }
            (Event::Saved { is_durable }, _) => self.guard.saved(is_durable),
            (Event::FoundEmpty(node), _) => self.on_found_empty(node),
            (Event::FoundSuccessor(node), _) => actions.push(Action::Rejoin(format!(
                "node {node} has recovered the cluster without this node"
            ))),
            (Event::Probed, _) => actions.extend(self.on_probed(now.tick)),
            (Event::MetadataEnds(polled), Some(follower)) => {
                actions.extend(self.on_metadata_ends(shard, follower.image(), polled));
            }
            (Event::GiveUp(nodes), _) => self.guard.give_up(nodes),
            (
                Event::TakeoverCheck
                | Event::Review { .. }
                | Event::Damaged { .. }
                | Event::MetadataEnds(_),
                None,
            ) => {}
        }
        actions
    }

    fn on_tick<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        follower: Option<&Follower>,
        now: Now,
    ) -> Vec<Action> {
        shard.set_conflicts(self.guard.conflicts(now.tick));
        let wanted = self.guard.act(shard, follower, now);
        let mut actions = Vec::from_iter(wanted.save.map(Action::Save));

        let mut requests = BTreeMap::<_, Vec<_>>::new();
        for (node, partitions) in wanted.requests {
            requests.entry(node).or_default().push(partitions);
        }
        for (node, lists) in requests {
            actions.push(Action::RequestLogEnds(node, lists));
        }

        if now.tick >= self.statuses_due {
            self.statuses_due = now.tick.after_ms(STATUS_INTERVAL_MS);
            actions.push(Action::SendStatuses);
        }
        if metadata_log::is_replaced(shard) {
            let cause = "the cluster has replaced this node's copy of the metadata log";
            actions.push(Action::Rejoin(cause.to_owned()));
        }
        actions
    }

    /// The status for each node that gets this one's heartbeats, or awaits its report. A restored
    /// node may not know that it shares a partition with the latter, and cannot learn it meanwhile.
    #[must_use]
    pub fn statuses<D: Disk>(&self, shard: &Shard<D>) -> Vec<(BrokerId, Status)> {
        let status = |node| (node, self.guard.status(shard, node));
        let nodes = BTreeSet::from_iter(shard.linked_nodes().chain(self.guard.awaiting_report()));
        nodes.into_iter().map(status).collect()
    }

    /// The guard, which only events change.
    #[must_use]
    pub fn guard(&self) -> &Guard {
        &self.guard
    }

    /// Ends a clean shutdown. Returns the history to save once no entry is only cached.
    #[must_use]
    pub fn stop<D: Disk>(mut self, shard: &Shard<D>) -> Vec<u8> {
        self.guard.stop(shard)
    }
}
