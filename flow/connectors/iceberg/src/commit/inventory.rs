//! The files of a table's current snapshot. No file ever changes, so each is read once.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use flow_connector_api::Result;
use iceberg::spec::{DataContentType, DataFileFormat, ManifestFile, NestedFieldRef};

use super::{read_entries, read_list};
use crate::catalog::Table;
use crate::files::{Partition, Positions, RowReader, read_deletes};

/// A data or delete file, without the bounds of its columns.
pub(crate) struct LiveFile {
    pub(crate) path: Arc<str>,
    pub(crate) content: DataContentType,
    pub(crate) format: DataFileFormat,
    pub(crate) partition: Partition,
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    pub(crate) sequence_number: i64,
}

impl LiveFile {
    /// Opens a data file.
    pub(crate) async fn open(&self, table: &Table, fields: &[NestedFieldRef]) -> Result<RowReader> {
        RowReader::of_data(table, &self.path, self.bytes, Some(&self.partition), fields).await
    }
}

/// A cache of the manifests and live files of a table's current snapshot.
#[derive(Default)]
pub(crate) struct Inventory {
    snapshot_id: Option<i64>,
    /// Partition values have the types of this schema.
    schema_id: i32,
    manifests: Vec<ManifestFile>,
    /// The live files, by the path of their manifest.
    files: HashMap<String, Vec<Arc<LiveFile>>>,
    /// The deleted positions, by the path of their delete file.
    deletes: HashMap<Arc<str>, Positions>,
}

impl Inventory {
    /// Returns the current snapshot's manifests that list at least one live file.
    pub(super) async fn manifests(&mut self, table: &Table) -> Result<Vec<ManifestFile>> {
        if self.schema_id != table.metadata.current_schema_id() {
            self.schema_id = table.metadata.current_schema_id();
            self.files.clear();
        }
        if self.snapshot_id != table.metadata.current_snapshot_id() {
            self.manifests = match table.metadata.current_snapshot() {
                Some(snapshot) => read_list(table, snapshot).await?,
                None => Vec::new(),
            };
            self.manifests
                .retain(|it| it.has_added_files() || it.has_existing_files());
            self.snapshot_id = table.metadata.current_snapshot_id();

            let paths: HashSet<_> = self.manifests.iter().map(|it| &it.manifest_path).collect();
            self.files.retain(|path, _| paths.contains(path));
        }
        Ok(self.manifests.clone())
    }

    pub(super) async fn files_of(
        &mut self,
        table: &Table,
        manifest: &ManifestFile,
    ) -> Result<&[Arc<LiveFile>]> {
        if !self.files.contains_key(&manifest.manifest_path) {
            let entries = read_entries(table, manifest).await?;
            let files = entries.iter().map(|entry| LiveFile {
                path: entry.file.file_path().into(),
                content: entry.file.content_type(),
                format: entry.file.file_format(),
                partition: Partition {
                    spec_id: manifest.partition_spec_id,
                    values: entry.file.partition().clone(),
                },
                rows: entry.file.record_count(),
                bytes: entry.file.file_size_in_bytes(),
                sequence_number: entry.sequence_number,
            });
            self.files.insert(
                manifest.manifest_path.clone(),
                files.map(Arc::new).collect(),
            );
        }
        Ok(&self.files[&manifest.manifest_path])
    }

    pub(crate) async fn files(&mut self, table: &Table) -> Result<Vec<Arc<LiveFile>>> {
        let mut files = Vec::new();
        for manifest in self.manifests(table).await? {
            files.extend_from_slice(self.files_of(table, &manifest).await?);
        }
        Ok(files)
    }

    /// The rows that a position delete file names.
    pub(crate) async fn deleted_by(
        &mut self,
        table: &Table,
        file: &LiveFile,
    ) -> Result<&Positions> {
        if !self.deletes.contains_key(&file.path) {
            let positions = read_deletes(&table.io, &file.path, file.bytes).await?;
            self.deletes.insert(Arc::clone(&file.path), positions);
        }
        Ok(&self.deletes[&file.path])
    }

    /// The rows that any of them names.
    pub(crate) async fn deleted(&mut self, table: &Table) -> Result<Positions> {
        let mut files = self.files(table).await?;
        files.retain(|file| file.content == DataContentType::PositionDeletes);
        let paths: HashSet<_> = files.iter().map(|file| &file.path).collect();
        self.deletes.retain(|path, _| paths.contains(path));

        let mut all = Positions::new();
        for file in &files {
            for (path, rows) in self.deleted_by(table, file).await? {
                *all.entry(Arc::clone(path)).or_default() |= rows;
            }
        }
        Ok(all)
    }
}
