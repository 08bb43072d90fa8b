//! Controlled shutdown: leadership moves before clients notice that the node stops.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::limits::FAREWELL_TIME_MAX;

impl Cluster {
    /// Transfers the leadership of all replicated partitions, within a time limit. Returns when it began, if there was any to transfer.
    pub(crate) async fn transfer_leadership(&self) -> Option<Instant> {
        let now = self.clock.now();
        let led = self.partitions.with_shard(|shard| {
            let all = shard.partitions();
            let led = all.filter(|(group, _)| shard.leader_epoch(*group).is_some());
            led.map(|(_, spec)| spec.topic_partition()).collect()
        });
        let begun = Instant::now();
        let others_lead = self.partitions.with_shard(|shard| shard.hand_over_all(now)) > 0;
        if others_lead {
            self.partitions.flush();
            let until = Instant::now() + FAREWELL_TIME_MAX;
            while self.partitions.with_shard(|shard| shard.handing_over()) > 0
                && Instant::now() < until
            {
                sleep(Duration::from_millis(2)).await;
            }
            // Clients that are refused now are told who leads instead.
            self.await_elections(led).await;
        }
        others_lead.then_some(begun)
    }
}
