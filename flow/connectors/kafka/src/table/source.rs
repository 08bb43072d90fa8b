//! Reads topics as a table.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

use flow_connector_api::Record;
use flow_connector_api::table::{
    Availability, Context, Cut, Emit, Intake, PartitionOffsets, RepairStep, Source, StoredKeys,
    Transactional, Unfinished,
};
use flow_engine::{CHUNK_ROWS, Prepared};
use flow_format::{Fault, Outcome, RecordError};
use flow_model::{Changelog, Row};
use flow_state::epoch::{Epoch, Route};
use flow_state::names::client_id;
use flow_state::{Checkpoints, Result, clock};
use serde::Serialize;
use thalweg_client::{OffsetAt, Offsets, TopicPartition};
use thalweg_model::batch::{NewRecord, StoredBatch, Unpacked};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::KafkaTable;
use super::change_events::{CAPTURE_AGAIN, ChangeEvents, EventNotes};
use super::current_rows::CurrentRows;
use super::decoder::{Decoded, Entry, RecordDecoder};
use super::former_keys::FormerKeys;
use super::old_rows::OldRowCheck;
use super::partition::{CutNotes, Partition};
use super::pieces::{self, Notes, corrupt};
use super::prefetch;
use super::reader::{Event, Reader, Split};
use super::repair::{Progress, RepairNotes, Repairs};
use super::rounds::Rounds;
use super::scan::Bound;
use super::second_reading::SecondReading;
use super::truncation::Truncations;
use super::used_columns::UsedColumns;
use super::writer::flush;
use crate::client::{Position, TopicWriter};

/// Group offsets only serve monitoring, so not every epoch carries them.
const GROUP_COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How often unchanged positions are committed again. The group offsets, transactional id and local
/// store of an idle job would expire.
const RENEWAL_INTERVAL_MS: u64 = 3_600_000;
/// Threads decode all rows of a read at once. A larger record batch is read chunk by chunk.
const PREPARED_CHUNKS_MAX: usize = 4;

/// The checkpoint of a partition. Other readers take it for its position.
#[derive(Serialize)]
struct Checkpoint<'a> {
    #[serde(flatten)]
    position: &'a Position,
    #[serde(flatten)]
    notes: Option<&'a EventNotes>,
    #[serde(flatten)]
    repairs: Option<RepairNotes>,
    #[serde(flatten)]
    cut: CutNotes,
}

/// Offsets on their way to the consumer group.
struct GroupCommit {
    group: String,
    offsets: Offsets,
    last: Instant,
}

/// How a source has begun. It acts on that at its first refresh, when the job has said how it reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Opening {
    New,
    Resumed,
}

/// The source of a `kafka` or `upsert-kafka` table.
pub(crate) struct KafkaSource {
    pub(super) table: Rc<SecondReading>,
    pub(super) partitions: Vec<Partition>,
    events: Receiver<Event>,
    consumed: UnboundedSender<(TopicPartition, usize)>,
    /// One for each thread.
    decoders: Vec<RecordDecoder>,
    /// The rows of one turn of a partition, and those that are emitted at once.
    turn_rows: usize,
    chunk_rows: usize,
    checkpoints: Checkpoints,
    renewed_at_ms: i64,
    route: Route,
    group: Option<GroupCommit>,
    dead_letter_writer: Option<TopicWriter>,
    dead_letters: u64,
    /// Records that were left out, and those that were read with NULL in place of a value.
    skipped: u64,
    incomplete: u64,
    old_rows: Option<OldRowCheck>,
    change_events: Option<ChangeEvents>,
    truncations: Truncations,
    pub(super) repairs: Option<Repairs>,
    pub(super) opening: Option<Opening>,
    /// Whether the job may pass on the old row of a change, instead of one that it has stored.
    pub(super) needs_old_rows: bool,
    /// Whether the last read has ended before a bad record that a later one may correct.
    is_search_due: bool,
    pub(super) used_columns: UsedColumns,
    /// Watches a backfill of change events, until the whole topic has been checked.
    pub(super) former_keys: Option<FormerKeys>,
    pub(super) current_rows: Option<CurrentRows>,
    /// Whether the records are committed change events, as those of our database sources are.
    pub(super) may_have_stamps: bool,
    pub(super) rounds: Option<Rounds>,
    /// When to ask whether the writer of the table has completed it, unless that is known.
    pub(super) snapshot_check_due: Option<Instant>,
    /// The partition that was read last. It also emits the changes of a repair.
    last_read: usize,
    is_bounded: bool,
    pub(super) holds_at: Option<PartitionOffsets>,
    /// The offset of each row of the last read.
    row_offsets: Vec<i64>,
    /// The offset of the bad record that has stopped the job.
    bad_offset: Option<i64>,
}

