//! `submit --flink`. A job that has run here continues where it stops. Any other script is sent as
//! it is, so it may use what only Flink supports.

use std::sync::Arc;

use clap::Args;
use flow_connect::tables::{location, sink_ids};
use flow_connector_api::Secrets;
use flow_kafka::table::{cluster_config, is_kafka};
use flow_plan::Position;
use flow_runtime::continuation::Continuation;
use flow_runtime::handover::Doubts;
use flow_runtime::handover::cut::Cut;
use flow_runtime::handover::fresh_start::{Effect, group_of_unseen_job};
use flow_runtime::handover::stored::{self, FlinkJobs};
use flow_runtime::job::{Job, check_name};
use flow_runtime::script::{Purpose, Script};
use flow_runtime::state::changelog::{self, Changelog};
use flow_runtime::state::groups::ForeignGroups;
use flow_state::cluster::{Cluster, ClusterConfig};
use flow_state::epoch::Epoch;
use flow_state::names::{jobs_topic, status_topic, topic_name};
use flow_state::secrets;
use flow_state::{Error, LocalStore, MemoryBudget, Result};
use serde_json::{Value, json};

use super::arguments::{Connection, ScriptFile};
use super::{deploy, print};
use crate::fleet::registry::{Deployment, Registry, Report, foreground_key};
use crate::flink_gateway::Session;

/// Unless the script sets one. Flink's exactly-once output appears at each checkpoint.
const CHECKPOINT_INTERVAL: &str = "10 s";
const AS_WRITTEN: &str = "--as-written sends the script without continuing a job";

/// The arguments of `submit`.
#[derive(Args)]
pub(super) struct SubmitOptions {
    #[command(flatten)]
    script: ScriptFile,
    /// Flink's SQL Gateway, such as http://flink:8083.
    #[arg(long, value_name = "URL")]
    flink: String,
    /// Go on with a warning where results may be repeated, missing or different.
    #[arg(long)]
    allow_inexact: bool,
    /// Send the script unchanged, and leave the worker's job of that name alone.
    #[arg(long, conflicts_with = "allow_inexact")]
    as_written: bool,
}

pub(super) async fn submit(options: &SubmitOptions, connection: &Connection) -> Result<()> {
    let script = Script::read(&options.script.file)?;
    if script.is_dataflow() {
        return Err(format!("{}: Flink runs SQL scripts, not dataflows", script.file).into());
    } else if script.plan_connector(None)?.is_some() {
        return Err(format!("{}: Flink runs SQL scripts, not connectors", script.file).into());
    }

    let setting = flow_sql::outline(&script.text).pipeline_name;
    let name = script.job_name(options.script.name.as_deref(), setting.as_deref());
    if options.as_written || check_name(&name).is_err() {
        return send_as_written(options, &script, &name);
    }

    // Planning also finds the types of the script's functions. It fails if only Flink can run it.
    let planned = options.script.plan(connection, Purpose::RUN).ok();
    let (resolved, job) = planned.unzip();
    let mut script = resolved.unwrap_or(script);
    let Some(home) = find_home(&script, job.as_ref(), &name, connection).await? else {
        tracing::info!("found no state of job '{name}', so Flink starts it as the script says");
        return send_as_written(options, &script, &name);
    };

    let registry = Registry::new(Arc::clone(&home.client));
    let deployed: Option<Deployment> = registry.read(jobs_topic()).await?.get(&name)?;
    if let Some(deployed) = &deployed {
        script.zone.clone_from(&deployed.script.zone);
        script.bundle.clone_from(&deployed.script.bundle);
    }
    let job = script.plan(Some(&name));
    if may_start_afresh(
        &script,
        job.as_ref().ok(),
        &name,
        &registry,
        deployed.as_ref(),
    )
    .await?
    {
        tracing::info!(
            "the script differs from that of job '{name}', so Flink starts it as it says"
        );
        return send_as_written(options, &script, &name);
    }

    let job = job.map_err(|error| format!("{error}\n{AS_WRITTEN}"))?;
    let mut handover = Handover {
        options,
        defaults: connection.config_for(&job)?,
        job: job.in_cluster(&home.config),
        script,
        registry,
    };

    handover.validate().await?;
    if deployed.is_some() {
        deploy::pause(&mut handover.registry, &name).await?;
    }
    let started = handover.start().await;
    started.map_err(|error| format!("{error}\njob '{name}' stays stopped on the worker").into())
}

/// Whether the script was changed so that it needs nothing of the job's state.
async fn may_start_afresh(
    script: &Script,
    job: Option<&Job>,
    name: &str,
    registry: &Registry,
    deployed: Option<&Deployment>,
) -> Result<bool> {
    let Some(stored) = changelog::read_manifest(&registry.client, name).await? else {
        return Ok(false);
    };
    let fits = |job: &Job| {
        job.plan
            .sinks
            .iter()
            .all(|it| stored.writes(&location(&it.table)))
            && job.manifest().continue_from(Some(&stored), name).is_ok()
    };
    if job.is_some_and(fits) {
        return Ok(false);
    }

    let declared = flow_sql::outline(&script.text).tables;
    let effect = Effect::of(job.map(|job| &*job.plan), &declared, &stored);
    let may_start = match effect {
        Effect::Separate => true,
        Effect::Resumes | Effect::Recomputes => {
            deployed.is_none_or(|it| it.is_paused)
                && foreground_run(registry, name).await?.is_none()
        }
        Effect::Harmful => false,
    };
    if may_start && effect == Effect::Resumes {
        tracing::warn!(
            "Flink starts at the offsets of the script's groups; results are repeated or missing \
             unless job '{name}' used those groups alone and stopped cleanly"
        );
    }
    Ok(may_start)
}

