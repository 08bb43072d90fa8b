//! Committing and resetting the offsets of groups that have no members.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_client::groups::{offsets, shares, state};
use thalweg_client::{Client, OffsetAt, TopicPartition};
use thalweg_model::Timestamp;
use utoipa::ToSchema;

use super::groups::require_group;
use super::leaders::{Reachable, no_partition};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupOffsets {
    offsets: Vec<GroupOffset>,
}

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct GroupOffset {
    topic: String,
    partition: i32,
    /// The next offset to read.
    offset: i64,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Reset {
    to: Target,
    /// By default all topics that the group reads.
    topic: Option<String>,
    /// Only this partition of each topic that has it.
    partition: Option<i32>,
    /// Only return the offsets.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Target {
    Earliest,
    Latest,
    /// Milliseconds since 1970.
    Time(i64),
    /// Limited to each partition's start and end.
    Offset(i64),
}

async fn store(client: &Client, group: &str, new_offsets: &[GroupOffset]) -> ApiResult<()> {
    let state = state::describe(client, group).await?;
    let share = if state.is_unknown() {
        shares::state(client, group).await?
    } else {
        None
    };

    if !share.as_ref().unwrap_or(&state).is_idle() {
        return Err(ApiError::new(
            409,
            format!("group '{group}' has active members: stop them first"),
        ));
    }

    if share.is_some() {
        let mut by_topic = offsets::Offsets::new();
        for it in new_offsets {
            by_topic
                .entry(it.topic.clone())
                .or_default()
                .insert(it.partition, it.offset);
        }
        return Ok(shares::alter_offsets(client, group, &by_topic).await?);
    }

    let new_offsets = new_offsets.iter().map(|it| {
        (
            TopicPartition::new(it.topic.as_str(), it.partition),
            it.offset,
        )
    });
    Ok(client.commit_offsets(group, &new_offsets.collect()).await?)
}

/// Commits offsets for a group that has no members.
#[utoipa::path(post, path = "/groups/{group}/offsets", operation_id = "commit_offsets", tag = "groups", params(("group" = String, Path)),
    request_body = GroupOffsets, responses((status = NO_CONTENT), (status = CONFLICT, body = ApiError)))]
pub(super) async fn commit(
    caller: Caller,
    Path(group): Path<String>,
    Body(body): Body<GroupOffsets>,
) -> ApiResult<StatusCode> {
    let client = caller.client();
    for it in &body.offsets {
        if it.offset < 0 {
            return Err(ApiError::invalid("an offset cannot be negative"));
        }
        let count = client.topic(&it.topic).await?.partitions.len();
        if !usize::try_from(it.partition).is_ok_and(|index| index < count) {
            return Err(no_partition(&it.topic, it.partition));
        }
    }
    store(&client, &group, &body.offsets).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Moves a group that has no members to the start, the end, a time or an offset.
#[utoipa::path(post, path = "/groups/{group}/reset", operation_id = "reset_offsets", tag = "groups", params(("group" = String, Path)),
    request_body = Reset, responses((status = OK, body = GroupOffsets), (status = CONFLICT, body = ApiError)))]
pub(super) async fn reset(
    caller: Caller,
    Path(group): Path<String>,
    Body(reset): Body<Reset>,
) -> ApiResult<Json<GroupOffsets>> {
    let client = caller.client();
    let topics = match reset.topic {
        Some(topic) => BTreeSet::from([topic]),
        None => require_group(&client, &group)
            .await?
            .partitions
            .into_iter()
            .map(|it| it.topic)
            .collect(),
    };

    let (mut offsets, mut left) = (Vec::new(), topics.len());
    for topic in topics {
        left -= 1;
        let is_needed = left == 0 && offsets.is_empty();
        let described = client.topic(&topic).await?;
        let has = |only| described.partitions.iter().any(|it| it.index == only);
        if !is_needed && !reset.partition.is_none_or(has) {
            continue;
        }
        let reachable = Reachable::find(&client, &topic, reset.partition).await?;
        let partitions = reachable.all(&topic)?;
        let at_time = match reset.to {
            Target::Time(time) => Some(
                client
                    .list_offsets(&topic, &partitions, OffsetAt::Time(Timestamp(time.max(0))))
                    .await?,
            ),
            Target::Earliest | Target::Latest | Target::Offset(_) => None,
        };

        for (partition, bounds) in client.bounds(&topic, &partitions).await? {
            let offset = match reset.to {
                Target::Earliest => bounds.start,
                Target::Latest => bounds.end,
                Target::Time(_) => at_time
                    .as_ref()
                    .and_then(|found| *found.get(&partition)?)
                    .unwrap_or(bounds.end),
                Target::Offset(offset) => offset.min(bounds.end).max(bounds.start),
            };
            offsets.push(GroupOffset {
                topic: topic.clone(),
                partition,
                offset,
            });
        }
    }

    if !reset.dry_run {
        store(&client, &group, &offsets).await?;
    }
    Ok(Json(GroupOffsets { offsets }))
}
