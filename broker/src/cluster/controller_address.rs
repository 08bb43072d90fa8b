//! Finds a controller that neither the settings nor the local metadata log name. A node that has
//! joined through another member cannot receive that log until it can respond to the controller. A
//! restored node must also find the nodes that joined after its backup and await its report.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message;
use thalweg_model::BrokerId;
use tokio::time::sleep;

use super::Cluster;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::peers::subjects;

#[derive(Clone, PartialEq, prost::Message)]
struct AddressRequest {
    /// The node that is wanted instead of the controller.
    #[prost(int32, optional, tag = "1")]
    node: Option<i32>,
}

/// It has no addresses if the responder does not know that node, or is that node.
#[derive(Clone, PartialEq, prost::Message)]
struct ControllerAddress {
    #[prost(int32, tag = "1")]
    node: i32,
    #[prost(string, repeated, tag = "2")]
    addresses: Vec<String>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::CONTROLLER_ADDRESS, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            let known = cluster.and_then(|cluster| {
                let wanted = message::read::<AddressRequest>(request)?.node;
                let node = wanted.map(BrokerId).or_else(|| cluster.controller())?;
                let addresses = cluster.peers.stored_addresses().remove(&node)?;
                Some(ControllerAddress {
                    node: node.0,
                    addresses,
                })
            });
            std::future::ready(Bytes::from(known.unwrap_or_default().encode_to_vec()))
        });
}

/// Asks the connected nodes for the missing addresses, until this node's metadata is current.
pub(super) async fn find_controller(cluster: Rc<Cluster>) {
    let peers = &cluster.peers;
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        if cluster.follower.borrow().is_current() {
            return;
        }
        let recipients = cluster.statuses().into_iter().map(|(node, _)| node);
        let unreached = Vec::from_iter(recipients.filter(|&node| !peers.is_up(node)));
        for responder in peers.stored_addresses().into_keys() {
            locate(&cluster, responder, None).await;
            for &node in &unreached {
                locate(&cluster, responder, Some(node)).await;
            }
        }
    }
}

/// Dials a node, or the controller, at the addresses that `responder` has, unless they are known.
async fn locate(cluster: &Cluster, responder: BrokerId, wanted: Option<BrokerId>) {
    let is_known = |node| cluster.peer_ids.borrow().contains(&node);
    if !cluster.peers.is_up(responder) || wanted.is_some_and(is_known) {
        return;
    }
    let request = AddressRequest {
        node: wanted.map(|node| node.0),
    };
    let response = cluster.peers.request(
        responder,
        subjects::CONTROLLER_ADDRESS,
        Bytes::from(request.encode_to_vec()),
        MAINTENANCE_INTERVAL,
    );
    let response = response.await.ok();
    if let Some(ControllerAddress { node, addresses }) = response.and_then(message::read)
        && !addresses.is_empty()
        && !is_known(BrokerId(node))
    {
        cluster.peers.locate(BrokerId(node), Vec::new(), addresses);
    }
}
