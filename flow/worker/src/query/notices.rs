//! Tells the reader of a table what keeps it, or any table from which it is computed, from being current.
//!
//! Every reader gets the states that are stored with the topics. The pool's reports add times and
//! causes for those who may read them, and stand in where the brokers store no states.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_model::exact::{DIGITS_LOST, DIGITS_REMEDY};
use flow_runtime::catalog::Rights;
use flow_runtime::catalog::stored::{Activity, Caveats, STARTING, State, TableStates, Writer};
use flow_runtime::job::Phase;
use flow_state::{Result, clock};
use thalweg_client::Client;
use thalweg_model::acl::Operation;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

use super::job_states::JobStates;
use super::permissions::allows;
use crate::fleet::registry::Report;

/// How long a query waits for each kind of notice.
pub(super) const NOTICE_TIMEOUT: Duration = Duration::from_secs(5);
const REPORTS_AGE_MAX: Duration = Duration::from_secs(1);
/// The pause after the reports could not be read, as without the ACLs.
const REPORTS_RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A query waits for an incomplete table until its state has this age.
const BACKFILL_WAIT_MS: i64 = 3000;
const BACKFILL_POLL_MS: i64 = 50;

/// A recent copy of a pool's reports if they could be read, and when to read them again.
#[derive(Default)]
pub(super) struct RecentReports(Mutex<(Option<JobStates>, Option<Instant>)>);

impl RecentReports {
    pub(super) fn expire(&self) {
        if let Ok(mut copy) = self.0.try_lock() {
            copy.1 = None;
        }
    }

    /// Returns the copy. If it `decides` whether a table is complete, it is brought up to date.
    pub(super) async fn get(
        &self,
        client: &Arc<Client>,
        decides: bool,
    ) -> Option<impl std::ops::Deref<Target = JobStates> + use<'_>> {
        let mut guard = self.0.lock().await;
        let (states, due) = &mut *guard;
        if due.is_none_or(|at| at <= clock::now()) || (decides && states.is_some()) {
            let read = timeout(NOTICE_TIMEOUT, JobStates::read(client, states.take()));
            *states = read.await.ok().and_then(Result::ok);
            *due = Some(
                clock::now()
                    + if states.is_some() {
                        REPORTS_AGE_MAX
                    } else {
                        REPORTS_RETRY_PAUSE
                    },
            );
        }
        MutexGuard::try_map(guard, |it| it.0.as_mut()).ok()
    }
}

/// Reads the stored states of a table, and waits for a backfill that has only just begun. A table has
/// not yet caught up when its input completes, so nothing waits for that input.
pub(super) async fn states_after_backfill(client: &Client, topic: &str) -> Result<TableStates> {
    let may_complete_soon = |it: &State| {
        it.activity == Activity::Running
            && it.caveats.incomplete.is_some()
            && clock::now_ms().saturating_sub(it.at_ms) < BACKFILL_WAIT_MS
    };
    let mut stored = TableStates::read(client, topic).await?;
    for _ in 0..BACKFILL_WAIT_MS / BACKFILL_POLL_MS {
        if !stored.states.get(topic).is_some_and(may_complete_soon) {
            break;
        }
        sleep(Duration::from_millis(BACKFILL_POLL_MS.unsigned_abs())).await;
        stored = TableStates::read(client, topic).await?;
    }
    Ok(stored)
}

/// The kinds of caveats that a table has. A job that has only stopped is none of them, since it leaves the
/// rows at least as current as they were at a query's start.
#[derive(Clone, Copy)]
pub(super) struct Defects([bool; 7]);

impl Defects {
    pub(super) fn of<'a>(caveats: impl Iterator<Item = &'a Caveats>) -> Self {
        let mut kinds = [false; 7];
        for it in caveats {
            kinds[0] |= it.incomplete.is_some();
            kinds[1] |= it.has_set_aside;
            kinds[2] |= it.lacks_expired_rows;
            kinds[3] |= it.is_outdated;
            kinds[4] |= !it.suspected_losses.is_empty();
            kinds[5] |= it.has_lost_digits;
            kinds[6] |= it.has_numbers_as_text;
        }
        Self(kinds)
    }

    pub(super) fn exceed(self, earlier: Self) -> bool {
        self.0
            .into_iter()
            .zip(earlier.0)
            .any(|(is, was)| is && !was)
    }
}

/// What the reports have told a query about a table without a stored state.
pub(super) struct Reported {
    pub(super) reports: Arc<RecentReports>,
    pub(super) client: Arc<Client>,
    pub(super) told: Defects,
    pub(super) chain: Chain,
}

impl Reported {
    pub(super) async fn has_worsened(&self) -> bool {
        let pool = self.reports.get(&self.client, true).await;
        pool.is_some_and(|it| self.chain.defects(&it).exceed(self.told))
    }
}

/// The jobs on which one table depends.
pub(super) struct Chain {
    topic: String,
    /// Each job has its stored state, if there is one.
    jobs: BTreeMap<Writer, Option<State>>,
    /// The jobs that write the table itself.
    writers: BTreeSet<Writer>,
    /// The jobs whose tables the reader may know of.
    named: BTreeSet<Writer>,
    /// Whether the topic itself has a state.
    pub(super) is_stored: bool,
    /// The job that should have stored that state, if it is missing.
    unannounced: Option<Writer>,
}

