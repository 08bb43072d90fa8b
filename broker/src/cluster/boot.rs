//! The startup sequence of a node: it opens the metadata log first, then the partitions assigned to
//! it.

use std::rc::Rc;

use thalweg_cluster::discovery::Wish;
use thalweg_cluster::message::{ControllerCommand, RegisterAs};
use thalweg_cluster::metadata_log::{self, METADATA_PARTITION};
use thalweg_cluster::{controller, reassignment};
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::controller::Bootstrap;
use thalweg_metadata::image::{FOUNDING_REPLICA, Intent};
use thalweg_metadata::record::{BrokerRegistered, Endpoint, Role};
use thalweg_model::{TopicPartition, Uuid};
use thalweg_replica::Conflicts;
use tokio::time::Instant;

use super::Cluster;
use super::clock_skew::broadcast_clock_loop;
use super::commands::CommandError;
use super::controller_requests::RequestError;
use super::damage::replace_damaged;
use super::discovery::{identify_seeds, join_or_bootstrap, serve_discovery};
use super::metadata_replay::replay_loop;
use super::offline_partitions::log_offline_loop;
use super::preferred_leader::leader_rebalance_loop;
use super::reassignments::reassignment_loop;
use super::replica_maintenance::maintenance_loop;
use super::resignations::announce_resignations_loop;
use super::unclean_election::unclean_election_loop;
use super::{initial_users, recovery};
use crate::config::Listener;
use crate::limits::{CONTROLLER_STATUS_TIMEOUT, MAINTENANCE_INTERVAL};
use crate::peers::ClusterName;
use crate::random::{RandomError, random_bytes};
use crate::storage::data_dir::{DataDir, DataDirError};
use crate::task::spawn_local;

/// Level of `metadata.version` that a new cluster begins with: Apache Kafka 4.4's.
const METADATA_VERSION: i16 = 33;

