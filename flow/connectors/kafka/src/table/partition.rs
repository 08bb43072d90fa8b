//! The fetched records of one partition, and how far the job has read them.

use std::collections::VecDeque;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use thalweg_client::{Fetched, LeaderEpochs};
use thalweg_model::batch::StoredBatch;

use super::reader::{self, Split};
use super::repair::Standing;
use crate::client::CommitStamp;

/// What the checkpoint of a partition keeps about the state that its rows so far amount to.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CutNotes {
    /// The commit of the last record that was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_commit: Option<CommitStamp>,
    /// The end that the partition had at the job's first start, until it is reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) backfill_until: Option<i64>,
    /// The records before this offset may supersede ones that were compacted unread.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compacted_until: Option<i64>,
    /// Whether the backfill of a table without a key takes only the last record of each record key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) goes_by_record_keys: bool,
    /// The timestamp of the last `TRUNCATE` that was read and left to a comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) truncated_at_ms: Option<i64>,
}

/// The part of a fetch response for one partition.
struct Response {
    fetched: Fetched,
    leader_epochs: LeaderEpochs,
    /// The stamp of each batch, or nothing if the table has no transactions.
    stamps: Vec<Option<CommitStamp>>,
    /// Whether the log lacks records among its offsets.
    has_holes: bool,
    /// Its size, until the fetch task is told that there is room for as much again.
    reserved_bytes: Option<usize>,
}

/// The fetched records and the read position of one partition.
pub(super) struct Partition {
    pub(super) split: Split,
    responses: VecDeque<Response>,
    /// The number of batches that were read of the first response.
    batches_read: usize,
    /// The offset at which the next read starts, if the last one has ended within its batches.
    resumes_at: Option<i64>,
    pub(super) end_offset: Option<i64>,
    /// The end offset of this run's first response.
    pub(super) first_end: Option<i64>,
    /// The end offset after the writer of the table was last found to have completed it.
    pub(super) snapshot_end: i64,
    /// The offset up to which this run has looked for the corrections of bad records.
    pub(super) searched_until: i64,
    pub(super) notes: CutNotes,
    /// The offset, the leader epoch and the notes of the last checkpoint.
    pub(super) checkpointed: Option<(i64, Option<i32>, Option<Standing>, CutNotes)>,
}

impl Partition {
    pub(super) fn new(split: Split) -> Self {
        Self {
            split,
            responses: VecDeque::new(),
            batches_read: 0,
            resumes_at: None,
            end_offset: None,
            first_end: None,
            snapshot_end: 0,
            searched_until: 0,
            notes: CutNotes::default(),
            checkpointed: None,
        }
    }

    pub(super) fn add(
        &mut self,
        fetched: Fetched,
        leader_epochs: LeaderEpochs,
        has_holes: bool,
        may_have_stamps: bool,
    ) {
        self.end_offset = Some(fetched.end_offset);
        let first_end = self.first_end.unwrap_or(i64::MAX);
        self.first_end = Some(first_end.min(fetched.end_offset));
        let stamped = fetched.batches.iter().filter(|_| may_have_stamps);
        self.responses.push_back(Response {
            stamps: stamped.map(CommitStamp::of).collect(),
            reserved_bytes: Some(reader::size(&fetched)),
            fetched,
            leader_epochs,
            has_holes,
        });
    }

    /// Returns the first offset and the stamp of each fetched batch that has unread records.
    pub(super) fn unread_stamps(&self) -> impl Iterator<Item = (i64, Option<CommitStamp>)> {
        let recalls_until = self.split.position.recalls_until.unwrap_or(0);
        self.responses
            .iter()
            .enumerate()
            .flat_map(move |(index, response)| {
                let batches = response.fetched.batches.iter().zip(&response.stamps);
                let unread = batches.skip(if index == 0 { self.batches_read } else { 0 });
                unread.map(move |(batch, stamp)| {
                    let first = batch.header().base_offset;
                    (first, stamp.filter(|_| first >= recalls_until))
                })
            })
    }

    /// Whether the job has yet to reach an offset, and can.
    pub(super) fn is_before(&self, offset: i64) -> bool {
        self.split.position.offset < offset.min(self.split.stop_offset)
    }

