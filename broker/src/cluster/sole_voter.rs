//! Keeps partitions with two replicas available when one fails, by [`thalweg_cluster::sole_voter`].

use std::rc::Rc;

use thalweg_cluster::message::Ask;
use thalweg_cluster::sole_voter;
use tokio::time::timeout;

use super::Cluster;
use crate::limits::TAKEOVER_CHECK_INTERVAL;

/// Runs as long as the node does.
pub(super) async fn keep_taking_over(cluster: Rc<Cluster>) {
    loop {
        let image_changed = cluster.image_changed();
        let now = cluster.clock.now();
        let takeovers = cluster
            .partitions
            .with_shard(|shard| sole_voter::act(shard, &cluster.follower.borrow(), now));
        if takeovers.started > 0 {
            tracing::warn!(
                "{} partitions continue with one replica, because the other is unavailable",
                takeovers.started
            );
            cluster.partitions.schedule_flush();
        }
        if let Some(wanted) = takeovers.wanted
            && let Err(error) = cluster.ask_controller(Ask::SoleVoters(wanted)).await
        {
            tracing::warn!(%error, "partitions with one of two replicas down have no leader; retrying");
        }
        let _changed_or_due = timeout(TAKEOVER_CHECK_INTERVAL, image_changed).await;
    }
}