/// The report of the process that has the job under `run`.
async fn foreground_run(registry: &Registry, name: &str) -> Result<Option<Report>> {
    let reports = registry.read(status_topic()).await?;
    Ok(reports
        .get(&foreground_key(name))?
        .filter(Report::is_active))
}

/// The cluster that has the job's state: where `run` keeps it, or where `deploy` does.
async fn find_home(
    script: &Script,
    job: Option<&Job>,
    name: &str,
    connection: &Connection,
) -> Result<Option<Cluster>> {
    let defaults = job.map_or_else(|| connection.config(), |job| connection.config_for(job))?;
    let mut candidates = Vec::from_iter(job.and_then(|job| job.home(&defaults)));
    if connection.names_cluster() {
        candidates.push(connection.config_or_default()?);
    }
    let reads_topics = job.is_some_and(|job| job.plan.sources.iter().any(|it| is_kafka(&it.table)));
    let required = if reads_topics && connection.names_cluster() {
        candidates.len()
    } else {
        0
    };
    for config in flow_sql::outline(&script.text)
        .tables
        .iter()
        .flat_map(cluster_config)
    {
        if !candidates.iter().any(|it| it.overlaps(&config)) {
            candidates.push(config.with_defaults(&defaults));
        }
    }

    let topic = topic_name(name);
    let unknown = |error| format!("cannot look for the state of job '{name}': {error}");
    let mut has_reached_all = true;
    for (index, config) in candidates.iter().enumerate() {
        match config.connect().await {
            Ok(cluster) => match cluster.client.find_topic(&topic).await {
                Ok(Some(_)) => return Ok(Some(cluster)),
                Err(error) if index < required.max(1) => return Err(error.into()),
                // A job needs no right on that topic in the other clusters of its tables.
                Ok(None) | Err(_) => {}
            },
            Err(error) if index < required => {
                return Err(format!("{}\n{AS_WRITTEN}", unknown(error)).into());
            }
            // The addresses in a script may be reachable from Flink alone.
            Err(error) => {
                tracing::warn!("{}", unknown(error));
                has_reached_all = false;
            }
        }
    }

    // This is where `deploy` goes without -b. There need not be a broker.
    if !connection.names_cluster()
        && let Ok(cluster) = connection.config_or_default()?.connect().await
        && let Ok(Some(_)) = cluster.client.find_topic(&topic).await
    {
        return Ok(Some(cluster));
    }

    if let Some(job) = job.filter(|_| has_reached_all) {
        match group_of_unseen_job(&job.clone().in_cluster(&defaults), &defaults).await {
            Ok(None) => {}
            Ok(Some(group)) => return Err(format!(
                "a job of the worker has committed to group '{group}', but no state of '{name}' was \
                 found, so Flink may repeat or lose results; add that job's -b and --name\n{AS_WRITTEN}"
            ).into()),
            Err(error) => tracing::warn!("{}", unknown(error)),
        }
    }
    Ok(None)
}

fn send_as_written(options: &SubmitOptions, script: &Script, name: &str) -> Result<()> {
    let statements =
        flow_sql::split(&script.text).map_err(|error| format!("{}:{error}", script.file))?;
    let stem = options
        .script
        .file
        .file_stem()
        .unwrap_or_default()
        .to_string_lossy();
    let properties = properties(options.script.name.as_deref().unwrap_or(&stem), script);

    let session = Session::open(&options.flink, &properties)?;
    execute(&session, script, name, &statements)?
        .map(drop)
        .ok_or_else(|| no_job(script))
}

fn properties(name: &str, script: &Script) -> Value {
    json!({ "pipeline.name": name, "table.local-time-zone": script.zone })
}

fn no_job(script: &Script) -> Error {
    format!(
        "{}: the script started no job; it needs an INSERT statement",
        script.file
    )
    .into()
}

/// Returns the id of the last job that the statements have started.
fn execute(
    session: &Session,
    script: &Script,
    name: &str,
    statements: &[(Position, String)],
) -> Result<Option<String>> {
    let mut last = None;
    for (at, statement) in statements {
        // Flink has no references, so it gets the values, within the quotes of their options.
        let secrets = Secrets::of_job(
            name,
            secrets::references(statement),
            secrets::file().as_deref(),
        )?;
        let statement = secrets::resolve_statement(statement, name)?;
        let job = session.execute(&statement).map_err(|cause| {
            format!(
                "{}:{}: the statement failed on Flink: {}",
                script.file,
                at.line,
                secrets.redact(&cause)
            )
        })?;
        if let Some(id) = job {
            print(format_args!("started Flink job {id}"))?;
            last = Some(id);
        }
    }
    Ok(last)
}

