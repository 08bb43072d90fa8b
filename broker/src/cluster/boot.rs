//! From an empty process to a node that serves: the metadata log first, then what it names.

use std::rc::Rc;

use thalweg_cluster::message::{Ask, RegisterAs};
use thalweg_cluster::metadata_log::{self, METADATA_PARTITION};
use thalweg_cluster::search::Wish;
use thalweg_cluster::{controller, moves};
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::controller::Bootstrap;
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_metadata::record::{BrokerRegistered, Endpoint, Role};
use thalweg_model::{TopicPartition, Uuid};

use super::Cluster;
use super::ask::RequestError;
use super::clocks::keep_comparing;
use super::commands::CommandError;
use super::damage::replace_damaged;
use super::enter::{answer_others, enter, meet_seeds};
use super::follow::keep_following;
use super::missed::keep_telling;
use super::moves::keep_moving;
use super::preferred::keep_preferred;
use super::quorum_loss::keep_watching;
use super::resignations::keep_resigning;
use super::sole_voter::keep_taking_over;
use super::unclean::keep_electing;
use super::upkeep::keep_up;
use super::{guard, initial_users};
use crate::config::Listener;
use crate::limits::UPKEEP_EVERY;
use crate::peers::ClusterName;
use crate::random::{RandomError, random_bytes};
use crate::storage::data_dir::{DataDir, DataDirError};
use crate::task::spawn_local;

/// Level of `metadata.version` that a new cluster begins with: Apache Kafka 4.4's.
const METADATA_VERSION: i16 = 33;

/// Why a node cannot begin to serve.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootError {
    /// The settings lead to no cluster.
    #[error("{0}")]
    NoCluster(String),
    /// The directory cannot be marked as the cluster's.
    #[error(transparent)]
    Data(#[from] DataDirError),
    /// The users of `--add-scram` cannot be read.
    #[error(transparent)]
    Users(#[from] initial_users::Unreadable),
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

/// Brings the node to the point where clients may come.
pub(crate) async fn boot(cluster: &Rc<Cluster>, data: &DataDir) -> Result<(), BootError> {
    cluster.partitions.with_shard(moves::forbid);
    cluster.begin_rejoin();
    guard::start(cluster, data.id);
    let known = cluster
        .partitions
        .with_shard(|shard| metadata_log::find(shard));
    let is_new = known.is_none();
    let spec = match known {
        Some((_, spec)) => spec,
        None => enter(cluster, data).await?,
    };
    answer_others(cluster, &Wish::default());
    let is_first = spec.replica == FOUNDING_REPLICA;
    let founder = spec
        .voters
        .first()
        .map_or(cluster.broker, |&(_, founder)| founder);
    let now = cluster.clock.now();
    let group = cluster.partitions.with_shard(|shard| {
        let group = shard.add(spec, now);
        metadata_log::know_members(shard, group, founder);
        shard.set_lag_max(cluster.config.replica_lag_max_ms());
        group
    });
    cluster.metadata_group.set(Some(group));
    cluster.meet_others();
    cluster.run_guard();
    cluster.partitions.schedule_flush();
    cluster.partitions.reschedule_timer();
    spawn_local(keep_following(Rc::clone(cluster), group));
    spawn_local(meet_seeds(Rc::clone(cluster)));
    spawn_local(keep_moving(Rc::clone(cluster)));
    spawn_local(keep_up(Rc::clone(cluster)));
    spawn_local(keep_preferred(Rc::clone(cluster)));
    if cluster.config.peer_listener().is_some() {
        spawn_local(keep_taking_over(Rc::clone(cluster)));
        spawn_local(guard::keep_guarding(Rc::clone(cluster)));
        spawn_local(keep_watching(Rc::clone(cluster)));
        spawn_local(keep_resigning(Rc::clone(cluster)));
        spawn_local(keep_telling(Rc::clone(cluster)));
        spawn_local(keep_comparing(Rc::clone(cluster)));
    }
    // The founder may have lost its disk, and be one of many with another replica.
    if is_first
        && cluster
            .partitions
            .with_shard(|shard| shard.members(group))
            .len()
            == 1
    {
        cluster.await_led(&[METADATA_PARTITION]).await;
        found(cluster, data).await?;
    }
    let directory = (data.id, is_first);
    register(cluster, cluster.config.listeners(), directory).await?;
    cluster.await_current().await;
    cluster.run_guard();
    belong(cluster, data)?;
    cluster.settle_markers().await?;
    spawn_local(keep_electing(Rc::clone(cluster)));
    spawn_local(replace_damaged(Rc::clone(cluster)));
    spawn_local(super::corruption::keep_repairing(Rc::clone(cluster)));
    spawn_local(super::saturation::keep_handing_over(Rc::clone(cluster)));
    spawn_local(super::snapshots::keep_trimming(Rc::clone(cluster)));
    if is_new {
        cluster.await_vote().await;
    }
    cluster.await_led(&held(cluster)).await;
    cluster.left_lead.set(cluster.clock.tick());
    super::leader_append::listen(cluster);
    Ok(())
}

/// Writes the first records of a cluster, if there are none.
async fn found(cluster: &Rc<Cluster>, data: &DataDir) -> Result<(), BootError> {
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
                outcome.records.extend(users);
            }
            outcome
        })
        .await?;
    Ok(())
}

