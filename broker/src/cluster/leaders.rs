//! Who leads which partition: what this node leads itself its shard knows, the rest is what other leaders say.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::Leading;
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
    CONFIRMED_WITHIN, ELECTION_AWAITED, LEADERS_AWAITED, LEADS_PER_MESSAGE, SILENCE_LOOKED_FOR,
};
use crate::peers::Subject;

/// A node says what it leads: [`Leads`].
pub(super) const LEADS: Subject = Subject(3);

/// A node is to say all that it leads; nothing more.
pub(super) const LEADS_WANTED: Subject = Subject(4);

/// Whether a node is there: it answers with nothing.
pub(super) const THERE: Subject = Subject(11);

/// A partition as clients see it.
#[derive(Clone, Debug)]
pub(crate) struct PartitionState {
    /// The leader, if there is one that can be reached.
    pub(crate) leader: Option<BrokerId>,
    /// Its epoch, or the last one that is known.
    pub(crate) epoch: LeaderEpoch,
    /// Brokers with a replica that has what the leader has; none without a leader, since a node that is up may have lost its disk.
    pub(crate) in_sync: Vec<BrokerId>,
    /// Brokers with a replica that cannot be reached.
    pub(crate) offline: Vec<BrokerId>,
}

impl PartitionState {
    /// What a client is told of a partition without a leader.
    pub(crate) fn error(&self) -> ErrorCode {
        match self.leader {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        }
    }
}

impl Cluster {
    /// Whether a broker of the cluster can be reached from here and is heard of: one that stands still keeps its connections.
    pub(crate) fn is_live(&self, broker: BrokerId) -> bool {
        broker == self.broker
            || self.peers.is_up(broker)
                && !self.partitions.with_shard(|shard| shard.is_silent(broker))
    }

    /// Whether the cluster has other nodes.
    pub(crate) fn has_peers(&self) -> bool {
        !self.others.borrow().is_empty()
    }

    /// Whether this node reaches most of those that keep the cluster's metadata. Where it does not, it may be the one that is
    /// cut off, and cannot tell who else is there.
    pub(crate) fn sees_most(&self) -> bool {
        let image = self.image();
        let voters = image.quorum().voters();
        let seen = voters.iter().filter(|&&voter| self.is_live(voter));
        voters.is_empty() || 2 * seen.count() > voters.len()
    }

