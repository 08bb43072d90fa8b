//! Notices when compaction has removed unread records that a table with upserts needs.
//!
//! Usually a later record of the same key stands in for a removed one. That fails if the later
//! record was a tombstone and has expired, or if it belongs to another source table.

use std::ops::Range;
use std::sync::Arc;

use flow_connect::kafka::Polled;
use flow_connect::{Context, Error, Result};
use flow_iceberg::write::Offsets;
use serde::{Deserialize, Serialize};
use thalweg_client::legacy::{Converted, split_first};
use thalweg_client::{Client, ClientError, OffsetAt, Retry, check};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::fetch_response::PartitionData;

use super::offsets::{has_reached, list_offsets};
use crate::clock;

const MARK_INTERVAL_MS: i64 = 60_000;
const FETCH_BYTES: i32 = 1 << 20;
/// The last version that names topics.
const FETCH_VERSION: i16 = 12;

/// No tombstone that the table needs, from these offsets on, had begun to age at this time.
#[derive(Serialize, Deserialize)]
struct Mark {
    offsets: Offsets,
    time_ms: i64,
}

/// What the checkpoint keeps.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    /// The newest one that the table has reached.
    mark: Option<Mark>,
    /// The least `delete.retention.ms` since the mark; none if the topic was not compacted. A
    /// change of the topic's configuration brings no record back.
    tombstone_life_ms: Option<i64>,
    /// The records before these offsets may have replaced unread ones.
    pub(super) replacing_until: Offsets,
}

impl History {
    /// Without a checkpoint, only what the table stores is known.
    pub(super) fn after_reset(replacing_until: Offsets) -> Self {
        Self {
            replacing_until,
            ..Self::default()
        }
    }
}

pub(super) struct CompactionWatch<'a> {
    client: Arc<Client>,
    context: &'a Context,
    /// The topic, or its source if it is a view.
    stored_in: String,
    /// Whether the keys of other tables can replace those of this one.
    shares_keys: bool,
    pub(super) history: History,
    /// With the `delete.retention.ms` of its time.
    next_mark: Option<(Mark, Option<i64>)>,
    next_mark_due_ms: i64,
    /// Where the next response of each partition starts.
    fetched: Offsets,
    /// Up to these offsets, nothing was read that a tombstone could delete.
    empty_at: Offsets,
    /// The topic's end when reading began. What was compacted before, and how, is not known.
    first_ends: Offsets,
    /// Whether the table then had nothing of the topic.
    is_backfill: bool,
    has_asked_for_comparison: bool,
    has_warned: bool,
}

impl<'a> CompactionWatch<'a> {
    /// Reading starts at `offsets`.
    pub(super) async fn new(
        client: Arc<Client>,
        context: &'a Context,
        shares_keys: bool,
        mut history: History,
        offsets: &Offsets,
        is_backfill: bool,
    ) -> Result<Self> {
        // A rollback can move the table before the mark.
        history
            .mark
            .take_if(|it| !has_reached(offsets, &it.offsets));
        let mut empty_at = Offsets::new();
        if is_backfill {
            empty_at.clone_from(offsets);
            history.mark = Some(Mark {
                offsets: offsets.clone(),
                time_ms: clock::now_ms(),
            });
        }
        Ok(Self {
            first_ends: list_offsets(&client, &context.topic, offsets, OffsetAt::Latest).await?,
            client,
            context,
            stored_in: context.topic.clone(),
            shares_keys,
            history,
            next_mark: None,
            next_mark_due_ms: 0,
            fetched: offsets.clone(),
            empty_at,
            is_backfill,
            has_asked_for_comparison: false,
            has_warned: false,
        })
    }

    /// Whether compaction may have removed an unread record with the key of this one.
    pub(super) fn may_replace_unread(&self, partition: i32, offset: i64) -> bool {
        Some(&offset) < self.history.replacing_until.get(&partition)
    }

