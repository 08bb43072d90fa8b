//! Tracks partition leaders. The shard knows the local ones, and remote leaders announce
//! themselves.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::LeaderAndIsr;
use thalweg_cluster::message::{self, Leads, Led};
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_log::GroupId;
use thalweg_metadata::image::{PartitionImage, TopicImage};
use thalweg_model::{
    BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, ReplicaId, Tick, TopicPartition,
};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};

use super::{Cluster, TopicRoute};
use crate::limits::{
    ELECTION_GRACE_PERIOD, LEADERSHIPS_PER_MESSAGE, LIVENESS_POLL_INTERVAL, NEW_LEADERS_TIMEOUT,
    PING_TIMEOUT,
};
use crate::peers::subjects;

/// A partition as clients see it.
#[derive(Clone, Debug)]
pub(crate) struct PartitionState {
    /// The leader, if there is one that can be reached.
    pub(crate) leader: Option<BrokerId>,
    /// Its epoch, or the last one that is known.
    pub(crate) epoch: LeaderEpoch,
    /// The ISR. It is empty without a leader, since a node that is up may have lost its disk.
    pub(crate) in_sync: Vec<BrokerId>,
    /// Brokers with a replica that cannot be reached.
    pub(crate) offline: Vec<BrokerId>,
}

impl PartitionState {
    /// The partition's error code for clients.
    pub(crate) fn error(&self) -> ErrorCode {
        match self.leader {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        }
    }
}

impl Cluster {
    /// Whether a broker is connected and responsive. A stalled broker keeps its connections open.
    pub(crate) fn is_live(&self, broker: BrokerId) -> bool {
        broker == self.broker
            || self.peers.is_up(broker)
                && !self.partitions.with_shard(|shard| shard.is_silent(broker))
    }

    /// Whether the cluster has other nodes.
    pub(crate) fn has_peers(&self) -> bool {
        !self.peer_ids.borrow().is_empty()
    }

    /// Whether this node reaches a majority of the metadata voters. If not, it may itself be
    /// isolated, and cannot know which nodes are up.
    pub(crate) fn reaches_quorum(&self) -> bool {
        let image = self.image();
        let voters = image.quorum().voters();
        let reachable = voters.iter().filter(|&&voter| self.is_live(voter));
        voters.is_empty() || 2 * reachable.count() > voters.len()
    }

