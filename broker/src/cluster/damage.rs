//! Has the replicas replaced that were damaged when the node started, by [`thalweg_cluster::damage`].

use std::rc::Rc;

use thalweg_cluster::damage;
use thalweg_cluster::message::Ask;
use tokio::time::sleep;

use super::Cluster;
use crate::limits::UPKEEP_EVERY;

/// Ends when the controller has replaced all of them.
pub(super) async fn replace_damaged(cluster: Rc<Cluster>) {
    let report = || {
        let follower = cluster.follower.borrow();
        cluster
            .partitions
            .with_shard(|shard| damage::report(shard, &follower))
    };
    let mut is_any = false;
    while let Some(damaged) = report() {
        if std::mem::replace(&mut is_any, true) {
            sleep(UPKEEP_EVERY).await;
        }
        if let Err(error) = cluster.ask_controller(Ask::Damaged(damaged)).await {
            tracing::warn!(%error, "failed to report damaged replicas to the controller; retrying");
        }
    }
    if cluster
        .partitions
        .with_shard(|shard| shard.has_pending_removals())
    {
        cluster.partitions.schedule_cleanup();
    }
}
