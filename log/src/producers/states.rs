//! All producers of one partition.

use std::collections::BTreeMap;

use thalweg_model::batch::{BatchHeader, StoredBatch};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Offset, ProducerEpoch, ProducerId, Tick};

use super::check::{check_batch, check_coordinated, check_marker};
use super::transactions::Transactions;
use super::{
    CheckContext, CompletedTxn, Marker, MarkerError, ProducerError, ProducerState, Verdict,
};
use crate::disk::Thresholds;

/// A producer with batches that have offsets and are not appended.
#[derive(Clone, Copy, Debug)]
struct Assigned {
    state: ProducerState,
    /// Offset after its last such batch.
    until: Offset,
}

/// Producers and transactions of one partition.
#[derive(Clone, Debug, Default)]
pub struct ProducerStates {
    appended: BTreeMap<ProducerId, ProducerState>,
    assigned: BTreeMap<ProducerId, Assigned>,
    /// When `expire` first saw each producer idle. Uses the monotonic clock, because clients choose
    /// record timestamps and an active producer may write old ones.
    idle_since: BTreeMap<ProducerId, Tick>,
    /// The offset of each producer's last marker, if this process saw it.
    last_markers: BTreeMap<ProducerId, Offset>,
    transactions: Transactions,
    changed: bool,
}

impl ProducerStates {
    /// Checks a batch against all batches that already have offsets.
    ///
    /// # Errors
    /// Why the batch is rejected.
    pub fn check(
        &self,
        header: &BatchHeader,
        context: &CheckContext,
    ) -> Result<Verdict, ProducerError> {
        match header.producer() {
            Some(producer) => check_batch(self.current(producer.id), header, context),
            None => Ok(Verdict::Append),
        }
    }

    /// Checks a coordinator's batch by epoch only, since its sequence is meaningless.
    ///
    /// # Errors
    /// The producer has a higher epoch.
    pub fn check_coordinated(&self, header: &BatchHeader) -> Result<(), ProducerError> {
        match header.producer() {
            Some(producer) => {
                check_coordinated(self.current(producer.id), producer.id, producer.epoch)
            }
            None => Ok(()),
        }
    }

    /// Checks a transaction marker. Set `requires_epoch_bump` if the coordinator bumps the epoch
    /// with every transaction, so that the marker's epoch must be above that of its records.
    ///
    /// # Errors
    /// The producer or coordinator epoch is too low.
    pub fn check_marker(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        coordinator_epoch: i32,
        requires_epoch_bump: bool,
    ) -> Result<(), ProducerError> {
        let state = self.current(producer);
        check_marker(
            state,
            producer,
            epoch,
            coordinator_epoch,
            requires_epoch_bump,
        )
    }

    /// Records that the leader assigned offsets to a batch, because the next batch may be checked
    /// before this one is appended.
    pub fn assign(&mut self, batch: &StoredBatch) {
        let header = batch.header();
        let Some(stamp) = header.producer() else {
            return;
        };
        let fresh = ProducerState::new(stamp.epoch);
        let mut state = self.current(stamp.id).copied().unwrap_or(fresh);
        match Marker::of(batch) {
            Ok(Some(marker)) => {
                state.end_txn(header, marker);
                self.last_markers.insert(stamp.id, header.last_offset());
            }
            Ok(None) if header.attributes.is_control() => return,
            Ok(None) => state.append(header),
            Err(MarkerError) => return,
        }
        let until = header.next_offset();
        self.assigned.insert(stamp.id, Assigned { state, until });
    }

    /// Discards the state of assigned but unappended batches when the replica loses leadership.
    pub fn forget_assigned(&mut self) {
        if !defect::is_on(Defect::AssignedProducersKept) {
            self.assigned.clear();
        }
    }

    /// Applies an appended batch. `marker` is the content of a control batch.
    pub(crate) fn append(
        &mut self,
        header: &BatchHeader,
        marker: Option<Marker>,
    ) -> Option<CompletedTxn> {
        let stamp = header.producer()?;
        if header.attributes.is_control() && marker.is_none() {
            return None;
        }

        let next = header.next_offset();
        if let Some(assigned) = self.assigned.get(&stamp.id)
            && assigned.until <= next
        {
            self.assigned.remove(&stamp.id);
        }

        self.changed = true;
        self.idle_since.remove(&stamp.id);
        let state = self
            .appended
            .entry(stamp.id)
            .or_insert_with(|| ProducerState::new(stamp.epoch));
        match marker {
            Some(marker) => {
                let last = header.last_offset();
                self.last_markers.insert(stamp.id, last);
                let first = state.end_txn(header, marker)?;
                self.transactions.complete(first, last, marker.outcome)
            }
            None => {
                let was_open = state.txn_first.is_some();
                state.append(header);
                if let Some(first) = state.txn_first
                    && !was_open
                {
                    self.transactions.begin(first, stamp.id);
                }
                None
            }
        }
    }

