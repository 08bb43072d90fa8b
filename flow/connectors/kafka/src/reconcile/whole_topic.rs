//! Reads all records of a topic once, beside its consumer.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_connector_api::Result;
use flow_connector_api::source::Positions;
use thalweg_client::{Client, OffsetAt, TopicPartition};

use super::{CleanupPolicy, Consumer, Evidence, Removals, Survey, Verdict};
use crate::client::{Offsets, Partitions, Polled, ReaderOptions, Start, TopicReader, list_offsets};

const FETCH_BYTES: i32 = 1 << 20;

/// One reading of all partitions of a topic, which surveys their keys.
pub struct WholeTopic {
    reader: TopicReader,
    unread: Offsets,
    /// The keys of the records so far.
    pub survey: Survey,
    /// The partitions in which an offset has no record.
    pub holes: BTreeSet<i32>,
}

impl WholeTopic {
    /// Starts at the beginning of each partition.
    pub async fn open(client: &Arc<Client>, topic: &str, has_json_values: bool) -> Result<Self> {
        let options = ReaderOptions {
            partitions: Partitions::default(),
            start: Start::FromBeginning(0),
            fetch_bytes: FETCH_BYTES,
        };
        client.forget(topic);
        let mut reader = TopicReader::open(
            client,
            topic,
            &options,
            &Positions::new(),
            Default::default(),
        )
        .await?;
        let ends = list_offsets(client, topic, &reader.starts, OffsetAt::LastStable).await?;
        let mut unread = reader.starts.clone();
        unread.retain(|partition, start| *start < ends[partition]);
        for (partition, start) in &unread {
            reader.seek(*partition, *start);
        }
        Ok(Self {
            reader,
            unread,
            survey: Survey::new(topic, ends.len(), &ends, has_json_values),
            holes: BTreeSet::new(),
        })
    }

    /// Makes the survey look for tables that share keys.
    pub async fn include_tables(&mut self, client: &Arc<Client>) -> Result<()> {
        self.survey.include_tables(client, &self.unread).await
    }

    /// Reads the rest only for the survey.
    pub async fn finish(&mut self) -> Result<()> {
        while self.read().await?.is_some() {}
        Ok(())
    }

    /// Returns the next records, or `None` after the last. A record that is compacted meanwhile has
    /// a successor, so the reading has no fixed end.
    pub async fn read(&mut self) -> Result<Option<Vec<Polled>>> {
        if self.unread.is_empty() {
            return Ok(None);
        }
        let responses = self.reader.poll().await?;
        for Polled {
            partition, records, ..
        } in &responses
        {
            self.survey.note(*partition, records)?;
            if self.reader.holes_end(*partition) > 0 {
                self.holes.insert(*partition);
            }
            if !self.reader.is_behind(*partition) {
                self.reader.set_paused(*partition, true);
                self.unread.remove(partition);
            }
        }
        Ok(Some(responses))
    }
}

/// Judges for a query whether the newest record of each key in a topic is its current row.
pub async fn judge_current_rows(client: &Arc<Client>, topic: &str) -> Result<Verdict> {
    let mut whole = WholeTopic::open(client, topic, true).await?;
    let mut removals = Removals::of_topic(client, topic, &whole.unread).await;
    whole.finish().await?;

    // The holes of a view are its filter's, unless its source is compacted.
    let policy = CleanupPolicy::read(client, topic).await?;
    let is_filtered = policy.source.is_some() && policy.is_compacted == Some(false);
    let (mut lossy, mut evidence) = (BTreeSet::new(), Evidence::None);
    for &index in whole.holes.iter().filter(|_| !is_filtered) {
        let found = removals
            .look_up(&TopicPartition::new(topic, index))
            .await?
            .since(0)
            .evidence();
        lossy.extend((found > Evidence::None).then_some(index));
        evidence = evidence.max(found);
    }

    let subject = format!("topic '{topic}'");
    Ok(
        match (whole.survey.obstacle(&lossy)?, whole.survey.unordered) {
            (Some(obstacle), _) => Consumer::Query.judge(&subject, evidence, &obstacle, false),
            (None, Some(obstacle)) => {
                Consumer::Query.judge(&subject, Evidence::Proven, &obstacle, false)
            }
            (None, None) => Verdict::Continue,
        },
    )
}
