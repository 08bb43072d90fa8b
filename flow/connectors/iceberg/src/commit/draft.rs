//! A snapshot before its parent is known: the files that it adds and removes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use flow_connector_api::Result;
use iceberg::spec::{
    DataContentType, DataFile, ManifestContentType, ManifestFile, Operation, SchemaRef, Summary,
    UNASSIGNED_SEQUENCE_NUMBER,
};
use uuid::Uuid;

use super::inventory::Inventory;
use super::manifests::{ENTRIES_MAX, ManifestKind};
use super::summary::{Counts, summarize};
use super::{Properties, read_entries, worth_merging};
use crate::catalog::Table;
use crate::files::{WrittenFile, now_ms};
use crate::storage::failure;

/// The files that a new snapshot adds and removes.
#[derive(Clone)]
pub(crate) struct Draft {
    /// The snapshot's id, which all attempts share so that one with an unknown outcome is
    /// recognized.
    pub(super) snapshot_id: i64,
    pub(super) started_ms: i64,
    /// Whether the table keeps the same rows.
    pub(crate) is_rewrite: bool,
    pub(crate) removed: HashSet<Arc<str>>,
    /// Table properties that are set with it.
    pub(crate) properties: HashMap<String, String>,
    /// The schema that becomes the current one with it.
    pub(crate) schema: Option<SchemaRef>,
    unlisted: HashMap<ManifestKind, Vec<DataFile>>,
    manifests: Vec<ManifestFile>,
    added: Counts,
}

/// A draft on top of the current snapshot.
pub(super) struct Applied {
    pub(super) manifests: Vec<ManifestFile>,
    pub(super) summary: Summary,
}

pub(crate) fn new_snapshot_id() -> i64 {
    let (high, low) = Uuid::now_v7().as_u64_pair();
    (high ^ low).cast_signed() & i64::MAX
}

impl Draft {
    pub(crate) fn new() -> Self {
        Self {
            snapshot_id: new_snapshot_id(),
            started_ms: now_ms(),
            is_rewrite: false,
            removed: HashSet::new(),
            properties: HashMap::new(),
            schema: None,
            unlisted: HashMap::new(),
            manifests: Vec::new(),
            added: Counts::default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.added == Counts::default() && self.removed.is_empty()
    }

    pub(crate) async fn add(&mut self, table: &Table, files: Vec<WrittenFile>) -> Result<()> {
        for WrittenFile { spec_id, file } in files {
            let content = match file.content_type() {
                DataContentType::Data => ManifestContentType::Data,
                _ => ManifestContentType::Deletes,
            };
            self.added.add(&file);
            let alike = self
                .unlisted
                .entry(ManifestKind { spec_id, content })
                .or_default();
            alike.push(file);
            if alike.len() >= ENTRIES_MAX {
                self.write_manifests(table).await?;
            }
        }
        Ok(())
    }

    /// Lists the added files. They inherit their sequence number, so any attempt can use the lists.
    pub(crate) async fn write_manifests(&mut self, table: &Table) -> Result<()> {
        for (kind, files) in self.unlisted.drain() {
            let mut writer = kind.writer(table, self.snapshot_id)?;
            for file in files {
                writer
                    .add_file(file, UNASSIGNED_SEQUENCE_NUMBER)
                    .map_err(failure)?;
            }
            self.manifests
                .push(writer.write_manifest_file().await.map_err(failure)?);
        }
        Ok(())
    }

    pub(super) async fn apply(
        &mut self,
        table: &Table,
        inventory: &mut Inventory,
    ) -> Result<Applied> {
        self.write_manifests(table).await?;
        let merges = Properties::read(table.metadata.properties())?.is_maintained;
        let mut by_kind = HashMap::<_, Vec<_>>::new();
        for manifest in inventory.manifests(table).await? {
            by_kind
                .entry(ManifestKind::of(&manifest))
                .or_default()
                .push(manifest);
        }

        let (mut manifests, mut removed) = (self.manifests.clone(), Counts::default());
        for (kind, alike) in by_kind {
            let small = worth_merging(&alike, |it| file_count(it), ENTRIES_MAX as u64);
            let mut outdated = Vec::new();
            for manifest in &alike {
                let loses_files = !self.removed.is_empty() && {
                    let files = inventory.files_of(table, manifest).await?;
                    files.iter().any(|file| self.removed.contains(&file.path))
                };
                if loses_files || (merges && small.contains(&manifest)) {
                    outdated.push(manifest);
                } else {
                    manifests.push(manifest.clone());
                }
            }
            manifests.extend(self.rewrite(table, kind, outdated, &mut removed).await?);
        }

        let parent = table.metadata.current_snapshot();
        let mut summary = summarize(parent.map(|it| it.summary()), self.added, removed);
        if self.is_rewrite {
            summary.operation = Operation::Replace;
        }
        Ok(Applied { manifests, summary })
    }

    /// Merges manifests, and marks the files that this draft removes.
    async fn rewrite(
        &self,
        table: &Table,
        kind: ManifestKind,
        mut outdated: Vec<&ManifestFile>,
        removed: &mut Counts,
    ) -> Result<Vec<ManifestFile>> {
        let mut written = Vec::new();
        while !outdated.is_empty() {
            let (mut writer, mut count) = (kind.writer(table, self.snapshot_id)?, 0);
            while let Some(manifest) =
                outdated.pop_if(|it| count == 0 || count + file_count(it) <= ENTRIES_MAX as u64)
            {
                count += file_count(manifest);
                for entry in read_entries(table, manifest).await? {
                    let (of_rows, of_file) =
                        (entry.sequence_number, Some(entry.file_sequence_number));
                    let listed = if self.removed.contains(entry.file.file_path()) {
                        removed.add(&entry.file);
                        writer.add_delete_file(entry.file, of_rows, of_file)
                    } else {
                        writer.add_existing_file(entry.file, entry.snapshot_id, of_rows, of_file)
                    };
                    listed.map_err(failure)?;
                }
            }
            written.push(writer.write_manifest_file().await.map_err(failure)?);
        }
        Ok(written)
    }
}

fn file_count(manifest: &ManifestFile) -> u64 {
    let counts = [manifest.added_files_count, manifest.existing_files_count];
    counts.into_iter().flatten().map(u64::from).sum()
}
