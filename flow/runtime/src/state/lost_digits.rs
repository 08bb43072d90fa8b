//! Remembers that a job has rounded away digits that PostgreSQL keeps. The mark is a checkpoint, so it
//! is committed with the results that it concerns, also by a replay, and a reset removes it.

use std::sync::Arc;

use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, Result};

const OWNER: &str = "results";
const NAME: &str = "lost digits";

/// Returns the key under which a store or a savepoint has the mark.
pub(crate) fn key() -> Vec<u8> {
    Checkpoints::key_of(OWNER, NAME)
}

pub(crate) fn is_marked(store: &Arc<LocalStore>) -> Result<bool> {
    Ok(Checkpoints::new(Arc::clone(store), OWNER).get(NAME)? == Some(true))
}

pub(crate) fn mark(epoch: &mut Epoch, has_lost_digits: bool) {
    epoch.checkpoint(key(), &has_lost_digits);
}
