//! One writer's view of a table, and its attempts to change it.

use std::collections::HashMap;
use std::time::Duration;

use flow_connector_api::{Error, Result};
use iceberg::spec::{
    FormatVersion, MAIN_BRANCH, ManifestListWriter, Schema, Snapshot, SnapshotReference,
    SnapshotRetention, TableMetadata, TableMetadataBuilder,
};
use iceberg::{TableRequirement, TableUpdate};
use serde::Deserialize;
use thalweg_model::backoff::Backoff;

use super::draft::Applied;
use super::inventory::Inventory;
use super::lineage::descends_from;
use super::progress::{Progress, ancestors};
use super::{Draft, Offsets, Properties, check_spec};
use crate::catalog::{Catalog, Outcome, Table};
use crate::files::{Destination, FileNames, Metrics, now_ms};
use crate::storage::failure;

const ATTEMPTS_MAX: u32 = 12;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(40), Duration::from_millis(2000));
/// The files of an older draft could be removed as orphans before it is committed.
const DRAFT_AGE_MS_MAX: i64 = 86_400_000;
const ROW_GROUP_BYTES_MAX: usize = 64 << 20;

/// Commits the snapshots of one writer, and keeps its view of the table current.
pub(crate) struct Committer {
    pub(crate) catalog: Catalog,
    /// The table as it was last seen.
    pub(crate) table: Table,
    pub(crate) inventory: Inventory,
    /// What the next snapshot continues.
    pub(crate) progress: Option<Progress>,
    progress_key: String,
    memory_bytes: usize,
}

/// Counts the failed attempts at one change.
#[derive(Default)]
pub(crate) struct Attempts(u32);

impl Attempts {
    async fn pause(&mut self, cause: impl std::fmt::Display) -> Result<()> {
        self.0 += 1;
        if self.0 == ATTEMPTS_MAX {
            return Err(Error::Unavailable(format!(
                "cannot commit in {ATTEMPTS_MAX} attempts: {cause}"
            )));
        }
        let pause_max = BACKOFF.after_failures(self.0 as usize);
        tokio::time::sleep(pause_max.mul_f64(fastrand::f64())).await;
        Ok(())
    }
}

fn check_writable(table: &Table) -> Result<(), String> {
    for spec in table.metadata.partition_specs_iter() {
        check_spec(spec, table.metadata.current_schema())?;
    }
    match table.metadata.format_version() {
        FormatVersion::V2 => Properties::read(table.metadata.properties()).map(drop),
        other => Err(format!(
            "table {} has the format {other}; only v2 can be written",
            table.ident
        )),
    }
}

/// The branches and tags by name. The library shows them only in its JSON.
pub(crate) fn references(metadata: &TableMetadata) -> Result<HashMap<String, SnapshotReference>> {
    #[derive(Deserialize)]
    struct Metadata {
        refs: HashMap<String, SnapshotReference>,
    }

    let json = serde_json::to_vec(metadata);
    let parsed = json.and_then(|json| serde_json::from_slice::<Metadata>(&json));
    Ok(parsed
        .map_err(|cause| format!("cannot list the table's branches: {cause}"))?
        .refs)
}

impl Committer {
    pub(crate) fn new(
        catalog: Catalog,
        table: Table,
        writer_id: &str,
        memory_bytes: usize,
    ) -> Result<Self> {
        check_writable(&table)?;
        let progress_key = Progress::key(writer_id);
        Ok(Self {
            progress: Progress::read(&table.metadata, &progress_key)?,
            catalog,
            table,
            inventory: Inventory::default(),
            progress_key,
            memory_bytes,
        })
    }

    pub(crate) fn offsets(&self) -> &Offsets {
        static NONE: Offsets = Offsets::new();
        self.progress
            .as_ref()
            .map_or(&NONE, |progress| &progress.offsets)
    }

    pub(crate) fn properties(&self) -> Result<Properties> {
        Ok(Properties::read(self.table.metadata.properties())?)
    }

    pub(crate) fn destination(&self) -> Result<Destination> {
        let (properties, metadata) = (self.properties()?, &self.table.metadata);
        Ok(Destination {
            io: self.table.io.clone(),
            names: FileNames::new(metadata),
            metrics: Metrics::new(metadata.properties(), metadata.current_schema())?,
            compression: properties.compression,
            row_group_bytes: (self.memory_bytes / 8).min(ROW_GROUP_BYTES_MAX),
            file_bytes: properties.file_bytes,
        })
    }

