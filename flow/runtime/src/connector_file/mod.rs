//! Runs a connector file as a job. The job provides stored positions, transactions, the handling of
//! bad records, retries and status reports, and its changelog fences the connector.

mod chain;
mod commit_stamps;
mod deletions;
mod dropped;
mod following;
mod graph;
mod order;
mod repair;
mod replacement;
mod schemas;
mod sink;
mod source;
mod source_host;
mod table_host;
mod table_rows;
mod written_keys;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_connect::{Connector, Direction, ErrorPolicy};
use flow_connector_api::source::Positions;
use flow_connector_api::table_job::{Interruption, TICK};
use flow_connector_api::{Context, Record, Secrets};
use flow_kafka::client::{TopicWriter, WriterOptions};
use flow_kafka::reconcile::SUSPECTED_LOSS;
use flow_state::epoch::{Epoch, Route};
use flow_state::names::client_id;
use flow_state::quoting::mark;
use flow_state::{Checkpoints, Error, LocalStore, Position, Result, clock};
use serde_json::Value;
use thalweg_client::{Batch, Client, TopicPartition};
use tokio::time::sleep;

use crate::catalog::contents::{self, Contents};
use crate::job::{ConnectorJob, Control, Environment, Job, Phase, SourceStatus};
use crate::state::changelog::{self, Changelog};
use crate::state::owner::Owner;
pub(crate) use dropped::DroppedTotal;
use graph::Graph;

/// How long a stop waits for the other system. Giving up is as safe as a crash.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of skipped records after which only every thousandth is logged.
const SKIPS_LOGGED: u64 = 100;
/// Errors can quote values.
const CAUSE_BYTES_MAX: usize = 1000;

/// The position of a sink that copies the table in its topic. One of release 0.6.0 or earlier lacks it,
/// and goes on with the records as they are, because its destination holds those.
const HOLDS_TABLE: &str = "holds table";

/// A job that this process has taken over.
pub(crate) struct Claim {
    pub(crate) client: Arc<Client>,
    /// Downloads SmartModules.
    pub(crate) modules: Client,
    pub(crate) changelog: Changelog,
    pub(crate) store: Arc<LocalStore>,
    /// Identifies this process as the job's owner.
    pub(crate) token: u64,
}

/// The state that a connector's job keeps while the connector is opened again and again.
struct Runtime<'a> {
    pub(crate) file: &'a Connector,
    context: &'a Context,
    control: &'a Control,
    environment: &'a Environment,
    claim: Claim,
    checkpoints: Checkpoints,
    /// The connector's positions as of the next commit.
    positions: Positions,
    changed: BTreeSet<String>,
    /// What the topic of a sink held when that was opened.
    contents: Contents,
    /// Whether the records are the rows of a table, even if that has no definition.
    has_rows: bool,
    /// Whether the sink can follow its table into a new topic.
    can_follow: bool,
    /// When the transaction began, if one is left open.
    opened_at: Option<Instant>,
    /// Whether the local store has state that is not committed.
    is_store_ahead: bool,
    dead_letters: Option<TopicWriter>,
    has_dead_letters: bool,
    bad_records: u64,
    dropped: DroppedTotal,
    graph: Graph,
    rows_in: u64,
    rows_out: u64,
    /// When the load of the steps was last computed.
    sampled: Instant,
}

