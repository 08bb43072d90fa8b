//! The states of jobs as queries show them: in `SHOW JOBS`, and in a notice about stale rows.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use flow_model::{DataType, Field, Value};
use flow_query::RecordBatch;
use flow_runtime::catalog::lock;
use flow_runtime::job::Phase;
use flow_runtime::state::compacted::CompactedMap;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, status_topic};
use flow_state::{Result, clock};
use thalweg_client::Client;

use crate::fleet::history::{Event, History};
use crate::fleet::registry::{
    Deployment, FOREGROUND_SUFFIX, Registry, Report, foreground_key, history_key,
};
use crate::fleet::view::JobView;

/// An older copy is read anew, since compaction may have removed tombstones that it has not seen.
const COPY_AGE_MAX: Duration = Duration::from_secs(600);
/// A failed job that is retried counts as failed until it has run this long.
const RETRY_MS_MIN: i64 = 5_000;

/// A copy of the topics of deployments and reports.
pub(super) struct JobStates {
    /// Scripts may hold passwords, so a process may lack the right to read them.
    jobs: Result<CompactedMap>,
    reports: CompactedMap,
    read_at: Instant,
    /// The decoded reports, which outlast the copy if it has got no further record.
    latest: OnceLock<BTreeMap<String, Report>>,
    /// Each query asks about its jobs, whose records are decoded once.
    summaries: Mutex<BTreeMap<String, Arc<Summary>>>,
}

/// What a pool's topics say about one job.
#[derive(Default)]
pub(super) struct Summary {
    /// Its latest report.
    pub(super) report: Option<Report>,
    /// How it has stopped, and with which event.
    pub(super) stop: Option<(&'static str, Event)>,
}

/// Returns the copy of a topic with what was added since.
async fn catch_up(
    registry: &Registry,
    topic: &str,
    copy: Option<CompactedMap>,
) -> Result<CompactedMap> {
    if let Some(mut copy) = copy.filter(|it| it.next_offset() > 0) {
        let bounds = registry.client.bounds(topic, &[0]).await?;
        let end = bounds.get(&0).map_or(0, |it| it.end);
        if copy.next_offset() <= end {
            while copy.next_offset() < end {
                copy.advance().await?;
            }
            return Ok(copy);
        }
    }
    registry.read(topic).await
}

impl JobStates {
    pub(super) async fn read(client: &Arc<Client>, earlier: Option<Self>) -> Result<Self> {
        let registry = Registry::new(Arc::clone(client));
        let earlier = earlier.filter(|it| it.read_at.elapsed() < COPY_AGE_MAX);
        let read_at = earlier.as_ref().map_or_else(clock::now, |it| it.read_at);
        let (jobs, reports, latest) = match earlier {
            Some(it) => (it.jobs.ok(), Some(it.reports), it.latest),
            None => (None, None, OnceLock::new()),
        };
        let offset = reports.as_ref().map(CompactedMap::next_offset);
        let jobs = catch_up(&registry, jobs_topic(), jobs).await;
        let reports = catch_up(&registry, status_topic(), reports).await?;
        Ok(Self {
            latest: match offset == Some(reports.next_offset()) {
                true => latest,
                false => OnceLock::new(),
            },
            jobs,
            reports,
            read_at,
            summaries: Mutex::default(),
        })
    }

    /// Returns the event with which a deployed job has entered its state. A worker retries a failed
    /// job, and the history counts those attempts as one event.
    fn last_event(&self, job: &str) -> Option<Event> {
        let seen = self.reports.get::<History>(&history_key(job)).ok()?;
        let Ok(jobs) = &self.jobs else {
            return seen?.0.pop();
        };
        let mut deployment: Deployment = jobs.get(job).ok()??;
        let report = self.reports.get::<Report>(job).ok()?;
        let is_current =
            !deployment.is_paused && report.is_some_and(|it| it.revision == deployment.revision);
        let mut seen = seen.filter(|_| is_current).unwrap_or_default().0;
        if let [.., failure, retry] = &seen[..]
            && (&*failure.event, &*retry.event) == ("failed", "running")
            && failure.last_at_ms() > deployment.revision
            && clock::now_ms() - retry.at_ms < RETRY_MS_MIN
        {
            seen.pop();
        }
        seen.pop().or(deployment.changes.0.pop())
    }

