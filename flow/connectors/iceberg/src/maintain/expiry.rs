//! Removes old snapshots from a table's metadata.

use std::collections::{HashMap, HashSet};

use flow_connector_api::Result;
use iceberg::spec::{
    MAIN_BRANCH, SnapshotRef, SnapshotReference, SnapshotRetention, TableMetadata,
};
use iceberg::{TableRequirement, TableUpdate};

use super::lost_references::{expiry_marker, restore};
use crate::commit::{Attempts, Committer, Properties, ancestors, progress_corrections};
use crate::files::now_ms;

/// Each expiry is a commit, and looks at all remaining snapshots.
const EXPIRED_MIN: usize = 10;

/// Returns the snapshots that the table is known to have lost, and whose files may be deleted.
pub(super) async fn run(committer: &mut Committer) -> Result<Vec<SnapshotRef>> {
    restore(committer).await?;
    let references = committer.references()?;
    let mut expired = outdated(
        &committer.table.metadata,
        &references,
        &committer.properties()?,
    );
    if expired.len() < EXPIRED_MIN {
        return Ok(Vec::new());
    }

    // No requirement can exclude a new tag, so the table is read as late as possible.
    committer.reload().await?;
    restore(committer).await?;
    let references = committer.references()?;
    expired = outdated(
        &committer.table.metadata,
        &references,
        &committer.properties()?,
    );

    let unmoved =
        references
            .into_iter()
            .map(|(name, reference)| TableRequirement::RefSnapshotIdMatch {
                r#ref: name,
                snapshot_id: Some(reference.snapshot_id),
            });
    // Older REST catalogs take only one id in an update.
    let removals = expired.iter().map(|snapshot| TableUpdate::RemoveSnapshots {
        snapshot_ids: vec![snapshot.snapshot_id()],
    });
    let metadata = &committer.table.metadata;
    let statistics = expired.iter().flat_map(|snapshot| {
        let snapshot_id = snapshot.snapshot_id();
        let of_table = metadata.statistics_for_snapshot(snapshot_id);
        let of_partitions = metadata.partition_statistics_for_snapshot(snapshot_id);
        (of_table
            .map(|_| TableUpdate::RemoveStatistics { snapshot_id })
            .into_iter())
        .chain(of_partitions.map(|_| TableUpdate::RemovePartitionStatistics { snapshot_id }))
    });
    let updates = statistics
        .chain(removals)
        .chain(progress_corrections(metadata))
        .chain(expiry_marker(committer));
    committer
        .update(
            unmoved.collect(),
            updates.collect(),
            &mut Attempts::default(),
        )
        .await?;
    restore(committer).await?;

    expired.retain(|it| {
        committer
            .table
            .metadata
            .snapshot_by_id(it.snapshot_id())
            .is_none()
    });
    Ok(expired)
}

fn outdated(
    metadata: &TableMetadata,
    references: &HashMap<String, SnapshotReference>,
    properties: &Properties,
) -> Vec<SnapshotRef> {
    let age_ms = |snapshot: &SnapshotRef| now_ms() - snapshot.timestamp_ms();
    let mut kept = HashSet::new();
    for (name, reference) in references {
        let history = || ancestors(metadata, Some(reference.snapshot_id));
        let count = match reference.retention {
            SnapshotRetention::Tag { .. } => 1,
            SnapshotRetention::Branch { .. } if name != MAIN_BRANCH => usize::MAX,
            SnapshotRetention::Branch {
                min_snapshots_to_keep,
                max_snapshot_age_ms,
                ..
            } => {
                let age_ms_max = max_snapshot_age_ms.unwrap_or(properties.snapshot_age_ms);
                let young = history().take_while(|it| age_ms(it) < age_ms_max).count();
                young.max(min_snapshots_to_keep.map_or(properties.snapshots_min, |it| it as usize))
            }
        };
        kept.extend(history().take(count.max(1)).map(|it| it.snapshot_id()));
    }

    // A snapshot outside the history may be waiting for someone to publish or restore it.
    let history = ancestors(metadata, metadata.current_snapshot_id());
    let history: HashSet<_> = history.map(|it| it.snapshot_id()).collect();
    let patience_ms = properties.snapshot_age_ms.max(Properties::FIVE_DAYS_MS);
    let unused = metadata
        .snapshots()
        .filter(|it| !kept.contains(&it.snapshot_id()));
    unused
        .filter(|it| history.contains(&it.snapshot_id()) || age_ms(it) > patience_ms)
        .cloned()
        .collect()
}