/// Runs a connector until it ends, is stopped, or needs a new claim.
pub(crate) async fn run(
    job: &Job,
    connector: &ConnectorJob,
    environment: &Environment,
    claim: Claim,
    control: &Control,
) -> Result<Phase> {
    let ConnectorJob { file, directory } = connector;
    let options = &environment.connectors;
    if file.endpoint().runs_program() && !options.allow_programs {
        let message = "the connector is a program, which a worker runs only with --allow-programs";
        return Err(message.to_owned().into());
    }
    let checkpoints = Checkpoints::new(Arc::clone(&claim.store), "connector");
    let (state, positions) = match file.direction {
        Direction::Sink(_) if !file.meta.resumes() => {
            (fastrand::u64(..).to_string(), Positions::new())
        }
        _ => (claim.changelog.generation().0, checkpoints.all()?),
    };
    let topic_id = match positions.contains_key(following::FOLLOWS) {
        true => {
            file.meta.create_dead_letter_topic(&claim.client).await?;
            following::await_topic(&claim.client, file.meta.topic(), control).await?
        }
        false => create_topics(file, &claim.client).await?,
    };
    let (log, name) = (Arc::clone(&job.operators.log), job.name.clone());
    let context = Context {
        name: job.name.clone(),
        state,
        topic: file.meta.topic().to_owned(),
        topic_id,
        directory: directory.clone(),
        secrets: Secrets::of_job(
            &job.name,
            file.meta.secret_names(),
            options.secrets.as_deref(),
        )?,
        continues_after_gap: file.meta.continues_after_gap(),
        logger: Box::new(move |line| log.add(&name, "connector", line)),
    };
    let dead_letters = match file.meta.error_policy() {
        ErrorPolicy::DeadLetter(topic) => {
            Some(TopicWriter::open(&claim.client, topic, WriterOptions::default()).await?)
        }
        ErrorPolicy::Stop | ErrorPolicy::Skip => None,
    };
    let [from, to] = connector.ends();
    let transforms = file.transforms.iter().map(|step| step.uses.clone());
    let steps = [from].into_iter().chain(transforms).chain([to]);
    let mut runtime = Runtime {
        file,
        context: &context,
        control,
        environment,
        dropped: DroppedTotal::restore(&claim.store)?,
        claim,
        checkpoints,
        positions,
        changed: BTreeSet::new(),
        contents: Contents::Records,
        has_rows: false,
        can_follow: connector.follows_table(),
        opened_at: None,
        is_store_ahead: false,
        dead_letters,
        has_dead_letters: false,
        bad_records: 0,
        graph: Graph::new(steps.map(|name| context.secrets.redact(&name))),
        rows_in: 0,
        rows_out: 0,
        sampled: clock::now(),
    };
    runtime.report(0);
    let overdue = async {
        stopped(control).await;
        sleep(STOP_TIMEOUT).await;
    };
    let result = tokio::select! {
        result = runtime.run_with_retries() => result,
        () = overdue => Ok(Phase::Stopped),
    };
    runtime.claim.changelog.close().await;
    runtime.report(0);
    result
}

/// Returns the id of the connector's topic, unless its source has yet to say what that must keep.
async fn create_topics(file: &Connector, client: &Client) -> Result<String> {
    match &file.direction {
        Direction::Source(it) if it.captures_tables() && !it.has_topic_per_table() => {
            file.meta.create_dead_letter_topic(client).await?;
            Ok(String::new())
        }
        Direction::Source(_) | Direction::Sink(_) | Direction::Table(_) => {
            Ok(file.meta.create_topics(client).await?)
        }
    }
}

async fn stopped(control: &Control) {
    while !control.should_stop() {
        sleep(TICK).await;
    }
}

