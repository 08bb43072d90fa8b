//! The test oracle: the expected state of every partition, derived from client requests and
//! responses.
//!
//! Offsets are dense here (compaction removes nothing, and there are no markers), so a reader must
//! find whole batches without gaps, each with exactly the bytes that a producer sent.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_model::batch::{HEADER_BYTES, StoredBatch};
use thalweg_model::{LeaderEpoch, TopicPartition, Uuid};
use thalweg_replica::Marks;

use crate::request::Produced;
use crate::violation::Violation;

/// Identifies a produced batch. It is stored in the key of the batch's first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchId(pub(crate) u64);

#[derive(Debug)]
struct Sent {
    bytes: Bytes,
    records: i64,
    idempotent: bool,
    attempts: u32,
    outcome: Outcome,
    /// The base offset at which the batch was first observed.
    first_base: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Unknown,
    /// Acknowledged by a majority.
    Committed {
        base: i64,
    },
    /// Acknowledged by the leader alone: it may be lost with it.
    MayBeLost,
    Rejected,
}

#[derive(Debug, Default)]
struct Partition {
    sent: BTreeMap<BatchId, Sent>,
    /// The batch observed at each base offset.
    batches_by_offset: BTreeMap<i64, BatchId>,
    /// The highest high watermark reported in each leader epoch.
    high_watermarks: BTreeMap<LeaderEpoch, i64>,
    /// The highest end offset acknowledged with `acks=all` in each epoch, which is a lower bound of
    /// its high watermark.
    acknowledged: BTreeMap<LeaderEpoch, i64>,
    /// The highest offset of an acknowledged and replicated deletion of records.
    confirmed_deletion: i64,
    /// The highest offset in any request to delete records.
    requested_deletion: i64,
    /// The epoch of the last election that may have salvaged a log with gaps.
    salvaged_in: Option<LeaderEpoch>,
    /// What `requested_deletion` was at the last salvage.
    deleted_before_salvage: i64,
}

/// The batches in one replica's log.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaContents {
    /// Its log start offset.
    pub(crate) start: i64,
    /// Its batches, by base offset.
    pub(crate) batches: BTreeMap<i64, BatchId>,
}

/// The expected state of all partitions and topics.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The id of each created topic, and `None` for a deleted one. Topics in an unknown state are
    /// absent.
    topics: BTreeMap<String, Option<Uuid>>,
}

impl Oracle {
    pub(crate) fn record_topic_created(&mut self, name: &str, id: Uuid) {
        self.topics.insert(name.to_owned(), Some(id));
    }

    pub(crate) fn record_topic_deleted(&mut self, name: &str) {
        self.topics.insert(name.to_owned(), None);
    }

    /// Stops tracking a topic after a request whose outcome is unknown.
    pub(crate) fn forget_topic(&mut self, name: &str) {
        self.topics.remove(name);
    }

    pub(crate) fn has_topic(&self, name: &str, id: Uuid) -> bool {
        self.topics.get(name) == Some(&Some(id))
    }

    /// Describes an acknowledged creation or deletion that `topics` does not reflect.
    pub(crate) fn topic_mismatch(&self, topics: &BTreeSet<(&str, Uuid)>) -> Option<String> {
        let differs = |(name, expected): (&String, &Option<Uuid>)| {
            let actual = topics
                .iter()
                .find(|(topic, _)| topic == name)
                .map(|(_, id)| *id);
            (actual != *expected)
                .then(|| format!("{name} was reported as {expected:?} and is {actual:?}"))
        };
        self.topics.iter().find_map(differs)
    }

    fn partition_mut(&mut self, partition: TopicPartition) -> &mut Partition {
        self.partitions.entry(partition).or_default()
    }

