//! A partition as transactions see it.

use std::collections::BTreeMap;

use thalweg_coordinator::transaction::{ClientVersion, Ending, Identity, Markers};
use thalweg_model::{ProducerEpoch, ProducerId};

/// Names one record of a test.
pub(crate) type Record = u64;

#[derive(Debug, Default)]
pub(crate) struct Partition {
    producers: BTreeMap<ProducerId, Producer>,
    /// What readers of committed data see.
    pub(crate) committed: Vec<Record>,
    pub(crate) aborted: Vec<Record>,
}

#[derive(Debug, Default)]
struct Producer {
    epoch: ProducerEpoch,
    coordinator_epoch: i32,
    open: Vec<Record>,
}

impl Partition {
    /// Takes a record unless its producer was fenced.
    pub(crate) fn append(&mut self, identity: Identity, record: Record) -> bool {
        let producer = self.producers.entry(identity.producer).or_default();
        if identity.epoch < producer.epoch {
            return false;
        }
        producer.epoch = identity.epoch;
        producer.open.push(record);
        true
    }

    /// Whether a producer has records here that no marker has decided about.
    pub(crate) fn is_open(&self, identity: Identity) -> bool {
        let producer = self.producers.get(&identity.producer);
        producer.is_some_and(|of| of.epoch == identity.epoch && !of.open.is_empty())
    }

    pub(crate) fn open(&self) -> usize {
        self.producers.values().map(|of| of.open.len()).sum()
    }

    pub(crate) fn end(&mut self, markers: &Markers) {
        let identity = markers.end.identity;
        let producer = self.producers.entry(identity.producer).or_default();
        assert!(
            markers.end.coordinator_epoch >= producer.coordinator_epoch,
            "coordinators follow each other"
        );
        assert!(identity.epoch >= producer.epoch, "a marker is not fenced");
        let is_above = identity.epoch > producer.epoch || identity.epoch.0 == i16::MAX;
        if markers.end.version == ClientVersion::Second && !producer.open.is_empty() {
            assert!(is_above, "a marker fences the records that it ends");
        }
        producer.epoch = identity.epoch;
        producer.coordinator_epoch = markers.end.coordinator_epoch;
        let ended = std::mem::take(&mut producer.open);
        match markers.end.ending {
            Ending::Commit => self.committed.extend(ended),
            Ending::Abort => self.aborted.extend(ended),
        }
    }
}
