//! What a broker learns of its peers from handshakes, probes and announcements of leaders. The
//! simulator has no such messages, and reads the same facts from the nodes that a node reaches.

use std::collections::BTreeSet;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::node_recovery::{ClusterView, ConfiguredVoters, Event, MetadataEnds};
use thalweg_cluster::recovery::succeeds;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, TopicPartition};

use crate::node::SimNode;
use crate::world::World;

impl World {
    /// Whether a handshake fails, because a node has no metadata log or has missed a recovery.
    pub(crate) fn are_strangers(&self, one: BrokerId, other: BrokerId) -> bool {
        let [one, other] = [one, other].map(|id| self.nodes[Self::index(id)].founding_id());
        self.swarm.is_drill && self.has_formed && (one.is_none() || one != other)
    }

    fn reached_by(&self, id: BrokerId) -> impl Iterator<Item = &SimNode> {
        self.nodes.iter().filter(move |other| {
            let links = [(id, other.id), (other.id, id)];
            other.id != id
                && other.is_up()
                && !links.iter().any(|it| self.network.cut_links.contains(it))
                && self.paused.get(&other.id) <= Some(&self.schedule.now())
        })
    }

    fn connected_to(&self, id: BrokerId) -> impl Iterator<Item = &SimNode> {
        let reached = self.reached_by(id);
        reached.filter(move |other| other.image().is_some() && !self.are_strangers(id, other.id))
    }

    /// The newest leader of a partition among these nodes.
    pub(crate) fn leader_among(
        &self,
        nodes: &BTreeSet<BrokerId>,
        partition: TopicPartition,
    ) -> Option<BrokerId> {
        let leaders = nodes.iter().filter_map(|&id| {
            let (epoch, _) = self.nodes[Self::index(id)].epoch_and_isr_size(partition)?;
            Some((epoch, id))
        });
        Some(leaders.max()?.1)
    }

    pub(crate) fn view_of(&self, id: BrokerId) -> ClusterView {
        let connected = self.connected_to(id).map(|other| other.id);
        let live: BTreeSet<_> = connected.chain([id]).collect();
        let candidates = self.swarm.nodes_without(Role::Broker);
        let image = self.nodes[Self::index(id)].image();
        let known = image.into_iter().flat_map(|image| image.quorum().voters());
        let mut voters: BTreeSet<_> = known.copied().collect();
        if voters.is_empty() {
            voters.extend(&candidates);
        }
        ClusterView {
            controller: self.leader_among(&live, METADATA_PARTITION),
            has_candidate: candidates.iter().any(|node| live.contains(node)),
            voters,
            live,
        }
    }

    pub(crate) fn review_if_due(&mut self, id: BrokerId) {
        let now = self.schedule.now();
        if let Some(mut led) = self.node(id).take_review(now) {
            let view = self.view_of(id);
            led.retain(|&partition| self.leader_among(&view.live, partition).is_some());
            self.tell_recovery(id, Event::Review { view, led });
        }
    }

    /// The partitions whose replicas a node cannot open, and for which it knows no leader.
    pub(crate) fn damaged_without_leader(&self, id: BrokerId) -> Vec<TopicPartition> {
        let shard = self.nodes[Self::index(id)].shard().into_iter();
        let damaged = shard.flat_map(|shard| shard.damaged().map(|it| it.partition));
        damaged
            .filter(|&it| self.leader_among(&self.view_of(id).live, it).is_none())
            .collect()
    }

    pub(crate) fn probe_voters(&mut self, id: BrokerId) {
        let own = self.node(id).founding_id();
        let is_voter = |node: &&SimNode| self.swarm.role(node.id) != Role::Broker;
        let found = self.reached_by(id).filter(is_voter).filter_map(|voter| {
            if voter.image().is_none() {
                return Some(Event::FoundEmpty(voter.id));
            }
            succeeds(voter.founding_id()?, own?).then_some(Event::FoundSuccessor(voter.id))
        });
        for event in Vec::from_iter(found.chain([Event::Probed])) {
            self.tell_recovery(id, event);
        }
    }

    pub(crate) fn poll_metadata_ends(&mut self, id: BrokerId) {
        let end = |node: &SimNode| (node.id, node.replica_end(METADATA_PARTITION));
        let polled = MetadataEnds {
            connected: self.connected_to(id).map(|node| node.id).collect(),
            ends: self.connected_to(id).map(end).collect(),
            view: self.view_of(id),
            configured: if self.swarm.nodes_without(Role::Broker) == [id] {
                ConfiguredVoters::AloneAsBefore
            } else {
                ConfiguredVoters::Others
            },
        };
        self.tell_recovery(id, Event::MetadataEnds(polled));
    }

    /// A survivor gets an operator's request to stop waiting for a node.
    pub(crate) fn give_up(&mut self, survivor: BrokerId, lost: BrokerId) {
        self.tell_recovery(survivor, Event::GiveUp([lost].into()));
    }

    fn tell_recovery(&mut self, id: BrokerId, event: Event) {
        let now = self.schedule.now();
        self.node(id).on_recovery_event(event, now);
    }
}
