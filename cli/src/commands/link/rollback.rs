//! `thalweg link rollback`: produces the committed records since a promotion to the source, and translates group offsets.
//!
//! The nth of those records gets the promotion's offset plus n there. So the source's end tells how many an earlier run has copied.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use thalweg_link::groups::{self, GroupOffsets};
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;

use super::CompareArgs;
use super::scan::{Scan, bounds, offset, unreadable};
use super::status::describe;
use crate::client::groups::list::listed;
use crate::client::{BatchWriter, Client, OffsetAt, ProduceError, Producer, TopicPartition};
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;

/// Below the default `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// One partition's way back.
#[derive(Serialize)]
struct Returned {
    topic: String,
    partition: i32,
    promoted_offset: i64,
    /// The offsets to read here.
    #[serde(skip)]
    range: (i64, i64),
    /// Records that an earlier run has copied.
    #[serde(skip)]
    earlier: i64,
    records: i64,
}

impl Row for Returned {
    const HEADS: &'static [&'static str] =
        &["TOPIC", "PARTITION", "PROMOTED AT", "RECORDS COPIED BACK"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            self.promoted_offset.to_string(),
            self.records.to_string(),
        ]
    }
}

pub(super) async fn execute(session: &mut Session, args: &CompareArgs) -> Result<(), Failure> {
    let link = describe(&session.client, &args.link.name, &args.topics).await?;
    let (source, local) = (
        args.source.connect(Some(&link), session.timeout).await?,
        Arc::clone(&session.client),
    );
    let mut partitions = BTreeMap::new();
    for topic in link
        .topics
        .iter()
        .filter(|topic| *topic.state == *"promoted")
    {
        for of in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), of.partition_index);
            let returned = prepare([&source, &local], &partition, of.promoted_offset).await?;
            partitions.insert(partition, returned);
        }
    }
    let mut offsets = local_offsets(&local, &partitions).await?;
    let mut producer = None;
    for (partition, returned) in &mut partitions {
        let committed = offsets
            .values_mut()
            .filter_map(|group| group.get_mut(partition));
        let committed = committed
            .map(|of| &mut of.offset)
            .filter(|offset| **offset > returned.promoted_offset)
            .collect();
        copy(
            [&source, &local],
            &mut producer,
            (partition, returned),
            committed,
        )
        .await?;
    }
    for (partition, returned) in &partitions {
        if offset(&local, partition, OffsetAt::Latest).await? != returned.range.1 {
            return Err(
                Failure::new(format!("{partition} is still being written here"))
                    .fix("stop its producers, and run the command again"),
            );
        }
    }
    for (group, mut offsets) in offsets {
        let coordinator = source.broker(source.coordinator(&group).await?).await?;
        let known =
            groups::fetch(&coordinator, &group, true, |of| offsets.contains_key(of)).await?;
        offsets.retain(|partition, of| {
            known
                .get(partition)
                .is_none_or(|known| known.offset < of.offset)
        });
        if !offsets.is_empty() {
            let committed = groups::commit(&coordinator, &group, &offsets).await;
            committed.map_err(|error| {
                Failure::new(format!(
                    "cannot commit the offsets of group '{group}' at the source"
                ))
                .why(error.to_string())
            })?;
        }
    }
    let rows: Vec<_> = partitions.into_values().collect();
    session
        .out
        .rows_or(&rows, "no topic is promoted, so the source has everything")?;
    Ok(())
}

