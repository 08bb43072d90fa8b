//! Controlled shutdown: leadership moves before clients notice that the node stops.

use std::rc::Rc;
use std::time::Duration;

use thalweg_replica::Shard;
use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::limits::{SHUTDOWN_CACHE_TIMEOUT, SHUTDOWN_TRANSFER_TIMEOUT};

impl Cluster {
    /// Transfers the leadership of all replicated partitions, within a time limit. Returns when it
    /// began, if there was any to transfer.
    pub(crate) async fn transfer_leadership(self: &Rc<Self>) -> Option<Instant> {
        self.await_cached_syncs().await;
        let now = self.clock.now();
        let led = self.partitions.with_shard(|shard| {
            let all = shard.partitions();
            let led = all.filter(|(group, _)| shard.leader_epoch(*group).is_some());
            led.map(|(_, spec)| spec.topic_partition()).collect()
        });

        let started = Instant::now();
        let is_transferring = self
            .partitions
            .with_shard(|shard| shard.transfer_all_leaderships(now))
            > 0;
        if is_transferring {
            self.partitions.flush();
            let deadline = Instant::now() + SHUTDOWN_TRANSFER_TIMEOUT;
            while self
                .partitions
                .with_shard(|shard| shard.leader_transfer_count())
                > 0
                && Instant::now() < deadline
            {
                sleep(Duration::from_millis(2)).await;
            }
            // Wait for the new leaders, so that rejected clients can be redirected to them.
            self.await_elections(led).await;
        }

        is_transferring.then_some(started)
    }

    /// Ends write caching and waits for its syncs, because a transfer needs committed entries.
    async fn await_cached_syncs(&self) {
        self.partitions.with_shard(Shard::stop_caching);
        let deadline = Instant::now() + SHUTDOWN_CACHE_TIMEOUT;
        while self
            .partitions
            .with_shard(|shard| shard.has_unsynced_cache())
            && Instant::now() < deadline
        {
            sleep(Duration::from_millis(2)).await;
        }
    }
}
