//! Reads the records of a topic that one query needs. Several threads decode them, and the query
//! gets them in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use flow_query::{Chunk, Predicate, Scan};
use flow_runtime::catalog::lock;
use flow_runtime::catalog::records::{Extent, Reader};
use flow_runtime::catalog::topic::{OFFSET, PARTITION, TIMESTAMP};
use flow_state::Result;
use thalweg_client::{Fetched, OffsetAt};
use thalweg_model::Timestamp;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};

use super::decoder::ChunkDecoder;
use super::{Learned, TopicTable};
use crate::query::job_table::panicked;
use crate::query::reading::End;
use crate::query::spans::{Narrowing, Rounds, Span};

/// Each lower bound on time costs a request to each leader. Only the earliest ones are looked up.
const TIME_LOOKUPS_MAX: usize = 8;
/// A scan reads one more chunk ahead for so many that it has returned, so a `LIMIT` wastes little.
const CHUNKS_PER_CHUNK_AHEAD: usize = 8;
/// After a record that does not fit, so many chunks are sampled for each one that did.
const LEARNED_PER_RETURNED: usize = 4;

/// The state of one query's scan of a topic.
pub(super) struct TopicScan {
    decoder: Arc<ChunkDecoder>,
    learned: Arc<Learned>,
    reader: Reader,
    /// What the reader has yet to get of the current round.
    round: std::vec::IntoIter<Span>,
    rounds: Rounds,
    /// The rows so far that are known to pass the filter.
    matched: usize,
    /// The chunks that are being decoded, in order.
    decoding: VecDeque<JoinHandle<flow_query::Result<(Chunk, usize)>>>,
    ahead_max: usize,
    returned: usize,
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
    let (partitions, client) = (Vec::from_iter(partitions), &table.reading.records.client);
    for time in times.into_iter().take(TIME_LOOKUPS_MAX) {
        let at = OffsetAt::Time(Timestamp(time));
        let starts = client.list_offsets(&extent.topic, &partitions, at).await?;
        narrowing.starts.insert(time, starts);
    }
    Ok(narrowing.spans(predicate, &extent.ranges))
}

impl TopicScan {
    pub(super) async fn start(table: Arc<TopicTable>, scan: Scan) -> flow_query::Result<Self> {
        let records = &table.reading.records;
        let mut extent = table.reading.extent(End::Stable).await?.clone();
        let spans = narrow(&table, &extent, &scan.predicate).await?;
        extent.ranges.clear();

        let top = scan.top.filter(|top| top.column == table.column(OFFSET));
        let threads = Handle::current().metrics().num_workers();
        Ok(Self {
            reader: records.reader(extent),
            round: Default::default(),
            rounds: Rounds::new(spans, top),
            matched: 0,
            decoding: VecDeque::new(),
            // The next round depends on the matches of this one.
            ahead_max: top.map_or(threads, |_| 0),
            returned: 0,
            learned: Arc::clone(&table.learned),
            decoder: Arc::new(ChunkDecoder::new(table, scan, top.is_some())),
        })
    }

    /// Returns the next part of the table.
    pub(crate) async fn next(&mut self) -> flow_query::Result<Option<Chunk>> {
        let ahead = self.ahead_max.min(self.returned / CHUNKS_PER_CHUNK_AHEAD);
        while self.decoding.len() <= ahead
            && let Some(records) = self.fetch().await?
        {
            let decoder = Arc::clone(&self.decoder);
            self.decoding
                .push_back(spawn_blocking(move || decoder.decode(&records)));
        }
        let Some(first) = self.decoding.pop_front() else {
            return Ok(None);
        };
        let decoded = first.await.map_err(panicked)?;
        if decoded.as_ref().is_err_and(flow_query::Error::is_outdated) {
            self.learn_ahead().await?;
        }
        let (chunk, matched) = decoded?;
        self.matched += matched;
        self.returned += 1;
        Ok(Some(chunk))
    }

    /// Adds further records to the sample, so that each attempt gets several times as far as the last.
    async fn learn_ahead(&mut self) -> flow_query::Result<()> {
        for decoding in std::mem::take(&mut self.decoding) {
            // Each has learned from its records if they did not fit.
            drop(decoding.await);
        }
        for _ in 0..self.returned * LEARNED_PER_RETURNED {
            let Some(records) = self.fetch().await? else {
                break;
            };
            let learned = Arc::clone(&self.learned);
            let learn = spawn_blocking(move || lock(&learned.sample).learn(&records));
            learn.await.map_err(panicked)??;
        }
        Ok(())
    }

    async fn fetch(&mut self) -> Result<Option<Fetched>> {
        loop {
            if let Some(records) = self.reader.next().await? {
                return Ok(Some(records));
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
}
