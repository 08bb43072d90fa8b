//! `thalweg cluster`.

mod assignments;
mod balance;
mod balancer;
mod elect;
mod give_up;
mod health;
pub(crate) mod health_report;
mod leaderless;
mod maintenance;
pub(crate) mod moving;
mod reassignment;
pub(super) mod replication_factor;
mod without_balancer;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use serde::Serialize;
use thalweg_wire::Str;
use thalweg_wire::messages::MetadataResponse;

use self::leaderless::{LeaderlessPartitions, leaderless_partitions, unreachable};
use self::moving::MovingPartitions;
use self::reassignment::{DrainArgs, RebalanceArgs, RemoveArgs};
use super::settings::{self, Kind};
use crate::failure::Failure;
use crate::output::{Format, FormatArgs, Row};
use crate::session::Session;

/// Arguments of `thalweg cluster`.
#[derive(Args, Debug)]
pub(crate) struct ClusterArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

impl ClusterArgs {
    pub(super) fn polls_health(&self) -> bool {
        matches!(&self.action, Action::Health(args) if args.repeats())
    }
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Show the cluster ID, the brokers, and topic and partition counts
    Info,
    /// Check nodes, partitions and the metadata quorum; exits with 1 if the cluster is unhealthy
    Health(health::HealthArgs),
    /// List the brokers
    Brokers,
    /// Show the configs of a broker
    Configs {
        /// Broker ID [default: the lowest]
        #[arg(long, value_name = "ID")]
        broker: Option<i32>,
        /// Include default values
        #[arg(long)]
        all: bool,
    },
    /// Show what each broker holds, the balancer's moves, and what is stalled
    Balance,
    /// Elect the preferred leaders, or any leaders for partitions that have lost their majority
    Elect(elect::ElectArgs),
    /// Move all leaders off a node, so that clients do not notice when it stops
    Maintenance(maintenance::MaintenanceArgs),
    /// Reassign partitions to balance replicas, bytes and leaders, and raise low replication factors
    Rebalance(RebalanceArgs),
    /// Cordon a node and reassign all its replicas to other nodes
    Drain(DrainArgs),
    /// Unregister a drained node from the cluster
    Remove(RemoveArgs),
    /// Stop waiting for nodes whose data is lost for good; shows what can be lost first
    GiveUp(give_up::GiveUpArgs),
}

#[derive(Serialize)]
struct BrokerRow {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    controller: bool,
    leaders: usize,
    replicas: usize,
}

impl Row for BrokerRow {
    const HEADERS: &'static [&'static str] = &[
        "ID",
        "HOST",
        "PORT",
        "RACK",
        "CONTROLLER",
        "LEADERS",
        "REPLICAS",
    ];

    fn cells(&self) -> Vec<String> {
        vec![
            self.id.to_string(),
            self.host.clone(),
            self.port.to_string(),
            self.rack.clone().unwrap_or_else(|| "-".to_owned()),
            if self.controller { "yes" } else { "no" }.to_owned(),
            self.leaders.to_string(),
            self.replicas.to_string(),
        ]
    }
}

#[derive(Serialize)]
struct Info {
    cluster_id: Option<String>,
    controller: Option<i32>,
    topics: usize,
    /// The number of internal topics among `topics`.
    internal_topics: usize,
    partitions: usize,
    without_leader: usize,
    under_replicated: usize,
    reassigning: usize,
    /// Nodes that hold replicas and are offline.
    unreachable: BTreeSet<i32>,
    waiting: Vec<LeaderlessPartitions>,
    brokers: Vec<BrokerRow>,
}

pub(crate) async fn execute(session: &mut Session, args: ClusterArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    match args.action {
        Action::Info => {
            let (metadata, moving) = MovingPartitions::with_metadata(&session.client).await?;
            show(session, &info(&metadata, &moving))
        }
        Action::Health(args) => health::execute(session, &args).await,
        Action::Brokers => {
            let metadata = session.client.metadata(None, false).await?;
            let info = info(&metadata, &MovingPartitions::default());
            Ok(session.out.rows(&info.brokers)?)
        }
        Action::Configs { broker, all } => {
            let id = match broker {
                Some(id) => id,
                None => settings::first_broker(&session.client).await?,
            };
            let name = id.to_string();
            let mut found = settings::read(&session.client, Kind::Broker, &name, &[]).await?;
            if !all {
                found.retain(|setting| setting.is_explicit());
            }
            Ok(session.out.rows(&found)?)
        }
        Action::Balance => balance::execute(session).await,
        Action::Elect(args) => elect::execute(session, &args).await,
        Action::Maintenance(args) => maintenance::execute(session, &args).await,
        Action::Rebalance(args) => reassignment::rebalance(session, &args).await,
        Action::Drain(args) => reassignment::drain(session, &args).await,
        Action::Remove(args) => reassignment::remove(session, &args).await,
        Action::GiveUp(args) => give_up::execute(session, &args).await,
    }
}

