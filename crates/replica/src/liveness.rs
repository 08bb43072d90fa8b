//! Failure detection: one heartbeat per node, however many partitions are shared with it.
//!
//! When a node falls silent or its connection breaks, every surviving replica of every group that
//! it leads forgets that leader. A replica that still had a leader would refuse to vote, and in a
//! quiesced group it would do so forever.

use std::collections::BTreeMap;

use thalweg_consensus::Role as RaftRole;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, Now, ReplicaId, Tick};

use crate::limits::{LINK_RECOVERY_TICKS, LINK_SILENT_TICKS_MAX, RAFT_TICK_MS};
use crate::partition::Replica;
use crate::{DiskProblem, Effect, Shard};

/// The heartbeat state of another node.
#[derive(Debug, Default)]
struct NodeLiveness {
    /// The incarnation in its last heartbeat.
    incarnation: Option<u64>,
    /// Ticks since its last heartbeat.
    silent_ticks: u32,
    /// Successive ticks with a heartbeat. Gaps of one tick are tolerated, because a busy node is
    /// late.
    active_ticks: u32,
    /// How many such ticks it needs to count as live.
    required_ticks: u32,
    /// Ticks for which its last report that it is busy still holds.
    busy_ticks: u32,
    is_live: bool,
    /// When it was last marked down.
    lost_at: Tick,
    /// The disk problem that it last reported.
    disk_problem: Option<DiskProblem>,
    /// One of its replicas has sent a message, which may come before the first heartbeat.
    is_heard: bool,
}

/// The liveness of all nodes that share a partition with this shard.
#[derive(Debug, Default)]
pub(crate) struct Links {
    nodes: BTreeMap<BrokerId, NodeLiveness>,
    /// The disk problem that this node reports to the others.
    pub(crate) own_disk_problem: Option<DiskProblem>,
    /// How often a live node has fallen silent.
    timeouts: u64,
}

impl Links {
    /// Starts exchanging heartbeats with a node.
    pub(crate) fn add(&mut self, node: BrokerId) {
        self.nodes.entry(node).or_default();
    }

