//! Cluster discovery for a node without data. It looks for a cluster at the configured seed
//! addresses, and bootstraps one only if there is none.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::discovery::{Discovery, ProbeResult, Step, Wish};
use thalweg_cluster::message::{
    self, Answer, ControllerCommand, ControllerReply, Join, Joined, Question, Refused, Seeking,
    uuid,
};
use thalweg_cluster::metadata_log;
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_metadata::record::Role;
use thalweg_model::backoff::Backoff;
use thalweg_model::{BrokerId, ReplicaId, Uuid};
use thalweg_replica::PartitionSpec;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::boot::BootError;
use super::{Cluster, node_ids};
use crate::limits::{CONTROLLER_TIMEOUT, MAINTENANCE_INTERVAL, PEER_REDIAL_MAX};
use crate::peers::{ClusterName, Identity, RequestError, subjects};
use crate::storage::data_dir::DataDir;

/// A seed that does not respond within this time counts as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two rounds.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// Determines the metadata log replica for an empty directory: the first of a new cluster, or an
/// additional one of an existing cluster.
pub(super) async fn join_or_bootstrap(
    cluster: &Rc<Cluster>,
    data: &DataDir,
) -> Result<PartitionSpec, BootError> {
    let own = cluster.broker;
    let founding = metadata_log::spec(FOUNDING_REPLICA, own);
    let quorum = cluster.config.quorum();
    if !quorum.has_others(own) && data.founding_id.is_none() {
        prepare_founding(cluster, data).await?;
        return Ok(founding);
    }

    let settings = Wish {
        addresses: quorum
            .seeds
            .iter()
            .map(|seed| seed.address.clone())
            .collect(),
        // A directory that belonged to a cluster must rejoin it.
        only_joins: data.founding_id.is_some() || cluster.config.role() == Role::Broker,
        cluster_id: data.cluster_id.clone(),
    };

    let search = Rc::new(RefCell::new(Discovery::new(own, settings)));
    serve_discovery(cluster, search.borrow().config());
    let mut last_logged = String::new();
    let mut refusals = BTreeSet::new();
    loop {
        probe_seeds(cluster, &search, &mut refusals).await;
        let step = search.borrow().next();
        match step {
            Step::Wait(reason) => {
                cluster.outage.discovery.replace(reason.clone());
                if reason != last_logged {
                    tracing::info!("{reason}");
                    last_logged = reason;
                }
            }
            Step::Found => {
                prepare_founding(cluster, data).await?;
                tracing::info!(
                    "all nodes are reachable and empty: this node bootstraps the cluster"
                );
                return Ok(founding);
            }
            Step::Join(member) => {
                cluster.outage.discovery.replace(format!(
                    "it joins through node {member} once there is a controller: run `thalweg cluster health` against that node"
                ));
                if let Some(spec) = join(cluster, data, &search, member).await? {
                    return Ok(spec);
                }
            }
            Step::GiveUp(reason) => return Err(BootError::NoCluster(reason)),
        }

        sleep(PROBE_INTERVAL).await;
    }
}

/// Returns once this node may found a cluster under the id that it has.
async fn prepare_founding(cluster: &Cluster, data: &DataDir) -> Result<(), BootError> {
    let is_provisional = node_ids::is_provisional(cluster, data);
    // The process that stored the founder's id has waited already.
    if !is_provisional || cluster.broker != node_ids::FOUNDER {
        wait_while_expected(cluster).await;
    }
    if is_provisional {
        node_ids::adopt(cluster, data, node_ids::FOUNDER)?;
    }
    Ok(())
}

