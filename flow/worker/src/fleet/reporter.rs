//! Writes a worker's reports, and adds to the histories of its jobs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use flow_runtime::state::compacted::CompactedMap;
use flow_state::names::status_topic;
use flow_state::{Error, Result, clock, to_json};
use tokio::sync::mpsc;

use super::history::{Event, History};
use super::registry::{Registry, Report, StandbyReport, history_key};

/// After this time the topic is read anew, because compaction may have removed tombstones.
const COPY_AGE_MAX: Duration = Duration::from_secs(600);

/// The time in which the reports of one round are collected.
const LINGER: Duration = Duration::from_millis(10);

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
    has_warned: bool,
}

pub(super) async fn run(registry: Registry, mut queue: mpsc::Receiver<Update>) {
    let mut reporter = Reporter {
        registry,
        copy: None,
        unwritten: BTreeMap::new(),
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
        let mut reports = Vec::new();
        for update in updates {
            match update {
                Update::Job(job, report, event) => {
                    if let Some(event) = event {
                        self.unwritten.entry(job.clone()).or_default().push(event);
                    }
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

    async fn append(&mut self, job: &str, events: &History) -> Result<()> {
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

        let key = history_key(job);
        let mut history: History = topic.get(&key).ok().flatten().unwrap_or_default();
        self.copy = Some((topic, read_at));
        for event in &events.0 {
            // A write that timed out may have been stored.
            if !history.0.contains(event) {
                history.push(event.clone());
            }
        }
        self.registry.put(status_topic(), &key, &history).await
    }
}
