//! DeleteTopics: deletes topics with their records, configs and committed offsets.
//!
//! Versions: 1-6
//! Behaviour: each topic succeeds or fails independently.
//! - 5: error messages; a topic over the controller mutation quota is rejected.
//! - 6: topics may be named by id.
//!
//! Not done: the request's timeout is ignored; deletion takes a group commit for every 500 topics.

use std::collections::BTreeSet;

use thalweg_metadata::controller::{DeletedTopic, Outcome, TopicTarget};
use thalweg_metadata::{Controller, MetadataImage};
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::delete_topics_response::DeletableTopicResult;
use thalweg_wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::kafka::mutation_quota::MutationQuota;
use crate::limits::DELETED_TOPICS_PER_STEP;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DeleteTopics, 1, 6, handle).for_controller();

/// First version that may name topics by id.
const IDS_FROM: i16 = 6;

/// First version with `TOPIC_DELETION_DISABLED`.
const DISABLED_FROM: i16 = 3;

/// First version that can be refused for the mutation quota.
const QUOTA_ERROR_FROM: i16 = 5;

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: DeleteTopicsRequest, caller: Caller) -> DeleteTopicsResponse {
    let targets = targets(&request, caller.version);
    let mut quota = MutationQuota::new(&caller, QUOTA_ERROR_FROM, false);
    let step = if are_independent(&targets, &caller.kafka.cluster.image()) {
        DELETED_TOPICS_PER_STEP
    } else {
        usize::MAX
    };
    let mut responses = Vec::with_capacity(targets.len());
    for targets in targets.chunks(step) {
        let replies = delete(targets, &caller, &mut quota).await;
        responses.extend(replies.iter().map(|reply| result(reply, caller.version)));
    }
    DeleteTopicsResponse {
        responses,
        throttle_time_ms: quota.finish(),
    }
}

/// Whether separate commands have the effect of one: no topic is named twice, and none has views.
fn are_independent(targets: &[TopicTarget], image: &MetadataImage) -> bool {
    let mut seen = BTreeSet::new();
    let mut ids = targets.iter().filter_map(|target| id_of(target, image));
    ids.all(|id| seen.insert(id) && image.views_of(id).next().is_none())
}

fn id_of(target: &TopicTarget, image: &MetadataImage) -> Option<Uuid> {
    let by_name = || Some(image.topic(target.name.as_deref()?)?.id);
    target.id.or_else(by_name)
}

async fn delete(
    targets: &[TopicTarget],
    caller: &Caller,
    quota: &mut MutationQuota<'_>,
) -> Vec<DeletedTopic> {
    let deleted = caller.kafka.cluster.command(|controller| {
        let mut outcome = within_quota(controller, targets, quota);
        hide_views(&mut outcome.reply, caller);
        outcome
    });
    deleted.await.unwrap_or_else(|error| {
        let refusal = error.refusal();
        let refused = |target: &TopicTarget| DeletedTopic {
            name: target.name.clone(),
            id: target.id.unwrap_or(Uuid::NIL),
            refusal: Some(refusal.clone()),
        };
        targets.iter().map(refused).collect()
    })
}

/// Only topics that could be deleted count, so the command is planned again without those over the
/// quota.
fn within_quota(
    controller: &Controller<'_>,
    targets: &[TopicTarget],
    quota: &mut MutationQuota<'_>,
) -> Outcome<Vec<DeletedTopic>> {
    let (planned, image) = (controller.delete_topics(targets), controller.image());
    let deleted = planned.reply.iter().filter(|reply| reply.refusal.is_none());
    let over_quota = deleted
        .filter_map(|reply| image.topic_by_id(reply.id))
        .filter(|topic| !quota.admits(topic.partitions.len()));
    let over_quota: BTreeSet<_> = over_quota.map(|topic| topic.id).collect();
    if over_quota.is_empty() {
        return planned;
    }

    let (throttled, rest): (Vec<_>, Vec<_>) = targets
        .iter()
        .cloned()
        .partition(|target| id_of(target, image).is_some_and(|id| over_quota.contains(&id)));

    let mut outcome = controller.delete_topics(&rest);
    outcome
        .reply
        .extend(throttled.into_iter().map(|target| DeletedTopic {
            name: target.name,
            id: target.id.unwrap_or(Uuid::NIL),
            refusal: Some(MutationQuota::refusal()),
        }));
    outcome
}

/// The refusal to delete a topic with views lists them, unless the principal may not describe them
/// all.
fn hide_views(replies: &mut [DeletedTopic], caller: &Caller) {
    let Some(rights) = caller.rights() else {
        return;
    };
    let image = caller.kafka.cluster.image();
    for reply in replies {
        let named = reply.name.as_deref().and_then(|name| image.topic(name));
        if let Some(refusal) = &mut reply.refusal
            && refusal.code == ErrorCode::InvalidRequest
            && let Some(topic) = named.or_else(|| image.topic_by_id(reply.id))
            && image
                .views_of(topic.id)
                .any(|view| !rights.topic(Operation::Describe, &view.name))
        {
            let message = "The topic has views that the client is not authorized to describe: an administrator must delete them first.";
            refusal.message = Some(message.to_owned());
        }
    }
}

fn targets(request: &DeleteTopicsRequest, version: i16) -> Vec<TopicTarget> {
    let text = |name: &Str| name.as_str().to_owned();
    if version < IDS_FROM {
        let names = request.topic_names.iter();
        return names
            .map(|name| TopicTarget {
                name: Some(text(name)),
                id: None,
            })
            .collect();
    }
    let topics = request.topics.iter().map(|topic| TopicTarget {
        name: topic.name.as_ref().map(text),
        id: (!topic.topic_id.is_nil()).then_some(topic.topic_id),
    });
    topics.collect()
}

fn result(reply: &DeletedTopic, version: i16) -> DeletableTopicResult {
    let (mut error_code, error_message) = match &reply.refusal {
        Some(refusal) => errors::refusal(refusal),
        None => (ErrorCode::None.code(), None),
    };
    if version < DISABLED_FROM && error_code == ErrorCode::TopicDeletionDisabled.code() {
        error_code = ErrorCode::InvalidRequest.code();
    }
    DeletableTopicResult {
        name: reply.name.as_deref().map(Str::from),
        topic_id: reply.id,
        error_code,
        error_message,
    }
}