/// Why a node cannot begin to serve.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootError {
    /// The node can neither bootstrap nor join a cluster with these settings.
    #[error("{0}")]
    NoCluster(String),
    /// The cluster id cannot be stored in the data directory.
    #[error(transparent)]
    Data(#[from] DataDirError),
    /// The process cannot be replaced with one that has the node's new id.
    #[error("the node has stored its node.id, but cannot restart itself; start it again")]
    Restart(#[source] std::io::Error),
    /// The users of `--add-scram` cannot be read.
    #[error(transparent)]
    Users(#[from] initial_users::UnreadableUsers),
    /// The first records cannot be written.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The node cannot register.
    #[error("the node cannot register with the cluster")]
    Register(#[from] RequestError),
    /// The operating system has no random bytes.
    #[error(transparent)]
    Random(#[from] RandomError),
}

/// Prepares the node to accept clients.
pub(crate) async fn boot(cluster: &Rc<Cluster>, data: &DataDir) -> Result<(), BootError> {
    cluster.partitions.with_shard(reassignment::forbid);
    cluster.begin_rejoin();
    recovery::start(cluster, data.id);
    let known = cluster
        .partitions
        .with_shard(|shard| metadata_log::find(shard));
    let is_new = known.is_none();
    let spec = match known {
        Some((_, spec)) => spec,
        None => join_or_bootstrap(cluster, data).await?,
    };

    serve_discovery(cluster, &Wish::default());
    let is_founder = spec.replica == FOUNDING_REPLICA;
    let founder = spec
        .voters
        .first()
        .map_or(cluster.broker, |&(_, founder)| founder);
    let now = cluster.clock.now();
    let group = cluster.partitions.with_shard(|shard| {
        let group = shard.add(spec, now);
        metadata_log::locate_members(shard, group, founder);
        shard.set_lag_max(cluster.config.replica_lag_max_ms());
        if !cluster.config.prefers_near_replicas() {
            shard.serve_only_from_leaders();
        }
        group
    });

    // The settings of a cluster's first node need not name the nodes that have joined it.
    let members = cluster.partitions.with_shard(|shard| shard.members(group));
    if let Some(problem) = cluster
        .config
        .closed_peer_listener()
        .filter(|_| members.len() > 1)
    {
        return Err(BootError::NoCluster(problem.to_string()));
    }

    cluster.metadata_group.set(Some(group));
    cluster.reconcile_peers();
    cluster.tick_recovery();
    cluster.partitions.schedule_flush();
    cluster.partitions.reschedule_timer();
    spawn_local(replay_loop(Rc::clone(cluster), group));
    spawn_local(super::replica_backlog::backlog_loop(Rc::clone(cluster)));
    spawn_local(identify_seeds(Rc::clone(cluster)));
    spawn_local(reassignment_loop(Rc::clone(cluster)));
    spawn_local(maintenance_loop(Rc::clone(cluster)));
    spawn_local(leader_rebalance_loop(Rc::clone(cluster)));
    if cluster.config.peer_listener().is_some() {
        spawn_local(super::controller_address::find_controller(Rc::clone(
            cluster,
        )));
        recovery::start_timers(cluster);
        spawn_local(super::ways_out::watch_outage_loop(Rc::clone(cluster)));
        spawn_local(super::quarantine::quarantine_loop(Rc::clone(cluster)));
        spawn_local(announce_resignations_loop(Rc::clone(cluster)));
        spawn_local(super::cut_links::relay_loop(Rc::clone(cluster)));
        spawn_local(log_offline_loop(Rc::clone(cluster)));
        spawn_local(broadcast_clock_loop(Rc::clone(cluster)));
    }

    // Only the sole first replica bootstraps. A founder that lost its disk rejoins with a new
    // replica id.
    if is_founder
        && cluster
            .partitions
            .with_shard(|shard| shard.members(group))
            .len()
            == 1
    {
        cluster.await_leaders(&[METADATA_PARTITION]).await;
        bootstrap_cluster(cluster, data).await?;
    }
    register(cluster, cluster.config.listeners(), data.id, is_founder).await?;
    cluster.await_current().await;
    cluster.tick_recovery();

    record_cluster_identity(cluster, data)?;
    cluster.update_markers().await?;
    spawn_local(unclean_election_loop(Rc::clone(cluster)));
    spawn_local(replace_damaged(Rc::clone(cluster)));
    spawn_local(super::corruption::repair_loop(Rc::clone(cluster)));
    spawn_local(super::saturation::shed_leadership_loop(Rc::clone(cluster)));
    spawn_local(super::snapshots::snapshot_loop(Rc::clone(cluster)));
    if is_new {
        cluster.await_vote().await;
    }

    cluster
        .await_leaders(&unreplicated_partitions(cluster))
        .await;
    if cluster.config.peer_listener().is_none() {
        cluster.mark_as_original().await;
    }
    cluster.last_step_down.set(cluster.clock.tick());
    super::leader_append::listen(cluster);
    super::balancing::start(cluster);
    Ok(())
}

/// Writes the first records of a cluster, if there are none.
async fn bootstrap_cluster(cluster: &Rc<Cluster>, data: &DataDir) -> Result<(), BootError> {
    let users = initial_users::records(cluster, &data.path)?;
    let cluster_id = match data.cluster_id.clone() {
        Some(given) => given,
        None => Uuid::from_random(random_bytes()?).to_string(),
    };

    let features = vec![
        ("metadata.version".to_owned(), METADATA_VERSION),
        ("eligible.leader.replicas.version".to_owned(), 1),
    ];
    let bootstrap = Bootstrap {
        cluster_id,
        features,
    };

    cluster
        .command(|controller| {
            let mut outcome = controller.bootstrap(&bootstrap);
            if !outcome.records.is_empty() {
                outcome.records.push(Intent::RepairByDefault.record());
                outcome.records.extend(users);
            }
            outcome
        })
        .await?;
    Ok(())
}

/// Records the cluster's identity in the data directory and in the handshake with peers.
fn record_cluster_identity(cluster: &Cluster, data: &DataDir) -> Result<(), BootError> {
    if cluster.config.peer_listener().is_none() {
        return Ok(());
    }
    let image = cluster.image();
    if let (Some(id), Some(founding)) = (image.cluster_id(), image.quorum().founding_id()) {
        data.set_cluster(id, founding)?;
        let name = ClusterName {
            id: id.to_owned(),
            founding,
        };
        if cluster.peers.identity().cluster.as_ref() != Some(&name) {
            cluster.peers.set_cluster(name);
        }
    }
    Ok(())
}

/// Registers this node with the controller, retrying while the outcome is unknown.
async fn register(
    cluster: &Rc<Cluster>,
    listeners: &[Listener],
    directory: Uuid,
    is_founder: bool,
) -> Result<(), BootError> {
    let endpoint = |listener: &Listener, host: &str, port| Endpoint {
        listener: listener.bound.name.as_str().into(),
        host: host.into(),
        port,
        security_protocol: listener.protocol.wire_code(),
    };
    let mut endpoints: Vec<_> = listeners
        .iter()
        .map(|listener| {
            endpoint(
                listener,
                &listener.advertised_host,
                listener.advertised_port,
            )
        })
        .collect();
    if let (Some(peer_listener), Some((host, port))) = (
        cluster.config.peer_listener(),
        cluster.config.peer_address(),
    ) {
        endpoints.push(endpoint(peer_listener, &host, port));
    }

    let mut refused_at = None;
    loop {
        let image = cluster.image();
        let directories = controller::directories(&image, cluster.broker, (directory, is_founder));
        let record = MetadataRecord::BrokerRegistered(BrokerRegistered {
            id: cluster.broker,
            incarnation: cluster.incarnation,
            endpoints: endpoints.clone(),
            rack: cluster.config.rack().map(Into::into),
            directories,
        });
        let record = record.encode();
        let record = record.map_err(|error| CommandError::TooLarge(error.to_string()))?;
        let request = match cluster.config.role() {
            Role::Combined => ControllerCommand::Register(record),
            role @ (Role::Broker | Role::Controller) => ControllerCommand::RegisterAs(RegisterAs {
                record,
                role: role.code(),
            }),
        };

        let is_trusted = trusts_refusal(cluster, refused_at);
        match cluster.request_controller(request).await {
            Ok(_) => return Ok(()),
            // The other voters may still be starting.
            Err(RequestError::NoController(_)) => {
                tracing::warn!("{}", cluster.describe_missing_quorum());
            }
            // The registration may have succeeded, but repeating it is harmless.
            Err(error @ RequestError::Unknown(_)) => {
                tracing::info!("retrying the broker registration: {error}");
                tokio::time::sleep(MAINTENANCE_INTERVAL).await;
            }
            Err(error) if is_trusted => return Err(error.into()),
            Err(_) => {
                refused_at.get_or_insert_with(Instant::now);
                tokio::time::sleep(MAINTENANCE_INTERVAL).await;
            }
        }
    }
}

/// Whether a refusal of the next registration is final. A controller that was restored may have
/// forgotten that this node has joined. Its status shows that, but can arrive after its response.
fn trusts_refusal(cluster: &Rc<Cluster>, refused_at: Option<Instant>) -> bool {
    cluster.tick_recovery();
    let has_reported = cluster.controller().is_some_and(|node| {
        node == cluster.broker || cluster.with_guard(|it| it.has_status_from(node)) != Some(false)
    });
    let is_late = refused_at.is_some_and(|at| at.elapsed() >= CONTROLLER_STATUS_TIMEOUT);
    (has_reported || is_late) && cluster.conflicts() == Conflicts::Truncate
}

/// The partitions whose only replica is here.
fn unreplicated_partitions(cluster: &Cluster) -> Vec<TopicPartition> {
    cluster.partitions.with_shard(|shard| {
        let alone = shard
            .partitions()
            .filter(|(_, spec)| spec.voters.len() == 1);
        alone.map(|(_, spec)| spec.topic_partition()).collect()
    })
}
