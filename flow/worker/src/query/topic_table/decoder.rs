//! Decodes what one query needs of a chunk of records, on any thread.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use flow_format::text_or_hex;
use flow_model::DataType;
use flow_model::column::Column;
use flow_query::{Chunk, RowFilter, Rows, Scan, Table};
use flow_runtime::catalog::topic::OFFSET;
use flow_sql::KEY_COLUMN;
use flow_state::Result;
use thalweg_client::Fetched;
use thalweg_model::batch::{Record, StoredBatch};

use super::TopicTable;

/// The columns and the records that a query needs.
pub(super) struct ChunkDecoder {
    table: Arc<TopicTable>,
    columns: Vec<usize>,
    filter: Option<RowFilter>,
    /// Records with other keys are passed over without making a row.
    keys: Option<HashSet<String>>,
    /// Whether the columns of all records cost less than the rows of those that are needed.
    prefers_columns: bool,
    /// Whether most records of the last chunk passed the filter.
    mostly_matches: AtomicBool,
}

impl ChunkDecoder {
    /// A scan that `counts_matches` ends when it has enough of them.
    pub(super) fn new(table: Arc<TopicTable>, scan: Scan, counts_matches: bool) -> Self {
        let keys = table.listed_keys(&scan);
        // The query applies the filter too, so it is wasted here unless it saves fetching or
        // decoding.
        let saves = |it: &RowFilter| counts_matches || it.columns().len() < scan.columns.len();
        let filter = scan.filter.filter(saves);
        let is_of_value = |at: &usize| *at < table.column(KEY_COLUMN);
        let is_cheap = |at: &usize| {
            is_of_value(at)
                && !matches!(
                    table.fields[*at].data_type,
                    DataType::Row(_) | DataType::Array(_) | DataType::Map(..)
                )
        };
        let saves_little = |it: &RowFilter| {
            it.columns().iter().any(is_of_value)
                && scan
                    .columns
                    .iter()
                    .all(|at| it.columns().contains(at) || is_cheap(at))
        };
        Self {
            prefers_columns: keys.is_none()
                && !counts_matches
                && filter.as_ref().is_none_or(saves_little),
            keys,
            filter,
            columns: scan.columns,
            mostly_matches: AtomicBool::new(false),
            table,
        }
    }

    /// Returns what may pass the filter, and how many rows are known to.
    pub(super) fn decode(&self, chunk: &Fetched) -> flow_query::Result<(Chunk, usize)> {
        if self.prefers_columns
            && let Some(columns) = self.decode_columns(chunk)
        {
            return Ok((columns, 0));
        }
        let (rows, matched) = self
            .decode_rows(chunk)
            .map_err(|error| self.table.failure(chunk, error))?;
        Ok((Chunk::Rows(rows), matched))
    }

    /// Returns `None` at a bad record, which the query may not need, and if the rows have to be checked.
    fn decode_columns(&self, chunk: &Fetched) -> Option<Chunk> {
        let table = &self.table;
        let (count, mut columns) = table
            .format
            .decode_columns(chunk, &table.needs(&self.columns))?;
        let has_values = |at: usize| columns[at].iter().any(|it| it.is_valid.contains(&true));
        if (self.columns.iter()).any(|at| table.untyped.is_in(*at) && has_values(*at)) {
            return None;
        }
        let others = Vec::from_iter(
            self.columns
                .iter()
                .copied()
                .filter(|at| columns[*at].is_none()),
        );
        if !others.is_empty() {
            let mut rows = table.decode(chunk, &others, |_| true).ok()?;
            for at in others {
                let column = columns[at].insert(Column::new(&table.fields[at].data_type, count));
                rows.iter_mut()
                    .for_each(|row| column.push(std::mem::take(&mut row[at])));
            }
        }
        Some(Chunk::Columns(count, columns))
    }

    fn decode_rows(&self, chunk: &Fetched) -> Result<(Rows, usize)> {
        let (table, offset) = (&self.table, self.table.column(OFFSET));
        let has_key = |record: &Record<'_>| match (&self.keys, record.key) {
            (Some(keys), Some(key)) => keys.contains(text_or_hex(key).as_str()),
            (keys, _) => keys.is_none(),
        };
        let Some(filter) = &self.filter else {
            let rows = table.decode(chunk, &self.columns, has_key)?;
            let matched = rows.len();
            return Ok((rows, matched));
        };

        // One pass is cheaper if most records are needed. If it fails, the cause may lie in one
        // that is not.
        let whole = (self.mostly_matches.load(Relaxed)
            || filter.columns().len() == self.columns.len())
        .then(|| table.decode(chunk, &self.columns, has_key).ok())
        .flatten();
        let is_whole = whole.is_some();
        let mut rows = match whole {
            Some(rows) => rows,
            None => table.decode(chunk, &[filter.columns(), &[offset]].concat(), has_key)?,
        };
        let records = rows.len();
        let matched = filter.apply(table.fields(), &mut rows);
        self.mostly_matches.store(rows.len() > records / 2, Relaxed);
        if !is_whole {
            let offsets = Vec::from_iter(rows.iter().map(|row| row[offset].as_int()));
            let is_wanted = |it: &Record<'_>| offsets.binary_search(&it.offset.value()).is_ok();
            rows = table.decode(&batches_with(chunk, &offsets), &self.columns, is_wanted)?;
        }
        Ok((rows, matched))
    }
}

/// Leaves out the batches that hold none of the ascending `offsets`, so that they are not unpacked
/// again.
fn batches_with(chunk: &Fetched, offsets: &[i64]) -> Fetched {
    let holds_one = |batch: &&StoredBatch| {
        let header = batch.header();
        let first = offsets.get(offsets.partition_point(|it| *it < header.base_offset));
        first.is_some_and(|first| *first < header.next_offset().value())
    };
    Fetched {
        partition: chunk.partition.clone(),
        batches: chunk.batches.iter().filter(holds_one).cloned().collect(),
        ..*chunk
    }
}
