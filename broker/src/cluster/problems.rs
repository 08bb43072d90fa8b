//! Health problems of running nodes that the ISR does not show. `thalweg cluster health`, `/readyz`
//! and the metrics report them.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cli::show_time;
use thalweg_cluster::message;
use thalweg_metadata::config::BalancerMode;
use tokio::task::JoinSet;

use super::Cluster;
use super::ways_out::choose_history;
use crate::limits::PROBLEMS_TIMEOUT;
use crate::peers::subjects;
use crate::security::Certificates;

/// A kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProblemKind {
    CannotWrite,
    CannotAccept,
    Restored,
    NoController,
    OfflinePartition,
    DamagedReplica,
    DivergedReplica,
    QuarantinedReplica,
    VotersChanging,
    RackViolation,
    WrongClock,
    SecondCluster,
    BrokenLink,
    ExpiredCertificate,
}

impl ProblemKind {
    const ALL: [Self; 14] = [
        Self::CannotWrite,
        Self::CannotAccept,
        Self::Restored,
        Self::NoController,
        Self::OfflinePartition,
        Self::DamagedReplica,
        Self::DivergedReplica,
        Self::QuarantinedReplica,
        Self::VotersChanging,
        Self::RackViolation,
        Self::WrongClock,
        Self::SecondCluster,
        Self::BrokenLink,
        Self::ExpiredCertificate,
    ];

    /// Its name in responses and metrics.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::CannotWrite => "cannot_write",
            Self::CannotAccept => "cannot_accept",
            Self::Restored => "restored",
            Self::NoController => "no_controller",
            Self::OfflinePartition => "offline_partition",
            Self::DamagedReplica => "damaged_replica",
            Self::DivergedReplica => "diverged_replica",
            Self::QuarantinedReplica => "quarantined_replica",
            Self::VotersChanging => "voters_changing",
            Self::RackViolation => "rack_violation",
            Self::WrongClock => "wrong_clock",
            Self::SecondCluster => "second_cluster",
            Self::BrokenLink => "broken_link",
            Self::ExpiredCertificate => "expired_certificate",
        }
    }
}

/// One problem.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Problem {
    /// The node that reports it.
    #[prost(int32, tag = "1")]
    pub(crate) node: i32,
    /// See [`ProblemKind::name`]. A later release may have more kinds.
    #[prost(string, tag = "2")]
    pub(crate) kind: String,
    /// How many replicas or partitions have it; 1 for a problem of the node.
    #[prost(int32, tag = "3")]
    pub(crate) count: i32,
    #[prost(string, tag = "4")]
    pub(crate) message: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Problems {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Problem>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::PROBLEMS, move |caller, _| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            let all = cluster
                .map(|cluster| cluster.problems())
                .unwrap_or_default();
            std::future::ready(Bytes::from(Problems { all }.encode_to_vec()))
        });
}

impl Cluster {
    /// The problems of this node, and those of the cluster if it is the controller.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let node = self.broker;
        let (disk_fault, damaged, diverged) = self.partitions.with_shard(|shard| {
            let damaged = shard.damaged().count() + shard.corrupt().count();
            (shard.disk_problem(), damaged, shard.diverged().count())
        });

        let mut problems = Vec::new();
        let mut add = |kind: ProblemKind, count: usize, message: String| {
            problems.extend((count > 0).then(|| Problem {
                node: node.0,
                kind: kind.name().to_owned(),
                count: i32::try_from(count).unwrap_or(i32::MAX),
                message,
            }));
        };