/// Tells other nodes, and the next start, which cluster this is.
fn belong(cluster: &Cluster, data: &DataDir) -> Result<(), BootError> {
    if cluster.config.peer_listener().is_none() {
        return Ok(());
    }
    let image = cluster.image();
    if let (Some(id), Some(founding)) = (image.cluster_id(), image.quorum().founding_id()) {
        data.belong_to(id, founding)?;
        let name = ClusterName {
            id: id.to_owned(),
            founding,
        };
        if cluster.peers.identity().cluster.as_ref() != Some(&name) {
            cluster.peers.belong_to(name);
        }
    }
    Ok(())
}

/// Says who this node is.
async fn register(
    cluster: &Rc<Cluster>,
    listeners: &[Listener],
    directory: (Uuid, bool),
) -> Result<(), BootError> {
    let endpoint = |of: &Listener, host: &str, port| Endpoint {
        listener: of.bound.name.as_str().into(),
        host: host.into(),
        port,
        security_protocol: of.protocol.number(),
    };
    let mut endpoints: Vec<_> = listeners
        .iter()
        .map(|of| endpoint(of, &of.advertised_host, of.advertised_port))
        .collect();
    if let (Some(own), Some((host, port))) = (
        cluster.config.peer_listener(),
        cluster.config.peer_address(),
    ) {
        endpoints.push(endpoint(own, &host, port));
    }
    loop {
        let image = cluster.image();
        let directories = controller::directories(&image, cluster.broker, directory);
        let record = MetadataRecord::BrokerRegistered(BrokerRegistered {
            id: cluster.broker,
            incarnation: cluster.incarnation,
            endpoints: endpoints.clone(),
            rack: cluster.config.rack().map(Into::into),
            directories,
        });
        let record = record.encode();
        let record = record.map_err(|error| CommandError::TooLarge(error.to_string()))?;
        let ask = match cluster.config.role() {
            Role::Combined => Ask::Register(record),
            role @ (Role::Broker | Role::Controller) => Ask::RegisterAs(RegisterAs {
                record,
                role: role.code(),
            }),
        };
        match cluster.ask_controller(ask).await {
            Ok(_) => return Ok(()),
            // The others may take their time to come.
            Err(RequestError::NoController(_)) => {
                tracing::warn!("{}", cluster.whom_the_controller_lacks());
            }
            // It may have happened; a second time it changes nothing.
            Err(error @ RequestError::Unknown(_)) => {
                tracing::info!("retrying the broker registration: {error}");
                tokio::time::sleep(UPKEEP_EVERY).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// The partitions whose only replica is here.
fn held(cluster: &Cluster) -> Vec<TopicPartition> {
    cluster.partitions.with_shard(|shard| {
        let alone = shard
            .partitions()
            .filter(|(_, spec)| spec.voters.len() == 1);
        alone.map(|(_, spec)| spec.topic_partition()).collect()
    })
}