    /// Forgets the offsets in the notes that were reached, or that a truncated log no longer has.
    pub(super) fn update_notes(&mut self) {
        let end = self.end_offset.unwrap_or(i64::MAX);
        let until = [self.notes.backfill_until, self.notes.compacted_until];
        [self.notes.backfill_until, self.notes.compacted_until] =
            until.map(|it| it.filter(|until| self.is_before(end.min(*until))));
        self.notes.goes_by_record_keys &= self.notes.backfill_until.is_some();
    }

    pub(super) fn has_response(&self) -> bool {
        !self.responses.is_empty()
    }

    /// Whether the log lacks records among the offsets of a response that is unread.
    pub(super) fn has_holes(&self) -> bool {
        self.responses.iter().any(|it| it.has_holes)
    }

    /// Whether the next read starts a response among whose offsets the log lacks records.
    pub(super) fn is_before_holes(&self) -> bool {
        self.batches_read == 0 && self.responses.front().is_some_and(|it| it.has_holes)
    }

    /// Whether the last read has ended within its batches.
    pub(super) fn is_resumed(&self) -> bool {
        self.resumes_at.is_some()
    }

    /// Starts a read of about `records_max` records, which goes no further than `hold` or, in a
    /// recall, `recalls_until`. Returns its batches, and the offsets to read of them.
    pub(super) fn start_read(
        &mut self,
        records_max: usize,
        hold: i64,
        recalls_until: Option<i64>,
    ) -> (Vec<StoredBatch>, Range<i64>) {
        let (batches, first) = self.take_batches(records_max, recalls_until.unwrap_or(hold));
        let end = batches.last().map(|it| it.header().next_offset().value());
        if end > Some(hold) {
            self.resume_at(hold);
        }
        let position = &mut self.split.position;
        let wanted = match recalls_until {
            Some(until) => {
                position.offset = position.offset.min(until);
                first..until
            }
            None => {
                first.max(position.recalls_until.unwrap_or(0))..self.split.stop_offset.min(hold)
            }
        };
        (batches, wanted)
    }

    fn resume_at(&mut self, offset: i64) {
        self.split.position.offset = offset.min(self.split.stop_offset);
        self.resumes_at = Some(offset);
    }

    /// Takes whole batches with about `records_max` records, but none behind `limit`, and moves the
    /// position behind them. Also returns the first offset to read.
    fn take_batches(&mut self, records_max: usize, limit: i64) -> (Vec<StoredBatch>, i64) {
        let (mut batches, mut records) = (Vec::new(), 0);
        let Some(response) = self.responses.front() else {
            return (batches, 0);
        };
        let (fetched, position) = (&response.fetched, &mut self.split.position);
        position.leader_epochs.clone_from(&response.leader_epochs);
        let mut next_offset = fetched.offset;
        while records < records_max
            && let Some(batch) = fetched.batches.get(self.batches_read)
        {
            records += batch.header().record_count as usize;
            next_offset = batch.header().next_offset().value();
            batches.push(batch.clone());
            if batch.header().base_offset < limit {
                self.notes.last_commit = response.stamps.get(self.batches_read).copied().flatten();
            }
            if next_offset > limit {
                // The rest of this batch is for the next call.
                break;
            }
            self.batches_read += 1;
        }
        if self.batches_read == fetched.batches.len() {
            next_offset = fetched.next_offset;
        }
        position.offset = next_offset.min(self.split.stop_offset);
        (batches, self.resumes_at.take().unwrap_or(fetched.offset))
    }

    /// Returns the size of a response when its last batch has first been taken. The next fetch then
    /// overlaps with the work on that batch.
    pub(super) fn take_freed_bytes(&mut self) -> Option<usize> {
        let response = self.responses.front_mut()?;
        let is_taken = self.batches_read == response.fetched.batches.len();
        response.reserved_bytes.take_if(|_| is_taken)
    }

    /// Ends a read. `unread` is the offset of its first record that the job has not taken, with
    /// which the next read starts.
    pub(super) fn end_read(&mut self, unread: Option<i64>) {
        let Some(Response {
            fetched, has_holes, ..
        }) = self.responses.front_mut()
        else {
            return;
        };
        // The first read of the response has judged its holes.
        *has_holes = false;
        if let Some(offset) = unread {
            let is_read = |batch: &StoredBatch| batch.header().next_offset().value() <= offset;
            self.batches_read = fetched.batches.partition_point(is_read);

            self.resume_at(offset);
        } else if self.batches_read == fetched.batches.len() {
            self.responses.pop_front();
            self.batches_read = 0;
        }
    }
}
