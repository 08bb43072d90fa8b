//! The rights that the principal of a client has on a topic.

use thalweg_client::{Client, ClientError};
use thalweg_model::acl::Operation;
use thalweg_wire::messages::MetadataRequest;
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;

/// Whether the brokers list an operation as authorized (KIP-430). The topic need not exist.
pub async fn is_authorized(
    client: &Client,
    operation: Operation,
    topic: &str,
) -> Result<bool, ClientError> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(topic.into()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: false,
        include_topic_authorized_operations: true,
    };
    let topics = client.send(&request).await?.topics;
    let allowed = topics
        .first()
        .map_or(0, |it| it.topic_authorized_operations);
    Ok(allowed & (1 << operation.number()) != 0)
}
