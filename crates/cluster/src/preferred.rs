//! Preferred leader election: a leader transfers leadership to the preferred replica once that has
//! been in sync for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{Now, Tick, TopicPartition};
use thalweg_replica::Shard;

/// Locally led partitions whose preferred replica is another one, and since when it has been in
/// sync.
#[derive(Debug, Default)]
pub struct Preferred(BTreeMap<GroupId, Tick>);

impl Preferred {
    /// The partitions whose preferred replica has been in sync for `delay`.
    pub fn due<D: Disk>(
        &mut self,
        shard: &Shard<D>,
        image: &MetadataImage,
        now: Tick,
        delay: Duration,
    ) -> Vec<TopicPartition> {
        let eligible = led_by_non_preferred(shard, image);
        let before = std::mem::take(&mut self.0);
        let due = eligible.into_iter().filter(|&(_, group)| {
            let since = before.get(&group).copied().unwrap_or(now);
            self.0.insert(group, since);
            since.after(delay) <= now
        });
        due.map(|(partition, _)| partition).collect()
    }
}

/// Locally led partitions whose preferred replica is another one and is in sync.
fn led_by_non_preferred<D: Disk>(
    shard: &Shard<D>,
    image: &MetadataImage,
) -> Vec<(TopicPartition, GroupId)> {
    let led = shard.partitions().filter_map(|(group, spec)| {
        let partition = spec.topic_partition();
        let preferred = image.partition(partition)?.target_replicas().first()?;
        let is_other = preferred.id != spec.replica;
        let in_sync = shard.in_sync(group).filter(|_| is_other)?;
        in_sync
            .contains(&preferred.id)
            .then_some((partition, group))
    });
    led.collect()
}

/// Transfers those of the partitions that are led here to their preferred replicas, unless these
/// are on a node in maintenance.
pub fn transfer_leadership<D: Disk>(
    shard: &mut Shard<D>,
    image: &MetadataImage,
    partitions: &[TopicPartition],
    now: Now,
) {
    let maintained = image.node_in_maintenance();
    for &id in partitions {
        let wanted = image
            .partition(id)
            .and_then(|partition| partition.target_replicas().first());
        if let Some(preferred) = wanted
            && let Some((group, replica)) = shard.local_replica(id)
            && replica != preferred.id
            && maintained != Some(preferred.broker)
        {
            shard.transfer_leadership(group, Some(preferred.id), now);
        }
    }
}