impl KafkaSource {
    pub(crate) fn open(
        source: &flow_plan::Source,
        context: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Self> {
        let table = KafkaTable::open(&source.table, context)?;
        let (client, route) = table.connect(context)?;
        let scan = table.scan;
        let open_writer = |topic| table.writer.open(&context.runtime, &client, topic, &[]);
        let dead_letter_writer = scan
            .dead_letter_topic
            .as_deref()
            .map(open_writer)
            .transpose()?;

        // The startup mode applies to the first start only. A partition that appears later is read
        // whole.
        let is_new = checkpoints.is_empty()?;
        let start = if is_new {
            scan.start.clone()
        } else {
            Bound::At(OffsetAt::Earliest)
        };
        let mut reader = Reader::new(Arc::clone(&client), scan.clone(), checkpoints.all()?);
        let from_start = scan.start == Bound::At(OffsetAt::Earliest);
        if source.has_untracked_rows && !source.table.primary_key.is_empty() {
            reader.recalls = from_start && !table.layout.is_upsert;
            if !reader.recalls && !table.layout.is_upsert {
                tracing::warn!(
                    "the job cannot recognize a repeated change to a row of `{}` that it read before its upgrade, as the table does not start at 'earliest-offset'; --reset starts over",
                    source.table.name
                );
            }
        }
        let splits = context.runtime.block_on(reader.discover(&start))?;
        let origins = splits.iter().filter(|_| is_new);
        let origins = origins
            .map(|it| (it.partition.clone(), it.position.offset))
            .collect();
        let (sender, events) = channel();
        let (consumed, receiver) = unbounded_channel();

        let is_time =
            |at: &usize| source.has_watermark && source.table.columns[*at].data_type.is_timestamp();
        let time_columns = Vec::from_iter((0..table.layout.width).filter(is_time));
        let mut change_events = ChangeEvents::new(&table.layout);
        if let Some(events) = &mut change_events {
            events.time_columns.clone_from(&time_columns);
            for split in &splits {
                *events.notes(&split.partition) = checkpoints.get(&split.name)?.unwrap_or_default();
            }
        }

        let table = Rc::new(SecondReading {
            name: source.table.name.clone(),
            client,
            context: context.clone(),
            layout: table.layout,
            scan: scan.clone(),
            needs: source.needs.clone(),
            time_columns,
            wants_current_rows: Cell::new(false),
        });
        let has_changes =
            source.changelog == Changelog::Retract || !source.table.primary_key.is_empty();
        let repairs = has_changes.then(|| Repairs::new(Rc::clone(&table), &splits, &checkpoints));
        let repairs = repairs.transpose()?;
        context.runtime.spawn(reader.run(
            context.input_bytes,
            sender,
            receiver,
            std::thread::current(),
        ));
        let group = scan
            .group
            .clone()
            .unwrap_or_else(|| client_id(&context.job));
        let mut partitions = Vec::from_iter(splits.into_iter().map(Partition::new));
        for partition in &mut partitions {
            partition.notes = checkpoints.get(&partition.split.name)?.unwrap_or_default();
        }
        Ok(Self {
            table: Rc::clone(&table),
            partitions,
            opening: Some(if is_new {
                Opening::New
            } else {
                Opening::Resumed
            }),
            needs_old_rows: source.has_untracked_rows,
            is_search_due: false,
            used_columns: UsedColumns::new(source),
            former_keys: change_events
                .is_some()
                .then(|| FormerKeys::new(&source.table)),
            current_rows: None,
            may_have_stamps: change_events.is_some() && scan.read_committed,
            snapshot_check_due: None,
            rounds: None,
            events,
            consumed,
            decoders: (0..context.threads)
                .map(|_| RecordDecoder::of_events(&table.layout, &source.needs))
                .collect(),
            turn_rows: context.chunk_rows(),
            chunk_rows: context.chunk_rows(),
            checkpoints,
            renewed_at_ms: clock::now_ms(),
            route,
            group: (scan.commits_offsets && context.home.is_some()).then(|| GroupCommit {
                group,
                offsets: Offsets::new(),
                last: clock::now(),
            }),
            dead_letter_writer,
            dead_letters: 0,
            skipped: 0,
            incomplete: 0,
            old_rows: OldRowCheck::new(&table.layout, source),
            is_bounded: scan.end.is_some(),
            holds_at: None,
            row_offsets: Vec::new(),
            bad_offset: None,
            change_events,
            repairs,
            last_read: 0,
            truncations: Truncations {
                table,
                emptied_at: Default::default(),
                origins,
            },
        })
    }

    pub(super) fn hold(&self, split: &Split) -> i64 {
        hold(self.holds_at.as_ref(), split)
    }

    /// Returns the offset at which a partition waits for a replay or, within its next `batches`, for
    /// the next round.
    fn limit(&self, partition: usize, batches: usize) -> i64 {
        let own = &self.partitions[partition];
        self.active_rounds()
            .map_or_else(|| self.hold(&own.split), |it| it.limit(own, batches))
    }

    /// Whether a comparison or a search takes the place of reads.
    fn is_reading_again(&self) -> bool {
        self.repairs.as_ref().is_some_and(Repairs::is_active)
            || self
                .current_rows
                .as_ref()
                .is_some_and(CurrentRows::is_searching)
    }

    /// Follows the progress of the partitions.
    fn advance(&mut self) -> Result<()> {
        if let Some(opening) = self.opening.take() {
            self.begin_backfill(opening)?;
        }
        self.check_snapshot()?;
        if self.current_rows.is_some()
            && !self.any(|it| {
                it.notes
                    .backfill_until
                    .or(it.notes.compacted_until)
                    .is_some()
            })
        {
            self.current_rows = None;
        }
        if let Some(rounds) = &mut self.rounds {
            rounds.peek_if_due(&self.partitions)?;
        }

        let progress = self.partitions.iter().map(|it| {
            let offset = it.split.position.offset;
            Progress {
                offset,
                is_at_limit: offset
                    >= hold(self.holds_at.as_ref(), &it.split).min(it.split.stop_offset),
                is_caught_up: it.end_offset.is_some_and(|end| offset >= end),
            }
        });
        self.repairs
            .as_mut()
            .map_or(Ok(()), |it| it.advance(&progress))
    }

    /// Emits the next rows. With `recalls_until`, the job has processed them before.
    fn emit_rows(
        &mut self,
        index: usize,
        recalls_until: Option<i64>,
        intake: &mut dyn Intake,
    ) -> Result<()> {
        self.row_offsets.clear();
        let hold = self.limit(index, self.turn_rows + 1);
        let own = &mut self.partitions[index];
        // The read may end early again, and threads would decode the same records each time.
        let is_resumed = own.is_resumed();
        let (batches, wanted) = own.start_read(self.turn_rows, hold, recalls_until);
        let partition = own.split.partition.clone();
        if let Some(bytes) = own.take_freed_bytes() {
            // If the task has ended, the next refresh says why.
            let _ = self.consumed.send((partition.clone(), bytes));
        }
        let are_insertions = self.old_rows.is_none()
            && self.change_events.is_none()
            && self.repairs.is_none()
            && self.current_rows.is_none();
        let records = batches.iter().map(|it| it.header().record_count as usize);
        let unread = if are_insertions
            && !is_resumed
            && records.sum::<usize>() <= PREPARED_CHUNKS_MAX * self.chunk_rows
            && let Some((engine, at)) = intake.engine()
            && engine.can_prepare(at.0)
        {
            let pieces = pieces::cut(&partition, &batches, self.decoders.len())?;
            let (notes, chunks) =
                engine.prepare(at, &mut self.decoders, pieces, |decoder, piece, emit| {
                    piece.decode(decoder, &partition, &wanted, emit)
                });
            self.emit_prepared(&partition, notes, chunks, intake)?
        } else {
            self.emit_chunks(index, (&batches, wanted), recalls_until.is_some(), intake)?
        };
        self.partitions[index].end_read(unread);
        let current_until = self.current_rows.as_ref().map_or(0, |it| it.end(index));
        let own = &mut self.partitions[index];
        own.notes.goes_by_record_keys &= own.is_before(current_until);
        own.update_notes();
        if std::mem::take(&mut self.is_search_due) {
            self.search_corrections();
        }
        Ok(())
    }

    /// Emits the rows that threads have decoded. If the job becomes full, it returns the offset
    /// from which the records are left unread.
    fn emit_prepared(
        &mut self,
        partition: &TopicPartition,
        notes: Vec<Result<Notes>>,
        chunks: Vec<Prepared>,
        intake: &mut dyn Intake,
    ) -> Result<Option<i64>> {
        let (mut tolerated, mut rejected) = (Vec::new(), Vec::new());
        for notes in notes {
            let notes = notes?;
            if let (None, Some((record, cause))) =
                (&self.dead_letter_writer, notes.rejected.first())
            {
                // This stops the job before any later row reaches a sink.
                self.reject(partition, record, cause)?;
            }
            tolerated.extend(notes.tolerated);
            rejected.extend(notes.rejected);
            self.row_offsets.extend(notes.offsets);
        }

        let offsets = &self.row_offsets;
        let taken = intake
            .push_prepared(chunks, offsets)
            .map_err(|error| error.locate(|row| format!("{partition} offset {}", offsets[row])))?;
        let unread = offsets.get(taken).copied();
        if let Some(unread) = unread {
            tolerated.retain(|(offset, _)| *offset < unread);
            rejected.retain(|(record, _)| record.offset < Some(unread));
        }
        for (offset, outcome) in tolerated {
            self.tolerate(partition, offset, outcome);
        }
        for (record, cause) in rejected {
            self.reject(partition, &record, &cause)?;
        }
        Ok(unread)
    }

    /// Decodes and emits the records at the `wanted` offsets, one chunk at a time. If the job becomes
    /// full, it returns the offset from which the records are left unread.
    fn emit_chunks(
        &mut self,
        index: usize,
        (batches, wanted): (&[StoredBatch], Range<i64>),
        is_recall: bool,
        intake: &mut dyn Intake,
    ) -> Result<Option<i64>> {
        let partition = self.partitions[index].split.partition.clone();
        let corrupt = |batch, cause| corrupt(&partition, batch, &cause);
        let unpacked = batches
            .iter()
            .map(|batch| batch.unpack().map_err(|cause| corrupt(batch, cause)))
            .collect::<Result<Vec<_>, _>>()?;

        let readers = batches.iter().zip(unpacked.iter().map(Unpacked::records));
        let mut readers = readers
            .inspect(|(batch, _)| prefetch::start_of(batch.bytes()))
            .peekable();
        // The job has never had the old rows of the records that a search has kept.
        let awaits_corrections = self.awaits_corrections();
        let old_rows_from = match awaits_corrections {
            true => i64::MAX,
            false => self.current_rows.as_ref().map_or(0, |it| it.end(index)),
        };
        for decoder in &mut self.decoders {
            decoder.skip_old_rows_before(old_rows_from);
        }
        let mut entries = Vec::with_capacity(self.chunk_rows);
        while readers.peek().is_some() {
            entries.clear();
            // A read can end only between chunks, so a chunk is at most one round of the threads.
            let round_rows = intake.engine().map(|(engine, at)| engine.round_rows(at.0));
            let chunk_rows = self.chunk_rows.min(round_rows.unwrap_or(usize::MAX));
            while let Some((batch, records)) = readers.peek_mut()
                && entries.len() < chunk_rows
            {
                match records.next() {
                    Some(Ok(record)) if wanted.contains(&record.offset.value()) => {
                        if self
                            .current_rows
                            .as_ref()
                            .is_none_or(|it| it.keeps(index, &record))
                        {
                            entries.push((record, batch.header()));
                        }
                    }
                    Some(Ok(_)) => {}
                    Some(Err(cause)) => return Err(corrupt(batch, cause).into()),
                    None => _ = readers.next(),
                }
            }
            if let Some((first, _)) = entries.first().filter(|_| intake.is_full()) {
                return Ok(Some(first.offset.value()));
            }
            let searched_until = self.partitions[index].searched_until;
            let is_searched = entries
                .last()
                .is_none_or(|it| it.0.offset.value() < searched_until);
            let mut decoded = match self.decode(&partition, &entries, intake) {
                // Later records may undo the cause, such as the renaming of a column.
                Err(error)
                    if matches!(error.fault, Fault::Setup | Fault::Truncation)
                        && awaits_corrections
                        && !is_searched =>
                {
                    self.is_search_due = true;
                    return Ok(Some(entries[0].0.offset.value()));
                }
                decoded => decoded?,
            };
            if !is_recall {
                self.check_old_rows(index, &entries, &decoded.rows, &decoded.offsets)?;
            }
            self.delete_truncated_bad_rows(index, &entries, &mut decoded)?;
            if let Some((offset, _)) = decoded.rejected.first()
                && awaits_corrections
                && self.dead_letter_writer.is_none()
                && *offset >= searched_until
            {
                self.is_search_due = true;
                return Ok(Some(entries[0].0.offset.value()));
            }
            self.check_former_keys(index, &entries, &decoded)?;
            self.note_captured(index, &entries, &decoded);
            if let Some(events) = &mut self.change_events {
                events.complete(&partition, &entries, &mut decoded)?;
            }
            if let Some(current) = &self.current_rows {
                current.drop_unusable_tombstones(index, &mut decoded);
            }
            for offset in std::mem::take(&mut decoded.truncations) {
                let at = entries.partition_point(|(record, _)| record.offset.value() < offset);
                if let Some(deletions) = self.truncations.follow(&partition, &entries[at].0)? {
                    decoded.insert(offset, deletions);
                } else if let Some(repairs) = &mut self.repairs {
                    repairs.on_truncation(&partition)?;
                    self.partitions[index].notes.truncated_at_ms = Some(entries[at].0.timestamp.0);
                }
            }
            if let Some(repairs) = &mut self.repairs {
                repairs.on_records(index, &entries);
            }

            let Decoded {
                rows,
                offsets,
                mut rejected,
                mut tolerated,
                ..
            } = decoded;
            if is_recall {
                rejected.clear();
                tolerated.clear();
            }
            for (offset, outcome) in tolerated {
                self.tolerate(&partition, offset, outcome);
            }
            for (offset, cause) in rejected {
                let at = entries.partition_point(|(record, _)| record.offset.value() < offset);
                self.reject(&partition, &entries[at].0.into(), &cause)?;
            }
            self.row_offsets.extend(&offsets);
            intake.push(rows).map_err(|error| {
                error.locate(|row| format!("{partition} offset {}", offsets[row]))
            })?;
        }
        Ok(None)
    }

    fn decode(
        &mut self,
        partition: &TopicPartition,
        entries: &[Entry<'_>],
        intake: &mut dyn Intake,
    ) -> Result<Decoded, RecordError> {
        let Some((engine, _)) = intake.engine() else {
            return self.decoders[0].decode(partition, entries);
        };
        let chunks = entries.chunks(CHUNK_ROWS).collect();
        let decode = |decoder: &mut RecordDecoder, chunk| decoder.decode(partition, chunk);
        let parts = engine.crew().share(&mut self.decoders, chunks, decode);
        (parts.into_iter()).try_fold(Decoded::default(), |all, next| Ok(all.append(next?)))
    }

    /// Replaces each bad record that a later `TRUNCATE` supersedes by a deletion. The job may hold an
    /// earlier row of that key, whose own deletion the search has left out.
    fn delete_truncated_bad_rows(
        &self,
        index: usize,
        entries: &[Entry<'_>],
        decoded: &mut Decoded,
    ) -> Result<()> {
        let Some((current, events)) = self.current_rows.as_ref().zip(self.change_events.as_ref())
        else {
            return Ok(());
        };
        let partition = &self.partitions[index].split.partition;
        let others = self
            .partitions
            .iter()
            .filter(|it| it.split.partition != *partition);
        let emptied_at_ms = others.filter_map(|it| it.notes.truncated_at_ms).max();
        let is_one_table = !self.table.layout.value.format.expects_several_tables();
        for (offset, cause) in std::mem::take(&mut decoded.rejected) {
            let entry = &entries[entries.partition_point(|it| it.0.offset.value() < offset)];
            let is_truncated =
                current.is_truncated(index, &entry.0) || Some(entry.0.timestamp.0) < emptied_at_ms;
            let key = entry.0.key.filter(|_| is_one_table && is_truncated);
            let deletion = key.map(|key| events.deletion(partition, entry, key));
            match deletion.transpose()?.flatten() {
                Some(row) => decoded.insert(offset, vec![row]),
                None => decoded.rejected.push((offset, cause)),
            }
        }
        Ok(())
    }

    /// Counts a record that `ignore-parse-errors` has let pass. The log gets the 1st, 10th, 100th
    /// and so on.
    fn tolerate(&mut self, partition: &TopicPartition, offset: i64, outcome: Outcome) {
        let (count, action, cause) = match outcome {
            Outcome::Read => return,
            Outcome::Skipped(cause) => (&mut self.skipped, "skipped", cause),
            Outcome::Incomplete(cause) => (&mut self.incomplete, "read NULL in", cause),
        };
        *count += 1;
        if *count == 10_u64.pow(count.ilog10()) {
            tracing::warn!("{action} {partition} offset {offset}: {cause} ({count} so far)");
        }
    }

    /// Judges the first old row of a topic. `offsets` has the offset of each row.
    fn check_old_rows(
        &mut self,
        index: usize,
        entries: &[Entry<'_>],
        rows: &[Row],
        offsets: &[i64],
    ) -> Result<()> {
        let split = &self.partitions[index].split;
        let Some(check) = self
            .old_rows
            .as_ref()
            .filter(|_| !split.position.has_old_rows)
        else {
            return Ok(());
        };
        let Some(row) = rows.iter().position(|row| !row.kind.adds()) else {
            return Ok(());
        };

        let (partition, offset) = (&split.partition, offsets[row]);
        let mut splits = self.partitions.iter().map(|other| &other.split);
        if !splits
            .any(|other| other.partition.topic == partition.topic && other.position.has_old_rows)
        {
            let at = entries.partition_point(|(record, _)| record.offset.value() < offset);
            check
                .check(&entries[at].0)
                .map_err(|cause| format!("{partition} offset {offset}: {cause}"))?;
        }
        self.partitions[index].split.position.has_old_rows = true;
        Ok(())
    }

    fn reject(&mut self, partition: &TopicPartition, record: &Record, cause: &str) -> Result<()> {
        let is_captured_row = self.awaits_corrections() && self.change_events.is_some();
        let Some(writer) = &mut self.dead_letter_writer else {
            self.bad_offset = record.offset;
            let cause = &flow_state::quoting::mark(cause);
            if is_captured_row && record.key.is_some() {
                let offset = record.offset.unwrap_or_default();
                let remedy = "A view follows a wider type by itself. Correct or delete that row in its database only if its value is wrong, and the job goes on at its next attempt";
                return Err(format!(
                    "{partition} offset {offset}: {cause}. {remedy}. {CAPTURE_AGAIN}"
                )
                .into());
            } else if self.change_events.is_some() && self.table.wants_current_rows.get() {
                let skipping = describe_bad_record(partition, record, cause);
                return Err(
                    format!("{skipping}. That loses their changes. {CAPTURE_AGAIN}").into(),
                );
            }
            return Err(describe_bad_record(partition, record, cause).into());
        };
        if self.holds_at.is_some() {
            self.skipped += 1;
            return Ok(());
        }

        let index = partition.partition.to_string();
        let offset = record.offset.unwrap_or_default().to_string();
        let added = [
            ("flow.error", cause),
            ("flow.topic", &partition.topic),
            ("flow.partition", &index),
            ("flow.offset", &offset),
        ];
        let own = (record.headers.iter()).map(|(name, value)| (&name[..], value.as_deref()));
        let headers: Vec<_> = own
            .chain(added.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))))
            .collect();
        // With the record's own timestamp, retention could delete it at once.
        let timestamp = thalweg_model::Timestamp(clock::now_ms());
        writer.push_borrowed(&NewRecord {
            timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        });
        self.dead_letters += 1;
        Ok(())
    }
}

/// Returns the message with which a bad record stops a job that has no dead-letter topic.
fn describe_bad_record(partition: &TopicPartition, record: &Record, cause: &str) -> String {
    let (topic, offset) = (&partition.topic, record.offset.unwrap_or_default());
    format!(
        "{partition} offset {offset}: {cause}. To continue past such records, set 'scan.dead-letter-topic' or the format's \
         'ignore-parse-errors'. If the table is not declared, repeat the job's statement with a hint: CREATE OR REPLACE TABLE … AS \
         SELECT … FROM `{topic}` /*+ OPTIONS('scan.dead-letter-topic' = '{topic}_rejected') */"
    )
}

/// The offset at which a partition has to wait. One that is newer than the hold waits at once.
fn hold(offsets: Option<&PartitionOffsets>, split: &Split) -> i64 {
    offsets.map_or(i64::MAX, |it| it.get(&split.name).copied().unwrap_or(0))
}

impl Source for KafkaSource {
    fn refresh(&mut self) -> Result<usize> {
        loop {
            match self.events.try_recv() {
                Ok(Event::Discovered(splits)) => {
                    if let Some(repairs) = &mut self.repairs {
                        repairs.on_discovered(&splits);
                    }
                    self.partitions
                        .extend(splits.into_iter().map(Partition::new));
                }
                Ok(Event::Fetched(index, fetched, leader_epochs, has_holes)) => {
                    self.partitions[index].add(
                        fetched,
                        leader_epochs,
                        has_holes,
                        self.may_have_stamps,
                    );
                }
                Ok(Event::Failed(error)) => return Err(error),
                Err(TryRecvError::Empty) => {
                    return self.advance().map(|()| self.partitions.len());
                }
                Err(TryRecvError::Disconnected) => {
                    return Err("internal error: the fetch task ended".to_owned().into());
                }
            }
        }
    }

