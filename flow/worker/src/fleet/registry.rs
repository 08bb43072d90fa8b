//! The two compacted topics through which commands and workers communicate. Both are keyed by job
//! name. [Requests](super::requests) pass through them too.
//!
//! Other keys of the status topic have a `/`, which no name has.
//! The broker's HTTP API (`crates/api/src/jobs`) reads and writes these records too.

use std::sync::Arc;
use std::time::Duration;

use flow_runtime::catalog::stored::Caveats;
use flow_runtime::catalog::upkeep;
use flow_runtime::change::{ChangeFlags, UpgradeStatus};
use flow_runtime::job::{JobStatus, LogLine, Phase};
use flow_runtime::script::Script;
use flow_runtime::state::changelog;
use flow_runtime::state::compacted::{self, CompactedMap};
use flow_runtime::state::manifest::Manifest;
use flow_state::names::{jobs_topic, status_topic};
use flow_state::{Error, Result, clock, to_json};
use serde::{Deserialize, Serialize};
use thalweg_client::{Batch, Client, Producer, TopicPartition};
use thalweg_model::compression::Compression;

use super::assignor::Role;
use super::history::{Event, History};

/// How often a worker reports a job whose figures change, but not its phase.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The worker of a job is considered gone when its last report is this old.
const REPORT_AGE_MS_MAX: i64 = 15_000;
/// How long a command waits for a worker to stop or start a job.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// A worker that starts a revision reports it within about this time after its deployment.
const FIRST_REPORT_MS: u64 = 2000;
/// Also the largest script.
const SEGMENT_BYTES: usize = 8 << 20;
/// Scripts can hold passwords, so one that is deleted or replaced is compacted away after an hour.
const SCRIPT_LAG: (&str, &str) = ("max.compaction.lag.ms", "3600000");

/// Compressed reports take hours to fill a segment, and each command reads all that are not compacted.
const REPORT_LAG: (&str, &str) = ("max.compaction.lag.ms", "600000");

/// Follows a job's name in the key of the [`Report`]s of `run`.
pub(crate) const FOREGROUND_SUFFIX: &str = "/run";

pub(crate) fn foreground_key(job: &str) -> String {
    format!("{job}{FOREGROUND_SUFFIX}")
}

/// The key of the [`History`] that workers keep.
pub(crate) fn history_key(job: &str) -> String {
    format!("{job}/history")
}

/// The key of a [`StandbyReport`].
pub(crate) fn standby_key(job: &str, role: Role) -> String {
    format!("{job}/{}", role.name())
}

/// The host and the id of this process.
pub(crate) fn process_name() -> String {
    let host = std::env::var("HOSTNAME").or_else(|_| std::fs::read_to_string("/etc/hostname"));
    let host = host.as_deref().unwrap_or("worker").trim();
    format!("{host}-{}", std::process::id())
}

/// A job that workers should run.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Deployment {
    pub(crate) script: Script,
    /// The time of the last deploy or resume. A worker restarts the job when it changes.
    pub(crate) revision: i64,
    pub(crate) is_paused: bool,
    /// What commands have done to it.
    #[serde(default)]
    pub(crate) changes: History,
    /// The flags of the last deploy.
    #[serde(default)]
    pub(crate) change: ChangeFlags,
    /// Whether the worker resets the job when it applies those flags.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) starts_over: bool,
    /// The script that runs until `script` has taken over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) previous: Option<Script>,
    /// What was planned when it was deployed. Only the console reads this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) plan: Option<DeployedPlan>,
    /// See [`Self::earlier_text`]. The records of release 0.6.0 and earlier lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_digest: Option<String>,
}

/// The lines of `deploy --dry-run` and of `explain`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DeployedPlan {
    pub(crate) steps: Vec<String>,
    pub(crate) operators: Vec<String>,
}

impl Deployment {
    /// Returns the digest of the script's text.
    pub(crate) fn text_digest(&self) -> String {
        format!("{:x}", flow_plan::digest(&self.script.text))
    }

