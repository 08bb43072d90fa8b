//! Batches of the broker's own for partitions that another node may lead.

use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use thalweg_model::batch::{CheckedBatch, RawBatch};
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_replica::{Acks, Origin};

use super::Cluster;
use crate::peers::Subject;

/// A batch is to be appended: an [`Append`], and an [`Appended`].
const APPEND: Subject = Subject(40);

/// How long an answer is awaited: as long as a request of Kafka's clients.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Message)]
struct Append {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(bytes = "bytes", tag = "3")]
    batch: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Appended {
    #[prost(int64, tag = "1")]
    base: i64,
    /// Why it was not appended.
    #[prost(string, tag = "2")]
    refusal: String,
}

/// Answers the other nodes.
pub(crate) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster.peers.on_request(APPEND, move |caller, question| {
        let cluster = weak.upgrade().filter(|_| caller.is_member);
        async move {
            let (Some(cluster), Ok(append)) = (cluster, Append::decode(question)) else {
                return Bytes::new();
            };
            let batch = RawBatch(BytesMut::from(&append.batch[..])).check();
            let appended = match batch {
                Ok(batch) => {
                    cluster
                        .append_here(&append.topic, append.partition, batch)
                        .await
                }
                Err(error) => Err(error.to_string()),
            };
            let answer = match appended {
                Ok(base) => Appended {
                    base: base.value(),
                    refusal: String::new(),
                },
                Err(refusal) => Appended { base: -1, refusal },
            };
            Bytes::from(answer.encode_to_vec())
        }
    });
}

impl Cluster {
    /// Appends a batch to a partition, wherever that is led; the offset of its first record when it is committed.
    ///
    /// # Errors
    /// Why it was not appended, or that nobody knows.
    pub(crate) async fn append_at_leader(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
    ) -> Result<Offset, String> {
        let leader = self.leader_of(topic, partition);
        let Some(leader) = leader.filter(|leader| *leader != self.broker) else {
            return self.append_here(topic, partition, batch).await;
        };
        let append = Append {
            topic: topic.to_owned(),
            partition,
            batch: batch
                .assign(Offset::ZERO, LeaderEpoch::ZERO)
                .bytes()
                .clone(),
        };
        let question = Bytes::from(append.encode_to_vec());
        let answer = self.peers.request(leader, APPEND, question, PATIENCE).await;
        let answer = answer.map_err(|error| error.to_string())?;
        let answer = Appended::decode(answer).map_err(|error| error.to_string())?;
        match Offset::from_wire(answer.base) {
            Some(base) if answer.refusal.is_empty() => Ok(base),
            Some(_) | None => Err(answer.refusal),
        }
    }

    async fn append_here(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
    ) -> Result<Offset, String> {
        let route = self.route(topic);
        // The name may have been given to a view since it was checked, and the batch would land in the view's source.
        if route.as_ref().is_some_and(|route| route.is_view()) {
            return Err("it is a view".to_owned());
        }
        let group = route.and_then(|route| route.group(partition));
        let group = group.ok_or("this node has no replica of the partition")?;
        let wait = self
            .partitions
            .append(vec![(group, batch)], Origin::Coordinator, Acks::All);
        match wait.outcome(&self.partitions).await {
            Some(Ok(appended)) => Ok(appended.base),
            Some(Err(error)) => Err(error.to_string()),
            None => Err("the node is stopping".to_owned()),
        }
    }
}
