//! The stored count of the rows that a job has left out of its results.

use std::sync::Arc;

use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, Result};

const OWNER: &str = "dropped";
const TOTAL: &str = "rows";

/// The number of rows that all runs of a job have dropped.
pub(crate) struct DroppedTotal {
    /// Those of earlier runs.
    pub(crate) before: u64,
    /// Those of this run that are in the checkpoint.
    pub(super) stored: u64,
}

impl DroppedTotal {
    pub(crate) fn restore(store: &Arc<LocalStore>) -> Result<Self> {
        let before = Checkpoints::new(Arc::clone(store), OWNER).get(TOTAL)?;
        Ok(Self {
            before: before.unwrap_or(0),
            stored: 0,
        })
    }

    /// Stores the total with the positions behind the rows, so that a restart counts none twice.
    pub(crate) fn checkpoint(&mut self, in_this_run: u64, epoch: &mut Epoch) {
        if std::mem::replace(&mut self.stored, in_this_run) != in_this_run {
            let total = self.before + in_this_run;
            epoch.checkpoint(Checkpoints::key_of(OWNER, TOTAL), &total);
        }
    }
}
