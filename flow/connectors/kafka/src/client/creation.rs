//! Creates topics in clusters whose policies limit the configuration.

use std::sync::Arc;

use thalweg_client::{Client, ClientError, NewTopic, Topic};
use thalweg_model::ErrorCode;

const MESSAGE_BYTES_KEY: &str = "max.message.bytes";
/// What hosted clusters commonly allow.
const HOSTED_MESSAGE_BYTES: &str = "8388608";

/// Creates a topic unless it exists. If a policy refuses the configs that `optional` names, the
/// topic gets a smaller message size or the cluster's defaults in their place.
pub async fn ensure_topic(
    client: &Client,
    topic: &NewTopic<'_>,
    optional: &[&str],
) -> Result<Arc<Topic>, ClientError> {
    let mut required = topic.configs.to_vec();
    required.retain(|(key, _)| !optional.contains(key));
    let mut attempts = Vec::new();
    if optional.contains(&MESSAGE_BYTES_KEY) {
        attempts.push([&required[..], &[(MESSAGE_BYTES_KEY, HOSTED_MESSAGE_BYTES)]].concat());
    }
    attempts.push(required);

    let mut result = client.ensure_topic(topic).await;
    for configs in &attempts {
        match result.as_ref().err().and_then(ClientError::code) {
            Some(ErrorCode::PolicyViolation | ErrorCode::InvalidConfig) => {
                result = client.ensure_topic(&NewTopic { configs, ..*topic }).await;
            }
            _ => break,
        }
    }
    result
}
