//! `thalweg cluster give-up`.

use std::sync::Arc;

use clap::Args;
use thalweg_model::ErrorCode;
use thalweg_wire::Str;

use super::balancer;
use crate::client::{Client, ClientError, check_text};
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg cluster give-up`.
#[derive(Args, Debug)]
pub(super) struct GiveUpArgs {
    /// IDs of nodes that are down
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<i32>,
    /// Only show what can be lost
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn execute(session: &mut Session, args: &GiveUpArgs) -> Result<(), Failure> {
    let Session { client, out, .. } = session;
    let names = args.nodes.iter().map(|node| format!("node {node}"));
    let names = names.collect::<Vec<_>>().join(", ");
    let subject = format!("cannot give up {names}");

    let losses = send(client, "plan-give-up", &args.nodes, &subject).await?;
    if losses.is_empty() {
        out.notice(format!("no partition has a replica on {names}"));
    }
    for loss in losses {
        out.notice(loss.as_str());
    }
    if args.dry_run {
        return Ok(());
    }
    if !args.yes && !out.can_prompt() {
        return Err(Failure::new("nothing was changed").fix("pass --yes to accept the loss"));
    }
    out.confirm(args.yes, &format!("Give up {names}?"))?;

    send(client, "give-up", &args.nodes, &subject).await?;
    out.notice(format!(
        "gave up {names}; `thalweg cluster health` shows whether partitions still need an election"
    ));
    out.notice(format!(
        "next, start {names} with an empty data directory, or drain and remove what is not replaced; until then min.insync.replicas may reject writes"
    ));
    Ok(())
}

/// Sends the action to a broker that serves clients, or else to each waiting one until it succeeds.
/// A waiting node refuses it if its directory is empty, or if its ACLs are out of date.
async fn send(
    client: &Client,
    action: &str,
    nodes: &[i32],
    subject: &str,
) -> Result<Vec<Str>, ClientError> {
    let (brokers, mut failure) = match client.any().await {
        Ok(broker) => (vec![broker], None),
        Err(error) if error.is_waiting_node() => {
            let waiting = client.bootstrap_nodes().await.into_iter();
            (waiting.map(Arc::new).collect(), Some(error))
        }
        Err(error) => return Err(error),
    };

    for broker in brokers {
        let response = broker.send(&balancer::request(action, nodes)).await?;
        let checked = check_text(
            response.error_code,
            response.error_message.as_ref(),
            subject,
        );
        let Err(error) = checked else {
            return Ok(response.warnings);
        };
        let may_succeed_on_another = matches!(
            error.code(),
            Some(ErrorCode::BrokerNotAvailable | ErrorCode::ClusterAuthorizationFailed)
        );
        if !may_succeed_on_another {
            return Err(error);
        }
        failure = Some(error);
    }
    Err(failure.expect("a broker has refused the request, or none serves clients"))
}