/// Stops a job here, and starts the Flink jobs that continue it.
struct Handover<'a> {
    options: &'a SubmitOptions,
    script: Script,
    job: Job,
    defaults: ClusterConfig,
    registry: Registry,
}

impl Handover<'_> {
    /// Finds what stands in the way while the job still runs.
    async fn validate(&mut self) -> Result<()> {
        let name = &self.job.name;
        if self.job.plan.sinks.iter().any(|sink| sink.is_query) {
            return Err(format!(
                "{}: a SELECT cannot continue on Flink; use INSERT INTO",
                self.script.file
            )
            .into());
        }
        if let Some(report) = foreground_run(&self.registry, name).await? {
            return Err(format!(
                "job '{name}' is running in process {}; stop it first",
                report.worker
            )
            .into());
        }
        let stored = changelog::read_manifest(&self.registry.client, name).await?;
        let manifest = self.job.manifest().continue_from(stored.as_ref(), name);
        let manifest = manifest.map_err(|error| format!("{error}\n{AS_WRITTEN}"))?;
        manifest.apply_to(Arc::make_mut(&mut self.job.plan));

        let (mut doubts, mut jobs) = (Doubts::default(), Vec::new());
        for sink in 0..self.job.plan.sinks.len() {
            jobs.push(self.continuation(None).flink_job(sink, &mut doubts).await?);
        }
        if !self.options.allow_inexact {
            doubts.settle(false)?;
        }

        for mut job in jobs {
            if let Some((_, output)) = job.statements.last_mut() {
                output.insert_str(0, "EXPLAIN ");
            }
            execute(&self.session()?, &self.script, name, &job.statements)?;
        }
        Ok(())
    }

    /// Claims the job, so that its last commit is final, and starts Flink from that commit.
    async fn start(&self) -> Result<()> {
        let (client, name) = (&self.registry.client, &self.job.name);
        let tables = changelog::read_tables(client, name).await?;
        let claim = Changelog::claim(
            client,
            name,
            fastrand::u64(..),
            &tables,
            None,
            ForeignGroups::default(),
            Default::default(),
        );
        let (mut changelog, _) = claim.await?;
        let directory =
            tempfile::tempdir().map_err(Error::file("write to", &std::env::temp_dir()))?;
        let store = Arc::new(
            changelog
                .restore(None, directory.path(), MemoryBudget::SCRATCH, |_| Ok(()))
                .await?,
        );
        let checkpoints = stored::checkpoints(&store);
        if checkpoints
            .get::<Cut>(stored::CUT)?
            .is_some_and(|cut| !cut.is_reached())
        {
            let cause = "the job has not finished its takeover; restore Flink's savepoint instead";
            return Err(cause.to_owned().into());
        }

        // After a failure halfway, only the remaining outputs are started.
        let mut submitted: FlinkJobs = checkpoints.get(stored::SUBMITTED)?.unwrap_or_default();
        let ids = sink_ids(&self.job.plan);
        let is_complete = submitted.values().flatten().count() >= ids.len();
        let (mut doubts, mut jobs) = (Doubts::default(), Vec::new());
        for (sink, id) in ids.into_iter().enumerate() {
            match submitted.get(&id) {
                Some(Some(_)) if !is_complete => continue,
                Some(Some(job)) => doubts.add(format!(
                    "Flink job {job} was started for {id}; a second one repeats its output"
                )),
                Some(None) => doubts.add(format!(
                    "an earlier attempt may have started a Flink job for {id}"
                )),
                None => {}
            }
            jobs.push((
                id,
                self.continuation(Some(&store))
                    .flink_job(sink, &mut doubts)
                    .await?,
            ));
        }
        doubts.settle(self.options.allow_inexact)?;

        let mut record = async |sink: &str, flink_job| {
            submitted.insert(sink.to_owned(), flink_job);
            let mut epoch = Epoch::default();
            epoch.checkpoint(checkpoints.key(stored::SUBMITTED), &submitted);
            changelog.commit_state(&epoch, &store).await
        };
        for (sink, job) in jobs {
            let session = self.session()?;
            print(&job.summary)?;
            record(&sink, None).await?;
            let id = execute(&session, &self.script, name, &job.statements)?;
            record(&sink, Some(id.ok_or_else(|| no_job(&self.script))?)).await?;
        }
        Ok(())
    }

    fn continuation<'a>(&'a self, store: Option<&'a Arc<LocalStore>>) -> Continuation<'a> {
        Continuation {
            script: &self.script,
            job: &self.job,
            defaults: &self.defaults,
            store,
        }
    }

    fn session(&self) -> Result<Session, String> {
        let mut properties = properties(&self.job.name, &self.script);
        properties["execution.checkpointing.interval"] = CHECKPOINT_INTERVAL.into();
        properties["execution.checkpointing.mode"] = "EXACTLY_ONCE".into();
        Session::open(&self.options.flink, &properties)
    }
}
