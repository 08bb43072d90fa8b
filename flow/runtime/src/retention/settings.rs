//! Reads and changes the settings of a table's topic, as far as the job may.

use std::collections::BTreeMap;

use thalweg_client::{Client, ClientError};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::DescribeConfigsRequest;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;

const RESOURCE_TYPE_TOPIC: i8 = 2;
/// The source of a config that was set for the topic itself.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

type Result<T> = std::result::Result<T, ClientError>;

/// Whether the cluster does not allow the settings of a new topic, as a hosted one may not.
pub(super) fn is_refused(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::PolicyViolation | ErrorCode::InvalidConfig)
    )
}

/// Returns `None` for a request that would fail again, as for lack of a right.
pub(super) fn if_allowed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if !error.is_transient() => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the topic that stores the records of this one, which may be a view, and its configs.
pub(super) async fn describe(
    client: &Client,
    topic: &str,
) -> Result<Option<(String, BTreeMap<String, String>)>> {
    let Some(mut configs) = if_allowed(client.topic_configs(topic).await)? else {
        return Ok(None);
    };
    Ok(
        match configs.remove("view.source").filter(|it| !it.is_empty()) {
            Some(source) => if_allowed(client.topic_configs(&source).await)?.map(|it| (source, it)),
            None => Some((topic.to_owned(), configs)),
        },
    )
}

/// Gives a topic the configs of a new one, in their order, if it has never had a record and nobody
/// has chosen its retention. A consumer may have created it, or a user who wants more partitions.
pub(crate) async fn adopt(client: &Client, topic: &str, configs: &[(&str, &str)]) -> Result<()> {
    let attempt = async {
        let found = client.topic(topic).await?;
        let partitions = Vec::from_iter(found.partitions.iter().map(|it| it.index));
        let is_chosen = |(key, _): &(String, String)| {
            key.starts_with("retention.") || configs.iter().any(|it| it.0 == key)
        };
        if client
            .bounds(topic, &partitions)
            .await?
            .values()
            .all(|it| it.end == 0)
            && !own_configs(client, topic).await?.iter().any(is_chosen)
        {
            for (key, value) in configs {
                client.set_topic_config(topic, key, value).await?;
            }
        }
        Ok(())
    };
    if_allowed(attempt.await).map(drop)
}

/// The configs that were set for the topic, without the defaults of its brokers.
pub(crate) async fn own_configs(client: &Client, topic: &str) -> Result<Vec<(String, String)>> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: RESOURCE_TYPE_TOPIC,
            resource_name: topic.into(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    };
    let mut configs = Vec::new();
    for result in client.send(&request).await?.results {
        let subject = format!("cannot read the configuration of topic '{topic}'");
        thalweg_client::check_text(result.error_code, result.error_message.as_ref(), &subject)?;
        let entries = result.configs.into_iter();
        let own = entries.filter(|entry| entry.config_source == DYNAMIC_TOPIC_CONFIG);
        configs.extend(own.filter_map(|entry| Some((entry.name.into(), entry.value?.into()))));
    }
    Ok(configs)
}
