//! Runs a source connector, and commits its records. The source keeps reading while a transaction
//! is open.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use flow_connect::ErrorPolicy;
use flow_connector_api::Record;
use flow_connector_api::source::{Acknowledgement, Chunk, Input, Positions, Source, queue};
use flow_connector_api::source_host::{Host, Needed, Writes};
use flow_connector_api::table_job::{Interruption, TICK, Transforms};
use flow_state::epoch::Epoch;
use flow_state::{Error, clock};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Runtime;
use super::chain::Chain;
use super::commit_stamps::CommitStamps;
use super::source_host::SourceHost;
use crate::job::Phase;
use crate::retention::CapturedTopics;

/// The shortest time between two transactions. MQTT brokers send few messages ahead of the
/// acknowledgements, so it is short.
const INTERVAL_MIN: Duration = Duration::from_millis(2);
/// The age of a transaction at which partial chunks are committed without the rest.
const OPEN_MAX: Duration = Duration::from_secs(14 * 60);
/// The state of an open transaction that waits in memory.
const WRITES_BYTES_MAX: usize = 4 << 20;
/// Room for the origin and the cause of a dead letter.
const LETTER_HEADER_BYTES: usize = 2 << 10;
/// What a dead letter keeps of a value that does not fit.
const CUT_VALUE_BYTES: usize = 4 << 10;
/// A snapshot is reported for as long again as it took, up to this time. Where the brokers store no
/// states, a job cannot wait for it, and has then applied it or reports that itself.
const SNAPSHOT_LINGER_MAX: Duration = Duration::from_secs(3);
const IN_SNAPSHOT: &str = "it is reading a snapshot of its tables";
const SPLIT: &str = "it has committed only a part of a long transaction";

/// The state of the loop that moves records from a source to the topic.
struct Pump<'a, 'b> {
    runtime: &'a mut Runtime<'b>,
    source: &'a dyn Source,
    chain: Chain,
    host: &'a SourceHost<'b>,
    /// The source's changed state that the local store lacks.
    writes: Writes,
    /// The acknowledgements that wait for the commit, each with the cause of a refusal.
    acknowledgements: Vec<(Acknowledgement, Option<String>)>,
    stops_at_bad_record: bool,
    /// The stamps for the records, if the source captures tables.
    stamps: Option<CommitStamps>,
    /// Whether the last commit was overdue, and has only the first part of a change.
    is_split: bool,
    /// Whether the chunks that were taken so far lack rows that a snapshot has yet to send.
    is_in_snapshot: bool,
}

pub(super) async fn run(
    runtime: &mut Runtime<'_>,
    source: &dyn Source,
) -> Result<Phase, Interruption> {
    let (file, context, client) = (runtime.file, runtime.context, &runtime.claim.client);
    let ((output, input), positions) = (queue(), runtime.positions.clone());
    let host = SourceHost {
        file,
        job: &context.name,
        client: Arc::clone(client),
        checkpoints: runtime.checkpoints.clone(),
        writers: RefCell::default(),
        captured: CapturedTopics::new(file, client),
        outputs: runtime.control.outputs.clone(),
    };
    if !source.captures_tables() {
        host.open(&context.topic, None).await?;
    } else if host.has_transforms() && !source.has_topic_per_table() {
        // A transform may look back at the topic.
        host.keep(&context.topic, Needed::All).await?;
    }
    runtime.has_rows = source.captures_tables();
    let control = runtime.control;
    let stamps = source
        .captures_tables()
        .then(|| CommitStamps::restore(&context.name, &runtime.claim.store));
    let mut pump = Pump {
        stamps: stamps.transpose()?,
        is_split: false,
        is_in_snapshot: false,
        chain: Chain::load(runtime, &Positions::new()).await?,
        host: &host,
        writes: Writes::default(),
        acknowledgements: Vec::new(),
        stops_at_bad_record: file.meta.error_policy() == ErrorPolicy::Stop
            && !source.reports_bad_records(),
        runtime,
        source,
    };
    let failure = Cell::new(None);
    let reading = async {
        failure.set(source.read(&host, context, positions, &output).await.err());
        // The pump ends when it has committed what is queued.
        drop(output);
        std::future::pending().await
    };
    let result = tokio::select! {
        result = pump.run(input) => result,
        never = reading => never,
        never = host.captured.watch(&context.name, &control.warnings) => match never {},
    };
    // A job that is interrupted aborts with its next claim.
    if !matches!(
        result,
        Err(Interruption::Job(Error::Interrupted(_) | Error::Fenced))
    ) {
        pump.runtime.abort().await?;
    }
    let phase = result?;
    match failure.take() {
        Some(error) if phase == Phase::Finished => Err(error.into()),
        _ => Ok(phase),
    }
}

