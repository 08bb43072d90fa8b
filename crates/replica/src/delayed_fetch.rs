//! Fetches that wait for bytes or for their deadline.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_log::GroupId;
use thalweg_model::Tick;

use crate::Isolation;
use crate::limits::WAITER_GROUPS_INLINE_MAX;
use crate::watches::{WatchId, Watches};

/// Identifies a waiting fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaiterId(pub u64);

#[derive(Debug)]
struct Waiter {
    groups: Vec<GroupId>,
    bytes_needed: usize,
    isolation: Isolation,
    deadline: Tick,
    watch: Option<WatchId>,
}

/// Data that has become readable in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NewData {
    /// Bytes that were committed.
    pub(crate) bytes: usize,
    /// The effect on `read_committed` fetches.
    pub(crate) stable: StableChange,
}

/// How the last stable offset moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StableChange {
    /// Not at all: a transaction is open.
    Unchanged,
    /// With the high watermark, by the same bytes.
    WithHighWatermark,
    /// Past a transaction that ended. The bytes that this exposes are not counted.
    Uncounted,
}

/// All waiting fetches of a shard.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    next_id: u64,
    waiters: BTreeMap<WaiterId, Waiter>,
    by_group: BTreeSet<(GroupId, WaiterId)>,
    by_deadline: BTreeSet<(Tick, WaiterId)>,
    /// Large fetches that have ended and are still in `by_group`. One record can wake hundreds of
    /// them, so each later wait or tick removes one.
    ended: Vec<(WaiterId, Vec<GroupId>)>,
    pub(crate) watches: Watches,
    by_watch: BTreeMap<WatchId, WaiterId>,
}

impl Waiters {
    pub(crate) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(crate) fn add(
        &mut self,
        groups: Vec<GroupId>,
        bytes_needed: usize,
        isolation: Isolation,
        deadline: Tick,
    ) -> WaiterId {
        self.unindex_ended();
        self.next_id += 1;
        let id = WaiterId(self.next_id);
        self.by_group
            .extend(groups.iter().map(|&group| (group, id)));
        self.by_deadline.insert((deadline, id));
        self.waiters.insert(
            id,
            Waiter {
                groups,
                bytes_needed,
                isolation,
                deadline,
                watch: None,
            },
        );
        id
    }

    /// Makes a fetch wait for the partitions of a watch too.
    pub(crate) fn attach(&mut self, id: WaiterId, watch: WatchId) {
        if let Some(waiter) = self.waiters.get_mut(&id) {
            waiter.watch = Some(watch);
            self.by_watch.insert(watch, id);
        }
    }

    /// Moves a partition that has changed from its watches to the fetches that wait on those.
    fn notify_watches(&mut self, group: GroupId) {
        while let Some(watch) = self.watches.notify_next(group) {
            if let Some(&id) = self.by_watch.get(&watch) {
                let waiter = self.waiters.get_mut(&id).expect("an indexed waiter exists");
                waiter.groups.push(group);
                self.by_group.insert((group, id));
            }
        }
    }

    /// Forgets a waiter whose connection is gone or that was woken.
    pub(crate) fn remove(&mut self, id: WaiterId) {
        let Some(waiter) = self.waiters.remove(&id) else {
            return;
        };
        self.by_deadline.remove(&(waiter.deadline, id));
        if let Some(watch) = waiter.watch {
            self.by_watch.remove(&watch);
        }
        let is_small = waiter.groups.len() <= WAITER_GROUPS_INLINE_MAX;
        self.ended.push((id, waiter.groups));
        if is_small {
            self.unindex_ended();
        }
    }

    fn unindex_ended(&mut self) {
        if let Some((id, groups)) = self.ended.pop() {
            for group in groups {
                self.by_group.remove(&(group, id));
            }
        }
    }

    /// Removes and returns the waiters on `group` that now have, or may have, enough bytes.
    pub(crate) fn on_new_data(&mut self, group: GroupId, data: NewData) -> Vec<WaiterId> {
        self.notify_watches(group);
        let mut woken = Vec::new();
        for id in self.of_group(group) {
            let waiter = self.waiters.get_mut(&id).expect("an indexed waiter exists");
            let bytes = match (waiter.isolation, data.stable) {
                (Isolation::Uncommitted, _)
                | (Isolation::Committed, StableChange::WithHighWatermark) => data.bytes,
                (Isolation::Committed, StableChange::Unchanged) => 0,
                (Isolation::Committed, StableChange::Uncounted) => usize::MAX,
            };
            waiter.bytes_needed = waiter.bytes_needed.saturating_sub(bytes);
            if waiter.bytes_needed == 0 {
                woken.push(id);
            }
        }
        self.remove_all(&woken);
        woken
    }