    pub(crate) fn note_message(&mut self, node: BrokerId) {
        if let Some(link) = self.nodes.get_mut(&node) {
            link.is_heard = true;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(crate) fn disk_problem_of(&self, node: BrokerId) -> Option<DiskProblem> {
        self.nodes.get(&node)?.disk_problem
    }

    /// Returns whether the value changed.
    pub(crate) fn set_disk_problem(
        &mut self,
        node: BrokerId,
        disk_problem: Option<DiskProblem>,
    ) -> bool {
        let link = self.nodes.get_mut(&node);
        link.is_some_and(|link| {
            std::mem::replace(&mut link.disk_problem, disk_problem) != disk_problem
        })
    }

    pub(crate) fn has_full_nodes(&self) -> bool {
        self.nodes
            .values()
            .any(|link| link.disk_problem == Some(DiskProblem::Full))
    }

    /// When a node's last heartbeat arrived, to the nearest Raft tick.
    pub(crate) fn last_heartbeat(&self, node: BrokerId, now: Tick) -> Option<Tick> {
        let link = self
            .nodes
            .get(&node)
            .filter(|link| link.incarnation.is_some())?;
        let silent = u64::from(link.silent_ticks) * RAFT_TICK_MS * 1_000;
        Some(Tick(now.0.saturating_sub(silent)))
    }

    /// Whether a node has just become live, so that it may not count this one as live yet.
    pub(crate) fn is_new(&self, node: BrokerId) -> bool {
        let link = self.nodes.get(&node);
        link.is_some_and(|link| link.is_live && link.active_ticks <= LINK_RECOVERY_TICKS)
    }

    pub(crate) fn is_live(&self, node: BrokerId) -> bool {
        self.nodes.get(&node).is_some_and(|link| link.is_live)
    }
}

impl<D: Disk> Shard<D> {
    /// Handles a heartbeat that another node sent for an [`Effect::Beat`].
    pub fn on_heartbeat(&mut self, node: BrokerId, incarnation: u64, now: Now) {
        let Some(link) = self.links.nodes.get_mut(&node) else {
            return; // No known partition is shared with that node.
        };
        let has_restarted = link
            .incarnation
            .replace(incarnation)
            .is_some_and(|before| before != incarnation);
        link.silent_ticks = 0;
        if has_restarted && link.is_live {
            // The node restarted before it timed out, so it no longer leads anything.
            self.mark_node_down(node, now);
            self.mark_node_up(node, now);
        } else if !link.is_live && link.required_ticks == 0 {
            self.mark_node_up(node, now);
        }
    }

    /// Notes that a node is working, but cannot tick its groups now. Their followers wait for it
    /// while its heartbeats go on.
    pub fn on_peer_busy(&mut self, node: BrokerId) {
        if let Some(link) = self.links.nodes.get_mut(&node) {
            link.busy_ticks = LINK_SILENT_TICKS_MAX;
        }
    }

    /// How often the heartbeats of another node have timed out.
    #[must_use]
    pub fn peer_timeouts(&self) -> u64 {
        self.links.timeouts
    }

    /// Reports that the connection to a node broke or cannot be opened. This is the earliest sign
    /// that its process is gone.
    pub fn on_connection_lost(&mut self, node: BrokerId, now: Now) {
        if let Some(link) = self.links.nodes.get_mut(&node) {
            // Heartbeats that it sent earlier may still arrive.
            link.required_ticks = LINK_RECOVERY_TICKS;
            link.active_ticks = 0;
        }
        self.mark_node_down(node, now);
    }

    /// Whether a node counts as live by its heartbeats.
    #[must_use]
    pub fn is_node_live(&self, node: BrokerId) -> bool {
        self.links.is_live(node)
    }

    /// The nodes that get this one's heartbeats.
    pub fn linked_nodes(&self) -> impl Iterator<Item = BrokerId> {
        self.links.nodes.keys().copied()
    }

    /// The nodes whose replicas have sent a message since the start. Entries can have been
    /// committed only with these.
    pub fn heard_nodes(&self) -> impl Iterator<Item = BrokerId> {
        let links = self.links.nodes.iter();
        links.filter_map(|(&node, link)| link.is_heard.then_some(node))
    }

    /// Whether a node has sent heartbeats and they have timed out.
    #[must_use]
    pub fn is_silent(&self, node: BrokerId) -> bool {
        let link = self.links.nodes.get(&node);
        link.is_some_and(|link| {
            link.incarnation.is_some() && link.silent_ticks > LINK_SILENT_TICKS_MAX
        })
    }

    /// When a node was last marked down. Its partitions get new leaders soon afterwards.
    #[must_use]
    pub fn last_loss(&self) -> Tick {
        let losses = self.links.nodes.values().map(|link| link.lost_at);
        losses.max().unwrap_or_default()
    }

    /// Sends heartbeats, and marks nodes down or up.
    pub(crate) fn tick_links(&mut self, now: Now) {
        let incarnation = self.config.seed;
        let (mut silent, mut recovered) = (Vec::new(), Vec::new());
        for (&node, link) in &mut self.links.nodes {
            self.effects.push(Effect::Beat {
                to: node,
                life: incarnation,
            });
            if link.silent_ticks == 0 {
                link.active_ticks += 1;
            } else if link.silent_ticks > 1 {
                link.active_ticks = 0;
            }
            // Count ticks instead of time: after a pause of this process, heartbeats may be waiting
            // to be read.
            link.silent_ticks += 1;
            link.busy_ticks = link.busy_ticks.saturating_sub(1);
            if link.is_live && link.silent_ticks > LINK_SILENT_TICKS_MAX {
                silent.push(node);
            } else if !link.is_live
                && link.incarnation.is_some()
                && link.active_ticks >= link.required_ticks.max(1)
            {
                recovered.push(node);
            }
        }

        for node in silent {
            self.links.timeouts += 1;
            self.mark_node_down(node, now);
        }
        for node in recovered {
            self.mark_node_up(node, now);
        }
    }

    /// The groups that have a replica on a node.
    pub(crate) fn shared_with(&self, node: BrokerId) -> Vec<GroupId> {
        let is_on_node = |group: &GroupId| {
            let replica = self.replicas.get(group);
            replica.is_some_and(|replica| replica.peers.values().any(|&at| at == node))
        };
        self.schedule.replicated().filter(is_on_node).collect()
    }

    fn mark_node_down(&mut self, node: BrokerId, now: Now) {
        let link = self.links.nodes.get_mut(&node);
        let Some(link) = link.filter(|link| link.is_live) else {
            return;
        };

        link.is_live = false;
        link.lost_at = now.tick;
        link.disk_problem = None;
        let notice = format!("heartbeats from node {node} timed out");
        self.effects.push(Effect::Notice(notice));

        for group in self.shared_with(node) {
            let Some(replica) = self.replicas.get(&group) else {
                continue;
            };
            let loses_leader = match replica.group.role() {
                RaftRole::Leader => {
                    let is_reachable = |id| replica.is_reachable(&self.links, id);
                    !replica.group.has_quorum(is_reachable)
                }
                RaftRole::Follower {
                    leader: Some(leader),
                } => replica.peers.get(&leader) == Some(&node),
                RaftRole::Follower { leader: None } | RaftRole::Candidate => false,
            };
            // With the injected defect, only the first replica notices, and no other votes for it.
            let is_first = self.rank(group) == 0;
            if loses_leader && (is_first || !defect::is_on(Defect::TrustEndedOnOne)) {
                self.forget_leader(group, now);
            } else if !loses_leader {
                self.update_isr(group, now);
            }
        }
    }

    pub(crate) fn forget_leader(&mut self, group: GroupId, now: Now) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.group.forget_leader();
        }
        self.wake_group(group);
        self.schedule_campaign(group, 0, now);
        self.process_ready(group);
    }

