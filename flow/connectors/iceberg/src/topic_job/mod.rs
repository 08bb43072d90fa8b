//! Reads a topic into an Iceberg table. The table has the offsets, and the checkpoint has what
//! makes them trustworthy: the identities of topic and table, and the records that were set aside.

mod compaction;
mod comparison;
mod order;
mod recall;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::source::position;
use flow_connector_api::table::TableStatus;
use flow_connector_api::table_job::{Interruption, TICK, TableJob, Transforms};
use flow_connector_api::table_sink::{RecordFormat, TableSink};
use flow_connector_api::{Context, Error, Record};
use flow_kafka::client::{
    Polled, ReaderOptions, TOPIC_ID, TopicReader, epoch_position, has_reached, list_offsets,
};
use flow_kafka::reconcile::{Run, SUSPECTED_LOSS};
use serde::{Deserialize, Serialize};
use serde_json::json;
use thalweg_client::{LeaderEpochs, OffsetAt, TopicPartition};
use tokio::time::{Instant, timeout};

use crate::commit::Offsets;
use crate::topic::{Origin, TopicSink};
use compaction::{CompactionWatch, History, Holes, Need};
use comparison::compare_keys;
use order::Order;
use recall::as_positions;
use start::{first_offsets, offsets_of_other_jobs, open_sink, warn_of_deleted_records};

const TABLE_UUID: &str = "table";
const COMPACTION: &str = "compaction";
const ROUND_START: &str = "round";
const SET_ASIDE: &str = "set aside";
/// So many bad records cause a commit, since the checkpoint lists them until then.
const SET_ASIDE_MAX: usize = 5000;
/// The smallest response for a partition whose records wait for those of the others.
const MERGED_FETCH_BYTES_MIN: usize = 16 << 10;
/// An idle connector loads its table once in each commit interval, but no more often than this.
const IDLE_CHECK_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// A record of the topic, or one of those that the transforms make of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Place {
    partition: i32,
    offset: i64,
    output: usize,
}

/// The job that runs the connector, and what its file says of the topic.
struct Runtime<'a> {
    job: &'a mut dyn TableJob,
    context: &'a Context,
    reader_options: ReaderOptions,
}

/// The state of the loop that stages a topic's records and commits them to the table.
struct Drain<'a, 'b> {
    runtime: &'a mut Runtime<'b>,
    section: &'a TableSink,
    sink: TopicSink<'a>,
    chain: Box<dyn Transforms>,
    compaction: CompactionWatch<'a>,
    /// Only if rows replace each other, and come from several partitions.
    order: Option<Order>,
    /// How many partitions the topic had when the reader was opened.
    partitions: usize,
    is_only_partition: bool,
    /// Where reading starts unless the table is further. A rollback can return here.
    starts: Offsets,
    committed: Offsets,
    staged: Offsets,
    staged_rows: u64,
    /// If the next commit replaces all rows, it waits for the records before these offsets. Until then,
    /// the table's readers get the old rows.
    refill_ends: Option<Offsets>,
    epochs: BTreeMap<i32, LeaderEpochs>,
    /// The bad records behind the committed offsets. Whether a record fits can depend on the order
    /// in which partitions are read, so a second reading must not judge them again.
    set_aside: BTreeSet<Place>,
    /// How many were added since the last commit.
    newly_set_aside: usize,
}

