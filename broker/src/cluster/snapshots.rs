//! The controller writes snapshots of the metadata log and deletes what precedes them, and raises
//! the data format once all members read it (ADR 0022).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::join_all;
use thalweg_cluster::snapshot;
use thalweg_metadata::record::{FORMAT, FormatRaised};
use thalweg_metadata::{MetadataImage, MetadataRecord};
use thalweg_model::Offset;
use tokio::task::spawn_blocking;

use super::Cluster;
use crate::limits::{CONTROLLER_TIMEOUT, MAINTENANCE_INTERVAL};
use crate::partition::housekeeping::{checkpoint, checkpoint_removals};
use crate::peers::subjects;

/// The minimum number of records between two snapshots: about 100 kB.
const RECORDS_MIN: i64 = 2_000;

/// The maximum number of records in a snapshot, which is one batch: about 20 MB.
const RECORDS_MAX: usize = 250_000;

/// Answers the controller's requests for a confirmation, with the data format that this node reads.
pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::CONFIRM_SNAPSHOT, move |caller, mut request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            async move {
                let offset = request.try_get_i64().ok().and_then(Offset::from_wire);
                match cluster.zip(offset) {
                    Some((cluster, offset)) if confirm(&cluster, offset).await => {
                        Bytes::copy_from_slice(&FORMAT.to_be_bytes())
                    }
                    _ => Bytes::new(),
                }
            }
        });
}

pub(super) async fn snapshot_loop(cluster: Rc<Cluster>) {
    let mut too_large_at = None;
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        trim(&cluster, &mut too_large_at).await;
    }
}

/// The removal of a deleted topic's replicas must be durable before the records that deleted it are
/// trimmed.
async fn confirm(cluster: &Cluster, offset: Offset) -> bool {
    if cluster.follower.borrow().applied() < offset {
        return false;
    }
    if offset == Offset::ZERO {
        return true;
    }
    if !cluster.follower.borrow().is_current() || cluster.has_replicas_to_remove() {
        return false;
    }
    checkpoint_removals(&cluster.partitions).await
}

/// Has every member confirm the offset. Returns the newest data format that all of them read.
async fn confirm_all(cluster: &Cluster, offset: Offset, timeout: Duration) -> Option<i16> {
    let image = cluster.image();
    let peers = image.quorum().members().map(|(id, _)| id);
    let peers = Vec::from_iter(peers.filter(|&id| id != cluster.broker));
    peers.iter().all(|&id| cluster.is_live(id)).then_some(())?;

    let request = Bytes::copy_from_slice(&offset.value().to_be_bytes());
    let subject = subjects::CONFIRM_SNAPSHOT;
    let ask = |&id| cluster.peers.request(id, subject, request.clone(), timeout);
    let mut format = FORMAT;
    for response in join_all(peers.iter().map(ask)).await {
        format = format.min(response.ok()?.try_get_i16().ok()?);
    }
    confirm(cluster, offset).await.then_some(format)
}

/// Returns a command's records in a form that every member reads. The first ones that need data
/// format 6 raise it, if all members confirm it now. No node joins meanwhile, as that is a command.
pub(super) async fn readable_by_all(
    cluster: &Cluster,
    image: &MetadataImage,
    mut records: Vec<MetadataRecord>,
) -> Vec<MetadataRecord> {
    if image.format() >= FORMAT || !records.iter().any(MetadataRecord::has_old_form) {
        return records;
    }
    if confirm_all(cluster, Offset::ZERO, MAINTENANCE_INTERVAL).await != Some(FORMAT) {
        return image.to_old_form(records);
    }
    records.push(MetadataRecord::FormatRaised(FormatRaised {
        format: FORMAT,
    }));
    records
}

/// Trims the log to the latest snapshot, and writes a new one if it is due. A failed step is
/// retried in the next round, but an oversized snapshot only after more records.
async fn trim(cluster: &Rc<Cluster>, too_large_at: &mut Option<Offset>) -> Option<()> {
    let group = cluster.metadata_group()?;
    let marks = cluster
        .partitions
        .with_shard(|shard| shard.marks(group, None))
        .ok()?;

    let start = cluster.follower.borrow().snapshot_offset();
    if start > marks.log_start {
        confirm_all(cluster, start, CONTROLLER_TIMEOUT).await?;
        if let Err(wait) = cluster.partitions.delete_records(group, Some(start)).ok()? {
            wait.outcome().await?.ok()?;
        }
        checkpoint(&cluster.partitions).await;
        tracing::info!("the metadata log starts with the snapshot at offset {start}");
    }

    let applied = cluster.follower.borrow().applied();
    if cluster.follower.borrow().is_snapshot_due(RECORDS_MIN)
        && too_large_at.is_none_or(|at| applied - at > RECORDS_MIN)
    {
        // A snapshot is of no use until every member can confirm it.
        confirm_all(cluster, Offset::ZERO, CONTROLLER_TIMEOUT).await?;
        let turn = cluster.begin_command().await.ok()?;
        let image = Arc::clone(&turn.image);
        let build = move || Some(snapshot::of(&image)).filter(|it| it.len() <= RECORDS_MAX);
        let Some(records) = spawn_blocking(build).await.ok()? else {
            tracing::warn!(
                "the metadata log is not trimmed: a snapshot would exceed {RECORDS_MAX} records"
            );
            *too_large_at = Some(applied);
            return None;
        };
        cluster.finish_command(turn, records).await.ok()?;
    }

    Some(())
}