    /// A partition as clients see it.
    pub(crate) fn partition_state(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> PartitionState {
        let leadership = self.leadership_for_clients(TopicPartition {
            topic: topic.view_of.unwrap_or(topic.id),
            partition: index,
        });

        let live = |broker: &BrokerId| self.is_available(*broker);
        let offline = partition.brokers().filter(|broker| !live(broker)).collect();
        match leadership {
            Some(leadership) => PartitionState {
                leader: live(&leadership.broker).then_some(leadership.broker),
                epoch: leadership.epoch,
                in_sync: if live(&leadership.broker) {
                    leadership.in_sync
                } else {
                    Vec::new()
                },
                offline,
            },
            None => PartitionState {
                leader: None,
                epoch: partition.leader_epoch,
                in_sync: Vec::new(),
                offline,
            },
        }
    }

    /// The latest leadership of a partition that this node knows of.
    pub(crate) fn leadership(&self, partition: TopicPartition) -> Option<LeaderAndIsr> {
        let group = self.group_of(partition);
        let own = group.and_then(|group| self.local_leadership(partition, group));
        let leaders = self.leaders.borrow();
        // Ignore this node's own announcement: the shard knows whether it still leads.
        let reported = leaders.get(partition);
        let reported = reported.filter(|reported| reported.broker != self.broker);
        match (own, reported) {
            (Some(own), Some(reported)) if reported.epoch > own.epoch => Some(reported.clone()),
            (None, Some(reported)) => Some(reported.clone()),
            (own, _) => own,
        }
    }

    /// Whether a partition has a reachable leader.
    pub(crate) fn has_live_leader(&self, partition: TopicPartition) -> bool {
        let leadership = self.leadership(partition);
        leadership.is_some_and(|leadership| self.is_live(leadership.broker))
    }

    /// Confirms that the peers considered live still are. A client may notice a leader's failure
    /// first, and if it gets the same leader again it retries much later: franz-go after 5 s.
    pub(crate) async fn ping_peers(self: &Rc<Self>) {
        let peers = self.peer_ids.borrow().clone();
        let mut pings = JoinSet::new();
        for peer in peers.into_iter().filter(|&peer| self.is_live(peer)) {
            let cluster = Rc::clone(self);
            pings.spawn_local(async move { cluster.ping(peer).await });
        }
        while pings.join_next().await.is_some() {}
    }

    /// Waits until a node responds or is known to be down.
    async fn ping(&self, peer: BrokerId) {
        let falls_silent = async {
            while self.is_live(peer) {
                sleep(LIVENESS_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            // A node that does not support the request still proves that it is up.
            _response = self.peers.request(peer, subjects::PING, Bytes::new(), PING_TIMEOUT) => {}
            () = falls_silent => {}
        }
    }

    /// The time by which elections should be over, if leaders were lost recently.
    fn election_deadline(&self) -> Option<Tick> {
        let lost = self.partitions.with_shard(|shard| shard.last_loss());
        let end = lost.max(self.last_step_down.get());
        let end = end.after(ELECTION_GRACE_PERIOD);
        (self.clock.tick() < end).then_some(end)
    }

    /// Whether elections may be in progress.
    pub(crate) fn is_electing(&self) -> bool {
        self.election_deadline().is_some()
    }

    /// Whether some of these partitions may have leaders that this node cannot see because it is
    /// isolated.
    pub(crate) fn is_cut_off_from(&self, partitions: &[TopicPartition]) -> bool {
        !self.reaches_quorum() && partitions.iter().any(|&it| !self.has_live_leader(it))
    }

    /// Waits until partitions that recently lost their leaders have new ones. A client that gets no
    /// leader retries long after the election is over.
    pub(crate) async fn await_elections(&self, mut partitions: Vec<TopicPartition>) {
        while let Some(end) = self.election_deadline() {
            let changed = self.leaders_changed.notified();
            while partitions
                .last()
                .is_some_and(|&last| self.has_live_leader(last))
            {
                partitions.pop();
            }
            if partitions.is_empty() {
                return;
            }
            // Check again after a leader change and after the deadline alike.
            let _end = timeout_at(self.clock.instant(end), changed).await;
        }
    }

    fn group_of(&self, partition: TopicPartition) -> Option<GroupId> {
        if partition == METADATA_PARTITION {
            return self.metadata_group();
        }
        let route = self.route_by_id(partition.topic)?;
        route.group(partition.partition.0)
    }

    fn local_leadership(&self, partition: TopicPartition, group: GroupId) -> Option<LeaderAndIsr> {
        let (epoch, in_sync) = self.partitions.with_shard(|shard| {
            let epoch = shard.leader_epoch(group)?;
            let mut in_sync = shard.in_sync(group).unwrap_or_default().to_vec();
            // A leader without followers does not track an ISR.
            in_sync.extend(shard.local_replica(partition).map(|(_, own)| own));
            Some((epoch, in_sync))
        })?;

        let replica_brokers = self.replica_brokers(partition);
        let is_in_sync = |(replica, _): &(ReplicaId, BrokerId)| in_sync.contains(replica);
        Some(LeaderAndIsr {
            broker: self.broker,
            epoch,
            // Within one epoch, the later announcement wins.
            version: u32::try_from(self.clock.tick().0 / 1_000).unwrap_or(u32::MAX),
            in_sync: replica_brokers
                .into_iter()
                .filter(is_in_sync)
                .map(|(_, broker)| broker)
                .collect(),
        })
    }

    /// A partition's replicas and their brokers, with the preferred leader first.
    pub(super) fn replica_brokers(&self, partition: TopicPartition) -> Vec<(ReplicaId, BrokerId)> {
        let image = self.image();
        if partition == METADATA_PARTITION {
            return image.quorum().replica_nodes().collect();
        }
        let replicas = image
            .partition(partition)
            .map(|partition| partition.replicas.iter());
        let replica_brokers = replicas.into_iter().flatten();
        replica_brokers
            .map(|replica| (replica.id, replica.broker))
            .collect()
    }

    /// A partition's leader, if it is known and reachable.
    pub(crate) fn leader_of(&self, topic: &str, partition: i32) -> Option<BrokerId> {
        let route = self.route(topic)?;
        let leadership = self.leadership_for_clients(TopicPartition {
            topic: route.id,
            partition: PartitionIndex(partition),
        });
        leadership
            .map(|leader| leader.broker)
            .filter(|&leader| self.is_available(leader))
    }

    /// The partitions of a coordinator topic that this node may be responsible for. A client that
    /// needs all of them also queries the other brokers.
    pub(crate) fn without_remote_leader(&self, route: &TopicRoute) -> Vec<i32> {
        let all = (0..).zip(&route.locations).map(|(partition, _)| partition);
        let has_remote_leader = |partition: &i32| {
            let leadership = self.leadership_for_clients(TopicPartition {
                topic: route.id,
                partition: PartitionIndex(*partition),
            });
            leadership.is_some_and(|leader| leader.broker != self.broker)
        };
        all.filter(|partition| !has_remote_leader(partition))
            .collect()
    }

    /// The controller, if it is known and reachable.
    pub(crate) fn controller(&self) -> Option<BrokerId> {
        let leader = self.leadership(METADATA_PARTITION)?.broker;
        self.is_live(leader).then_some(leader)
    }

    /// The broker that is reported to clients as the controller. Clients cannot reach a
    /// controller-only node, and any broker forwards their requests.
    pub(crate) fn controller_for_clients(&self) -> Option<BrokerId> {
        let controller = self.controller()?;
        Some(
            self.image()
                .broker(controller)
                .map_or(self.broker, |broker| broker.id),
        )
    }

    /// Whether the metadata quorum cannot count on this voter yet. No topic's ISR shows that.
    pub(crate) fn is_missing_from_quorum(&self) -> bool {
        let own = self.broker;
        self.image().quorum().voters().contains(&own)
            && self
                .leadership(METADATA_PARTITION)
                .is_some_and(|leadership| !leadership.in_sync.contains(&own))
    }

    /// If this node is a metadata voter, waits until it is in sync. Until then the cluster may not
    /// survive the loss of a node.
    pub(super) async fn await_vote(&self) {
        let votes = async {
            while self.is_missing_from_quorum() {
                self.leaders_changed().await;
            }
        };
        if timeout(NEW_LEADERS_TIMEOUT, votes).await.is_err() {
            tracing::warn!("this node is not yet an in-sync voter of the metadata quorum");
        }
    }

    /// Handles this node gaining or losing the leadership of a partition.
    pub(crate) fn on_leader_changed(&self, group: GroupId) {
        self.leaders_changed.notify_waiters();
        let partition = self
            .partitions
            .with_shard(|shard| shard.partition_of(group));
        let Some(partition) = partition.filter(|_| !self.peer_ids.borrow().is_empty()) else {
            return;
        };

        let Some(leadership) = self.local_leadership(partition, group) else {
            self.last_step_down.set(self.clock.tick());
            let last = self.leaders.borrow().get(partition).cloned();
            if let Some(last) = last.filter(|leader| leader.broker == self.broker) {
                self.stepped_down.borrow_mut().insert(partition, last);
            }
            return;
        };

        let led = encode_leadership(vec![Led::new(partition, &leadership)]);
        for &node in self.peer_ids.borrow().iter() {
            self.announce(node, led.clone());
        }
        // This supersedes earlier announcements of other nodes, even after this node steps down.
        self.leaders.borrow_mut().update(partition, leadership);
    }

    /// Announces all partitions that this node leads to a newly connected peer.
    pub(super) fn send_leadership(&self, to: BrokerId) {
        let local: Vec<_> = self.partitions.with_shard(|shard| {
            let all = shard.partitions();
            all.map(|(group, spec)| (spec.topic_partition(), group))
                .collect()
        });
        let led = local.into_iter().filter_map(|(partition, group)| {
            let leadership = self.local_leadership(partition, group)?;
            Some(Led::new(partition, &leadership))
        });
        for chunk in led.collect::<Vec<_>>().chunks(LEADERSHIPS_PER_MESSAGE) {
            self.announce(to, encode_leadership(chunk.to_vec()));
        }
    }

    /// A link drops messages while its node reads too slowly. A link that is down needs no note,
    /// because all leaderships are sent when it comes up.
    fn announce(&self, to: BrokerId, led: Bytes) {
        if !self.peers.notify(to, subjects::LEADERSHIP_UPDATE, led) && self.peers.is_up(to) {
            self.missed_leaderships.borrow_mut().insert(to);
        }
    }

    /// Announces all leaderships again to the nodes that have missed some. Without that, an idle
    /// partition would keep an outdated ISR there for good.
    pub(super) fn repeat_dropped_leaderships(&self) {
        for node in self.missed_leaderships.take() {
            self.send_leadership(node);
        }
    }

    /// Records a peer's leadership announcement.
    pub(super) fn on_leadership_update(&self, from: BrokerId, reported: Bytes) {
        let Some(reported) = message::read::<Leads>(reported) else {
            tracing::warn!("ignoring a malformed leadership update from node {from}");
            return;
        };
        let mut leaders = self.leaders.borrow_mut();
        for led in &reported.partitions {
            if let Some((partition, leadership)) = led.leading(from) {
                leaders.update(partition, leadership);
            }
        }
        drop(leaders);
        self.leaders_changed.notify_waiters();
    }

    /// Waits until these partitions have leaders. It has a timeout, because a majority of their
    /// replicas may just have failed.
    pub(crate) async fn await_leaders(&self, partitions: &[TopicPartition]) {
        let mut remaining = partitions.to_vec();
        let all_led = async {
            loop {
                let changed = self.leaders_changed.notified();
                while remaining
                    .pop_if(|last| self.has_live_leader(*last))
                    .is_some()
                {}
                if remaining.is_empty() {
                    return;
                }
                changed.await;
            }
        };
        if timeout(NEW_LEADERS_TIMEOUT, all_led).await.is_err() {
            remaining.retain(|&partition| !self.has_live_leader(partition));
            tracing::warn!(
                "{} partitions have no leader yet: a majority of their replicas is unreachable",
                remaining.len()
            );
        }
    }
}

pub(super) fn encode_leadership(partitions: Vec<Led>) -> Bytes {
    Leads { partitions }.encode_to_vec().into()
}
