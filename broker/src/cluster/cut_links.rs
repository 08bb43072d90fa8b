//! Learns through a third node about the nodes that this one cannot reach.
//!
//! Suppose that only the link between nodes 2 and 3 is cut. Node 2 still leads its partitions, and
//! clients reach it. Node 3 therefore requests those leaderships from the controller, and reports
//! them to its clients. Replication and elections never use them.

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::{Buf, Bytes};
use thalweg_cluster::message::{self, Leads, Led};
use thalweg_cluster::node_recovery::stored_partitions;
use thalweg_cluster::{LeaderAndIsr, Leaders};
use thalweg_model::{BrokerId, TopicPartition};
use tokio::time::sleep;

use super::Cluster;
use super::leaders::encode_leadership;
use crate::limits::{MAINTENANCE_INTERVAL, PING_TIMEOUT};
use crate::peers::subjects;

/// Begins the response about a node that the responder reaches.
const REACHED: &[u8] = &[1];

/// The nodes that only others reach, and the partitions that they lead.
#[derive(Debug, Default)]
pub(super) struct Relayed {
    pub(super) nodes: BTreeSet<BrokerId>,
    leaders: Leaders,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    (cluster.peers).on_request(subjects::LEADERSHIPS_OF, move |caller, mut request| {
        let cluster = weak.upgrade().filter(|_| caller.is_member);
        let node = request.try_get_i32().ok().map(BrokerId);
        let response = cluster.zip(node).and_then(|(it, node)| it.relay(node));
        std::future::ready(response.unwrap_or_default())
    });
}

pub(super) async fn relay_loop(cluster: Rc<Cluster>) {
    let mut unreached_before = BTreeSet::new();
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let peers = cluster.peer_ids.borrow().clone();
        let (live, unreached): (BTreeSet<_>, BTreeSet<_>) =
            peers.into_iter().partition(|&node| cluster.is_live(node));
        let controller = cluster.controller().filter(|node| live.contains(node));
        let mut relayed = Relayed::default();
        if let Some(witness) = controller.or_else(|| live.first().copied()) {
            // The witness gets one round to notice a node that has really failed.
            for &node in unreached.intersection(&unreached_before) {
                let Some(leads) = cluster.request_leaderships(witness, node).await else {
                    continue;
                };
                relayed.nodes.insert(node);
                for (id, leader) in leads.partitions.iter().filter_map(|led| led.leading(node)) {
                    relayed.leaders.update(id, leader);
                }
            }
        }
        cluster.relayed.replace(relayed);
        unreached_before = unreached;
    }
}

impl Cluster {
    /// Whether clients are sent to a node: this one or a witness reaches it.
    pub(crate) fn is_available(&self, node: BrokerId) -> bool {
        self.is_live(node) || self.relayed.borrow().nodes.contains(&node)
    }

    /// As [`Self::leadership`], but also if only a witness reaches the leader.
    pub(super) fn leadership_for_clients(&self, id: TopicPartition) -> Option<LeaderAndIsr> {
        let direct = self.leadership(id);
        let relayed = self.relayed.borrow().leaders.get(id).cloned();
        let is_later = |it: &LeaderAndIsr| direct.as_ref().is_none_or(|own| own.epoch < it.epoch);
        relayed.filter(is_later).or(direct)
    }

    pub(super) fn has_available_leader(&self, id: TopicPartition) -> bool {
        let leadership = self.leadership_for_clients(id);
        leadership.is_some_and(|leader| self.is_available(leader.broker))
    }

    fn relay(&self, node: BrokerId) -> Option<Bytes> {
        self.is_live(node).then_some(())?;
        let (image, leaders) = (self.image(), self.leaders.borrow());
        let led = stored_partitions(&image).filter_map(|(id, _)| {
            let leader = leaders.get(id).filter(|leader| leader.broker == node)?;
            Some(Led::new(id, leader))
        });
        Some([REACHED, &encode_leadership(led.collect())].concat().into())
    }

    async fn request_leaderships(&self, witness: BrokerId, node: BrokerId) -> Option<Leads> {
        let request = Bytes::copy_from_slice(&node.0.to_be_bytes());
        let pending =
            (self.peers).request(witness, subjects::LEADERSHIPS_OF, request, PING_TIMEOUT);
        let response = pending.await.ok().filter(|it| it.starts_with(REACHED))?;
        message::read(response.slice(REACHED.len()..))
    }
}
