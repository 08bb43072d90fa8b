//! The entries with which `thalweg-flow` describes the table in a topic. They have the ACLs of its
//! records: WRITE sets them, and READ shows them.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use thalweg_client::tables::{COMPACTED, FIRST_STATE, REPLACES, VALUE_BYTES_MAX};
use thalweg_metadata::Controller;
use thalweg_metadata::config::ConfigLayers;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::{NewTopic, Outcome, Refusal};
use thalweg_metadata::image::MetadataImage;
use thalweg_metadata::record::TableEntry::{self, Definition, Inputs, State};
use thalweg_metadata::record::{MetadataRecord, TableEntrySet};
use thalweg_metadata::transforms::parse_transforms;
use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::IncrementalAlterConfigsRequest;
use thalweg_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use thalweg_wire::messages::incremental_alter_configs_request::AlterConfigsResource;

use crate::kafka::call::Caller;
use crate::kafka::rights::Rights;

/// Among the entries of a view, says that it [may hide updates](may_hide_updates).
const FILTERED: &str = "filtered";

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
    let value = |topic: &str, key| image.table_entry(topic, key);
    let topics = match name {
        "" => image.described_topics().collect(),
        _ => vec![name],
    };
    let visible = topics
        .into_iter()
        .filter(|it| may(Operation::Read, it) || may(Operation::Write, it));
    let mut shown: BTreeSet<_> = visible
        .flat_map(|it| [(it, Definition), (it, State)])
        .collect();

    let mut unvisited = Vec::from_iter(may(Operation::Read, name).then_some(name));
    while let Some(topic) = unvisited.pop() {
        let inputs = value(topic, Inputs)
            .into_iter()
            .flat_map(|it| it.split(','));
        unvisited.extend(inputs.filter(|it| shown.insert((*it, State))));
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
                || value(topic, Inputs).is_some_and(|it| it.split(',').any(is_hidden));
            let text = if key == State && (alias.is_some() || has_hidden_input()) {
                redacted(stored, alias.as_deref())?
            } else {
                stored.to_string()
            };
            Some(DescribeConfigsResourceResult {
                name: format!("{}/{}", alias.as_deref().unwrap_or(topic), key.name()).into(),
                value: Some(text.into()),
                documentation: None,
                ..DescribeConfigsResourceResult::default()
            })
        });
    let facts = [
        (COMPACTED, is_compacted(&image, name, caller)),
        (FILTERED, may_hide_updates(&image, name)),
    ];
    let facts = facts
        .into_iter()
        .filter(|it| it.1 && may(Operation::Read, name));
    let facts = facts.map(|(key, _)| DescribeConfigsResourceResult {
        name: format!("{name}/{key}").into(),
        value: Some("true".into()),
        documentation: None,
        ..DescribeConfigsResourceResult::default()
    });
    entries.chain(facts).collect()
}

/// Whether a topic is a view that can show one record of a key and leave out a later one.
fn may_hide_updates(image: &MetadataImage, name: &str) -> bool {
    let Some(view) = image.topic(name).filter(|it| it.view_of.is_some()) else {
        return false;
    };
    let configs = image.configs(&ConfigResource::Topic(name.into()));
    let setting = |name: &str| configs.get(name).map_or("", |text| text.trim());
    let steps = parse_transforms(setting("view.transforms")).unwrap_or_default();
    let skips = match setting("view.errors.tolerance") {
        // The views of 0.6.0 and earlier keep skipping.
        "" => image.view_owner(view.id).is_none(),
        tolerance => tolerance == "all",
    };
    let keeps_versions = |step: &str| matches!(step, "mask-json" | "keep-json" | "filter-key");
    steps.iter().any(|it| skips || !keeps_versions(&it.uses))
}

