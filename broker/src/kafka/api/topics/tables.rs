//! The entries with which `thalweg-flow` describes the table in a topic. They have the ACLs of its
//! records: WRITE sets them, and READ shows them.
//!
//! They are stored as the configs of `TOPIC/ID`, which is no legal name. So a later topic of the same
//! name does not inherit them, and release 0.5.0 keeps and ignores them.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use thalweg_client::tables::{DEFINITION, INPUTS, STATE, VALUE_BYTES_MAX};
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::{Outcome, Refusal};
use thalweg_metadata::image::MetadataImage;
use thalweg_metadata::record::{ConfigRemoved, ConfigSet, MetadataRecord};
use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::IncrementalAlterConfigsRequest;
use thalweg_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use thalweg_wire::messages::incremental_alter_configs_request::AlterConfigsResource;

use crate::kafka::call::Caller;
use crate::kafka::rights::Rights;

fn resource_of(image: &MetadataImage, topic: &str) -> Option<ConfigResource> {
    let id = image.topic(topic)?.id;
    Some(ConfigResource::Topic(format!("{topic}/{id}").into()))
}

/// Returns each resource that has entries, with the name of its topic.
fn stored(image: &MetadataImage) -> impl Iterator<Item = (&str, &ConfigResource)> {
    image.configured().filter_map(|resource| {
        let ConfigResource::Topic(name) = resource else {
            return None;
        };
        Some((name.split_once('/')?.0, resource))
    })
}

fn allows(rights: Option<&Rights>, operation: Operation, topic: &str) -> bool {
    rights.is_none_or(|it| it.topic(operation, topic))
}

/// Removes from a state the texts that can name its job's inputs. With an `alias`, that replaces the
/// name of the job, which is usually that of its table.
fn redacted(state: &str, alias: Option<&str>) -> Option<String> {
    let mut state: Value = serde_json::from_str(state).ok()?;
    if let Some(losses) = state.pointer_mut("/caveats/suspected_losses") {
        *losses = json!(["compaction may have removed changes of an input"]);
    }
    if let Some(cause) = state.pointer_mut("/caveats/incomplete") {
        *cause = json!("it is reading its input");
    }
    if let Some((writer, alias)) = state.get_mut("writer").zip(alias) {
        *writer = json!({"pool": "", "job": alias});
    }
    Some(state.to_string())
}

/// Returns the entries of a topic and the states of its inputs, or for an empty name the entries of
/// all topics. Each is named `TOPIC/KEY`, with a number for an input that the caller may not describe.
pub(super) fn describe(name: &str, caller: &Caller) -> Vec<DescribeConfigsResourceResult> {
    let (image, rights) = (
        caller.kafka.cluster.image(),
        Rights::new(&caller.kafka, &caller.peer, 0),
    );
    let may = |operation, topic: &str| allows(rights.as_ref(), operation, topic);
    let value = |topic: &str, key: &str| image.configs(&resource_of(&image, topic)?).get(key);
    let topics = match name {
        "" => stored(&image).map(|it| it.0).collect(),
        _ => vec![name],
    };
    let visible = topics
        .into_iter()
        .filter(|it| may(Operation::Read, it) || may(Operation::Write, it));
    let mut shown: BTreeSet<_> = visible
        .flat_map(|it| [(it, DEFINITION), (it, STATE)])
        .collect();

    let mut unvisited = Vec::from_iter(may(Operation::Read, name).then_some(name));
    while let Some(topic) = unvisited.pop() {
        let inputs = value(topic, INPUTS)
            .into_iter()
            .flat_map(|it| it.split(','));
        unvisited.extend(inputs.filter(|it| shown.insert((*it, STATE))));
    }
    let is_hidden = |topic: &str| {
        !may(Operation::Describe, topic)
            && !may(Operation::Read, topic)
            && !may(Operation::Write, topic)
    };
    let entries = shown
        .into_iter()
        .enumerate()
        .filter_map(|(number, (topic, key))| {
            let (stored, alias) = (
                value(topic, key)?,
                is_hidden(topic).then(|| format!("#{number}")),
            );
            let has_hidden_input =
                || value(topic, INPUTS).is_some_and(|it| it.split(',').any(is_hidden));
            let text = if key == STATE && (alias.is_some() || has_hidden_input()) {
                redacted(stored, alias.as_deref())?
            } else {
                stored.to_string()
            };
            Some(DescribeConfigsResourceResult {
                name: format!("{}/{key}", alias.as_deref().unwrap_or(topic)).into(),
                value: Some(text.into()),
                documentation: None,
                ..DescribeConfigsResourceResult::default()
            })
        });
    entries.collect()
}

