//! DeleteGroups: deletes empty groups and their committed offsets.
//!
//! Versions: 0-3
//! Behaviour: responds once the deletion is stored; a group named twice is deleted once. Results
//! are ordered by the groups' offsets topic partitions. The error message of version 3 stays null,
//! as in Kafka, where only a streams group plugin sets it.
//! Not done: nothing known.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use thalweg_coordinator::messages::{DeletedGroup, Reply as GroupReply};
use thalweg_coordinator::{GroupId, group_partition};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::delete_groups_response::DeletableGroupResult;
use thalweg_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::coordinators::groups::OFFSETS_TOPIC;
use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::pause;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DeleteGroups, 0, 3, handle);

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.results.len())
}

async fn serve(request: DeleteGroupsRequest, caller: Caller) -> DeleteGroupsResponse {
    let mut seen = BTreeSet::new();
    let route = caller.kafka.cluster.route(OFFSETS_TOPIC);
    let partitions = route.map_or(1, |route| route.locations.len());
    let mut by_partition = BTreeMap::<_, Vec<_>>::new();
    for name in request
        .groups_names
        .iter()
        .filter(|name| seen.insert(*name))
    {
        let group = GroupId::from(&**name);
        let partition = group_partition(&group, partitions);
        by_partition.entry(partition).or_default().push(group);
        pause().await;
    }
    let groups = Vec::from_iter(by_partition.into_values().flatten());

    // Submit all deletions before awaiting any, so that they are stored together.
    let mut pending = Vec::with_capacity(groups.len());
    for group in &groups {
        delete_share_state(&caller.kafka, group).await;
        let submission = caller
            .kafka
            .coordinators
            .submit_to_group(group, |shard, now, token| {
                shard.delete_groups(now, token, std::slice::from_ref(group))
            });
        pending.push(submission.await);
    }

    let mut results = Vec::with_capacity(pending.len());
    for (group, pending) in groups.iter().zip(pending) {
        let reply = match pending {
            Ok(pending) => pending.reply().await,
            Err(error) => Err(error),
        };
        let error = match reply {
            Ok(GroupReply::DeleteGroups(groups)) => outcome(&groups),
            Ok(_) => ErrorCode::UnknownServerError,
            Err(error) => error,
        };
        results.push(DeletableGroupResult {
            group_id: Str::from(group.as_str()),
            error_code: error.code(),
            error_message: None,
        });
        pause().await;
    }

    DeleteGroupsResponse {
        results,
        ..DeleteGroupsResponse::default()
    }
}

/// Deletes a share group's partition state before the group itself, so that a later group with the
/// same name starts afresh.
async fn delete_share_state(kafka: &Rc<KafkaApi>, group: &GroupId) {
    let read = kafka
        .coordinators
        .with_group(group, |shard, _| shard.empty_share_group_topics(group));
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
