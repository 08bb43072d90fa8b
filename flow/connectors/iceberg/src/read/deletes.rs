//! The delete files of a snapshot, in memory.

use std::collections::HashMap;

use flow_connector_api::Result;
use flow_model::{Value, codec};
use iceberg::spec::{DataContentType, NestedFieldRef};

use crate::catalog::Table;
use crate::files::{Partition, Positions, RowReader, read_deletes};

/// What a key takes in a hash table beside its bytes.
const ENTRY_BYTES: usize = 64;

/// For each deleted key, the sequence number before which its rows are gone.
type Keys = HashMap<Box<[u8]>, i64>;

/// The position deletes and equality deletes that a scan applies.
#[derive(Default)]
pub(super) struct Deletes {
    positions: Positions,
    /// By their partition, or none if they apply to all, and by the indexes of the key's columns.
    equalities: HashMap<Option<Partition>, HashMap<Vec<usize>, Keys>>,
    key_bytes: usize,
}

/// The index of a column, which is appended if it is missing. It may have been dropped since.
fn include(table: &Table, id: i32, columns: &mut Vec<NestedFieldRef>) -> Result<usize> {
    if let Some(index) = columns.iter().position(|it| it.id == id) {
        return Ok(index);
    }
    let schemas = table.metadata.schemas_iter();
    let versions = schemas.filter_map(|it| Some((it.schema_id(), it.as_struct().field_by_id(id)?)));
    let newest = versions.max_by_key(|(version, _)| *version);
    let (_, column) =
        newest.ok_or("equality deletes by the members of a struct are not supported")?;
    columns.push(column.clone());
    Ok(columns.len() - 1)
}

impl Deletes {
    /// Loads a delete file, and adds the columns that it compares to those which are read.
    pub(super) async fn add(
        &mut self,
        table: &Table,
        file: &ScannedFile,
        columns: &mut Vec<NestedFieldRef>,
        key_bytes_max: usize,
    ) -> Result<()> {
        if file.content == DataContentType::PositionDeletes {
            for (path, rows) in read_deletes(&table.io, &file.path, file.bytes).await? {
                *self.positions.entry(path).or_default() |= rows;
            }
            return Ok(());
        } else if file.equality_ids.is_empty() {
            return Err(format!("the delete file {} names no columns", file.path).into());
        }

        let indexes = file
            .equality_ids
            .iter()
            .map(|id| include(table, *id, columns));
        let indexes: Vec<_> = indexes.collect::<Result<_>>()?;
        let key_columns = Vec::from_iter(indexes.iter().map(|at| columns[*at].clone()));
        let of_partition = self.equalities.entry(file.partition.clone()).or_default();
        let keys = of_partition.entry(indexes).or_default();

        let mut reader = RowReader::open(&table.io, &file.path, file.bytes, &key_columns).await?;
        while let Some(rows) = reader.next().await? {
            for row in rows {
                let before = keys
                    .entry(codec::to_bytes(&row).into())
                    .or_insert_with_key(|key| {
                        self.key_bytes += key.len() + ENTRY_BYTES;
                        0
                    });
                *before = file.sequence_number.max(*before);
            }
            if self.key_bytes > key_bytes_max {
                return Err("the equality deletes do not fit in memory; compact the table, or raise --memory".into());
            }
        }
        Ok(())
    }

    /// Removes the deleted ones from consecutive rows of a data file, which start at row `first`.
    pub(super) fn apply(&self, file: &ScannedFile, first: u64, rows: &mut Vec<Vec<Value>>) {
        if let Some(deleted) = self.positions.get(file.path.as_str()) {
            let mut numbers = first..;
            rows.retain(|_| numbers.next().is_some_and(|it| !deleted.contains(it)));
        }

        let own = self
            .equalities
            .get(&file.partition)
            .filter(|_| file.partition.is_some());
        let mut key = Vec::new();
        for (indexes, keys) in own.into_iter().chain(self.equalities.get(&None)).flatten() {
            rows.retain(|row| {
                key.clear();
                indexes
                    .iter()
                    .for_each(|at| codec::put(&mut key, &row[*at]));
                keys.get(&*key)
                    .is_none_or(|before| file.sequence_number >= *before)
            });
        }
    }
}

/// A data or delete file.
pub(super) struct ScannedFile {
    pub(super) path: String,
    pub(super) bytes: u64,
    pub(super) content: DataContentType,
    /// The file's partition, or `None` if the table was not partitioned.
    pub(super) partition: Option<Partition>,
    pub(super) sequence_number: i64,
    pub(super) equality_ids: Vec<i32>,
}
