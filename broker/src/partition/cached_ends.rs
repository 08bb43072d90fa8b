//! Lets a `read_committed` request see the records that write caching acknowledged before it came.
//! Such a reader gets only synced records, so the request waits for their sync.

use thalweg_log::GroupId;
use thalweg_model::Offset;
use thalweg_replica::Acks;
use tokio::time::timeout;

use super::Partitions;
use crate::limits::CACHED_SYNC_TIMEOUT;

impl Partitions {
    /// Whether any partition here has write caching.
    pub(crate) fn has_caching(&self) -> bool {
        self.with_shard(|shard| !shard.caching_groups().is_empty())
    }

    /// The end of a partition's acknowledged records, if a reader of committed records lacks some
    /// only because they are not synced yet.
    pub(crate) fn unsynced_end(&self, group: GroupId) -> Option<Offset> {
        let synced = self.synced_marks(group).ok()?;
        let end = self.marks(group, None).ok()?.high_watermark;
        let is_held_back = synced.last_stable < synced.high_watermark;
        (!is_held_back && synced.high_watermark < end).then_some(end)
    }

    /// Waits until these ends are synced or their leaders change. Returns the partitions whose disks
    /// have not done that in time.
    pub(crate) async fn await_synced(&self, mut ends: Vec<(GroupId, Offset)>) -> Vec<GroupId> {
        if !ends.is_empty() {
            let synced = self.confirm(&ends, Acks::Leader).outcomes();
            let _checked_below = timeout(CACHED_SYNC_TIMEOUT, synced).await;
        }
        ends.retain(|&(group, end)| {
            self.synced_marks(group)
                .is_ok_and(|it| it.high_watermark < end)
        });
        ends.into_iter().map(|(group, _)| group).collect()
    }
}