    /// Notes how current the table is, and returns whether the history needs a checkpoint.
    pub(super) async fn advance(&mut self, committed: &Offsets) -> Result<bool> {
        let time_ms = clock::now_ms();
        if self.next_mark.is_none() && time_ms >= self.next_mark_due_ms {
            // Compaction never passes the last stable offset.
            let (topic, at) = (&self.context.topic, OffsetAt::LastStable);
            let offsets = list_offsets(&self.client, topic, &self.fetched, at).await?;
            let life_ms = match self.tombstone_life_ms().await {
                // The right to read the configuration is needed only once records are missing.
                Err(Error::Failed(_)) => None,
                life_ms => life_ms?,
            };
            self.next_mark = Some((Mark { offsets, time_ms }, life_ms));
            self.next_mark_due_ms = time_ms + MARK_INTERVAL_MS;
        }

        let reached = self
            .next_mark
            .take_if(|(it, _)| has_reached(committed, &it.offsets));
        let Some((mark, life_ms)) = reached else {
            return Ok(false);
        };
        (self.history.mark, self.history.tombstone_life_ms) = (Some(mark), life_ms);
        Ok(life_ms.is_some())
    }

    /// Reports a gap if the table could be wrong without the records that a response lacks.
    /// Returns whether only a comparison of the table's keys with the topic's can tell, because
    /// `delete.retention.ms` may have been lower while the connector was stopped.
    pub(super) async fn check(&mut self, polled: &Polled) -> Result<bool> {
        let partition = polled.partition;
        let start = self.fetched.insert(partition, polled.next_offset);
        let skipped = skipped_offsets(start.unwrap_or_default(), polled);
        if skipped.is_empty() || self.has_warned {
            return Ok(false);
        }

        let life_ms = match self.tombstone_life_ms().await {
            Err(Error::Failed(cause)) => Err(cause),
            Err(error) => return Err(error),
            Ok(_) => Ok(self.history.tombstone_life_ms),
        };
        let affected = match self.find_removed(partition, &skipped).await {
            Ok(Some(affected)) => affected,
            Ok(None) => return Ok(false),
            // The right to read a view does not include its source.
            Err(Error::Failed(cause)) if self.stored_in != self.context.topic => {
                let cause = format!(
                    "only with READ on the view's source can the connector tell filtered records \
                     from compacted ones: {cause}"
                );
                return self
                    .report(partition, skipped[0].start, &cause)
                    .map(|()| false);
            }
            Err(error) => return Err(error),
        };
        self.history.replacing_until.insert(partition, affected.end);

        let mark = self.history.mark.as_ref();
        let behind_ms = mark.map_or(i64::MAX, |it| clock::now_ms() - it.time_ms);
        let is_old = Some(&affected.start) < self.first_ends.get(&partition);
        let cause = match life_ms {
            Err(cause) => format!(
                "only with DESCRIBE_CONFIGS can the connector tell whether the table needs them: \
                 {cause}"
            ),
            Ok(_) if self.shares_keys => {
                "with `source-table`, compaction loses changes, since keys \
                 and tombstones name no table; give each table a topic of its own"
                    .to_owned()
            }
            Ok(None) if !(is_old && self.is_backfill) => {
                "the topic was compacted for a while, or an edge node has left them out, and they \
                 may have been deletions"
                    .to_owned()
            }
            Ok(Some(life_ms))
                if behind_ms >= life_ms && start != self.empty_at.get(&partition).copied() =>
            {
                format!(
                    "the table may be more than delete.retention.ms={life_ms} behind, so compaction \
                 may have removed deletions; drop the table and use --reset to write it again"
                )
            }
            Ok(_) if is_old && !self.is_backfill => {
                return Ok(!std::mem::replace(&mut self.has_asked_for_comparison, true));
            }
            Ok(_) => return Ok(false),
        };
        self.report(partition, affected.start, &cause)
            .map(|()| false)
    }

    fn report(&mut self, partition: i32, offset: i64, cause: &str) -> Result<()> {
        self.has_warned = true;
        self.context.gap(format_args!(
            "partition {partition} of topic '{}' lacks unread records at offset {offset}: {cause}",
            self.context.topic
        ))
    }

