//! How a node without data comes to a cluster: it looks for one at the addresses of its settings, and founds one only when there
//! is none.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{
    self, Answer, Ask, Join, Joined, Question, Refused, Seeking, Told, uuid,
};
use thalweg_cluster::metadata_log;
use thalweg_cluster::search::{Heard, Search, Step, Wish};
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, ReplicaId, Uuid};
use thalweg_replica::PartitionSpec;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Cluster;
use super::ask::CONTROLLER;
use super::boot::BootError;
use crate::limits::CONTROLLER_AWAITED;
use crate::peers::{ClusterName, Identity, RequestError, Subject};
use crate::storage::data_dir::DataDir;

/// A node without data asks what another one looks for: [`Seeking`] is the question and the answer.
const SEEKING: Subject = Subject(5);

/// How long an answer may take before somebody counts as silent.
const PATIENCE: Duration = Duration::from_secs(2);

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(50);

/// Finds out which replica of the metadata log an empty directory is to have: the first of a new cluster, or one more.
pub(super) async fn enter(
    cluster: &Rc<Cluster>,
    data: &DataDir,
) -> Result<PartitionSpec, BootError> {
    let own = cluster.broker;
    let founding = metadata_log::spec(FOUNDING_REPLICA, own);
    let quorum = cluster.config.quorum();
    if !quorum.has_others(own) && data.founding_id.is_none() {
        return Ok(founding);
    }
    let wish = Wish {
        addresses: quorum
            .seeds
            .iter()
            .map(|seed| seed.address.clone())
            .collect(),
        // A directory that belonged to a cluster goes back there.
        only_joins: data.founding_id.is_some() || cluster.config.role() == Role::Broker,
        cluster_id: data.cluster_id.clone(),
    };
    let search = Rc::new(RefCell::new(Search::new(own, wish)));
    answer_others(cluster, search.borrow().wish());
    let mut said = String::new();
    let mut refusals = BTreeSet::new();
    loop {
        ask_all(cluster, &search, &mut refusals).await;
        let step = search.borrow().next();
        match step {
            Step::Wait(why) => {
                if why != said {
                    tracing::info!("{why}");
                    said = why;
                }
            }
            Step::Found => {
                tracing::info!(
                    "all nodes are reachable and empty: this node bootstraps the cluster"
                );
                return Ok(founding);
            }
            Step::Join(member) => {
                if let Some(spec) = join(cluster, data, &search, member).await? {
                    return Ok(spec);
                }
            }
            Step::GiveUp(why) => return Err(BootError::NoCluster(why)),
        }
        sleep(PAUSE).await;
    }
}

/// Tells other nodes without data what this one looks for; nothing if it belongs to a cluster, which its hello says.
pub(super) fn answer_others(cluster: &Cluster, wish: &Wish) {
    let answer = Bytes::from(Seeking::from(wish).encode_to_vec());
    cluster.peers.on_request(SEEKING, move |_, _| {
        let answer = answer.clone();
        async { answer }
    });
}

/// The node at an address, and what it looks for.
pub(super) async fn who_is_at(cluster: &Cluster, address: &str) -> Option<(Identity, Seeking)> {
    let asked = cluster
        .peers
        .request_at(address, SEEKING, Bytes::new(), PATIENCE);
    let (identity, answer) = asked.await.ok()?;
    Some((identity, message::read(answer)?))
}

/// Finds out who is at the addresses of the settings that name nobody, and keeps links to them: the image may not know
/// of them yet, and without them it never will.
pub(super) async fn meet_seeds(cluster: Rc<Cluster>) {
    let own = cluster.broker;
    let quorum = cluster.config.quorum();
    let unnamed = quorum.seeds.iter().filter(|seed| seed.node.is_none());
    let unnamed = unnamed.filter(|seed| !quorum.is_own(seed, own));
    let mut unknown: Vec<_> = unnamed.map(|seed| seed.address.clone()).collect();
    let mut pause = PAUSE;
    while !unknown.is_empty() {
        let mut left = Vec::new();
        for address in unknown {
            match who_is_at(&cluster, &address).await {
                Some((there, _)) if there.node == own => {}
                Some((there, _)) if there.cluster.is_some() => {
                    cluster.peers.discover(there.node, &[address]);
                }
                Some(_) | None => left.push(address),
            }
        }
        unknown = left;
        sleep(pause).await;
        pause = (2 * pause).min(PATIENCE);
    }
}

