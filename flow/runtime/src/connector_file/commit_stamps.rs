//! Numbers the commits of a database source, so that jobs can read whole ones.

use std::sync::Arc;

use flow_connector_api::Record;
use flow_kafka::client::CommitStamp;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, Result, clock};
use thalweg_client::murmur2;

const NUMBER: &str = "number";

fn source_of(job: &str) -> u64 {
    murmur2(job.as_bytes()).into()
}

/// Whether a record has the stamp of a job, or none, as before release 0.6.0.
pub(super) fn may_be_of(job: &str, record: &Record) -> bool {
    let stamp = CommitStamp {
        source: source_of(job),
        number: 0,
        is_in_snapshot: false,
    };
    let (name, value) = stamp.header();
    let source =
        |value: &Option<Vec<u8>>| Some(value.as_ref()?.split(|it| *it == b'-').next()?.to_vec());
    let mut stamps = record.headers.iter().filter(|it| it.0 == name);
    stamps.all(|it| source(&it.1) == source(&value))
}

/// The stamp of the open commit, or else of the last one.
pub(super) struct CommitStamps {
    stamp: CommitStamp,
    is_open: bool,
    key: Vec<u8>,
}

impl CommitStamps {
    pub(super) fn restore(job: &str, store: &Arc<LocalStore>) -> Result<Self> {
        let checkpoints = Checkpoints::new(Arc::clone(store), "commits");
        Ok(Self {
            stamp: CommitStamp {
                source: source_of(job),
                number: checkpoints.get(NUMBER)?.unwrap_or(0),
                is_in_snapshot: false,
            },
            is_open: false,
            key: checkpoints.key(NUMBER),
        })
    }

    /// Returns the stamp for a record. The clock keeps the numbers rising across a reset, and the
    /// checkpoint across workers whose clocks differ.
    pub(super) fn current(&mut self, is_in_snapshot: bool) -> CommitStamp {
        if !std::mem::replace(&mut self.is_open, true) {
            self.stamp.number = (self.stamp.number + 1).max(clock::now_ms() as u64);
        }
        CommitStamp {
            is_in_snapshot,
            ..self.stamp
        }
    }

    /// Ends the commit to which `epoch` belongs.
    pub(super) fn close(&mut self, epoch: &mut Epoch) {
        if std::mem::take(&mut self.is_open) {
            epoch.checkpoint(self.key.clone(), &self.stamp.number);
        }
    }
}