impl Chain {
    pub(super) fn new(
        topic: &str,
        stored: &TableStates,
        known_writers: &[String],
        rights: Option<&Rights>,
    ) -> Self {
        let states = &stored.states;
        let is_stored = states.contains_key(topic);
        let unannounced = (!is_stored).then(|| stored.defined_writer()).flatten();
        let own = states.get(topic).map(|it| it.writer.clone());
        let own = own.or_else(|| unannounced.clone());
        let others = known_writers
            .iter()
            .filter(|job| own.as_ref().is_none_or(|it| it.job != **job));
        let writers = BTreeSet::from_iter(others.map(|it| Writer::of(it)).chain(own.clone()));
        let visible = states.iter().filter(|(topic, it)| {
            !it.writer.is_hidden() && rights.is_none_or(|it| it.topics.contains(*topic))
        });
        let named = visible.map(|it| it.1.writer.clone()).collect();
        let mut jobs = BTreeMap::from_iter(writers.iter().map(|it| (it.clone(), None)));
        // A source has one state for all its tables, except for those that it has lost.
        let mut states = Vec::from_iter(states.values().cloned());
        states.sort_by_key(|it| it.activity == Activity::Retired);
        jobs.extend(states.into_iter().map(|it| (it.writer.clone(), Some(it))));
        Self {
            topic: topic.to_owned(),
            jobs,
            writers,
            named,
            is_stored,
            unannounced,
        }
    }

    /// Learns from the worker which jobs the brokers have hidden, since only reports tell soon of a
    /// lost worker. The reader still does not get their names.
    pub(super) async fn identify(&mut self, worker: &Client) -> Result<()> {
        if self.jobs.keys().any(Writer::is_hidden) {
            let stored = TableStates::read(worker, &self.topic).await?;
            let seen = Self::new(&self.topic, &stored, &[], None);
            if seen.is_stored && allows(worker, Operation::Read, &self.topic).await? {
                self.jobs.retain(|job, _| !job.is_hidden());
                for (job, state) in seen.jobs {
                    self.jobs.entry(job).or_insert(state);
                }
            }
        }
        Ok(())
    }

    /// Adds a deployed job that will compute the table, and that no worker has started yet.
    pub(super) fn expect(&mut self, job: &str) {
        self.writers.insert(Writer::of(job));
        self.jobs
            .insert(Writer::of(job), Some(State::starting(job)));
    }

    /// Whether any job is known to write the topic.
    pub(super) fn has_writer(&self) -> bool {
        !self.writers.is_empty()
    }

    /// Returns the job that writes the topic, unless there are several.
    pub(super) fn only_writer(&self) -> Option<&Writer> {
        self.writers.first().filter(|_| self.writers.len() == 1)
    }

    fn add_reported(&mut self, reports: &BTreeMap<String, Report>) {
        let (mut unvisited, mut seen) = (vec![&self.topic], BTreeSet::new());
        while let Some(topic) = unvisited.pop() {
            for (job, report) in reports
                .iter()
                .filter(|it| it.1.writes(topic) && seen.insert(it.0))
            {
                self.writers
                    .extend((*topic == self.topic).then(|| Writer::of(job)));
                self.jobs.entry(Writer::of(job)).or_default();
                unvisited.extend(report.inputs.iter().flatten());
            }
        }
    }

    pub(super) fn defects(&self, pool: &JobStates) -> Defects {
        let local = self.jobs.iter().filter(|it| it.0.is_local());
        let caveats = local.map(|(job, state)| {
            condition(state.as_ref(), pool.summary(&job.job).report.as_ref()).1
        });
        Defects::of(Vec::from_iter(caveats).iter())
    }

