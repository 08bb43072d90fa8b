//! Notices that the metadata quorum is lost, or that another node has recovered it, and restarts
//! the process to act on it (ADR 0036).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use thalweg_cluster::metadata_log::{self, METADATA_PARTITION};
use thalweg_cluster::quorum_loss::{Verdict, decide};
use thalweg_model::{BrokerId, ReplicaId};
use thalweg_replica::LogEnd;
use tokio::time::{Instant, sleep};

use super::Cluster;
use super::discovery::probe;
use crate::lifecycle::exec_again;
use crate::limits::{MAINTENANCE_INTERVAL, QUORUM_LOSS_TIMEOUT, RECOVERY_CHECK_INTERVAL};
use crate::partition::housekeeping::checkpoint;
use crate::storage::data_dir::DataDirError;
use crate::storage::marker::Marker;

/// Periodically checks whether the quorum is lost or was recovered without this node.
pub(super) async fn watch_quorum_loop(cluster: Rc<Cluster>) {
    let (mut controller_seen_at, mut logged) = (Instant::now(), String::new());
    let mut next_check = controller_seen_at;
    let mut given_up = BTreeSet::new();
    loop {
        if (cluster.partitions).with_shard(|shard| metadata_log::is_replaced(shard)) {
            cluster.rejoin("the cluster has replaced this node's copy of the metadata log");
        }
        let has_controller = cluster.controller().is_some();
        if has_controller {
            controller_seen_at = Instant::now();
        }
        if !has_controller || next_check <= Instant::now() {
            next_check = Instant::now() + RECOVERY_CHECK_INTERVAL;
            let empty = cluster.check_seeds().await;
            cluster.outage.empty_nodes.replace(empty.clone());
            let mut obstacle = None;
            if controller_seen_at.elapsed() >= QUORUM_LOSS_TIMEOUT {
                obstacle = cluster.recover_if_lost(&empty, &given_up).await;
            }
            if let Some(reason) = obstacle.as_ref().filter(|&reason| *reason != logged) {
                tracing::error!("{reason}");
                logged.clone_from(reason);
            }
            cluster.outage.recovery_obstacle.replace(obstacle);
        }

        // They count from the next round, so that the operator gets a response before a restart.
        if cluster.with_guard(|guard| guard.has_saved_given_up()) == Some(true) {
            given_up = cluster.given_up();
        }
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

impl Cluster {
    pub(super) fn metadata_end(&self) -> Option<LogEnd> {
        let group = self.metadata_group()?;
        self.partitions.with_shard(|shard| shard.log_end(group))
    }

    /// Rejoins if a configured voter belongs to a successor of this cluster. Returns the voters
    /// that have no metadata log.
    async fn check_seeds(&self) -> BTreeSet<BrokerId> {
        let (quorum, own) = (self.config.quorum(), self.peers.identity().cluster);
        let mut empty = BTreeSet::new();
        for seed in &quorum.seeds {
            let is_connected = match seed.node {
                Some(node) => self.is_live(node),
                None => self
                    .peer_ids
                    .borrow()
                    .iter()
                    .all(|&node| self.is_live(node)),
            };
            if is_connected && self.controller().is_some() || quorum.is_own(seed, self.broker) {
                continue;
            }
            let Some((identity, discovery)) = probe(self, &seed.address).await else {
                continue;
            };
            let clusters = identity.cluster.as_ref().zip(own.as_ref());
            if discovery.lacks_log {
                if seed.node.is_none_or(|node| node == identity.node) {
                    self.note_empty(identity.node);
                    empty.insert(identity.node);
                }
            } else if clusters
                .is_some_and(|(peer_cluster, own_cluster)| peer_cluster.succeeds(own_cluster))
            {
                self.rejoin(&format!(
                    "node {} has recovered the cluster without this node",
                    identity.node
                ));
            }
        }

        empty
    }

    /// Returns what the operator has to do, if this node cannot decide.
    async fn recover_if_lost(
        &self,
        empty: &BTreeSet<BrokerId>,
        given_up: &BTreeSet<BrokerId>,
    ) -> Option<String> {
        let mut given_up = given_up & &self.given_up();
        given_up.retain(|&node| !self.peers.is_up(node));
        let mut others: BTreeMap<_, _> = empty.union(&given_up).map(|&node| (node, None)).collect();
        let known = self.peer_ids.borrow().clone();
        for node in known.into_iter().filter(|&node| self.peers.is_up(node)) {
            let ends = self.fetch_log_ends(node, &[METADATA_PARTITION]).await;
            others.extend(ends.map(|ends| (node, ends.get(0))));
        }

        let own = self
            .metadata_end()
            .filter(|_| self.controller().is_none())?;
        let cause = if self.is_configured_alone() && own.voters != [own.replica] {
            if Marker::HadOtherVoters.read(self.config.data()).is_none() {
                return Some("there is no controller; if the other voters are lost, stop this node and run `thalweg recover`".to_owned());
            }
            let voters = self.metadata_voters().into_iter();
            given_up.extend(voters.filter(|&voter| !self.is_live(voter)));
            "controller.quorum.voters now lists only this node".to_owned()
        } else {
            match decide(self.image().quorum(), (self.broker, &own), &others) {
                Verdict::Wait => return None,
                Verdict::Stuck(reason) => return Some(reason),
                Verdict::Recover(lost) => {
                    let lost: Vec<_> = lost.iter().map(ToString::to_string).collect();
                    format!(
                        "the metadata quorum cannot return, because these voters have lost their logs or are given up: {}",
                        lost.join(", ")
                    )
                }
            }
        };

        tracing::error!(
            "{cause}; restarting as its only voter. Metadata changes that had not reached this node are lost"
        );
        let given_up: Vec<_> = given_up.iter().map(ToString::to_string).collect();
        self.restart(Marker::Recover, &given_up.join(" "));
        None
    }

    fn is_configured_alone(&self) -> bool {
        let mut seeds = self.config.quorum().seeds.iter();
        seeds
            .next()
            .is_some_and(|seed| seed.node == Some(self.broker))
            && seeds.next().is_none()
    }

    /// Restarts the process, which sets its replica of the metadata log aside and gets a new one.
    /// Its partitions stay.
    pub(super) fn rejoin(&self, cause: &str) {
        if let Some(own) = self.metadata_end() {
            tracing::warn!("{cause}; restarting to copy the metadata log again");
            self.restart(Marker::Rejoin, &own.replica.0.to_string());
        }
    }

    /// Replaces the process, which is as safe as a crash.
    fn restart(&self, marker: Marker, text: &str) {
        let error = match marker.write(self.config.data(), text) {
            Ok(()) => exec_again().to_string(),
            Err(error) => error.to_string(),
        };
        self.lifecycle
            .fail(&format!("the node cannot restart itself: {error}"));
    }

    /// Sets the metadata log aside if the node has restarted to rejoin.
    pub(super) fn begin_rejoin(&self) {
        let discarded = Marker::Rejoin.read(self.config.data());
        self.has_rejoined.set(discarded.is_some());
        let discarded = discarded.and_then(|id| id.parse().ok()).map(ReplicaId);
        self.partitions
            .with_shard(|shard| metadata_log::set_aside(shard, discarded));
    }

    /// Updates the markers once the node is part of a cluster with a controller.
    pub(super) async fn update_markers(&self) -> Result<(), DataDirError> {
        let dir = self.config.data();
        if self.has_rejoined.get() {
            checkpoint(&self.partitions).await;
            if !self
                .partitions
                .with_shard(|shard| shard.has_pending_removals())
            {
                Marker::Rejoin.remove(dir)?;
            }
        }
        match (
            self.config.quorum().has_others(self.broker),
            Marker::HadOtherVoters.read(dir),
        ) {
            (true, None) => Marker::HadOtherVoters.write(dir, ""),
            (false, Some(_)) => Marker::HadOtherVoters.remove(dir),
            (true, Some(_)) | (false, None) => Ok(()),
        }
    }
}