    /// The present value, which the history also notes. None unless the topic is compacted.
    async fn tombstone_life_ms(&mut self) -> Result<Option<i64>> {
        let mut configs = self.client.topic_configs(&self.stored_in).await?;
        if let Some(source) = configs.remove("view.source").filter(|it| !it.is_empty()) {
            configs = self.client.topic_configs(&source).await?;
            self.stored_in = source;
        }
        let is_compacted = configs
            .get("cleanup.policy")
            .is_some_and(|it| it.contains("compact"));
        let life_ms = configs
            .get("delete.retention.ms")
            .and_then(|it| it.parse().ok());
        let life_ms = is_compacted.then_some(life_ms.unwrap_or(0));
        let least = &mut self.history.tombstone_life_ms;
        *least = life_ms.into_iter().chain(*least).min();
        Ok(life_ms)
    }

    /// From the first skipped offset that the log lacks, to the log's end. A consumer also skips
    /// transaction markers and aborted records, and only the batches tell the difference.
    async fn find_removed(
        &self,
        partition: i32,
        skipped: &[Range<i64>],
    ) -> Result<Option<Range<i64>>> {
        let (mut data, mut verified) = (PartitionData::default(), 0);
        for range in skipped {
            while verified < range.end {
                let offset = verified.max(range.start);
                let batch = match next_batch(&mut data) {
                    Some(batch) => Some(batch),
                    None => {
                        data = self.fetch(partition, offset).await?;
                        next_batch(&mut data).filter(|(offsets, _)| offsets.end > offset)
                    }
                };
                match batch {
                    Some((offsets, _)) if offsets.end <= offset => {}
                    Some((offsets, records))
                        if offsets.start <= offset && offsets.end - offsets.start == records =>
                    {
                        verified = offsets.end;
                    }
                    Some(_) => return Ok(Some(offset..data.high_watermark)),
                    // A new leader may not have reached the offset yet, or a quota applies.
                    None => {
                        return Err(Error::Unavailable(format!(
                            "partition {partition} of topic '{}' has no batch at offset {offset}",
                            self.stored_in
                        )));
                    }
                }
            }
        }
        Ok(None)
    }

    async fn fetch(&self, partition: i32, offset: i64) -> Result<PartitionData> {
        let mut retry = Retry::within(self.client.timeout());
        loop {
            match self.fetch_once(partition, offset).await {
                Ok(data) => return Ok(data),
                Err(error) => {
                    self.client.forget(&self.stored_in);
                    retry.after(error).await?;
                }
            }
        }
    }

    async fn fetch_once(
        &self,
        partition: i32,
        fetch_offset: i64,
    ) -> Result<PartitionData, ClientError> {
        let topic = self.client.topic(&self.stored_in).await?;
        let (leader, current_leader_epoch) = topic.leader(partition)?;
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: self.client.timeout_ms() / 2,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            session_epoch: -1,
            topics: vec![FetchTopic {
                topic: topic.name.as_str().into(),
                topic_id: topic.id,
                partitions: vec![FetchPartition {
                    partition,
                    current_leader_epoch,
                    fetch_offset,
                    partition_max_bytes: FETCH_BYTES,
                    ..FetchPartition::default()
                }],
            }],
            ..FetchRequest::default()
        };
        let connection = self.client.broker(leader).await?;
        let response = connection.send_at_most(&request, FETCH_VERSION).await?;
        let mut partitions = response.responses.into_iter().flat_map(|it| it.partitions);
        let data = partitions.next().unwrap_or_default();
        let subject = format!("cannot check topic '{}' for compacted records", topic.name);
        check(data.error_code, &subject).map(|()| data)
    }
}

/// Removes the first batch, and returns its offsets and the number of its records.
fn next_batch(data: &mut PartitionData) -> Option<(Range<i64>, i64)> {
    let batch = split_first(data.records.as_mut()?, Converted::Uncompressed).ok()?;
    let header = batch.header();
    Some((
        header.base_offset..header.next_offset().value(),
        header.record_count.into(),
    ))
}

/// The offsets from `next` on that a response passes without a record.
fn skipped_offsets(mut next: i64, polled: &Polled) -> Vec<Range<i64>> {
    let offsets = polled.records.iter().filter_map(|record| record.offset);
    offsets
        .chain([polled.next_offset])
        .map(|offset| std::mem::replace(&mut next, offset + 1)..offset)
        .filter(|skipped| !skipped.is_empty())
        .collect()
}