    /// Records an attempt to send a batch, which may be a retry.
    pub(crate) fn record_send(
        &mut self,
        partition: TopicPartition,
        id: BatchId,
        bytes: &Bytes,
        idempotent: bool,
    ) {
        let sent = self
            .partition_mut(partition)
            .sent
            .entry(id)
            .or_insert_with(|| Sent {
                bytes: bytes.clone(),
                records: i64::from(crate::request::validate_batch(bytes).record_count()),
                idempotent,
                attempts: 0,
                outcome: Outcome::Unknown,
                first_base: None,
            });
        if sent.outcome == Outcome::Rejected {
            // The earlier attempts had no effect.
            sent.outcome = Outcome::Unknown;
            sent.attempts = 0;
        }
        sent.attempts += 1;
    }

    /// Records an acknowledgement. `committed` means that a majority has the batch.
    pub(crate) fn record_ack(
        &mut self,
        partition: TopicPartition,
        id: BatchId,
        produced: Produced,
        committed: bool,
    ) -> Result<(), Violation> {
        let base = produced.appended.base.value();
        let state = self.partition_mut(partition);
        let sent = state
            .sent
            .get_mut(&id)
            .expect("only sent batches get a response");
        sent.outcome = if committed {
            Outcome::Committed { base }
        } else {
            Outcome::MayBeLost
        };

        let end = base + sent.records;
        if committed {
            state.observe(base, id)?;
        }
        if committed && let Some(epoch) = produced.epoch {
            let highest = state.acknowledged.entry(epoch).or_default();
            *highest = end.max(*highest);
        }

        Ok(())
    }

    /// Records that an attempt definitely failed.
    pub(crate) fn record_rejection(&mut self, partition: TopicPartition, id: BatchId) {
        let sent = self.partition_mut(partition).sent.get_mut(&id);
        let sent = sent.expect("only sent batches get a response");
        // An earlier attempt without a response may still have been appended.
        if sent.attempts == 1 {
            sent.outcome = Outcome::Rejected;
        }
    }

    pub(crate) fn record_delete_request(&mut self, partition: TopicPartition, up_to: i64) {
        let state = self.partition_mut(partition);
        state.requested_deletion = state.requested_deletion.max(up_to);
    }

    /// Checks the log start offset that a leader reports after deleting records.
    pub(crate) fn check_deletion(
        &mut self,
        partition: TopicPartition,
        up_to: i64,
        is_replicated: bool,
        marks: Marks,
    ) -> Result<(), Violation> {
        let start = marks.log_start.value();
        let requested = self.partition_mut(partition).requested_deletion;
        if start < up_to || start > requested {
            let detail = format!("{partition}: {start} after {up_to}, at most {requested}");
            return Err(Violation::new(
                "records are deleted up to the offset",
                detail,
            ));
        }
        if is_replicated {
            let state = self.partition_mut(partition);
            state.confirmed_deletion = state.confirmed_deletion.max(up_to);
        }
        Ok(())
    }

    /// Checks that deleted records have not reappeared at the end of the run.
    pub(crate) fn check_log_start(
        &mut self,
        partition: TopicPartition,
        start: i64,
    ) -> Result<(), Violation> {
        let deleted = self.partition_mut(partition).confirmed_deletion;
        if start < deleted {
            let detail = format!("{partition}: {start}, and it was deleted up to {deleted}");
            return Err(Violation::new("what was deleted stays so", detail));
        }
        Ok(())
    }

    /// The highest high watermark ever reported for a partition.
    pub(crate) fn high_watermark(&self, partition: TopicPartition) -> i64 {
        let state = self.partitions.get(&partition);
        let reported = state.and_then(|state| state.high_watermarks.values().copied().max());
        reported.unwrap_or(0)
    }