impl Runtime<'_> {
    async fn run_with_retries(&mut self) -> Result<Phase> {
        let (file, backoff, mut pause) =
            (self.file, self.file.endpoint().backoff(), Duration::ZERO);
        loop {
            let (started, rows_before) = (clock::now(), self.rows_out);
            self.set_phase(Phase::Starting);
            self.await_table().await?;
            let result = match &file.direction {
                Direction::Source(source) => source::run(self, &**source).await,
                Direction::Sink(sink) => sink::run(self, &**sink).await,
                Direction::Table(section) => Box::pin(table_host::run(self, section)).await,
            };
            if matches!(
                result,
                Err(Interruption::Connector(_) | Interruption::Job(Error::Failed(_)))
            ) {
                self.check_topic().await?;
            }
            let (cause, pause_min) = match result {
                // A sink has learned more about its topic, and is opened again for that.
                Ok(Phase::Starting) => continue,
                Ok(phase) => return Ok(phase),
                Err(Interruption::Connector(flow_connector_api::Error::Unavailable(cause))) => {
                    (cause, Duration::ZERO)
                }
                Err(Interruption::Connector(flow_connector_api::Error::Throttled(
                    cause,
                    pause,
                ))) => (cause, pause),
                Err(Interruption::Connector(error)) => return Err(error.into()),
                Err(Interruption::Job(error)) => return Err(error),
            };
            if self.is_store_ahead {
                return Err(Error::Interrupted(cause));
            }
            let has_worked = self.rows_out > rows_before || started.elapsed() > backoff.max;
            pause = if has_worked {
                backoff.min
            } else {
                backoff.after(pause)
            };
            pause = pause.max(pause_min);
            self.context
                .log(format_args!("warning: {cause}; retrying in {pause:?}"));
            self.control.status.send_modify(|status| {
                status.phase = Phase::Starting;
                status.error = Some(self.context.secrets.redact(&cause));
                status.restarts += 1;
            });
            tokio::select! {
                () = sleep(pause) => {}
                () = stopped(self.control) => return Ok(Phase::Stopped),
            }
            // Connecting again would take the other system's session away from a successor.
            if changelog::read_owner(&self.claim.client, &self.context.name).await?
                != Some(self.claim.token)
            {
                return Err(Error::Fenced);
            }
        }
    }

    async fn read_contents(&self) -> Result<Contents> {
        Contents::of(
            &self.claim.client,
            &self.environment.cluster,
            &self.context.topic,
        )
        .await
    }

    /// Whether the table in the topic has another definition than the sink was opened with. The records
    /// that it has just read may then have other columns.
    async fn has_new_definition(&self) -> Result<bool, Interruption> {
        if matches!(self.contents, Contents::Rows(_))
            && contents::is_starting(&self.claim.client, &self.context.topic).await?
        {
            let cause = "the job that writes its topic is starting".to_owned();
            return Err(flow_connector_api::Error::Unavailable(cause).into());
        }
        Ok(self.read_contents().await? != self.contents)
    }

    fn owner(&self) -> Rc<Owner> {
        Rc::new(Owner::new(
            Arc::clone(&self.claim.client),
            &self.context.name,
            self.claim.token,
        ))
    }

    /// Whether a sink copies the table in its topic. Its first start decides that.
    fn holds_table(&mut self) -> bool {
        if self.positions.is_empty() {
            self.set_position(HOLDS_TABLE.to_owned(), Some(true.into()));
        }
        self.positions.contains_key(HOLDS_TABLE)
    }

    fn set_phase(&self, phase: Phase) {
        self.control
            .status
            .send_modify(|status| status.phase = phase);
    }

    /// Says that the other system is connected.
    fn set_running(&self) {
        if self.control.status.borrow().phase != Phase::Running {
            self.context.log("connected");
            self.control
                .status
                .send_modify(|status| (status.phase, status.error) = (Phase::Running, None));
        }
    }

    fn report(&mut self, lag: u64) {
        let since = self.sampled.elapsed();
        if since >= TICK * 5 {
            self.sampled = clock::now();
            self.graph.sample(since);
            let loss = self.positions.get(SUSPECTED_LOSS).and_then(Value::as_str);
            self.control
                .set_suspected_losses(Vec::from_iter(loss.map(str::to_owned)));
        }
        self.control.status.send_modify(|status| {
            (status.rows_in, status.rows_out) = (self.rows_in, self.rows_out);
            status.dropped_before = self.dropped.before;
            let counts = [self.rows_in, self.rows_out, self.bad_records];
            let is_source = matches!(self.file.direction, Direction::Source(_));
            status.operators = self.graph.operators(counts, is_source);
            status.back_pressure = status.operators[0].back_pressure;
            status.sources = vec![SourceStatus {
                table: self.context.topic.clone(),
                lag,
                is_lag_unknown: false,
                dead_letters: self.dead_letters.as_ref().map_or(0, |_| self.bad_records),
                skipped: self.dead_letters.as_ref().map_or(self.bad_records, |_| 0),
                slowest_partition: None,
            }];
        });
    }

    /// Changes a position with the next commit; `None` deletes it.
    fn set_position(&mut self, name: String, value: Option<Value>) {
        if self.positions.get(&name) != value.as_ref() {
            self.changed.insert(name.clone());
            match value {
                Some(value) => self.positions.insert(name, value),
                None => self.positions.remove(&name),
            };
        }
    }

    /// The error with which a bad record stops the connector.
    fn stop_at(&self, origin: &str, record: &Record, cause: &str) -> flow_connector_api::Error {
        let (origin, cause) = self.describe(origin, record, cause);
        // Without a row of a table, the copy would differ from it.
        let remedy = match (
            self.has_rows || self.contents != Contents::Records,
            &self.file.direction,
        ) {
            (false, _) => "`meta.dead-letter-topic` or `meta.on-error: skip` would continue",
            (true, Direction::Source(_)) => {
                "change the topic or the transforms so that they take this row of the table, and start the connector again"
            }
            (true, Direction::Sink(_) | Direction::Table(_)) => {
                "change the destination or the transforms so that they take this row of the table, and start the connector \
                 again, with --reset if the destination is a new one"
            }
        };
        format!("{origin}: {}; {remedy}", mark(&cause)).into()
    }

    fn describe(&self, origin: &str, record: &Record, cause: &str) -> (String, String) {
        let origin = record
            .offset
            .map_or(origin.to_owned(), |offset| format!("{origin} {offset}"));
        let mut cause = self.context.secrets.redact(cause);
        cause.truncate(cause.floor_char_boundary(CAUSE_BYTES_MAX));
        (self.context.secrets.redact(&origin), cause)
    }

    /// Adds a bad record to the next commit's dead letters, or else logs that it is left out.
    fn set_aside(&mut self, origin: &str, record: &Record, cause: &str) -> Result<()> {
        let (origin, cause) = self.describe(origin, record, cause);
        self.bad_records += 1;
        let Some(writer) = &mut self.dead_letters else {
            if self.bad_records <= SKIPS_LOGGED || self.bad_records.is_multiple_of(1000) {
                let count = self.bad_records;
                self.context.log(format_args!(
                    "warning: skipped {origin}: {} ({count} so far)",
                    mark(&cause)
                ));
            }
            return Ok(());
        };
        let mut letter = record.clone();
        let headers = [("flow.error", &cause), ("flow.origin", &origin)];
        letter
            .headers
            .extend(headers.map(|(name, value)| (name.into(), Some(value.clone().into()))));
        // With its own timestamp, retention could delete it before anyone has seen it.
        letter.timestamp = None;
        let fits = writer.check(&letter);
        fits.map_err(|refusal| {
            format!(
                "{origin}: {}; it cannot be a dead letter: {refusal}",
                mark(&cause)
            )
        })?;
        writer.push(&letter, clock::now_ms());
        self.has_dead_letters = true;
        Ok(())
    }

    /// Whether the dead-letter topic, if there is one, takes a record with this many more bytes.
    fn fits_dead_letter(&self, record: &Record, header_bytes: usize) -> bool {
        let mut letter = record.clone();
        letter.headers.push((vec![0; header_bytes], None));
        let mut writers = self.dead_letters.iter();
        writers.all(|writer| writer.check(&letter).is_ok())
    }

    fn has_dead_letters(&self) -> bool {
        self.has_dead_letters
    }

    fn take_dead_letters(&mut self) -> Result<Vec<(TopicPartition, Batch)>> {
        self.has_dead_letters = false;
        let batches = self.dead_letters.as_mut().map(TopicWriter::take);
        Ok(batches.transpose()?.unwrap_or_default())
    }

    /// Writes records and dead letters, and leaves their transaction open.
    async fn send(&mut self, mut batches: Vec<(TopicPartition, Batch)>) -> Result<()> {
        batches.extend(self.take_dead_letters()?);
        self.opened_at.get_or_insert_with(clock::now);
        self.claim.changelog.send(batches).await
    }

    /// Adds state to the open transaction and to the local store. Until the commit, the store has the
    /// position of a claim that never existed, so that a restart rebuilds it.
    async fn send_state(&mut self, epoch: &Epoch) -> Result<()> {
        self.claim.changelog.send_state(epoch).await?;
        self.is_store_ahead = true;
        let unusable = Position::new(fastrand::u64(..), 0);
        self.claim.store.write(epoch.state(), Some(&unusable))
    }

    /// Returns to the last commit if a transaction is open.
    async fn abort(&mut self) -> Result<()> {
        if self.opened_at.take().is_none() {
            return Ok(());
        }
        self.take_dead_letters()?;
        self.bad_records = self.dropped.stored;
        self.changed.clear();
        self.positions = self.checkpoints.all()?;
        self.claim.changelog.abort().await
    }

    /// Commits, and gives a sink's offsets to the consumer group that shows its lag.
    async fn commit_offsets(&mut self, offsets: &BTreeMap<i32, i64>, state: Epoch) -> Result<()> {
        let topic = &*self.context.topic;
        let offsets = offsets
            .iter()
            .map(|(at, offset)| (TopicPartition::new(topic, *at), *offset));
        let named = self.file.meta.group().map(str::to_owned);
        let group = named.unwrap_or_else(|| client_id(&self.context.name));
        let epoch = Epoch {
            group_offsets: vec![(Route::Transaction, group, offsets.collect())],
            ..state
        };
        self.commit(Vec::new(), epoch).await
    }

    /// Commits records, dead letters, changed positions and what `epoch` has in one transaction.
    async fn commit(
        &mut self,
        mut batches: Vec<(TopicPartition, Batch)>,
        mut epoch: Epoch,
    ) -> Result<()> {
        batches.extend(self.take_dead_letters()?);
        self.dropped.checkpoint(self.bad_records, &mut epoch);
        for name in std::mem::take(&mut self.changed) {
            let value = self
                .positions
                .get(&name)
                .map(|value| value.to_string().into());
            epoch.checkpoints.push((self.checkpoints.key(&name), value));
        }
        if self.opened_at.take().is_none() && batches.is_empty() && epoch.checkpoints.is_empty() {
            // A crash may have kept the offsets of the last commit from their group.
            self.claim.changelog.report_offsets(&epoch);
            return Ok(());
        }
        let started = clock::now();
        let position = self.claim.changelog.commit(batches, &epoch, true).await?;
        self.claim.store.write(epoch.state(), position.as_ref())?;
        self.is_store_ahead &= position.is_none();
        self.control.status.send_modify(|status| {
            status.commits += 1;
            status.commit_seconds = started.elapsed().as_secs_f64();
        });
        Ok(())
    }
}
