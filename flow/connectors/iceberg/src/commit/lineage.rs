//! Proves that a table still has a writer's last commit, after other engines have expired it.
//!
//! The table property with the writer's offsets outlives both an expiry and a rollback, so it
//! cannot tell the two apart.

use std::collections::HashMap;

use flow_connector_api::{Error, Result};
use iceberg::spec::TableMetadata;

use super::inventory::Inventory;
use super::progress::Version;
use crate::catalog::Table;
use crate::storage::failure;

/// The parent of each snapshot that was seen. PyIceberg removes it when the parent expires.
#[derive(Default)]
struct Parents(HashMap<i64, i64>);

impl Parents {
    fn extend(&mut self, metadata: &TableMetadata) {
        let snapshots = metadata.snapshots();
        self.0
            .extend(snapshots.filter_map(|it| Some((it.snapshot_id(), it.parent_snapshot_id()?))));
    }

    fn lead_to(&self, start: Option<i64>, versions: &[Version]) -> bool {
        std::iter::successors(start, |id| self.0.get(id).copied())
            .take(self.0.len() + 1)
            .any(|id| versions.iter().any(|it| it.snapshot_id == id))
    }
}

/// Whether the current snapshot is known to descend from one of these.
pub(super) async fn descends_from(
    table: &Table,
    inventory: &mut Inventory,
    versions: &[Version],
) -> Result<bool> {
    let (current, mut parents) = (table.metadata.current_snapshot_id(), Parents::default());
    parents.extend(&table.metadata);
    if parents.lead_to(current, versions) {
        return Ok(true);
    }

    // A file has the sequence number of the snapshot that added it, or that a compaction has read.
    let is_known = |number| versions.iter().any(|it| it.sequence_number == number);
    let files = inventory.files(table).await?;
    if files.iter().any(|it| is_known(it.sequence_number)) {
        return Ok(true);
    }

    for earlier in table.metadata.metadata_log().iter().rev() {
        let metadata = TableMetadata::read_from(&table.io, &earlier.metadata_file).await;
        match metadata.map_err(failure) {
            Ok(metadata) => parents.extend(&metadata),
            // Catalogs delete their old files, and some let no client read them.
            Err(Error::Failed(_)) => break,
            Err(error) => return Err(error),
        }
        if parents.lead_to(current, versions) {
            return Ok(true);
        }
    }
    Ok(false)
}
