//! DeleteGroups: deletes empty groups and their committed offsets.
//!
//! Versions: 0-3
//! Behaviour: answers when the deletion is stored; a group named twice is deleted once. Answers come in
//! the order of the groups' partitions of the offsets topic. The words of version 3 stay empty, as in Kafka: only
//! what a plugin for streams groups says comes there.
//! Not done: nothing known.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_coordinator::messages::{DeletedGroup, Reply as GroupReply};
use thalweg_coordinator::{GroupId, group_partition};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::delete_groups_response::DeletableGroupResult;
use thalweg_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::coordinators::groups::OFFSETS_TOPIC;
use crate::kafka::KafkaApi;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DeleteGroups, 0, 3, handle);

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: DeleteGroupsRequest, caller: Caller) -> DeleteGroupsResponse {
    let mut seen = BTreeSet::new();
    let names = request
        .groups_names
        .iter()
        .filter(|name| seen.insert(*name));
    let mut groups: Vec<GroupId> = names.map(|name| GroupId::from(&**name)).collect();
    if let Some(route) = caller.kafka.cluster.route(OFFSETS_TOPIC) {
        groups.sort_by_key(|group| group_partition(group, route.places.len()));
    }
    // All are asked before the first is awaited: they are stored together.
    let mut asked = Vec::with_capacity(groups.len());
    for group in &groups {
        forget_shares(&caller.kafka, group).await;
        let ask = caller
            .kafka
            .coordinators
            .submit_to_group(group, |shard, now, token| {
                shard.delete_groups(now, token, std::slice::from_ref(group))
            });
        asked.push(ask.await);
    }
    let mut results = Vec::with_capacity(asked.len());
    for (group, asked) in groups.iter().zip(asked) {
        let answer = match asked {
            Ok(asked) => asked.reply().await,
            Err(error) => Err(error),
        };
        let error = match answer {
            Ok(GroupReply::DeleteGroups(groups)) => outcome(&groups),
            Ok(_) => ErrorCode::UnknownServerError,
            Err(error) => error,
        };
        results.push(DeletableGroupResult {
            group_id: Str::from(group.as_str()),
            error_code: error.code(),
            error_message: None,
        });
    }
    DeleteGroupsResponse {
        results,
        ..DeleteGroupsResponse::default()
    }
}

/// What a share group has read goes before the group does: one that is made by this name later begins anew.
async fn forget_shares(kafka: &Rc<KafkaApi>, group: &GroupId) {
    let read = kafka
        .coordinators
        .with_group(group, |shard, _| shard.read_by_nobody(group));
    if let Ok((_, Ok(read))) = read.await
        && let Err(error) = kafka.shares.forget_shares(group, &read).await
    {
        tracing::warn!(%group, %error, "failed to delete the state of a share group");
    }
}

fn outcome(groups: &[DeletedGroup]) -> ErrorCode {
    groups
        .first()
        .map_or(ErrorCode::UnknownServerError, |group| group.error)
}
