//! Tells whether the rows that a source has emitted are a state of its table, and begins its
//! backfill and its rounds.

use std::rc::Rc;

use flow_connector_api::table::{CommitNumbers, Cut, Transactional};
use flow_state::Result;
use thalweg_client::OffsetAt;

use super::current_rows::CurrentRows;
use super::decoder::{Decoded, Entry};
use super::partition::Partition;
use super::rounds::Rounds;
use super::scan::Bound;
use super::source::{KafkaSource, Opening};
use crate::reconcile::may_be_compacted;

/// Whether one of our database sources has read this row in a snapshot. Its envelope then ends like
/// `"op":"r","ts_ms":1700000000000}`.
fn is_of_snapshot((record, _): &Entry<'_>) -> bool {
    let mut members = record.value.unwrap_or_default().rsplit(|it| *it == b',');
    members.nth(1) == Some(br#""op":"r""#)
}

impl KafkaSource {
    /// Notes where the backfill of a new source ends, and starts the search for the current rows.
    pub(super) fn begin_backfill(&mut self, opening: Opening) -> Result<()> {
        let table = Rc::clone(&self.table);
        let from_start = table.scan.start == Bound::At(OffsetAt::Earliest);
        let topic = table.scan.topics.single().filter(|_| from_start);

        if opening == Opening::New {
            // The history of a compacted table without a key has retractions of rows that it lacks.
            let goes_by_record_keys =
                match topic.filter(|_| table.lacks_key() && self.may_have_stamps) {
                    Some(topic) => table
                        .context
                        .runtime
                        .block_on(may_be_compacted(&table.client, topic))?,
                    None => false,
                };
            let names = self.partitions.iter().map(|it| &it.split.partition);
            for (index, end) in table
                .offsets(names, OffsetAt::LastStable)?
                .into_iter()
                .enumerate()
            {
                let split = &self.partitions[index].split;
                let end = end.min(self.hold(split)).min(split.stop_offset);
                let own = &mut self.partitions[index];
                (own.notes.backfill_until, own.notes.goes_by_record_keys) =
                    (Some(end), goes_by_record_keys);
                own.update_notes();
            }
        }

        let is_wanted = match table.lacks_key() {
            true => self.any(|it| it.notes.goes_by_record_keys),
            false => {
                table.wants_current_rows.get() && self.any(|it| it.notes.backfill_until.is_some())
            }
        };
        if is_wanted && topic.is_some() {
            let extents = self
                .partitions
                .iter()
                .map(|Partition { split, notes, .. }| {
                    let end = notes
                        .backfill_until
                        .filter(|_| notes.goes_by_record_keys || !table.lacks_key());
                    let end = end.unwrap_or(split.position.offset);
                    (
                        split.partition.clone(),
                        split.position.offset..end.min(self.hold(split)),
                    )
                });
            self.current_rows = Some(CurrentRows::search(
                Rc::clone(&table),
                &Vec::from_iter(extents),
            ));
        }
        Ok(())
    }

    /// Whether the job reads no old rows, and passes a bad record once a later one has corrected it.
    pub(super) fn awaits_corrections(&self) -> bool {
        self.table.goes_by_key() && !self.needs_old_rows
    }

    /// Leaves out the unread records that later ones supersede, as a compaction would. A bad record
    /// then stops the job only while it is the last one of its key.
    pub(super) fn search_corrections(&mut self) {
        let mut extents = Vec::new();
        for index in 0..self.partitions.len() {
            let hold = self.hold(&self.partitions[index].split);
            let own = &mut self.partitions[index];
            let start = own.split.position.offset;
            let end = own
                .end_offset
                .max(own.notes.backfill_until)
                .unwrap_or(start);
            let end = end.min(hold).min(own.split.stop_offset);
            own.searched_until = end;
            own.notes.compacted_until = own.notes.compacted_until.max(Some(end));
            own.update_notes();
            extents.push((own.split.partition.clone(), start..end));
        }
        self.current_rows = Some(CurrentRows::search(Rc::clone(&self.table), &extents));
    }

    /// Notes whether these records, if one of our database sources wrote them, leave the results
    /// incomplete.
    pub(super) fn note_captured(&mut self, index: usize, entries: &[Entry<'_>], decoded: &Decoded) {
        let own = &mut self.partitions[index];
        if own.notes.last_commit.is_none() || self.holds_at.is_some() {
            return;
        }
        // MySQL's snapshot has many commits, and the source's own notice ends with the last one.
        if entries.iter().any(is_of_snapshot) {
            own.first_end = own.end_offset;
        }
        if self.table.wants_current_rows.get() && own.notes.backfill_until.is_none() {
            self.used_columns.note(entries, decoded);
        }
    }

    pub(super) fn any(&self, test: impl Fn(&Partition) -> bool) -> bool {
        self.partitions.iter().any(test)
    }

    /// Returns the rounds, unless a replay holds the source at offsets of its own.
    pub(super) fn active_rounds(&self) -> Option<&Rounds> {
        self.rounds.as_ref().filter(|_| self.holds_at.is_none())
    }

    fn is_in_backfill(&self) -> bool {
        self.opening == Some(Opening::New) || self.any(|it| it.notes.backfill_until.is_some())
    }

    /// Whether the job is within compacted records, or has yet to compare its rows.
    fn may_have_outdated_rows(&self) -> bool {
        self.any(|it| it.notes.compacted_until.is_some())
            || self.repairs.as_ref().is_some_and(|it| it.doubts.is_some())
    }

    pub(super) fn current_cut(&self) -> Cut {
        if self.any(|it| it.notes.goes_by_record_keys) {
            Cut::AtomicBackfill
        } else if self.is_in_backfill() {
            Cut::Backfill
        } else if self.is_in_round()
            || (self.may_have_outdated_rows() && self.any(|it| it.notes.last_commit.is_some()))
        {
            Cut::InTransaction
        } else {
            Cut::Whole
        }
    }

    pub(super) fn unfinished_work(&self) -> Option<&'static str> {
        if self.is_in_backfill() {
            Some("still reading the existing rows of")
        } else if self.may_have_outdated_rows() {
            Some("reading the compacted or reordered history of")
        } else if self.used_columns.is_any_missing {
            Some("using a column that was renamed or dropped in")
        } else {
            self.any(|it| it.is_before(it.first_end.unwrap_or(i64::MAX)))
                .then_some("catching up with")
        }
    }
}

impl Transactional for KafkaSource {
    fn last_commits(&self) -> Vec<(u64, u64)> {
        let stamps = self.partitions.iter().filter_map(|it| it.notes.last_commit);
        stamps.map(|it| (it.source, it.number)).collect()
    }

    fn waiting_commits(&self) -> Vec<(u64, u64)> {
        self.partitions
            .iter()
            .filter_map(|it| self.active_rounds()?.waiting(it))
            .collect()
    }

    fn admit(&mut self, commits: &CommitNumbers) -> Result<()> {
        let rounds = self
            .rounds
            .get_or_insert_with(|| Rounds::new(Rc::clone(&self.table)));
        rounds.admit(commits, &self.partitions)
    }

    fn is_in_round(&self) -> bool {
        let mut partitions = self.partitions.iter().enumerate();
        self.active_rounds()
            .is_some_and(|rounds| partitions.any(|(index, it)| rounds.awaits(index, it)))
    }
}
