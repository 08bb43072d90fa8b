//! The records that a job has read from a table, and that another engine would read again.

use std::ops::Range;
use std::sync::Arc;

use flow_model::{Need, Row};
use flow_plan::{Source, Table};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use thalweg_client::{Client, Fetcher, FetcherConfig, OffsetAt, Offsets, TopicPartition};

use super::decoder::RecordDecoder;
use super::scan::Bound;
use super::{KafkaTable, registry};
use crate::client::{MARK, Position};

/// The offsets of one partition.
pub struct Extent {
    /// The topic and the index of the partition.
    pub partition: TopicPartition,
    /// The name of its checkpoint.
    pub name: String,
    /// Where the table starts, or the first record if that is unknown or deleted.
    pub start: Position,
    /// Whether records of the table have been deleted.
    pub is_truncated: bool,
    /// The offsets that the partition still has.
    pub retained: Range<i64>,
}

/// A connection to the topics of a table.
pub struct History {
    table: KafkaTable,
    needs: Vec<Need>,
    /// The client of the table's cluster.
    pub client: Arc<Client>,
    /// The offsets of each partition that the table reads.
    pub extents: Vec<Extent>,
}

/// Whether the options of a table tell at which records a job began to read it.
pub fn has_fixed_start(table: &Table) -> bool {
    KafkaTable::parse(table).is_ok_and(|table| {
        !matches!(
            table.scan.start,
            Bound::Group | Bound::At(OffsetAt::Latest) | Bound::Near(..)
        )
    })
}

/// The consumer group to which Flink commits the offsets of a table.
pub fn flink_group(table: &Table) -> Option<String> {
    let scan = KafkaTable::parse(table).ok()?.scan;
    scan.group.filter(|_| scan.commits_offsets)
}

impl History {
    /// Connects to the cluster of a source, and lists the offsets of its partitions.
    pub async fn open(source: &Source, defaults: &ClusterConfig) -> Result<Self> {
        let table = KafkaTable::parse(&registry::with_defaults(&source.table, defaults))?;
        let client = table
            .cluster
            .with_defaults(defaults)
            .connect()
            .await?
            .client;
        let (scan, earliest) = (&table.scan, &Bound::At(OffsetAt::Earliest));
        let start = if has_fixed_start(&source.table) {
            &scan.start
        } else {
            earliest
        };

        let mut extents = Vec::new();
        for topic in scan.topics.describe(&client).await? {
            let indexes = Vec::from_iter(topic.partitions.iter().map(|it| it.index));
            let resolve = |bound| scan.resolve(&client, bound, &topic.name, &indexes);
            let (firsts, starts) = (resolve(earliest).await?, resolve(start).await?);
            let ends = resolve(&Bound::At(OffsetAt::Latest)).await?;
            for (at, index) in indexes.iter().enumerate() {
                let wanted = match start {
                    // The group's offsets, to which an unlisted partition falls back, have moved.
                    Bound::Specific(offsets) => offsets.get(index).copied().unwrap_or(0),
                    _ if starts[at] == firsts[at] => 0,
                    _ => starts[at],
                };
                extents.push(Extent {
                    partition: TopicPartition::new(topic.name.as_str(), *index),
                    name: format!("{}-{index}", topic.name),
                    start: Position::new(&topic, wanted.max(firsts[at])),
                    is_truncated: wanted < firsts[at],
                    retained: firsts[at]..ends[at],
                });
            }
        }
        Ok(Self {
            table,
            needs: source.needs.clone(),
            client,
            extents,
        })
    }

    /// Whether the table has a single topic.
    pub fn has_one_topic(&self) -> bool {
        self.table.scan.topics.single().is_some()
    }

    /// What the table's consumer group has committed for its topics.
    pub async fn committed(&self) -> Result<Offsets> {
        let scan = &self.table.scan;
        let Some(group) = &scan.group else {
            return Ok(Offsets::new());
        };
        let mut offsets = self.client.committed_offsets(group).await?;
        offsets.retain(|partition, _| scan.topics.contains(&partition.topic));
        Ok(offsets)
    }

    /// Returns the committed offsets that a job of the worker has [marked](MARK).
    pub async fn marked(&self, group: &str) -> Result<Offsets> {
        let mut commits = self.client.commits(group).await?;
        commits.retain(|at, (_, metadata)| {
            metadata == MARK && self.table.scan.topics.contains(&at.topic)
        });
        Ok(commits
            .into_iter()
            .map(|(at, (offset, _))| (at, offset))
            .collect())
    }

    /// Visits the rows in a range, each with its offset. Records that are no rows are left out.
    pub async fn read(
        &self,
        partition: &TopicPartition,
        mut range: Range<i64>,
        visit: &mut dyn FnMut(i64, &Row),
    ) -> Result<()> {
        let config = FetcherConfig {
            read_committed: self.table.scan.read_committed,
            ..FetcherConfig::default()
        };
        let mut fetcher = Fetcher::new(Arc::clone(&self.client), config);
        let mut decoder = RecordDecoder::new(&self.table.layout, &self.needs);
        fetcher.seek(partition.clone(), range.start);

        while !range.is_empty() {
            for fetched in fetcher.poll().await? {
                let corrupt = |cause| {
                    format!(
                        "{partition} is corrupt after offset {}: {cause}",
                        fetched.offset
                    )
                };
                for batch in &fetched.batches {
                    let (unpacked, mut entries) = (batch.unpack().map_err(corrupt)?, Vec::new());
                    for record in unpacked.records() {
                        entries.push((record.map_err(corrupt)?, batch.header()));
                    }
                    entries.retain(|(record, _)| range.contains(&record.offset.value()));

                    let decoded = decoder.decode(partition, &entries)?;
                    for (offset, row) in decoded.offsets.iter().zip(&decoded.rows) {
                        visit(*offset, row);
                    }
                }
                range.start = fetched.next_offset;
            }
        }
        Ok(())
    }
}
