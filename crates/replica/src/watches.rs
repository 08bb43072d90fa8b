//! Tells readers which of their idle partitions have changed, so that they need not read the others.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_log::GroupId;

/// Identifies the idle partitions of one reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchId(u64);

/// The watches of a shard. A partition leaves a watch with its first change, so a reader that has
/// gone away costs later appends nothing.
#[derive(Debug, Default)]
pub struct Watches {
    last_id: u64,
    by_group: BTreeSet<(GroupId, WatchId)>,
    changed: BTreeMap<WatchId, Vec<GroupId>>,
}

impl Watches {
    /// Returns the id of an empty watch.
    pub fn create(&mut self) -> WatchId {
        self.last_id += 1;
        WatchId(self.last_id)
    }

    /// Watches a partition until it changes.
    pub fn add(&mut self, watch: WatchId, group: GroupId) {
        self.by_group.insert((group, watch));
    }

    /// Stops watching a partition.
    pub fn remove(&mut self, watch: WatchId, group: GroupId) {
        self.by_group.remove(&(group, watch));
    }

    /// Returns the partitions that have changed since the last call.
    pub fn take_changed(&mut self, watch: WatchId) -> Vec<GroupId> {
        self.changed.remove(&watch).unwrap_or_default()
    }

    /// Notes a change in the next watch that has this partition, and returns that watch.
    pub(crate) fn notify_next(&mut self, group: GroupId) -> Option<WatchId> {
        let all = (group, WatchId(0))..=(group, WatchId(u64::MAX));
        let &(_, watch) = self.by_group.range(all).next()?;
        self.remove(watch, group);
        self.changed.entry(watch).or_default().push(group);
        Some(watch)
    }
}
