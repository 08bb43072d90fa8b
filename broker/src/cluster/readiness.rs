//! The readiness check behind `/readyz`.

use thalweg_cluster::node_recovery::stored_partitions;
use thalweg_replica::DiskProblem;
use tokio::time::{Instant, timeout_at};

use super::Cluster;
use super::problems::ProblemKind;
use crate::lifecycle::Phase;
use crate::limits::READINESS_TIMEOUT;

impl Cluster {
    /// Fails with the reason if this node is not ready. Otherwise returns its problems, which
    /// taking it out of service would not fix. With `accepts_full_disk`, a full disk is only such a
    /// problem: the node still serves consumers, and the requests that free space.
    pub(crate) async fn readiness(&self, accepts_full_disk: bool) -> Result<Vec<String>, String> {
        match self.unready_reason(accepts_full_disk).await {
            Some(reason) => Err(reason),
            None => Ok(self
                .problems()
                .into_iter()
                // The errors of handshakes can name principals, and this page is public.
                .filter(|problem| problem.kind != ProblemKind::BrokenLink.name())
                .map(|problem| problem.message)
                .collect()),
        }
    }

    /// Why this node is not ready, if it is not. A leaderless partition counts only while the node
    /// is cut off from the metadata quorum; otherwise the cause is on other nodes.
    async fn unready_reason(&self, accepts_full_disk: bool) -> Option<String> {
        match self.lifecycle.phase() {
            Phase::Starting => return Some("starting".to_owned()),
            Phase::Waiting => {
                let advice = || "waiting for other nodes: see `thalweg cluster health`".to_owned();
                return Some(self.describe_hold().unwrap_or_else(advice));
            }
            Phase::Stopping => return Some("stopping".to_owned()),
            Phase::Serving => {}
        }

        match self.partitions.with_shard(|shard| shard.disk_problem()) {
            Some(DiskProblem::Full) if accepts_full_disk => return None,
            Some(disk_fault) => return Some(format!("this node cannot write: {disk_fault}")),
            None => {}
        }
        if self.saturation.is_lasting() {
            return Some("this node cannot accept connections".to_owned());
        }

        let deadline = Instant::now() + READINESS_TIMEOUT;
        loop {
            let changed = self.leaders_changed();
            let (leaderless, total) = self.partitions_without_leader();
            let reason = if leaderless > 0 && !self.reaches_quorum() {
                format!("{leaderless} of {total} partitions have no leader")
            } else if let Some(hold) = self.describe_hold() {
                hold
            } else if self.is_missing_from_quorum() {
                "this voter of the metadata quorum is not in sync".to_owned()
            } else if let behind @ 1.. = self.replicas_behind_since_start() {
                return Some(format!("{behind} replicas of this node are catching up"));
            } else {
                return None;
            };
            if timeout_at(deadline, changed).await.is_err() {
                return Some(reason);
            }
        }
    }

    /// Counts this node's replicas that a live leader does not have in sync, until there have once
    /// been none. Until then, stopping another node could stop writes. Partitions without a leader
    /// do not count, so nodes that start together do not wait for each other. Nor do replicas that a
    /// reassignment is adding, which can take hours.
    fn replicas_behind_since_start(&self) -> usize {
        if self.has_caught_up.get() {
            return 0;
        }
        let (image, own) = (self.image(), self.broker);
        let assigned = stored_partitions(&image)
            .filter(|(_, it)| it.settled_replicas().iter().any(|it| it.broker == own));
        let leaders = assigned.filter_map(|(id, _)| self.leadership(id));
        let behind = leaders
            .filter(|it| self.is_live(it.broker) && !it.in_sync.contains(&own))
            .count();
        self.has_caught_up.set(behind == 0);
        behind
    }

    /// Counts the local partitions without a reachable leader, and all local partitions.
    fn partitions_without_leader(&self) -> (usize, usize) {
        let mut total = 0;
        let not_led_locally: Vec<_> = self.partitions.with_shard(|shard| {
            let shard = &*shard;
            let partitions = shard.partitions().inspect(|_| total += 1);
            let others = partitions.filter(|(group, _)| !shard.is_serving(*group));
            others.map(|(_, spec)| spec.topic_partition()).collect()
        });
        let leaderless = not_led_locally
            .into_iter()
            .filter(|&partition| !self.has_live_leader(partition));
        (leaderless.count(), total)
    }
}