    fn mark_node_up(&mut self, node: BrokerId, now: Now) {
        let Some(link) = self.links.nodes.get_mut(&node) else {
            return;
        };

        link.is_live = true;
        link.required_ticks = 0;
        link.silent_ticks = 0;
        let notice = format!("receiving heartbeats from node {node}");
        self.effects.push(Effect::Notice(notice));

        for group in self.shared_with(node) {
            let Some(replica) = self.replicas.get_mut(&group) else {
                continue;
            };
            match replica.group.role() {
                RaftRole::Leader => {
                    replica.forget_followers_on(node);
                    // The replica on that node may not know the leader or the latest entries.
                    replica.group.broadcast_heartbeat();
                    self.wake_group(group);
                    self.update_isr(group, now);
                    self.process_ready(group);
                }
                RaftRole::Follower { leader: None } => {
                    self.wake_group(group);
                    self.schedule_late_campaign(group, now);
                }
                RaftRole::Follower { leader: Some(_) } | RaftRole::Candidate => {}
            }
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Whether the leader's node is busy, so that its silence in this group means nothing.
    pub(crate) fn has_busy_leader(&self, links: &Links) -> bool {
        let RaftRole::Follower {
            leader: Some(leader),
        } = self.group.role()
        else {
            return false;
        };
        let link = self
            .peers
            .get(&leader)
            .and_then(|node| links.nodes.get(node));
        link.is_some_and(|link| link.is_live && link.busy_ticks > 0)
    }

    /// Whether another replica's node is live.
    pub(crate) fn is_reachable(&self, links: &Links, replica: ReplicaId) -> bool {
        let node = self.peers.get(&replica);
        node.is_some_and(|&node| links.is_live(node))
    }
}