/// Writes the job's topic to the table of `section`, until the job is stopped or interrupted.
pub async fn write_topic(
    job: &mut dyn TableJob,
    context: &Context,
    section: &TableSink,
    reader_options: ReaderOptions,
) -> Result<(), Interruption> {
    let runtime = &mut Runtime {
        job,
        context,
        reader_options,
    };
    let (context, client) = (runtime.context, Arc::clone(runtime.job.client()));
    let memory_bytes = runtime.job.memory_bytes();
    let mut options = runtime.reader_options.clone();
    if has_upserts(section) {
        let topic = client.topic(&context.topic).await.map_err(Error::from)?;
        let share = memory_bytes / 8 / topic.partitions.len().max(1);
        let share = share.clamp(MERGED_FETCH_BYTES_MIN, i32::MAX as usize);
        options.fetch_bytes = options.fetch_bytes.min(share as i32);
    }
    let mut reader = TopicReader::open(
        &client,
        &context.topic,
        &options,
        runtime.job.positions(),
        Default::default(),
    )
    .await?;

    let mut sink = open_sink(runtime, section, memory_bytes).await?;
    let known: Option<String> = position(runtime.job.positions(), TABLE_UUID)?;
    if known.is_some() && known != sink.writer().map(|writer| writer.uuid()) {
        let cause = format!(
            "table {} was dropped or replaced; --reset starts over",
            section.table
        );
        return Err(Error::from(cause).into());
    }

    if let Some(writer) = sink.writer() {
        Box::pin(writer.confirm_offsets(|doubt| context.gap(doubt))).await?;
    }
    let log_starts =
        list_offsets(&client, &context.topic, &reader.starts, OffsetAt::Earliest).await?;
    let is_whole = log_starts
        .values()
        .chain(reader.starts.values())
        .all(|it| *it == 0);
    Box::pin(sink.follow_types(is_whole)).await?;
    let refill_ends = Box::pin(begin_refill(runtime, &mut sink, &reader.starts)).await?;
    let stored = sink
        .writer()
        .filter(|_| refill_ends.is_none())
        .map(|writer| writer.offsets().clone())
        .unwrap_or_default();
    let of_others = match stored.is_empty() && refill_ends.is_none() {
        true => offsets_of_other_jobs(runtime, section, &mut sink, &reader.starts)?,
        false => Offsets::new(),
    };
    let mut offsets = first_offsets(runtime, &reader.starts, &log_starts, &stored, &of_others)?;

    let history = match position(runtime.job.positions(), COMPACTION)? {
        Some(history) => history,
        None => History::from(sink.compaction_note::<Holes>()?),
    };
    let need = match (has_upserts(section), &section.source_table) {
        (false, _) => Need::Appends,
        (true, None) if section.format.is_debezium() => Need::LastChanges,
        (true, None) => Need::LastRows,
        (true, Some(_)) if section.format == RecordFormat::DebeziumJson => Need::LastChanges,
        (true, Some(_)) => Need::AllChanges,
    };
    // The rows of another job can need the deletions that this one reads.
    let is_backfill = stored.is_empty() && (of_others.is_empty() || need == Need::Appends);
    if is_backfill && has_upserts(section) && !runtime.job.positions().contains_key(TOPIC_ID) {
        warn_of_deleted_records(context, &log_starts);
    }
    let compaction =
        CompactionWatch::new(client, context, need, history, &offsets, is_backfill).await?;

    let mut order = None;
    if has_upserts(section) && offsets.len() > 1 {
        let start = position(runtime.job.positions(), ROUND_START)?;
        let resumed = Order::resume(
            runtime,
            &mut sink,
            &mut reader,
            start,
            &log_starts,
            &offsets,
        );
        order = Some(Box::pin(resumed).await?);
    }
    for (partition, offset) in &offsets {
        reader.seek(*partition, *offset);
    }
    // The table keeps the offsets of partitions that are no longer read.
    offsets = stored.into_iter().chain(offsets).collect();

    let mut drain = Drain {
        section,
        sink,
        chain: runtime.job.load_transforms(&as_positions(&offsets)).await?,
        compaction,
        order,
        partitions: reader.partition_count(),
        is_only_partition: reader.starts.len() == 1,
        starts: reader.starts.clone(),
        committed: offsets.clone(),
        staged: offsets,
        staged_rows: 0,
        refill_ends,
        epochs: BTreeMap::new(),
        set_aside: position(runtime.job.positions(), SET_ASIDE)?.unwrap_or_default(),
        newly_set_aside: 0,
        runtime,
    };
    // Set any earlier, a failed start would make the next one take all partitions as added.
    let topic_id = Some(reader.id.clone().into());
    drain
        .runtime
        .job
        .set_position(TOPIC_ID.to_owned(), topic_id);
    drain.checkpoint().await?;
    drain.runtime.job.set_running();
    let result = drain.run(reader).await;
    if result.is_err() {
        drain.runtime.job.forget_lag();
    }
    if !matches!(result, Err(Interruption::Job(_))) {
        drain.checkpoint().await?;
    }
    result
}