/// Whether a topic, or the source of a view, keeps only the last record of each key.
fn is_compacted(image: &MetadataImage, name: &str, caller: &Caller) -> bool {
    let cluster = &caller.kafka.cluster;
    let layers = ConfigLayers::new(image, cluster.node_id(), cluster.static_configs());
    let topic = image.topic(name);
    let source = topic.and_then(|it| image.topic_by_id(it.view_of?));
    source
        .or(topic)
        .is_some_and(|it| layers.topic_config(&it.name).cleanup.compact)
}

/// How the topic of a table begins. Between two separate requests, a query would find no table or an
/// empty one, and any consumer could create the topic with the default settings.
pub(super) struct Beginning {
    name: String,
    /// The id of the topic whose place it takes.
    replaces: Option<String>,
    state: Option<String>,
}

impl Beginning {
    /// Removes the configs that describe it from a new topic, if that has any.
    pub(super) fn take(topic: &mut NewTopic, caller: &Caller) -> Result<Option<Self>, Refusal> {
        let mut take = |key: &str| {
            let found = topic.configs.extract_if(.., |(name, _)| name == key);
            found.last().and_then(|(_, value)| value)
        };
        let (replaces, state) = (take(REPLACES), take(FIRST_STATE));
        if replaces.is_none() && state.is_none() {
            return Ok(None);
        }
        let (name, rights) = (topic.name.clone(), caller.rights());
        let lacks = |operation| !allows(rights.as_ref(), operation, &name);
        if (replaces.is_some() && lacks(Operation::Delete))
            || (state.is_some() && lacks(Operation::Write))
        {
            return Err(Refusal::from_code(ErrorCode::TopicAuthorizationFailed));
        }
        if state.as_ref().is_some_and(|it| it.len() > VALUE_BYTES_MAX) {
            let text = "The state is too large.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        Ok(Some(Self {
            name,
            replaces,
            state,
        }))
    }

    /// Adds it to the command that creates the topic. If another topic has the name, that command
    /// finds it, so a repeated request deletes nothing.
    pub(super) fn around<R>(
        &self,
        controller: &Controller<'_>,
        create: impl FnOnce(&Controller<'_>) -> Outcome<R>,
    ) -> Result<Outcome<R>, Refusal> {
        let present = controller.image().topic(&self.name).map(|it| it.id);
        let mut outcome = match present.filter(|id| self.replaces == Some(id.to_string())) {
            Some(id) => controller.after_deleting(id, create)?,
            None => create(controller),
        };
        let created = outcome.records.iter().find_map(|record| {
            let MetadataRecord::TopicCreated(topic) = record else {
                return None;
            };
            Some(topic.id)
        });
        if let Some((topic, state)) = created.zip(self.state.as_deref()) {
            outcome
                .records
                .push(MetadataRecord::TableEntrySet(TableEntrySet {
                    topic,
                    entry: State,
                    value: state.into(),
                }));
        }
        Ok(outcome)
    }
}

/// Sets the entries of each resource.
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
    let name = update.resource_name.as_str();
    let topic = image.topic(name).map(|it| it.id);
    let topic = topic.ok_or_else(|| invalid("The topic does not exist."))?;
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    for config in &update.configs {
        let mut value = config.value.as_deref().unwrap_or_default().to_owned();
        let is_valid = value.len() <= VALUE_BYTES_MAX && config.config_operation == 0;
        let entry = TableEntry::named(&config.name).filter(|&it| is_valid && seen.insert(it));
        let entry = entry.ok_or_else(|| {
            invalid("An entry is unknown, repeated or too large, or its operation is not SET.")
        })?;
        if entry == Inputs {
            // The readers of this topic get the states of those.
            let readable = value
                .split(',')
                .filter(|it| allows(rights, Operation::Read, it));
            value = Vec::from_iter(readable).join(",");
        }
        if image.table_entry(name, entry).map_or("", |it| &**it) != value {
            records.push(MetadataRecord::TableEntrySet(TableEntrySet {
                topic,
                entry,
                value: value.into(),
            }));
        }
    }
    Ok(records)
}
