//! Turns the image and the nodes' reports into a plan. This visits every partition, so it owns its
//! input and runs on another thread than the shard.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataImage;
use thalweg_metadata::controller::BalancerMove;
use thalweg_metadata::image::{Intent, PartitionImage, TopicImage};
use thalweg_metadata::record::Replica;
use thalweg_model::{BrokerId, PartitionIndex, TopicPartition};
use thalweg_planner::{
    Cluster, Disk, Goal, Mobility, Node, NodeState, Obstacle, Partition, Topic, plan,
};

use super::situation::Situation;
use super::status::{MoveStatus, NodeStatus};
use super::usage::{ReplicaUsage, Usage};

/// The input of one plan.
#[derive(Debug)]
pub struct Survey {
    pub(super) image: MetadataImage,
    pub(super) situation: Situation,
    /// The brokers to request reports from.
    pub live: BTreeSet<BrokerId>,
    /// All pages of each report. A node whose report is incomplete is left out.
    pub reports: BTreeMap<BrokerId, Vec<Usage>>,
}

/// A plan in terms of the image.
#[derive(Debug)]
pub struct Proposal {
    pub(super) situation: Situation,
    /// The moves, in order of priority.
    pub moves: Vec<PlannedMove>,
    /// The bytes that they copy.
    pub bytes: u64,
    /// What prevents further moves.
    pub stalls: Vec<String>,
    /// Whether it has found something that cannot wait for the end of an earlier plan.
    pub(super) is_urgent: bool,
    /// The requests for which nothing is left to do.
    pub(super) fulfilled: Vec<Intent>,
}

/// A move that has not started.
#[derive(Clone, Debug)]
pub struct PlannedMove {
    pub(super) command: BalancerMove,
    pub(super) goal: Goal,
    /// The bytes that it copies, for all its new replicas.
    pub(super) bytes: u64,
}

impl PlannedMove {
    /// The move as operators see it, unless its topic is gone.
    #[must_use]
    pub fn status(&self, image: &MetadataImage) -> Option<MoveStatus> {
        Some(MoveStatus {
            to: self.command.to.clone(),
            bytes: self.bytes,
            ..MoveStatus::of(image, self.command.partition, Some(self.goal))?
        })
    }
}

/// The reported replicas of each partition.
type Reported<'a> = BTreeMap<TopicPartition, Vec<(BrokerId, &'a ReplicaUsage)>>;

pub(super) fn brokers_of(replicas: &[Replica]) -> Vec<BrokerId> {
    replicas.iter().map(|replica| replica.broker).collect()
}

impl Survey {
    /// Plans the moves.
    #[must_use]
    pub fn propose(&self) -> Proposal {
        let cluster = self.planner_input();
        let mut stalls = Vec::new();

        // Unknown is not empty: a node without a report is awaited like one that restarts.
        let mut is_waiting = self.situation.awaited.is_some();
        for node in &cluster.nodes {
            if node.state == NodeState::Unavailable
                && self.situation.states[&node.id] == NodeState::Up
            {
                is_waiting = true;
                stalls.push(format!(
                    "balancing waits for node {}, which is starting or has a failing disk",
                    node.id
                ));
            }
        }

        let lowest = self.situation.lowest.unwrap_or(Goal::DeadNode);
        let plan = plan(
            &cluster,
            if is_waiting {
                lowest.min(Goal::FullDisk)
            } else {
                lowest
            },
        );
        stalls.extend(
            plan.obstacles
                .iter()
                .map(|(obstacle, &count)| obstacle.describe(count)),
        );
        stalls.extend(plan.obstacles.keys().filter_map(|&it| self.dead_rack(it)));
        stalls.extend(self.pinned_rack_violations());
        let is_urgent = plan
            .moves
            .first()
            .is_some_and(|first| first.goal <= Goal::Racks)
            || plan
                .obstacles
                .keys()
                .any(|obstacle| matches!(obstacle, Obstacle::FullDisk(_)));

        let partitions = cluster.topics.iter().flat_map(|topic| &topic.partitions);
        let foreign = partitions
            .filter(|partition| partition.mobility == Mobility::Reassigning)
            .count();
        if foreign > 0 && self.situation.replicas_min().is_some() {
            stalls.push(format!(
                "the rebalance waits for {foreign} reassignments that the balancer did not start"
            ));
        }

        let is_balanced = plan.moves.is_empty()
            && !is_waiting
            && foreign == 0
            && self.image.balancer_moves().next().is_none()
            && !plan.obstacles.contains_key(&Obstacle::TooFewReplicas);
        let moves = self.planned_moves(&cluster, plan.moves);
        Proposal {
            situation: self.situation.clone(),
            bytes: moves.iter().map(|planned| planned.bytes).sum(),
            moves,
            stalls,
            is_urgent,
            fulfilled: self.fulfilled_requests(is_balanced),
        }
    }

