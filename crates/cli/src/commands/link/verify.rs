//! `thalweg link verify`: compares what a `read_committed` consumer gets from both clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use super::CompareArgs;
use super::scan::{Digest, Scan, bounds, is_compacted, offset};
use super::status::describe;
use crate::client::{Client, OffsetAt, TopicPartition};
use crate::failure::Failure;
use crate::output::{Progress, Row};
use crate::session::Session;

#[derive(Serialize)]
struct Verified {
    topic: String,
    partition: i32,
    start_offset: i64,
    end_offset: i64,
    /// Of a compacted topic: keys.
    records: usize,
    /// Offsets of the source that the mirror does not have yet.
    lag: i64,
    differs_at: Option<i64>,
}

impl Row for Verified {
    const HEADS: &'static [&'static str] = &[
        "TOPIC",
        "PARTITION",
        "START",
        "END",
        "RECORDS",
        "LAG",
        "RESULT",
    ];

    fn cells(&self) -> Vec<String> {
        let result = self.differs_at.map_or_else(
            || "equal".to_owned(),
            |offset| format!("differs at offset {offset}"),
        );
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            self.start_offset.to_string(),
            self.end_offset.to_string(),
            self.records.to_string(),
            self.lag.to_string(),
            result,
        ]
    }
}

pub(super) async fn execute(session: &mut Session, args: &CompareArgs) -> Result<(), Failure> {
    let link = describe(&session.client, &args.link.name, &args.topics).await?;
    if link.topics.is_empty() {
        let name = &link.name;
        return Err(
            Failure::new(format!("nothing was compared: link '{name}' has no topics"))
                .fix(format!("see why with `thalweg link status {name}`")),
        );
    }
    let source = args.source.connect(Some(&link), session.timeout).await?;
    let (mut rows, progress) = (Vec::new(), Progress::start(&session.out, "compared", false));
    for topic in &link.topics {
        let is_compacted = is_compacted(&session.client.topic_configs(&topic.name).await?);
        for of in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), of.partition_index);
            let promoted = (of.promoted_offset >= 0).then_some(of.promoted_offset);
            if promoted.is_some() || *topic.state != *"promoted" {
                let row = compare(
                    [&source, &session.client],
                    &partition,
                    promoted,
                    is_compacted,
                )
                .await?;
                progress.add(row.records);
                rows.push(row);
            }
        }
    }
    drop(progress);
    session.out.rows(&rows)?;
    match rows.iter().filter(|row| row.differs_at.is_some()).count() {
        0 => Ok(()),
        count => Err(
            Failure::new(format!("{count} partitions differ from the source"))
                .fix("delete a mirror topic to have it copied again"),
        ),
    }
}

/// Compares the offsets that both have. Records beyond the source's end differ too.
async fn compare(
    clients: [&Arc<Client>; 2],
    partition: &TopicPartition,
    promoted: Option<i64>,
    is_compacted: bool,
) -> Result<Verified, Failure> {
    // In this order, the source must have all that the mirror has.
    let (here, there) = (
        bounds(clients[1], partition).await?,
        bounds(clients[0], partition).await?,
    );
    let source_end = offset(clients[0], partition, OffsetAt::Latest).await?;
    let copied = promoted.unwrap_or(here.1);
    let (start, end) = (there.0.max(here.0), there.1.min(copied));
    let scans = clients.map(|client| {
        Scan::new(
            client,
            partition,
            start,
            (!is_compacted || start >= end).then_some(end),
        )
    });
    let (records, differs_at) = if is_compacted {
        by_key(scans, end).await?
    } else {
        by_offset(scans).await?
    };
    let mut surplus = Scan::new(clients[1], partition, source_end.max(here.0), Some(copied));
    let differs_at = differs_at.or(surplus.next().await?.map(|record| record.offset));
    Ok(Verified {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        start_offset: start.min(end),
        end_offset: end,
        records,
        lag: there.1 - end,
        differs_at,
    })
}

/// The equal records, and the offset of the first other one.
async fn by_offset([mut there, mut here]: [Scan; 2]) -> Result<(usize, Option<i64>), Failure> {
    let mut records = 0;
    loop {
        let pair = [there.next().await?, here.next().await?];
        if pair[0] != pair[1] || pair[0].is_none() {
            return Ok((
                records,
                pair.into_iter().flatten().map(|record| record.offset).min(),
            ));
        }
        records += 1;
    }
}

/// Each cluster compacts by itself, so only the last record of each key is compared, unless either has one at `end` or later.
async fn by_key(scans: [Scan; 2], end: i64) -> Result<(usize, Option<i64>), Failure> {
    let (mut last, mut later): ([BTreeMap<u64, Digest>; 2], BTreeSet<u64>) = Default::default();
    for (mut scan, last) in scans.into_iter().zip(&mut last) {
        while let Some(record) = scan.next().await? {
            match record.key {
                Some(key) if record.offset >= end => later.extend([key]),
                Some(key) => last.extend([(key, record)]),
                None => {}
            }
        }
    }
    for last in &mut last {
        last.retain(|key, record| !record.is_tombstone && !later.contains(key));
    }
    let differing = last
        .iter()
        .flatten()
        .filter(|(key, _)| last[0].get(key) != last[1].get(key));
    Ok((
        last[0].len(),
        differing.map(|(_, record)| record.offset).min(),
    ))
}
