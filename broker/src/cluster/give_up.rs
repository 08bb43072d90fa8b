//! Gives up nodes whose data is lost, so that nothing waits for them, and takes such a node back if
//! it returns after all (ADR 0047). It needs no controller.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{self, ControllerCommand, Damaged, DamagedReplica};
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::unclean::PARTITIONS_MAX;
use thalweg_metadata::controller::Refusal;
use thalweg_model::{BrokerId, ErrorCode};
use tokio::time::{sleep, timeout};

use super::Cluster;
use super::ways_out::{RECOVER, named, stored_partitions};
use crate::limits::{
    GIVE_UP_TIMEOUT, GUARD_WAITING_INTERVAL, MAINTENANCE_INTERVAL, OFFLINE_PARTITIONS_LOGGED_MAX,
    PEER_REDIAL_MAX,
};
use crate::peers::{RequestError, subjects};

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

/// How many of a partition's replicas remain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remainder {
    Majority,
    OneOfTwo,
    Minority,
    Nothing,
}

impl Remainder {
    fn of(remaining: usize, replicas: usize) -> Self {
        match (remaining, replicas) {
            (0, _) => Self::Nothing,
            (1, 2) => Self::OneOfTwo,
            _ if 2 * remaining > replicas => Self::Majority,
            _ => Self::Minority,
        }
    }

    fn consequence(self) -> &'static str {
        match self {
            Self::Majority => {
                "keep a majority of their replicas, and lose no acknowledged record unless a remaining node was restored from an old copy"
            }
            Self::OneOfTwo => {
                "keep one of two replicas, which continues if it was in sync, and otherwise needs an unclean election"
            }
            Self::Minority => {
                "keep a minority of their replicas, and need an unclean election, which may lose their last records"
            }
            Self::Nothing => "keep no replica, so all their records are lost",
        }
    }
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

/// Has the replicas replaced that have diverged while this node was given up. Their files stay.
pub(super) async fn replace_overruled_loop(cluster: Rc<Cluster>) {
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let overruled = cluster
            .with_guard(|guard| (cluster.partitions).with_shard(|shard| guard.overruled(shard)));
        let mut overruled = overruled.unwrap_or_default();
        let is_stranded =
            cluster.is_stranded() && cluster.with_guard(|guard| guard.is_overruled()) == Some(true);
        if is_stranded || overruled.iter().any(|&(id, _)| id == METADATA_PARTITION) {
            return cluster.rejoin("this node was given up, and the metadata has changed since");
        }

        let image = cluster.image();
        overruled.retain(|&(id, own)| {
            let mut replicas = image.partition(id).into_iter().flat_map(|it| &it.replicas);
            replicas.any(|replica| replica.id == own && !image.is_lost(replica))
                && cluster.has_live_leader(id)
        });
        for chunk in overruled.chunks(PARTITIONS_MAX) {
            let replicas = chunk.iter().copied().map(DamagedReplica::from).collect();
            let request = ControllerCommand::Damaged(Damaged { replicas });
            match cluster.request_controller(request).await {
                Ok(_) => tracing::warn!(
                    "this node was given up, and {} partitions have continued without its last records. They are copied again; the old directories are quarantined",
                    chunk.len()
                ),
                Err(error) => tracing::warn!(%error, "cannot replace diverged replicas; retrying"),
            }
        }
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
        &self,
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
    pub(crate) async fn give_up(&self, nodes: &BTreeSet<BrokerId>) -> Result<(), Refusal> {
        self.give_up_everywhere(nodes, true).await.map(drop)
    }

    /// Returns the nodes' warnings.
    async fn give_up_everywhere(
        &self,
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

    async fn send_give_up(&self, node: BrokerId, request: &GiveUpRequest) -> GiveUpResponse {
        if node == self.broker {
            return self.give_up_locally(request).await;
        }
        let payload = Bytes::from(request.encode_to_vec());
        let pending = (self.peers).request(node, subjects::GIVE_UP, payload, 2 * GIVE_UP_TIMEOUT);
        match pending.await.map(message::read) {
            Ok(Some(response)) => response,
            Err(RequestError::NotHandled) => refused(format!(
                "node {node} runs a release that cannot give up nodes: upgrade it first"
            )),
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

    async fn give_up_locally(&self, request: &GiveUpRequest) -> GiveUpResponse {
        let own = self.broker;
        let nodes: BTreeSet<_> = request.nodes.iter().copied().map(BrokerId).collect();
        if let Some(running) = nodes.iter().find(|&&node| self.is_live(node)) {
            return refused(format!("node {running} is running"));
        }
        if let Some(reason) = self.refuse_running(&nodes).await {
            return refused(reason);
        }
        if !request.is_confirmed {
            let warning = self.restore_evidence().map(|cause| {
                format!(
                    "node {own} may lack records and metadata changes that it had acknowledged, because {cause}; they are lost unless another remaining node has them"
                )
            });
            return GiveUpResponse {
                refusal: None,
                warning,
            };
        }

        tracing::warn!("giving up {} at an operator's request", named(&nodes));
        self.with_guard(|guard| guard.give_up(nodes));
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
        let empty = self.outage.empty_nodes.borrow();
        gone.extend(empty.iter().filter(|&&node| !self.is_live(node)));

        let mut groups = BTreeMap::<Remainder, (usize, Vec<String>)>::new();
        for (id, partition) in stored_partitions(&image) {
            let replicas = partition.settled_replicas();
            if replicas.iter().all(|it| !nodes.contains(&it.broker)) {
                continue;
            }
            let remaining = replicas
                .iter()
                .filter(|replica| !gone.contains(&replica.broker) && !image.is_lost(replica));
            let remainder = Remainder::of(remaining.count(), replicas.len());
            let (count, names) = groups.entry(remainder).or_default();
            *count += 1;
            if names.len() < OFFLINE_PARTITIONS_LOGGED_MAX
                && let Some(topic) = image.topic_by_id(id.topic)
                && is_visible(&topic.name)
            {
                names.push(format!("{}-{}", topic.name, id.partition));
            }
        }

        let voters = self.metadata_voters();
        let mut losses = Vec::new();
        if 2 * voters.difference(&gone).count() <= voters.len() {
            losses.push(
                "the metadata quorum loses its majority, and restarts from the newest remaining log: the latest changes to topics, settings, ACLs and users may be lost. Make sure that the nodes are stopped and not just cut off, or there will be two clusters".to_owned(),
            );
        }
        for (remainder, (count, mut names)) in groups {
            if count > names.len() {
                names.push(format!("{} not listed", count - names.len()));
            }
            let (consequence, names) = (remainder.consequence(), names.join(", "));
            losses.push(format!("{count} partitions {consequence}: {names}"));
        }
        losses
    }
}
