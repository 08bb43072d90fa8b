//! `thalweg cluster rebalance`, `drain` and `remove`: partition reassignment and node removal.

use std::collections::BTreeSet;

use clap::Args;
use thalweg_model::BrokerId;
use thalweg_planner::{Goal, Node, NodeState};
use thalweg_wire::messages::{AlterBalanceRequest, MetadataResponse, UnregisterBrokerRequest};
use tokio::time::{Instant, sleep};

use super::assignments::{cordon, elect_preferred_leaders, target_metadata, uncordoned_nodes};
use super::balancer::{self, POLL_INTERVAL, Preview};
use super::health_report::problems;
use super::without_balancer;
use crate::client::check_text;
use crate::failure::Failure;
use crate::output::{counted, list};
use crate::session::Session;

const NOTHING_NEEDED: &str = "no reassignment is needed";

/// Arguments of `thalweg cluster rebalance`.
#[derive(Args, Debug)]
pub(super) struct RebalanceArgs {
    /// Minimum replication factor [default: 3 with three or more nodes, else 1]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..))]
    replicas: Option<u8>,
    /// Start no further moves for the rebalance in progress
    #[arg(long, conflicts_with_all = ["replicas", "dry_run", "no_wait"])]
    cancel: bool,
    #[command(flatten)]
    options: PlanOptions,
}

/// Arguments of `thalweg cluster drain`.
#[derive(Args, Debug)]
pub(super) struct DrainArgs {
    /// Node IDs; list all lost nodes in one command
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<i32>,
    /// Reduce the replication factor if too few nodes remain
    #[arg(long)]
    fewer_replicas: bool,
    /// End the drain and uncordon the node, so that it accepts replicas again
    #[arg(long, conflicts_with_all = ["fewer_replicas", "dry_run"])]
    undo: bool,
    #[command(flatten)]
    options: PlanOptions,
}

