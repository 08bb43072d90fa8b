//! Distinguishes nodes that are down from nodes that run but cannot talk to this one. Giving up a
//! running node can split the cluster, so only the former are ever treated as lost.

use std::collections::BTreeSet;

use thalweg_cluster::node_recovery::{QUORUM_LOSS_TIMEOUT, named};
use thalweg_model::BrokerId;

use super::Cluster;

impl Cluster {
    /// The evidence that a node is running although it is not live, with the cause if it is known.
    pub(super) fn sign_of_life(&self, node: BrokerId) -> Option<String> {
        // A node without a metadata log has itself reported that its data is gone.
        if !self.is_absent(node) {
            return None;
        }
        let error = self.peers.last_error(node).unwrap_or_default();
        if self.peers.is_up(node) {
            Some("it is connected, but sends no heartbeats".to_owned())
        } else if self.peers.failing_handshake(node).is_some() && self.peers.is_too_old(node) {
            Some(error)
        } else if self.peers.failing_handshake(node).is_some() {
            Some(format!(
                "it accepts connections, but the handshake fails ({error}). Check the \
                 certificates, credentials and security protocols of both controller listeners"
            ))
        } else if self.peers.has_connected(node) || self.is_available(node) {
            Some(format!(
                "this node cannot connect to it ({error}). Check the network, and the address \
                 that its name resolves to"
            ))
        } else {
            None
        }
    }

    /// Counts the running nodes that this one has not reached for a while, and names the causes.
    pub(super) fn describe_broken_links(&self) -> (usize, String) {
        let (own, peers) = (self.broker, self.peer_ids.borrow());
        let is_lasting = |&&node: &&BrokerId| match self.peers.failing_handshake(node) {
            Some(since) => since.elapsed() >= QUORUM_LOSS_TIMEOUT,
            None => self.is_available(node),
        };
        let describe = |&node: &BrokerId| {
            let cause = self.sign_of_life(node)?;
            Some(format!(
                "node {own} cannot reach node {node}, which is running: {cause}"
            ))
        };
        let sentences: Vec<_> = peers
            .iter()
            .filter(is_lasting)
            .filter_map(describe)
            .collect();
        (sentences.len(), sentences.join(". "))
    }

    /// Replaces any advice that can lose data, if one of the awaited nodes is running.
    pub(super) fn advise_repair_of_links(&self, awaited: &BTreeSet<BrokerId>) -> Option<String> {
        let mut running = awaited.clone();
        running.retain(|&node| self.sign_of_life(node).is_some());
        (!running.is_empty()).then(|| {
            format!(
                "Repair the connections to these running nodes: {}. `thalweg cluster health` names \
                 the cause",
                named(&running)
            )
        })
    }

    /// Names the peers that this node reaches, but that have not connected to it.
    pub(super) fn describe_one_way_links(&self) -> Option<String> {
        let mut peers = self.peer_ids.borrow().clone();
        peers.retain(|&node| self.peers.is_up(node) && !self.peers.has_connected(node));
        let (host, port) = self.config.peer_address().filter(|_| !peers.is_empty())?;
        Some(format!(
            "these peers have not connected to it: {}. They dial {host}:{port}, so check that this \
             is reachable and does not resolve to an old address, and that the node has not been \
             removed from the cluster",
            named(&peers)
        ))
    }
}