    /// A partition as clients see it.
    pub(crate) fn partition_state(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> PartitionState {
        let leading = self.leading(TopicPartition {
            topic: topic.view_of.unwrap_or(topic.id),
            partition: index,
        });
        let live = |broker: &BrokerId| self.is_live(*broker);
        let offline = partition.brokers().filter(|broker| !live(broker)).collect();
        match leading {
            Some(leading) => PartitionState {
                leader: live(&leading.broker).then_some(leading.broker),
                epoch: leading.epoch,
                in_sync: if live(&leading.broker) {
                    leading.in_sync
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

    /// Who leads a partition, as far as it is known here.
    pub(crate) fn leading(&self, partition: TopicPartition) -> Option<Leading> {
        let group = self.group_of(partition);
        let own = group.and_then(|group| self.led_here(partition, group));
        let leaders = self.leaders.borrow();
        // What this node said itself counts as long as it leads.
        let said = leaders.get(partition);
        let said = said.filter(|said| said.broker != self.broker);
        match (own, said) {
            (Some(own), Some(said)) if said.epoch > own.epoch => Some(said.clone()),
            (None, Some(said)) => Some(said.clone()),
            (own, _) => own,
        }
    }

    /// Whether somebody leads a partition who can be reached.
    pub(crate) fn is_led(&self, partition: TopicPartition) -> bool {
        let leading = self.leading(partition);
        leading.is_some_and(|leading| self.is_live(leading.broker))
    }

    /// Makes sure that the nodes are there which this one takes for live. A client may notice the end of a leader first, and one that
    /// is told of it again asks much later: franz-go after 5 s.
    pub(crate) async fn confirm_others(self: &Rc<Self>) {
        let others = self.others.borrow().clone();
        let mut asked = JoinSet::new();
        for other in others.into_iter().filter(|&other| self.is_live(other)) {
            let cluster = Rc::clone(self);
            asked.spawn_local(async move { cluster.confirm(other).await });
        }
        while asked.join_next().await.is_some() {}
    }

    /// Waits until a node answers or is known to be gone.
    async fn confirm(&self, other: BrokerId) {
        let falls_silent = async {
            while self.is_live(other) {
                sleep(SILENCE_LOOKED_FOR).await;
            }
        };
        tokio::select! {
            // Also one that does not know the question is there.
            _answer = self.peers.request(other, THERE, Bytes::new(), CONFIRMED_WITHIN) => {}
            () = falls_silent => {}
        }
    }

    /// Until when elections are under way, if leaders were lost a moment ago.
    fn elections_end(&self) -> Option<Tick> {
        let lost = self.partitions.with_shard(|shard| shard.last_loss());
        let end = lost.max(self.left_lead.get());
        let end = end.after(ELECTION_AWAITED);
        (self.clock.tick() < end).then_some(end)
    }

    /// Whether partitions may get a leader in a moment.
    pub(crate) fn is_electing(&self) -> bool {
        self.elections_end().is_some()
    }

    /// Whether some of these partitions may have leaders that cannot be heard of here, because this node is cut off.
    pub(crate) fn is_cut_off_from(&self, partitions: &[TopicPartition]) -> bool {
        partitions.iter().any(|&partition| !self.is_led(partition)) && !self.sees_most()
    }

    /// Waits until partitions have leaders whose old ones were lost a moment ago. A client that is told of none asks again
    /// long after there is one.
    pub(crate) async fn await_elections(&self, mut partitions: Vec<TopicPartition>) {
        loop {
            let changed = self.leaders_changed.notified();
            while partitions.last().is_some_and(|&last| self.is_led(last)) {
                partitions.pop();
            }
            let Some(end) = self.elections_end().filter(|_| !partitions.is_empty()) else {
                return;
            };
            // Whether news or the end: it is looked again.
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

    fn led_here(&self, partition: TopicPartition, group: GroupId) -> Option<Leading> {
        let (epoch, in_sync) = self.partitions.with_shard(|shard| {
            let epoch = shard.leader_epoch(group)?;
            let mut in_sync = shard.in_sync(group).unwrap_or_default().to_vec();
            // A leader that is alone does not look who follows it.
            in_sync.extend(shard.held(partition).map(|(_, own)| own));
            Some((epoch, in_sync))
        })?;
        let homes = self.homes(partition);
        let is_in_sync = |(replica, _): &(ReplicaId, BrokerId)| in_sync.contains(replica);
        Some(Leading {
            broker: self.broker,
            epoch,
            // What is said later counts, within one epoch.
            version: u32::try_from(self.clock.tick().0 / 1_000).unwrap_or(u32::MAX),
            in_sync: homes
                .into_iter()
                .filter(is_in_sync)
                .map(|(_, home)| home)
                .collect(),
        })
    }

    /// Where the replicas of a partition live, the preferred leader's first.
    pub(super) fn homes(&self, partition: TopicPartition) -> Vec<(ReplicaId, BrokerId)> {
        let image = self.image();
        if partition == METADATA_PARTITION {
            return image.quorum().homes().collect();
        }
        let replicas = image.partition(partition).map(|of| of.replicas.iter());
        let homes = replicas.into_iter().flatten();
        homes.map(|replica| (replica.id, replica.broker)).collect()
    }

    /// Who leads a partition of a topic, if somebody is known to and can be reached.
    pub(crate) fn leader_of(&self, topic: &str, partition: i32) -> Option<BrokerId> {
        let route = self.route(topic)?;
        let leading = self.leading(TopicPartition {
            topic: route.id,
            partition: PartitionIndex(partition),
        });
        leading.map(|of| of.broker).filter(|&of| self.is_live(of))
    }

    /// The partitions of a coordinators' topic that this node may have to answer for: whoever wants to know of all asks the
    /// other brokers, too.
    pub(crate) fn without_remote_leader(&self, route: &TopicRoute) -> Vec<i32> {
        let all = (0..).zip(&route.places).map(|(partition, _)| partition);
        let elsewhere = |partition: &i32| {
            let leading = self.leading(TopicPartition {
                topic: route.id,
                partition: PartitionIndex(*partition),
            });
            leading.is_some_and(|of| of.broker != self.broker)
        };
        all.filter(|partition| !elsewhere(partition)).collect()
    }

    /// The controller, if somebody is known to be and can be reached.
    pub(crate) fn controller(&self) -> Option<BrokerId> {
        let leader = self.leading(METADATA_PARTITION)?.broker;
        self.is_live(leader).then_some(leader)
    }

    /// The broker that clients take for the controller. They cannot reach a controller-only node, and any broker forwards.
    pub(crate) fn controller_for_clients(&self) -> Option<BrokerId> {
        let controller = self.controller()?;
        Some(
            self.image()
                .broker(controller)
                .map_or(self.broker, |of| of.id),
        )
    }

    /// Whether the metadata quorum cannot count on this voter yet. No topic's ISR shows that.
    pub(crate) fn is_missing_from_quorum(&self) -> bool {
        let own = self.broker;
        self.image().quorum().voters().contains(&own)
            && self
                .leading(METADATA_PARTITION)
                .is_some_and(|leading| !leading.in_sync.contains(&own))
    }

    /// Waits until this node votes in the metadata quorum, if it is to: until then the cluster may not survive the loss of a node.
    pub(super) async fn await_vote(&self) {
        let votes = async {
            while self.is_missing_from_quorum() {
                self.leaders_changed().await;
            }
        };
        if timeout(LEADERS_AWAITED, votes).await.is_err() {
            tracing::warn!("this node is not yet an in-sync voter of the metadata quorum");
        }
    }

    /// A partition began or ceased to be led here.
    pub(crate) fn on_leader_changed(&self, group: GroupId) {
        self.leaders_changed.notify_waiters();
        let partition = self
            .partitions
            .with_shard(|shard| shard.partition_of(group));
        let Some(partition) = partition.filter(|_| !self.others.borrow().is_empty()) else {
            return;
        };
        let Some(leading) = self.led_here(partition, group) else {
            self.left_lead.set(self.clock.tick());
            let last = self.leaders.borrow().get(partition).cloned();
            if let Some(last) = last.filter(|of| of.broker == self.broker) {
                self.stepped_down.borrow_mut().insert(partition, last);
            }
            return;
        };
        let led = leads(vec![Led::new(partition, &leading)]);
        for &node in self.others.borrow().iter() {
            self.peers.notify(node, LEADS, led.clone());
        }
        // What others said before is over, also when this node leads no more.
        self.leaders.borrow_mut().take(partition, leading);
    }

    /// Tells a node that has just come all that is led here.
    pub(super) fn tell_leads(&self, to: BrokerId) {
        let here: Vec<_> = self.partitions.with_shard(|shard| {
            let all = shard.partitions();
            all.map(|(group, spec)| (spec.topic_partition(), group))
                .collect()
        });
        let led = here.into_iter().filter_map(|(partition, group)| {
            let leading = self.led_here(partition, group)?;
            Some(Led::new(partition, &leading))
        });
        for some in led.collect::<Vec<_>>().chunks(LEADS_PER_MESSAGE) {
            self.peers.notify(to, LEADS, leads(some.to_vec()));
        }
    }

    /// Takes what another node says that it leads.
    pub(super) fn hear_leads(&self, from: BrokerId, said: Bytes) {
        let Some(said) = message::read::<Leads>(said) else {
            tracing::warn!("ignoring a malformed leadership update from node {from}");
            return;
        };
        let mut leaders = self.leaders.borrow_mut();
        for led in &said.partitions {
            if let Some((partition, leading)) = led.leading(from) {
                leaders.take(partition, leading);
            }
        }
        drop(leaders);
        self.leaders_changed.notify_waiters();
    }

    /// Waits until these partitions have leaders, but not for ever: a majority of their nodes may just have gone.
    pub(crate) async fn await_led(&self, partitions: &[TopicPartition]) {
        let mut left = partitions.to_vec();
        let all_led = async {
            loop {
                let changed = self.leaders_changed.notified();
                left.retain(|&of| !self.is_led(of));
                if left.is_empty() {
                    return;
                }
                changed.await;
            }
        };
        if timeout(LEADERS_AWAITED, all_led).await.is_err() {
            tracing::warn!(
                "{} partitions have no leader yet: a majority of their replicas is unreachable",
                left.len()
            );
        }
    }
}

pub(super) fn leads(partitions: Vec<Led>) -> Bytes {
    Leads { partitions }.encode_to_vec().into()
}
