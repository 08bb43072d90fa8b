//! The mark in the manifest which says that the write cache may have the only copy of acknowledged
//! entries. A start with the mark must be able to read the cache, and must keep it for damaged
//! replicas.
//!
//! The mark is durable before the first entry is cached, and a clean shutdown removes it.

use thalweg_log::disk::Disk;

use super::WriteCaching;
use crate::{Effect, Shard};

/// What this process knows about the mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// No replica could cache so far.
    Unneeded,
    /// An earlier process has left the mark, so the cache may have the only copy of some entries.
    Inherited,
    /// A replica could cache, and the next commit of the manifest stores the mark.
    Wanted,
    Durable,
}

impl<D: Disk> WriteCaching<D> {
    /// Whether caching waits for a commit of the manifest.
    pub(crate) fn wants_mark(&self) -> bool {
        self.mark == Mark::Wanted && !self.is_stopped
    }
}

impl<D: Disk> Shard<D> {
    /// Notes a mark that the shard was opened with.
    pub(crate) fn inherit_cache_mark(&mut self) {
        if self.manifest.has_cache_mark() {
            self.caching.mark = Mark::Inherited;
        }
        if self.is_cache_reserved() {
            let warning = "the write cache may have records of damaged replicas, so all writes wait \
                           for their syncs until those are restored or replaced";
            self.effects.push(Effect::Warning(warning.to_owned()));
        }
    }

    /// Whether the cache must stay as it is, for a start at which a damaged replica's files are back.
    fn is_cache_reserved(&self) -> bool {
        self.caching.mark == Mark::Inherited && !self.damaged.is_empty()
    }

    /// Asks for the mark once a replica could cache.
    pub(super) fn request_cache_mark(&mut self) {
        let caching = &self.caching;
        let changed = caching.changed.iter();
        let mut replicas = changed.filter_map(|group| self.replicas.get(group));
        if matches!(caching.mark, Mark::Unneeded | Mark::Inherited)
            && !self.is_cache_reserved()
            && replicas.any(|replica| caching.limits_if_marked(replica).is_some())
        {
            self.caching.mark = Mark::Wanted;
        }
    }

    /// Whether the next commit of the manifest must leave the mark.
    pub(crate) fn needs_cache_mark(&mut self) -> bool {
        if !self.manifest.has_cache_mark() {
            return self.caching.wants_mark();
        }
        !self.caching.is_stopped || self.has_unsynced_cache() || self.is_cache_reserved()
    }

    /// Whether the manifest has the mark.
    #[must_use]
    pub fn has_cache_mark(&self) -> bool {
        self.manifest.has_cache_mark()
    }

    pub(crate) fn on_manifest_committed(&mut self) {
        if self.caching.mark == Mark::Wanted && self.manifest.has_cache_mark() {
            self.caching.mark = Mark::Durable;
        }
    }
}