    fn partition_name(&self, partition: usize) -> &str {
        &self.partitions[partition].split.name
    }

    fn availability(&self, partition: usize) -> Availability {
        let Partition {
            split, end_offset, ..
        } = &self.partitions[partition];
        let is_reading_again = self.is_reading_again();
        match split.position.offset {
            _ if is_reading_again && partition == self.last_read => Availability::Ready,
            offset if offset >= split.stop_offset => Availability::Finished,
            offset if is_reading_again || offset >= self.limit(partition, 1) => match end_offset {
                Some(end) if offset >= *end => Availability::CaughtUp,
                _ => Availability::Held,
            },
            _ if self.partitions[partition].has_response() => Availability::Ready,
            offset if end_offset.is_none_or(|end| offset < end) => Availability::Loading,
            _ => Availability::CaughtUp,
        }
    }

    fn read(&mut self, index: usize, intake: &mut dyn Intake) -> Result<()> {
        self.last_read = index;
        if let Some(current) = self.current_rows.as_mut().filter(|it| it.is_searching()) {
            return current.step();
        }
        if let Some(repairs) = &mut self.repairs {
            if repairs.is_active() {
                self.row_offsets.clear();
                let offsets = self.partitions.iter().map(|it| it.split.position.offset);
                return intake.push(repairs.step(index, offsets)?);
            }
            let own = &mut self.partitions[index];
            let current_until = self.current_rows.as_ref().map_or(0, |it| it.end(index));
            let current_until = current_until.min(own.notes.backfill_until.unwrap_or(0));
            if own.is_before_holes()
                && repairs.on_hole(
                    &own.split.partition,
                    own.split.position.offset,
                    current_until,
                )?
            {
                own.notes.compacted_until = own.end_offset;
            }
        }
        self.emit_rows(index, None, intake)
    }

