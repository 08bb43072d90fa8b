//! Administration: the cluster, brokers, topics, groups, users, ACLs and SmartModules.

mod acls;
mod balance;
mod balancer;
mod brokers;
mod cluster;
mod configs;
mod delete_records;
mod group_lag;
mod group_offsets;
mod group_owner;
mod groups;
pub(crate) mod leaders;
pub(crate) mod listing;
mod sight;
mod smartmodules;
mod throughput;
mod topics;
mod usage;
mod users;

use thalweg_metadata::MetadataImage;
use thalweg_model::acl::{Operation, ResourceType};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

pub(crate) fn routes() -> OpenApiRouter {
    OpenApiRouter::new()
        .routes(routes!(cluster::describe))
        .routes(routes!(sight::describe))
        .routes(routes!(balance::describe))
        .routes(routes!(balancer::rebalance, balancer::cancel_rebalance))
        .routes(routes!(balancer::drain, balancer::undo_drain))
        .routes(routes!(
            balancer::begin_maintenance,
            balancer::end_maintenance
        ))
        .routes(routes!(throughput::end_offsets))
        .routes(routes!(brokers::disks))
        .routes(routes!(configs::describe_broker, configs::alter_broker))
        .routes(routes!(topics::list, topics::create))
        .routes(routes!(topics::describe, topics::delete))
        .routes(routes!(configs::describe, configs::alter))
        .routes(routes!(delete_records::delete))
        .routes(routes!(groups::list))
        .routes(routes!(groups::describe, groups::delete))
        .routes(routes!(group_offsets::commit))
        .routes(routes!(group_offsets::reset))
        .routes(routes!(users::list))
        .routes(routes!(users::describe, users::set, users::delete))
        .routes(routes!(acls::list, acls::create, acls::delete))
        .routes(routes!(smartmodules::list))
        .routes(routes!(smartmodules::store, smartmodules::delete))
}

pub(crate) fn image(caller: &Caller) -> ApiResult<MetadataImage> {
    let image = caller.guard.node.image();
    image.ok_or_else(|| ApiError::new(503, "the node is not serving"))
}

pub(crate) fn allows(caller: &Caller, operation: Operation, topic: &str) -> bool {
    let node = &caller.guard.node;
    node.allows(&caller.identity, operation, (ResourceType::Topic, topic))
}

/// Whether lists hide a topic: it belongs to the brokers, the schema registry or workers. Kafka's
/// flag covers only the first.
fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
        || thalweg_client::Pool::of_topic(topic).is_some()
        || topic == "_schemas"
}