/// Checks that the source has nothing since the promotion but the first records from here.
async fn prepare(
    [source, local]: [&Arc<Client>; 2],
    partition: &TopicPartition,
    promoted: i64,
) -> Result<Returned, Failure> {
    let refusal =
        |why: &str| Failure::new("nothing was copied back").why(format!("{partition} {why}"));
    if promoted < 0 {
        return Err(refusal("has no leader, or was added after the promotion"));
    }
    let ((start, end), source_end) = (
        bounds(local, partition).await?,
        offset(source, partition, OffsetAt::Latest).await?,
    );
    if end != offset(local, partition, OffsetAt::Latest).await? {
        return Err(refusal(
            "is still being written here, or has an open transaction",
        ));
    }
    let range = (start.max(promoted), end);
    let mut there = Scan::new(source, partition, promoted, Some(source_end));
    let mut here = Scan::new(local, partition, range.0, Some(end));
    let mut earlier = 0;
    while let Some(record) = there.next().await?
        && here
            .next()
            .await?
            .is_some_and(|own| (own.key, own.content) == (record.key, record.content))
    {
        earlier += 1;
    }
    if promoted + earlier != source_end {
        return Err(refusal(&format!(
            "has changed at the source since its promotion at offset {promoted}"
        )));
    }
    Ok(Returned {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        promoted_offset: promoted,
        range,
        earlier,
        records: 0,
    })
}

/// The offsets that groups have committed here for these partitions.
async fn local_offsets(
    local: &Client,
    partitions: &BTreeMap<TopicPartition, Returned>,
) -> Result<BTreeMap<String, GroupOffsets>, Failure> {
    let mut all = BTreeMap::new();
    for group in listed(local, &[])
        .await?
        .into_iter()
        .filter(|of| !of.r#type.eq_ignore_ascii_case("share"))
    {
        let coordinator = local.broker(group.coordinator).await?;
        let offsets = groups::fetch(&coordinator, &group.group, true, |of| {
            partitions.contains_key(of)
        })
        .await?;
        if offsets.is_empty() {
            continue;
        }
        if groups::is_active(&group.state) {
            return Err(Failure::new("nothing was copied back")
                .why(format!("group '{}' has members here", group.group))
                .fix("stop its consumers"));
        }
        all.insert(group.group, offsets);
    }
    Ok(all)
}

/// Copies what is missing, and turns the `committed` offsets into the source's.
async fn copy(
    [source, local]: [&Arc<Client>; 2],
    producer: &mut Option<Producer>,
    (partition, returned): (&TopicPartition, &mut Returned),
    mut committed: Vec<&mut i64>,
) -> Result<(), Failure> {
    let unwritable = |error: ProduceError| {
        Failure::new(format!("cannot write to {partition} at the source"))
            .why(error.to_string())
            .fix("remove the cause, and run the command again")
    };
    committed.sort_unstable_by(|a, b| b.cmp(a));
    let (mut scan, mut next) = (
        Scan::new(local, partition, returned.range.0, Some(returned.range.1)),
        returned.promoted_offset,
    );
    while let Some(fetched) = scan.fetch().await? {
        let mut writer = BatchWriter::new(BATCH_BYTES_MAX);
        let visited = fetched.for_each(|record| {
            while let Some(offset) = committed.pop_if(|offset| **offset <= record.offset.value()) {
                *offset = next;
            }
            if next >= returned.promoted_offset + returned.earlier {
                let headers: Vec<_> = record
                    .headers
                    .map(|header| (header.key, header.value))
                    .collect();
                writer.push(&NewRecord {
                    timestamp: record.timestamp,
                    key: record.key,
                    value: record.value,
                    headers: &headers,
                });
                returned.records += 1;
            }
            next += 1;
            Ok(())
        });
        visited.map_err(unreadable)?;
        let codec = fetched
            .batches
            .first()
            .and_then(|batch| batch.header().attributes.compression());
        let batches = writer
            .finish(codec.unwrap_or(Compression::None))
            .map_err(|error| Failure::new(error.to_string()))?;
        if batches.is_empty() {
            continue;
        }
        let producer = match producer {
            Some(producer) => producer,
            None => producer.insert(
                Producer::idempotent(Arc::clone(source))
                    .await
                    .map_err(unwritable)?,
            ),
        };
        let ends = producer
            .send(
                batches
                    .into_iter()
                    .map(|batch| (partition.clone(), batch))
                    .collect(),
            )
            .await;
        if ends.map_err(unwritable)?.get(partition) != Some(&next) {
            return Err(Failure::new(format!(
                "another producer writes to {partition} at the source"
            ))
            .but("group offsets are unchanged"));
        }
    }
    for offset in committed {
        *offset = next;
    }
    Ok(())
}
