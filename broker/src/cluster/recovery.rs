//! Drives the node's [`Recovery`]: gives it its timers, and performs its actions.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use thalweg_cluster::message::{ControllerCommand, Damaged, SoleVotersWanted};
use thalweg_cluster::node_recovery::{
    Action, ClusterView, Event, NodeStart, Notice, Recovery, raise_terms_if_restored,
};
use thalweg_cluster::rollback::{Guard, STATUS_INTERVAL_MS, Waiting};
use thalweg_metadata::image::SoleVoter;
use thalweg_model::{BrokerId, Uuid};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::{Cluster, rollback_guard};
use crate::limits::{
    GUARD_WAITING_INTERVAL, GUARD_WARNING_DELAY, MAINTENANCE_INTERVAL, TAKEOVER_CHECK_INTERVAL,
};
use crate::storage::history;
use crate::task::spawn_local;

/// The state machine, and its requests to the controller.
#[derive(Debug, Default)]
pub(super) struct RecoveryDriver {
    /// It is `None` on a node without peers, and during shutdown.
    machine: RefCell<Option<Recovery>>,
    sole_voters: OneAtATime,
    overruled: OneAtATime,
    damaged: OneAtATime,
}

/// The task of a request that the state machine repeats until it has taken effect.
#[derive(Debug, Default)]
struct OneAtATime(RefCell<Option<JoinHandle<()>>>);

impl OneAtATime {
    fn spawn(&self, request: impl Future<Output = ()> + 'static) {
        let mut task = self.0.borrow_mut();
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            *task = Some(spawn_local(request));
        }
    }
}

/// Keeps all replicas from voting. It must be called before the first peer message is handled.
pub(super) fn start(cluster: &Rc<Cluster>, directory: Uuid) {
    let found = history::read(cluster.config.data());
    let (stored, now) = (found.as_ref(), cluster.clock.now());
    if cluster.config.peer_listener().is_none() {
        return (cluster.partitions)
            .with_shard(|shard| raise_terms_if_restored(shard, stored, now));
    }

    let [.., high, low] = *cluster.incarnation.as_bytes();
    let start = NodeStart {
        node: cluster.broker,
        directory,
        incarnation: cluster.incarnation,
        stored,
        random: u16::from_be_bytes([high, low]).into(),
    };
    let machine = (cluster.partitions).with_shard(|shard| Recovery::start(shard, start, now.tick));
    cluster.recovery.machine.replace(Some(machine));
    rollback_guard::listen(cluster);
}

/// Starts the timers, once the node has a metadata log.
pub(super) fn start_timers(cluster: &Rc<Cluster>) {
    spawn_local(takeover_loop(Rc::clone(cluster)));
    spawn_local(tick_loop(Rc::clone(cluster)));
    spawn_local(review_loop(Rc::clone(cluster)));
}

async fn takeover_loop(cluster: Rc<Cluster>) {
    loop {
        let image_changed = cluster.image_changed();
        cluster.on_recovery_event(Event::TakeoverCheck);
        let _changed_or_due = timeout(TAKEOVER_CHECK_INTERVAL, image_changed).await;
    }
}

/// Also logs each change of what the replicas wait for.
async fn tick_loop(cluster: Rc<Cluster>) {
    let (warn_from, mut warned_of) = (Instant::now() + GUARD_WARNING_DELAY, None);
    while cluster.recovery.machine.borrow().is_some() {
        let image_changed = cluster.image_changed();
        let has_work = cluster.tick_recovery();

        let state = cluster.with_guard(|guard| {
            let nodes = guard.waiting()?.nodes.clone();
            // The advice changes when an awaited node starts.
            let are_running = cluster.awaited_absent().is_empty();
            Some((nodes, guard.cause(), are_running))
        });
        let state = state.flatten();
        if Instant::now() >= warn_from && state != warned_of {
            match cluster.describe_hold() {
                Some(hold) => tracing::warn!("{hold}"),
                None => tracing::info!("no replica of this node waits for another node any more"),
            }
            warned_of = state;
        }

        let pause = if has_work && Instant::now() < warn_from {
            GUARD_WAITING_INTERVAL
        } else {
            Duration::from_millis(STATUS_INTERVAL_MS)
        };
        let _changed_or_due = timeout(pause, image_changed).await;
    }
}

