//! Keeps the records of a key in order when they are in several partitions.
//!
//! It gives a [`Merge`] its rounds. Timestamps that go back within a partition can mislead the
//! merge, so each record is also compared with the earlier ones of its key in the same round.

use flow_connect::kafka::TopicReader;
use flow_connect::{Record, Result};
use flow_iceberg::topic::KeyTimes;
use flow_iceberg::write::Offsets;
use thalweg_client::{Client, OffsetAt};
use tokio::time::Instant;

use super::merge::Merge;
use super::offsets::{has_reached, list_offsets};
use super::runtime::TICK;

pub(super) struct Order {
    pub(super) merge: Merge,
    times: KeyTimes,
    /// Where the current or the next round starts.
    round_start: Offsets,
    /// The same as of the table's last commit, for the checkpoint.
    pub(super) committed_round_start: Offsets,
    is_in_round: bool,
    next_round_at: Instant,
}

impl Order {
    /// Continues at `offsets`, after reading the keys of the interrupted round again. That moves
    /// the reader.
    pub(super) async fn resume(
        reader: &mut TopicReader,
        round_start: Option<Offsets>,
        log_starts: &Offsets,
        offsets: &Offsets,
        memory_bytes: usize,
    ) -> Result<Self> {
        // After a rollback or a reset, the round may have begun anywhere.
        let round_start = round_start.filter(|it| has_reached(offsets, it));
        let round_start = round_start.unwrap_or_else(|| reader.starts.clone());
        let (times, mut unread) = (KeyTimes::new(memory_bytes)?, Offsets::new());
        for (&partition, &end) in offsets {
            let start = round_start.get(&partition).max(log_starts.get(&partition));
            if let Some(&start) = start.filter(|start| **start < end) {
                reader.seek(partition, start);
                unread.insert(partition, end);
            }
        }
        while !unread.is_empty() {
            for polled in reader.poll().await? {
                let (partition, end) = (polled.partition, offsets[&polled.partition]);
                for record in polled.records.iter().filter(|it| it.offset < Some(end)) {
                    times.note(partition, record)?;
                }
                if polled.next_offset >= end || !reader.is_behind(partition) {
                    reader.set_paused(partition, true);
                    unread.remove(&partition);
                }
            }
        }
        for partition in offsets.keys() {
            reader.set_paused(*partition, false);
        }

        Ok(Self {
            merge: Merge::new(offsets),
            times,
            committed_round_start: round_start.clone(),
            round_start,
            is_in_round: false,
            next_round_at: Instant::now(),
        })
    }

    /// Begins a round if records wait for one.
    pub(super) async fn begin_round(
        &mut self,
        client: &Client,
        topic: &str,
        read: &Offsets,
    ) -> Result<()> {
        if self.is_in_round || self.merge.is_empty() || Instant::now() < self.next_round_at {
            return Ok(());
        }
        // The last stable offset would leave out the records behind an open transaction.
        let due = list_offsets(client, topic, read, OffsetAt::Latest).await?;
        let known = list_offsets(client, topic, read, OffsetAt::Latest).await?;
        self.merge.begin_round(&due, &known);
        (self.is_in_round, self.next_round_at) = (true, Instant::now() + TICK);
        Ok(())
    }

    /// Ends the round if all its records are staged.
    pub(super) fn end_round(&mut self, staged: &Offsets) -> Result<()> {
        if self.is_in_round && self.merge.is_round_complete() {
            self.is_in_round = false;
            self.round_start.clone_from(staged);
            self.times.clear()?;
        }
        Ok(())
    }

    pub(super) fn on_committed(&mut self) {
        self.committed_round_start.clone_from(&self.round_start);
    }

    /// Why a record must not be applied, if so.
    pub(super) fn objection(&self, partition: i32, record: &Record) -> Result<Option<String>> {
        Ok(self.times.note(partition, record)?.map(|other| {
            format!(
                "a newer record of its key in partition {other} was applied first, because the \
                 timestamps of partition {partition} go back"
            )
        }))
    }
}