    /// Returns the latest report of each job.
    pub(super) fn reports(&self) -> &BTreeMap<String, Report> {
        self.latest.get_or_init(|| {
            let mut latest = BTreeMap::<_, Report>::new();
            for key in self.reports.keys() {
                let job = key.strip_suffix(FOREGROUND_SUFFIX).unwrap_or(key);
                if !job.contains('/')
                    && let Ok(Some(report)) = self.reports.get::<Report>(key)
                    && latest
                        .get(job)
                        .is_none_or(|it| it.reported_at_ms < report.reported_at_ms)
                {
                    latest.insert(job.to_owned(), report);
                }
            }
            latest
        })
    }

    pub(super) fn summary(&self, job: &str) -> Arc<Summary> {
        let read = || {
            Arc::new(Summary {
                report: self.report(job),
                stop: self.stop(job),
            })
        };
        Arc::clone(
            lock(&self.summaries)
                .entry(job.to_owned())
                .or_insert_with(read),
        )
    }

    fn report(&self, job: &str) -> Option<Report> {
        let both = [job.to_owned(), foreground_key(job)]
            .map(|key| self.reports.get::<Report>(&key).ok().flatten());
        both.into_iter()
            .flatten()
            .max_by_key(|it| it.reported_at_ms)
    }

    /// Returns the deployed job that creates a table from a query.
    pub(super) fn creator_of(&self, table: &str) -> Option<&String> {
        let jobs = self.jobs.as_ref().ok()?;
        let creates = |it: Deployment| {
            it.mentions(table)
                && flow_sql::defining_queries(&it.script.text)
                    .iter()
                    .any(|it| it.table == table)
        };
        jobs.keys()
            .find(|name| jobs.get(name).ok().flatten().is_some_and(creates))
    }

    fn stop(&self, job: &str) -> Option<(&'static str, Event)> {
        let foreground = self.reports.get::<Report>(&foreground_key(job)).ok()?;
        let mut event = match (foreground, self.last_event(job)) {
            (Some(report), _) if report.is_active() => return None,
            (_, Some(event)) => event,
            (Some(report), None) if report.status.phase == Phase::Failed => Event {
                at_ms: report.reported_at_ms,
                error: report.status.error,
                ..Event::now("failed")
            },
            _ => return None,
        };
        let state = match event.event.as_str() {
            "failed" => "has failed",
            "interrupted" => "is interrupted",
            "paused" => "is paused",
            // Its worker has been killed, or cannot reach the brokers.
            "running" => {
                let report: Report = self.reports.get(job).ok()??;
                let is_lost = report.status.phase == Phase::Running && !report.is_active();
                event.at_ms = report.reported_at_ms;
                is_lost.then_some("has lost its worker")?
            }
            _ => return None,
        };
        Some((state, event))
    }

    /// Returns the result of `SHOW JOBS`.
    pub(super) async fn table(
        &self,
        client: &Arc<Client>,
        cluster: &ClusterConfig,
    ) -> flow_query::Result<RecordBatch> {
        let fields = [
            ("name", DataType::String),
            ("state", DataType::String),
            ("since", DataType::TimestampLtz(3)),
            ("worker", DataType::String),
            ("lag", DataType::BigInt),
            ("error", DataType::String),
            ("warnings", DataType::String),
        ];
        let jobs = match &self.jobs {
            Err(error) if !matches!(error, flow_state::Error::Denied(_)) => {
                return Err(flow_query::Error::unreadable(error));
            }
            jobs => jobs.as_ref().ok(),
        };
        let mut views = JobView::all(jobs, &self.reports);
        for view in &mut views {
            view.check_paused(jobs, client, cluster).await;
        }
        let rows = views.into_iter().map(|view| {
            let event = self
                .last_event(&view.name)
                .filter(|it| it.event == view.state);
            let warnings = Some(view.warnings().join("\n"));
            let (worker, error) = view.report.map(|it| (it.worker, it.status.error)).unzip();
            vec![
                view.name.into(),
                view.state.into(),
                event.map_or(Value::Null, |it| Value::millis(it.at_ms)),
                worker.into(),
                view.lag.map(u64::cast_signed).into(),
                error.flatten().into(),
                warnings.filter(|it| !it.is_empty()).into(),
            ]
        });
        flow_query::batch(
            &fields.map(|(name, it)| Field::new(name, it)),
            &Vec::from_iter(rows),
        )
    }
}
