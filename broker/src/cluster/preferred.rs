//! Leaders that hand over to the replica that is preferred: because somebody asks for it, and by themselves when that one has been in
//! sync for a while.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{self, Leads, Led};
use thalweg_cluster::preferred::{Preferred, hand_over};
use thalweg_model::{BrokerId, TopicPartition};
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::limits::{ELECTIONS_AWAITED, HAND_OVERS_AT_ONCE, HAND_OVERS_PAUSE};
use crate::peers::Subject;

/// A node is to hand partitions over that it leads, to their preferred leaders: [`Leads`].
pub(super) const HAND_OVER: Subject = Subject(6);

/// Hands over by itself as long as the node runs, unless `auto.leader.rebalance.enable` says no.
pub(super) async fn keep_preferred(cluster: Rc<Cluster>) {
    let Some(every) = cluster.config.leader_check_interval() else {
        return;
    };
    let mut preferred = Preferred::default();
    loop {
        sleep(every / 4).await;
        let (image, now) = (cluster.image(), cluster.clock.tick());
        let due = cluster
            .partitions
            .with_shard(|shard| preferred.due(shard, &image, now, every));
        for some in due.chunks(HAND_OVERS_AT_ONCE) {
            cluster.hand_over_to_preferred(some);
            sleep(HAND_OVERS_PAUSE).await;
        }
    }
}

impl Cluster {
    /// The broker that is to lead a partition.
    pub(crate) fn preferred(&self, partition: TopicPartition) -> Option<BrokerId> {
        let image = self.image();
        let wanted = image.partition(partition)?.wanted();
        wanted.first().map(|replica| replica.broker)
    }

    /// Hands over what is led here of these partitions.
    pub(super) fn hand_over_to_preferred(&self, partitions: &[TopicPartition]) {
        let (image, now) = (self.image(), self.clock.now());
        self.partitions
            .with_shard(|shard| hand_over(shard, &image, partitions, now));
        self.partitions.schedule_flush();
    }

    /// Another node asks this one to hand over.
    pub(super) fn hear_hand_over(&self, from: BrokerId, said: Bytes) {
        if let Some(said) = message::read::<Leads>(said) {
            let partitions = said.partitions.iter().filter_map(|led| led.leading(from));
            let partitions: Vec<_> = partitions.map(|(partition, _)| partition).collect();
            self.hand_over_to_preferred(&partitions);
        }
    }

    /// Has the preferred replicas of partitions lead, and waits until they do, or for as long as that may take.
    pub(crate) async fn prefer(&self, partitions: &[TopicPartition], patience: Duration) {
        let mut left: BTreeMap<BrokerId, Vec<Led>> = BTreeMap::new();
        for &partition in partitions {
            if let Some(leading) = self.leading(partition) {
                let led = Led::new(partition, &leading);
                left.entry(leading.broker).or_default().push(led);
            }
        }
        for (leader, partitions) in left {
            let said = Bytes::from(Leads { partitions }.encode_to_vec());
            if leader == self.broker {
                self.hear_hand_over(leader, said);
            } else {
                let _lost = self.peers.notify(leader, HAND_OVER, said);
            }
        }
        let is_led = |of: &TopicPartition| {
            let leading = self.leading(*of).map(|leading| leading.broker);
            leading.is_some() && leading == self.preferred(*of)
        };
        let all_led = async {
            loop {
                let changed = self.leaders_changed();
                if partitions.iter().all(is_led) {
                    return;
                }
                changed.await;
            }
        };
        // Whoever asked looks what became of each.
        let _late = timeout(patience.min(ELECTIONS_AWAITED), all_led).await;
    }
}