    /// Returns the digest of the text with which release 0.6.0 or earlier has deployed the job, or else an
    /// empty one. That script needs no `--allow-directory`.
    pub(crate) fn earlier_text(&self) -> String {
        self.earlier_digest
            .clone()
            .unwrap_or_else(|| self.text_digest())
    }

    /// Whether the job may use a table or topic of this name, as far as its text tells.
    pub(crate) fn mentions(&self, name: &str) -> bool {
        let mut texts = self
            .script
            .bundle
            .tables
            .values()
            .chain([&self.script.text]);
        texts.any(|text| text.contains(name) || text.contains("topic-pattern"))
    }

    /// Whether the worker resets the job. A change that was withdrawn has no flags left.
    pub(crate) fn must_start_over(&self) -> bool {
        self.starts_over && self.change != ChangeFlags::default()
    }

    /// Returns the previous script if the `stored` state is still its own.
    pub(crate) fn pending_predecessor(&self, stored: Option<&Manifest>) -> Option<&Script> {
        self.previous
            .as_ref()
            .filter(|_| stored.is_some_and(|it| !it.has_applied(self.change.id)))
    }
}

/// What a worker last said about a job.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) worker: String,
    pub(crate) revision: i64,
    pub(crate) reported_at_ms: i64,
    /// The latest lines that its operators printed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) log: Vec<LogLine>,
    /// What a connector leaves in the other system when it is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leftover: Option<String>,
    /// The change that is being prepared. The status is that of the previous version meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) upgrade: Option<UpgradeStatus>,
    /// What needs a person although the job runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
    /// The topics that it reads or writes, which `topic delete` checks. A final `*` marks a prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) topics: Vec<String>,
    /// Those of the topics that it reads. The reports of releases before 0.6.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) inputs: Option<Vec<String>>,
    /// What the readers of its tables are told while it runs.
    #[serde(default, skip_serializing_if = "Caveats::is_empty")]
    pub(crate) caveats: Caveats,
    #[serde(flatten)]
    pub(crate) status: JobStatus,
}

impl Report {
    /// Rounds the shares of time, whose digits would be most of an idle job's compressed report.
    pub(super) fn rounded(mut self) -> Self {
        let of_operators = self
            .status
            .operators
            .iter_mut()
            .flat_map(|it| [&mut it.busy, &mut it.back_pressure]);
        for share in of_operators.chain([&mut self.status.back_pressure]) {
            *share = (*share * 1e3).round() / 1e3;
        }
        self
    }

    /// Returns all that it says, apart from its time.
    pub(super) fn contents(self) -> Vec<u8> {
        to_json(&Self {
            reported_at_ms: 0,
            ..self
        })
    }

    /// Whether the job is known to write a topic.
    #[cfg(feature = "query")]
    pub(crate) fn writes(&self, topic: &str) -> bool {
        let matches = |name: &String| {
            name == topic
                || name
                    .strip_suffix('*')
                    .is_some_and(|it| topic.starts_with(it))
        };
        self.inputs
            .as_ref()
            .is_some_and(|it| !it.iter().any(matches))
            && self.topics.iter().any(matches)
    }

    /// Whether a worker is running the job.
    pub(crate) fn is_active(&self) -> bool {
        self.claims_to_run() && self.is_recent()
    }

    pub(super) fn claims_to_run(&self) -> bool {
        matches!(
            self.status.phase,
            Phase::Starting | Phase::Restoring | Phase::Running
        )
    }

    /// Whether a worker still reports the job.
    pub(crate) fn is_recent(&self) -> bool {
        clock::now_ms() - self.reported_at_ms < REPORT_AGE_MS_MAX
    }
}

/// A snapshot of a copy of a job's state.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct StandbyStatus {
    /// The committed offsets of the changelog that it lacks, if that is known.
    pub(crate) lag: Option<u64>,
    pub(crate) state_bytes: u64,
    /// Why it does not advance.
    pub(crate) error: Option<String>,
}

