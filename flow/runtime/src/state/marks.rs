//! Remembers how some results of a job have differed from their query. A mark is a checkpoint, so it
//! is committed with the results that it concerns, also by a replay, and a reset removes it.

use std::sync::Arc;

use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, Result};

const OWNER: &str = "results";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The job has rounded away digits that PostgreSQL keeps.
    LostDigits,
    /// It has taken a number for text, in a field that had no value in its sample.
    NumbersAsText,
}

impl Mark {
    pub(crate) const ALL: [Self; 2] = [Self::LostDigits, Self::NumbersAsText];

    fn name(self) -> &'static str {
        match self {
            Self::LostDigits => "lost digits",
            Self::NumbersAsText => "numbers as text",
        }
    }

    /// Returns the key under which a store or a savepoint has the mark.
    pub(crate) fn key(self) -> Vec<u8> {
        Checkpoints::key_of(OWNER, self.name())
    }

    pub(crate) fn all_in(store: &Arc<LocalStore>) -> Result<Vec<Self>> {
        let (checkpoints, mut marks) = (Checkpoints::new(Arc::clone(store), OWNER), Vec::new());
        for mark in Self::ALL {
            marks.extend((checkpoints.get(mark.name())? == Some(true)).then_some(mark));
        }
        Ok(marks)
    }

    pub(crate) fn set(self, epoch: &mut Epoch, is_set: bool) {
        epoch.checkpoint(self.key(), &is_set);
    }
}
