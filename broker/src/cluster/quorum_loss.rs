//! Probes the voters of the metadata quorum for the node's recovery, and restarts the process if
//! the quorum is lost or was recovered by another node (ADR 0036).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use thalweg_cluster::metadata_log::{self, METADATA_PARTITION};
use thalweg_cluster::node_recovery::{ConfiguredVoters, Event, MetadataEnds};
use thalweg_model::{BrokerId, ReplicaId};
use thalweg_replica::LogEnd;

use super::Cluster;
use super::discovery::probe;
use crate::lifecycle::exec_again;
use crate::partition::housekeeping::checkpoint_removals;
use crate::storage::data_dir::DataDirError;
use crate::storage::marker::Marker;

impl Cluster {
    pub(super) fn metadata_end(&self) -> Option<LogEnd> {
        let group = self.metadata_group()?;
        self.partitions.with_shard(|shard| shard.log_end(group))
    }

    /// Looks for configured voters that have no metadata log, or belong to a successor of this
    /// cluster.
    pub(super) async fn probe_voters(self: Rc<Self>) {
        let (quorum, own) = (self.config.quorum(), self.peers.identity().cluster);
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
            let Some((identity, discovery)) = probe(&self, &seed.address).await else {
                continue;
            };
            let clusters = identity.cluster.as_ref().zip(own.as_ref());
            if discovery.lacks_log {
                if seed.node.is_none_or(|node| node == identity.node) {
                    self.on_recovery_event(Event::FoundEmpty(identity.node));
                }
            } else if clusters
                .is_some_and(|(peer_cluster, own_cluster)| peer_cluster.succeeds(own_cluster))
            {
                self.on_recovery_event(Event::FoundSuccessor(identity.node));
            }
        }
        self.on_recovery_event(Event::Probed);
    }

    pub(super) async fn poll_metadata_ends(self: Rc<Self>) {
        let (mut connected, mut ends) = (BTreeSet::new(), BTreeMap::new());
        let known = self.peer_ids.borrow().clone();
        for node in known.into_iter().filter(|&node| self.peers.is_up(node)) {
            connected.insert(node);
            let response = self.fetch_log_ends(node, &[METADATA_PARTITION]).await;
            ends.extend(response.map(|response| (node, response.get(0))));
        }

        let configured = if !self.is_configured_alone() {
            ConfiguredVoters::Others
        } else if Marker::HadOtherVoters.read(self.config.data()).is_some() {
            ConfiguredVoters::NewlyAlone
        } else {
            ConfiguredVoters::AloneAsBefore
        };
        self.on_recovery_event(Event::MetadataEnds(MetadataEnds {
            connected,
            ends,
            view: self.view(),
            configured,
        }));
    }

    /// Restarts the process, which then makes this node the only voter.
    pub(super) fn recover_quorum(&self, given_up: &BTreeSet<BrokerId>, cause: &str) {
        tracing::error!(
            "{cause}; restarting as its only voter. Metadata changes that had not reached this node are lost"
        );
        let given_up: Vec<_> = given_up.iter().map(ToString::to_string).collect();
        self.restart(Marker::Recover, &given_up.join(" "));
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
        if self.has_rejoined.get() && checkpoint_removals(&self.partitions).await {
            Marker::Rejoin.remove(dir)?;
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
