//! The records that a job has read from a table, and that another engine would read again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use flow_model::{Need, Row};
use flow_plan::{Source, Table};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use thalweg_client::{Client, Fetcher, FetcherConfig, OffsetAt, Offsets, TopicPartition};
use thalweg_model::batch::{BatchHeader, Record};

use super::decoder::RecordDecoder;
use super::scan::Bound;
use super::{KafkaTable, registry};
use crate::client::{MARK, Position};
use crate::reconcile::{CleanupPolicy, Removals};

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

/// Receives the rows of a batch, their offsets, and its header.
pub type VisitBatch<'a> = dyn FnMut(Vec<Row>, &[i64], &BatchHeader) -> Result<()> + 'a;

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

/// Whether a table starts at its first record if its consumer group has no offsets.
pub fn falls_back_to_earliest(table: &Table) -> bool {
    KafkaTable::parse(table).is_ok_and(|table| {
        table.scan.start == Bound::Group && table.scan.reset == Some(OffsetAt::Earliest)
    })
}

/// Whether a sink asks to be written in transactions.
pub fn is_transactional(table: &Table) -> bool {
    KafkaTable::parse(table).is_ok_and(|table| table.is_transactional)
}

/// The consumer group to which Flink commits the offsets of a table.
pub fn flink_group(table: &Table) -> Option<String> {
    let scan = KafkaTable::parse(table).ok()?.scan;
    scan.group.filter(|_| scan.commits_offsets)
}

impl History {
    /// Connects to the cluster of a source, and lists the offsets of its partitions.
    pub async fn open(source: &Source, defaults: &ClusterConfig) -> Result<Self> {
        let mut resolved = source.table.clone();
        // A command may lack the secrets that the workers have.
        resolved.options = flow_state::secrets::resolve_all(&resolved.options, None)
            .map_err(flow_state::Error::Interrupted)?;
        let table = KafkaTable::parse(&registry::with_defaults(&resolved, defaults))?;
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

    /// Returns where a new job would start now, by partition.
    pub async fn starts(&self) -> Result<BTreeMap<String, Position>> {
        let (scan, mut starts) = (&self.table.scan, BTreeMap::new());
        for extents in self
            .extents
            .chunk_by(|a, b| a.partition.topic == b.partition.topic)
        {
            let indexes = Vec::from_iter(extents.iter().map(|it| it.partition.partition));
            let offsets = scan
                .resolve(
                    &self.client,
                    &scan.start,
                    &extents[0].partition.topic,
                    &indexes,
                )
                .await?;
            for (extent, offset) in extents.iter().zip(offsets) {
                let offset = offset.max(extent.retained.start);
                starts.insert(
                    extent.name.clone(),
                    Position {
                        offset,
                        ..extent.start.clone()
                    },
                );
            }
        }
        Ok(starts)
    }

    /// Returns the first offset of a partition with at least this timestamp, or else its end.
    pub async fn offset_at(&self, partition: &TopicPartition, millis: i64) -> Result<i64> {
        let time = Bound::At(OffsetAt::Time(thalweg_model::Timestamp(millis.max(0))));
        let (scan, indexes) = (&self.table.scan, [partition.partition]);
        Ok(scan
            .resolve(&self.client, &time, &partition.topic, &indexes)
            .await?[0])
    }

    /// Returns one of the table's topics that is compacted. A job need not be allowed to read the
    /// configuration, and such a topic counts as complete.
    pub async fn compacted_topic(&self) -> Result<Option<String>> {
        for Extent { partition, .. } in self.extents.iter().filter(|it| it.partition.partition == 0)
        {
            let configs = match self.client.topic_configs(&partition.topic).await {
                Err(error) if error.is_transient() => return Err(error.into()),
                configs => configs.unwrap_or_default(),
            };
            // A topic that delays compaction, as that of a captured table does, can still be whole.
            let is_rewritten = match configs.get("min.compaction.lag.ms") {
                Some(lag) if lag != "0" => {
                    Removals::is_rewritten(&self.client, &partition.topic).await?
                }
                _ => None,
            };
            if is_rewritten.or(CleanupPolicy::of(&configs).is_compacted) == Some(true) {
                return Ok(Some(partition.topic.to_string()));
            }
        }
        Ok(None)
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
        range: Range<i64>,
        visit: &mut dyn FnMut(i64, &Row),
    ) -> Result<()> {
        let mut each = |rows: Vec<Row>, offsets: &[i64], _: &BatchHeader| {
            offsets
                .iter()
                .zip(&rows)
                .for_each(|(offset, row)| visit(*offset, row));
            Ok(())
        };
        self.read_batches(partition, range, true, &mut |_| true, &mut each)
            .await
            .map(drop)
    }

    /// Visits the batches in a range, and returns the offset that it has reached. Unless it `waits`,
    /// it ends at the first transaction that is open. Only wanted records are decoded.
    pub async fn read_batches(
        &self,
        partition: &TopicPartition,
        mut range: Range<i64>,
        waits: bool,
        is_wanted: &mut dyn FnMut(&Record<'_>) -> bool,
        visit: &mut VisitBatch<'_>,
    ) -> Result<i64> {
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
                    entries.retain(|(record, _)| {
                        range.contains(&record.offset.value()) && is_wanted(record)
                    });

                    let decoded = decoder.decode(partition, &entries)?;
                    visit(decoded.rows, &decoded.offsets, batch.header())?;
                }
                range.start = fetched.next_offset.min(range.end);
                if !waits && fetched.next_offset >= fetched.end_offset {
                    range.end = range.start;
                }
            }
        }
        Ok(range.start)
    }
}