async fn review_loop(cluster: Rc<Cluster>) {
    let overruled = |it: &Recovery| cluster.partitions.with_shard(|shard| it.overruled(shard));
    while let Some(mut led) = cluster.with_recovery(overruled) {
        led.retain(|&partition| cluster.has_live_leader(partition));
        let view = cluster.view();
        cluster.on_recovery_event(Event::Review { view, led });
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

impl Cluster {
    /// Returns `None` on a node without peers, and during shutdown.
    pub(super) fn with_recovery<T>(&self, read: impl FnOnce(&Recovery) -> T) -> Option<T> {
        self.recovery.machine.borrow().as_ref().map(read)
    }

    /// As [`Self::with_recovery`], for its guard.
    pub(super) fn with_guard<T>(&self, read: impl FnOnce(&Guard) -> T) -> Option<T> {
        self.with_recovery(|recovery| read(recovery.guard()))
    }

    /// The replicas here that cannot vote yet.
    pub(super) fn waiting_replicas(&self) -> Option<Waiting> {
        self.with_guard(|guard| guard.waiting().cloned())?
    }

    /// See [`Recovery::empty_nodes`].
    pub(super) fn empty_nodes(&self) -> BTreeSet<BrokerId> {
        let nodes = self.with_recovery(|recovery| recovery.empty_nodes().clone());
        nodes.unwrap_or_default()
    }

    pub(super) fn view(&self) -> ClusterView {
        let voters = self.metadata_voters();
        let mut live = &voters | &*self.peer_ids.borrow();
        live.extend(self.waiting_replicas().unwrap_or_default().nodes);
        live.retain(|&node| self.is_live(node));
        live.insert(self.broker);
        ClusterView {
            controller: self.controller(),
            live,
            voters,
            has_candidate: self.reaches_candidate(),
        }
    }

    /// Stops the state machine at a clean shutdown. The returned future persists the shutdown; await
    /// it once the journal is idle.
    pub(crate) fn stop_guard(&self) -> impl Future<Output = ()> {
        let machine = self.recovery.machine.take();
        let bytes = machine.map(|machine| self.partitions.with_shard(|shard| machine.stop(shard)));
        async move {
            if let Some(bytes) = bytes {
                self.save_history(bytes).await;
            }
        }
    }

    /// Returns whether any replica could not vote yet.
    pub(super) fn tick_recovery(self: &Rc<Self>) -> bool {
        let has_work = (self.partitions).with_shard(|shard| !shard.restrained().is_empty());
        self.on_recovery_event(Event::Tick);
        if has_work {
            self.partitions.schedule_flush();
            self.partitions.reschedule_timer();
        }
        has_work
    }

    pub(super) fn on_recovery_event(self: &Rc<Self>, event: Event) {
        let actions = self.recovery.machine.borrow_mut().as_mut().map(|machine| {
            let (follower, now) = (self.follower.borrow(), self.clock.now());
            (self.partitions)
                .with_shard(|shard| machine.on_event(shard, Some(&follower), event, now))
        });
        for action in actions.unwrap_or_default() {
            self.perform(action);
        }
    }

    fn perform(self: &Rc<Self>, action: Action) {
        let (cluster, tasks) = (Rc::clone(self), &self.recovery);
        match action {
            Action::Save(bytes) => {
                spawn_local(async move {
                    let is_durable = cluster.save_history(bytes).await;
                    cluster.on_recovery_event(Event::Saved { is_durable });
                });
            }
            Action::RequestLogEnds(node, lists) => self.request_log_ends(node, lists),
            Action::SendStatuses => self.send_statuses(),
            Action::RequestSoleVoters(changes) => tasks
                .sole_voters
                .spawn(cluster.request_sole_voters(changes)),
            Action::ReplaceOverruled(replicas) => {
                tasks.overruled.spawn(cluster.replace_overruled(replicas));
            }
            Action::ReplaceDamaged(replicas) => {
                tasks.damaged.spawn(cluster.replace_damaged(replicas));
            }
            Action::ProbeVoters => drop(spawn_local(cluster.probe_voters())),
            Action::PollMetadataEnds => drop(spawn_local(cluster.poll_metadata_ends())),
            Action::Rejoin(cause) => self.rejoin(&cause),
            Action::RecoverQuorum { given_up, cause } => self.recover_quorum(&given_up, &cause),
            Action::Report(Notice::RolledBack(witness)) => tracing::warn!(
                "this node was restored from an old copy: node {witness} has seen a later state of \
                 it. Its replicas do not vote until they have caught up"
            ),
            Action::Report(Notice::TookOver(count)) => {
                tracing::warn!(
                    "{count} partitions continue with one replica, because the other is unavailable"
                );
                self.partitions.schedule_flush();
            }
            Action::Report(Notice::Stranded) => tracing::warn!("{}", self.describe_no_controller()),
            Action::Report(Notice::QuorumObstacle(obstacle)) => tracing::error!("{obstacle}"),
        }
    }

    async fn request_sole_voters(self: Rc<Self>, changes: SoleVotersWanted) {
        let partitions = changes.partitions.iter();
        let rejoined = partitions
            .filter(|change| change.replica == SoleVoter::NONE.0)
            .count();
        let request = ControllerCommand::SoleVoters(changes);
        match self.request_controller(request).await {
            Ok(_) if rejoined > 0 => tracing::info!("{rejoined} partitions have two voters again"),
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot change the voters of partitions with two replicas; retrying");
            }
        }
    }

    async fn replace_damaged(self: Rc<Self>, damaged: Damaged) {
        let request = ControllerCommand::Damaged(damaged);
        if let Err(error) = self.request_controller(request).await {
            tracing::warn!(%error, "failed to report damaged replicas to the controller; retrying");
        }
    }

    async fn replace_overruled(self: Rc<Self>, overruled: Damaged) {
        let count = overruled.replicas.len();
        let request = ControllerCommand::Damaged(overruled);
        match self.request_controller(request).await {
            Ok(_) => tracing::warn!(
                "this node was given up, and {count} partitions have continued without its last records. They are copied again; the old directories are quarantined"
            ),
            Err(error) => tracing::warn!(%error, "cannot replace diverged replicas; retrying"),
        }
    }
}
