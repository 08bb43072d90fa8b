//! Requests to the balancer: rebalances, drains and maintenance. They are the Kafka requests of
//! `thalweg cluster`, so the same ACLs and audit events apply.

use std::collections::BTreeSet;
use std::num::NonZeroU8;
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_client::{Client, check, check_text};
use thalweg_metadata::MetadataImage;
use thalweg_model::BrokerId;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_wire::messages::{AlterBalanceRequest, DescribeBalanceRequest, ElectLeadersRequest};
use tokio::time::sleep;
use utoipa::ToSchema;

use super::balance::ReplicaMove;
use super::{brokers, configs, image};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;

const LISTED_MOVES_MAX: usize = 1_000;

/// Leaders refuse to hand over to a node until they have learned that its maintenance has ended.
const PROPAGATION_DELAY: Duration = Duration::from_millis(200);
const ELECTION_TIMEOUT_MS: i32 = 5_000;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Rebalance {
    /// The minimum replication factor; by default 3 with three or more brokers, else 1.
    #[schema(value_type = Option<u8>, minimum = 1)]
    replicas: Option<NonZeroU8>,
    /// Whether the plan is only returned.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Drain {
    /// Whether the replication factor is reduced if too few brokers remain.
    #[serde(default)]
    fewer_replicas: bool,
    /// Whether the plan is only returned.
    #[serde(default)]
    dry_run: bool,
}

/// The controller plans again when it starts, so its moves can differ if the cluster changes.
#[derive(Serialize, ToSchema)]
pub(super) struct MovePlan {
    /// The number of moves.
    total: i32,
    /// The bytes that they copy.
    bytes: i64,
    /// The first 1,000 moves.
    moves: Vec<ReplicaMove>,
    /// What prevents further moves.
    stalls: Vec<String>,
    /// Why the request would be refused. Only a dry run has this.
    refusal: Option<String>,
    /// The minimum replication factor of a rebalance.
    #[serde(skip_serializing_if = "Option::is_none")]
    replicas: Option<u8>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Maintenance {
    /// What is unavailable while the broker is stopped.
    warnings: Vec<String>,
}

/// Plans a rebalance and starts it. It needs DESCRIBE on the cluster, and unless it is a dry run,
/// ALTER.
#[utoipa::path(post, path = "/cluster/rebalance", operation_id = "rebalance", tag = "cluster", request_body = Rebalance,
    responses((status = OK, body = MovePlan)))]
pub(super) async fn rebalance(
    caller: Caller,
    Body(Rebalance { replicas, dry_run }): Body<Rebalance>,
) -> ApiResult<Json<MovePlan>> {
    let client = caller.client();
    let available = accepting_replicas(&client, &image(&caller)?).await?.len();
    let replicas_min = match replicas.map(NonZeroU8::get) {
        Some(replicas) if usize::from(replicas) > available => {
            return Err(ApiError::invalid(format!(
                "partitions cannot have {replicas} replicas: only {available} of the brokers can accept replicas"
            )));
        }
        Some(replicas) => replicas,
        None if available >= 3 => 3,
        None => 1,
    };

    let request = AlterBalanceRequest {
        replicas_min: replicas_min.into(),
        ..request("rebalance", None)
    };
    let mut plan = plan(&client, &request).await?;
    plan.replicas = Some(replicas_min);
    if !dry_run {
        alter(&client, &request).await?;
    }
    Ok(Json(plan))
}

/// Cancels the rebalance. The running moves finish, and no others start. It needs ALTER on the
/// cluster.
#[utoipa::path(delete, path = "/cluster/rebalance", operation_id = "cancel_rebalance", tag = "cluster", responses((status = NO_CONTENT)))]
pub(super) async fn cancel_rebalance(caller: Caller) -> ApiResult<StatusCode> {
    alter(&caller.client(), &request("cancel-rebalance", None)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Cordons a broker, and moves all its replicas to the others. It needs DESCRIBE on the cluster,
/// and unless it is a dry run, ALTER and ALTER_CONFIGS.
#[utoipa::path(post, path = "/brokers/{broker}/drain", operation_id = "drain_broker", tag = "cluster", params(("broker" = i32, Path)), request_body = Drain,
    responses((status = OK, body = MovePlan), (status = CONFLICT, body = ApiError, description = "Too few brokers remain")))]
pub(super) async fn drain(
    caller: Caller,
    Path(broker): Path<String>,
    Body(drain): Body<Drain>,
) -> ApiResult<Json<MovePlan>> {
    let (client, image) = (caller.client(), image(&caller)?);
    let id = brokers::registered(&image, &broker)?;
    // A drain is two requests, and a denial of the second would leave the broker cordoned.
    let may = |operation| caller.is_authorized(operation, (ResourceType::Cluster, "kafka-cluster"));
    let is_allowed = drain.dry_run || (may(Operation::Alter) && may(Operation::AlterConfigs));
    if !is_allowed {
        let message =
            format!("cannot drain broker {id}: that needs ALTER and ALTER_CONFIGS on the cluster");
        return Err(ApiError::new(403, message));
    }

    let request = AlterBalanceRequest {
        fewer_replicas: drain.fewer_replicas,
        ..request("drain", Some(id))
    };
    let mut plan = plan(&client, &request).await?;
    let mut others = accepting_replicas(&client, &image).await?;
    others.remove(&BrokerId(id));
    plan.refusal = obstacle_to_drain(&image, BrokerId(id), &others, drain.fewer_replicas)
        .map(|cause| format!("cannot drain broker {id}: {cause}"));
    if drain.dry_run {
        return Ok(Json(plan));
    }
    if let Some(refusal) = plan.refusal {
        return Err(ApiError::new(409, refusal));
    }
    configs::set_cordoned(&client, id, true).await?;
    alter(&client, &request).await?;
    Ok(Json(plan))
}