/// Asks at every address who is there. Each refusal is logged once.
async fn ask_all(
    cluster: &Rc<Cluster>,
    search: &Rc<RefCell<Search>>,
    refusals: &mut BTreeSet<String>,
) {
    let wish = search.borrow().wish().clone();
    let question = Bytes::from(Seeking::from(&wish).encode_to_vec());
    let mut asked = JoinSet::new();
    for address in wish.addresses {
        let (peers, question) = (Rc::clone(&cluster.peers), question.clone());
        asked.spawn_local(async move {
            let answer = peers
                .request_at(&address, SEEKING, question, PATIENCE)
                .await;
            (address, answer)
        });
    }
    while let Some(answered) = asked.join_next().await {
        let Ok((address, answer)) = answered else {
            continue;
        };
        let heard = answer.map(|(identity, answer)| heard(cluster, identity, answer));
        let mut search = search.borrow_mut();
        match heard {
            Ok(Some(heard)) => search.hear(&address, heard),
            Ok(None) => search.lose(&address),
            Err(RequestError::Refused(why)) => {
                if refusals.insert(why.clone()) {
                    tracing::warn!("{why}");
                }
                search.lose(&address);
            }
            Err(RequestError::NotSent | RequestError::NotHandled | RequestError::Lost) => {
                search.lose(&address);
            }
        }
    }
}

fn heard(cluster: &Cluster, identity: Identity, answer: Bytes) -> Option<Heard> {
    if identity.incarnation == cluster.incarnation {
        return Some(Heard::Itself);
    }
    let (seeking, own) = (
        message::read::<Seeking>(answer)?,
        cluster.peers.identity().cluster,
    );
    match identity.cluster.filter(|_| !seeking.lacks_log) {
        Some(theirs) if own.is_some_and(|own| own.succeeds(&theirs)) => None,
        Some(theirs) => Some(Heard::Member(identity.node, theirs.id, theirs.founding)),
        None => Some(Heard::Seeking(identity.node, seeking.into())),
    }
}

/// Asks a member to be taken in; none if that has to be tried again.
async fn join(
    cluster: &Rc<Cluster>,
    data: &DataDir,
    search: &Rc<RefCell<Search>>,
    member: BrokerId,
) -> Result<Option<PartitionSpec>, BootError> {
    let Some(address) = search.borrow().address_of(member) else {
        return Ok(None);
    };
    let own = cluster.config.peer_address();
    let question = Question {
        ask: Some(Ask::Join(Join {
            node: cluster.broker.0,
            directory: Bytes::copy_from_slice(data.id.as_bytes()),
            address: own.map_or_else(String::new, |(host, port)| format!("{host}:{port}")),
            role: cluster.config.role().code(),
            bucket: Some(cluster.config.bucket_location()),
            incarnation: Bytes::copy_from_slice(cluster.incarnation.as_bytes()),
        })),
    };
    let question = Bytes::from(question.encode_to_vec());
    // The member looks for the controller as long, and then has to say that there is none.
    let patience = CONTROLLER_AWAITED + PATIENCE;
    let asked = cluster
        .peers
        .request_at(&address, CONTROLLER, question, patience);
    let answer = asked.await;
    let answer = match answer {
        Ok((_, answer)) => Answer::decode(answer).ok().and_then(|answer| answer.told),
        Err(error) => {
            tracing::warn!("the join request to node {member} at {address} failed: {error}");
            return Ok(None);
        }
    };
    match answer {
        Some(Told::Joined(joined)) => joined_as(cluster, data, &joined).map(Some),
        Some(Told::Refused(Refused { why, .. })) => Err(BootError::NoCluster(why)),
        Some(Told::Unknown(why)) => {
            tracing::info!("retrying to join: {why}");
            sleep(PATIENCE).await;
            Ok(None)
        }
        // Another node may be the controller by now.
        Some(_) | None => Ok(None),
    }
}

fn joined_as(
    cluster: &Cluster,
    data: &DataDir,
    joined: &Joined,
) -> Result<PartitionSpec, BootError> {
    let founding = uuid(&joined.founding_id).unwrap_or(Uuid::NIL);
    data.belong_to(&joined.cluster_id, founding)?;
    cluster.peers.belong_to(ClusterName {
        id: joined.cluster_id.clone(),
        founding,
    });
    tracing::info!("this node joins cluster {}", joined.cluster_id);
    Ok(metadata_log::spec(
        ReplicaId(joined.replica),
        BrokerId(joined.founder),
    ))
}