    /// Returns the notices for the readers of `table`.
    pub(super) fn notices(
        &mut self,
        table: &str,
        pool: Option<&JobStates>,
        shows_causes: bool,
    ) -> Vec<String> {
        if let Some(pool) = pool.filter(|_| !self.is_stored) {
            self.add_reported(pool.reports());
        }
        let is_named = |job: &Writer| {
            self.named.contains(job)
                || self.writers.contains(job)
                || (shows_causes && job.is_local())
        };
        let names_all = self.jobs.keys().all(is_named);
        let mut notices = Vec::new();
        for (job, state) in &self.jobs {
            let is_retired = state
                .as_ref()
                .is_some_and(|it| it.activity == Activity::Retired);
            let pool = pool.filter(|_| job.is_local() && !is_retired);
            let summary = pool.map(|it| it.summary(&job.job)).unwrap_or_default();
            let report = summary.report.as_ref();
            let is_stand_in = !is_retired && state.as_ref().is_some_and(|it| it.is_stand_in);
            let state = state.as_ref().filter(|_| !is_stand_in);
            let (stop, caveats) = condition(state, report);
            let (stop, since, cause) = match summary.stop.clone() {
                // The copy of the reports may be older than the state.
                Some((how, event))
                    if stop.is_some()
                        || !["has failed", "is interrupted"].contains(&how)
                        || state.is_none_or(|it| it.at_ms <= event.last_at_ms()) =>
                {
                    (Some(how), Some(clock::format_ms(event.at_ms)), event.error)
                }
                _ => (stop, None, report.and_then(|it| it.status.error.clone())),
            };
            let is_unreported = self.unannounced.as_ref() == Some(job)
                && state.is_none()
                && report.is_none_or(|it| it.inputs.is_none());
            let is_unknown = (is_stand_in || is_unreported) && stop.is_none();
            let shown = |cause: Option<String>| {
                cause
                    .filter(|_| shows_causes)
                    .map(|it| format!(": {it}"))
                    .unwrap_or_default()
            };
            let effect = match (self.writers.contains(job), since) {
                (true, Some(time)) => format!("has not been updated since {time}"),
                (true, None) => "is not being updated".to_owned(),
                (false, Some(time)) => format!("lacks that job's changes since {time}"),
                (false, None) => "lacks that job's latest changes".to_owned(),
            };
            let job = if is_named(job) {
                job.to_string()
            } else {
                "an upstream job".to_owned()
            };
            notices.extend(
                stop.map(|how| format!("{job} {how}, so table `{table}` {effect}{}", shown(cause))),
            );
            notices.extend(is_unknown.then(|| {
                format!("{job} has not stored its state, so table `{table}` may not be current")
            }));

            let Caveats {
                incomplete,
                has_set_aside,
                lacks_expired_rows,
                is_outdated,
                has_lost_digits,
                has_numbers_as_text,
                suspected_losses,
            } = caveats;
            notices.extend(incomplete.map(|it| {
                let it = if names_all {
                    &it
                } else {
                    "it is reading its input"
                };
                format!("table `{table}` is incomplete, because {job} has not caught up: {it}")
            }));
            notices.extend(has_set_aside.then(|| {
                format!("{job} has set bad records aside, so table `{table}` may lack rows")
            }));
            notices.extend(lacks_expired_rows.then(|| format!("rows had expired before {job} could read them, so table `{table}` may lack rows")));
            let obstacle = report
                .filter(|it| it.caveats.is_outdated)
                .and_then(|it| it.warnings.first().cloned());
            if is_outdated || obstacle.is_some() {
                notices.push(format!(
                    "{job} is outdated, so table `{table}` may differ from its query{}",
                    shown(obstacle)
                ));
            }
            notices.extend(has_lost_digits.then(|| {
                format!(
                    "table `{table}` may differ from its query, because {job} {DIGITS_LOST}; \
                    this notice lasts until that job is rebuilt: {DIGITS_REMEDY}"
                )
            }));
            notices.extend(has_numbers_as_text.then(|| {
                format!(
                    "table `{table}` may differ from its query, because {job} takes numbers for text, where 9 comes after 100, in a \
                    field that had only NULLs when that job was created and that its log names; reset the job or create its table \
                    again, or cast the field in its query to BIGINT, DOUBLE PRECISION or VARCHAR"
                )
            }));
            notices.extend(suspected_losses.iter().map(|it| {
                let it = if names_all {
                    it
                } else {
                    "compaction may have removed changes of an input"
                };
                format!("table `{table}` may differ from its query; {job} reports: {it}")
            }));
        }
        notices
    }
}

/// Returns how a job has stopped, if it has, and its caveats.
fn condition(state: Option<&State>, report: Option<&Report>) -> (Option<&'static str>, Caveats) {
    let (activity, mut caveats) = match (state, report) {
        (Some(state), _) => (state.activity, state.caveats.clone()),
        (
            None,
            Some(Report {
                status, caveats, ..
            }),
        ) => {
            let activity = match status.phase {
                Phase::Running if status.error.is_some() => Activity::Blocked,
                Phase::Starting | Phase::Restoring | Phase::Running => Activity::Running,
                Phase::Finished => Activity::Finished,
                Phase::Stopped => Activity::Stopped,
                Phase::Failed => Activity::Failed,
            };
            (activity, caveats.clone())
        }
        (None, None) => return (None, Caveats::default()),
    };
    // A job has no caveats of its own until it is claimed.
    let is_starting = |it: &Report| {
        it.status.phase == Phase::Starting
            && state.is_none_or(|state| state.at_ms < it.reported_at_ms - BACKFILL_WAIT_MS)
    };
    if activity == Activity::Running && report.is_some_and(is_starting) {
        caveats
            .incomplete
            .get_or_insert_with(|| STARTING.to_owned());
    }
    let stop = match activity {
        Activity::Running
            if state.is_some_and(State::is_overdue) && !report.is_some_and(Report::is_active) =>
        {
            Some("has lost its worker")
        }
        Activity::Running | Activity::Finished => None,
        Activity::Blocked => Some("is stopped by an error"),
        Activity::Interrupted => Some("is interrupted"),
        Activity::Failed => Some("has failed"),
        Activity::Stopped => Some("is paused or stopped"),
        Activity::Retired => Some("was deleted or has other tables now"),
    };
    (stop, caveats)
}
