//! Migrates the tables that earlier releases have created.

use flow_connector_api::Result;
use iceberg::TableUpdate;

use crate::commit::{Attempts, Committer, Properties};

/// Lets the catalog maintain a table that release 0.5.0 has created in it.
pub(crate) async fn hand_over(committer: &mut Committer) -> Result<()> {
    let removals = Properties::own_history_limits(committer.table.metadata.properties());
    if !removals.is_empty() {
        let updates = vec![TableUpdate::RemoveProperties { removals }];
        committer
            .update(Vec::new(), updates, &mut Attempts::default())
            .await?;
    }
    Ok(())
}