/// Returns the present end of the topic, if its rows are to replace all that the table has.
async fn begin_refill(
    runtime: &Runtime<'_>,
    sink: &mut TopicSink<'_>,
    starts: &Offsets,
) -> Result<Option<Offsets>, Interruption> {
    if !sink.replaces_rows() {
        return Ok(None);
    }
    let (client, topic) = (runtime.job.client(), &runtime.context.topic);
    let ends = list_offsets(client, topic, starts, OffsetAt::Latest).await?;
    // Without a record, no commit would ever remove the old rows.
    if let Some(writer) = sink.writer().filter(|_| ends == *starts) {
        writer.commit(ends).await?;
        return Ok(None);
    }
    Ok(Some(ends))
}

fn has_upserts(section: &TableSink) -> bool {
    section.format.is_debezium() || !section.key().is_empty()
}

impl Drain<'_, '_> {
    async fn run(&mut self, mut reader: TopicReader) -> Result<(), Interruption> {
        let idle_interval = self.section.commit_interval().max(IDLE_CHECK_INTERVAL_MIN);
        let (mut due, mut checked) = (None, Instant::now());
        loop {
            let is_last = self.runtime.job.should_stop();
            let wait = due.map_or(TICK, |due: Instant| TICK.min(due - Instant::now()));
            let responses = timeout(wait, reader.poll())
                .await
                .unwrap_or(Ok(Vec::new()))?;
            if self.section.stored.is_some() && responses.iter().any(|it| !it.records.is_empty()) {
                self.runtime.job.check_definition().await?;
            }
            for polled in responses {
                self.receive(polled, &mut reader).await?;
            }
            self.stage_merged(&mut reader).await?;
            if due.is_none() && self.staged != self.committed {
                due = Some(Instant::now() + self.section.commit_interval());
            }
            let has_advanced = self.compaction.advance(&self.committed).await?;
            if has_advanced || self.runtime.job.has_dead_letters() {
                self.checkpoint().await?;
            }

            self.report(reader.lag());
            if due
                .take_if(|due| is_last || *due <= Instant::now())
                .is_some()
            {
                self.commit().await?;
                checked = Instant::now();
                self.report(reader.lag());
            }
            if is_last {
                return Ok(());
            }
            self.compare_if_due().await?;
            // A rollback must be noticed before an expiry can remove its traces.
            if due.is_none()
                && checked.elapsed() >= idle_interval
                && let Some(writer) = self.sink.writer()
            {
                Box::pin(writer.check_offsets()).await?;
                checked = Instant::now();
            }
        }
    }

    async fn compare_if_due(&mut self) -> Result<(), Interruption> {
        let due = self.compaction.due_comparison(&self.committed);
        let Some(complete) = due.filter(|_| self.refill_ends.is_none()) else {
            return Ok(());
        };
        let may_filter = self.runtime.job.has_transforms() || self.compaction.is_view();
        if may_filter && self.compaction.has_lagged() {
            self.runtime.context.log(
                "warning: compaction has removed unread records, so the table may lack the rows of \
                 keys whose last record is filtered out",
            );
        }

        let started = Instant::now();
        Box::pin(self.commit()).await?;
        if let Some(writer) = self.sink.writer() {
            let (runtime, holes) = (&*self.runtime, &self.compaction.history.holes);
            // With `source-table`, a tombstone deletes nothing, since it may be another table's.
            let may_leave_out = may_filter
                || !runtime.job.stops_at_bad_records()
                || self.section.source_table.is_some();
            let warning = Box::pin(compare_keys(
                runtime,
                self.section,
                &complete,
                holes,
                may_leave_out,
                writer,
            ))
            .await?;
            if let Some(warning) = warning {
                self.runtime
                    .job
                    .set_position(SUSPECTED_LOSS.to_owned(), Some(warning.into()));
            }
        }
        self.compaction
            .on_compared(&self.committed, started.elapsed());
        self.checkpoint().await
    }

