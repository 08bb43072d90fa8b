//! An epoch: the output, state changes and offsets that a job commits in one transaction.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flow_engine::Changes;
use serde::Serialize;
use thalweg_client::{Batch, Client, Offsets, TopicPartition};

use crate::{Error, Result, to_json};

/// How records and offsets reach their cluster.
#[derive(Clone)]
pub enum Route {
    /// Records are sent in the job's transaction: exactly once.
    Transaction,
    /// Outside it: at least once.
    Direct(Arc<Client>),
}

/// The effects of the input that was read since the previous epoch.
#[derive(Default)]
pub struct Epoch {
    /// Output records.
    pub batches: Vec<(Route, Vec<(TopicPartition, Batch)>)>,
    /// Source offsets by consumer group, which are reported after the commit for lag monitoring.
    pub group_offsets: Vec<(Route, String, Offsets)>,
    /// Changed operator state.
    pub changes: Option<Changes>,
    /// Changed connector state; `None` deletes the key.
    pub checkpoints: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Files to rename once the transaction has committed.
    pub renames: Vec<(PathBuf, PathBuf)>,
    /// Tell other systems that the transaction has committed.
    pub acknowledgements: Vec<Box<dyn FnOnce() + Send + Sync>>,
    /// Whether the job ends after this epoch, so that nothing may be put off.
    pub is_last: bool,
}

impl Epoch {
    /// Stores a connector's state.
    pub fn checkpoint(&mut self, key: Vec<u8>, value: &impl Serialize) {
        self.checkpoints.push((key, Some(to_json(value))));
    }

    /// All changed state, in the order to apply it.
    pub fn state(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let checkpoints = self
            .checkpoints
            .iter()
            .map(|(key, value)| (key.as_slice(), value.as_deref()));
        self.changes
            .iter()
            .flat_map(Changes::iter)
            .chain(checkpoints)
    }

    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
            && self.group_offsets.is_empty()
            && self.renames.is_empty()
            && self.state().next().is_none()
    }
}

/// Gives a committed file its visible name.
pub fn publish(hidden: &Path, visible: &Path) -> Result<()> {
    fs::rename(hidden, visible)
        .and_then(|()| File::open(visible.parent().unwrap_or(visible))?.sync_all())
        .map_err(Error::file("publish", visible))
}
