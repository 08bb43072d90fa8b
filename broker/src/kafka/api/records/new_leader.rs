//! Who leads instead: a refusal of Produce or Fetch says it, with the address, which saves the client a question (KIP-951).

use std::collections::BTreeMap;

use thalweg_model::{BrokerId, ErrorCode, PartitionIndex, TopicPartition};
use thalweg_wire::Str;
use tokio::time::Instant;

use crate::cluster::TopicRoute;
use crate::kafka::KafkaApi;
use crate::kafka::answer::{Answer, Client};

/// Why a client is sent away whose partitions may have leaders that this node cannot hear of: it would go on asking here.
const CUT_OFF: &str = "this node cannot reach the metadata quorum and does not know the leaders; the client must use another broker";

/// The leaders that one answer names.
pub(super) struct NewLeaders<'a> {
    kafka: &'a KafkaApi,
    peer: &'a Client,
    endpoints: BTreeMap<BrokerId, Endpoint>,
}

/// Where a client finds a leader.
pub(super) struct Endpoint {
    pub(super) node_id: i32,
    pub(super) host: Str,
    pub(super) port: i32,
    pub(super) rack: Option<Str>,
}

/// The partition whose leader a client has to look for after this error, if it is such an error.
pub(super) fn led_elsewhere(
    error: i16,
    topic: Option<&TopicRoute>,
    partition: i32,
) -> Option<TopicPartition> {
    let sends_away = [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch];
    let topic = topic.filter(|_| sends_away.iter().any(|code| code.code() == error))?;
    Some(TopicPartition {
        topic: topic.view_of.unwrap_or(topic.id),
        partition: PartitionIndex(partition),
    })
}

/// Waits until partitions that are led elsewhere have leaders, if those are elected now; sends a client away that this node cannot tell.
pub(super) async fn await_leaders(kafka: &KafkaApi, refused: &[TopicPartition]) -> Option<Answer> {
    if refused.is_empty() {
        return None;
    }
    kafka.cluster.await_elections(refused.to_vec()).await;
    kafka
        .cluster
        .is_cut_off_from(refused)
        .then_some(Answer::SendAway(CUT_OFF))
}

impl<'a> NewLeaders<'a> {
    pub(super) fn new(kafka: &'a KafkaApi, peer: &'a Client) -> Self {
        Self {
            kafka,
            peer,
            endpoints: BTreeMap::new(),
        }
    }

    /// Id and epoch of a partition's leader, where this error sends the client to it and it is known and can be reached.
    pub(super) fn of(
        &mut self,
        error: i16,
        topic: Option<&TopicRoute>,
        partition: i32,
    ) -> Option<(i32, i32)> {
        let leading = self
            .kafka
            .cluster
            .leading(led_elsewhere(error, topic, partition)?)?;
        if !self.kafka.cluster.is_live(leading.broker) {
            return None;
        }
        let image = self.kafka.cluster.image();
        let broker = image.broker(leading.broker)?;
        let (host, port) = self.peer.finds(broker, self.kafka.cluster.node_id())?;
        self.peer.sent_on.set(Some(Instant::now()));
        self.endpoints.entry(broker.id).or_insert(Endpoint {
            node_id: broker.id.0,
            host,
            port,
            rack: broker.rack.as_deref().map(Str::from),
        });
        Some((broker.id.0, leading.epoch.value()))
    }

    /// Where the leaders are that were named.
    pub(super) fn endpoints(self) -> impl Iterator<Item = Endpoint> {
        self.endpoints.into_values()
    }
}
