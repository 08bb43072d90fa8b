//! Runs the shard's check of its producer states, and logs evictions and refusals.

use std::rc::Rc;
use std::time::Duration;

use thalweg_replica::ProducerTotals;
use tokio::time::sleep;

use super::Partitions;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn limit_producers_loop(partitions: Rc<Partitions>) {
    let (mut logged, mut log_from) = (ProducerTotals::default(), partitions.clock.tick());
    loop {
        let now = partitions.clock.tick();
        let pause = partitions.with_shard(|shard| shard.limit_producers(now));
        let totals = partitions.producer_totals();
        let idle = totals.evicted_idle - logged.evicted_idle;
        let oldest = totals.evicted_oldest - logged.evicted_oldest;
        let refused = totals.refused - logged.refused;
        if now >= log_from && idle + oldest + refused > 0 {
            let fullest = partitions.with_shard(|shard| {
                let (_, spec) = (shard.partitions()).find(|(id, _)| Some(*id) == totals.fullest)?;
                Some(format!("{}-{}", spec.topic_name, spec.partition))
            });
            tracing::warn!(
                "this node or a follower has too many producer ids, and {} has the most here. This \
                 node has evicted {idle} idle ones and {oldest} that did not fit at its start, and \
                 refused {refused} batches of new ones. Reuse producers, or give the nodes more memory",
                fullest.unwrap_or_default()
            );
            (logged, log_from) = (totals, now.after(LOG_INTERVAL));
        }
        sleep(pause).await;
    }
}

impl Partitions {
    pub(crate) fn producer_totals(&self) -> ProducerTotals {
        self.with_shard(|shard| shard.producer_totals())
    }
}
