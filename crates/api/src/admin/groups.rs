//! Listing, describing and deleting groups.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::Serialize;
use thalweg_client::Client;
use thalweg_client::groups::lag::{GroupLag, Topics, of_group};
use thalweg_client::groups::list::listed;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::listing::{DETAILS_TIMEOUT, Listing, Paging};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Query;

/// `members` and `lag` are null if the group could not be described in time.
#[derive(Serialize, ToSchema)]
pub(super) struct GroupSummary {
    name: String,
    state: String,
    r#type: String,
    members: Option<usize>,
    topics: BTreeSet<String>,
    lag: Option<i64>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Group {
    name: String,
    state: String,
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

pub(super) async fn existing(client: &Client, name: &str) -> ApiResult<GroupLag> {
    let group = of_group(client, name, &mut Topics::default()).await?;
    group.ok_or_else(|| ApiError::not_found(format!("group '{name}' does not exist")))
}

/// Lists the groups that the caller may describe, by name, with their lag.
#[utoipa::path(get, path = "/groups", operation_id = "list_groups", tag = "groups", params(Paging), responses((status = OK, body = Listing<GroupSummary>)))]
pub(super) async fn list(
    caller: Caller,
    Query(paging): Query<Paging>,
) -> ApiResult<Json<Listing<GroupSummary>>> {
    let client = caller.client();
    let page = paging.select(listed(&client, &[]).await?, |of, has_text| {
        has_text(&of.group)
    })?;
    let deadline = Instant::now() + DETAILS_TIMEOUT;
    let (mut items, mut topics) = (Vec::new(), Topics::default());
    for group in page.items {
        let mut found = None;
        if Instant::now() < deadline {
            let described = timeout_at(deadline, of_group(&client, &group.group, &mut topics));
            found = described.await.ok().and_then(Result::ok).flatten();
        }
        let partitions = found.iter().flat_map(|of| &of.partitions);
        items.push(GroupSummary {
            name: group.group,
            state: group.state,
            r#type: group.r#type,
            members: found.as_ref().map(|of| of.state.members.len()),
            topics: partitions.map(|of| of.topic.clone()).collect(),
            lag: found.as_ref().and_then(GroupLag::total),
        });
    }
    Ok(Json(Listing {
        items,
        total: page.total,
    }))
}

/// Describes a group's members, offsets and lag.
#[utoipa::path(get, path = "/groups/{group}", operation_id = "describe_group", tag = "groups", params(("group" = String, Path)), responses((status = OK, body = Group)))]
pub(super) async fn describe(caller: Caller, Path(name): Path<String>) -> ApiResult<Json<Group>> {
    let group = existing(&caller.client(), &name).await?;
    let lag = group.total();
    let members = group.state.members.into_iter().map(|of| Member {
        member_id: of.member_id,
        client_id: of.client_id,
        host: of.host,
        partitions: of.partitions,
    });
    let partitions = group.partitions.into_iter().map(|of| Position {
        topic: of.topic,
        partition: of.partition,
        committed_offset: of.committed,
        end_offset: of.end,
        lag: of.lag,
        client_id: of.client_id,
    });
    Ok(Json(Group {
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
    existing(&client, &name).await?;
    client.delete_group(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