/// Sets the entries of each resource, and removes those of deleted topics.
pub(super) async fn alter(
    request: &IncrementalAlterConfigsRequest,
    caller: &Caller,
) -> Vec<Result<(), Refusal>> {
    let (cluster, rights) = (
        &caller.kafka.cluster,
        Rights::new(&caller.kafka, &caller.peer, 0),
    );
    let altered = cluster.command(|_| {
        let (image, mut records) = (cluster.image(), Vec::new());
        for (_, resource) in
            stored(&image).filter(|it| resource_of(&image, it.0).as_ref() != Some(it.1))
        {
            records.extend(
                image
                    .configs(resource)
                    .keys()
                    .map(|key| record(resource, key, "")),
            );
        }
        let mut seen = BTreeSet::new();
        let reply = Vec::from_iter(request.resources.iter().map(|it| {
            if !seen.insert(it.resource_name.as_str()) {
                return Err(Refusal::from_code(ErrorCode::InvalidRequest));
            }
            changes(&image, it, rights.as_ref()).map(|it| records.extend(it))
        }));
        if request.validate_only {
            records.clear();
        }
        Outcome { records, reply }
    });
    altered
        .await
        .unwrap_or_else(|error| vec![Err(error.refusal()); request.resources.len()])
}

fn changes(
    image: &MetadataImage,
    update: &AlterConfigsResource,
    rights: Option<&Rights>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    if !allows(rights, Operation::Write, &update.resource_name) {
        return Err(Refusal::from_code(ErrorCode::TopicAuthorizationFailed));
    }
    // The error for an unknown topic would make clients try again.
    let invalid = |text: &str| Refusal::new(ErrorCode::InvalidRequest, text);
    let resource = resource_of(image, &update.resource_name)
        .ok_or_else(|| invalid("The topic does not exist."))?;
    let (mut records, mut unused) = (Vec::new(), BTreeSet::from([DEFINITION, STATE, INPUTS]));
    for config in &update.configs {
        let (key, mut value) = (
            config.name.as_str(),
            config.value.as_deref().unwrap_or_default().to_owned(),
        );
        if !unused.remove(key) || value.len() > VALUE_BYTES_MAX || config.config_operation != 0 {
            return Err(invalid(
                "An entry is unknown, repeated or too large, or its operation is not SET.",
            ));
        }
        if key == INPUTS {
            // The readers of this topic get the states of those.
            value = Vec::from_iter(
                value
                    .split(',')
                    .filter(|it| allows(rights, Operation::Read, it)),
            )
            .join(",");
        }
        if image.configs(&resource).get(key).map_or("", |it| &**it) != value {
            records.push(record(&resource, key, &value));
        }
    }
    Ok(records)
}

fn record(resource: &ConfigResource, key: &str, value: &str) -> MetadataRecord {
    let (resource, key) = (resource.clone(), key.into());
    match value {
        "" => MetadataRecord::ConfigRemoved(ConfigRemoved { resource, key }),
        _ => MetadataRecord::ConfigSet(ConfigSet {
            resource,
            key,
            value: value.into(),
        }),
    }
}
