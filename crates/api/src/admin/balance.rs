//! What each broker holds, and the moves of the balancer.

use axum::Json;
use serde::Serialize;
use thalweg_client::check;
use thalweg_model::BrokerId;
use thalweg_wire::messages::DescribeBalanceRequest;
use thalweg_wire::messages::describe_balance_response::BalanceMove;
use utoipa::ToSchema;

use super::image;
use crate::caller::Caller;
use crate::error::ApiResult;

#[derive(Serialize, ToSchema)]
pub(super) struct Balance {
    /// `off`, `repair` or `continuous`.
    mode: String,
    /// Whether a requested rebalance is in progress.
    rebalancing: bool,
    moves_done: i32,
    moves_left: i32,
    bytes_left: i64,
    /// An estimate from the progress so far.
    time_left_ms: Option<i64>,
    /// What cannot proceed, and why.
    stalls: Vec<String>,
    nodes: Vec<NodeLoad>,
    /// The running moves, and the first of the queued ones.
    moves: Vec<ReplicaMove>,
}

/// The optional figures are missing for a broker that has not reported.
#[derive(Serialize, ToSchema)]
struct NodeLoad {
    id: i32,
    rack: Option<String>,
    /// `up`, `cordoned`, `draining`, `entering maintenance`, `maintenance`, `down` or `dead`.
    state: String,
    /// Whether it gets no new replicas, as during and after a drain.
    cordoned: bool,
    /// Whether it is in maintenance, also while it is down.
    in_maintenance: bool,
    replicas: i32,
    leaders: Option<i64>,
    bytes: Option<i64>,
    disk_used_bytes: Option<i64>,
    disk_total_bytes: Option<i64>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ReplicaMove {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    reason: String,
    bytes: i64,
    /// Missing until the move has started.
    copied_bytes: Option<i64>,
}

impl From<BalanceMove> for ReplicaMove {
    fn from(described: BalanceMove) -> Self {
        Self {
            topic: described.topic.into(),
            partition: described.partition_index,
            from: described.from_nodes,
            to: described.to_nodes,
            reason: described.reason.into(),
            bytes: described.total_bytes,
            copied_bytes: described.is_running.then_some(described.copied_bytes),
        }
    }
}

/// Describes what each broker holds, the balancer's moves, and what is stalled.
#[utoipa::path(get, path = "/cluster/balance", operation_id = "describe_balance", tag = "cluster", responses((status = OK, body = Balance)))]
pub(super) async fn describe(caller: Caller) -> ApiResult<Json<Balance>> {
    let request = DescribeBalanceRequest {
        include_nodes: true,
        ..Default::default()
    };
    let response = caller.client().send(&request).await?;
    check(response.error_code, "cannot describe the balance")?;

    let image = image(&caller)?;
    let known = |figure: i64| (figure >= 0).then_some(figure);
    let nodes = response.nodes.into_iter().map(|it| NodeLoad {
        id: it.node_id,
        rack: it.rack.map(String::from),
        state: it.state.into(),
        cordoned: image.is_cordoned(BrokerId(it.node_id)),
        in_maintenance: image.node_in_maintenance() == Some(BrokerId(it.node_id)),
        replicas: it.replicas,
        leaders: known(it.leaders.into()),
        bytes: known(it.replica_bytes),
        disk_used_bytes: known(it.disk_used_bytes),
        disk_total_bytes: known(it.disk_total_bytes),
    });
    let moves = response.moves.into_iter().map(ReplicaMove::from);

    Ok(Json(Balance {
        mode: response.mode.into(),
        rebalancing: response.is_rebalancing,
        moves_done: response.moves_done,
        moves_left: response.moves_left,
        bytes_left: response.bytes_left,
        time_left_ms: known(response.time_left_ms),
        stalls: response.stalls.into_iter().map(String::from).collect(),
        nodes: nodes.collect(),
        moves: moves.collect(),
    }))
}