    /// Whether a partition stays where an operator has placed it. A requested rebalance overrides
    /// that.
    fn is_pinned(&self, id: TopicPartition) -> bool {
        self.situation.replicas_min().is_none() && self.image.is_pinned(id)
    }

    /// Explains why the replicas of a dead node stay although other racks have spare nodes.
    fn dead_rack(&self, obstacle: Obstacle) -> Option<String> {
        let Obstacle::NoSpareNode(node) = obstacle else {
            return None;
        };
        let rack = self.image.broker(node)?.rack.as_ref()?;
        (self.situation.states[&node] == NodeState::Dead).then(|| {
            format!(
                "the balancer gives no rack a majority of a partition's replicas: start a node in \
                 rack {rack}, or allow that with `thalweg cluster drain {node}`"
            )
        })
    }

    /// Reports the rack violations that are not repaired. They do not hold up a drain.
    fn pinned_rack_violations(&self) -> Option<String> {
        let mut violations = self.image.rack_violations();
        violations.retain(|&id| self.is_pinned(id) && self.situation.requests.is_empty());
        let first = violations.first()?;
        Some(format!(
            "{} partitions, such as {}-{}, stay in fewer racks than they could be, because an \
             operator has placed them: reassign them, or run `thalweg cluster rebalance`",
            violations.len(),
            self.image.topic_by_id(first.topic)?.name,
            first.partition
        ))
    }

    fn fulfilled_requests(&self, is_balanced: bool) -> Vec<Intent> {
        let mut requests = self.situation.requests.clone();
        requests.retain(|&request| {
            let Intent::Drain { node, .. } = request else {
                return is_balanced;
            };
            self.replica_brokers().all(|broker| broker != node)
        });
        requests
    }

    fn planned_moves(
        &self,
        cluster: &Cluster,
        moves: Vec<thalweg_planner::Move>,
    ) -> Vec<PlannedMove> {
        let topics: Vec<_> = self.topics().collect();
        let moves = moves.into_iter().filter_map(|planned| {
            let topic = topics[planned.topic];
            let before = &cluster.topics[planned.topic].partitions[planned.partition];
            let added = planned
                .to
                .iter()
                .filter(|node| !before.replicas.contains(node));
            Some(PlannedMove {
                goal: planned.goal,
                bytes: before.bytes * added.count() as u64,
                command: BalancerMove {
                    partition: TopicPartition {
                        topic: topic.id,
                        partition: PartitionIndex(planned.partition.try_into().ok()?),
                    },
                    planned_after: topic.partitions[planned.partition].reassignment_number(),
                    to: planned.to,
                },
            })
        });
        moves.collect()
    }

    fn topics(&self) -> impl Iterator<Item = &TopicImage> {
        let topics = self.image.topics().map(|topic| &**topic);
        topics.filter(|topic| topic.view_of.is_none())
    }