    /// Checks the offsets in a leader's response. `known` is the result of
    /// [`Self::known_watermarks`] when the request was sent. A leader that does not know yet that
    /// it was deposed may report an older high watermark.
    pub(crate) fn check_watermarks(
        &mut self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        marks: Marks,
        known: &BTreeMap<LeaderEpoch, i64>,
    ) -> Result<(), Violation> {
        let high = marks.high_watermark.value();
        let state = self.partition_mut(partition);
        for (&earlier, &reported) in known.range(..=epoch) {
            if high < reported {
                let detail = format!(
                    "{partition}: {high} in epoch {epoch} after {reported} in epoch {earlier}"
                );
                return Err(Violation::new("the high watermark never falls", detail));
            }
        }
        let start = marks.log_start.value();
        if start > state.requested_deletion {
            let detail = format!(
                "{partition}: {start}, deleted to {}",
                state.requested_deletion
            );
            return Err(Violation::new("only what was deleted goes", detail));
        }
        let reported = state.high_watermarks.entry(epoch).or_default();
        *reported = high.max(*reported);
        Ok(())
    }

    /// The known lower bound of each epoch's high watermark.
    pub(crate) fn known_watermarks(&self, partition: TopicPartition) -> BTreeMap<LeaderEpoch, i64> {
        let Some(state) = self.partitions.get(&partition) else {
            return BTreeMap::new();
        };
        let mut known = state.high_watermarks.clone();
        for (&epoch, &end) in &state.acknowledged {
            let mark = known.entry(epoch).or_default();
            *mark = end.max(*mark);
        }
        known
    }

    /// Checks the batches that a fetch at `from` returned. Returns the next fetch offset.
    pub(crate) fn check_read(
        &mut self,
        partition: TopicPartition,
        from: i64,
        batches: &[StoredBatch],
    ) -> Result<i64, Violation> {
        let state = self.partition_mut(partition);
        let mut next = from;

        for (index, batch) in batches.iter().enumerate() {
            let (base, end) = (batch.header().base_offset, batch.header().next_offset());
            let is_contiguous = if index == 0 {
                base <= next
            } else {
                base == next
            };
            let follows_lost_records = base > next
                && (base <= state.deleted_before_salvage
                    || state
                        .salvaged_in
                        .is_some_and(|epoch| batch.header().leader_epoch < epoch.value()));
            if !(is_contiguous || follows_lost_records) || end.value() <= next {
                let detail = format!("{partition}: {base}..{end} where {next} was due");
                return Err(Violation::new("a reader finds no gap", detail));
            }
            let id = batch_id(batch).ok_or_else(|| phantom(partition, batch))?;
            let sent = state
                .sent
                .get(&id)
                .ok_or_else(|| phantom(partition, batch))?;
            if !same_bytes(&sent.bytes, batch.bytes()) {
                let detail = format!("{partition}: {id:?} at {base}");
                return Err(Violation::new("bytes in are bytes out", detail));
            }
            if sent.outcome == Outcome::Rejected {
                let detail = format!("{partition}: {id:?} at {base}");
                return Err(Violation::new("what was refused is not there", detail));
            }
            state.observe(base, id)?;
            next = end.value();
        }

        Ok(next)
    }

    /// Checks that the final read of `start..end` contained every acknowledged batch that was not
    /// deleted.
    pub(crate) fn check_no_lost_writes(
        &self,
        partition: TopicPartition,
        start: i64,
        end: i64,
    ) -> Result<(), Violation> {
        let Some(state) = self.partitions.get(&partition) else {
            return Ok(());
        };
        for (id, sent) in &state.sent {
            let Outcome::Committed { base } = sent.outcome else {
                continue;
            };
            let deleted = base + sent.records <= start;
            let is_present = base < end && state.batches_by_offset.get(&base) == Some(id);
            if !deleted && !is_present {
                let detail = format!("{partition}: {id:?} at {base}, the log is {start}..{end}");
                return Err(Violation::new("nothing acknowledged is lost", detail));
            }
        }
        Ok(())
    }

    /// Accepts gaps among the deleted records. A salvage can join an old log that still has some of
    /// them to a newer one that starts later.
    pub(crate) fn note_salvage(&mut self, partition: TopicPartition) {
        let state = self.partition_mut(partition);
        state.deleted_before_salvage = state.requested_deletion;
    }

