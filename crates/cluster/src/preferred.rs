//! Leaders that hand over to the replica that is preferred, when that one has been in sync for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{Now, Tick, TopicPartition};
use thalweg_replica::Shard;

/// Partitions that are led here while their preferred leaders are in sync, and since when that is so.
#[derive(Debug, Default)]
pub struct Preferred(BTreeMap<GroupId, Tick>);

impl Preferred {
    /// The partitions that could have been handed over for so long.
    pub fn due<D: Disk>(
        &mut self,
        shard: &Shard<D>,
        image: &MetadataImage,
        now: Tick,
        patience: Duration,
    ) -> Vec<TopicPartition> {
        let able = led_for_others(shard, image);
        self.0
            .retain(|group, _| able.iter().any(|(_, known)| known == group));
        let due = able.into_iter().filter(|&(_, group)| {
            let since = *self.0.entry(group).or_insert(now);
            since.after(patience) <= now
        });
        due.map(|(partition, _)| partition).collect()
    }
}

/// Partitions that are led here while their preferred leaders are in sync.
fn led_for_others<D: Disk>(
    shard: &Shard<D>,
    image: &MetadataImage,
) -> Vec<(TopicPartition, GroupId)> {
    let led = shard.partitions().filter_map(|(group, spec)| {
        let partition = spec.topic_partition();
        let preferred = image.partition(partition)?.wanted().first()?;
        let is_other = preferred.id != spec.replica;
        let in_sync = shard.in_sync(group).filter(|_| is_other)?;
        in_sync
            .contains(&preferred.id)
            .then_some((partition, group))
    });
    led.collect()
}

/// Hands over what is led here of these partitions.
pub fn hand_over<D: Disk>(
    shard: &mut Shard<D>,
    image: &MetadataImage,
    partitions: &[TopicPartition],
    now: Now,
) {
    for &of in partitions {
        let wanted = image
            .partition(of)
            .and_then(|partition| partition.wanted().first());
        if let Some(preferred) = wanted
            && let Some((group, replica)) = shard.held(of)
            && replica != preferred.id
        {
            shard.hand_over(group, Some(preferred.id), now);
        }
    }
}
