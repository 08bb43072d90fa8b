//! Replaces the provisional id of a node that was started with `--join` and no id (ADR 0085).

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::{message, node_ids};
use thalweg_model::{BrokerId, Uuid};

use super::Cluster;
use super::boot::BootError;
use crate::lifecycle::exec_again;
use crate::limits::CONTROLLER_TIMEOUT;
use crate::peers::subjects;
use crate::storage::data_dir::DataDir;

/// The id of a node that founds a cluster.
pub(super) const FOUNDER: BrokerId = node_ids::FIRST;

#[derive(Clone, PartialEq, prost::Message)]
struct NodeIdRequest {
    /// The provisional id.
    #[prost(int32, tag = "1")]
    node: i32,
    #[prost(bytes = "bytes", tag = "2")]
    directory: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct NodeIdResponse {
    /// Absent if the request has to be repeated.
    #[prost(int32, optional, tag = "1")]
    node: Option<i32>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::NODE_ID, move |caller, request| {
            let cluster = weak.upgrade();
            async move {
                let node = match cluster {
                    Some(cluster) => serve(&cluster, caller.is_member, request).await,
                    None => None,
                };
                let node = node.map(|node| node.0);
                Bytes::from(NodeIdResponse { node }.encode_to_vec())
            }
        });
}

/// Reserves an id, or forwards the request to the controller unless a member has forwarded it.
async fn serve(cluster: &Rc<Cluster>, is_forwarded: bool, payload: Bytes) -> Option<BrokerId> {
    let request = message::read::<NodeIdRequest>(payload.clone())?;
    let current = BrokerId(request.node);
    let directory = message::uuid(&request.directory).filter(|&id| id != Uuid::NIL)?;
    if cluster.is_controller() {
        let seeds = cluster.config.quorum().seeds.iter();
        let configured = seeds.filter_map(|seed| seed.node);
        let reserved = cluster
            .command(|controller| node_ids::reserve(controller, (current, directory), configured));
        return reserved.await.ok();
    }

    let controller = cluster.controller().filter(|_| !is_forwarded)?;
    let peers = &cluster.peers;
    let response = peers.request(controller, subjects::NODE_ID, payload, CONTROLLER_TIMEOUT);
    read_response(response.await.ok()?)
}

fn read_response(response: Bytes) -> Option<BrokerId> {
    let response = message::read::<NodeIdResponse>(response)?;
    response.node.map(BrokerId)
}

/// Whether this node's id may still change.
pub(super) fn is_provisional(cluster: &Cluster, data: &DataDir) -> bool {
    cluster.config.has_automatic_id() && data.has_provisional_id()
}

/// Asks the member at an address for this node's id. Returns `None` if that has to be retried.
pub(super) async fn request(cluster: &Cluster, data: &DataDir, address: &str) -> Option<BrokerId> {
    let request = NodeIdRequest {
        node: cluster.broker.0,
        directory: Bytes::copy_from_slice(data.id.as_bytes()),
    };
    let request = Bytes::from(request.encode_to_vec());
    let peers = &cluster.peers;
    let response = peers.request_at(address, subjects::NODE_ID, request, CONTROLLER_TIMEOUT);
    let (_, response) = response.await.ok()?;
    read_response(response)
}

/// Returns if this node has the id already. Otherwise it stores the id and replaces the process,
/// because every service was built with the old one.
pub(super) fn adopt(cluster: &Cluster, data: &DataDir, node: BrokerId) -> Result<(), BootError> {
    if node == cluster.broker {
        return Ok(());
    }
    data.set_provisional_id(node)?;
    tracing::info!("this node gets node.id {node}, and restarts with it");
    Err(BootError::Restart(exec_again()))
}