impl Pump<'_, '_> {
    async fn run(&mut self, mut input: Input) -> Result<Phase, Interruption> {
        let mut earliest = Instant::now();
        let (mut snapshot_began, mut complete_at) = (None, earliest);
        loop {
            let (was_in_snapshot, started) = (input.is_in_snapshot(), Instant::now());
            let first = timeout(TICK, input.next()).await;
            let progress = *input.progress.borrow();
            self.note_snapshot(&input).await;
            if progress.is_connected {
                self.runtime.set_running();
            }
            let is_last = self.runtime.control.should_stop();
            match first {
                Ok(None) => return Ok(Phase::Finished),
                Ok(Some(first)) => {
                    let due = earliest.max(Instant::now() + self.runtime.file.meta.linger());
                    while !input.is_crowded()
                        && !self.runtime.control.should_stop()
                        && Instant::now() < due
                    {
                        sleep_until(due.min(Instant::now() + INTERVAL_MIN * 5)).await;
                    }
                    earliest = Instant::now() + INTERVAL_MIN;
                    let mut chunks = Vec::from_iter([first].into_iter().chain(input.drain()));
                    self.note_snapshot(&input).await;
                    // Under a steady load, the last chunk could always be partial.
                    let last_whole = chunks.iter().rposition(|it| !it.is_partial);
                    let partial = chunks.split_off(last_whole.map_or(0, |it| it + 1));
                    for chunks in [chunks, partial].into_iter().filter(|it| !it.is_empty()) {
                        self.commit(chunks).await?;
                    }
                }
                Err(_) if self.is_overdue() => self.commit(Vec::new()).await?,
                Err(_) => {}
            }
            if was_in_snapshot || self.is_in_snapshot || input.is_in_snapshot() {
                let took = snapshot_began.get_or_insert(started).elapsed();
                complete_at = Instant::now() + took.min(SNAPSHOT_LINGER_MAX);
            } else if progress.is_connected
                && !self.is_split
                && (is_last || Instant::now() >= complete_at)
            {
                snapshot_began = None;
                self.runtime.control.set_incomplete(None);
            }
            self.runtime.report(progress.lag);
            if is_last {
                // The source passes the last acknowledgements on meanwhile.
                sleep(TICK).await;
                return Ok(Phase::Stopped);
            }
        }
    }

    /// Tells readers of a snapshot before they can see any chunk of it.
    async fn note_snapshot(&mut self, input: &Input) {
        let was_in_snapshot = std::mem::replace(&mut self.is_in_snapshot, input.is_in_snapshot());
        if self.is_in_snapshot && !was_in_snapshot {
            let control = self.runtime.control;
            control.set_incomplete(Some(IN_SNAPSHOT.into()));
            control.announce_incomplete().await;
        }
    }

    fn is_overdue(&self) -> bool {
        self.runtime
            .opened_at
            .is_some_and(|at| at.elapsed() > OPEN_MAX)
    }

    /// The records of the topic for one of the source.
    fn transform(
        &mut self,
        record: &Record,
        topic: &str,
    ) -> Result<Result<Vec<Record>, String>, Interruption> {
        Ok(self
            .chain
            .apply(record, &mut self.runtime.graph.counter())?
            .and_then(|mut records| {
                for record in &mut records {
                    record.headers.extend(
                        self.stamps
                            .as_mut()
                            .map(|it| it.current(self.is_in_snapshot).header()),
                    );
                }
                records
                    .iter()
                    .try_for_each(|record| self.host.with_writer(topic, |it| it.check(record)))?;
                Ok(records)
            }))
    }