/// Ends a broker's drain and lifts its cordon. The running moves finish. It needs ALTER_CONFIGS on
/// the cluster.
#[utoipa::path(delete, path = "/brokers/{broker}/drain", operation_id = "undo_drain", tag = "cluster", params(("broker" = i32, Path)), responses((status = NO_CONTENT)))]
pub(super) async fn undo_drain(
    caller: Caller,
    Path(broker): Path<String>,
) -> ApiResult<StatusCode> {
    let id = brokers::registered(&image(&caller)?, &broker)?;
    configs::set_cordoned(&caller.client(), id, false).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Moves all leaders off a broker. It can be stopped once its state in the balance is
/// `maintenance`. It needs ALTER on the cluster.
#[utoipa::path(post, path = "/brokers/{broker}/maintenance", operation_id = "begin_maintenance", tag = "cluster", params(("broker" = i32, Path)),
    responses((status = OK, body = Maintenance)))]
pub(super) async fn begin_maintenance(
    caller: Caller,
    Path(broker): Path<String>,
) -> ApiResult<Json<Maintenance>> {
    let id = brokers::registered(&image(&caller)?, &broker)?;
    let warnings = alter(&caller.client(), &request("begin-maintenance", Some(id))).await?;
    Ok(Json(Maintenance { warnings }))
}

/// Ends a broker's maintenance, and elects the preferred leaders. It needs ALTER on the cluster.
#[utoipa::path(delete, path = "/brokers/{broker}/maintenance", operation_id = "end_maintenance", tag = "cluster", params(("broker" = i32, Path)),
    responses((status = NO_CONTENT)))]
pub(super) async fn end_maintenance(
    caller: Caller,
    Path(broker): Path<String>,
) -> ApiResult<StatusCode> {
    const PREFERRED: i8 = 0;
    let client = caller.client();
    let id = brokers::registered(&image(&caller)?, &broker)?;
    alter(&client, &request("end-maintenance", Some(id))).await?;

    sleep(PROPAGATION_DELAY).await;
    let election = ElectLeadersRequest {
        election_type: PREFERRED,
        topic_partitions: None,
        timeout_ms: ELECTION_TIMEOUT_MS,
    };
    // A replica that is not in sync yet takes over at the next periodic election.
    drop(client.send(&election).await);
    Ok(StatusCode::NO_CONTENT)
}

fn request(action: &str, node: Option<i32>) -> AlterBalanceRequest {
    AlterBalanceRequest {
        action: action.into(),
        nodes: Vec::from_iter(node),
        ..AlterBalanceRequest::default()
    }
}

/// Returns the controller's warnings.
async fn alter(client: &Client, request: &AlterBalanceRequest) -> ApiResult<Vec<String>> {
    let response = client.send(request).await?;
    let subject = format!("cannot {}", request.action.replace('-', " "));
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        &subject,
    )?;
    Ok(response.warnings.into_iter().map(String::from).collect())
}

/// The moves that a rebalance or a drain would cause.
async fn plan(client: &Client, request: &AlterBalanceRequest) -> ApiResult<MovePlan> {
    let preview = DescribeBalanceRequest {
        include_nodes: false,
        preview_rebalance: request.nodes.is_empty(),
        preview_drain: request.nodes.clone(),
        replicas_min: request.replicas_min,
        fewer_replicas: request.fewer_replicas,
    };
    let response = client.send(&preview).await?;
    check(response.error_code, "cannot plan the moves")?;
    let moves = response.moves.into_iter().take(LISTED_MOVES_MAX);
    Ok(MovePlan {
        total: response.moves_left,
        bytes: response.bytes_left,
        moves: moves.map(ReplicaMove::from).collect(),
        stalls: response.stalls.into_iter().map(String::from).collect(),
        refusal: None,
        replicas: None,
    })
}

/// The brokers that are up and not cordoned.
async fn accepting_replicas(
    client: &Client,
    image: &MetadataImage,
) -> ApiResult<BTreeSet<BrokerId>> {
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let ids = brokers.iter().map(|broker| BrokerId(broker.node_id));
    Ok(ids.filter(|&id| !image.is_cordoned(id)).collect())
}

/// Why a drain could never end. Its cordon would then keep new topics from getting their replicas.
fn obstacle_to_drain(
    image: &MetadataImage,
    drained: BrokerId,
    others: &BTreeSet<BrokerId>,
    may_shrink: bool,
) -> Option<&'static str> {
    if others.is_empty() {
        return Some("no other broker accepts replicas; add a broker first");
    }
    let topics = image.topics().filter(|topic| topic.view_of.is_none());
    let lacks_room = topics.flat_map(|topic| &topic.partitions).any(|partition| {
        let replicas = partition.target_replicas();
        let has_replica = |id: &BrokerId| replicas.iter().any(|replica| replica.broker == *id);
        has_replica(&drained) && others.iter().all(has_replica)
    });
    (lacks_room && !may_shrink).then_some(
        "a partition has a replica on every other broker; add a broker first, or allow fewer replicas",
    )
}