    /// The broker of every replica.
    fn replica_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let partitions = self.topics().flat_map(|topic| &topic.partitions);
        partitions.flat_map(PartitionImage::brokers)
    }

    fn reported_by(&self, node: BrokerId) -> impl Iterator<Item = (TopicPartition, &ReplicaUsage)> {
        let pages = self.reports.get(&node).into_iter().flatten();
        pages
            .flat_map(|page| &page.replicas)
            .filter_map(|replica| Some((replica.id()?, replica)))
    }

    fn disk_of(&self, node: BrokerId) -> Option<Disk> {
        let report = self.reports.get(&node)?.first()?;
        (report.disk_total > 0).then_some(Disk {
            used: report.disk_used,
            total: report.disk_total,
        })
    }

    fn planner_input(&self) -> Cluster {
        let mut reported = Reported::new();
        for &node in self.reports.keys() {
            for (id, replica) in self.reported_by(node) {
                reported.entry(id).or_default().push((node, replica));
            }
        }

        let own_moves: BTreeSet<_> = self.image.balancer_moves().collect();
        let mut nodes = self.planner_nodes();
        let mut topics = Vec::new();
        for topic in self.topics() {
            let mut partitions = Vec::new();
            for (partition, current) in topic.indexed() {
                let id = TopicPartition {
                    topic: topic.id,
                    partition,
                };
                let replicas = reported.get(&id).map_or(&[][..], Vec::as_slice);
                let mobility = if self.is_offline(current, replicas) {
                    Mobility::Offline
                } else if current.reassignment().is_some() && !own_moves.contains(&id) {
                    Mobility::Reassigning
                } else if current.active_reassignment().is_some() {
                    Mobility::Moving
                } else {
                    Mobility::Free
                };

                let mut partition = Partition {
                    replicas: brokers_of(current.target_replicas()),
                    bytes: replicas
                        .iter()
                        .map(|(_, replica)| replica.bytes)
                        .max()
                        .unwrap_or(0),
                    mobility,
                };
                anticipate_disks(&mut nodes, &partition, replicas);
                if mobility == Mobility::Free && self.is_pinned(id) {
                    partition.mobility = Mobility::Moving;
                }
                partitions.push(partition);
            }

            // The controller itself raises the replication factor of internal topics.
            let replicas_min = self
                .situation
                .replicas_min()
                .filter(|_| !topic.is_internal());
            topics.push(Topic {
                partitions,
                replicas_min: replicas_min.unwrap_or(0),
            });
        }

        Cluster {
            nodes,
            topics,
            disk_percent_max: self.situation.disk_percent_max,
        }
    }

    fn planner_nodes(&self) -> Vec<Node> {
        let nodes = self.image.brokers().map(|broker| {
            let report = self.reports.get(&broker.id).and_then(|pages| pages.first());
            let state = match (self.situation.states[&broker.id], report) {
                (
                    NodeState::Up | NodeState::Cordoned,
                    None
                    | Some(Usage {
                        is_failing: true, ..
                    }),
                ) => NodeState::Unavailable,
                (NodeState::Up, Some(Usage { is_full: true, .. })) => NodeState::Cordoned,
                (state, _) => state,
            };
            Node {
                id: broker.id,
                rack: broker.rack.as_deref().map(str::to_owned),
                state,
                disk: self.disk_of(broker.id),
            }
        });
        nodes.collect()
    }

    /// Whether a partition has no leader, and too few running replicas to elect one.
    fn is_offline(
        &self,
        partition: &PartitionImage,
        reported: &[(BrokerId, &ReplicaUsage)],
    ) -> bool {
        let voters = partition.settled_replicas();
        let running = voters
            .iter()
            .filter(|voter| self.reports.contains_key(&voter.broker) && !self.image.is_lost(voter));
        2 * running.count() <= voters.len() && !reported.iter().any(|(_, replica)| replica.leads)
    }

    /// What each broker holds now.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeStatus> {
        let mut counts = BTreeMap::<BrokerId, usize>::new();
        for broker in self.replica_brokers() {
            *counts.entry(broker).or_default() += 1;
        }

        let nodes = self.image.brokers().map(|broker| {
            let id = broker.id;
            let has_reported = self.reports.contains_key(&id);
            NodeStatus {
                id,
                rack: broker.rack.clone(),
                state: self.state_name(id),
                replicas: counts.get(&id).copied().unwrap_or(0),
                leaders: has_reported.then(|| {
                    self.assigned_to(id)
                        .filter(|(_, replica)| replica.leads)
                        .count()
                }),
                bytes: has_reported
                    .then(|| self.assigned_to(id).map(|(_, replica)| replica.bytes).sum()),
                disk: self.disk_of(id),
            }
        });
        nodes.collect()
    }

    /// A node's reported replicas, without those that await their deletion.
    fn assigned_to(
        &self,
        node: BrokerId,
    ) -> impl Iterator<Item = (&PartitionImage, &ReplicaUsage)> {
        self.reported_by(node)
            .filter_map(|(id, replica)| Some((self.image.partition(id)?, replica)))
            .filter(move |(partition, _)| partition.brokers().any(|broker| broker == node))
    }

    fn state_name(&self, node: BrokerId) -> &'static str {
        if self.image.node_in_maintenance() == Some(node) {
            let is_unknown = self.live.contains(&node) && !self.reports.contains_key(&node);
            let mut assigned = self.assigned_to(node);
            let still_leads = assigned.any(|(partition, replica)| {
                replica.leads && partition.settled_replicas().len() > 1
            });
            return if is_unknown || still_leads {
                "entering maintenance"
            } else {
                "maintenance"
            };
        }

        match self.situation.states[&node] {
            NodeState::Up => "up",
            NodeState::Cordoned => "cordoned",
            NodeState::Unavailable => "down",
            NodeState::Dead => "dead",
            NodeState::Draining { .. } => "draining",
        }
    }
}

