//! Reads the records and columns of a topic that one query needs.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use flow_format::text_or_hex;
use flow_query::{Predicate, RowFilter, Rows, Scan, Table};
use flow_runtime::catalog::records::{Extent, Reader};
use flow_runtime::catalog::topic::{OFFSET, PARTITION, TIMESTAMP};
use flow_state::Result;
use thalweg_client::{Fetched, OffsetAt};
use thalweg_model::Timestamp;
use thalweg_model::batch::{Record, StoredBatch};

use super::TopicTable;
use crate::query::spans::{Narrowing, Rounds, Span};

/// Each lower bound on time costs a request to each leader. Only the earliest ones are looked up.
const TIME_LOOKUPS_MAX: usize = 8;

/// The state of one query's scan of a topic.
pub(super) struct TopicScan {
    table: Arc<TopicTable>,
    columns: Vec<usize>,
    filter: Option<RowFilter>,
    /// Records with other keys are passed over without making a row.
    keys: Option<HashSet<String>>,
    reader: Reader,
    /// What the reader has yet to get of the current round.
    round: std::vec::IntoIter<Span>,
    rounds: Rounds,
    /// The rows so far that are known to pass the filter.
    matched: usize,
    /// Whether most records of the last chunk passed it.
    mostly_matches: bool,
}

/// The offsets of `extent` at which `predicate` can hold.
async fn narrow(table: &TopicTable, extent: &Extent, predicate: &Predicate) -> Result<Vec<Span>> {
    let mut narrowing = Narrowing {
        partition: table.column(PARTITION),
        offset: table.column(OFFSET),
        timestamp: table.column(TIMESTAMP),
        starts: BTreeMap::new(),
    };
    let spans = narrowing.spans(predicate, &extent.ranges);
    let times = narrowing.times(predicate);
    if spans.is_empty() || times.is_empty() {
        return Ok(spans);
    }

    let partitions = BTreeSet::from_iter(spans.into_iter().map(|(index, _)| index));
    let (partitions, client) = (Vec::from_iter(partitions), &table.records.client);
    for time in times.into_iter().take(TIME_LOOKUPS_MAX) {
        let at = OffsetAt::Time(Timestamp(time));
        let starts = client.list_offsets(&table.topic, &partitions, at).await?;
        narrowing.starts.insert(time, starts);
    }
    Ok(narrowing.spans(predicate, &extent.ranges))
}

impl TopicScan {
    pub(super) async fn start(table: Arc<TopicTable>, scan: Scan) -> flow_query::Result<Self> {
        let records = &table.records;
        let mut extent = records.extent(&table.topic, OffsetAt::Earliest).await?;
        let spans = narrow(&table, &extent, &scan.predicate).await?;
        extent.ranges.clear();

        let top = scan.top.filter(|top| top.column == table.column(OFFSET));
        // The query applies the filter too, so it is wasted here unless it saves fetching or
        // decoding.
        let saves = |it: &RowFilter| top.is_some() || it.columns().len() < scan.columns.len();
        Ok(Self {
            keys: table.listed_keys(&scan),
            filter: scan.filter.filter(saves),
            columns: scan.columns,
            reader: records.reader(extent),
            round: Default::default(),
            rounds: Rounds::new(spans, top),
            matched: 0,
            mostly_matches: false,
            table,
        })
    }

    /// The rows of the next chunk.
    pub(crate) async fn next(&mut self) -> flow_query::Result<Option<Rows>> {
        loop {
            if let Some(chunk) = self.reader.next().await? {
                let decoded = self.decode(&chunk);
                let (rows, matched) = decoded.map_err(|error| self.table.failure(&chunk, error))?;
                self.matched += matched;
                return Ok(Some(rows));
            }
            if self.round.as_slice().is_empty() {
                self.round = self.rounds.next(self.matched).into_iter();
            }
            let Some((partition, range)) = self.round.next() else {
                return Ok(None);
            };
            self.reader.seek(partition, range);
        }
    }

    /// The rows that may pass the filter, and how many are known to.
    fn decode(&mut self, chunk: &Fetched) -> Result<(Rows, usize)> {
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
        let whole = (self.mostly_matches || filter.columns().len() == self.columns.len())
            .then(|| table.decode(chunk, &self.columns, has_key).ok())
            .flatten();
        let is_whole = whole.is_some();
        let mut rows = match whole {
            Some(rows) => rows,
            None => table.decode(chunk, &[filter.columns(), &[offset]].concat(), has_key)?,
        };
        let records = rows.len();
        let matched = filter.apply(table.fields(), &mut rows);
        self.mostly_matches = rows.len() > records / 2;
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
