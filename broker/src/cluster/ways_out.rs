//! Explains what the cluster waits for, and which command ends the wait.
//!
//! The messages name no topic, because `/readyz` shows them without authentication.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use thalweg_cluster::node_recovery::{
    QUORUM_LOSS_TIMEOUT, QuorumWait, Recovery, Remedy, named, offline_remedies, stored_partitions,
};
use thalweg_cluster::rollback::Guard;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, Tick, TopicPartition};
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::lifecycle::Phase;
use crate::limits::OFFLINE_CHECK_INTERVAL;

/// The way out of a wait for metadata that is known to be lost.
pub(super) const RECOVER: &str =
    "stop all nodes and use `thalweg recover`, with `--data` for each surviving data directory";

/// What the node's background tasks have found out about an outage.
#[derive(Debug, Default)]
pub(super) struct Outage {
    /// What a node without a metadata log waits for.
    pub(super) discovery: RefCell<String>,
    no_controller_since: Cell<Option<Tick>>,
    /// Since when partitions have had no leader. Only the controller tracks them.
    leaderless_since: RefCell<BTreeMap<TopicPartition, Tick>>,
}

/// Tracks how long the metadata log and the partitions have had no leader.
pub(super) async fn watch_outage_loop(cluster: Rc<Cluster>) {
    let outage = &cluster.outage;
    let (mut have_leaders_changed, mut scanned_for) = (true, None);
    loop {
        let leaders_changed = cluster.leaders_changed();
        let now = cluster.clock.tick();
        let since = outage.no_controller_since.get().unwrap_or(now);
        (outage.no_controller_since).set(cluster.controller().is_none().then_some(since));

        let before = outage.leaderless_since.take();
        let mut live = cluster.peer_ids.borrow().clone();
        live.retain(|&node| cluster.is_live(node));
        let state = Some((cluster.applied(), live));
        // An idle cluster is not scanned, because it may have very many partitions.
        let is_due = have_leaders_changed || !before.is_empty() || state != scanned_for;
        if is_due && cluster.is_controller() {
            scanned_for = state;
            let image = cluster.image();
            let leaderless = stored_partitions(&image)
                .filter(|&(id, _)| !cluster.has_live_leader(id))
                .map(|(id, _)| (id, before.get(&id).copied().unwrap_or(now)));
            outage.leaderless_since.replace(leaderless.collect());
        }
        cluster.repeat_dropped_leaderships();
        sleep(OFFLINE_CHECK_INTERVAL).await;
        have_leaders_changed = timeout(Duration::ZERO, leaders_changed).await.is_ok();
    }
}

/// The two ways out for a node whose logs differ from those with which the cluster has continued.
pub(super) fn choose_history(node: BrokerId) -> String {
    format!(
        "To return to its state, and lose what was written without it, stop all nodes and use \
         `thalweg recover` with only its data directory. To keep the cluster's state, stop node \
         {node}, use `thalweg cluster give-up {node}`, and start it again: it then quarantines its \
         own records for `thalweg export`"
    )
}

impl Cluster {
    fn start_or_give_up(&self, nodes: &BTreeSet<BrokerId>) -> String {
        self.advise_repair_of_links(nodes).unwrap_or_else(|| {
            let ids: Vec<_> = nodes.iter().map(ToString::to_string).collect();
            format!(
                "Start {}, or if that data is lost for good, run `thalweg cluster give-up {}`",
                named(nodes),
                ids.join(" ")
            )
        })
    }

    /// Whether a node runs that could become the controller.
    pub(super) fn reaches_candidate(&self) -> bool {
        let image = self.image();
        let may_lead =
            |&node: &BrokerId| self.is_live(node) && image.quorum().role(node) != Role::Broker;
        self.config.role() != Role::Broker || self.peer_ids.borrow().iter().any(may_lead)
    }

    /// See [`Recovery::awaited_absent`].
    pub(super) fn awaited_absent(&self) -> BTreeSet<BrokerId> {
        let view = self.view();
        let absent = self.with_recovery(|recovery| recovery.awaited_absent(&view));
        absent.unwrap_or_default()
    }

    /// Whether nothing shows that a node runs.
    pub(super) fn is_absent(&self, node: BrokerId) -> bool {
        !self.is_live(node) && !self.empty_nodes().contains(&node)
    }

    /// Explains why replicas of this node do not vote, if some wait for other nodes.
    pub(super) fn describe_hold(&self) -> Option<String> {
        let waiting = self.waiting_replicas()?;
        let cause = self.with_guard(Guard::cause)?;
        let (node, count) = (self.broker, waiting.replicas);
        let absent = self.awaited_absent();
        if absent.is_empty() {
            return Some(format!(
                "node {node} does not vote with {count} of its replicas until they have caught up, \
                 because {cause}. Committed records may exist only on {}: do not wipe that data. \
                 If files are missing there, put them back and restart that node. If the replicas \
                 cannot catch up, `thalweg cluster health` names the way out",
                named(&waiting.nodes)
            ));
        }

        let names = named(&absent);
        let learner = self.describe_learner_ahead();
        let learner = learner.map(|it| format!("; {it}")).unwrap_or_default();
        Some(format!(
            "node {node} waits for {names} with {count} of its replicas, because {cause}{learner}. \
             Committed records may exist only on {names}: do not wipe that data. It waits without a \
             time limit. {}",
            self.start_or_give_up(&absent)
        ))
    }