    /// Updates the high watermark.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.transactions.on_high_watermark(high_watermark);
    }

    /// First offset that readers of committed data must not pass, if a transaction is undecided.
    /// The last stable offset is the lower of this and the high watermark.
    #[must_use]
    pub fn first_unstable(&self) -> Option<Offset> {
        self.transactions.first_unstable()
    }

    /// Whether a transaction is open.
    #[must_use]
    pub fn has_open_transaction(&self) -> bool {
        self.transactions.has_open()
    }

    /// The producers as of the log's end, by id.
    pub fn active(&self) -> impl Iterator<Item = (ProducerId, &ProducerState)> {
        self.appended.iter().map(|(&id, state)| (id, state))
    }

    /// Number of producers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.appended.len()
    }

    /// Number of producers, including those whose first batch has offsets and is not appended yet.
    #[must_use]
    pub fn len_with_assigned(&self) -> usize {
        let ids = self.assigned.keys();
        self.len() + ids.filter(|id| !self.appended.contains_key(id)).count()
    }

    /// Whether there is no producer.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.appended.is_empty()
    }

    /// One producer, batches that are not appended yet included.
    #[must_use]
    pub fn current(&self, producer: ProducerId) -> Option<&ProducerState> {
        match self.assigned.get(&producer) {
            Some(assigned) => Some(&assigned.state),
            None => self.appended.get(&producer),
        }
    }

    /// The offset of the producer's last marker seen by this process, including one not yet
    /// appended.
    ///
    /// A caller that verifies a transaction with its coordinator reads this first. If it has
    /// changed afterwards, the transaction has ended and the batch must not be appended.
    #[must_use]
    pub fn last_marker(&self, producer: ProducerId) -> Option<Offset> {
        self.last_markers.get(&producer).copied()
    }

    /// Removes producers that were idle for `after_ms` and have no open transaction. Idle time
    /// counts from the first call after a producer's last append, so a restart resets it.
    pub fn expire(&mut self, now: Tick, after_ms: u64) {
        let (assigned, idle_since) = (&self.assigned, &mut self.idle_since);
        let last_markers = &mut self.last_markers;
        let before = self.appended.len();
        self.appended.retain(|id, state| {
            let since = *idle_since.entry(*id).or_insert(now);
            let expired = since.after_ms(after_ms) <= now;
            let keep = !expired || state.txn_first.is_some() || assigned.contains_key(id);
            if !keep {
                idle_since.remove(id);
                last_markers.remove(id);
            }
            keep
        });
        self.changed |= self.appended.len() != before;
    }

    /// Evicts the producers whose last batches come first in the log, until `count` remain, and
    /// returns their number. Those with an open transaction or a batch in flight always stay.
    pub fn keep_newest(&mut self, count: usize) -> usize {
        let before = self.appended.len();
        if before <= count {
            return 0;
        }
        let mut oldest: Vec<_> = self
            .appended
            .iter()
            .filter(|(id, state)| state.txn_first.is_none() && !self.assigned.contains_key(id))
            .map(|(&id, state)| {
                let batch = state.recent().last().map(|batch| batch.last_offset);
                (batch.max(self.last_marker(id)), id)
            })
            .collect();
        oldest.sort_unstable();
        for (_, id) in oldest.into_iter().take(before - count) {
            self.appended.remove(&id);
            self.idle_since.remove(&id);
            self.last_markers.remove(&id);
        }
        self.changed = true;
        before - self.appended.len()
    }

    /// Bounds the states while they are rebuilt from batches, which also name expired producers.
    pub(crate) fn limit_rebuild(&mut self, thresholds: &Thresholds) {
        if self.len() > thresholds.producers_loaded_max() {
            self.keep_newest(thresholds.producers_replicated_max());
        }
    }

    /// Forgets every producer. Transactions stay unstable until their markers are committed.
    pub(crate) fn forget_all(&mut self) {
        *self = Self {
            transactions: std::mem::take(&mut self.transactions),
            changed: true,
            ..Self::default()
        };
    }

    /// Forgets the producers without an open transaction, after a gap that compaction has left. A
    /// removed batch may have been any producer's last, and a stale sequence would reject its next.
    pub(crate) fn forget_sequences(&mut self) {
        self.appended.retain(|_, state| state.txn_first.is_some());
        self.last_markers.clear();
    }

    /// Inserts a producer from a snapshot.
    pub(super) fn restore(&mut self, id: ProducerId, state: ProducerState) {
        if let Some(first) = state.txn_first {
            self.transactions.begin(first, id);
        }
        self.appended.insert(id, state);
    }

    /// Whether anything changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }
}
