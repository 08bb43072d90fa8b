//! What readers of committed data see.

use std::collections::{BTreeSet, VecDeque};

use thalweg_log::AbortedTxn;
use thalweg_log::producers::{Marker, Outcome};
use thalweg_model::batch::StoredBatch;
use thalweg_model::{Offset, ProducerId, Timestamp};
use thalweg_replica::Isolation;

use super::{Solo, Trouble, partition};
use crate::quiet_node::NOW;
use crate::violation::Violation;

/// A record with its key and value as texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    /// Where it is.
    pub(super) offset: i64,
    /// Its key; empty without one.
    pub(super) key: String,
    /// Its value.
    pub(super) value: String,
}

/// What a client leaves out, found as clients do: a producer's records from the first of an aborted transaction to its marker.
struct PassedOver {
    /// By their first records.
    to_come: VecDeque<AbortedTxn>,
    under_way: BTreeSet<ProducerId>,
}

impl PassedOver {
    fn new(mut aborted: Vec<AbortedTxn>) -> Self {
        aborted.sort_by_key(|txn| txn.first);
        // Each answer told of those that had a record in it.
        aborted.dedup();
        Self {
            to_come: aborted.into(),
            under_way: BTreeSet::new(),
        }
    }

    fn has(&mut self, batch: &StoredBatch) -> bool {
        let header = batch.header();
        while let Some(txn) = self.to_come.front()
            && txn.first <= header.last_offset()
        {
            self.under_way.insert(txn.producer);
            self.to_come.pop_front();
        }
        let producer = header.producer().map(|stamp| stamp.id);
        if header.attributes.is_control() {
            if let (Some(producer), Ok(Some(marker))) = (producer, Marker::of(batch))
                && marker.outcome == Outcome::Aborted
            {
                self.under_way.remove(&producer);
            }
            return true;
        }
        let is_aborted = producer.is_some_and(|producer| self.under_way.contains(&producer));
        header.attributes.is_transactional() && is_aborted
    }
}

impl Solo {
    /// The records of a topic for a consumer that reads committed data alone, from an offset on.
    pub(super) fn committed(&mut self, topic: &str, from: i64) -> Result<Vec<Seen>, Trouble> {
        let from = Offset::new(from);
        let read = self
            .node
            .scan(partition(topic), from, Isolation::Committed)?;
        let (batches, aborted) = read;
        let mut passed_over = PassedOver::new(aborted);
        let mut seen: Vec<Seen> = Vec::new();
        for batch in &batches {
            if passed_over.has(batch) {
                continue;
            }
            let broken = |why: String| Violation::new("what is committed can be read", why);
            let records = batch.unpack().map_err(|error| broken(error.to_string()))?;
            for record in records.records() {
                let record = record.map_err(|error| broken(error.to_string()))?;
                let text = |bytes: Option<&[u8]>| {
                    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
                };
                let one = Seen {
                    offset: record.offset.value(),
                    key: text(record.key),
                    value: text(record.value),
                };
                if seen.last().is_some_and(|last| last.offset >= one.offset) {
                    let why = format!("{one:?} comes behind {:?}", seen.last());
                    return Err(Violation::new("a reader's position only rises", why).into());
                }
                if one.offset >= from.value() {
                    seen.push(one);
                }
            }
        }
        Ok(seen)
    }

    /// Whether a transaction holds up the readers of a topic.
    pub(super) fn is_held_up(&self, topic: &str) -> Result<bool, Trouble> {
        let marks = self.node.marks(partition(topic))?;
        Ok(marks.last_stable < marks.high_watermark)
    }

    /// The first committed record that was sent `after_ms` after the node's first start or later.
    pub(super) fn find_committed(
        &mut self,
        topic: &str,
        after_ms: i64,
    ) -> Result<Option<i64>, Trouble> {
        let at = Timestamp(NOW.wall.0 + after_ms);
        let found = self.node.find(partition(topic), at, Isolation::Committed)?;
        Ok(found.map(Offset::value))
    }
}
