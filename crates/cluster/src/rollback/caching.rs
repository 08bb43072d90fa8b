//! A node that has lost its write cache waits for the nodes with which it has used it (ADR 0074).
//!
//! Its history names the replicas that may have unsynced acknowledged entries, and the nodes that
//! may have acknowledged them too. A name is durable there before the shard may use it, and is
//! removed only when everything that was cached under it is durable.

use std::collections::BTreeSet;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, Tick};
use thalweg_replica::{CacheScope, Shard};

use super::survey::Survey;
use super::{CONTACT_MS, Guard};

/// The stored form of a [`CacheScope`]. Both lists are sorted.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredScope {
    #[prost(uint64, repeated, tag = "1")]
    groups: Vec<u64>,
    #[prost(int32, repeated, tag = "2")]
    nodes: Vec<i32>,
}

impl StoredScope {
    pub(super) fn union(&self, other: &Self) -> Self {
        fn union<T: Copy + Ord>(first: &[T], second: &[T]) -> Vec<T> {
            let all: BTreeSet<_> = first.iter().chain(second).copied().collect();
            all.into_iter().collect()
        }
        Self {
            groups: union(&self.groups, &other.groups),
            nodes: union(&self.nodes, &other.nodes),
        }
    }

    /// The part with the selected replicas, unless there are none.
    pub(super) fn of_groups(&self, is_selected: impl Fn(GroupId) -> bool) -> Option<Self> {
        let mut part = self.clone();
        part.groups.retain(|&group| is_selected(GroupId(group)));
        Some(part).filter(|part| !part.groups.is_empty())
    }

    fn retain(&mut self, other: &Self) {
        (self.groups).retain(|group| other.groups.binary_search(group).is_ok());
        self.nodes.retain(|node| other.nodes.contains(node));
    }
}

/// What the shard is permitted to cache.
#[derive(Debug, Default)]
pub(super) struct CachePermits {
    /// The scope that the history file certainly has, whether or not a save in progress succeeds.
    durable: StoredScope,
    /// The scope in the history that is being saved.
    saving: StoredScope,
    /// The scope that the shard would use.
    wanted: StoredScope,
    permitted: StoredScope,
    /// How many entries were cached when `wanted` last changed.
    cached_before: u64,
}

impl CachePermits {
    pub(super) fn new<D: Disk>(shard: &Shard<D>) -> Self {
        Self {
            cached_before: shard.cache_counts().0,
            ..Self::default()
        }
    }

    pub(super) fn on_save_started(&mut self, scope: Option<&StoredScope>) {
        self.saving = scope.cloned().unwrap_or_default();
        self.durable.retain(&self.saving);
    }

    pub(super) fn on_saved(&mut self) {
        self.durable.clone_from(&self.saving);
    }
}

impl Guard {
    /// Brings the history and the shard's permission in line with the topics and the live nodes.
    pub(super) fn update_cache_scope<D: Disk>(&mut self, shard: &mut Shard<D>, now: Tick) {
        let wanted = self.wanted_scope(shard, now);
        let (permits, (cached, durable)) = (&mut self.cache_permits, shard.cache_counts());
        if wanted != permits.wanted {
            (permits.wanted, permits.cached_before) = (wanted, cached);
        }

        let stored = match &self.history.cache_scope {
            Some(stored) if durable < permits.cached_before => stored.union(&permits.wanted),
            Some(_) | None => permits.wanted.clone(),
        };
        self.history.cache_scope = Some(stored).filter(|scope| !scope.groups.is_empty());

        let mut permitted = permits.wanted.clone();
        permitted.retain(&permits.durable);
        if permitted != permits.permitted {
            shard.permit_caching(CacheScope {
                groups: permitted.groups.iter().copied().map(GroupId).collect(),
                nodes: permitted.nodes.iter().copied().map(BrokerId).collect(),
            });
            permits.permitted = permitted;
        }
    }

    /// The caching replicas and the nodes in contact, unless a live node has yet to report.
    fn wanted_scope<D: Disk>(&self, shard: &Shard<D>, now: Tick) -> StoredScope {
        let is_in_contact = |node: &BrokerId| self.is_in_contact(*node, now);
        let is_silent = |node| shard.is_node_live(node) && !self.has_status_from(node);
        if shard.caching_groups().is_empty() || shard.linked_nodes().any(is_silent) {
            return StoredScope::default();
        }
        let nodes = self.last_status.keys().copied().filter(is_in_contact);
        StoredScope {
            groups: shard.caching_groups().iter().map(|group| group.0).collect(),
            nodes: nodes.map(|node| node.0).collect(),
        }
    }

    pub(super) fn is_in_contact(&self, node: BrokerId, now: Tick) -> bool {
        let heard = self.last_status.get(&node);
        heard.is_some_and(|at| now < at.after_ms(CONTACT_MS))
    }

    /// Whether `node` may have entries that this replica has acknowledged and lost with its cache.
    /// Among more than three voters, that may be one with which it had no contact.
    pub(super) fn may_have_lost_cached(&self, node: BrokerId, survey: &Survey<'_>) -> bool {
        self.history.lost_caches().any(|lost| {
            lost.groups.binary_search(&survey.group.0).is_ok()
                && (lost.nodes.contains(&node.0) || survey.voters_max() > 3)
                && !defect::is_on(Defect::VotesAfterLosingCache)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rollback::history::History;

    #[test]
    fn a_later_power_loss_does_not_spread_the_waits_of_a_damaged_replica() {
        let (damaged, healthy) = (GroupId(7), GroupId(8));
        let lose_cache = |history: &mut History, groups: &[GroupId], nodes: &[i32]| {
            history.cache_scope = Some(StoredScope {
                groups: groups.iter().map(|group| group.0).collect(),
                nodes: nodes.to_vec(),
            });
            history.check_cache(|_| true);
        };
        let awaited = |history: &History, group: GroupId| {
            let lost = history.lost_caches();
            let lost = lost.filter(|lost| lost.groups.contains(&group.0));
            Vec::from_iter(lost.flat_map(|lost| lost.nodes.iter().copied()))
        };

        let mut history = History::default();
        lose_cache(&mut history, &[damaged, healthy], &[1, 3]);
        history.settle(&BTreeSet::from([damaged]));
        lose_cache(&mut history, &[healthy], &[3]);
        assert_eq!(awaited(&history, healthy), [3]);

        history.settle(&BTreeSet::from([damaged]));
        assert_eq!(awaited(&history, damaged), [1, 3]);
        history.settle(&BTreeSet::new());
        assert_eq!(history.lost_caches().count(), 0);
    }
}