fn info(metadata: &MetadataResponse, moving: &MovingPartitions) -> Info {
    let partitions = || metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let brokers = metadata.brokers.iter().map(|broker| BrokerRow {
        id: broker.node_id,
        host: broker.host.as_str().to_owned(),
        port: broker.port,
        rack: broker.rack.as_ref().map(|rack| rack.as_str().to_owned()),
        controller: broker.node_id == metadata.controller_id,
        leaders: partitions()
            .filter(|p| p.leader_id == broker.node_id)
            .count(),
        replicas: partitions()
            .filter(|p| p.replica_nodes.contains(&broker.node_id))
            .count(),
    });
    let mut brokers: Vec<BrokerRow> = brokers.collect();
    brokers.sort_by_key(|broker| broker.id);
    Info {
        cluster_id: metadata
            .cluster_id
            .as_ref()
            .map(|id| Str::as_str(id).to_owned()),
        controller: (metadata.controller_id >= 0).then_some(metadata.controller_id),
        topics: metadata.topics.len(),
        internal_topics: metadata
            .topics
            .iter()
            .filter(|topic| topic.is_internal)
            .count(),
        partitions: partitions().count(),
        without_leader: partitions().filter(|p| p.leader_id < 0).count(),
        under_replicated: moving.under_replicated(metadata),
        reassigning: moving.names().len(),
        unreachable: unreachable(metadata),
        waiting: leaderless_partitions(metadata),
        brokers,
    }
}

fn show(session: &mut Session, info: &Info) -> Result<(), Failure> {
    let out = &mut session.out;
    if out.format() == Format::Json {
        return Ok(out.json(info)?);
    }

    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let topics = match info.internal_topics {
        0 => info.topics.to_string(),
        internal => format!("{} ({internal} internal)", info.topics),
    };
    let mut facts = vec![
        ("cluster id", or_dash(info.cluster_id.clone())),
        (
            "controller",
            or_dash(info.controller.map(|id| id.to_string())),
        ),
        ("brokers", info.brokers.len().to_string()),
        ("topics", topics),
        ("partitions", info.partitions.to_string()),
        ("without leader", info.without_leader.to_string()),
        ("under-replicated", info.under_replicated.to_string()),
    ];
    if info.reassigning > 0 {
        facts.push(("reassigning", info.reassigning.to_string()));
    }
    if !info.unreachable.is_empty() {
        let nodes = info.unreachable.iter().map(ToString::to_string);
        let nodes = nodes.collect::<Vec<_>>().join(", ");
        facts.push(("unreachable nodes", nodes));
    }

    out.key_values(&facts)?;
    out.blank_line()?;
    out.rows(&info.brokers)?;
    for waiting in &info.waiting {
        out.notice(waiting);
    }
    if info.controller.is_none() {
        out.notice("no controller: topics, configs and nodes cannot be changed until a majority of the metadata quorum is available");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_wire::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    #[test]
    fn info_counts_topics_partitions_leaders_and_replicas() {
        let partition = |leader_id, isr: &[i32]| MetadataResponsePartition {
            leader_id,
            replica_nodes: vec![1, 2],
            isr_nodes: isr.to_vec(),
            ..MetadataResponsePartition::default()
        };
        let broker = |node_id| MetadataResponseBroker {
            node_id,
            ..MetadataResponseBroker::default()
        };
        let metadata = MetadataResponse {
            brokers: vec![broker(2), broker(1)],
            controller_id: 1,
            topics: vec![MetadataResponseTopic {
                partitions: vec![
                    partition(1, &[1, 2]),
                    partition(1, &[1]),
                    partition(-1, &[]),
                ],
                ..MetadataResponseTopic::default()
            }],
            ..MetadataResponse::default()
        };

        let info = info(&metadata, &MovingPartitions::default());
        assert_eq!((info.topics, info.partitions), (1, 3));
        assert_eq!((info.without_leader, info.under_replicated), (1, 2));
        let first = &info.brokers[0];
        assert_eq!((first.id, first.controller), (1, true));
        assert_eq!((first.leaders, first.replicas), (2, 3));
    }
}
