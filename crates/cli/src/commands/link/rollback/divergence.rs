//! Checks that all new committed records at the source came from the local cluster, and finds where
//! the copy resumes.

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
    pub(super) checkpoint: Checkpoint,
    /// Whether the source may already have some of the records from `checkpoint` on.
    pub(super) may_duplicate: bool,
}

/// `saved` is the checkpoint of an earlier run.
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
                "{partition} has an open transaction at the source from offset {stable}, or the source is still receiving records"
            ))
            // The hint omits `thalweg`, because a full command would be printed with the local
            // cluster's address.
            .fix("stop its producers at the source; then let the transaction time out, or run `transaction abort` against the source"));
    }
    let previous = saved.unwrap_or(Checkpoint {
        local: route.promoted,
        source: route.promoted,
        first: source_end,
        producer: None,
    });
    // This holds after `promote --force` too: for each marker that it wrote, the source has written
    // its own by now.
    if source_end < previous.source {
        let reason = format!("it ends at offset {source_end}, before {}", previous.source);
        return Err(diverged(
            route,
            &format!("{reason}, so it was truncated or re-created"),
        ));
    }
    if source_start > previous.source {
        let written = format!("offsets {} to {}", previous.source, source_start - 1);
        return Err(diverged(
            route,
            &format!("{written} were written and deleted at the source"),
        ));
    }
    if saved.is_none() {
        check_before_promotion(route, source_start).await?;
    }

    let from = previous.local.max(route.start);
    let mut checkpoint = Checkpoint {
        local: from,
        source: source_end,
        ..previous
    };
    let mut at_source = Scan::new(source, partition, previous.source, Some(source_end));
    let mut at_local = Scan::new(&route.local, partition, from, Some(route.end));
    while let Some(record) = at_source.next().await? {
        checkpoint.first = checkpoint.first.min(record.offset);
        match at_local.next().await? {
            Some(local_record)
                if (local_record.key, local_record.content) == (record.key, record.content) =>
            {
                checkpoint.local = local_record.offset + 1;
            }
            // One cluster has cleaned up records of the last write. Writing them again leaves each
            // key with its last value.
            _ if is_own_write(route, previous, source_end).await? => {
                return Ok(Resumption {
                    checkpoint: Checkpoint {
                        local: from,
                        ..checkpoint
                    },
                    may_duplicate: from < route.end,
                });
            }
            _ => return Err(foreign_record(route, record.offset)),
        }
    }
    Ok(Resumption {
        checkpoint,
        may_duplicate: false,
    })
}

fn diverged(route: &Route, detail: &str) -> Failure {
    refusal()
        .why(format!(
            "{} has changed at the source since its promotion at offset {}: {detail}",
            route.partition, route.promoted
        ))
        .fix("name the other topics with --topic, and merge this one yourself: see docs/reference/links.md#late-producers")
}

fn foreign_record(route: &Route, offset: i64) -> Failure {
    diverged(
        route,
        &format!("its record at offset {offset} is missing on this cluster"),
    )
    .why("a producer has written to the source, or a forced promotion abandoned the record")
}

/// Whether an earlier run wrote all of the source's records beyond its checkpoint.
async fn is_own_write(
    route: &Route,
    previous: Checkpoint,
    source_end: i64,
) -> Result<bool, Failure> {
    let mut scan = Scan::new(
        &route.source,
        &route.partition,
        previous.source,
        Some(source_end),
    );
    while let Some(fetched) = scan.fetch().await? {
        let mut producers = fetched
            .batches
            .iter()
            .map(|batch| batch.header().producer_id);
        if producers.any(|id| Some(id) != previous.producer) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Compares the tails of both logs before the promotion. `promote --force` appends local abort
/// markers at offsets where the source may have records, and for transactions that the source may
/// have committed.
async fn check_before_promotion(route: &Route, source_start: i64) -> Result<(), Failure> {
    let (source, partition) = (&route.source, &route.partition);
    for offset in (route.start.max(source_start)..route.promoted).rev() {
        let at_source = record_at(source, partition, offset).await?;
        let Some(transaction_start) = aborted_at(route, offset).await? else {
            let at_local = record_at(&route.local, partition, offset).await?;
            if at_local
                .zip(at_source)
                .is_some_and(|(at_local, at_source)| at_local != at_source)
            {
                let reason = format!("it has another record at offset {offset}");
                return Err(diverged(
                    route,
                    &format!("{reason}, so it was truncated or re-created"),
                ));
            }
            break;
        };
        if at_source.is_some() {
            return Err(foreign_record(route, offset));
        }
        if transaction_start >= source_start
            && record_at(source, partition, transaction_start)
                .await?
                .is_some()
        {
            let reason =
                format!("it has committed the transaction from offset {transaction_start}");
            return Err(diverged(
                route,
                &format!("{reason}, which a forced promotion aborted on this cluster"),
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

/// If the local log has an abort marker at `offset`, returns the first offset of its transaction. A
/// [`Scan`] exposes neither.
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

    let marker =
        header.filter(|header| header.attributes.is_control() && header.base_offset == offset);
    let mut aborted = data.aborted_transactions.into_iter().flatten();
    let ended = aborted.find(|transaction| {
        transaction.first_offset < offset
            && marker.is_some_and(|marker| marker.producer_id == transaction.producer_id)
    });
    Ok(ended.map(|transaction| transaction.first_offset))
}
