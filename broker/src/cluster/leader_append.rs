//! Appends the broker's internal batches to a partition, through its leader if that is another
//! node.

use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use thalweg_model::batch::{CheckedBatch, RawBatch};
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_replica::{Acks, Origin};

use super::Cluster;
use crate::peers::subjects;

/// The same as the default request timeout of Kafka clients.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Message)]
struct AppendRequest {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(bytes = "bytes", tag = "3")]
    batch: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct AppendResponse {
    #[prost(int64, tag = "1")]
    base: i64,
    /// Why it was not appended.
    #[prost(string, tag = "2")]
    refusal: String,
}

/// Registers the handler for append requests from other nodes.
pub(crate) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::APPEND, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            serve(cluster, request)
        });
}

/// Serves an append. `cluster` is `None` if the caller is not a member or this node is stopping.
///
/// Every failure needs a refusal, because an empty response encodes success at offset 0.
async fn serve(cluster: Option<Rc<Cluster>>, request: Bytes) -> Bytes {
    let appended = async {
        let cluster = cluster.ok_or("the leader is stopping or does not know this node")?;
        let append = AppendRequest::decode(request).map_err(|error| error.to_string())?;
        let batch = RawBatch(BytesMut::from(&append.batch[..])).check();
        let batch = batch.map_err(|error| error.to_string())?;
        cluster
            .append_locally(&append.topic, append.partition, batch)
            .await
    };

    let response = match appended.await {
        Ok(base) => AppendResponse {
            base: base.value(),
            refusal: String::new(),
        },
        Err(refusal) => AppendResponse { base: -1, refusal },
    };
    Bytes::from(response.encode_to_vec())
}

impl Cluster {
    /// Appends a batch on the partition's leader, and returns its base offset once it is committed.
    ///
    /// # Errors
    /// The append failed, or its outcome is unknown.
    pub(crate) async fn append_at_leader(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
    ) -> Result<Offset, String> {
        let leader = self.leader_of(topic, partition);
        let Some(leader) = leader.filter(|leader| *leader != self.broker) else {
            return self.append_locally(topic, partition, batch).await;
        };

        let append = AppendRequest {
            topic: topic.to_owned(),
            partition,
            batch: batch
                .assign(Offset::ZERO, LeaderEpoch::ZERO)
                .bytes()
                .clone(),
        };

        let request = Bytes::from(append.encode_to_vec());
        let response = self
            .peers
            .request(leader, subjects::APPEND, request, APPEND_TIMEOUT)
            .await;
        let response = response.map_err(|error| error.to_string())?;
        let response = AppendResponse::decode(response).map_err(|error| error.to_string())?;
        match Offset::from_wire(response.base) {
            Some(base) if response.refusal.is_empty() => Ok(base),
            Some(_) | None => Err(response.refusal),
        }
    }

    async fn append_locally(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
    ) -> Result<Offset, String> {
        let route = self.route(topic);
        // The name may have been given to a view since it was checked, and the batch would land in
        // the view's source.
        if route.as_ref().is_some_and(|route| route.is_view()) {
            return Err("it is a view".to_owned());
        }
        let group = route.as_ref().and_then(|route| route.group(partition));
        let group = group.ok_or("this node has no replica of the partition")?;
        // Dead letters are clients' records. The last space of a disk is for the internal topics.
        let origin = if route.is_some_and(|route| route.is_internal) {
            Origin::Coordinator
        } else {
            Origin::Derived
        };
        let wait = self
            .partitions
            .append(vec![(group, batch)], origin, Acks::All);
        match wait.outcome().await {
            Some(Ok(appended)) => Ok(appended.base),
            Some(Err(error)) => Err(error.to_string()),
            None => Err("the node is stopping".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_append_that_is_not_served_is_refused() {
        let response = AppendResponse::decode(serve(None, Bytes::new()).await).unwrap();
        assert_eq!(response.base, -1);
        assert_eq!(
            response.refusal,
            "the leader is stopping or does not know this node"
        );
    }
}
