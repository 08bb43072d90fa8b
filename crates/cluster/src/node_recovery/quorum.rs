//! Notices that the metadata quorum is lost (ADR 0036). Each round probes the voters. If there has
//! been no controller for a while, it then compares the surviving logs.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, Tick};
use thalweg_replica::Shard;

use super::{Action, ClusterView, ConfiguredVoters, MetadataEnds, Notice, Recovery};
use crate::metadata_log::{self, METADATA_PARTITION};
use crate::quorum_loss::{Verdict, decide};
use crate::unclean::LogEnds;

/// How long a node is without a controller before it recovers the metadata quorum: many elections.
pub const QUORUM_LOSS_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a node that has a controller checks whether unreachable voters belong to a recovered
/// cluster.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the rounds.
#[derive(Debug, Default)]
pub(super) struct QuorumWatch {
    /// The time of the last review with a controller, or else of the first review.
    controller_seen_at: Option<Tick>,
    probe_due: Tick,
    /// The empty nodes that the round in flight has found so far.
    round: Option<BTreeSet<BrokerId>>,
    /// The nodes that ran without a metadata log in the last round.
    pub(super) empty: BTreeSet<BrokerId>,
    /// The nodes that were durably given up at the last review.
    given_up: BTreeSet<BrokerId>,
    /// Only those of the review before count, so that the operator gets a response before a restart.
    given_up_before: BTreeSet<BrokerId>,
    /// Why a lost quorum cannot be recovered yet.
    pub(super) obstacle: Option<String>,
    reported_obstacle: String,
}

impl Recovery {
    /// The nodes that run without a metadata log.
    #[must_use]
    pub fn empty_nodes(&self) -> &BTreeSet<BrokerId> {
        &self.quorum.empty
    }

    pub(super) fn check_quorum(&mut self, view: &ClusterView, now: Tick) -> Option<Action> {
        let watch = &mut self.quorum;
        watch.given_up_before.clone_from(&watch.given_up);
        if self.guard.has_saved_given_up() {
            watch.given_up = self.guard.given_up();
        }
        if view.controller.is_some() || watch.controller_seen_at.is_none() {
            watch.controller_seen_at = Some(now);
        }

        if watch.round.is_some() || view.controller.is_some() && now < watch.probe_due {
            return None;
        }
        watch.probe_due = now.after(PROBE_INTERVAL);
        watch.round = Some(BTreeSet::new());
        Some(Action::ProbeVoters)
    }

    /// Counts a node without a metadata log as having responded. It cannot connect as a peer until
    /// there is a controller, and its registration then shows which other replicas it has lost.
    pub(super) fn on_found_empty(&mut self, node: BrokerId) {
        let round = self.quorum.round.as_mut();
        round.expect("only a probe finds nodes").insert(node);
        (self.guard).on_log_ends(node, &[METADATA_PARTITION], &LogEnds::default());
    }

    pub(super) fn on_probed(&mut self, now: Tick) -> Option<Action> {
        let watch = &mut self.quorum;
        watch.empty = mem::take(watch.round.as_mut().expect("a round is in flight"));
        if (watch.controller_seen_at).is_some_and(|at| at.after(QUORUM_LOSS_TIMEOUT) <= now) {
            return Some(Action::PollMetadataEnds);
        }
        (watch.round, watch.obstacle) = (None, None);
        None
    }

    pub(super) fn on_metadata_ends<D: Disk>(
        &mut self,
        shard: &Shard<D>,
        image: &MetadataImage,
        polled: MetadataEnds,
    ) -> Option<Action> {
        let watch = &mut self.quorum;
        (watch.round, watch.obstacle) = (None, None);
        let own = metadata_log::end(shard).filter(|_| polled.view.controller.is_none())?;

        let mut given_up = &(&watch.given_up_before & &self.guard.given_up()) - &polled.connected;
        let gone = watch.empty.union(&given_up);
        let mut others: BTreeMap<_, _> = gone.map(|&node| (node, None)).collect();
        others.extend(polled.ends);

        let cause = match (polled.configured, own.voters == [own.replica]) {
            (ConfiguredVoters::AloneAsBefore, false) => {
                return watch.report("there is no controller; if the other voters are lost, stop this node and run `thalweg recover`".to_owned());
            }
            (ConfiguredVoters::NewlyAlone, false) => {
                given_up.extend(polled.view.voters.difference(&polled.view.live));
                "controller.quorum.voters now lists only this node".to_owned()
            }
            (ConfiguredVoters::Others, _) | (_, true) => {
                let lost = match decide(image.quorum(), (self.node, &own), &others) {
                    Verdict::Wait => return None,
                    Verdict::Stuck(reason) => return watch.report(reason),
                    Verdict::Recover(lost) => Vec::from_iter(lost.iter().map(ToString::to_string)),
                };
                format!(
                    "the metadata quorum cannot return, because these voters have lost their logs or are given up: {}",
                    lost.join(", ")
                )
            }
        };
        Some(Action::RecoverQuorum { given_up, cause })
    }
}

impl QuorumWatch {
    /// Notes an obstacle, and reports it unless it was the last one to be reported.
    fn report(&mut self, obstacle: String) -> Option<Action> {
        self.obstacle = Some(obstacle.clone());
        let is_new = mem::replace(&mut self.reported_obstacle, obstacle.clone()) != obstacle;
        is_new.then_some(Action::Report(Notice::QuorumObstacle(obstacle)))
    }
}