        if let Some(disk_fault) = disk_fault {
            add(
                ProblemKind::CannotWrite,
                1,
                format!("node {node} cannot write: {disk_fault}"),
            );
        }
        add(
            ProblemKind::CannotAccept,
            usize::from(self.saturation.is_lasting()),
            format!("node {node} cannot accept connections: raise its limit of open files"),
        );
        if let Some((waiting, hold)) = self.waiting_replicas().zip(self.describe_hold()) {
            add(ProblemKind::Restored, waiting.replicas, hold);
        }
        let (expired, advice) = self.describe_expired_certificates();
        add(ProblemKind::ExpiredCertificate, expired, advice);
        let (broken, causes) = self.describe_broken_links();
        add(ProblemKind::BrokenLink, broken, causes);
        if self.lacks_controller() {
            add(ProblemKind::NoController, 1, self.describe_no_controller());
        }
        let (offline, remedies) = self.describe_offline_partitions();
        add(ProblemKind::OfflinePartition, offline, remedies);
        add(
            ProblemKind::DamagedReplica,
            damaged,
            format!(
                "node {node} has damaged files in {damaged} of its replicas, which its log names. If \
                 no other replica repairs them, `thalweg cluster elect --unclean --topic NAME` \
                 continues with the readable records"
            ),
        );
        add(
            ProblemKind::DivergedReplica,
            diverged,
            format!(
                "committed records of {diverged} partitions exist only on node {node}, because their \
                 leaders were restored from old copies: do not wipe its data. {}",
                choose_history(node)
            ),
        );
        let (quarantined, advice) = self.describe_quarantine();
        add(ProblemKind::QuarantinedReplica, quarantined, advice);
        if let Some(message) = self
            .majority_time
            .borrow()
            .problem(node, self.clock.system())
        {
            add(ProblemKind::WrongClock, 1, message);
        }

        if let Some(other) = self.peers.foreign_caller().filter(|_| !self.has_peers()) {
            add(
                ProblemKind::SecondCluster,
                1,
                format!(
                    "node {node} has founded a cluster of its own, but node {other} of another cluster \
                 expects a member at its address. If node {node} has lost its disk, stop it, move \
                 its data directory away, and start it with `--join` and the address of a \
                 controller of that cluster. If none is left, `thalweg cluster health` against \
                 node {other} says how to recover it"
                ),
            );
        }

        if self.is_controller() {
            // A running balancer reports the partitions that it leaves where an operator put them.
            let (image, is_off) = (
                self.image(),
                self.balancer_settings().mode == BalancerMode::Off,
            );
            let violations = image.rack_violations().into_iter();
            let violations = violations
                .filter(|&id| is_off || !image.is_pinned(id))
                .count();
            add(
                ProblemKind::VotersChanging,
                usize::from(!self.has_chosen_voters()),
                "the voters of the metadata quorum are being changed".to_owned(),
            );
            add(
                ProblemKind::RackViolation,
                violations,
                format!(
                    "{violations} partitions are in fewer racks than they could be: run `thalweg \
                     cluster rebalance` when all nodes are up"
                ),
            );
        }
        problems
    }

    fn describe_expired_certificates(&self) -> (usize, String) {
        let (node, now) = (self.broker, self.clock.now().wall);
        let describe = |(listener, certificates): (&str, &Certificates)| {
            let expiry = certificates.expiry().own.filter(|&expiry| expiry < now)?;
            Some(format!(
                "the certificate of the {listener} listener of node {node} expired at {}. New \
                 connections fail, so replace it before any node is restarted",
                show_time(expiry)
            ))
        };
        let all = self.config.certificates().into_iter();
        let sentences: Vec<_> = all.filter_map(describe).collect();
        (sentences.len(), sentences.join(". "))
    }

    /// How many problems of each kind [`Self::problems`] has.
    pub(crate) fn problem_counts(&self) -> Vec<(&'static str, i32)> {
        let problems = self.problems();
        let count = |kind| {
            problems
                .iter()
                .find(|problem| problem.kind == kind)
                .map_or(0, |problem| problem.count)
        };
        let kinds = ProblemKind::ALL.map(ProblemKind::name);
        kinds.map(|kind| (kind, count(kind))).into()
    }

    /// The problems of all nodes that respond.
    pub(crate) async fn all_problems(self: &Rc<Self>) -> Vec<Problem> {
        let peer_ids = self.peer_ids.borrow().clone();
        let mut requests = JoinSet::new();
        for peer in peer_ids.into_iter().filter(|&peer| self.is_live(peer)) {
            let peers = Rc::clone(&self.peers);
            requests.spawn_local(async move {
                let response = peers
                    .request(peer, subjects::PROBLEMS, Bytes::new(), PROBLEMS_TIMEOUT)
                    .await;
                message::read::<Problems>(response.ok()?)
            });
        }

        let mut problems = self.problems();
        problems.extend(
            requests
                .join_all()
                .await
                .into_iter()
                .flatten()
                .flat_map(|response| response.all),
        );
        problems.sort_by_key(|problem| problem.node);
        problems
    }
}
