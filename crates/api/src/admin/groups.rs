//! Listing, describing and deleting groups.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_client::Client;
use thalweg_client::groups::lag::{GroupLag, Topics, of_group};
use thalweg_client::groups::list::listed;
use utoipa::ToSchema;

use super::group_lag::{GroupSummary, summarize, total_lag};
use super::group_owner::Owner;
use super::listing::{DETAILS_TIMEOUT, FULL_SCAN_TIMEOUT, Listing, Paging};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Query;

const SORTABLE: &[&str] = &["name", "state", "type", "members", "lag"];

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Reading {
    /// Only the groups that read this topic, with their lag in it.
    topic: Option<String>,
    /// Whether the groups of jobs and workers are listed. They are by default.
    internal: Option<bool>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Group {
    name: String,
    state: String,
    owner: Option<Owner>,
    coordinator: i32,
    lag: Option<i64>,
    members: Vec<Member>,
    partitions: Vec<Position>,
}

#[derive(Serialize, ToSchema)]
struct Member {
    member_id: String,
    client_id: String,
    host: String,
    partitions: BTreeMap<String, Vec<i32>>,
}

#[derive(Serialize, ToSchema)]
struct Position {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    client_id: Option<String>,
}

pub(super) async fn require_group(client: &Client, name: &str) -> ApiResult<GroupLag> {
    let group = of_group(client, name, &mut Topics::default()).await?;
    group.ok_or_else(|| ApiError::not_found(format!("group '{name}' does not exist")))
}

/// Lists the groups that the caller may describe, with their lag. Sorts by `name`, `state`, `type`,
/// `members` or `lag`.
#[utoipa::path(get, path = "/groups", operation_id = "list_groups", tag = "groups", params(Paging, Reading), responses((status = OK, body = Listing<GroupSummary>)))]
pub(super) async fn list(
    caller: Caller,
    Query(paging): Query<Paging>,
    Query(Reading { topic, internal }): Query<Reading>,
) -> ApiResult<Json<Listing<GroupSummary>>> {
    let client = caller.client();
    let is_by_name = matches!(paging.sort_field(SORTABLE)?, None | Some("name"));
    let mut all = listed(&client, &[]).await?;
    all.retain(|it| paging.matches_search(&it.group));
    if internal == Some(false) {
        all.retain(|it| Owner::of(&it.group).is_none());
    }
    if is_by_name && topic.is_none() {
        let Listing { items, total } = paging.by_name(all)?;
        let items = summarize(&client, items, None, DETAILS_TIMEOUT)
            .await
            .groups;
        return Ok(Json(Listing { items, total }));
    }

    let mut summaries = summarize(&client, all, topic.as_deref(), FULL_SCAN_TIMEOUT).await;
    if summaries.timed_out {
        let message = "not all groups could be described in time: narrow the search, or try again";
        return Err(ApiError::new(503, message));
    }
    if let Some(topic) = &topic {
        summaries.groups.retain(|it| it.topics.contains(topic));
    }
    Ok(Json(paging.sorted(summaries.groups, SORTABLE)?))
}

/// Describes a group's members, offsets and lag.
#[utoipa::path(get, path = "/groups/{group}", operation_id = "describe_group", tag = "groups", params(("group" = String, Path)), responses((status = OK, body = Group)))]
pub(super) async fn describe(caller: Caller, Path(name): Path<String>) -> ApiResult<Json<Group>> {
    let group = require_group(&caller.client(), &name).await?;
    let lag = total_lag(&group, None);

    let members = group.state.members.into_iter().map(|it| Member {
        member_id: it.member_id,
        client_id: it.client_id,
        host: it.host,
        partitions: it.partitions,
    });
    let partitions = group.partitions.into_iter().map(|it| Position {
        topic: it.topic,
        partition: it.partition,
        committed_offset: it.committed,
        end_offset: it.end,
        lag: it.lag,
        client_id: it.client_id,
    });

    Ok(Json(Group {
        owner: Owner::of(&name),
        name,
        state: group.state.state,
        coordinator: group.state.coordinator,
        lag,
        members: members.collect(),
        partitions: partitions.collect(),
    }))
}

/// Deletes a group that has no members, and its offsets.
#[utoipa::path(delete, path = "/groups/{group}", operation_id = "delete_group", tag = "groups", params(("group" = String, Path)),
    responses((status = NO_CONTENT), (status = CONFLICT, body = ApiError)))]
pub(super) async fn delete(caller: Caller, Path(name): Path<String>) -> ApiResult<StatusCode> {
    let client = caller.client();
    require_group(&client, &name).await?;
    client.delete_group(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