    /// Accepts gaps before the batches of earlier epochs, as a salvage leaves them (ADR 0036).
    pub(crate) fn allow_gaps_before(&mut self, partition: TopicPartition, epoch: LeaderEpoch) {
        self.partition_mut(partition).salvaged_in = Some(epoch);
    }

    /// Reduces a partition's expected state to one replica's contents. Returns the number of
    /// acknowledged batches lost.
    pub(crate) fn keep_only(
        &mut self,
        partition: TopicPartition,
        contents: &ReplicaContents,
    ) -> u64 {
        let state = self.partition_mut(partition);
        state.high_watermarks.clear();
        state.acknowledged.clear();
        state.confirmed_deletion = state.confirmed_deletion.min(contents.start);

        let is_lacking = |base: &i64, id: &mut BatchId| {
            *base >= contents.start && contents.batches.get(base) != Some(id)
        };
        let mut lost = 0;
        for (base, id) in state.batches_by_offset.extract_if(.., is_lacking) {
            let sent = state
                .sent
                .get_mut(&id)
                .expect("only sent batches are observed");
            sent.first_base.take_if(|first_base| *first_base == base);
            if sent.outcome == (Outcome::Committed { base }) {
                sent.outcome = Outcome::Unknown;
                lost += 1;
            }
        }
        lost
    }

    /// The number of batches acknowledged with `acks=all`.
    pub(crate) fn acknowledged_count(&self) -> u64 {
        let all = self
            .partitions
            .values()
            .flat_map(|state| state.sent.values());
        let committed = all.filter(|sent| matches!(sent.outcome, Outcome::Committed { .. }));
        u64::try_from(committed.count()).unwrap_or(u64::MAX)
    }
}

impl Partition {
    fn observe(&mut self, base: i64, id: BatchId) -> Result<(), Violation> {
        let before = *self.batches_by_offset.entry(base).or_insert(id);
        if before != id {
            let detail = format!("{before:?} and {id:?} at {base}");
            return Err(Violation::new("an offset holds one thing", detail));
        }
        let sent = self.sent.get_mut(&id).expect("the caller found it");
        let end = base + sent.records;
        let after = self.batches_by_offset.range(base + 1..end).next();
        if let Some((other, other_id)) = after {
            let detail = format!("{id:?} at {base}..{end} and {other_id:?} at {other}");
            return Err(Violation::new("an offset holds one thing", detail));
        }
        let first_base = *sent.first_base.get_or_insert(base);
        if first_base != base && (sent.idempotent || sent.attempts == 1) {
            let detail = format!("{id:?} at {first_base} and at {base}");
            return Err(Violation::new("nothing is there twice", detail));
        }
        Ok(())
    }
}

fn phantom(partition: TopicPartition, batch: &StoredBatch) -> Violation {
    let detail = format!("{partition}: {:?}", batch.header());
    Violation::new("nobody reads what nobody sent", detail)
}

/// The id in the first record's key.
pub(crate) fn batch_id(batch: &StoredBatch) -> Option<BatchId> {
    let unpacked = batch.unpack().ok()?;
    let first = unpacked.records().next()?.ok()?;
    let key: [u8; 8] = first.key?.as_ref().try_into().ok()?;
    Some(BatchId(u64::from_be_bytes(key)))
}

/// Whether the stored bytes equal the sent ones, except for the base offset and the leader epoch.
pub(crate) fn same_bytes(sent: &[u8], stored: &[u8]) -> bool {
    const BASE_OFFSET: std::ops::Range<usize> = 0..8;
    const LEADER_EPOCH: std::ops::Range<usize> = 12..16;
    sent.len() == stored.len()
        && sent.len() >= HEADER_BYTES
        && sent[BASE_OFFSET.end..LEADER_EPOCH.start] == stored[BASE_OFFSET.end..LEADER_EPOCH.start]
        && sent[LEADER_EPOCH.end..] == stored[LEADER_EPOCH.end..]
}