    async fn receive(
        &mut self,
        polled: Polled,
        reader: &mut TopicReader,
    ) -> Result<(), Interruption> {
        let holes_end = reader.holes_end(polled.partition);
        self.compaction.check(&polled, holes_end).await?;
        let Some(Order { merge, .. }) = &mut self.order else {
            let (records, polled) = (0..polled.records.len(), Arc::new(polled));
            return self.stage(Run { polled, records }).await;
        };
        merge.receive(polled, reader);
        Ok(())
    }

    async fn stage_merged(&mut self, reader: &mut TopicReader) -> Result<(), Interruption> {
        if let Some(order) = &mut self.order {
            let (client, topic) = (self.runtime.job.client(), &self.runtime.context.topic);
            order.is_in_round |= order.merge.begin_round(client, topic).await?;
        }
        while let Some(order) = &mut self.order {
            let Some(run) = order.merge.take(reader) else {
                return Ok(order.end_round(&self.staged, &mut self.sink)?);
            };
            self.stage(run).await?;
        }
        Ok(())
    }

    async fn stage(&mut self, run: Run) -> Result<(), Interruption> {
        let polled = &*run.polled;
        let (partition, has_transforms) = (polled.partition, self.runtime.job.has_transforms());
        if run.records.start == 0 {
            self.epochs.insert(partition, polled.leader_epochs.clone());
        }
        for at in run.records.clone() {
            let input = &polled.records[at];
            let place = Place {
                partition,
                offset: input.offset.unwrap_or_default(),
                output: 0,
            };
            let is_full = self.sink.writer().is_some_and(|writer| writer.is_full());
            // Rows without a key are in a temporary file already, which grows until the refill ends.
            if is_full
                && self.refill_ends.is_some()
                && let Some(writer) = self.sink.writer()
            {
                writer.spill()?;
            }
            if is_full || self.newly_set_aside >= SET_ASIDE_MAX {
                self.staged.insert(partition, place.offset);
                Box::pin(self.commit()).await?;
            }

            if let Some(keys) = self.order.as_mut().and_then(|it| it.moved_keys.as_mut()) {
                // The writer itself notices a late record, by the table's key.
                keys.is_superseded(self.runtime.context, partition, input, false)
                    .await?;
            }
            self.runtime.job.count_input();
            self.compaction.history.holes.has_other_rows |=
                input.key.is_none() && !self.section.key().is_empty();
            if !has_transforms {
                self.stage_record(place, input, &polled.records[at + 1..])
                    .await?;
                continue;
            }
            match self.runtime.job.transform(&mut *self.chain, input)? {
                Ok(outputs) => {
                    for (output, record) in outputs.iter().enumerate() {
                        self.stage_record(Place { output, ..place }, record, &[])
                            .await?;
                    }
                }
                Err(_) if self.set_aside.contains(&place) => {}
                Err(cause) => {
                    let mut letter = input.clone();
                    self.chain.conceal(&mut letter)?;
                    Box::pin(self.refuse(place, &letter, &cause)).await?;
                }
            }
        }
        self.staged.insert(partition, run.next_offset());
        Ok(())
    }

