//! DescribeConfigs: the settings of topics, brokers, groups and client metrics subscriptions, and
//! where they come from.
//!
//! Versions: 1-4
//! Behaviour: all settings of a resource, or those named; names that are no setting are left out.
//! Groups and subscriptions need not exist. From 3: the type of each setting; its documentation is
//! null.
//! A request that names `thalweg.transforms.status` gets this node's counters of a topic's transforms.
//! A request with one resource of the type for tables gets the entries that describe them.
//! Not done: documentation texts are not returned.

use std::collections::BTreeSet;

use thalweg_client::tables;
use thalweg_client::transforms::STATUS_CONFIG;
use thalweg_metadata::config::{ConfigLayers, ConfigResource, ConfigSource, DescribedConfig};
use thalweg_metadata::controller::Refusal;
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, check_topic_name};
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use thalweg_wire::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use thalweg_wire::{ApiKey, Str};

use super::incremental_alter_configs::BROKER_LOGGER;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::kafka::rights::Rights;
use crate::task::collect_in_turns;
use crate::{errors, logging};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeConfigs, 1, 4, handle);

/// Kafka's error message for an unknown resource type.
const MALFORMED: &str = "This most likely occurs because of a request being malformed by the client library or the \
    message was sent to an incompatible broker. See the broker logs for more details.";

fn handle(call: Call) -> Reply {
    call.respond_large(
        |request, caller| async move { serve(&request, &caller).await },
        |response| response.results.iter().map(|it| it.configs.len()).sum(),
    )
}

async fn serve(request: &DescribeConfigsRequest, caller: &Caller) -> DescribeConfigsResponse {
    let image = caller.kafka.cluster.image();
    let layers = ConfigLayers::new(
        &image,
        caller.kafka.cluster.node_id(),
        caller.kafka.cluster.static_configs(),
    );

    let results = request.resources.iter().map(|resource| {
        let requested = resource
            .configuration_keys
            .as_ref()
            .filter(|keys| !keys.is_empty());
        let requested = requested.map(|keys| keys.iter().map(Str::as_str).collect::<BTreeSet<_>>());
        let is_requested = |name: &str| requested.as_ref().is_none_or(|keys| keys.contains(name));

        let described = if resource.resource_type == BROKER_LOGGER {
            describe_loggers(&resource.resource_name, &layers)
        } else if resource.resource_type == tables::RESOURCE_TYPE && request.resources.len() == 1 {
            Ok(super::tables::describe(&resource.resource_name, caller))
        } else {
            let to_wire = |config| result(&config, request.include_synonyms);
            describe(resource, &layers).map(|configs| {
                configs
                    .into_iter()
                    .filter(|config| is_requested(&config.name))
                    .map(to_wire)
                    .chain(transform_status(resource, caller))
                    .collect()
            })
        };
        let (error_code, error_message) = match &described {
            Ok(_) => (ErrorCode::None.code(), Some(Str::default())),
            Err(refusal) => {
                let (code, message) = errors::refusal(refusal);
                (code, Some(message.unwrap_or_default()))
            }
        };
        let mut configs = described.unwrap_or_default();
        configs.retain(|config| is_requested(&config.name));
        configs.shrink_to_fit();
        DescribeConfigsResult {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs,
        }
    });

    DescribeConfigsResponse {
        results: collect_in_turns(results).await,
        ..DescribeConfigsResponse::default()
    }
}