    fn transactional(&mut self) -> Option<&mut dyn Transactional> {
        if self.may_have_stamps {
            Some(self)
        } else {
            None
        }
    }

    fn start_from_current_rows(&mut self, needs_old_rows: bool) {
        self.table.wants_current_rows.set(true);
        self.needs_old_rows |= needs_old_rows;
    }

    fn cut(&self) -> Cut {
        self.current_cut()
    }

    fn check_definition(&mut self, planned: &[(String, String)]) -> Result<()> {
        self.check_source_types(planned)
    }

    fn incomplete(&self) -> Option<Unfinished> {
        self.unfinished_work()
    }

    fn suspected_losses(&self) -> Vec<String> {
        self.repairs
            .iter()
            .flat_map(|it| it.suspected_losses.clone())
            .collect()
    }

    fn due_repair(&self) -> Option<RepairStep> {
        self.repairs.as_ref()?.due_step()
    }

    fn compare(&mut self, stored: Option<StoredKeys<'_>>) -> Result<()> {
        let offsets = self.partitions.iter().map(|it| it.split.position.offset);
        self.repairs
            .as_mut()
            .map_or(Ok(()), |it| it.compare(offsets, stored, &self.checkpoints))
    }

    fn on_replayed(&mut self, outcome: Result<(), String>) -> Result<()> {
        self.repairs
            .as_mut()
            .map_or(Ok(()), |it| it.on_replayed(outcome))
    }

