//! Write caching: a batch is acknowledged once a majority has it in their write caches (ADR 0074).
//!
//! ```text
//! entry -> write cache -> report to the leader -> acknowledged, and readable without `read_committed`
//!       \-> journal or bulk write, as always ---> committed -> released from the cache
//! ```
//! The cache gets a copy of an entry. In a burst, the entry is written to its segment instead, and
//! the cache only lists it (`in_file.rs`).
//!
//! Caching is only a shortcut beside the synced path. Whenever it is not possible, an append is
//! completed by its commit.

mod acknowledge;
mod fill;
mod in_file;
mod mark;
mod restore;

use std::collections::{BTreeSet, VecDeque};

use thalweg_consensus::Role as RaftRole;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::write_cache::WriteCache;
use thalweg_model::{BrokerId, LogIndex, ReplicaId, Term, Tick};

pub(crate) use self::acknowledge::CachedProgress;
use self::fill::Extension;
pub(crate) use self::in_file::EntryInFile;
use self::mark::Mark;
pub(crate) use self::restore::{
    Restored, check_restored, consecutive_after, read_in_order, restore_cached,
};
use crate::limits::{CACHE_WINDOW_MS, CACHED_LAG_MS_MAX};
use crate::partition::Replica;
use crate::{Shard, ShardConfig};

/// How far a partition's acknowledgements may be ahead of its syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// The unsynced records were all acknowledged within this time.
    pub window_ms: u64,
    /// There are fewer of them than this.
    pub records: u64,
}

impl CacheLimits {
    /// The limits for a topic's `flush.ms` and `flush.messages`. `None` if they leave no room.
    #[must_use]
    pub fn of(flush_ms: Option<u64>, flush_messages: Option<u64>) -> Option<Self> {
        let limits = Self {
            window_ms: flush_ms.unwrap_or(CACHE_WINDOW_MS),
            records: flush_messages.unwrap_or(u64::MAX),
        };
        (limits.window_ms > 0 && limits.records > 1).then_some(limits)
    }
}

/// Local replicas, and the other nodes with which they may acknowledge cached entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CacheScope {
    /// The replicas.
    pub groups: BTreeSet<GroupId>,
    /// The nodes.
    pub nodes: BTreeSet<BrokerId>,
}

/// Consecutive entries of a replica that are in the cache.
#[derive(Clone, Copy, Debug)]
struct CachedRun {
    group: GroupId,
    term: Term,
    last: LogIndex,
    count: u64,
    bytes: u64,
    cached_at: Tick,
}

/// The write caching of a shard.
#[derive(Debug)]
pub(crate) struct WriteCaching<D: Disk> {
    cache: WriteCache<D>,
    /// The entries in the cache that are not released, oldest first.
    unsynced: VecDeque<CachedRun>,
    /// The bytes of their batches.
    unsynced_bytes: u64,
    /// The entries of the job in flight, if there is one.
    in_flight: Vec<Extension>,
    /// How many jobs were started.
    jobs: u64,
    /// The replicas whose topics have write caching.
    enabled: BTreeSet<GroupId>,
    /// See [`Shard::permit_caching`].
    permitted: CacheScope,
    /// Those of `enabled` that have changed since the last flush.
    changed: BTreeSet<GroupId>,
    /// If the last write has failed: when the next one may be tried.
    retry_from: Option<Tick>,
    /// See [`Shard::is_cache_unreadable`].
    is_unreadable: bool,
    /// See [`Shard::cached_acknowledgements`].
    acknowledgements: u64,
    /// See [`Shard::stop_caching`].
    is_stopped: bool,
    mark: Mark,
}

impl<D: Disk> WriteCaching<D> {
    pub(crate) fn new(disk: D, config: &ShardConfig) -> Self {
        Self {
            cache: WriteCache::new(disk, &config.dir, config.seed),
            unsynced: VecDeque::new(),
            unsynced_bytes: 0,
            in_flight: Vec::new(),
            jobs: 0,
            enabled: BTreeSet::new(),
            permitted: CacheScope::default(),
            changed: BTreeSet::new(),
            retry_from: None,
            is_unreadable: false,
            acknowledgements: 0,
            is_stopped: false,
            mark: Mark::Unneeded,
        }
    }

    /// Has the next flush look at a replica, which may have new entries or room for them.
    pub(crate) fn note_change(&mut self, replica: &Replica<D>) {
        if replica.cache_limits.is_some() {
            self.changed.insert(replica.id);
        }
    }

    /// The number of the job in flight.
    pub(crate) fn awaited_job(&self) -> Option<u64> {
        (!self.in_flight.is_empty()).then_some(self.jobs)
    }

