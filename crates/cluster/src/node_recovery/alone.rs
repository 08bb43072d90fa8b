//! Keeps the leader epochs of a node without peers from falling when it is restored. Such a node
//! has no [`super::Recovery`], and uses the history file only to recognize a copy or a new mount.

use thalweg_log::disk::Disk;
use thalweg_model::{LogIndex, Now, Term};
use thalweg_replica::Shard;

use crate::rollback::{StoredHistory, term_after_restore, term_of_clock};

/// Raises the terms of all replicas if the data directory is a copy, or its volume may have been
/// reverted. It must be called before any of them leads.
pub fn raise_terms_if_restored<D: Disk>(
    shard: &mut Shard<D>,
    found: Option<&StoredHistory>,
    now: Now,
) {
    let Some(found) = found.filter(|found| found.may_be_reverted()) else {
        return;
    };
    let groups: Vec<_> = shard.partitions().map(|(group, _)| group).collect();
    for group in groups {
        let stored = shard.log_end(group).unwrap_or_default().term;
        let term = if found.is_copy {
            term_after_restore(stored, now.wall)
        } else {
            term_of_clock(now.wall)
        };
        shard.hold_replica(group);
        shard.release(group, term, (Term(0), LogIndex(0)), now);
    }
}

/// The save that makes a data directory the original, against which later copies are recognized. A
/// backup that is copied over the files is recognized only if each start replaces the history file.
#[derive(Debug, Default)]
pub struct OriginalMark {
    /// The content of the history file.
    pub bytes: Vec<u8>,
    /// The raised terms have to be durable first.
    pub needs_checkpoint: bool,
}

impl OriginalMark {
    /// Returns `None` if the terms of damaged replicas have to be raised when their files return.
    #[must_use]
    pub fn of<D: Disk>(shard: &Shard<D>, found: Option<StoredHistory>) -> Option<Self> {
        match found {
            None => Some(Self::default()),
            Some(found) if found.may_be_reverted() && shard.damaged().next().is_some() => None,
            Some(found) => Some(Self {
                needs_checkpoint: found.is_copy,
                bytes: found.bytes,
            }),
        }
    }
}
