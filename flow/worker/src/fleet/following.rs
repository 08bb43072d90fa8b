//! Deploys a view again when an input has got other types, another key or a new topic, and once
//! if it had the rules of release 0.5.0.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_runtime::catalog::LiveCatalog;
use flow_runtime::catalog::records::Records;
use flow_runtime::change::{ChangeFlags, UpgradeStatus, has_replaced_input, keeps_appended_rows};
use flow_runtime::job::{BadRecord, Environment, Job, JobStatus, Phase};
use flow_runtime::runner::STACK_BYTES;
use flow_runtime::script::Trouble;
use flow_runtime::state::changelog;
use flow_state::names::jobs_topic;
use flow_state::{Error, Result, clock};
use thalweg_client::tables::{DEFINITION, Entries};
use thalweg_client::{Client, OffsetAt};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::dependents::{can_start_over, is_append_only};
use super::proposal::Proposal;
use super::registry::{Deployment, Registry};

/// How often a view without an error looks at the definitions of its inputs.
const INTERVAL: Duration = Duration::from_secs(2);
/// How often it samples the captured tables that have no stored definitions, if they have changed.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
/// After an error or a new definition, a view is checked again after this pause, which doubles.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// What the views of one worker share.
pub(super) struct Follower {
    client: Arc<Client>,
    catalog: Arc<LiveCatalog>,
    runtime: Handle,
    worker: String,
    /// The entries of all tables, and when they were read.
    entries: Mutex<(Entries, Option<Instant>)>,
    /// One view is checked at a time.
    turn: Mutex<()>,
}

/// Follows the inputs of one revision of a view, until it is dropped.
pub(super) struct Following {
    trouble: watch::Sender<Option<Trouble>>,
    obstacle: watch::Receiver<Option<String>>,
    has_new_inputs: bool,
    is_checking: watch::Receiver<bool>,
    _task: JoinSet<()>,
}

/// Whether a revision differs from the previous one only in its inputs.
fn has_new_inputs(deployment: &Deployment) -> bool {
    let (now, previous) = (&deployment.script, deployment.previous.as_ref());
    previous.is_some_and(|it| it.text == now.text && it.bundle.tables != now.bundle.tables)
}

impl Following {
    pub(super) fn note(
        &self,
        status: &JobStatus,
        upgrade: Option<&UpgradeStatus>,
        bad_record: Option<BadRecord>,
        has_altered_input: bool,
    ) {
        let set_aside = status.sources.iter().map(|it| it.dead_letters).sum();
        let now = match (
            upgrade.and_then(|it| it.error.as_ref()),
            &status.error,
            status.phase,
        ) {
            (Some(_), ..) | (None, Some(_), Phase::Running | Phase::Failed) => {
                Some(Trouble::Failure(bad_record))
            }
            (None, Some(_), _) => Some(Trouble::Outage),
            (None, None, _) if has_altered_input => Some(Trouble::AlteredInput),
            (None, None, _) => (set_aside > 0).then_some(Trouble::DeadLetters(set_aside)),
        };
        // Further dead letters wait for the next interval.
        self.trouble.send_if_modified(|it| {
            std::mem::replace(it, now) != *it && !matches!(it, Some(Trouble::DeadLetters(_)))
        });
    }

    /// Whether the version that runs was planned for other inputs.
    pub(super) fn is_outdated(&self, is_upgrading: bool) -> bool {
        self.obstacle.borrow().is_some() || (is_upgrading && self.has_new_inputs)
    }

    /// Whether dropping it would discard a check, which may be about to repair the view.
    pub(super) fn is_checking(&self) -> bool {
        *self.is_checking.borrow()
    }

    /// Says why the view cannot follow a change of its inputs.
    pub(super) fn obstacle(&self) -> Option<String> {
        self.obstacle.borrow().clone()
    }
}

impl Follower {
    pub(super) fn new(client: Arc<Client>, environment: &Environment, worker: &str) -> Arc<Self> {
        Arc::new(Self {
            client,
            catalog: LiveCatalog::new(environment.cluster.clone(), None),
            runtime: environment.runtime.clone(),
            worker: worker.to_owned(),
            entries: Mutex::default(),
            turn: Mutex::default(),
        })
    }