/// Keeps a node whose `--join` names only itself from founding a cluster while the members of an
/// existing one dial its address. It has then lost its disk, and clients would write to the wrong
/// cluster. A single node with Kafka's settings starts without this pause.
async fn wait_while_expected(cluster: &Cluster) {
    if !cluster.config.has_join_flag() || cluster.config.quorum().seeds.len() > 1 {
        return;
    }
    sleep(2 * PEER_REDIAL_MAX).await;
    let mut is_logged = false;
    while let Some(member) = cluster.peers.foreign_caller() {
        if !std::mem::replace(&mut is_logged, true) {
            let reason = format!(
                "node {member} of an existing cluster expects a member at this address, so this node \
                 founds no cluster. Stop it, and start it with an empty data directory, its old \
                 node.id, and `--join` with the controller address of node {member}. To found a new \
                 cluster, stop the nodes of the old one"
            );
            tracing::error!("{reason}");
            cluster.outage.discovery.replace(reason);
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// Serves this node's discovery settings to other nodes. A cluster member serves empty settings,
/// since its hello names the cluster.
pub(super) fn serve_discovery(cluster: &Cluster, settings: &Wish) {
    let response = Bytes::from(Seeking::from(settings).encode_to_vec());
    cluster.peers.on_request(subjects::DISCOVERY, move |_, _| {
        let response = response.clone();
        async { response }
    });
}

/// Fetches the identity and the discovery settings of the node at an address.
pub(super) async fn probe(cluster: &Cluster, address: &str) -> Option<(Identity, Seeking)> {
    let pending =
        cluster
            .peers
            .request_at(address, subjects::DISCOVERY, Bytes::new(), PROBE_TIMEOUT);
    let (identity, response) = pending.await.ok()?;
    Some((identity, message::read(response)?))
}

/// Identifies the seeds that are configured without a node id, and connects to them. The image may
/// not list them yet, and cannot catch up without them.
pub(super) async fn identify_seeds(cluster: Rc<Cluster>) {
    let own = cluster.broker;
    let quorum = cluster.config.quorum();
    let unnamed = quorum.seeds.iter().filter(|seed| seed.node.is_none());
    let unnamed = unnamed.filter(|seed| !quorum.is_own(seed, own));
    let mut unknown: Vec<_> = unnamed.map(|seed| seed.address.clone()).collect();

    let mut pause = PROBE_INTERVAL;
    while !unknown.is_empty() {
        let mut remaining = Vec::new();
        for address in unknown {
            match probe(&cluster, &address).await {
                Some((identity, _)) if identity.node == own => {}
                Some((identity, _)) if identity.cluster.is_some() => {
                    cluster.peers.discover(identity.node, &[address]);
                }
                Some(_) | None => remaining.push(address),
            }
        }
        unknown = remaining;
        sleep(pause).await;
        pause = Backoff::new(PROBE_INTERVAL, PROBE_TIMEOUT).after(pause);
    }
}

/// Probes all seed addresses. Each refusal is logged once.
async fn probe_seeds(
    cluster: &Rc<Cluster>,
    search: &Rc<RefCell<Discovery>>,
    refusals: &mut BTreeSet<String>,
) {
    let settings = search.borrow().config().clone();
    let request = Bytes::from(Seeking::from(&settings).encode_to_vec());
    let mut pending = JoinSet::new();
    for address in settings.addresses {
        let (peers, request) = (Rc::clone(&cluster.peers), request.clone());
        pending.spawn_local(async move {
            let response = peers
                .request_at(&address, subjects::DISCOVERY, request, PROBE_TIMEOUT)
                .await;
            (address, response)
        });
    }

    while let Some(completed) = pending.join_next().await {
        let Ok((address, response)) = completed else {
            continue;
        };
        let probed =
            response.map(|(identity, response)| classify_response(cluster, identity, response));
        let mut search = search.borrow_mut();
        match probed {
            Ok(Some(probed)) => search.record(&address, probed),
            Ok(None) => search.forget(&address),
            Err(RequestError::Refused(reason)) => {
                if refusals.insert(reason.clone()) {
                    tracing::warn!("{reason}");
                }
                search.record_refusal(&address, reason);
            }
            Err(RequestError::NotSent | RequestError::NotHandled | RequestError::Lost) => {
                search.forget(&address);
            }
        }
    }
}

fn classify_response(
    cluster: &Cluster,
    identity: Identity,
    response: Bytes,
) -> Option<ProbeResult> {
    if identity.incarnation == cluster.incarnation {
        return Some(ProbeResult::Itself);
    }
    let (discovery, own) = (
        message::read::<Seeking>(response)?,
        cluster.peers.identity().cluster,
    );
    match identity.cluster.filter(|_| !discovery.lacks_log) {
        Some(peer_cluster) if own.is_some_and(|own| own.succeeds(&peer_cluster)) => None,
        Some(peer_cluster) => Some(ProbeResult::Member(
            identity.node,
            peer_cluster.id,
            peer_cluster.founding,
        )),
        None => Some(ProbeResult::Seeking(identity.node, discovery.into())),
    }
}

/// Sends a join request to a member. Returns `None` if it has to be retried.
async fn join(
    cluster: &Rc<Cluster>,
    data: &DataDir,
    search: &Rc<RefCell<Discovery>>,
    member: BrokerId,
) -> Result<Option<PartitionSpec>, BootError> {
    let Some(address) = search.borrow().address_of(member) else {
        return Ok(None);
    };

    // The node asks before each attempt, because another one may have taken a reserved id.
    if node_ids::is_provisional(cluster, data) {
        let Some(node) = node_ids::request(cluster, data, &address).await else {
            sleep(MAINTENANCE_INTERVAL).await;
            return Ok(None);
        };
        node_ids::adopt(cluster, data, node)?;
    }

    let own = cluster.config.peer_address();
    let request = Question {
        ask: Some(ControllerCommand::Join(Join {
            node: cluster.broker.0,
            directory: Bytes::copy_from_slice(data.id.as_bytes()),
            address: own.map_or_else(String::new, |(host, port)| format!("{host}:{port}")),
            role: cluster.config.role().code(),
            bucket: Some(cluster.config.bucket_location()),
            incarnation: Bytes::copy_from_slice(cluster.incarnation.as_bytes()),
            format: thalweg_metadata::record::FORMAT.into(),
        })),
    };

    let request = Bytes::from(request.encode_to_vec());
    // Outlast the member's own wait for a controller, so that it can report that there is none.
    let timeout = CONTROLLER_TIMEOUT + PROBE_TIMEOUT;
    let pending = cluster
        .peers
        .request_at(&address, subjects::CONTROLLER, request, timeout);
    let response = pending.await;
    let response = match response {
        Ok((_, response)) => Answer::decode(response)
            .ok()
            .and_then(|response| response.told),
        Err(error) => {
            tracing::warn!("the join request to node {member} at {address} failed: {error}");
            return Ok(None);
        }
    };

    match response {
        Some(ControllerReply::Joined(joined)) => complete_join(cluster, data, &joined).map(Some),
        Some(ControllerReply::Refused(Refused { why: reason, .. })) => {
            Err(BootError::NoCluster(reason))
        }
        Some(ControllerReply::Unknown(reason)) => {
            tracing::info!("retrying to join: {reason}");
            sleep(PROBE_TIMEOUT).await;
            Ok(None)
        }
        // Another node may be the controller by now.
        Some(_) | None => Ok(None),
    }
}

fn complete_join(
    cluster: &Cluster,
    data: &DataDir,
    joined: &Joined,
) -> Result<PartitionSpec, BootError> {
    let founding = uuid(&joined.founding_id).unwrap_or(Uuid::NIL);
    data.set_cluster(&joined.cluster_id, founding)?;
    cluster.peers.set_cluster(ClusterName {
        id: joined.cluster_id.clone(),
        founding,
    });
    tracing::info!("this node joins cluster {}", joined.cluster_id);
    Ok(metadata_log::spec(
        ReplicaId(joined.replica),
        BrokerId(joined.founder),
    ))
}
