//! Whether the caller's lists are whole. They leave out what it may not describe, without an error.

use axum::Json;
use serde::Serialize;
use thalweg_metadata::acl::CLUSTER_NAME;
use thalweg_model::acl::{Operation, ResourceType};
use utoipa::ToSchema;

use crate::caller::Caller;

/// It follows from the caller's rights on `*`, so it does not reveal whether anything is hidden.
#[derive(Serialize, ToSchema)]
pub(super) struct Sight {
    /// Whether the caller sees the problems of nodes.
    problems: bool,
    /// Whether it sees all topics and their subjects, except those that an ACL denies.
    topics: bool,
    /// The same for views.
    views: bool,
    /// The same for groups.
    groups: bool,
}

/// Says which lists are whole for the caller.
#[utoipa::path(get, path = "/sight", operation_id = "describe_sight", tag = "access", responses((status = OK, body = Sight)))]
pub(super) async fn describe(caller: Caller) -> Json<Sight> {
    let allows = |operation, resource| {
        let node = &caller.guard.node;
        node.allows(&caller.identity, operation, resource)
    };
    let problems = allows(Operation::Describe, (ResourceType::Cluster, CLUSTER_NAME));
    let topics = allows(Operation::Describe, (ResourceType::Topic, "*"));
    Json(Sight {
        problems,
        topics,
        views: topics && allows(Operation::DescribeConfigs, (ResourceType::Topic, "*")),
        groups: problems || allows(Operation::Describe, (ResourceType::Group, "*")),
    })
}
