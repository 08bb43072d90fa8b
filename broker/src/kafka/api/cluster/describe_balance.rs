//! DescribeBalance: reports the balancer's moves, or those that a request would cause.
//!
//! Versions: 0
//! Behaviour: lists the running moves, the next queued ones and what is stalled, and on request
//! what each broker holds. A preview plans a rebalance or a drain without starting it. Like
//! ListPartitionReassignments, it names topics to every principal that may describe the cluster.
//! Not done: a preview lists only its first 20,000 moves.

use std::sync::Arc;

use thalweg_cluster::balancer::{MoveStatus, NodeStatus, Status, Survey};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::image::Intent;
use thalweg_model::{BrokerId, ErrorCode};
use thalweg_wire::messages::describe_balance_response::{BalanceMove, BalanceNode};
use thalweg_wire::messages::{DescribeBalanceRequest, DescribeBalanceResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::limits::PREVIEWED_MOVES_MAX;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DescribeBalance, 0, 0, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: DescribeBalanceRequest, caller: Caller) -> DescribeBalanceResponse {
    describe(&request, &caller)
        .await
        .unwrap_or_else(|| DescribeBalanceResponse {
            error_code: ErrorCode::NotController.code(),
            ..DescribeBalanceResponse::default()
        })
}

async fn describe(
    request: &DescribeBalanceRequest,
    caller: &Caller,
) -> Option<DescribeBalanceResponse> {
    let cluster = &caller.kafka.cluster;
    let image = cluster.image();
    let previewed = previewed_requests(request, &image);
    let mut response = if previewed.is_empty() {
        progress(cluster.balancer_status()?)
    } else {
        let survey = cluster.with_balancer(|balancer, view| balancer.preview(view, previewed))?;
        let image = Arc::clone(&image);
        cluster
            .evaluate(survey, move |survey| progress(preview(survey, &image)))
            .await?
    };

    response.mode = Str::from(cluster.balancer_settings().mode.name());
    for intent in image.intents() {
        match intent {
            Intent::Rebalance { .. } => response.is_rebalancing = true,
            Intent::Drain { node, .. } => response.draining_nodes.push(node.0),
            Intent::RepairByDefault
            | Intent::Maintenance { .. }
            | Intent::Move { .. }
            | Intent::AddReplicas { .. } => {}
        }
    }

    if request.include_nodes {
        let survey = cluster.with_balancer(|balancer, view| balancer.inspect(view))?;
        let nodes = cluster.evaluate(survey, Survey::nodes).await?;
        response.nodes = nodes.iter().map(described_node).collect();
    }
    Some(response)
}

fn previewed_requests(request: &DescribeBalanceRequest, image: &MetadataImage) -> Vec<Intent> {
    let drained = image
        .brokers()
        .filter(|broker| request.preview_drain.contains(&broker.id.0));
    let drains = drained.map(|broker| Intent::Drain {
        node: broker.id,
        may_shrink: request.fewer_replicas,
    });
    let rebalance = Intent::Rebalance {
        replicas_min: request.replicas_min.max(1),
    };
    drains
        .chain(request.preview_rebalance.then_some(rebalance))
        .collect()
}

fn preview(survey: &Survey, image: &MetadataImage) -> Status {
    let proposal = survey.propose();
    let listed = proposal.moves.iter().take(PREVIEWED_MOVES_MAX);
    Status {
        moves_left: proposal.moves.len(),
        bytes_left: proposal.bytes,
        moves: listed.filter_map(|planned| planned.status(image)).collect(),
        stalls: proposal.stalls,
        ..Status::default()
    }
}

fn progress(status: Status) -> DescribeBalanceResponse {
    DescribeBalanceResponse {
        moves_done: count(status.moves_done),
        moves_left: count(status.moves_left),
        bytes_left: amount(status.bytes_left),
        time_left_ms: status.time_left_ms.map_or(-1, amount),
        moves: status.moves.iter().map(described_move).collect(),
        stalls: status.stalls.into_iter().map(Str::from).collect(),
        ..DescribeBalanceResponse::default()
    }
}

fn described_move(status: &MoveStatus) -> BalanceMove {
    let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
    BalanceMove {
        topic: Str::from(&*status.topic),
        partition_index: status.partition.0,
        from_nodes: ids(&status.from),
        to_nodes: ids(&status.to),
        reason: Str::from(status.reason),
        is_running: status.copied.is_some(),
        total_bytes: amount(status.bytes),
        copied_bytes: status.copied.map_or(0, amount),
    }
}

fn described_node(status: &NodeStatus) -> BalanceNode {
    BalanceNode {
        node_id: status.id.0,
        rack: status.rack.as_deref().map(Str::from),
        state: Str::from(status.state),
        replicas: count(status.replicas),
        leaders: status.leaders.map_or(-1, count),
        replica_bytes: status.bytes.map_or(-1, amount),
        disk_used_bytes: status.disk.map_or(-1, |disk| amount(disk.used)),
        disk_total_bytes: status.disk.map_or(-1, |disk| amount(disk.total)),
    }
}

fn count(number: usize) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}

fn amount(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
