//! The position of a local store in its changelog.

use serde::{Deserialize, Serialize};
use thalweg_client::LeaderEpochs;

use crate::{Claims, clock};

/// How much of the changelog a local store holds.
#[derive(Clone, Serialize, Deserialize)]
pub struct Position {
    /// The claim of the run that wrote it, or the latest one that its follower knew.
    pub claim: u64,
    /// The first changelog offset that the store lacks.
    pub next_offset: i64,
    /// The store lacks no tombstone that was written before this time.
    pub synced_at_ms: i64,
    /// The leader epochs of the fetched records. They show whether the changelog was truncated
    /// since.
    #[serde(default, skip_serializing_if = "LeaderEpochs::is_empty")]
    pub epochs: LeaderEpochs,
}

impl Position {
    /// Creates the position of a store that lacks no tombstone now.
    pub fn new(claim: u64, next_offset: i64) -> Self {
        Self {
            claim,
            next_offset,
            synced_at_ms: clock::now_ms(),
            epochs: LeaderEpochs::default(),
        }
    }

    /// Whether the rest of a changelog with these claims and this retention completes the store.
    pub fn can_continue(&self, claims: &Claims, tombstone_retention_ms: i64) -> bool {
        // Half the retention leaves room for clock skew and for the restore itself.
        let has_all_tombstones = clock::now_ms() - self.synced_at_ms < tombstone_retention_ms / 2;
        claims.include(self.claim, self.next_offset) && has_all_tombstones
    }
}
