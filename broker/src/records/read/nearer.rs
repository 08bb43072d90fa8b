//! Which replica a client is sent to that says where it is (KIP-392).

use thalweg_log::GroupId;
use thalweg_model::{BrokerId, Offset, TopicPartition};

use super::Reader;

impl Reader {
    /// Another broker in a client's rack that can serve a partition from this offset on, if the one that leads it here is in another
    /// rack: of several the one that has most.
    pub(super) fn nearer_replica(
        &self,
        (partition, group): (TopicPartition, GroupId),
        rack: &str,
        from: Offset,
    ) -> Option<BrokerId> {
        if !self.config.prefers_near_replicas() || self.config.rack() == Some(rack) {
            return None;
        }
        let image = self.cluster.image();
        let replicas = image.partition(partition)?.replicas.iter();
        let is_near = |broker: BrokerId| {
            let known = image.broker(broker);
            known.is_some_and(|known| known.rack.as_deref() == Some(rack))
                && self.cluster.is_live(broker)
        };
        let mut near = replicas.filter(|of| is_near(of.broker)).peekable();
        near.peek()?;
        let now = self.clock.tick();
        let in_sync = self.partitions.in_sync(group)?;
        let progress = self.partitions.progress(group, now)?;
        let able = near.filter_map(|replica| {
            let known = progress.iter().find(|of| of.replica == replica.id)?;
            let end = known.log_end.filter(|end| *end >= from)?;
            in_sync
                .contains(&replica.id)
                .then_some((end, replica.broker))
        });
        able.max().map(|(_, broker)| broker)
    }
}
