//! Keeps the records of a key in order when they are in several partitions.
//!
//! It gives a [`Merge`] its rounds. Timestamps that go back within a partition can mislead the
//! merge, so the writer also compares each change with those of its key in the same round.

use flow_connector_api::Result;
use flow_kafka::client::{TopicReader, has_reached};
use flow_kafka::reconcile::{Consumer, Merge, MovedKeys};

use super::Runtime;
use super::recall::recall_keys;
use crate::commit::Offsets;
use crate::topic::TopicSink;

/// Divides the merge of partitions into rounds, and tracks where each round starts.
pub(super) struct Order {
    pub(super) merge: Merge,
    /// The check of the backlog, until the first round ends.
    pub(super) moved_keys: Option<MovedKeys>,
    /// Where the current or the next round starts.
    round_start: Offsets,
    /// The start of the round at the table's last commit, for the checkpoint.
    pub(super) committed_round_start: Offsets,
    pub(super) is_in_round: bool,
}

impl Order {
    /// Continues at `offsets`, after reading the keys of the interrupted round again. That moves
    /// the reader.
    pub(super) async fn resume(
        runtime: &Runtime<'_>,
        sink: &mut TopicSink<'_>,
        reader: &mut TopicReader,
        round_start: Option<Offsets>,
        log_starts: &Offsets,
        offsets: &Offsets,
    ) -> Result<Self> {
        // After a rollback or a reset, the round may have begun anywhere.
        let round_start = round_start.filter(|it| has_reached(offsets, it));
        let round_start = round_start.unwrap_or_else(|| reader.starts.clone());
        let mut starts = log_starts.clone();
        for (partition, start) in &mut starts {
            *start = round_start.get(partition).copied().unwrap_or(0).max(*start);
        }
        let passed = Offsets::new();
        recall_keys(runtime, sink, reader, &starts, offsets, &passed, None).await?;

        let (client, topic) = (runtime.job.client(), &runtime.context.topic);
        let moved_keys = MovedKeys::open(
            Consumer::Iceberg,
            client,
            topic,
            reader.partition_count(),
            offsets,
        );
        Ok(Self {
            moved_keys: Some(moved_keys.await?),
            merge: Merge::new(offsets),
            committed_round_start: round_start.clone(),
            round_start,
            is_in_round: false,
        })
    }

    /// Ends the round if all its records are staged.
    pub(super) fn end_round(&mut self, staged: &Offsets, sink: &mut TopicSink<'_>) -> Result<()> {
        if self.is_in_round && self.merge.is_round_complete() {
            (self.is_in_round, self.moved_keys) = (false, None);
            self.round_start.clone_from(staged);
            sink.writer().map_or(Ok(()), |it| it.forget_arrivals())?;
        }
        Ok(())
    }

    pub(super) fn on_committed(&mut self) {
        self.committed_round_start.clone_from(&self.round_start);
    }
}