    async fn stage_record(
        &mut self,
        place: Place,
        record: &Record,
        later: &[Record],
    ) -> Result<(), Interruption> {
        if self.set_aside.contains(&place) {
            return Ok(());
        }
        let origin = Origin {
            partition: place.partition,
            is_only_partition: self.is_only_partition,
            may_replace_unread: self
                .compaction
                .may_replace_unread(place.partition, place.offset),
            is_in_backfill: self
                .compaction
                .is_in_backfill(place.partition, place.offset),
            is_recalled: false,
            later,
        };
        match self.sink.stage(record, origin).await {
            Ok(is_change) => self.staged_rows += u64::from(is_change),
            Err(Error::Rejected(cause)) => Box::pin(self.refuse(place, record, &cause)).await?,
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    async fn refuse(
        &mut self,
        place: Place,
        record: &Record,
        cause: &str,
    ) -> Result<(), Interruption> {
        let origin = TopicPartition::new(&*self.runtime.context.topic, place.partition);
        let origin = format!("{origin} offset");
        if !self.runtime.job.stops_at_bad_records() {
            self.set_aside.insert(place);
            self.newly_set_aside += 1;
            return Ok(self.runtime.job.set_aside(&origin, record, cause)?);
        }

        // No offset lies between two outputs of one record.
        if place.output == 0 {
            self.staged.insert(place.partition, place.offset);
            self.commit().await?;
        }
        Err(self.runtime.job.stop_at(&origin, record, cause).into())
    }

    async fn commit(&mut self) -> Result<(), Interruption> {
        self.refill_ends
            .take_if(|ends| has_reached(&self.staged, ends));
        if self.staged == self.committed || self.refill_ends.is_some() {
            return Ok(());
        }
        // The snapshots of other writers will expire.
        self.compaction.history.holes.has_other_rows |=
            has_upserts(self.section) && self.sink.has_other_writers();
        if !self.compaction.history.holes.is_empty() {
            self.sink
                .set_compaction_note(&self.compaction.history.holes);
        }
        if has_upserts(self.section) {
            self.check_partitions().await?;
        }
        // Dead letters and leader epochs must be stored before the table moves past their records.
        self.checkpoint().await?;
        let started = Instant::now();
        match self.sink.writer() {
            Some(writer) => writer.commit(self.staged.clone()).await?,
            None => self.starts = self.staged.clone(),
        }
        let rows = std::mem::take(&mut self.staged_rows);
        self.runtime.job.count_output(rows, started.elapsed());
        (self.committed, self.newly_set_aside) = (self.staged.clone(), 0);
        self.order.iter_mut().for_each(Order::on_committed);
        self.checkpoint().await?;

        if let Some(writer) = self
            .sink
            .writer()
            .filter(|_| !self.runtime.job.should_stop())
            && let Err(cause) = writer.maintain().await
        {
            self.runtime
                .context
                .log(format_args!("warning: maintenance: {cause}"));
        }
        Ok(())
    }

    /// An added partition can have changes that belong before the staged ones.
    async fn check_partitions(&self) -> Result<(), Error> {
        let name = &self.runtime.context.topic;
        let topic = self.runtime.job.client().refreshed(name, false).await?;
        if topic.partitions.len() > self.partitions {
            return Err(Error::Unavailable(format!(
                "topic '{name}' has new partitions"
            )));
        }
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<(), Interruption> {
        let runtime = &mut *self.runtime;
        for (partition, start) in &self.starts {
            runtime
                .job
                .set_position(partition.to_string(), Some((*start).into()));
            if let Some(epochs) = self.epochs.get(partition) {
                let (name, value) = epoch_position(*partition, *start, epochs);
                runtime.job.set_position(name, value);
            }
        }
        runtime.job.set_position(
            TABLE_UUID.to_owned(),
            self.sink.writer().map(|it| it.uuid().into()),
        );
        self.set_aside
            .retain(|place| Some(&place.offset) >= self.committed.get(&place.partition));
        runtime
            .job
            .set_position(SET_ASIDE.to_owned(), Some(json!(self.set_aside)));
        let history = Some(json!(self.compaction.history));
        runtime.job.set_position(COMPACTION.to_owned(), history);
        let round_start = self
            .order
            .as_ref()
            .map_or(&self.committed, |it| &it.committed_round_start);
        runtime
            .job
            .set_position(ROUND_START.to_owned(), Some(json!(round_start)));
        // A change makes this a transaction, in which a process learns that it has a successor.
        let sums = [&self.committed, &self.staged].map(|it| it.values().sum::<i64>());
        runtime
            .job
            .set_position("progress".to_owned(), Some(json!(sums)));

        Ok(runtime.job.commit_offsets(&self.committed).await?)
    }

    /// Staged records count as lag, since no reader of the table sees them.
    fn report(&mut self, unread: u64) {
        let staged = self.staged.values().sum::<i64>() - self.committed.values().sum::<i64>();
        let last = self.sink.writer().and_then(|writer| writer.last_commit());
        let held = self.order.as_ref().map_or(0, |it| it.merge.held);
        let lag = unread + held + staged as u64;
        let table = TableStatus {
            name: self.section.table.clone(),
            lag: Some(lag),
            error: None,
            snapshot_id: last.map(|it| it.snapshot_id.to_string()),
            committed_at_ms: last.map(|it| it.timestamp_ms),
        };
        self.runtime.job.report_table(table);
    }
}