    /// Removes and returns all waiters on `group`, after a change such as a new leader or log
    /// start.
    pub(crate) fn on_change(&mut self, group: GroupId) -> Vec<WaiterId> {
        self.notify_watches(group);
        let woken = self.of_group(group);
        self.remove_all(&woken);
        woken
    }

    /// Removes and returns the expired waiters.
    pub(crate) fn on_tick(&mut self, now: Tick) -> Vec<WaiterId> {
        self.unindex_ended();
        let due = self
            .by_deadline
            .iter()
            .take_while(|(deadline, _)| *deadline <= now);
        let woken: Vec<_> = due.map(|&(_, id)| id).collect();
        self.remove_all(&woken);
        woken
    }

    pub(crate) fn next_deadline(&self) -> Option<Tick> {
        self.by_deadline.first().map(|&(deadline, _)| deadline)
    }

    fn of_group(&self, group: GroupId) -> Vec<WaiterId> {
        let all = (group, WaiterId(0))..=(group, WaiterId(u64::MAX));
        let ids = self.by_group.range(all).map(|&(_, id)| id);
        ids.filter(|id| self.ended.is_empty() || self.waiters.contains_key(id))
            .collect()
    }

    fn remove_all(&mut self, ids: &[WaiterId]) {
        for &id in ids {
            self.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: GroupId = GroupId(1);
    const B: GroupId = GroupId(2);

    fn bytes(bytes: usize) -> NewData {
        NewData {
            bytes,
            stable: StableChange::WithHighWatermark,
        }
    }

    #[test]
    fn a_fetch_wakes_when_its_partitions_together_have_enough() {
        let mut waiters = Waiters::default();
        let fetch = waiters.add(vec![A, B], 100, Isolation::Committed, Tick(1_000));
        assert!(waiters.on_new_data(A, bytes(60)).is_empty());
        assert_eq!(waiters.on_new_data(B, bytes(40)), [fetch]);
        assert_eq!(waiters.on_new_data(A, bytes(1_000)), []);
        assert_eq!(waiters.next_deadline(), None);
    }

    #[test]
    fn a_watch_reports_each_partition_once_and_its_fetch_counts_all_bytes() {
        let mut waiters = Waiters::default();
        let [watch, abandoned] = [(); 2].map(|()| waiters.watches.create());
        for group in [A, B] {
            waiters.watches.add(watch, group);
            waiters.watches.add(abandoned, group);
        }
        waiters.watches.remove(abandoned, B);
        let fetch = waiters.add(Vec::new(), 100, Isolation::Committed, Tick(1_000));
        waiters.attach(fetch, watch);

        assert_eq!(waiters.on_new_data(A, bytes(60)), []);
        assert_eq!(waiters.on_new_data(A, bytes(40)), [fetch]);
        assert_eq!(waiters.on_change(B), []);
        assert_eq!(waiters.watches.take_changed(watch), [A, B]);
        assert_eq!(waiters.watches.take_changed(watch), []);
        assert_eq!(waiters.watches.take_changed(abandoned), [A]);
        assert!(waiters.by_group.is_empty() && waiters.by_watch.is_empty());
    }

    #[test]
    fn large_fetches_wake_once_and_leave_the_index_later() {
        let mut waiters = Waiters::default();
        let groups = Vec::from_iter((0..=WAITER_GROUPS_INLINE_MAX as u64).map(GroupId));
        let fetches =
            [(); 2].map(|()| waiters.add(groups.clone(), 1, Isolation::Committed, Tick(9)));
        assert_eq!(waiters.on_new_data(A, bytes(1)), fetches);
        assert_eq!(waiters.on_new_data(B, bytes(1)), []);
        for left in [groups.len(), 0] {
            assert_eq!(waiters.on_tick(Tick(10)), []);
            assert_eq!(waiters.by_group.len(), left);
        }
    }

    #[test]
    fn waiters_expire_in_order_and_a_change_wakes_all() {
        let mut waiters = Waiters::default();
        let late = waiters.add(vec![A], 1, Isolation::Uncommitted, Tick(20));
        let early = waiters.add(vec![A], 1, Isolation::Uncommitted, Tick(10));
        assert_eq!(waiters.next_deadline(), Some(Tick(10)));
        assert_eq!(waiters.on_tick(Tick(9)), []);
        assert_eq!(waiters.on_tick(Tick(10)), [early]);
        assert_eq!(waiters.on_change(B), []);
        assert_eq!(waiters.on_change(A), [late]);
        assert_eq!(waiters.len(), 0);
    }
}