fn describe(
    resource: &DescribeConfigsResource,
    layers: &ConfigLayers<'_>,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
    let name = resource.resource_name.as_str();

    let node_id = layers.broker();
    let parsed = ConfigResource::from_wire(resource.resource_type, name);
    match parsed.map_err(|error| match error {
        thalweg_metadata::config::ResourceError::Type(_) => invalid(MALFORMED.to_owned()),
        thalweg_metadata::config::ResourceError::BrokerName(name) => {
            invalid(format!("Broker id must be an integer, but it is: {name}"))
        }
    })? {
        ConfigResource::Topic(name) => {
            check_topic_name(&name)?;
            if layers.image().topic(&name).is_none() {
                return Err(Refusal::from_code(ErrorCode::UnknownTopicOrPartition));
            }
            Ok(layers.describe_topic(&name))
        }
        ConfigResource::AllBrokers => Ok(layers.describe_all_brokers()),
        ConfigResource::Broker(id) if id == node_id => Ok(layers.describe_broker()),
        ConfigResource::Broker(id) => Err(invalid(format!(
            "Unexpected broker id, expected {node_id} or empty string, but received {id}"
        ))),
        ConfigResource::ClientMetrics(name) if name.is_empty() => Err(invalid(
            "Client metrics subscription name must not be empty".to_owned(),
        )),
        ConfigResource::ClientMetrics(name) => Ok(layers.describe_client_metrics(&name)),
        ConfigResource::Group(name) if name.is_empty() => {
            Err(invalid("Group name must not be empty".to_owned()))
        }
        ConfigResource::Group(name) => Ok(layers.describe_group(&name)),
    }
}

fn transform_status(
    resource: &DescribeConfigsResource,
    caller: &Caller,
) -> Option<DescribeConfigsResourceResult> {
    let mut keys = resource.configuration_keys.iter().flatten();
    keys.find(|key| key.as_str() == STATUS_CONFIG)?;
    let Ok(ConfigResource::Topic(name)) =
        ConfigResource::from_wire(resource.resource_type, &resource.resource_name)
    else {
        return None;
    };
    let image = caller.kafka.cluster.image();
    let topic = image.topic(&name)?;
    let mut all = caller.kafka.transforms.status(topic.id);

    // An error can quote what a transform hides, so it is only for those who could remove the transform.
    let source = image.source_of(topic.id).unwrap_or(topic);
    let sees_errors = Rights::new(&caller.kafka, &caller.peer, 0).is_none_or(|rights| {
        rights.topic(Operation::AlterConfigs, &name) && rights.topic(Operation::Read, &source.name)
    });
    if !sees_errors {
        for error in all.iter_mut().filter_map(|it| it.last_error.as_mut()) {
            *error = format!(
                "hidden without ALTER_CONFIGS on '{name}' and READ on '{}'",
                source.name
            );
        }
    }
    Some(DescribeConfigsResourceResult {
        name: STATUS_CONFIG.into(),
        value: Some(serde_json::to_string(&all).ok()?.into()),
        read_only: true,
        config_source: ConfigSource::Default.wire(),
        documentation: None,
        ..DescribeConfigsResourceResult::default()
    })
}

fn describe_loggers(
    name: &str,
    layers: &ConfigLayers<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    const LOGGER_SOURCE: i8 = 6;
    let logger = |(name, level): (String, &str)| DescribeConfigsResourceResult {
        name: name.into(),
        value: Some(level.into()),
        config_source: LOGGER_SOURCE,
        documentation: None,
        ..DescribeConfigsResourceResult::default()
    };
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let node_id = layers.broker();
    match name.parse::<i32>() {
        Err(_) if name.is_empty() => invalid("Broker id must not be empty".to_owned()),
        Err(_) => invalid(format!("Broker id must be an integer, but it is: {name}")),
        Ok(id) if id != node_id.0 => invalid(format!(
            "Unexpected broker id, expected {node_id} but received {id}"
        )),
        Ok(_) => Ok(logging::levels().into_iter().map(logger).collect()),
    }
}

fn result(config: &DescribedConfig, include_synonyms: bool) -> DescribeConfigsResourceResult {
    let synonyms = config.synonyms.iter().filter(|_| include_synonyms);
    DescribeConfigsResourceResult {
        name: Str::from(config.name.as_str()),
        value: config.value.as_deref().map(Str::from),
        read_only: config.read_only,
        config_source: config.source.wire(),
        is_sensitive: config.sensitive,
        synonyms: synonyms
            .map(|synonym| DescribeConfigsSynonym {
                name: Str::from(synonym.name.as_str()),
                value: synonym.value.as_deref().map(Str::from),
                source: synonym.source.wire(),
            })
            .collect(),
        config_type: config.kind.map_or(0, |kind| kind.wire()),
        documentation: None,
    }
}
