//! Tells whether the rows that a source has emitted are a state of its table, and begins its
//! backfill and its rounds.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use flow_connector_api::table::{CommitNumbers, Cut, Transactional, Unfinished};
use flow_state::{Error, Result, clock};
use thalweg_client::tables::{DEFINITION, STATE};
use thalweg_client::{Client, OffsetAt};

use super::current_rows::CurrentRows;
use super::decoder::{Decoded, Entry};
use super::newest_rows;
use super::partition::Partition;
use super::rounds::Rounds;
use super::scan::Bound;
use super::source::{KafkaSource, Opening};
use crate::reconcile::may_be_compacted;

/// How often a job asks whether the snapshot or the backfill of its input has ended.
const SNAPSHOT_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Whether the writer of a topic tells readers that it is incomplete. That does not count if the topic
/// is computed from the results of `job`, which would then wait for itself.
async fn is_incomplete(client: &Client, topic: &str, job: &str) -> Result<bool> {
    let mut is_incomplete = false;
    for (name, entries) in client.table_entries(Some(topic)).await? {
        let state = entries.get(STATE).and_then(|it| it.parse().ok());
        let state: serde_json::Value = state.unwrap_or_default();
        if state["writer"]["job"] == job {
            return Ok(false);
        }
        is_incomplete |= name == topic && state["caveats"]["incomplete"].is_string();
    }
    Ok(is_incomplete)
}