    fn recall(&mut self, index: usize, mut emit: &mut Emit<'_>) -> Result<bool> {
        let position = &self.partitions[index].split.position;
        match position
            .recalls_until
            .filter(|until| position.offset < *until)
        {
            Some(until) => self.emit_rows(index, Some(until), &mut emit).map(|()| true),
            None => Ok(false),
        }
    }

    fn hold_at(&mut self, offsets: Option<PartitionOffsets>) {
        self.holds_at = offsets;
    }

    fn bad_offset(&self) -> Option<i64> {
        self.bad_offset
    }

    fn offset_of(&self, row: usize) -> Option<i64> {
        self.row_offsets.get(row).copied()
    }

    fn limit_chunks(&mut self, rows: usize) {
        self.chunk_rows = rows;
    }

    fn is_held(&self) -> bool {
        let mut splits = self.partitions.iter().map(|partition| &partition.split);
        splits.all(|split| split.position.offset >= self.hold(split).min(split.stop_offset))
            && self.repairs.as_ref().is_none_or(|it| it.doubts.is_none())
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        let renews = clock::now_ms().abs_diff(self.renewed_at_ms) >= RENEWAL_INTERVAL_MS;
        if renews {
            self.renewed_at_ms = clock::now_ms();
        }
        for (index, partition) in self.partitions.iter_mut().enumerate() {
            let Partition {
                split,
                checkpointed,
                notes,
                ..
            } = partition;
            let offset = split.position.offset;
            let standing = self.repairs.as_ref().map(|it| it.standing(index));
            let current = (
                offset,
                split.position.leader_epochs.last(),
                standing,
                *notes,
            );
            if checkpointed.replace(current) != Some(current) || renews {
                let checkpoint = Checkpoint {
                    position: &split.position,
                    cut: *notes,
                    repairs: self.repairs.as_ref().map(|it| it.notes(index)),
                    notes: self
                        .change_events
                        .as_mut()
                        .map(|it| &*it.notes(&split.partition)),
                };
                epoch.checkpoint(self.checkpoints.key(&split.name), &checkpoint);
                if let Some(commit) = &mut self.group {
                    let reached = offset.max(split.position.recalls_until.unwrap_or(0));
                    commit.offsets.insert(split.partition.clone(), reached);
                }
            }
        }
        if let Some(commit) = &mut self.group
            && self.holds_at.is_none()
            && !commit.offsets.is_empty()
            && (epoch.is_last || commit.last.elapsed() >= GROUP_COMMIT_INTERVAL)
        {
            epoch.group_offsets.push((
                self.route.clone(),
                commit.group.clone(),
                std::mem::take(&mut commit.offsets),
            ));
            commit.last = clock::now();
        }
        self.dead_letter_writer
            .iter_mut()
            .try_for_each(|writer| flush(writer, &self.route, epoch))
    }

    fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    fn lag(&self) -> u64 {
        let lag = |Partition {
                       split, end_offset, ..
                   }: &Partition| {
            u64::try_from((*end_offset)?.min(split.stop_offset) - split.position.offset).ok()
        };
        self.partitions.iter().filter_map(lag).sum()
    }

    fn dead_letters(&self) -> u64 {
        self.dead_letters
    }

    fn skipped(&self) -> u64 {
        self.skipped
    }

    fn buffered_bytes(&self) -> usize {
        self.dead_letter_writer
            .as_ref()
            .map_or(0, TopicWriter::bytes)
    }
}
