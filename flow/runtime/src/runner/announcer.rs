//! Tells the readers of a job's tables how current those are.

use std::sync::Arc;
use std::time::Duration;

use flow_kafka::table as kafka;
use flow_plan::Plan;
use flow_state::Result;
use flow_state::cluster::Cluster;
use thalweg_client::OffsetAt;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::catalog::Outputs;
use crate::catalog::records::Records;
use crate::catalog::stored::{Activity, Caveats, STARTING};
use crate::job::{Control, Job, JobStatus, Phase};
use crate::retention::expired_inputs;
use crate::state::tables::PublishedTables;

/// The state is stored at most this often.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// How soon a state that could not be stored is tried again.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// An outage delays the end of a job by at most this time.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Where the rows in a job's tables come from when it starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Results {
    None,
    Kept,
    Replayed,
}

async fn has_dead_letters(plan: &Plan, home: &Cluster) -> bool {
    let records = Records::new(Arc::clone(&home.client), 0);
    for source in &plan.sources {
        if let Some(topic) = source.table.options.get("scan.dead-letter-topic")
            && let Ok(extent) = records.extent(topic.trim(), OffsetAt::Earliest).await
            && extent.ranges.values().any(|it| it.end > 0)
        {
            return true;
        }
    }
    false
}

/// Describes the tables of a job that has just been claimed, before it writes to them.
pub(super) async fn open(
    job: &Job,
    run: u64,
    home: &Cluster,
    tables: &PublishedTables,
    results: Results,
    outputs: &Outputs,
) -> Result<()> {
    let caveats = async |earlier: Option<Caveats>| {
        let may_lack_rows =
            results != Results::Kept || earlier.as_ref().is_some_and(|it| it.lacks_expired_rows);
        Caveats {
            // The job corrects these two once it has restored its state.
            has_lost_digits: earlier.as_ref().is_some_and(|it| it.has_lost_digits),
            has_numbers_as_text: earlier.as_ref().is_some_and(|it| it.has_numbers_as_text),
            incomplete: Some(STARTING.to_owned()),
            has_set_aside: match earlier {
                Some(earlier) => earlier.has_set_aside,
                None => results != Results::None && has_dead_letters(&job.plan, home).await,
            },
            lacks_expired_rows: may_lack_rows
                && !expired_inputs(&job.plan, &home.client, &home.config)
                    .await
                    .is_empty(),
            ..Caveats::default()
        }
    };
    let tables = job.connector.is_none().then_some(tables);
    outputs
        .open(
            &home.client,
            (&job.name, run),
            tables,
            &job.input_topics(&home.config),
            results == Results::Kept,
            caveats,
        )
        .await
}

/// Withdraws the notice about expired rows once their source has written them again.
pub(super) async fn await_expired_rows(plan: Arc<Plan>, home: Cluster, outputs: Outputs) {
    while outputs.caveats.borrow().lacks_expired_rows {
        sleep(PAUSE_MAX / 2).await;
        let is_whole = expired_inputs(&plan, &home.client, &home.config)
            .await
            .is_empty();
        // An outage gives no notices either.
        if is_whole && home.client.metadata(Some(&[]), false).await.is_ok() {
            outputs
                .update(|it| it.caveats.lacks_expired_rows = false)
                .await;
        }
    }
}

/// Makes the records say that they are changes, so that a reader without the definition gets an error
/// in place of all versions of each row. Brokers that store definitions are no exception: one can be
/// too large, and a link copies the records without it.
pub(super) fn mark_changes(plan: &mut Plan, home: &Cluster) {
    for table in plan.sinks.iter_mut().map(|it| &mut it.table) {
        if kafka::is_upsert_kafka(&table.options) && kafka::reads(table, &home.config, &table.name)
        {
            table.options.set(flow_sql::MARKS_CHANGES, "true");
        }
    }
}

/// Returns a job's phase, whether it has an error, and whether it has left out bad records.
fn summary(status: &JobStatus) -> (Phase, bool, bool) {
    let has_set_aside = status
        .sources
        .iter()
        .any(|it| it.dead_letters + it.skipped > 0);
    (status.phase, status.error.is_some(), has_set_aside)
}

/// Copies a job's status to the state of its tables.
#[derive(Clone)]
pub(super) struct Announcer {
    outputs: Outputs,
    status: watch::Receiver<JobStatus>,
    incomplete: watch::Receiver<Option<crate::job::Incomplete>>,
    suspected_losses: watch::Receiver<Vec<String>>,
    /// Whether an input has changed in a way that the job cannot follow.
    pub(super) is_outdated: watch::Sender<bool>,
}

impl Announcer {
    pub(super) fn new(control: &Control) -> Self {
        Self {
            outputs: control.outputs.clone(),
            status: control.status.subscribe(),
            incomplete: control.incomplete.subscribe(),
            suspected_losses: control.suspected_losses.subscribe(),
            is_outdated: watch::Sender::default(),
        }
    }

    pub(super) fn caveats(&self) -> Caveats {
        self.outputs.caveats.borrow().clone()
    }

    /// Stores the current state. A job that has ended passes its last phase.
    pub(super) async fn store(&self, end: Option<Phase>) {
        self.outputs
            .update(|state| {
                let (phase, has_error, has_set_aside) = summary(&self.status.borrow());
                state.activity = match (end.unwrap_or(phase), has_error) {
                    (Phase::Starting | Phase::Restoring | Phase::Running, false) => {
                        Activity::Running
                    }
                    (Phase::Starting | Phase::Restoring, true) => Activity::Interrupted,
                    (Phase::Running, true) => Activity::Blocked,
                    (Phase::Finished, _) => Activity::Finished,
                    (Phase::Stopped, _) => Activity::Stopped,
                    (Phase::Failed, _) => Activity::Failed,
                };
                let is_starting = state.activity == Activity::Running && phase != Phase::Running;
                let incomplete = self
                    .incomplete
                    .borrow()
                    .clone()
                    .map(|it| it.text)
                    .or_else(|| is_starting.then(|| STARTING.to_owned()));
                let caveats = &mut state.caveats;
                caveats.incomplete = incomplete.filter(|_| state.activity != Activity::Finished);
                caveats.has_set_aside |= has_set_aside;
                caveats.is_outdated = *self.is_outdated.borrow();
                caveats
                    .suspected_losses
                    .clone_from(&self.suspected_losses.borrow());
            })
            .await;
    }

    /// Stores each change, until it is dropped.
    pub(super) async fn follow(mut self) {
        let mut is_outdated = self.is_outdated.subscribe();
        loop {
            let known = summary(&self.status.borrow());
            self.store(None).await;
            sleep(PAUSE_MIN).await;
            tokio::select! {
                () = async { drop(self.status.wait_for(|it| summary(it) != known).await) } => {}
                _ = self.incomplete.changed() => {}
                _ = self.suspected_losses.changed() => {}
                _ = is_outdated.changed() => {}
                () = sleep(PAUSE_MAX) => {}
            }
        }
    }

    /// Stores how the job has ended, unless another run has taken its place.
    pub(super) async fn close(&self, phase: Phase) {
        let closing = async {
            if self.outputs.drop_superseded().await.is_ok() {
                self.store(Some(phase)).await;
            }
        };
        let _ = timeout(CLOSE_TIMEOUT, closing).await;
    }
}