impl KafkaSource {
    /// Notes where the backfill of a new source ends, and starts the search for the current rows.
    pub(super) fn begin_backfill(&mut self, opening: Opening) -> Result<()> {
        let table = Rc::clone(&self.table);
        let from_start = table.scan.start == Bound::At(OffsetAt::Earliest);
        let topic = table.scan.topics.single().filter(|_| from_start);
        if self.may_have_stamps || table.wants_current_rows.get() {
            self.await_snapshot();
        }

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

    /// Stops a backfill before it merges rows that lack a column of the table's key. The topic's present
    /// end decides, as for a query, so the job passes rows that the source has deleted or read again.
    pub(super) fn check_former_keys(
        &mut self,
        index: usize,
        entries: &[Entry<'_>],
        decoded: &Decoded,
    ) -> Result<()> {
        let (table, own) = (&self.table, &self.partitions[index]);
        let last = self.current_rows.as_ref().zip(entries.last());
        if !table.goes_by_key()
            || own.notes.backfill_until.is_none()
            || last.is_some_and(|(current, entry)| current.is_truncated(index, &entry.0))
        {
            return Ok(());
        }
        if let Some(keys) = &mut self.former_keys {
            keys.note(own.split.partition.partition, entries, decoded);
        }
        let Some(keys) = self.former_keys.take_if(|it| it.are_found()) else {
            return Ok(());
        };

        // Asked first, so that the reading has all the deletions of a writer that is complete.
        let (topic, context) = (&own.split.partition.topic, &table.context);
        let request = is_incomplete(&table.client, topic, &context.job);
        let may_be_deleted = context.runtime.block_on(request)?;
        let partitions = Vec::from_iter(self.partitions.iter().map(|it| &it.split.partition));
        if !keys.are_current(table, &partitions)? {
            return Ok(());
        }
        let cause = format!("rows in topic '{topic}' lack a column of its table's key");
        // A replay that has failed is not repeated, but one that was interrupted is.
        Err(if may_be_deleted {
            Error::Interrupted(format!("{cause}, and its source is still reading tables"))
        } else {
            format!(
                "{cause}, which may have been renamed; start its `postgres-source` or `mysql-source` with --reset, \
                 or capture the table into a new topic"
            )
            .into()
        })
    }

    /// Notes whether these records, if one of our database sources wrote them, leave the results
    /// incomplete.
    pub(super) fn note_captured(&mut self, index: usize, entries: &[Entry<'_>], decoded: &Decoded) {
        self.used_columns.is_check_due = true;
        let own = &self.partitions[index];
        if own.notes.last_commit.is_none() || self.holds_at.is_some() {
            return;
        }
        if self.table.wants_current_rows.get() && own.notes.backfill_until.is_none() {
            self.used_columns.note(entries, decoded);
        }
    }

    /// Compares the planned source types with those of the stored definition, which records do not
    /// show. A source stores a definition before it commits records of it. The worker follows the same
    /// definition, so no old record can leave a view that has followed with a notice. Without one, both
    /// go by the topic's newest row. A job that has noted none since its start reads that row again,
    /// unless a definition has its columns and its key.
    pub(super) fn check_source_types(&mut self, planned: &[(String, String)]) -> Result<()> {
        let table = &self.table;
        let may_recall =
            self.used_columns.lacks_row() && self.any(|it| it.notes.last_commit.is_some());
        if table.wants_current_rows.get()
            && (may_recall || self.used_columns.needs_definition())
            && let Some(topic) = table.scan.topics.single()
        {
            let request = table.client.table_entries(Some(topic));
            let entries = table.context.runtime.block_on(request)?;
            let definition = entries.get(topic).and_then(|it| it.get(DEFINITION));
            let definition = definition.map(String::as_str);
            if may_recall && self.used_columns.begin_recall(definition) {
                let partitions = self.partitions.iter().map(|it| &it.split.partition);
                newest_rows::recall(table, &Vec::from_iter(partitions), &mut self.used_columns)?;
            }
            self.used_columns.compare_source_types(planned, definition);
        }
        Ok(())
    }

    /// Notes where the partitions end, once their writer has completed its snapshot or backfill. Its
    /// own notice ends then, while the job may still have the rows of an earlier commit.
    pub(super) fn check_snapshot(&mut self) -> Result<()> {
        if self.holds_at.is_some() || self.snapshot_check_due.is_none_or(|it| it > clock::now()) {
            return Ok(());
        }
        let names = self.partitions.iter().map(|it| &it.split.partition);
        for topic in BTreeSet::from_iter(names.clone().map(|it| &it.topic)) {
            let (client, context) = (&self.table.client, &self.table.context);
            if context
                .runtime
                .block_on(is_incomplete(client, topic, &context.job))?
            {
                self.snapshot_check_due = Some(clock::now() + SNAPSHOT_CHECK_INTERVAL);
                return Ok(());
            }
        }
        let ends = self.table.offsets(names, OffsetAt::LastStable)?;
        for (partition, end) in self.partitions.iter_mut().zip(ends) {
            partition.snapshot_end = end;
        }
        self.snapshot_check_due = None;
        // A snapshot can end with a new definition, and without a new record.
        self.used_columns.is_check_due = true;
        Ok(())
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

    pub(super) fn unfinished_work(&self) -> Option<Unfinished> {
        if self.is_in_backfill() {
            Some(Unfinished::Backfill)
        } else if self.may_have_outdated_rows() {
            Some(Unfinished::History)
        } else if self.used_columns.are_outdated() {
            Some(Unfinished::AlteredInput)
        } else {
            let is_behind = |it: &Partition| {
                it.is_before(it.snapshot_end.max(it.first_end.unwrap_or(i64::MAX)))
            };
            (self.snapshot_check_due.is_some() || self.any(is_behind))
                .then_some(Unfinished::Backlog)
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

    fn has_met_snapshot(&self, partition: usize) -> bool {
        let own = &self.partitions[partition];
        own.split.position.offset > own.snapshot_end
            && own.notes.last_commit.is_some_and(|it| it.is_in_snapshot)
    }

    fn await_snapshot(&mut self) {
        self.snapshot_check_due.get_or_insert_with(clock::now);
    }

    fn is_in_round(&self) -> bool {
        let mut partitions = self.partitions.iter().enumerate();
        self.active_rounds()
            .is_some_and(|rounds| partitions.any(|(index, it)| rounds.awaits(index, it)))
    }
}
