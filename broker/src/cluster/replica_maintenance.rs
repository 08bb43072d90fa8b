//! When the brokers change, the controller replaces replicas on lost disks and raises the
//! replication factor of topics that were created with too few brokers.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_cluster::upkeep::Brokers;
use thalweg_metadata::controller::MaintenanceCounts;
use thalweg_model::BrokerId;
use tokio::time::sleep;

use super::Cluster;
use crate::limits::MAINTENANCE_INTERVAL;

/// Maintains the replicas after each change of the brokers, while this node is the controller.
pub(super) async fn maintenance_loop(cluster: Rc<Cluster>) {
    let mut last_handled = None;
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let current = cluster.current_brokers();
        if let Some(brokers) = &current
            && current != last_handled
            && cluster.maintain_replicas(brokers.live()).await
        {
            last_handled = current;
        }
    }
}

impl Cluster {
    fn current_brokers(&self) -> Option<Brokers> {
        let group = self.metadata_group()?;
        let image = self.image();
        let brokers = image.brokers().map(|broker| broker.id);
        let live = brokers.filter(|&broker| self.is_live(broker)).collect();
        self.partitions
            .with_shard(|shard| Brokers::seen(shard, group, &image, live))
    }

    /// Returns false if it has to be retried.
    async fn maintain_replicas(self: &Rc<Self>, live: &BTreeSet<BrokerId>) -> bool {
        let command = self.command(|controller| controller.maintain_replicas(live));
        match command.await {
            Ok(MaintenanceCounts {
                replaced,
                lost,
                raised,
            }) => {
                if replaced > 0 {
                    tracing::info!(
                        "replacing the replicas of {replaced} partitions that were on a lost disk"
                    );
                }
                if raised > 0 {
                    tracing::info!(
                        "raising the replication factor of {raised} partitions, now that enough brokers are registered"
                    );
                }
                if lost > 0 {
                    tracing::warn!(
                        "{lost} partitions had all their replicas on lost disks; they stay offline until `thalweg cluster elect --unclean` starts them with what can be salvaged, or empty"
                    );
                }
                true
            }
            Err(error) => {
                tracing::warn!(%error, "failed to replace the replicas on lost disks; retrying");
                false
            }
        }
    }
}
