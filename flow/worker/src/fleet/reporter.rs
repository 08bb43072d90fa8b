//! Writes a worker's reports, and adds to the histories of its jobs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use flow_runtime::state::compacted::CompactedMap;
use flow_state::names::status_topic;
use flow_state::{Error, Result, clock, to_json};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::history::{Event, History};
use super::registry::{Registry, Report, StandbyReport, history_key};

/// After this time the topic is read anew, because compaction may have removed tombstones.
const COPY_AGE_MAX: Duration = Duration::from_secs(600);

/// The time in which the reports of one round are collected.
const LINGER: Duration = Duration::from_millis(10);

/// How long a job warns that it has lost a worker.
const LOSS_WARNING_MS: i64 = 600_000;

/// A report that waits to be written.
pub(super) enum Update {
    /// A job's name, its report, and the event if that shows a change.
    Job(String, Box<Report>, Option<Event>),
    /// A key, and its report unless that is withdrawn.
    Standby(String, Option<StandbyReport>),
}

/// The state of the task that writes a worker's reports.
struct Reporter {
    registry: Registry,
    /// The status topic, and when it was read from its start.
    copy: Option<(CompactedMap, Instant)>,
    /// Events that wait for the end of an outage.
    unwritten: BTreeMap<String, History>,
    /// For each job that runs here, the last report of a worker that vanished with it.
    lost: BTreeMap<String, Option<Report>>,
    has_warned: bool,
}

pub(super) async fn run(registry: Registry, mut queue: mpsc::Receiver<Update>) {
    let mut reporter = Reporter {
        registry,
        copy: None,
        unwritten: BTreeMap::new(),
        lost: BTreeMap::new(),
        has_warned: false,
    };
    while let Some(first) = queue.recv().await {
        tokio::time::sleep(LINGER).await;
        let others = std::iter::from_fn(|| queue.try_recv().ok());
        let updates = std::iter::once(first).chain(others).collect();
        reporter.write(updates).await;
    }
}

impl Reporter {
    async fn write(&mut self, updates: Vec<Update>) {
        let (mut reports, mut ended) = (Vec::new(), BTreeMap::new());
        for update in updates {
            match update {
                Update::Job(job, mut report, event) => {
                    self.add_lost_worker(&job, &mut report).await;
                    if let Some(event) = event {
                        self.unwritten.entry(job.clone()).or_default().push(event);
                    }
                    ended.insert(job.clone(), !report.claims_to_run());
                    reports.push((job, Some(to_json(&report))));
                }
                Update::Standby(key, report) => reports.push((key, report.as_ref().map(to_json))),
            }
        }
        // `delete` waits for the last report, so nothing may be written after that.
        self.write_histories().await;
        if let Err(error) = self.registry.report(&reports).await {
            tracing::warn!(
                "cannot report the status of job '{}': {error}",
                reports[0].0
            );
        } else {
            self.lost.retain(|job, _| ended.get(job) != Some(&true));
        }
    }

    /// A worker that is killed cannot report that. Its successor finds a report that says the job
    /// runs, and counts a restart, so that a loop of crashes does not look like a healthy job.
    async fn add_lost_worker(&mut self, job: &str, report: &mut Report) {
        if !report.claims_to_run() {
            // This marks the job as known until that report has been written.
            self.lost.insert(job.to_owned(), None);
            return;
        }
        if !self.lost.contains_key(job) {
            let last = self.stored::<Report>(job).await.ok().flatten();
            self.lost
                .insert(job.to_owned(), last.filter(Report::claims_to_run));
        }
        let lost = self.lost[job].as_ref();
        if let Some(lost) = lost.filter(|it| it.revision == report.revision) {
            report.status.restarts += lost.status.restarts + 1;
            if report.reported_at_ms - lost.reported_at_ms < LOSS_WARNING_MS {
                report.warnings.push(format!(
                    "worker '{}' was lost while it ran this job; if it was killed for its memory, lower --memory or raise its limit",
                    lost.worker
                ));
            }
        }
    }

    async fn write_histories(&mut self) {
        while let Some((job, events)) = self.unwritten.pop_first() {
            match self.append(&job, &events).await {
                Err(Error::Interrupted(_)) => {
                    self.unwritten.insert(job, events);
                    return;
                }
                Err(error) if !std::mem::replace(&mut self.has_warned, true) => tracing::warn!(
                    "the history of jobs needs READ and WRITE on topic '{}': {error}",
                    status_topic()
                ),
                Ok(()) | Err(_) => {}
            }
        }
    }

    /// Returns the latest value of a key in the status topic.
    async fn stored<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>> {
        let copy = self.copy.take();
        let (mut topic, read_at) = match copy.filter(|(_, at)| at.elapsed() < COPY_AGE_MAX) {
            Some(copy) => copy,
            None => (self.registry.read(status_topic()).await?, clock::now()),
        };
        let bounds = self.registry.client.bounds(status_topic(), &[0]).await?;
        let end = bounds.get(&0).map_or(0, |it| it.end);
        let catching_up = async {
            while topic.next_offset() < end {
                topic.advance().await?;
            }
            Ok::<_, Error>(())
        };
        let stalled = |_| Error::Interrupted(format!("topic '{}' cannot be read", status_topic()));
        let caught_up = tokio::time::timeout(self.registry.client.timeout(), catching_up);
        caught_up.await.map_err(stalled)??;

        let value = topic.get(key).ok().flatten();
        self.copy = Some((topic, read_at));
        Ok(value)
    }

    async fn append(&mut self, job: &str, events: &History) -> Result<()> {
        let key = history_key(job);
        let mut history: History = self.stored(&key).await?.unwrap_or_default();
        for event in &events.0 {
            // A write that timed out may have been stored.
            if !history.0.contains(event) {
                history.push(event.clone());
            }
        }
        self.registry.put(status_topic(), &key, &history).await
    }
}
