//! IncrementalAlterConfigs: changes individual configs of a resource.
//!
//! Versions: 0-1
//! Behaviour: each resource succeeds or fails independently. List configs support APPEND and
//! SUBTRACT. Log levels change on the node that receives the request, until it restarts.
//! A request whose resources all have the type for tables sets the entries that describe them.
//! Not done: loggers have the names of Thalweg's modules, not those of Kafka's classes.

use thalweg_client::tables;
use thalweg_metadata::controller::{
    AlterConfigs, ConfigChange, ConfigOp, ConfigUpdates, Refusal, ResourceUpdate,
};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::incremental_alter_configs_request::AlterConfigsResource;
use thalweg_wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use thalweg_wire::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use thalweg_wire::{ApiKey, Message};

use super::alter_configs::alter;
use super::loggers;
use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::kafka::forward::forward_on_behalf;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::IncrementalAlterConfigs, 0, 1, handle).for_controller();

/// Kafka's resource type code for broker loggers.
pub(super) const BROKER_LOGGER: i8 = 8;

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

/// Whether a request changes log levels, so that it must not be forwarded as a whole.
pub(in crate::kafka) fn names_loggers(call: &Call) -> bool {
    let decode = || {
        IncrementalAlterConfigsRequest::from_bytes(&call.body.clone().freeze(), call.header.version)
    };
    call.header.key == API.key
        && decode().is_ok_and(|request| request.resources.iter().any(is_logger))
}

fn is_logger(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == BROKER_LOGGER
}

async fn serve(
    mut request: IncrementalAlterConfigsRequest,
    caller: Caller,
) -> IncrementalAlterConfigsResponse {
    let cluster = &caller.kafka.cluster;
    let local = request.resources.iter().map(|resource| {
        let alter = || loggers::alter(resource, cluster.node_id().0, request.validate_only);
        is_logger(resource).then(|| response(resource, alter()))
    });
    let local: Vec<_> = local.collect();
    request.resources.retain(|resource| !is_logger(resource));

    let stored = if request.resources.is_empty() {
        Vec::new()
    } else if local.iter().any(Option::is_some) && !cluster.is_controller() {
        forward(&request, &caller).await
    } else if request
        .resources
        .iter()
        .all(|it| it.resource_type == tables::RESOURCE_TYPE)
    {
        let altered = request
            .resources
            .iter()
            .zip(super::tables::alter(&request, &caller).await);
        altered
            .map(|(resource, result)| response(resource, result))
            .collect()
    } else {
        let command = AlterConfigs {
            resources: request.resources.iter().map(update).collect(),
            validate_only: request.validate_only,
        };
        let altered = request.resources.iter().zip(alter(command, &caller).await);
        altered
            .map(|(resource, reply)| response(resource, reply.result))
            .collect()
    };

    let mut stored = stored.into_iter();
    let responses = local
        .into_iter()
        .filter_map(|local| local.or_else(|| stored.next()));
    IncrementalAlterConfigsResponse {
        responses: responses.collect(),
        ..IncrementalAlterConfigsResponse::default()
    }
}

async fn forward(
    request: &IncrementalAlterConfigsRequest,
    caller: &Caller,
) -> Vec<AlterConfigsResourceResponse> {
    let unknown = |resource| {
        response(
            resource,
            Err(Refusal::from_code(ErrorCode::RequestTimedOut)),
        )
    };
    match forward_on_behalf(caller, request, caller.version).await {
        Some(forwarded) => forwarded.responses,
        None => request.resources.iter().map(unknown).collect(),
    }
}

fn response(
    resource: &AlterConfigsResource,
    result: Result<(), Refusal>,
) -> AlterConfigsResourceResponse {
    let (error_code, error_message) = result.err().as_ref().map_or((0, None), errors::refusal);
    AlterConfigsResourceResponse {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }
}

fn update(resource: &AlterConfigsResource) -> ResourceUpdate {
    let changes = resource.configs.iter().map(|config| ConfigChange {
        key: config.name.as_str().to_owned(),
        op: ConfigOp::from_wire(config.config_operation),
        value: config.value.as_ref().map(|value| value.as_str().to_owned()),
    });
    ResourceUpdate {
        kind: resource.resource_type,
        name: resource.resource_name.as_str().to_owned(),
        updates: ConfigUpdates::Incremental(changes.collect()),
    }
}