    /// Explains how to keep the entries that only a learner and absent nodes have, if there are any.
    pub(super) fn describe_learner_ahead(&self) -> Option<String> {
        let node = self.with_guard(|guard| guard.learner_ahead())??;
        Some(format!(
            "node {node} has entries that the running voters lack. Giving up an absent voter or \
             starting it empty discards them, and `thalweg recover` keeps them"
        ))
    }

    /// Whether this node has been without a controller for longer than an election takes.
    pub(super) fn lacks_controller(&self) -> bool {
        let since = self.outage.no_controller_since.get();
        self.lifecycle.phase() == Phase::Waiting
            || self.controller().is_none()
                && since.is_some_and(|since| since.after(QUORUM_LOSS_TIMEOUT) <= self.clock.tick())
    }

    /// Explains why this node has no controller, or no current metadata.
    pub(super) fn describe_no_controller(&self) -> String {
        let node = self.broker;
        let Some(own) = self.metadata_end() else {
            let discovery = self.outage.discovery.borrow();
            return format!("node {node} has no metadata log yet; {discovery}");
        };
        if let Some(controller) = self.controller() {
            if self.with_recovery(Recovery::is_stranded) == Some(true) {
                return format!(
                    "node {node} cannot follow the controller, node {controller}, which may have been \
                     restored from an old copy: do not wipe the data of node {node}. {}",
                    choose_history(node)
                );
            }
            return format!("node {node} is catching up with the controller, node {controller}");
        }

        let view = self.view();
        let found = self.with_recovery(|it| (it.absent_voters(&view), it.quorum_wait(&view, &own)));
        let (absent, wait) = found.unwrap_or_else(|| (BTreeSet::new(), QuorumWait::Unknown));
        let cause = if let Some(advice) = self.advise_repair_of_links(&absent) {
            format!("it cannot reach all voters of the metadata quorum. {advice}")
        } else if let Some(cause) = self.describe_one_way_links() {
            cause
        } else {
            self.describe_quorum_wait(wait, &absent, own.is_restrained)
        };
        format!("node {node} has no controller: {cause}")
    }

    fn describe_quorum_wait(
        &self,
        wait: QuorumWait,
        absent: &BTreeSet<BrokerId>,
        is_held: bool,
    ) -> String {
        let waits = "it is waiting for a majority of the metadata quorum, without a time limit";
        let runs = if is_held {
            "a majority of the metadata quorum runs, but this node does not vote yet"
        } else {
            "a majority of the metadata quorum runs, but has not elected one yet"
        };
        match wait {
            QuorumWait::NoCandidate => format!(
                "{waits}. Start {} with its data. If the data of all controllers is lost, {RECOVER}",
                named(absent)
            ),
            QuorumWait::NoMajority => format!("{waits}. {}", self.start_or_give_up(absent)),
            QuorumWait::Obstacle(obstacle) => obstacle,
            QuorumWait::Lost => format!(
                "a majority of the metadata quorum is lost. If no node recovers it within a minute, \
                 {RECOVER}"
            ),
            QuorumWait::AbsentVoters => format!("{runs}. {}", self.start_or_give_up(absent)),
            QuorumWait::Restored(cause) => format!(
                "{runs}. Its log may be incomplete, because {cause}. If that lasts for a minute, {RECOVER}"
            ),
            QuorumWait::Unknown => format!("{runs}. The logs of the voters say what they wait for"),
        }
    }

    /// Counts the partitions that will get no leader without an operator, and says what to do.
    pub(super) fn describe_offline_partitions(&self) -> (usize, String) {
        let (now, since) = (self.clock.tick(), self.outage.leaderless_since.borrow());
        let leaderless = since
            .iter()
            .filter(|(id, _)| !self.has_available_leader(**id));
        let leaderless = leaderless.map(|(&id, &since)| (id, now.since(since)));
        let live = self.view().live;
        let groups = offline_remedies(&self.image(), leaderless, &live, &self.given_up());

        let sentences = groups.iter().map(|(remedy, (count, nodes))| match remedy {
            Remedy::StartNodes => format!(
                "{count} partitions have no leader, and wait for {}. {}",
                named(nodes),
                self.start_or_give_up(nodes)
            ),
            Remedy::ElectLater => format!(
                "{count} partitions need an unclean election, once no others wait for a node"
            ),
            Remedy::Elect => format!(
                "{count} partitions cannot elect a leader among their remaining replicas: to \
                 continue with the records that those have, run `thalweg cluster elect --unclean`"
            ),
            Remedy::ReplaceNodes => format!(
                "{count} partitions have lost all their replicas: delete their topics, or start {} \
                 with an empty data directory",
                named(nodes)
            ),
        });
        let count = groups.values().map(|(count, _)| count).sum();
        (count, sentences.collect::<Vec<_>>().join(". "))
    }
}
