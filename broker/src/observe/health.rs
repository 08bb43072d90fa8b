//! Whether the node serves: what `/readyz` tells.

use tokio::time::{Instant, timeout_at};

use crate::limits::READY_PATIENCE;
use crate::node::Node;

/// How far the node is in its life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It looks for its cluster, or reads what it has.
    #[default]
    Starting,
    /// Clients may come.
    Serving,
    /// It was told to stop.
    Stopping,
}

impl Node {
    /// What keeps the node from serving its partitions; none if it does. A partition that gets a leader in a moment, as a new
    /// one does, is no reason.
    pub(super) async fn why_not_ready(&self) -> Option<String> {
        match self.phase.get() {
            Phase::Starting => return Some("starting".to_owned()),
            Phase::Stopping => return Some("stopping".to_owned()),
            Phase::Serving => {}
        }
        let deadline = Instant::now() + READY_PATIENCE;
        loop {
            let changed = self.cluster.leaders_changed();
            let (without, all) = self.partitions_without_leader();
            let reason = if without > 0 {
                format!("{without} of {all} partitions have no leader")
            } else if self.is_missing_from_quorum() {
                "this voter of the metadata quorum is not in sync".to_owned()
            } else {
                return None;
            };
            if timeout_at(deadline, changed).await.is_err() {
                return Some(reason);
            }
        }
    }

    /// Partitions with a replica here that nobody leads who can be reached, and all that have one.
    fn partitions_without_leader(&self) -> (usize, usize) {
        let mut all = 0;
        let led_elsewhere: Vec<_> = self.with_shard(|shard| {
            let shard = &*shard;
            let partitions = shard.partitions().inspect(|_| all += 1);
            let others = partitions.filter(|(group, _)| !shard.is_serving(*group));
            others.map(|(_, spec)| spec.topic_partition()).collect()
        });
        let without = led_elsewhere.into_iter().filter(|&of| !self.is_led(of));
        (without.count(), all)
    }
}