    /// Whether the disk is so far behind that more entries would delay elections.
    fn is_lagging(&self, now: Tick) -> bool {
        let oldest = self.unsynced.front();
        oldest.is_some_and(|run| now >= run.cached_at.after_ms(CACHED_LAG_MS_MAX))
    }

    fn add_unsynced(&mut self, run: CachedRun) {
        self.unsynced_bytes += run.bytes;
        self.unsynced.push_back(run);
    }

    /// The replica's limits, if it may cache now.
    fn limits_of(&self, replica: &Replica<D>) -> Option<CacheLimits> {
        (self.limits_if_marked(replica)).filter(|_| self.mark == Mark::Durable)
    }

    /// The replica's limits, if only the manifest's mark could keep it from caching.
    fn limits_if_marked(&self, replica: &Replica<D>) -> Option<CacheLimits> {
        let is_permitted = || match replica.group.role() {
            RaftRole::Leader => {
                self.permitted.groups.contains(&replica.id)
                    || replica.group.stable_voters() == Some(&[replica.spec.replica])
            }
            RaftRole::Follower { leader } => {
                leader.is_some_and(|leader| self.is_partner(replica, leader))
            }
            RaftRole::Candidate => false,
        };
        (replica.cache_limits)
            .filter(|_| !self.is_stopped && !replica.is_mirror() && is_permitted())
    }

    /// Whether the replica may acknowledge cached entries together with `other`.
    fn is_partner(&self, replica: &Replica<D>, other: ReplicaId) -> bool {
        let node = replica.peers.get(&other);
        self.permitted.groups.contains(&replica.id)
            && node.is_some_and(|node| self.permitted.nodes.contains(node))
    }
}

impl<D: Disk> Shard<D> {
    /// Turns a replica's write caching on or off.
    pub fn set_write_caching(&mut self, group: GroupId, limits: Option<CacheLimits>) {
        self.caching.enabled.remove(&group);
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.cache_limits = limits;
            self.caching.enabled.extend(limits.map(|_| group));
            self.caching.note_change(replica);
        }
    }

    /// The replicas whose write caching is on.
    #[must_use]
    pub fn caching_groups(&self) -> &BTreeSet<GroupId> {
        &self.caching.enabled
    }

    /// Sets which replicas may cache, and with which nodes. The caller has stored that durably, so
    /// that it knows after a power loss for whom they must wait. A sole voter needs no permission.
    pub fn permit_caching(&mut self, scope: CacheScope) {
        self.caching.changed.extend(&scope.groups);
        self.caching.permitted = scope;
    }

    /// Ends write caching before a shutdown, so that the syncs catch up.
    pub fn stop_caching(&mut self) {
        self.caching.is_stopped = true;
    }

    /// Whether any entry is only in the write cache.
    #[must_use]
    pub fn has_unsynced_cache(&self) -> bool {
        self.caching.unsynced.iter().any(|&run| {
            let replica = self.replicas.get(&run.group);
            replica.is_some_and(|replica| replica.awaits_sync_of(run))
        })
    }

    /// How many entries were put into the write cache, and how many of the first are durable now.
    #[must_use]
    pub fn cache_counts(&self) -> (u64, u64) {
        self.caching.cache.counts()
    }

    /// How many batches were acknowledged from write caches since the shard was opened.
    #[must_use]
    pub fn cached_acknowledgements(&self) -> u64 {
        self.caching.acknowledgements
    }

    /// Releases the oldest cached entries, as far as they are durable or no longer in their logs.
    fn release_durable(&mut self) {
        while let Some(&run) = self.caching.unsynced.front() {
            if let Some(replica) = self.replicas.get(&run.group)
                && replica.awaits_sync_of(run)
            {
                return;
            }
            self.caching.unsynced.pop_front();
            self.caching.unsynced_bytes -= run.bytes;
            self.caching.cache.release(run.count);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// The last cached entry, unless a later leader has replaced it.
    pub(crate) fn valid_last_cached(&self) -> Option<(Term, LogIndex)> {
        let (term, index) = self.last_cached;
        (term > Term(0) && self.group.has_entry(index, term)).then_some(self.last_cached)
    }

    /// The entry up to which the log would survive the end of the process.
    fn cached_index(&self) -> LogIndex {
        let cached = self.valid_last_cached().map(|(_, index)| index);
        self.group.durable_index().max(cached.unwrap_or_default())
    }

    /// Whether the log has an entry of a run that is not durable. A later leader may have replaced
    /// only the end of the run, so the first such entry decides.
    fn awaits_sync_of(&self, run: CachedRun) -> bool {
        let first = LogIndex(run.last.0 + 1 - run.count).max(self.group.durable_index().next());
        first <= run.last && self.group.has_entry(first, run.term)
    }
}