    pub(crate) fn references(&self) -> Result<HashMap<String, SnapshotReference>> {
        references(&self.table.metadata)
    }

    /// Loads the table again, which also renews the credentials that came with it.
    pub(crate) async fn reload(&mut self) -> Result<()> {
        let loaded = self.catalog.load(&self.table.ident).await?;
        let same = loaded.filter(|it| it.metadata.uuid() == self.table.metadata.uuid());
        self.table =
            same.ok_or_else(|| format!("table {} was dropped or replaced", self.table.ident))?;
        Ok(check_writable(&self.table)?)
    }

    /// Returns whether the updates are known to be applied. Either way, the table is then current.
    pub(crate) async fn update(
        &mut self,
        mut requirements: Vec<TableRequirement>,
        updates: Vec<TableUpdate>,
        attempts: &mut Attempts,
    ) -> Result<bool> {
        requirements.push(TableRequirement::UuidMatch {
            uuid: self.table.metadata.uuid(),
        });
        match self
            .catalog
            .commit(&self.table, requirements, updates)
            .await?
        {
            Outcome::Committed(table) => {
                self.table = table;
                return Ok(true);
            }
            Outcome::Conflict => {
                attempts
                    .pause("other writers keep changing the table")
                    .await?
            }
            Outcome::Unknown(cause) => attempts.pause(cause).await?,
        }
        self.reload().await.map(|()| false)
    }

    /// Fails unless the table still ends where the staged rows begin.
    pub(crate) async fn check_offsets(&mut self) -> Result<()> {
        self.confirm_offsets(|doubt| Err(Error::Unavailable(doubt)))
            .await
    }

    /// As [`Self::check_offsets`], but `on_doubt` decides if a rollback can be neither shown nor
    /// ruled out.
    pub(crate) async fn confirm_offsets(
        &mut self,
        on_doubt: impl FnOnce(String) -> Result<()>,
    ) -> Result<()> {
        let (table, key) = (&self.table, &self.progress_key);
        let stored = Progress::read(&table.metadata, key)?;
        if stored.as_ref().map_or(&Offsets::new(), |it| &it.offsets) != self.offsets() {
            return Err(Error::Unavailable(format!(
                "a rollback or another process has moved the offsets in table {}",
                table.ident
            )));
        }
        let (Some(stored), Some(own)) = (stored, &mut self.progress) else {
            return Ok(());
        };

        let versions = Vec::from_iter(stored.versions().chain(own.versions()));
        if !stored.is_in_history(&table.metadata, key)
            && !self.catalog.rolls_back_properties().await?
            && !Box::pin(descends_from(table, &mut self.inventory, &versions)).await?
        {
            on_doubt(format!(
                "another engine has expired the history of table {} since the writer's snapshot {}, \
                 and nothing shows that no rollback has removed that snapshot's rows",
                table.ident, stored.snapshot_id
            ))?;
        }
        *own = own.clone().seen_now(&table.metadata);
        Ok(())
    }

    /// Stores that the current snapshot has the offsets, before other engines expire the last one
    /// of which that is known. The offsets must just have been checked.
    pub(crate) async fn renew_proof(&mut self) -> Result<()> {
        let (metadata, key) = (&self.table.metadata, &self.progress_key);
        let stored = Progress::in_property(metadata, key);
        let Some(stored) = stored.filter(|it| it.offsets == *self.offsets()) else {
            return Ok(());
        };
        let history = Vec::from_iter(ancestors(metadata, metadata.current_snapshot_id()));
        let mut newer_half = history.iter().take(history.len() / 2 + 1);
        if newer_half.any(|it| stored.is_in(it.snapshot_id())) {
            return Ok(());
        }

        // A late request is refused once the writer has added a snapshot with newer offsets.
        let unmoved = TableRequirement::RefSnapshotIdMatch {
            r#ref: MAIN_BRANCH.to_owned(),
            snapshot_id: metadata.current_snapshot_id(),
        };
        let updates = [stored.seen_now(metadata).entry(key)].into();
        let update = TableUpdate::SetProperties { updates };
        self.update(vec![unmoved], vec![update], &mut Attempts::default())
            .await
            .map(drop)
    }