    pub(super) fn start(
        self: &Arc<Self>,
        job: &Job,
        deployment: &Deployment,
        inputs: &[String],
    ) -> Following {
        let ((trouble, troubles), (obstacles, obstacle)) =
            (watch::channel(None), watch::channel(None));
        let (checking, is_checking) = watch::channel(false);
        let view = View {
            checking,
            follower: Arc::clone(self),
            job: job.clone(),
            deployment: deployment.clone(),
            inputs: inputs.to_vec(),
            obstacles,
        };
        let mut task = JoinSet::new();
        task.spawn_on(Arc::new(view).follow(troubles), &self.runtime);
        Following {
            trouble,
            obstacle,
            has_new_inputs: has_new_inputs(deployment),
            is_checking,
            _task: task,
        }
    }

    /// Returns the id and the offsets of each topic, unless the brokers do not tell.
    async fn extents(&self, topics: &[String]) -> Option<Vec<(String, BTreeMap<i32, Range<i64>>)>> {
        let (records, mut extents) = (Records::new(Arc::clone(&self.client), 0), Vec::new());
        for topic in topics {
            let extent = records.extent(topic, OffsetAt::Earliest).await.ok()?;
            extents.push((extent.topic_id, extent.ranges));
        }
        Some(extents)
    }

    async fn definitions(&self, topics: &[String]) -> Vec<Option<String>> {
        let (entries, read_at) = &mut *self.entries.lock().await;
        if read_at.is_none_or(|at| at.elapsed() > INTERVAL) {
            if let Ok(current) = self.client.table_entries(None).await {
                *entries = current;
            }
            *read_at = Some(clock::now());
        }
        topics
            .iter()
            .map(|it| entries.get(it)?.get(DEFINITION).cloned())
            .collect()
    }
}

struct View {
    follower: Arc<Follower>,
    job: Job,
    deployment: Deployment,
    inputs: Vec<String>,
    obstacles: watch::Sender<Option<String>>,
    checking: watch::Sender<bool>,
}

impl View {
    async fn follow(self: Arc<Self>, mut troubles: watch::Receiver<Option<Trouble>>) {
        let (mut checked, mut pause, mut retry_at) = (None::<(_, _)>, PAUSE_MIN, None::<Instant>);
        // The tables of jobs name their format in 'value.format'.
        let is_captured = |topic: &String| {
            self.job
                .plan
                .sources
                .iter()
                .map(|it| &it.table.options)
                .any(|it| {
                    it.get("topic") == Some(topic)
                        && (it
                            .get("format")
                            .is_some_and(|it| it.starts_with("debezium-"))
                            || it.get("value.format") == Some("connect-json"))
                })
        };
        // A definition can be stored before the records that have its key.
        let mut awaits_records = false;
        // The records of the inputs when a sample last showed that the view fits them.
        let mut sampled = None;
        loop {
            let wait = retry_at.map_or(INTERVAL, |at| {
                at.saturating_duration_since(clock::now()).min(INTERVAL)
            });
            let _ = timeout(wait, troubles.changed()).await;
            let definitions = self.follower.definitions(&self.inputs).await;
            let trouble = troubles.borrow_and_update().clone();
            let lacks_definition = self
                .inputs
                .iter()
                .zip(&definitions)
                .any(|it| is_captured(it.0) && it.1.is_none());
            let now = Some((definitions, trouble.clone()));
            if now != checked {
                awaits_records = checked.is_some() && self.inputs.iter().any(is_captured);
                (checked, pause, sampled) = (now, PAUSE_MIN, None);
            } else if retry_at.is_none_or(|at| at > clock::now()) {
                continue;
            }
            let extents = match lacks_definition {
                true => self.follower.extents(&self.inputs).await,
                false => None,
            };
            if extents.is_some() && extents == sampled {
                retry_at = Some(clock::now() + SAMPLE_INTERVAL);
                continue;
            }

            let is_running = matches!(trouble, None | Some(Trouble::DeadLetters(_)));
            self.checking.send_replace(true);
            let result = self.check(trouble).await;
            self.checking.send_replace(false);
            let is_settled = result.is_ok() && is_running && !(awaits_records && pause < PAUSE_MAX);
            sampled = extents.filter(|_| is_settled);
            match result {
                Ok(()) => drop(self.obstacles.send_replace(None)),
                Err(Error::Failed(cause) | Error::Denied(cause)) => {
                    let cause = flow_state::quoting::without_values(&cause);
                    let change =
                        match *self.job.definitions() == self.deployment.script.bundle.tables {
                            true => "an input has",
                            false => "the rules have",
                        };
                    let text = format!(
                        "{change} changed, and the job keeps its rows because it cannot follow: {cause}"
                    );
                    if self.obstacles.send_replace(Some(text.clone())).as_ref() != Some(&text) {
                        tracing::warn!("job '{}': {text}", self.job.name);
                    }
                }
                Err(_) => {}
            }
            let next = (!is_settled)
                .then_some(pause)
                .or(lacks_definition.then_some(SAMPLE_INTERVAL));
            retry_at = next.map(|it| clock::now() + it);
            pause = (pause * 2).min(PAUSE_MAX);
            sleep(PAUSE_MIN).await;
        }
    }

