//! AlterBalance: starts a rebalance, a drain or a node's maintenance, or gives up nodes.
//!
//! Versions: 0
//! Behaviour: the action is `rebalance`, `cancel-rebalance`, `drain`, `begin-maintenance` or
//! `end-maintenance`. Responds once the request is recorded; DescribeBalance shows its progress. A
//! node must be cordoned before it is drained, and lifting the cordon ends the drain.
//! The action `give-up` ends all waits for nodes that are down, and `plan-give-up` only returns what
//! that can lose, as warnings. These two need no controller, and a waiting node serves them.
//! Not done: nothing.

use thalweg_metadata::controller::{BalanceRequest, Refusal};
use thalweg_metadata::image::Intent;
use thalweg_model::acl::Operation;
use thalweg_model::{BrokerId, ErrorCode};
use thalweg_wire::messages::{AlterBalanceRequest, AlterBalanceResponse};
use thalweg_wire::{ApiKey, Message, Str};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::AlterBalance, 0, 0, handle).for_controller();

const GIVE_UP: &str = "give-up";
const PLAN_GIVE_UP: &str = "plan-give-up";

/// Whether the request has one of the actions that the receiving node handles itself.
pub(in crate::kafka) fn gives_up_nodes(call: &Call) -> bool {
    let decode =
        || AlterBalanceRequest::from_bytes(&call.body.clone().freeze(), call.header.version);
    call.header.key == API.key
        && decode().is_ok_and(|request| matches!(request.action.as_str(), GIVE_UP | PLAN_GIVE_UP))
}

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: AlterBalanceRequest, caller: Caller) -> AlterBalanceResponse {
    let mut response = AlterBalanceResponse::default();
    match alter(&request, &caller).await {
        Ok(warnings) => response.warnings = warnings.into_iter().map(Str::from).collect(),
        Err(refusal) => (response.error_code, response.error_message) = errors::refusal(&refusal),
    }
    response
}

async fn alter(request: &AlterBalanceRequest, caller: &Caller) -> Result<Vec<String>, Refusal> {
    let cluster = &caller.kafka.cluster;
    let mut warnings = Vec::new();
    let command = match (request.action.as_str(), &request.nodes[..]) {
        (GIVE_UP | PLAN_GIVE_UP, [_, ..]) => return give_up(request, caller).await,
        ("rebalance", []) => BalanceRequest::Begin(vec![Intent::Rebalance {
            replicas_min: request.replicas_min.max(1),
        }]),
        ("cancel-rebalance", []) => BalanceRequest::CancelRebalance,
        ("drain", nodes) if (1..=cluster.image().brokers().len()).contains(&nodes.len()) => {
            let drains = nodes.iter().map(|&node| Intent::Drain {
                node: BrokerId(node),
                may_shrink: request.fewer_replicas,
            });
            BalanceRequest::Begin(drains.collect())
        }
        ("begin-maintenance", &[node]) => {
            let node = BrokerId(node);
            warnings = cluster.check_can_stop(node).await?;
            // A restart script does not end the maintenance that an operator has begun.
            let is_lasting = cluster.image().has_intent(Intent::Maintenance {
                node,
                until_restart: false,
            });
            BalanceRequest::Begin(vec![Intent::Maintenance {
                node,
                until_restart: request.until_restart && !is_lasting,
            }])
        }
        ("end-maintenance", &[node]) => BalanceRequest::EndMaintenance(BrokerId(node)),
        _ => {
            let message = "The action is unknown, or has the wrong number of nodes.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    };

    let recorded = cluster.command(|controller| controller.request_balance(&command));
    recorded.await.map_err(|error| error.refusal())??;
    Ok(warnings)
}

async fn give_up(request: &AlterBalanceRequest, caller: &Caller) -> Result<Vec<String>, Refusal> {
    let (cluster, rights) = (&caller.kafka.cluster, caller.rights());
    let nodes = request.nodes.iter().copied().map(BrokerId).collect();
    let is_visible = |topic: &str| {
        let rights = rights.as_ref();
        rights.is_none_or(|rights| rights.topic(Operation::Describe, topic))
    };
    let losses = cluster.plan_give_up(&nodes, is_visible).await?;
    if request.action.as_str() == GIVE_UP {
        // The audit topic may have no leader before this node restarts.
        let (principal, peer) = (caller.peer.login.principal(), caller.peer.address);
        tracing::warn!(?principal, %peer, "received a request to give up nodes");
        cluster.give_up(&nodes).await?;
    }
    Ok(losses)
}