    /// Tries to put a draft on the snapshot that was last seen, and returns whether the table
    /// has it. No file is deleted after a failure, since the request may still arrive.
    pub(crate) async fn attempt(
        &mut self,
        draft: &mut Draft,
        offsets: &Offsets,
        attempts: &mut Attempts,
    ) -> Result<bool> {
        self.check_offsets().await?;
        let applied = draft.apply(&self.table, &mut self.inventory).await?;
        let metadata = &self.table.metadata;
        let progress = Progress {
            offsets: offsets.clone(),
            snapshot_id: draft.snapshot_id,
            sequence_number: metadata.next_sequence_number(),
            timestamp_ms: now_ms().max(metadata.last_updated_ms()),
            // A commit without files leaves no trace of its own in later snapshots.
            seen_in: (self.progress.as_ref().filter(|_| draft.is_empty()))
                .and_then(|it| it.versions().last()),
        };
        let schema = draft.schema.as_ref().unwrap_or(metadata.current_schema());
        let snapshot = self
            .write_snapshot(applied, &progress, schema.schema_id())
            .await?;
        if now_ms() - draft.started_ms > DRAFT_AGE_MS_MAX {
            return Err(Error::Unavailable(
                "a commit has taken more than a day".to_owned(),
            ));
        }

        let mut properties = draft.properties.clone();
        properties.extend([progress.entry(&self.progress_key)]);
        let main = self.references()?.remove(MAIN_BRANCH);
        let retention = main.map_or(SnapshotRetention::branch(None, None, None), |it| {
            it.retention
        });
        let on_parent = TableRequirement::RefSnapshotIdMatch {
            r#ref: MAIN_BRANCH.to_owned(),
            snapshot_id: snapshot.parent_snapshot_id(),
        };
        let change = draft.schema.as_ref().map(|it| self.schema_change(it));
        let (mut requirements, mut updates) = change.unwrap_or_default();
        requirements.push(on_parent);
        updates.extend([
            TableUpdate::AddSnapshot { snapshot },
            TableUpdate::SetSnapshotRef {
                ref_name: MAIN_BRANCH.to_owned(),
                reference: SnapshotReference::new(draft.snapshot_id, retention),
            },
            TableUpdate::SetProperties {
                updates: properties,
            },
        ]);

        let is_committed = match self.update(requirements, updates, attempts).await {
            Err(Error::Failed(cause)) => {
                // A commit to another branch can take the sequence number. Catalogs then call the
                // request invalid.
                self.reload().await?;
                if self.table.metadata.last_sequence_number() < progress.sequence_number {
                    return Err(Error::Failed(cause));
                }
                attempts.pause(cause).await.map(|()| false)?
            }
            other => other?,
        };
        let is_committed = is_committed
            || self
                .table
                .metadata
                .snapshot_by_id(draft.snapshot_id)
                .is_some();
        if is_committed {
            self.progress = Some(progress);
        }
        Ok(is_committed)
    }

    /// Returns what gives the table a new schema, unless another writer has changed the one that was last seen.
    pub(crate) fn schema_change(
        &self,
        schema: &Schema,
    ) -> (Vec<TableRequirement>, Vec<TableUpdate>) {
        let metadata = &self.table.metadata;
        let requirements = vec![
            TableRequirement::CurrentSchemaIdMatch {
                current_schema_id: metadata.current_schema_id(),
            },
            TableRequirement::LastAssignedFieldIdMatch {
                last_assigned_field_id: metadata.last_column_id(),
            },
        ];
        let updates = vec![
            TableUpdate::AddSchema {
                schema: schema.clone(),
            },
            TableUpdate::SetCurrentSchema {
                schema_id: TableMetadataBuilder::LAST_ADDED,
            },
        ];
        (requirements, updates)
    }

    async fn write_snapshot(
        &self,
        mut applied: Applied,
        progress: &Progress,
        schema_id: i32,
    ) -> Result<Snapshot> {
        let metadata = &self.table.metadata;
        let (path, parent) = (
            FileNames::new(metadata).manifest_list(),
            metadata.current_snapshot_id(),
        );
        let output = self.table.io.new_output(&path).map_err(failure)?;
        let output = output.writer().await.map_err(failure)?;
        let mut list = ManifestListWriter::v2(
            output,
            progress.snapshot_id,
            parent,
            progress.sequence_number,
        );
        list.add_manifests(applied.manifests.into_iter())
            .map_err(failure)?;
        list.close().await.map_err(failure)?;

        applied
            .summary
            .additional_properties
            .extend([progress.entry(&self.progress_key)]);
        Ok(Snapshot::builder()
            .with_snapshot_id(progress.snapshot_id)
            .with_parent_snapshot_id(parent)
            .with_sequence_number(progress.sequence_number)
            .with_timestamp_ms(progress.timestamp_ms)
            .with_manifest_list(path)
            .with_summary(applied.summary)
            .with_schema_id(schema_id)
            .build())
    }
}