/// Arguments of `thalweg cluster remove`.
#[derive(Args, Debug)]
pub(super) struct RemoveArgs {
    /// Node ID
    #[arg(value_name = "NODE")]
    node: i32,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// The flags that decide whether and how a plan is executed.
#[derive(Args, Debug)]
struct PlanOptions {
    /// Only show the reassignment plan and its reasons
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Return once the controller has the request
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

/// Runs `thalweg cluster rebalance`.
pub(super) async fn rebalance(session: &mut Session, args: &RebalanceArgs) -> Result<(), Failure> {
    if args.cancel {
        balancer::require(session).await?;
        balancer::alter(session, &balancer::request("cancel-rebalance", &[])).await?;
        session
            .out
            .notice("the rebalance starts no further moves; those in progress finish");
        return Ok(());
    }

    let metadata = session.client.metadata(None, false).await?;
    let nodes = uncordoned_nodes(session, &metadata).await?;
    let replicas_min = match args.replicas {
        Some(replicas) if usize::from(replicas) > nodes.len() => {
            return Err(
                Failure::new(format!("partitions cannot have {replicas} replicas")).why(format!(
                    "only {} can accept replicas",
                    counted_nodes(nodes.len())
                )),
            );
        }
        Some(replicas) => replicas,
        None if nodes.len() >= 3 => 3,
        // Two nodes have one voter, without which the other cannot take over.
        None => 1,
    };

    let request = AlterBalanceRequest {
        replicas_min: replicas_min.into(),
        ..balancer::request("rebalance", &[])
    };
    execute(session, &request, nodes, &args.options)
        .await
        .map(drop)
}

/// Runs `thalweg cluster drain`.
pub(super) async fn drain(session: &mut Session, args: &DrainArgs) -> Result<(), Failure> {
    let drained = BTreeSet::from_iter(args.nodes.iter().copied());
    if args.undo {
        for node in drained {
            cordon(session, node, None).await?;
            session.out.notice(format!(
                "node {node} is uncordoned; `thalweg cluster rebalance` assigns existing partitions to it"
            ));
        }
        return Ok(());
    }
    let metadata = session.client.metadata(None, false).await?;
    let mut nodes = uncordoned_nodes(session, &metadata).await?;
    nodes.retain(|node| !drained.contains(&node.id.0));
    nodes.extend(drained.iter().map(|&node| Node {
        id: BrokerId(node),
        rack: None,
        state: NodeState::Draining {
            may_shrink: args.fewer_replicas,
        },
        disk: None,
    }));
    let request = AlterBalanceRequest {
        fewer_replicas: args.fewer_replicas,
        ..balancer::request("drain", &Vec::from_iter(drained))
    };
    if !execute(session, &request, nodes, &args.options).await? {
        return Ok(());
    }

    let metadata = session.client.metadata(None, false).await?;
    for node in request.nodes {
        if has_replicas(&metadata, node) {
            return Err(Failure::new(format!("node {node} still has replicas"))
                .why("the drain was undone, or no other node can take them"));
        }
        session.out.notice(format!(
            "node {node} is drained and cordoned; unregister it with `thalweg cluster remove {node}`"
        ));
    }
    Ok(())
}

fn has_replicas(metadata: &MetadataResponse, node: i32) -> bool {
    let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.replica_nodes.contains(&node))
}

/// Fails if a partition has more replicas to give up than there are `remaining` nodes without one.
fn check_drainable(
    metadata: &MetadataResponse,
    remaining: &[Node],
    request: &AlterBalanceRequest,
) -> Result<(), Failure> {
    if request.fewer_replicas && !remaining.is_empty() {
        return Ok(());
    }

    for topic in &metadata.topics {
        for replicas in topic
            .partitions
            .iter()
            .map(|partition| &partition.replica_nodes)
        {
            let leaving = replicas.iter().filter(|node| request.nodes.contains(node));
            let spare = remaining
                .iter()
                .filter(|node| !replicas.contains(&node.id.0));
            if leaving.count() > spare.count() {
                return Err(
                    Failure::new(format!("cannot drain node {}", list(&request.nodes)))
                        .why(format!(
                            "topic '{}' has {}, and {} {} left",
                            topic.name.as_deref().unwrap_or_default(),
                            counted(replicas.len() as u64, "replica"),
                            counted_nodes(remaining.len()),
                            if remaining.len() == 1 { "is" } else { "are" },
                        ))
                        .fix("add a node first, or pass --fewer-replicas"),
                );
            }
        }
    }
    Ok(())
}

/// Shows the plan of a rebalance or a drain, and carries it out as the options say. Returns whether
/// it has run to its end.
async fn execute(
    session: &mut Session,
    request: &AlterBalanceRequest,
    nodes: Vec<Node>,
    options: &PlanOptions,
) -> Result<bool, Failure> {
    let is_drain = !request.nodes.is_empty();
    if options.no_wait {
        balancer::require(session).await?;
    }
    let has_balancer = balancer::is_available(session).await?;
    check_known(session, &request.nodes, has_balancer).await?;

    let mut remaining = nodes.clone();
    remaining.retain(|node| node.state == NodeState::Up);
    let preview = if has_balancer {
        balancer::preview(session, request).await?
    } else {
        let lowest = if is_drain {
            Goal::DrainingNode
        } else {
            Goal::Leaders
        };
        without_balancer::plan(
            session,
            nodes,
            |_| request.replicas_min.unsigned_abs().into(),
            lowest,
        )
        .await?
    };
    let was_stalled = !preview.stalls.is_empty();
    if is_drain && was_stalled {
        check_drainable(&target_metadata(session).await?, &remaining, request)?;
    }
    if !confirm(session, &preview, options, request.fewer_replicas)? {
        return Ok(false);
    }

    for &node in &request.nodes {
        cordon(session, node, Some("*")).await?;
    }
    let moved = if has_balancer {
        balancer::alter(session, request).await?;
        if options.no_wait {
            session
                .out
                .notice("started; `thalweg cluster balance` shows the progress");
            return Ok(false);
        }
        balancer::follow(session, &request.nodes).await?
    } else {
        without_balancer::reassign(session, &preview.rows).await?;
        preview.moves
    };

    elect_preferred_leaders(session).await?;
    if moved > 0 {
        session
            .out
            .notice(format!("{} reassigned", counted(moved, "partition")));
    }
    if has_balancer && !is_drain && was_stalled {
        check_balanced(session, request).await?;
        if moved == 0 {
            session.out.notice(NOTHING_NEEDED);
        }
    }
    Ok(true)
}

/// A rebalance also ends when the moves that it still needs are impossible.
async fn check_balanced(session: &Session, request: &AlterBalanceRequest) -> Result<(), Failure> {
    let stalls = balancer::preview(session, request).await?.stalls;
    if stalls.is_empty() {
        return Ok(());
    }
    Err(Failure::new("the cluster is not fully balanced").why(stalls.join("; ")))
}

/// Only the balancer knows of a dead node that it has emptied already.
async fn check_known(session: &Session, nodes: &[i32], has_balancer: bool) -> Result<(), Failure> {
    let metadata = session.client.metadata(None, false).await?;
    let mut known: BTreeSet<_> = metadata
        .brokers
        .iter()
        .map(|broker| broker.node_id)
        .collect();
    if has_balancer && !nodes.is_empty() {
        let described = balancer::describe_nodes(session).await?;
        known.extend(described.nodes.iter().map(|node| node.node_id));
    }

    match nodes
        .iter()
        .find(|node| !known.contains(node) && !has_replicas(&metadata, **node))
    {
        Some(node) => Err(Failure::new(format!("node {node} does not exist"))
            .fix("list the nodes with `thalweg cluster brokers`")),
        None => Ok(()),
    }
}

/// Shows the plan and returns whether to execute it.
fn confirm(
    session: &mut Session,
    preview: &Preview,
    options: &PlanOptions,
    may_drop_replicas: bool,
) -> Result<bool, Failure> {
    let prompt = if preview.moves > 0 {
        session.out.rows(&preview.rows)?;
        Some(format!("Reassign {}?", counted(preview.moves, "partition")))
    } else if preview.stalls.is_empty() {
        session.out.notice(NOTHING_NEEDED);
        None
    } else {
        session.out.notice("no reassignment is possible now");
        Some("Start anyway?".to_owned())
    };
    session.out.flush()?;
    for notice in preview.stalls.iter().chain(&preview.notices) {
        session.out.notice(notice);
    }

    if let Some(prompt) = prompt.filter(|_| !options.dry_run) {
        if may_drop_replicas {
            session
                .out
                .confirm(options.yes, &format!("{prompt} Topics may lose replicas."))?;
        } else {
            session.out.ask(options.yes, &prompt)?;
        }
    }
    Ok(!options.dry_run)
}

/// Runs `thalweg cluster remove`.
pub(super) async fn remove(session: &mut Session, args: &RemoveArgs) -> Result<(), Failure> {
    let node = args.node;
    let prompt = format!(
        "Remove node {node} from the cluster? It can only rejoin with an empty data directory."
    );
    session.out.confirm(args.yes, &prompt)?;
    let request = UnregisterBrokerRequest { broker_id: node };
    let response = session.client.send(&request).await?;
    let subject = format!("cannot remove node {node}");
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        &subject,
    )?;
    await_voters(session, node).await?;
    session.out.notice(format!("node {node} removed"));
    Ok(())
}

/// Waits until the metadata quorum tolerates the loss of a node again, if the principal may see
/// that.
async fn await_voters(session: &Session, removed: i32) -> Result<(), Failure> {
    let deadline = Instant::now() + session.timeout;
    while let Ok(problems) = problems(&session.client).await
        && problems
            .iter()
            .any(|problem| problem.kind.as_str() == "voters_changing")
    {
        if Instant::now() >= deadline {
            return Err(Failure::new(format!(
                "node {removed} is unregistered, but still needed for the metadata quorum"
            ))
            .why("its successor has not caught up")
            .fix("start all other nodes, and run `thalweg cluster health --wait`"));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn counted_nodes(count: usize) -> String {
    counted(i64::try_from(count).unwrap_or(i64::MAX), "node")
}