/// What a worker last said about its copy of a job's state.
#[derive(Serialize, Deserialize)]
pub(crate) struct StandbyReport {
    pub(crate) worker: String,
    pub(crate) role: Role,
    pub(crate) revision: i64,
    pub(crate) reported_at_ms: i64,
    #[serde(flatten)]
    pub(crate) status: StandbyStatus,
}

impl StandbyReport {
    /// Whether its worker is following this revision of the job.
    pub(crate) fn follows(&self, revision: i64) -> bool {
        self.revision == revision && clock::now_ms() - self.reported_at_ms < REPORT_AGE_MS_MAX
    }
}

/// Reads and writes the topics of deployments and reports.
pub(crate) struct Registry {
    pub(crate) client: Arc<Client>,
    /// The principal that the histories of jobs name for its changes.
    pub(crate) author: Option<String>,
    producer: Option<Producer>,
}

impl Registry {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        Self {
            author: client.user_name().map(|name| format!("User:{name}")),
            client,
            producer: None,
        }
    }

    pub(super) async fn create_topic(&self, topic: &str) -> Result<()> {
        let created = compacted::ensure_topic(&self.client, topic, 1, SEGMENT_BYTES);
        created.await.map(drop)
    }

    pub(crate) async fn create_topics(&self) -> Result<()> {
        for topic in [jobs_topic(), status_topic()] {
            self.create_topic(topic).await?;
        }
        // Workers and commands do not need the right to read the configuration.
        let Ok(configs) = self.client.topic_configs(jobs_topic()).await else {
            return Ok(());
        };
        compacted::check_policy(jobs_topic(), &configs)?;
        let (key, lag_ms) = SCRIPT_LAG;
        if configs.get(key) == Some(&i64::MAX.to_string())
            && let Err(cause) = self
                .client
                .set_topic_config(jobs_topic(), key, lag_ms)
                .await
        {
            tracing::info!(
                "topic '{}' keeps deleted scripts until it gets {key}={lag_ms}: {cause}",
                jobs_topic()
            );
        }
        Ok(())
    }

    /// Has the reports compacted sooner, if the worker may ask for that.
    pub(super) async fn limit_reports(&self) -> Result<()> {
        let ((key, lag_ms), client) = (REPORT_LAG, &self.client);
        if flow_kafka::client::is_authorized(
            client,
            thalweg_model::acl::Operation::AlterConfigs,
            status_topic(),
        )
        .await?
            && client.topic_configs(status_topic()).await?.get(key) == Some(&i64::MAX.to_string())
        {
            client.set_topic_config(status_topic(), key, lag_ms).await?;
        }
        Ok(())
    }

    pub(crate) async fn read(&self, topic: &str) -> Result<CompactedMap> {
        CompactedMap::read(&self.client, TopicPartition::new(topic, 0)).await
    }

    /// Reads the topic of jobs, unless the user may only watch them.
    pub(crate) async fn jobs_if_allowed(&self) -> Result<Option<CompactedMap>> {
        match self.read(jobs_topic()).await {
            Err(Error::Denied(_)) => Ok(None),
            read => read.map(Some),
        }
    }

    pub(crate) async fn put(
        &mut self,
        topic: &str,
        job: &str,
        value: &impl Serialize,
    ) -> Result<()> {
        self.write(topic, job, Some(&to_json(value))).await
    }

    /// Stores a deployment, and adds an event to its changes.
    pub(crate) async fn change(
        &mut self,
        name: &str,
        mut deployment: Deployment,
        event: &str,
    ) -> Result<()> {
        deployment.changes.push(Event {
            by: self.author.clone(),
            ..Event::now(event)
        });
        self.put(jobs_topic(), name, &deployment).await
    }

    /// Deploys the previous script again, unless the `deployed` one has taken over. Returns whether it has done so.
    pub(crate) async fn withdraw(&mut self, name: &str, deployed: Deployment) -> Result<bool> {
        let client = Arc::clone(&self.client);
        let pending = async || {
            let stored = changelog::read_manifest(&client, name).await?;
            Ok::<_, Error>(deployed.pending_predecessor(stored.as_ref()).cloned())
        };
        if pending().await?.is_none() {
            return Ok(false);
        }
        // Only a job that has stopped cannot switch meanwhile.
        self.stop(name, deployed.clone()).await?;
        let resumed = Deployment {
            revision: clock::now_ms(),
            ..deployed.clone()
        };
        let Some(script) = pending().await? else {
            return self.put(jobs_topic(), name, &resumed).await.map(|()| false);
        };
        let previous = Deployment {
            script,
            previous: None,
            plan: None,
            change: ChangeFlags::default(),
            starts_over: false,
            ..resumed
        };
        self.change(name, previous, "cancelled")
            .await
            .map(|()| true)
    }

    /// Pauses a job and waits until no worker reports that it runs.
    pub(crate) async fn stop(&mut self, name: &str, deployment: Deployment) -> Result<()> {
        let (revision, was_running) = (deployment.revision, !deployment.is_paused);
        if was_running {
            let paused = Deployment {
                is_paused: true,
                ..deployment
            };
            self.change(name, paused, "paused").await?;
        }
        let started = clock::now();
        let mut reports = self.read(status_topic()).await?;
        loop {
            let report: Option<Report> = reports.get(name)?;
            // The end of an earlier revision says nothing about a task that has just started.
            let may_be_starting = was_running
                && report.as_ref().is_none_or(|it| it.revision != revision)
                && clock::now_ms().abs_diff(revision) < FIRST_REPORT_MS;
            match report.filter(Report::is_active) {
                None if !may_be_starting => return Ok(()),
                Some(report) if started.elapsed() > STOP_TIMEOUT => {
                    return Err(format!("job '{name}' is marked as paused, but worker '{}' has not stopped it within {STOP_TIMEOUT:?}", report.worker).into());
                }
                Some(_) | None => {}
            }
            tokio::time::timeout(REPORT_INTERVAL / 4, reports.advance())
                .await
                .ok()
                .transpose()?;
        }
    }

    /// Stops and removes a job if it is deployed, and deletes its state unless that is kept.
    pub(crate) async fn delete(&mut self, name: &str, keep_state: bool) -> Result<()> {
        let jobs = self.read(jobs_topic()).await?;
        // No worker runs a record that cannot be decoded.
        if let Ok(Some(deployment)) = jobs.get::<Deployment>(name) {
            self.stop(name, deployment).await?;
        }
        if jobs.keys().any(|key| key == name) {
            self.remove(name).await?;
        }
        if !keep_state {
            changelog::delete(&self.client, name).await?;
            upkeep::retire(&self.client, name).await?;
        }
        Ok(())
    }

    pub(crate) async fn remove(&mut self, job: &str) -> Result<()> {
        self.write(jobs_topic(), job, None).await?;
        let [standby, target] = Role::ALL.map(|role| standby_key(job, role));
        for key in [
            job,
            &history_key(job),
            &foreground_key(job),
            &standby,
            &target,
        ] {
            self.write(status_topic(), key, None).await?;
        }
        Ok(())
    }

    pub(crate) async fn write(
        &mut self,
        topic: &str,
        job: &str,
        value: Option<&[u8]>,
    ) -> Result<()> {
        self.send(compacted::batches(
            &TopicPartition::new(topic, 0),
            [(job.as_bytes(), value)],
            Compression::None,
        ))
        .await
    }

    /// Writes or withdraws several reports in compressed batches.
    pub(super) async fn report(&mut self, reports: &[(String, Option<Vec<u8>>)]) -> Result<()> {
        let entries = reports
            .iter()
            .map(|(key, value)| (key.as_bytes(), value.as_deref()));
        let batches = compacted::batches(
            &TopicPartition::new(status_topic(), 0),
            entries,
            Compression::Gzip,
        );
        self.send(batches).await
    }

    async fn send(&mut self, batches: Vec<(TopicPartition, Batch)>) -> Result<()> {
        // A producer that fails is not put back.
        let mut producer = match self.producer.take() {
            Some(producer) => producer,
            None => Producer::idempotent(Arc::clone(&self.client)).await?,
        };
        producer.send(batches).await?;
        self.producer = Some(producer);
        Ok(())
    }
}
