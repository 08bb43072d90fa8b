//! The files `*.metadata.json`, for the catalogs that have no server to write them.

use bytes::Bytes;
use flow_connector_api::Result;
use iceberg::spec::{TableMetadata, TableMetadataBuilder};
use iceberg::{TableCreation, TableIdent, TableUpdate};

use super::{Change, Table};
use crate::storage::{Storage, failure};

const DELETE_AFTER_COMMIT: &str = "write.metadata.delete-after-commit.enabled";

pub(super) fn default_location(warehouse: &str, ident: &TableIdent) -> String {
    format!("{warehouse}/{}/{}", ident.namespace.join("/"), ident.name)
}

pub(super) async fn read(storage: &Storage, ident: &TableIdent, location: String) -> Result<Table> {
    let metadata = TableMetadata::read_from(&storage.file_io(), &location).await;
    Ok(Table::new(
        ident,
        metadata.map_err(failure)?,
        location,
        storage,
    ))
}

/// A version of a table that is not committed yet.
pub(super) struct Draft {
    pub(super) metadata: TableMetadata,
    /// The metadata files to delete after its commit, the oldest first.
    obsolete: Vec<String>,
}

impl Draft {
    pub(super) fn first(mut creation: TableCreation, default_location: String) -> Result<Self> {
        creation.location.get_or_insert(default_location);
        Self::build(TableMetadataBuilder::from_table_creation(creation).map_err(failure)?)
    }

    /// Applies a change to a table's metadata. Returns `None` if `current` does not meet the
    /// requirements.
    pub(super) fn after(current: &Table, change: Change) -> Result<Option<Self>> {
        let metadata = &*current.metadata;
        if change
            .requirements
            .iter()
            .any(|it| it.check(Some(metadata)).is_err())
        {
            return Ok(None);
        }

        // No requirement can exclude a new tag or branch, which would go with its snapshot.
        let removes = |update: &TableUpdate| matches!(update, TableUpdate::RemoveSnapshots { .. });
        if change.seen_location != current.metadata_location && change.updates.iter().any(removes) {
            return Ok(None);
        }

        let mut builder = metadata
            .clone()
            .into_builder(Some(current.metadata_location.clone()));
        for update in change.updates {
            builder = update.apply(builder).map_err(failure)?;
        }
        Self::build(builder).map(Some)
    }

    fn build(builder: TableMetadataBuilder) -> Result<Self> {
        let built = builder.build().map_err(failure)?;
        let deletes = built.metadata.properties().get(DELETE_AFTER_COMMIT);
        let deletes = deletes.is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let expired = built.expired_metadata_logs.into_iter().filter(|_| deletes);
        Ok(Self {
            metadata: built.metadata,
            obsolete: expired.map(|it| it.metadata_file).collect(),
        })
    }

    pub(super) fn content(&self) -> Result<Bytes> {
        let json = serde_json::to_vec(&self.metadata);
        Ok(json
            .map_err(|cause| format!("cannot encode the table's metadata: {cause}"))?
            .into())
    }

    /// Cleans up after it has replaced `previous`, and returns the table.
    pub(super) async fn committed(self, previous: &Table, location: String) -> Table {
        for file in &self.obsolete {
            if let Err(cause) = previous.storage.delete(file).await {
                tracing::warn!("cannot delete {file}: {cause}");
            }
        }
        Table::new(&previous.ident, self.metadata, location, &previous.storage)
    }
}
