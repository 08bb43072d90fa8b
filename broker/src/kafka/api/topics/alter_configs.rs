//! AlterConfigs: replaces all configs of a resource.
//!
//! Versions: 0-2
//! Behaviour: each resource is changed or refused by itself.
//! Not done: as in Kafka, this request cannot change log levels.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::Controller;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::controller::{
    AlterConfigs, AlteredResource, ConfigOp, ConfigUpdates, Outcome, Refusal, ResourceUpdate,
};
use thalweg_model::{BrokerId, ErrorCode};
use thalweg_wire::messages::alter_configs_request::AlterConfigsResource;
use thalweg_wire::messages::alter_configs_response::AlterConfigsResourceResponse;
use thalweg_wire::messages::{AlterConfigsRequest, AlterConfigsResponse};
use thalweg_wire::{ApiKey, Str};

use super::{other_brokers, view_owners};
use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::api::permission::Rights;
use crate::kafka::api::telemetry::subscriptions::check_patterns;
use crate::kafka::call::{Call, Caller, Reply};
use crate::limits::TOPICS_PER_STEP;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::AlterConfigs, 0, 2, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: AlterConfigsRequest, caller: Caller) -> AlterConfigsResponse {
    let command = AlterConfigs {
        resources: request.resources.iter().map(update).collect(),
        validate_only: request.validate_only,
    };
    let replies = alter(command, &caller).await;
    let responses = replies.iter().map(|reply| {
        let (error_code, error_message) = outcome(reply);
        AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: reply.kind,
            resource_name: Str::from(reply.name.as_str()),
        }
    });
    AlterConfigsResponse {
        responses: responses.collect(),
        ..AlterConfigsResponse::default()
    }
}

fn update(resource: &AlterConfigsResource) -> ResourceUpdate {
    let values = resource.configs.iter().map(|config| {
        let value = config.value.as_ref().map(|value| value.as_str().to_owned());
        (config.name.as_str().to_owned(), value)
    });
    ResourceUpdate {
        kind: resource.resource_type,
        name: resource.resource_name.as_str().to_owned(),
        updates: ConfigUpdates::ReplaceAll(values.collect()),
    }
}

/// Alters configs, in several changes of the metadata if there are many resources.
pub(super) async fn alter(command: AlterConfigs, caller: &Caller) -> Vec<AlteredResource> {
    // The controller refuses a repeated resource only within one command.
    let distinct =
        BTreeSet::from_iter(command.resources.iter().map(|it| (it.kind, &it.name))).len();
    if distinct < command.resources.len() {
        return alter_at_once(command, caller).await;
    }
    let mut replies = Vec::with_capacity(distinct);
    for resources in command.resources.chunks(TOPICS_PER_STEP) {
        let slice = AlterConfigs {
            resources: resources.to_vec(),
            validate_only: command.validate_only,
        };
        replies.extend(alter_at_once(slice, caller).await);
    }
    replies
}

/// If the commit fails, every resource gets that error.
async fn alter_at_once(command: AlterConfigs, caller: &Caller) -> Vec<AlteredResource> {
    let others = other_brokers::static_configs(&caller.kafka, &command).await;
    let rights = caller.rights();
    let mut steps = Vec::with_capacity(command.resources.len());
    for update in &command.resources {
        steps.push(
            caller
                .kafka
                .transforms
                .check_steps(&update.name, new_values(update))
                .await,
        );
    }
    let altered = caller
        .kafka
        .cluster
        .command(|controller| {
            let mut outcome = alter_checked(controller, &command, &others, rights.as_ref(), steps);
            let updates = command.resources.iter().zip(&outcome.reply);
            let applied =
                updates.filter(|(_, reply)| reply.result.is_ok() && !command.validate_only);
            let image = controller.image();
            (outcome.records).extend(
                applied.filter_map(|(update, _)| view_owners::after_update(caller, image, update)),
            );
            outcome
        })
        .await;
    altered.unwrap_or_else(|error| {
        let refusal = error.refusal();
        let refused = |resource: ResourceUpdate| AlteredResource {
            kind: resource.kind,
            name: resource.name,
            result: Err(refusal.clone()),
        };
        command.resources.into_iter().map(refused).collect()
    })
}

fn new_values(update: &ResourceUpdate) -> Vec<(&str, &str)> {
    let values: Vec<_> = match &update.updates {
        ConfigUpdates::ReplaceAll(all) => all.iter().map(|(key, value)| (key, value)).collect(),
        ConfigUpdates::Incremental(changes) => {
            let set = changes.iter().filter(|it| it.op == ConfigOp::Set);
            set.map(|it| (&it.key, &it.value)).collect()
        }
    };
    let values = values.into_iter();
    let values = values.filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?)));
    values.collect()
}

/// Applies the updates whose configs the principal may set, and whose patterns and `steps` compile.
/// The replies keep the order of the request.
fn alter_checked(
    controller: &Controller<'_>,
    command: &AlterConfigs,
    others: &BTreeMap<BrokerId, StaticConfigs>,
    rights: Option<&Rights>,
    steps: Vec<Result<(), Refusal>>,
) -> Outcome<Vec<AlteredResource>> {
    let updates = command.resources.iter().zip(steps);
    let checked: Vec<_> = updates
        .map(|(update, steps)| {
            let authorized = rights.map_or(Ok(()), |rights| rights.authorize_update(update));
            (
                update,
                authorized.and_then(|()| check_patterns(update)).and(steps),
            )
        })
        .collect();

    let allowed = checked.iter().filter(|(_, result)| result.is_ok());
    let allowed = AlterConfigs {
        resources: allowed.map(|(update, _)| (*update).clone()).collect(),
        validate_only: command.validate_only,
    };
    let Outcome { records, reply } = controller.alter_configs(&allowed, others);

    let mut applied = reply.into_iter();
    let replies = checked
        .into_iter()
        .filter_map(|(update, result)| match result {
            Ok(()) => applied.next(),
            Err(_) => Some(AlteredResource {
                kind: update.kind,
                name: update.name.clone(),
                result,
            }),
        });
    Outcome {
        records,
        reply: replies.collect(),
    }
}

/// The error code and message for a resource.
fn outcome(reply: &AlteredResource) -> (i16, Option<Str>) {
    match &reply.result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(refusal) => errors::refusal(refusal),
    }
}
