//! The other nodes of the cluster: their addresses, and the handlers for their messages other than
//! replication.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use thalweg_metadata::image::BrokerImage;
use thalweg_metadata::record::Endpoint;
use thalweg_model::BrokerId;

use super::Cluster;
use super::controller_requests::not_controller_response;
use crate::peers::{LinkEvent, subjects};

/// Registers the handlers for the notifications and requests of peers.
pub(crate) fn listen(cluster: &Rc<Cluster>) {
    if let Some((host, port)) = cluster.config.peer_address() {
        let seeds = cluster.config.quorum().seeds.iter();
        cluster.peers.configure(
            format!("{host}:{port}"),
            seeds.map(|seed| seed.address.clone()),
        );
    }

    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(subjects::LEADERSHIP_UPDATE, move |caller, payload| {
            if let Some(cluster) = weak.upgrade() {
                cluster.on_leadership_update(caller.identity.node, payload);
            }
        });

    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(subjects::LEADERSHIP_REQUEST, move |caller, _| {
            if let Some(cluster) = weak.upgrade() {
                cluster.send_leadership(caller.identity.node);
            }
        });

    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(subjects::TRANSFER_LEADERSHIP, move |caller, payload| {
            if let Some(cluster) = weak.upgrade() {
                cluster.on_transfer_request(caller.identity.node, payload);
            }
        });

    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(subjects::CLOCK, move |caller, payload| {
            if let Some(cluster) = weak.upgrade() {
                cluster.on_peer_clock(caller.identity.node, payload);
            }
        });

    super::resignations::listen(cluster);
    cluster
        .peers
        .on_request(subjects::PING, |_, _| async { Bytes::new() });

    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::CONTROLLER, move |caller, request| {
            let cluster = weak.upgrade();
            async move {
                match cluster {
                    Some(cluster) => {
                        cluster
                            .serve_controller_request(caller.is_member, request)
                            .await
                    }
                    None => not_controller_response(),
                }
            }
        });

    let weak = Rc::downgrade(cluster);
    cluster.peers.on_link(move |peer, event| {
        if let Some(cluster) = weak.upgrade() {
            match event {
                LinkEvent::Up => {
                    cluster.note_connected(peer);
                    cluster.relayed.borrow_mut().nodes.remove(&peer);
                    // Leadership updates may have been lost while the link was down.
                    cluster.send_leadership(peer);
                    cluster.send_clock(peer);
                    cluster
                        .peers
                        .notify(peer, subjects::LEADERSHIP_REQUEST, Bytes::new());
                }
                LinkEvent::Down => cluster.leaders.borrow_mut().forget_broker(peer),
            }
            cluster.leaders_changed.notify_waiters();
        }
    });
}

impl Cluster {
    /// Connects to all known nodes of the cluster, and disconnects from removed ones.
    pub(super) fn reconcile_peers(&self) {
        if self.config.peer_listener().is_none() {
            return;
        }

        let mut known: BTreeMap<BrokerId, Vec<String>> = BTreeMap::new();
        let image = self.image();
        for node in image.nodes() {
            let endpoint = self.peer_endpoint(node);
            let address = endpoint.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
            known.entry(node.id).or_default().extend(address);
        }
        for (node, member) in image.quorum().members() {
            if !member.address.is_empty() {
                known
                    .entry(node)
                    .or_default()
                    .push(member.address.to_string());
            }
        }

        let seeds = &self.config.quorum().seeds;
        for node in seeds.iter().filter_map(|seed| seed.node) {
            known.entry(node).or_default();
        }

        known.remove(&self.broker);
        for (&node, stored) in &known {
            let configured = seeds.iter().filter(|seed| seed.node == Some(node));
            let configured = configured.map(|seed| seed.address.clone()).collect();
            self.peers.locate(node, configured, stored.clone());
        }

        let mut peer_ids = self.peer_ids.borrow_mut();
        for removed in peer_ids.iter().filter(|node| !known.contains_key(node)) {
            self.peers.remove(*removed);
        }
        *peer_ids = known.into_keys().collect();
    }

    /// A node's peer endpoint, which is the last one that it registers.
    pub(crate) fn peer_endpoint<'a>(&self, node: &'a BrokerImage) -> Option<&'a Endpoint> {
        let mut clients = self.config.listeners().iter();
        let last = node.endpoints.last()?;
        clients
            .all(|listener| *listener.bound.name != *last.listener)
            .then_some(last)
    }

    /// Explains why there is no controller, with the connection errors that only the log shows.
    pub(super) fn describe_missing_quorum(&self) -> String {
        let peer_ids = self.peer_ids.borrow();
        let missing = peer_ids.iter().filter(|&&node| self.is_absent(node));
        let missing: Vec<_> = missing
            .map(|&node| self.describe_unreachable(node))
            .collect();
        let cause = self.describe_no_controller();
        if missing.is_empty() {
            cause
        } else {
            format!("{cause}; unreachable: {}", missing.join(", "))
        }
    }

    /// Names an unreachable node and the cause.
    pub(super) fn describe_unreachable(&self, node: BrokerId) -> String {
        let reason = match self.peers.last_error(node) {
            Some(reason) => reason,
            None if self.peers.is_up(node) => "connected, but not responding".to_owned(),
            None => "not tried yet".to_owned(),
        };
        format!("node {node} ({reason})")
    }
}