    /// Planning blocks, and needs a large stack.
    async fn check(self: &Arc<Self>, trouble: Option<Trouble>) -> Result<()> {
        let _turn = self.follower.turn.lock().await;
        let (view, (sender, result)) = (Arc::clone(self), oneshot::channel());
        let run = move || {
            drop(
                sender.send(
                    view.follower
                        .runtime
                        .block_on(view.redeploy(trouble.as_ref())),
                ),
            )
        };
        let thread = std::thread::Builder::new()
            .name("following".to_owned())
            .stack_size(STACK_BYTES);
        thread
            .spawn(run)
            .map_err(|cause| Error::Interrupted(cause.to_string()))?;
        result.await.unwrap_or(Err(Error::Stopped))
    }

    /// Deploys the view for its current inputs, if it needs that. A failure says why it cannot be.
    async fn redeploy(&self, trouble: Option<&Trouble>) -> Result<()> {
        let (
            Follower {
                client, catalog, ..
            },
            deployed,
        ) = (&*self.follower, &self.deployment);
        let (name, cluster) = (&self.job.name, &catalog.cluster);
        let unknown = |error: Error| Error::Interrupted(error.to_string());
        // In this order, a new topic is never taken with the definition of the old one.
        let stored = changelog::read_manifest(client, name)
            .await
            .map_err(unknown)?;
        let is_replaced = has_replaced_input(client, name).await.map_err(unknown)?;
        let changed = deployed
            .script
            .with_current_inputs(&self.job, catalog, trouble)
            .map_err(unknown)?;
        let will_start_over = deployed.must_start_over()
            && stored
                .as_ref()
                .is_none_or(|it| !it.has_applied(deployed.change.id));
        // The rows from before a migration may not fit its types, as dates do not fit timestamps.
        let cannot_replay = matches!(trouble, Some(Trouble::Failure(Some(it))) if it.is_in_replay)
            && changed.is_none()
            && has_new_inputs(deployed)
            && can_start_over(&deployed.script, &self.job);
        if changed.is_none() && !cannot_replay && (!is_replaced || will_start_over) {
            return Ok(());
        }

        let script = changed.unwrap_or_else(|| deployed.script.clone());
        let mut job = script.plan_again(name)?;
        job.change = ChangeFlags {
            allow_drop: true,
            ..ChangeFlags::default()
        };
        let mut registry = Registry::new(Arc::clone(client));
        registry.author = Some(self.follower.worker.clone());
        // Consent to an inexact result was given for the input of that time.
        job.takeover.allow_inexact = false;
        let may_start_over = can_start_over(&script, &job);
        let mut proposal = Proposal::new(&registry, cluster, script, &job, false).await?;
        if may_start_over
            && (is_replaced
                || cannot_replay
                || will_start_over
                || (is_append_only(&job) && !keeps_appended_rows(&self.job.plan, &job.plan))
                || proposal.plan.needs_new_table)
        {
            proposal.start_over(&registry, cluster).await?;
        } else if is_replaced {
            return Err("its table is append-only, and its consumers would get each row twice; --reset computes it again".to_owned().into());
        }

        // A command may have changed the job meanwhile.
        let current: Option<Deployment> = registry.read(jobs_topic()).await?.get(name)?;
        if !self.obstacles.is_closed()
            && current.is_some_and(|it| it.revision == deployed.revision && !it.is_paused)
        {
            proposal.apply(&mut registry, cluster).await?;
            tracing::info!("job '{name}' follows a change of its inputs");
        }
        Ok(())
    }
}