    fn set_aside(&mut self, origin: &str, record: &Record, cause: &str) -> Result<(), Error> {
        let Some(subject) = self.source.describe(record) else {
            return self.runtime.set_aside(origin, record, cause);
        };
        let origin = format!("{subject}, in {origin}");
        if self.runtime.fits_dead_letter(record, LETTER_HEADER_BYTES) {
            return self.runtime.set_aside(&origin, record, cause);
        }

        let value = record.value.as_deref().unwrap_or_default();
        let kept = &value[..value.len().min(CUT_VALUE_BYTES)];
        let omitted = format!(
            "the last {} of {} bytes of the value",
            value.len() - kept.len(),
            value.len()
        );
        let mut letter = record.with_value(Some(kept.to_vec()));
        letter
            .headers
            .push(("flow.omitted".into(), Some(omitted.clone().into())));
        self.runtime.context.log(format_args!(
            "warning: the dead letter of {origin} lacks {omitted}"
        ));
        self.runtime.set_aside(&origin, &letter, cause)
    }

    /// Writes the records and the state that wait, and commits unless the transaction `stays_open`.
    async fn write(&mut self, stays_open: bool) -> Result<(), Interruption> {
        let batches = self.host.take_batches()?;
        if stays_open && self.writes.bytes < WRITES_BYTES_MAX {
            return Ok(self.runtime.send(batches).await?);
        }
        let writes = std::mem::take(&mut self.writes);
        let mut epoch = Epoch {
            checkpoints: writes.entries,
            ..Epoch::default()
        };
        if stays_open {
            self.runtime.send(batches).await?;
            self.runtime.send_state(&epoch).await?;
        } else {
            if let Some(stamps) = &mut self.stamps {
                stamps.close(&mut epoch);
            }
            self.runtime.commit(batches, epoch).await?;
            for (acknowledge, refusal) in self.acknowledgements.drain(..) {
                acknowledge(refusal);
            }
        }
        writes.on_stored.into_iter().for_each(|call| call());
        Ok(())
    }

    async fn commit(&mut self, chunks: Vec<Chunk>) -> Result<(), Interruption> {
        let (now_ms, mut failure) = (clock::now_ms(), None);
        let mut is_partial = self.runtime.opened_at.is_some();
        let context = self.runtime.context;
        for mut chunk in chunks {
            let (topics, writes) = (
                std::mem::take(&mut chunk.topics),
                std::mem::take(&mut chunk.writes),
            );
            let (count, mut outputs) = (chunk.records.len() + chunk.bad.len(), Vec::new());
            // The source's own causes can quote what it has read.
            for (_, cause) in chunk.bad.iter_mut().filter(|_| self.chain.hides_fields()) {
                cause.truncate(cause.find([':', '"', '\'', '`']).unwrap_or(cause.len()));
            }
            for (at, record) in chunk.records.into_iter().enumerate() {
                let topic = topics.get(at).map_or(&*context.topic, |it| &**it);
                match self.transform(&record, topic)? {
                    Ok(records) => outputs.extend(records.into_iter().map(|it| (topic, it))),
                    Err(cause) => chunk.bad.push((record, cause)),
                }
            }
            for (record, _) in &mut chunk.bad {
                self.chain.conceal(record)?;
            }
            if let Some((record, cause)) = chunk.bad.first().filter(|_| self.stops_at_bad_record) {
                let origin = match self.source.describe(record) {
                    Some(subject) => format!("{subject}, in {}", chunk.origin),
                    None => chunk.origin,
                };
                failure = Some(self.runtime.stop_at(&origin, record, cause));
                break;
            }
            for (record, cause) in &chunk.bad {
                self.set_aside(&chunk.origin, record, cause)?;
            }
            for (topic, record) in &outputs {
                self.host.with_writer(topic, |it| it.push(record, now_ms));
            }
            self.writes.append(writes);
            self.runtime.rows_in += count as u64;
            self.runtime.rows_out += outputs.len() as u64;
            is_partial = chunk.is_partial;
            for (name, value) in chunk.positions {
                self.runtime.set_position(name, value);
            }
            let refusal = chunk.bad.pop().filter(|_| !self.runtime.has_dead_letters());
            let refusal = refusal.map(|(_, cause)| cause);
            self.acknowledgements
                .extend(chunk.acknowledge.map(|call| (call, refusal)));
        }
        let started = Instant::now();
        let is_overdue = self.is_overdue();
        self.is_split = is_partial && (self.is_split || is_overdue);
        if is_partial && is_overdue {
            self.runtime.control.set_incomplete(Some(SPLIT.into()));
            self.runtime.control.announce_incomplete().await;
        }
        self.write(is_partial && !is_overdue).await?;
        self.runtime.graph.wrote(started.elapsed());
        if let Some(error) = failure {
            sleep(TICK).await;
            return Err(error.into());
        }
        Ok(())
    }
}
