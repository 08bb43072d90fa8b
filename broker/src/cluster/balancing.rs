//! Runs the balancer while this node is the controller, and throttles its moves on every node.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_cluster::balancer::{Balancer, MoveThrottle, Status, Step, Survey, UsageRequest, View};
use thalweg_metadata::config::{BalancerSettings, ConfigLayers};
use thalweg_metadata::controller::BalancerChanges;
use thalweg_model::LeaderEpoch;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::limits::{BALANCER_STEP_PAUSE, MAINTENANCE_INTERVAL};
use crate::task::spawn_local;

#[derive(Debug, Default)]
pub(super) struct Balancing {
    /// The balancer, with the controller epoch that it belongs to.
    current: RefCell<Option<(LeaderEpoch, Balancer)>>,
    /// Held during a survey, so that clients' requests use one thread and one copy of the reports.
    survey_lock: Arc<Mutex<()>>,
}

pub(super) fn start(cluster: &Rc<Cluster>) {
    super::usage::listen(cluster);
    spawn_local(balancer_loop(Rc::clone(cluster)));
    if cluster.config.peer_listener().is_some() {
        spawn_local(progress_loop(Rc::clone(cluster)));
        spawn_local(throttle_loop(Rc::clone(cluster)));
        spawn_local(super::maintenance::hand_over_loop(Rc::clone(cluster)));
    }
}

async fn balancer_loop(cluster: Rc<Cluster>) {
    let mut reported_stalls = Vec::new();
    loop {
        let changed = cluster.image_changed();
        let Step {
            changes,
            moved,
            survey,
        } = cluster.with_balancer(Balancer::step).unwrap_or_default();

        cluster.elect_preferred(&moved, Duration::ZERO).await;
        if !changes.is_empty() {
            cluster.commit_balancer_changes(&changes).await;
        }

        if let Some(survey) = survey {
            cluster.plan(survey, &mut reported_stalls).await;
        } else {
            sleep(BALANCER_STEP_PAUSE).await;
            let _changed_or_due = timeout(MAINTENANCE_INTERVAL, changed).await;
        }
    }
}

async fn progress_loop(cluster: Rc<Cluster>) {
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let live =
            cluster.with_balancer(|balancer, view| balancer.is_moving().then(|| view.live.clone()));
        if let Some(live) = live.flatten() {
            let request = UsageRequest {
                from: 0,
                only_moving: true,
            };
            let reports = cluster.collect_usage(&live, request).await;
            cluster.with_balancer(|balancer, view| balancer.on_progress(&reports, view.now));
        }
    }
}

async fn throttle_loop(cluster: Rc<Cluster>) {
    let mut throttle = MoveThrottle::default();
    loop {
        let changed = cluster.image_changed();
        let (image, now) = (cluster.image(), cluster.clock.tick());
        let rate = cluster.balancer_settings().bytes_per_second;
        cluster
            .partitions
            .with_shard(|shard| throttle.update(shard, &image, rate, now));
        drop(image);
        let _changed_or_due = timeout(MAINTENANCE_INTERVAL, changed).await;
    }
}

impl Cluster {
    pub(crate) fn balancer_settings(&self) -> BalancerSettings {
        ConfigLayers::new(&self.image(), self.broker, &self.static_configs).balancer_settings()
    }

    /// Returns `None` unless this node is the controller.
    pub(crate) fn with_balancer<T>(
        &self,
        act: impl FnOnce(&mut Balancer, &View<'_>) -> T,
    ) -> Option<T> {
        let group = self.metadata_group()?;
        let epoch = self
            .partitions
            .with_shard(|shard| shard.leader_epoch(group));
        let mut current = self.balancing.current.borrow_mut();
        current.take_if(|(known, _)| Some(*known) != epoch);
        let (epoch, now) = (epoch?, self.clock.tick());
        let (_, balancer) = current.get_or_insert_with(|| (epoch, Balancer::new(now)));

        let image = self.image();
        let nodes = image.nodes().map(|node| node.id);
        let view = View {
            image: &image,
            settings: self.balancer_settings(),
            live: nodes.filter(|&node| self.is_live(node)).collect(),
            has_leader: &|partition| self.has_live_leader(partition),
            now,
        };
        Some(act(balancer, &view))
    }

    /// The balancer's progress, if this node is the controller.
    pub(crate) fn balancer_status(&self) -> Option<Status> {
        self.with_balancer(|balancer, view| balancer.status(view))
    }

    /// Collects the reports of a survey, and evaluates it on another thread.
    pub(crate) async fn evaluate<T: Send + 'static>(
        self: &Rc<Self>,
        mut survey: Survey,
        evaluate: impl FnOnce(&Survey) -> T + Send + 'static,
    ) -> Option<T> {
        let guard = Arc::clone(&self.balancing.survey_lock).lock_owned().await;
        survey.reports = self
            .collect_usage(&survey.live, UsageRequest::default())
            .await;
        let evaluated = spawn_blocking(move || {
            let _guard = guard;
            evaluate(&survey)
        });
        evaluated.await.ok()
    }

    async fn commit_balancer_changes(self: &Rc<Self>, changes: &BalancerChanges) {
        let before = self.image();
        if let Err(error) = self.command(|controller| controller.balance(changes)).await {
            tracing::warn!(%error, "cannot start the balancer's moves; it will plan them again");
            return;
        }
        self.with_balancer(|balancer, view| {
            let moves = changes.moves.iter();
            for line in moves.filter_map(|started| balancer.describe_move(&before, view, started)) {
                tracing::info!("balancer: {line}");
            }
        });
    }

    async fn plan(self: &Rc<Self>, survey: Survey, reported_stalls: &mut Vec<String>) {
        let Some(proposal) = self.evaluate(survey, Survey::propose).await else {
            return sleep(MAINTENANCE_INTERVAL).await;
        };

        for stall in proposal
            .stalls
            .iter()
            .filter(|stall| !reported_stalls.contains(stall))
        {
            tracing::info!("balancer: {stall}");
        }
        reported_stalls.clone_from(&proposal.stalls);

        self.with_balancer(|balancer, view| {
            let first = proposal.moves.first().filter(|_| !balancer.is_moving());
            if let Some(first) = first.and_then(|planned| planned.status(view.image)) {
                tracing::info!(
                    bytes = proposal.bytes,
                    first_reason = first.reason,
                    "balancer: reassigning {} partitions",
                    proposal.moves.len()
                );
            }
            balancer.adopt(proposal, view.now);
        });
    }
}
