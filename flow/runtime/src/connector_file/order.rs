//! Gives a sink the changes of each key in order, although they can be in several partitions.
//!
//! A sink writes one partition at a time. So the records are merged by their timestamps, and are
//! collected for each partition until one has the key of another partition's, or is a `TRUNCATE`.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;

use flow_connector_api::sink::Deletions;
use flow_connector_api::source::position;
use flow_connector_api::{Record, Result};
use flow_kafka::client::{Offsets, Polled, TopicReader};
use flow_kafka::reconcile::{Consumer, Merge, MovedKeys, Obstacle, Run, TruncationOrder};

use super::Runtime;

const TIMES: &str = "times";

/// The records of each partition that wait for their write.
pub(super) type Pending = BTreeMap<i32, Polled>;

/// The records of several partitions on their way to a sink that updates rows.
pub(super) struct Order {
    pub(super) merge: Merge,
    /// What is left of the last run.
    run: Option<Run>,
    /// The partition of each pending key, by the key's hash.
    pending_keys: HashMap<u64, i32>,
    times: TruncationOrder,
    /// Whether the sink reads all partitions, so that a `TRUNCATE` concerns no other sink's rows.
    reads_all: bool,
    /// The check of the backlog, until the sink has caught up.
    moved_keys: Option<MovedKeys>,
}

impl Order {
    /// Starts to merge the records from `offsets` on.
    pub(super) async fn new(
        runtime: &Runtime<'_>,
        reader: &TopicReader,
        offsets: &Offsets,
    ) -> Result<Self> {
        let (client, topic) = (&runtime.claim.client, &runtime.context.topic);
        let moved_keys = MovedKeys::open(
            Consumer::Sink,
            client,
            topic,
            reader.partition_count(),
            offsets,
        );
        Ok(Self {
            merge: Merge::new(offsets),
            run: None,
            pending_keys: HashMap::new(),
            times: position(&runtime.positions, TIMES)?.unwrap_or_default(),
            reads_all: offsets.len() == reader.partition_count(),
            moved_keys: Some(moved_keys.await?),
        })
    }

    pub(super) fn checkpoint(&self, runtime: &mut Runtime<'_>) {
        runtime.set_position(TIMES.to_owned(), Some(serde_json::json!(self.times)));
    }

    pub(super) fn on_caught_up(&mut self) {
        self.moved_keys = None;
    }

    /// Moves records to `pending`. Returns whether those must be written before any further one.
    pub(super) async fn fill(
        &mut self,
        runtime: &Runtime<'_>,
        format: &dyn Deletions,
        reader: &mut TopicReader,
        pending: &mut Pending,
    ) -> Result<bool> {
        if pending.is_empty() {
            self.pending_keys.clear();
        }
        let (client, topic) = (&runtime.claim.client, &runtime.context.topic);
        if self.run.is_none() && self.merge.begin_round(client, topic).await? {
            reader.check_partitions().await?;
        }
        while let Some(mut run) = self.run.take().or_else(|| self.merge.take(reader)) {
            let partition = run.polled.partition;
            while let Some(record) = run.polled.records[run.records.clone()].first() {
                let is_truncation = format.is_truncation(record);
                let key = record.key.as_ref();
                let hash = key.map(|it| self.pending_keys.hasher().hash_one(it));
                let holder = hash.map(|it| *self.pending_keys.entry(it).or_insert(partition));
                if !pending.is_empty()
                    && (is_truncation || holder.is_some_and(|it| it != partition))
                {
                    self.run = Some(run);
                    return Ok(true);
                }

                let is_admitted = self.admits(runtime, partition, record, is_truncation);
                let admitted = is_admitted.await?.then(|| record.clone());
                run.records.start += 1;
                append(pending, &run, admitted);
                if is_truncation {
                    self.run = Some(run);
                    return Ok(true);
                }
            }
            append(pending, &run, None);
        }
        Ok(false)
    }

    /// Returns whether a record is to be written.
    async fn admits(
        &mut self,
        runtime: &Runtime<'_>,
        partition: i32,
        record: &Record,
        is_truncation: bool,
    ) -> Result<bool> {
        let (context, time) = (runtime.context, record.timestamp.unwrap_or(i64::MIN));
        if is_truncation && !self.reads_all {
            let cause = "a TRUNCATE would also delete the rows of the partitions that the sink does not read; remove `meta.consumer.partition`";
            return context.gap(cause).map(|()| false);
        }
        if !self.times.fits(partition, time, is_truncation) {
            Consumer::Sink.report_proven(context, &Obstacle::UnorderedTruncation)?;
        }

        // Timestamps that go back within a partition mislead the merge.
        if let Some(keys) = self.moved_keys.as_mut().filter(|_| !is_truncation)
            && let is_late = self.times.is_late(partition, time)
            && keys
                .is_superseded(context, partition, record, is_late)
                .await?
        {
            return Ok(false);
        }
        Ok(self.times.note(partition, time, is_truncation))
    }
}

/// Advances a partition's pending records to the start of `rest`.
fn append(pending: &mut Pending, rest: &Run, record: Option<Record>) {
    let Polled {
        partition,
        records,
        next_offset,
        leader_epochs,
    } = &*rest.polled;
    let own = pending.entry(*partition).or_insert_with(|| Polled {
        partition: *partition,
        records: Vec::new(),
        next_offset: 0,
        leader_epochs: leader_epochs.clone(),
    });
    own.records.extend(record);
    let next = records.get(rest.records.start).and_then(|it| it.offset);
    own.next_offset = next.unwrap_or(*next_offset);
    if own.leader_epochs != *leader_epochs {
        own.leader_epochs = leader_epochs.clone();
    }
}