/// Counts a partition's disk space where it will be after its reassignment. Otherwise each plan
/// would relieve a full disk anew, until it is empty.
fn anticipate_disks(
    nodes: &mut [Node],
    partition: &Partition,
    reported: &[(BrokerId, &ReplicaUsage)],
) {
    let is_copying = matches!(partition.mobility, Mobility::Moving | Mobility::Reassigning);
    for node in nodes {
        let Some(disk) = &mut node.disk else {
            continue;
        };

        let own = reported.iter().find(|(broker, _)| *broker == node.id);
        let held = own.map_or(0, |(_, replica)| replica.bytes + replica.staged_bytes);
        if !partition.replicas.contains(&node.id) {
            disk.used = disk.used.saturating_sub(held);
        } else if is_copying {
            disk.used += partition.bytes.saturating_sub(held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plans for one partition on the first nodes, which `nodes` describes by a rack and a state
    /// each. Returns its racks afterwards, and whether an obstacle remains.
    fn racks_after(nodes: &str, replicas: i32, replicas_min: usize) -> (String, bool) {
        let words = Vec::from_iter(nodes.split(' ').map(|word| word.split_at(1)));
        let node = |(id, &(rack, state)): (i32, &(&str, &str))| Node {
            id: BrokerId(id),
            rack: (rack != "-").then(|| rack.to_owned()),
            state: match state {
                ":dead" => NodeState::Dead,
                ":down" => NodeState::Unavailable,
                ":drained" => NodeState::Draining { may_shrink: false },
                _ => NodeState::Up,
            },
            disk: Some(Disk {
                used: if state == ":full" { 85 << 30 } else { 10 << 30 },
                total: 100 << 30,
            }),
        };
        let partition = Partition {
            replicas: (0..replicas).map(BrokerId).collect(),
            bytes: 6 << 30,
            mobility: Mobility::Free,
        };
        let mut brokers = partition.replicas.clone();
        let cluster = Cluster {
            nodes: (0..).zip(&words).map(node).collect(),
            topics: vec![Topic {
                partitions: vec![partition],
                replicas_min,
            }],
            disk_percent_max: 80,
        };

        let plan = plan(&cluster, Goal::Racks);
        if let Some(planned) = plan.moves.first() {
            brokers.clone_from(&planned.to);
        }
        let racks = brokers
            .iter()
            .map(|it| words[usize::try_from(it.0).unwrap()].0);
        (racks.collect(), !plan.obstacles.is_empty())
    }

    #[test]
    fn only_an_operator_gives_a_rack_a_quorum() {
        for (nodes, replicas, replicas_min, racks, is_stalled) in [
            ("a b c:dead a b c", 3, 0, "abc", false),
            ("a b c:dead a b d", 3, 0, "abd", false),
            ("a b c:dead a b c:dead", 3, 0, "abc", true),
            ("a b c:dead a b c:down", 3, 0, "abc", true),
            ("a b c:dead a b c:full", 3, 0, "abc", true),
            ("a b c:full a b", 3, 0, "abc", true),
            ("a b c:full a b c", 3, 0, "abc", false),
            ("a b c:drained a b c", 3, 0, "abc", false),
            ("a b c:drained a", 3, 0, "aba", false),
            ("a a b b c", 3, 0, "acb", false),
            ("a a b b c", 1, 3, "abc", false),
            // With few racks or none, a replica is still better than a missing one.
            ("a b a", 2, 3, "aba", false),
            ("a a b:dead a", 3, 0, "aaa", false),
            ("a b:dead a", 2, 0, "aa", false),
            ("a b c d e:dead a", 5, 0, "abcda", false),
            ("- - -:dead -", 3, 0, "---", false),
        ] {
            let expected = (racks.to_owned(), is_stalled);
            assert_eq!(
                racks_after(nodes, replicas, replicas_min),
                expected,
                "{nodes}"
            );
        }
    }
}
