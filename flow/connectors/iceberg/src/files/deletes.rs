//! Position delete files, which name deleted rows by their data file and their number in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connector_api::Result;
use flow_model::Value;
use iceberg::io::FileIO;
use iceberg::metadata_columns::{delete_file_path_field, delete_file_pos_field};
use iceberg::spec::{DataContentType, NestedFieldRef};
use roaring::RoaringTreemap;

use super::{Destination, Partition, RollingWriter, RowReader, WrittenFile};

/// Rows by the path of their data file, in the order that a delete file must have.
pub(crate) type Positions = BTreeMap<Arc<str>, RoaringTreemap>;

fn fields() -> [NestedFieldRef; 2] {
    [
        delete_file_path_field().clone(),
        delete_file_pos_field().clone(),
    ]
}

pub(crate) async fn read_deletes(io: &FileIO, path: &str, bytes: u64) -> Result<Positions> {
    let mut reader = RowReader::open(io, path, bytes, &fields()).await?;
    let mut positions = Positions::new();
    while let Some(rows) = reader.next().await? {
        for run in rows.chunk_by(|a, b| a[0] == b[0]) {
            let of_file = positions.entry(run[0][0].as_str().into()).or_default();
            of_file.extend(run.iter().map(|row| row[1].as_int() as u64));
        }
    }
    Ok(positions)
}

pub(crate) async fn write_deletes(
    destination: &Destination,
    partition: &Partition,
    positions: &Positions,
) -> Result<Vec<WrittenFile>> {
    let (fields, content) = (fields(), DataContentType::PositionDeletes);
    let mut writer = RollingWriter::new(destination, &fields, partition, content);
    for (path, rows) in positions {
        let mut row = [Value::string(path), Value::Null];
        for position in rows {
            row[1] = Value::Int(position as i64);
            writer.push(&row).await?;
        }
    }
    writer.finish().await
}
