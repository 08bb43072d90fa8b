//! The balancer's status for operators: its progress, its moves, and what is stalled.

use std::collections::BTreeMap;

use thalweg_metadata::MetadataImage;
use thalweg_metadata::controller::BalancerMove;
use thalweg_metadata::record::Text;
use thalweg_model::{BrokerId, PartitionIndex, TopicPartition};
use thalweg_planner::{Disk, Goal, NodeState};

use super::survey::brokers_of;
use super::{Balancer, View};

/// A move is stalled if the bytes that it has left have not shrunk for this long.
const STALLED_AFTER_MS: u64 = 60_000;

/// How many queued moves are listed.
const QUEUED_LISTED_MAX: usize = 100;

/// The progress of the balancer since it was last idle.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The moves that have ended.
    pub moves_done: usize,
    /// The running and the queued moves.
    pub moves_left: usize,
    /// The bytes that they still have to copy.
    pub bytes_left: u64,
    /// An estimate from the progress so far.
    pub time_left_ms: Option<u64>,
    /// The running moves, and the first of the queued ones.
    pub moves: Vec<MoveStatus>,
    /// What cannot proceed, and why.
    pub stalls: Vec<String>,
}

/// One move.
#[derive(Clone, Debug)]
pub struct MoveStatus {
    /// The topic's name.
    pub topic: Text,
    /// The partition.
    pub partition: PartitionIndex,
    /// The brokers before it.
    pub from: Vec<BrokerId>,
    /// The brokers after it.
    pub to: Vec<BrokerId>,
    /// Why it was planned.
    pub reason: &'static str,
    /// The bytes that it copies.
    pub bytes: u64,
    /// The bytes that it has copied, or `None` if it has not started.
    pub copied: Option<u64>,
}

impl MoveStatus {
    pub(super) fn of(
        image: &MetadataImage,
        id: TopicPartition,
        goal: Option<Goal>,
    ) -> Option<Self> {
        let topic = image.topic_by_id(id.topic)?;
        let partition = topic.partition(id.partition)?;
        Some(Self {
            topic: Text::clone(&topic.name),
            partition: id.partition,
            from: brokers_of(partition.settled_replicas()),
            to: brokers_of(partition.target_replicas()),
            reason: goal.map_or("planned by an earlier controller", Goal::reason),
            bytes: 0,
            copied: None,
        })
    }
}

/// What one broker holds. The optional figures are missing if it has not reported.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// Its id.
    pub id: BrokerId,
    /// Its rack.
    pub rack: Option<Text>,
    /// `up`, `cordoned`, `draining`, `entering maintenance`, `maintenance`, `down` or `dead`.
    pub state: &'static str,
    /// Its replicas, including those that arrive or leave.
    pub replicas: usize,
    /// The partitions that it leads.
    pub leaders: Option<usize>,
    /// The size of its replicas.
    pub bytes: Option<u64>,
    /// Its disk space.
    pub disk: Option<Disk>,
}

impl Balancer {
    /// The current progress.
    #[must_use]
    pub fn status(&self, view: &View<'_>) -> Status {
        let moves = &self.moves;
        let running = moves.running.iter().filter_map(|(&id, running)| {
            Some(MoveStatus {
                bytes: running.bytes,
                copied: Some(running.copied),
                ..MoveStatus::of(view.image, id, running.goal)?
            })
        });
        let queued = moves.queue.iter().take(QUEUED_LISTED_MAX);
        let queued = queued.filter_map(|planned| planned.status(view.image));

        let copied: u64 = moves.running.values().map(|running| running.copied).sum();
        let running_bytes: u64 = moves.running.values().map(|running| running.bytes).sum();
        let bytes_left = moves.queued_bytes + running_bytes - copied;
        let moves_left = moves.queue.len() + moves.running.len();

        // With little to copy, the number of moves decides.
        let (left, done) = if bytes_left > view.settings.bytes_per_second {
            (bytes_left, moves.done_bytes + copied)
        } else {
            (moves_left as u64, moves.done as u64)
        };
        let elapsed_ms = view.now.since(moves.started_at).as_millis();
        let time_left_ms = (elapsed_ms * u128::from(left)).checked_div(u128::from(done));

        Status {
            moves_done: moves.done,
            moves_left,
            bytes_left,
            time_left_ms: time_left_ms.and_then(|millis| millis.try_into().ok()),
            moves: running.chain(queued).collect(),
            stalls: [
                self.node_stalls(view),
                self.move_stalls(view),
                self.plan_stalls.clone(),
            ]
            .concat(),
        }
    }

    /// A line for the log about a move that has just been started, unless the controller skipped it.
    #[must_use]
    pub fn describe_move(
        &self,
        before: &MetadataImage,
        view: &View<'_>,
        started: &BalancerMove,
    ) -> Option<String> {
        let id = started.partition;
        let running = self.moves.running.get(&id)?;
        let status = MoveStatus::of(before, id, running.goal)?;
        let ids = |brokers: &[BrokerId]| Vec::from_iter(brokers.iter().map(|broker| broker.0));
        (brokers_of(view.image.partition(id)?.target_replicas()) == started.to).then(|| {
            format!(
                "moving {}-{} from {:?} to {:?} ({}, {} bytes)",
                status.topic,
                status.partition,
                ids(&status.from),
                ids(&started.to),
                status.reason,
                running.bytes
            )
        })
    }

    fn node_stalls(&self, view: &View<'_>) -> Vec<String> {
        let situation = self.situation.as_ref();
        let Some(situation) = situation.filter(|situation| situation.lowest >= Some(Goal::Racks))
        else {
            return Vec::new();
        };
        if situation.is_most_down {
            return vec!["most brokers are down, so none is replaced: start them, or drain those that are lost".to_owned()];
        }

        let maintained = view.image.node_in_maintenance();
        let unavailable = situation
            .states
            .iter()
            .filter(|(_, state)| **state == NodeState::Unavailable);
        let stalls = unavailable.map(|(&node, _)| match self.outages.since.get(&node) {
            Some(since) if maintained != Some(node) => {
                let dead_at = since.after_ms(view.settings.dead_after_ms);
                let left = match dead_at.since(view.now).as_secs() {
                    seconds @ ..120 => format!("{seconds} s"),
                    seconds => format!("{} minutes", seconds / 60),
                };
                format!(
                    "node {node} is down; unless it returns, its replicas are replaced in {left}"
                )
            }
            Some(_) | None => format!(
                "balancing waits for node {node}, which is in maintenance and keeps its replicas"
            ),
        });
        stalls.collect()
    }

    fn move_stalls(&self, view: &View<'_>) -> Vec<String> {
        const NO_LEADER: &str = "waiting for the election of a leader";
        let mut counts = BTreeMap::from([(NO_LEADER.to_owned(), self.moves.leaderless)]);
        for (&id, running) in &self.moves.running {
            let cause = match running.added.iter().find(|node| !view.live.contains(node)) {
                Some(node) => format!("waiting for node {node}, which is down"),
                None if view.now < running.progressed_at.after_ms(STALLED_AFTER_MS) => continue,
                None if !(view.has_leader)(id) => NO_LEADER.to_owned(),
                None => {
                    "without progress for a minute: check the nodes' disks and network".to_owned()
                }
            };
            *counts.entry(cause).or_default() += 1;
        }

        let stalled = counts.into_iter().filter(|(_, count)| *count > 0);
        stalled
            .map(|(cause, count)| match count {
                1 => format!("1 move is {cause}"),
                count => format!("{count} moves are {cause}"),
            })
            .collect()
    }
}
