//! Has all running nodes give up those whose data is lost, so that nothing waits for them (ADR
//! 0047). It needs no controller.

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message;
use thalweg_cluster::node_recovery::{Event, named, possible_losses};
use thalweg_metadata::controller::Refusal;
use thalweg_model::{BrokerId, ErrorCode};
use tokio::time::{sleep, timeout};

use super::Cluster;
use super::ways_out::RECOVER;
use crate::limits::{
    GIVE_UP_TIMEOUT, GUARD_WAITING_INTERVAL, OFFLINE_PARTITIONS_LOGGED_MAX, PEER_REDIAL_MAX,
};
use crate::peers::subjects;

#[derive(Clone, PartialEq, prost::Message)]
struct GiveUpRequest {
    #[prost(int32, repeated, tag = "1")]
    nodes: Vec<i32>,
    /// Without it, the receiver only checks the request.
    #[prost(bool, tag = "2")]
    is_confirmed: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct GiveUpResponse {
    /// Why the nodes cannot be given up.
    #[prost(string, optional, tag = "1")]
    refusal: Option<String>,
    /// Why the responder may lack records that it has acknowledged.
    #[prost(string, optional, tag = "2")]
    warning: Option<String>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::GIVE_UP, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            async move {
                let response = match cluster.zip(message::read(request)) {
                    Some((cluster, request)) => cluster.give_up_locally(&request).await,
                    None => refused("a node did not accept the request".to_owned()),
                };
                Bytes::from(response.encode_to_vec())
            }
        });
}

fn refused(reason: String) -> GiveUpResponse {
    GiveUpResponse {
        refusal: Some(reason),
        warning: None,
    }
}

impl Cluster {
    /// The nodes that this one does not wait for.
    pub(super) fn given_up(&self) -> BTreeSet<BrokerId> {
        let given_up = self.with_guard(|guard| guard.given_up());
        given_up.unwrap_or_default()
    }

    /// Checks that the nodes can be given up, and describes what that can lose. It names only the
    /// topics for which `is_visible` holds.
    pub(crate) async fn plan_give_up(
        self: &Rc<Self>,
        nodes: &BTreeSet<BrokerId>,
        is_visible: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, Refusal> {
        if self.metadata_group().is_none() {
            let own = self.broker;
            let reason = format!("node {own} has not joined the cluster: use a node that has data");
            return Err(Refusal::new(ErrorCode::BrokerNotAvailable, reason));
        }
        let is_known = |node| node == self.broker || self.peer_ids.borrow().contains(&node);
        if let Some(unknown) = nodes.iter().find(|&&node| !is_known(node)) {
            let reason = format!("the cluster has no node {unknown}");
            return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, reason));
        }

        if !self.reaches_candidate() {
            let reason = self.advise_repair_of_links(&self.metadata_voters());
            let reason = reason.unwrap_or_else(|| {
                format!("no running node can become the controller: start one, or {RECOVER}")
            });
            return Err(Refusal::new(ErrorCode::InvalidRequest, reason));
        }

        let warnings = self.give_up_everywhere(nodes, false).await?;
        Ok([self.possible_losses(nodes, is_visible), warnings].concat())
    }

    /// Makes all running nodes stop waiting for these ones, durably.
    pub(crate) async fn give_up(
        self: &Rc<Self>,
        nodes: &BTreeSet<BrokerId>,
    ) -> Result<(), Refusal> {
        self.give_up_everywhere(nodes, true).await.map(drop)
    }

    /// Returns the nodes' warnings.
    async fn give_up_everywhere(
        self: &Rc<Self>,
        nodes: &BTreeSet<BrokerId>,
        is_confirmed: bool,
    ) -> Result<Vec<String>, Refusal> {
        let request = GiveUpRequest {
            nodes: nodes.iter().map(|node| node.0).collect(),
            is_confirmed,
        };
        let mut running = self.peer_ids.borrow().clone();
        running.retain(|&node| self.is_live(node));

        let mut warnings = Vec::new();
        // This node comes last, because it may restart to recover the quorum.
        for node in running.into_iter().chain([self.broker]) {
            let response = self.send_give_up(node, &request).await;
            if let Some(reason) = response.refusal {
                return Err(Refusal::new(ErrorCode::InvalidRequest, reason));
            }
            warnings.extend(response.warning);
        }
        Ok(warnings)
    }

    async fn send_give_up(
        self: &Rc<Self>,
        node: BrokerId,
        request: &GiveUpRequest,
    ) -> GiveUpResponse {
        if node == self.broker {
            return self.give_up_locally(request).await;
        }
        let payload = Bytes::from(request.encode_to_vec());
        let pending = (self.peers).request(node, subjects::GIVE_UP, payload, 2 * GIVE_UP_TIMEOUT);
        match pending.await.map(message::read) {
            Ok(Some(response)) => response,
            Ok(None) | Err(_) => refused(format!("node {node} did not respond: try again")),
        }
    }

    /// Explains which of the nodes shows a sign of life. One that has just been stopped does so
    /// until it is dialled again, so a refusal takes a few seconds.
    async fn refuse_running(&self, nodes: &BTreeSet<BrokerId>) -> Option<String> {
        let find = || (nodes.iter()).find_map(|&node| Some((node, self.sign_of_life(node)?)));
        find()?;
        sleep(3 * PEER_REDIAL_MAX).await;
        if let Some(node) = nodes.iter().find(|&&node| self.is_live(node)) {
            return Some(format!("node {node} is running"));
        }
        let (node, cause) = find()?;
        Some(format!(
            "node {node} is running: {cause}. If its data is lost, first stop the process at its \
             address"
        ))
    }

    async fn give_up_locally(self: &Rc<Self>, request: &GiveUpRequest) -> GiveUpResponse {
        let own = self.broker;
        let nodes: BTreeSet<_> = request.nodes.iter().copied().map(BrokerId).collect();
        if let Some(running) = nodes.iter().find(|&&node| self.is_live(node)) {
            return refused(format!("node {running} is running"));
        }
        if let Some(reason) = self.refuse_running(&nodes).await {
            return refused(reason);
        }
        if !request.is_confirmed {
            let warning = self.with_recovery(|it| it.restore_evidence()).flatten().map(|cause| {
                let fate = self.describe_learner_ahead();
                let fate = fate.as_deref().unwrap_or("they are lost unless another remaining node has them");
                format!(
                    "node {own} may lack records and metadata changes that it had acknowledged, because {cause}; {fate}"
                )
            });
            return GiveUpResponse {
                refusal: None,
                warning,
            };
        }

        tracing::warn!("giving up {} at an operator's request", named(&nodes));
        self.on_recovery_event(Event::GiveUp(nodes));
        let saved = async {
            while self.with_guard(|guard| guard.has_saved_given_up()) != Some(true) {
                sleep(GUARD_WAITING_INTERVAL).await;
            }
        };
        match timeout(GIVE_UP_TIMEOUT, saved).await {
            Ok(()) => GiveUpResponse::default(),
            Err(_elapsed) => refused(format!(
                "node {own} cannot store the decision: check its disk, and try again"
            )),
        }
    }

    fn possible_losses(
        &self,
        nodes: &BTreeSet<BrokerId>,
        is_visible: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let image = self.access_image().unwrap_or_else(|| self.image());
        let mut gone = nodes | &self.given_up();
        let empty = self.empty_nodes();
        gone.extend(empty.iter().filter(|&&node| !self.is_live(node)));

        let (voters, names_max) = (self.metadata_voters(), OFFLINE_PARTITIONS_LOGGED_MAX);
        possible_losses((&image, &voters), nodes, &gone, is_visible, names_max)
    }
}
