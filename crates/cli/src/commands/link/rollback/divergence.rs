//! Checks that the source has no committed records but those from here, and finds where the copy continues.

use std::sync::Arc;

use thalweg_model::batch::StoredBatch;
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};

use super::checkpoint::Checkpoint;
use super::{Route, refusal};
use crate::client::{Client, OffsetAt, TopicPartition, check};
use crate::commands::link::scan::{Digest, Scan, bounds, offset};
use crate::failure::Failure;

/// The last version with topic names.
const FETCH_VERSION: i16 = 12;

pub(super) struct Resumption {
    pub(super) at: Checkpoint,
    /// Whether the source may have some of the records from `at` on already.
    pub(super) repeats: bool,
}

/// `saved` is where an earlier run has come.
pub(super) async fn resume(
    route: &Route,
    saved: Option<Checkpoint>,
) -> Result<Resumption, Failure> {
    let (source, partition) = (&route.source, &route.partition);
    let (source_start, stable) = bounds(source, partition).await?;
    let source_end = offset(source, partition, OffsetAt::Latest).await?;
    if stable != source_end {
        return Err(refusal()
            .why(format!(
                "{partition} has an open transaction at the source from offset {stable}, or is being written there"
            ))
            // A whole command would be printed with this cluster's address.
            .fix("stop its producers there; then let the transaction time out, or run `transaction abort` against the source"));
    }
    let known = saved.unwrap_or(Checkpoint {
        local: route.promoted,
        source: route.promoted,
        first: source_end,
        producer: None,
    });
    // This holds after `promote --force` too: for each marker that it wrote, the source has written its own by now.
    if source_end < known.source {
        let why = format!("it ends at offset {source_end}, before {}", known.source);
        return Err(changed(
            route,
            &format!("{why}, so it was truncated or re-created"),
        ));
    }
    if source_start > known.source {
        let written = format!("offsets {} to {}", known.source, source_start - 1);
        return Err(changed(
            route,
            &format!("{written} were written and deleted there"),
        ));
    }
    if saved.is_none() {
        check_before_promotion(route, source_start).await?;
    }

    let from = known.local.max(route.start);
    let mut at = Checkpoint {
        local: from,
        source: source_end,
        ..known
    };
    let mut there = Scan::new(source, partition, known.source, Some(source_end));
    let mut here = Scan::new(&route.local, partition, from, Some(route.end));
    while let Some(record) = there.next().await? {
        at.first = at.first.min(record.offset);
        match here.next().await? {
            Some(own) if (own.key, own.content) == (record.key, record.content) => {
                at.local = own.offset + 1;
            }
            // One cluster has cleaned what the last write held. Writing it again leaves each key with its last value.
            _ if is_own_write(route, known, source_end).await? => {
                return Ok(Resumption {
                    at: Checkpoint { local: from, ..at },
                    repeats: from < route.end,
                });
            }
            _ => return Err(foreign(route, record.offset)),
        }
    }
    Ok(Resumption { at, repeats: false })
}

fn changed(route: &Route, how: &str) -> Failure {
    refusal()
        .why(format!(
            "{} has changed at the source since its promotion at offset {}: {how}",
            route.partition, route.promoted
        ))
        .fix("name the other topics with --topic, and merge this one yourself")
}

fn foreign(route: &Route, offset: i64) -> Failure {
    changed(route, &format!("its record at offset {offset} is not here"))
        .why("a producer has written there, or a forced promotion gave the record up")
}

/// Whether an earlier run wrote all that the source has beyond its checkpoint.
async fn is_own_write(route: &Route, known: Checkpoint, source_end: i64) -> Result<bool, Failure> {
    let mut scan = Scan::new(
        &route.source,
        &route.partition,
        known.source,
        Some(source_end),
    );
    while let Some(fetched) = scan.fetch().await? {
        let mut producers = fetched.batches.iter().map(|of| of.header().producer_id);
        if producers.any(|id| Some(id) != known.producer) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Compares how both logs end before the promotion. `promote --force` appends abort markers here, at offsets where the source may have
/// records, and for transactions that it may have committed.
async fn check_before_promotion(route: &Route, source_start: i64) -> Result<(), Failure> {
    let (source, partition) = (&route.source, &route.partition);
    for offset in (route.start.max(source_start)..route.promoted).rev() {
        let there = record_at(source, partition, offset).await?;
        let Some(begun) = aborted_at(route, offset).await? else {
            let here = record_at(&route.local, partition, offset).await?;
            if here.zip(there).is_some_and(|(here, there)| here != there) {
                let why = format!("it has another record at offset {offset}");
                return Err(changed(
                    route,
                    &format!("{why}, so it was truncated or re-created"),
                ));
            }
            break;
        };
        if there.is_some() {
            return Err(foreign(route, offset));
        }
        if begun >= source_start && record_at(source, partition, begun).await?.is_some() {
            let why = format!("it has committed the transaction from offset {begun}");
            return Err(changed(
                route,
                &format!("{why}, which a forced promotion aborted here"),
            ));
        }
    }
    Ok(())
}

/// The committed record at an offset.
async fn record_at(
    client: &Arc<Client>,
    partition: &TopicPartition,
    offset: i64,
) -> Result<Option<Digest>, Failure> {
    let mut scan = Scan::new(client, partition, offset, Some(offset + 1));
    scan.next().await
}

/// If there is an abort marker at this offset here, the first offset of its transaction. A [`Scan`] shows neither.
async fn aborted_at(route: &Route, offset: i64) -> Result<Option<i64>, Failure> {
    let partition = &route.partition;
    let topic = route.local.topic(&partition.topic).await?;
    let (leader, _) = topic.leader(partition.partition)?;
    let request = FetchRequest {
        replica_id: -1,
        max_bytes: 1,
        isolation_level: 1,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: (&*partition.topic).into(),
            partitions: vec![FetchPartition {
                partition: partition.partition,
                fetch_offset: offset,
                partition_max_bytes: 1,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let connection = route.local.broker(leader).await?;
    let response = connection.send_at_most(&request, FETCH_VERSION).await?;
    check(response.error_code, "Fetch")?;
    let topics = response.responses.into_iter();
    let Some(data) = topics.flat_map(|topic| topic.partitions).next() else {
        return Ok(None);
    };
    check(data.error_code, &format!("cannot read {partition}"))?;
    let batch = StoredBatch::split_first(&mut data.records.unwrap_or_default());
    let header = batch.ok().map(|batch| *batch.header());
    let marker = header.filter(|of| of.attributes.is_control() && of.base_offset == offset);
    let mut aborted = data.aborted_transactions.into_iter().flatten();
    let ended = aborted.find(|of| {
        of.first_offset < offset && marker.is_some_and(|it| it.producer_id == of.producer_id)
    });
    Ok(ended.map(|of| of.first_offset))
}
