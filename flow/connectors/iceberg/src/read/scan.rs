//! Reads the files of one snapshot, in an order that is the same each time.

use flow_connector_api::Result;
use flow_model::Value;
use iceberg::spec::{DataContentType, DataFileFormat, NestedFieldRef, Snapshot};
use serde::{Deserialize, Serialize};

use super::Request;
use super::deletes::{Deletes, ScannedFile};
use super::projection::Projection;
use super::selection::Part;
use crate::catalog::Table;
use crate::commit::{read_entries, read_list};
use crate::files::{Partition, RowReader};

/// The files of a snapshot, the oldest first.
async fn list_files(table: &Table, snapshot: &Snapshot, part: Part) -> Result<Vec<ScannedFile>> {
    let is_wanted = |added_by| part == Part::AllRows || added_by == snapshot.snapshot_id();
    let manifests = read_list(table, snapshot).await?;

    let mut files = Vec::new();
    for manifest in manifests
        .iter()
        .filter(|it| is_wanted(it.added_snapshot_id))
    {
        let spec_id = manifest.partition_spec_id;
        let spec = table.metadata.partition_spec_by_id(spec_id);
        let is_partitioned = spec.is_some_and(|it| !it.is_unpartitioned());

        let entries = read_entries(table, manifest).await?;
        for entry in entries.iter().filter(|it| is_wanted(it.snapshot_id)) {
            let (file, path) = (&entry.file, entry.file.file_path().to_owned());
            if file.file_format() != DataFileFormat::Parquet {
                return Err(format!(
                    "{path} has the format {}; only Parquet is read",
                    file.file_format()
                )
                .into());
            }
            let values = file.partition().clone();
            files.push(ScannedFile {
                path,
                bytes: file.file_size_in_bytes(),
                content: file.content_type(),
                partition: is_partitioned.then_some(Partition { spec_id, values }),
                sequence_number: entry.sequence_number,
                equality_ids: file.equality_ids().unwrap_or_default(),
            });
        }
    }
    files.sort_by(|a, b| (a.sequence_number, &a.path).cmp(&(b.sequence_number, &b.path)));
    Ok(files)
}

/// How much of a snapshot has been read.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    files: usize,
    /// The number of rows that were read of the next file, including deleted ones.
    rows: u64,
}

/// Reads the live rows of one snapshot, file by file.
pub(super) struct Scan {
    files: Vec<ScannedFile>,
    deletes: Deletes,
    projection: Projection,
    /// The columns of the projection, followed by those that only deletes need.
    columns: Vec<NestedFieldRef>,
    reader: Option<RowReader>,
    /// The rows that `reader` has given.
    rows_read: u64,
}

impl Scan {
    pub(super) async fn plan(
        table: &Table,
        snapshot: &Snapshot,
        part: Part,
        request: &Request,
    ) -> Result<Self> {
        let projection = Projection::new(table.metadata.current_schema(), &request.fields)?;
        let (mut columns, mut deletes) = (projection.columns.clone(), Deletes::default());

        let mut files = list_files(table, snapshot, part).await?;
        for file in files.extract_if(.., |it| it.content != DataContentType::Data) {
            deletes
                .add(table, &file, &mut columns, request.memory_bytes)
                .await?;
        }
        Ok(Self {
            files,
            deletes,
            projection,
            columns,
            reader: None,
            rows_read: 0,
        })
    }

    /// The rows behind the cursor, which it advances; none at the end.
    pub(super) async fn next(
        &mut self,
        table: &Table,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<Vec<Value>>>> {
        while let Some(file) = self.files.get(cursor.files) {
            let reader = match &mut self.reader {
                Some(reader) => reader,
                none => {
                    let (partition, columns) = (file.partition.as_ref(), &self.columns);
                    let reader =
                        RowReader::of_data(table, &file.path, file.bytes, partition, columns);
                    none.insert(reader.await?)
                }
            };
            let Some(mut rows) = reader.next().await? else {
                (self.reader, self.rows_read) = (None, 0);
                (cursor.files, cursor.rows) = (cursor.files + 1, 0);
                continue;
            };

            // After a restart, the file begins with rows that the job has seen.
            let first = self.rows_read;
            self.rows_read += rows.len() as u64;
            if self.rows_read <= cursor.rows {
                continue;
            }
            rows.drain(..(cursor.rows - first) as usize);

            self.deletes.apply(file, cursor.rows, &mut rows);
            let converted = rows
                .iter_mut()
                .try_for_each(|row| self.projection.apply(row));
            converted.map_err(|cause| format!("{}: {cause}", file.path))?;
            cursor.rows = self.rows_read;
            return Ok(Some(rows));
        }
        Ok(None)
    }
}
