//! Asks the brokers what the principal of a client may do with a topic.

use std::sync::Arc;

use flow_kafka::client::is_authorized;
use flow_state::Result;
use thalweg_client::{Client, Fetcher, FetcherConfig, TopicPartition};
use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics_request::CreatableTopic;

/// Whether the operation is allowed. The topic need not exist.
pub(super) async fn allows(client: &Client, operation: Operation, topic: &str) -> Result<bool> {
    if operation == Operation::Create {
        return allows_creating(client, topic).await;
    }
    Ok(is_authorized(client, operation, topic).await?)
}

/// A permission on the cluster allows this too, and the operations of a topic do not show that.
async fn allows_creating(client: &Client, topic: &str) -> Result<bool> {
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
        }],
        timeout_ms: client.timeout_ms(),
        validate_only: true,
    };
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let topics = client.send(&request).await?.topics;
    Ok(topics.first().is_some_and(|it| it.error_code != denied))
}

/// Fails unless the topic may be read now, whatever earlier queries have cached of it.
pub(super) async fn require_read(client: &Arc<Client>, topic: &str) -> flow_query::Result<()> {
    if allows(client, Operation::Read, topic).await? {
        return Ok(());
    }
    // The brokers audit a fetch that they deny, but not the question above.
    let mut fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
    fetcher.seek(TopicPartition::new(topic, 0), 0);
    drop(tokio::time::timeout(client.timeout(), fetcher.poll()).await);
    Err(flow_query::Error::denied(format!(
        "permission denied: the query needs READ on topic '{topic}'"
    )))
}
