//! Makes the partitions of a source stop at the same commit of a database source.
//!
//! Once any record of a commit is visible, all its records are below the high watermarks of their
//! partitions. A partition has therefore had its share of a round when it reaches a high watermark
//! that was listed after that moment, or when its next record is of a later commit.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_connector_api::table::CommitNumbers;
use flow_state::{Result, clock};
use thalweg_client::{Fetcher, FetcherConfig, OffsetAt};

use super::partition::Partition;
use super::second_reading::SecondReading;
use crate::client::CommitStamp;

/// How long a round waits for an open transaction before it looks which commit that is.
const PEEK_DELAY: Duration = Duration::from_millis(200);

/// The commits that a source may read, and how far each partition must be read for them.
pub(super) struct Rounds {
    table: Rc<SecondReading>,
    admitted: CommitNumbers,
    /// For each partition, an offset from which it has no record of an admitted commit.
    ends: Vec<i64>,
    /// By partition, the offset and the stamp of a batch that was not committed yet.
    peeked: BTreeMap<usize, (i64, Option<CommitStamp>)>,
    peek_due: Instant,
}

impl Rounds {
    pub(super) fn new(table: Rc<SecondReading>) -> Self {
        Self {
            table,
            admitted: CommitNumbers::new(),
            ends: Vec::new(),
            peeked: BTreeMap::new(),
            peek_due: clock::now(),
        }
    }

    fn is_admitted(&self, stamp: CommitStamp) -> bool {
        self.admitted.get(&stamp.source) >= Some(&stamp.number)
    }

    /// Returns the offset at which a partition waits, if that is within its next `batches`.
    pub(super) fn limit(&self, partition: &Partition, batches: usize) -> i64 {
        let mut stamps = partition.unread_stamps().take(batches);
        let first = stamps.find(|(_, stamp)| stamp.is_some_and(|it| !self.is_admitted(it)));
        first.map_or(i64::MAX, |(offset, _)| offset)
    }

    /// Returns the last fetched commit of the database source for which a partition waits.
    pub(super) fn waiting(&self, partition: &Partition) -> Option<(u64, u64)> {
        let next = partition.unread_stamps().next()?.1?;
        if self.is_admitted(next) || !partition.is_before(i64::MAX) {
            return None;
        }
        Some((next.source, last_fetched(partition, next.source)?))
    }

    pub(super) fn admit(
        &mut self,
        commits: &CommitNumbers,
        partitions: &[Partition],
    ) -> Result<()> {
        self.admitted.extend(commits);
        self.peek_due = clock::now() + PEEK_DELAY;

        // The last stable offset of a response covers the commits that the response has begun.
        self.ends = partitions
            .iter()
            .map(|it| it.end_offset.unwrap_or(0))
            .collect();
        let is_unknown = |index: &usize| {
            let mut commits = commits.iter();
            commits
                .any(|(source, number)| last_fetched(&partitions[*index], *source) < Some(*number))
        };
        let unknown = Vec::from_iter((0..partitions.len()).filter(is_unknown));
        let names = unknown.iter().map(|it| &partitions[*it].split.partition);
        for (index, end) in unknown
            .iter()
            .zip(self.table.offsets(names, OffsetAt::Latest)?)
        {
            self.ends[*index] = end;
        }
        Ok(())
    }

    /// Whether a partition may have an unread record of the round. No round waits for records
    /// without a stamp.
    pub(super) fn awaits(&self, index: usize, partition: &Partition) -> bool {
        let peeked = self.peeked.get(&index).copied();
        let peeked = peeked.filter(|it| it.0 == partition.split.position.offset);
        match partition.unread_stamps().next().or(peeked) {
            _ if !partition.is_before(i64::MAX) => false,
            // Compaction may have removed records of the round before the next batch.
            Some((first, Some(_))) if partition.is_before(first) && partition.has_holes() => true,
            Some((_, stamp)) => stamp.is_some_and(|it| self.is_admitted(it)),
            None => self
                .ends
                .get(index)
                .is_some_and(|it| partition.is_before(*it)),
        }
    }

    /// Looks at the open transactions that the round waits for. One of a later commit can stay open
    /// for minutes, if it is large or its source has died.
    pub(super) fn peek_if_due(&mut self, partitions: &[Partition]) -> Result<()> {
        if clock::now() < self.peek_due {
            return Ok(());
        }
        for (index, partition) in partitions.iter().enumerate() {
            let offset = partition.split.position.offset;
            if partition.end_offset != Some(offset) || !self.awaits(index, partition) {
                continue;
            }
            let config = FetcherConfig {
                read_committed: false,
                bytes_max: 1,
                partition_bytes_max: 1,
            };
            let mut fetcher = Fetcher::new(Arc::clone(&self.table.client), config);
            fetcher.read_every_batch();
            fetcher.seek(partition.split.partition.clone(), offset);
            for fetched in self.table.context.runtime.block_on(fetcher.poll())? {
                if let Some(batch) = fetched.batches.first() {
                    self.peeked.insert(index, (offset, CommitStamp::of(batch)));
                } else if let Some(end) = self.ends.get_mut(index) {
                    // The log may have been truncated. Unlike a fetch, this lookup waits for a new leader's
                    // high watermark.
                    let names = std::iter::once(&fetched.partition);
                    *end = self.table.offsets(names, OffsetAt::Latest)?[0].min(*end);
                }
            }
        }
        self.peek_due = clock::now() + PEEK_DELAY;
        Ok(())
    }
}

fn last_fetched(partition: &Partition, source: u64) -> Option<u64> {
    let stamps = partition.unread_stamps().filter_map(|it| it.1);
    stamps
        .filter(|it| it.source == source)
        .map(|it| it.number)
        .max()
}
