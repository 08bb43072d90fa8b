//! Restores the tags and branches that an expiry has removed without having seen them.
//!
//! No requirement of a REST catalog can exclude a new reference, and the catalog drops a reference
//! together with its snapshot. Afterwards, only the earlier metadata files show that it existed.
//! An expiry therefore lifts the limit on the metadata log until it has been checked, however many
//! commits other engines make before its writer is back from a crash.

use std::collections::HashMap;
use std::sync::Arc;

use flow_connector_api::Result;
use iceberg::spec::{Snapshot, SnapshotRef, SnapshotReference, SnapshotRetention, TableMetadata};
use iceberg::{TableRequirement, TableUpdate};

use crate::catalog::Table;
use crate::commit::{Attempts, Committer, Properties, new_snapshot_id, references};
use crate::files::now_ms;
use crate::storage::failure;

/// The table property with the metadata file from which the latest expiry chose its snapshots. By
/// it, the next writer finishes the check after a crash.
const EXPIRY_BASE: &str = "thalweg.expiry-base";
/// The table property with the base of the last expiry that needs no further check.
const CHECKED_BASE: &str = "thalweg.expiry-checked";
/// The table property that keeps the limit on the metadata log while that is lifted.
const USUAL_VERSIONS_MAX: &str = "thalweg.previous-versions-max";
const UNLIMITED_VERSIONS: &str = "1000000000";
/// Iceberg's limit for a table without the property.
const DEFAULT_VERSIONS_MAX: &str = "100";

/// A removed tag or branch, with the snapshot that it named.
struct Lost {
    name: String,
    retention: SnapshotRetention,
    snapshot: SnapshotRef,
}

fn set_properties<const N: usize>(pairs: [(&str, &str); N]) -> TableUpdate {
    let updates = pairs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
    TableUpdate::SetProperties { updates }
}

fn usual_versions_max(metadata: &TableMetadata) -> &str {
    let get = |key| metadata.properties().get(key).map(String::as_str);
    let usual = match get(Properties::VERSIONS_MAX) {
        Some(UNLIMITED_VERSIONS) => get(USUAL_VERSIONS_MAX),
        other => other,
    };
    usual.unwrap_or(DEFAULT_VERSIONS_MAX)
}

/// The update that each expiry of the present version of a table must include.
pub(super) fn expiry_marker(committer: &Committer) -> Option<TableUpdate> {
    committer.catalog.can_drop_references().then(|| {
        set_properties([
            (EXPIRY_BASE, &committer.table.metadata_location),
            (
                USUAL_VERSIONS_MAX,
                usual_versions_max(&committer.table.metadata),
            ),
            (Properties::VERSIONS_MAX, UNLIMITED_VERSIONS),
        ])
    })
}

fn base_of(metadata: &TableMetadata) -> Option<&String> {
    metadata.properties().get(EXPIRY_BASE)
}

/// Checks the latest expiry. Fails once if the metadata log does not reach back to it.
pub(super) async fn restore(committer: &mut Committer) -> Result<()> {
    let metadata = &committer.table.metadata;
    let checked = metadata.properties().get(CHECKED_BASE);
    let Some(base) = base_of(metadata).filter(|it| checked != Some(it)).cloned() else {
        return Ok(());
    };
    let (lost, is_complete) = find(&committer.table, &base).await?;
    for one in lost {
        put_back(committer, &one).await?;
    }

    // If this is not applied, the next check finds nothing to restore, and repeats it.
    let update = set_properties([
        (CHECKED_BASE, &base),
        (
            Properties::VERSIONS_MAX,
            usual_versions_max(&committer.table.metadata),
        ),
    ]);
    committer
        .update(Vec::new(), vec![update], &mut Attempts::default())
        .await?;
    if is_complete {
        return Ok(());
    }
    Err(format!(
        "the metadata log of table {} does not reach back to {base}, so a tag or branch that was \
         created during the expiry after that version may be missing",
        committer.table.ident
    )
    .into())
}

/// What expiries have removed since the version `base`, and whether all those versions were seen.
async fn find(table: &Table, base: &str) -> Result<(Vec<Lost>, bool)> {
    let (mut lost, mut newer) = (Vec::new(), Arc::clone(&table.metadata));
    // A reference that has existed since is not restored twice: its owner may have removed it.
    let mut later = HashMap::new();
    let log = table.metadata.metadata_log();
    for version in log.iter().rev() {
        if version.metadata_file == base {
            return Ok((lost, true));
        }
        let older = TableMetadata::read_from(&table.io, &version.metadata_file).await;
        // A catalog whose old files cannot be read must not keep snapshots from expiring for ever.
        if older.is_err() && log.iter().all(|it| it.metadata_file != base) {
            break;
        }
        let older = older.map_err(failure)?;
        later.extend(references(&newer)?);
        if base_of(&older) != base_of(&newer) {
            for (name, reference) in references(&older)? {
                if !later.contains_key(&name)
                    && let Some(snapshot) = older.snapshot_by_id(reference.snapshot_id)
                {
                    lost.push(Lost {
                        name,
                        retention: reference.retention,
                        snapshot: Arc::clone(snapshot),
                    });
                }
            }
        }
        newer = Arc::new(older);
    }
    Ok((lost, false))
}

/// Catalogs refuse an old sequence number, so the reference gets a new snapshot of the same files.
async fn put_back(committer: &mut Committer, lost: &Lost) -> Result<()> {
    let mut attempts = Attempts::default();
    while !committer.references()?.contains_key(&lost.name) {
        let (metadata, id) = (&committer.table.metadata, new_snapshot_id());
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            // With a parent, even an expired one, Java's catalogs check the sequence number.
            .with_parent_snapshot_id(Some(lost.snapshot.snapshot_id()))
            .with_sequence_number(metadata.next_sequence_number())
            .with_timestamp_ms(now_ms().max(metadata.last_updated_ms()))
            .with_manifest_list(lost.snapshot.manifest_list())
            .with_summary(lost.snapshot.summary().clone())
            .with_schema_id(
                lost.snapshot
                    .schema_id()
                    .unwrap_or(metadata.current_schema_id()),
            )
            .build();
        let is_absent = TableRequirement::RefSnapshotIdMatch {
            r#ref: lost.name.clone(),
            snapshot_id: None,
        };
        let updates = vec![
            TableUpdate::AddSnapshot { snapshot },
            TableUpdate::SetSnapshotRef {
                ref_name: lost.name.clone(),
                reference: SnapshotReference::new(id, lost.retention.clone()),
            },
        ];
        committer
            .update(vec![is_absent], updates, &mut attempts)
            .await?;
    }
    tracing::warn!(
        "'{}' of table {} was created while its snapshot {} expired; it now names a copy",
        lost.name,
        committer.table.ident,
        lost.snapshot.snapshot_id()
    );
    Ok(())
}
