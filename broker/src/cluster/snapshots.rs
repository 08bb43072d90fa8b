//! The controller writes snapshots of the metadata log and deletes what precedes them (ADR 0022).

use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use thalweg_cluster::snapshot;
use thalweg_model::Offset;
use tokio::task::spawn_blocking;

use super::Cluster;
use crate::limits::{CONTROLLER_TIMEOUT, MAINTENANCE_INTERVAL};
use crate::partition::housekeeping::{checkpoint, checkpoint_removals};
use crate::peers::subjects;
use crate::task::spawn_local;

/// The minimum number of records between two snapshots: about 100 kB.
const RECORDS_MIN: i64 = 2_000;

/// The maximum number of records in a snapshot, which is one batch: about 20 MB.
const RECORDS_MAX: usize = 250_000;

/// Must be called early: a node's registration may wait until all nodes have confirmed their
/// release.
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
                        Bytes::copy_from_slice(&snapshot::FORMAT.to_be_bytes())
                    }
                    _ => Bytes::new(),
                }
            }
        });
}

pub(super) async fn snapshot_loop(cluster: Rc<Cluster>) {
    spawn_local(await_sole_voters(Rc::clone(&cluster)));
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

async fn confirm_all(cluster: &Cluster, offset: Offset) -> Option<()> {
    let image = cluster.image();
    let request = Bytes::copy_from_slice(&offset.value().to_be_bytes());
    for (peer, _) in image
        .quorum()
        .members()
        .filter(|(id, _)| *id != cluster.broker)
    {
        let response = cluster
            .peers
            .request(
                peer,
                subjects::CONFIRM_SNAPSHOT,
                request.clone(),
                CONTROLLER_TIMEOUT,
            )
            .await;
        if response.ok()?.try_get_i16().ok()? < snapshot::FORMAT {
            return None;
        }
    }
    confirm(cluster, offset).await.then_some(())
}

/// Tries after each metadata change, so that a new cluster tolerates the loss of a node as soon as
/// it has formed.
async fn await_sole_voters(cluster: Rc<Cluster>) {
    while !cluster.image().allows_sole_voters() {
        let changed = cluster.image_changed();
        allow_sole_voters(&cluster).await;
        let _changed_or_due = tokio::time::timeout(MAINTENANCE_INTERVAL, changed).await;
    }
}

/// A node that reads snapshots also reads the records about sole voters (ADR 0033).
async fn allow_sole_voters(cluster: &Rc<Cluster>) -> Option<()> {
    let confirmed_image = cluster.image();
    let is_cluster = confirmed_image.quorum().members().nth(1).is_some();
    if confirmed_image.allows_sole_voters() || !is_cluster || !cluster.is_controller() {
        return None;
    }

    // Separate roles imply that all nodes are upgraded, including any that is down.
    if !cluster.supports_new_records() {
        confirm_all(cluster, Offset::ZERO).await?;
    }

    let allowed = cluster.command(|controller| {
        let mut outcome = controller.allow_sole_voters();
        if controller.image().quorum() != confirmed_image.quorum() {
            outcome.records.clear();
        }
        outcome
    });
    allowed.await.ok()?;
    if cluster.image().allows_sole_voters() {
        tracing::info!(
            "all nodes support sole voters: partitions with two replicas now tolerate the loss of one"
        );
    }

    Some(())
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
        confirm_all(cluster, Offset::ZERO).await?;
        confirm_all(cluster, start).await?;
        if let Err(wait) = cluster.partitions.delete_records(group, Some(start)).ok()? {
            wait.outcome(&cluster.partitions).await?.ok()?;
        }
        checkpoint(&cluster.partitions).await;
        tracing::info!("the metadata log starts with the snapshot at offset {start}");
    }

    let applied = cluster.follower.borrow().applied();
    if cluster.follower.borrow().is_snapshot_due(RECORDS_MIN)
        && too_large_at.is_none_or(|at| applied - at > RECORDS_MIN)
    {
        let confirmed_image = cluster.image();
        confirm_all(cluster, Offset::ZERO).await?;
        let turn = cluster.begin_command().await.ok()?;
        if turn.image.quorum() != confirmed_image.quorum() {
            return None;
        }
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
