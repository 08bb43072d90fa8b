//! Reads a SQL file, and names and plans its job.

mod connector_file;
mod dataflow;
mod error;
mod inputs;
mod resolve;

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flow_connect::Direction;
use flow_connect::tables::{self as connectors, BuiltIn, job_options};
use flow_dataflow::{Inspection, LIB_SETTING};
use flow_model::{Zone, parse_duration_ms};
use flow_plan::Plan;
use flow_state::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::catalog::PinnedCatalog;
use crate::handover::assessment::Assessment;
use crate::job::change::ChangeFlags;
use crate::job::operators::Operators;
use crate::job::takeover::Request;
use crate::job::{Bundle, Job, bind_secrets, check_name, legal_name};
use resolve::RESULT_TABLE;
use thalweg_text::encoding::{self, NotText};

pub use error::PlanError;
pub use inputs::Trouble;
pub use resolve::Purpose;

const STDIN: &str = "stdin";
const MEMORY_SETTING: &str = "thalweg.memory";
pub(crate) const INTERVAL_SETTING: &str = "execution.checkpointing.interval";
/// The longest epoch of a job that is behind.
const EPOCH_MAX: Duration = Duration::from_secs(5);

/// SQL text, with all that is needed to plan it in the same way on another machine.
#[derive(Clone, Serialize, Deserialize)]
pub struct Script {
    /// The file's name, for messages and as the default job name.
    pub file: String,
    /// The statements.
    pub text: String,
    /// The session time zone unless the script sets one.
    pub zone: String,
    /// Its packages and compiled operators.
    #[serde(default)]
    pub bundle: Bundle,
}

impl Script {
    /// Reads UTF-8, or UTF-16 with a byte order mark. `-` is standard input, and a directory its
    /// `dataflow.yaml`.
    pub fn read(path: &Path) -> Result<Self> {
        if path.is_dir() {
            return Self::read(&path.join("dataflow.yaml"));
        }
        let mut bytes = Vec::new();
        let file = if path == Path::new("-") {
            std::io::stdin()
                .read_to_end(&mut bytes)
                .map_err(Error::file("read", path))?;
            STDIN.to_owned()
        } else {
            bytes = std::fs::read(path).map_err(Error::file("read", path))?;
            path.display().to_string()
        };
        let text = encoding::decode(&bytes).map_err(|NotText { line, encoding }| {
            let name = encoding.name();
            format!("{file}:{line}: not valid {name} text; save the file as UTF-8")
        })?;
        // With only carriage returns as line ends, a comment would hide the rest of the script.
        let text = if text.contains('\n') {
            text
        } else {
            text.replace('\r', "\n").into()
        };
        Ok(Self::new(&file, text.into_owned()).with_packages())
    }

    /// Creates a script with the time zone of this machine.
    pub fn new(file: &str, text: String) -> Self {
        let zones = [
            std::env::var("TZ").ok(),
            iana_time_zone::get_timezone().ok(),
        ];
        let zone = zones
            .into_iter()
            .flatten()
            .find(|name| Zone::parse(name).is_some());
        Self {
            file: file.to_owned(),
            text,
            zone: zone.unwrap_or_else(|| "UTC".to_owned()),
            bundle: Bundle::default(),
        }
    }

    /// What its job leaves in other systems. It is not planned, as that could run its functions.
    pub fn leftover(&self, job: &str) -> Option<String> {
        match self.plan_connector(Some(job)) {
            Ok(Some(planned)) => planned.connector?.leftover(job),
            _ => connectors::leftover(job, |name| self.text.contains(&format!("'{name}'"))),
        }
    }

    /// Removes the [leftover](Self::leftover) of its job, which has stopped for good. Returns false if
    /// its connector leaves that to the user.
    pub async fn release(&self, job: &str) -> Result<bool> {
        let Some(planned) = self.plan_connector(Some(job))? else {
            let tables = flow_sql::outline(&self.text).tables;
            return tables
                .iter()
                .try_for_each(|it| connectors::release(it, job))
                .map(|()| true);
        };
        let direction = planned.connector.as_ref().map(|it| &it.file.direction);
        let Some(Direction::Source(source)) = direction else {
            return Ok(false);
        };
        let secrets = planned.secrets()?;
        let released = source.release(job, &secrets).await;
        released.map_err(|error| secrets.redact_error(error.into()))
    }

    /// The time zone that applies unless the script sets one.
    pub fn default_zone(&self) -> Result<Zone, String> {
        Zone::parse(&self.zone).ok_or_else(|| format!("unknown time zone '{}'", self.zone))
    }

    /// Plans the script, with the definitions that it has stored of the tables that it does not
    /// declare.
    ///
    /// The job is called `name`, else as `pipeline.name` says, else after the file.
    pub fn plan(&self, name: Option<&str>) -> Result<Job> {
        self.plan_stored(name).map(|job| self.with_warnings(job))
    }

    /// Plans a deployed script, and does not repeat its warnings.
    pub fn plan_again(&self, name: &str) -> Result<Job> {
        self.plan_stored(Some(name))
    }

    /// Plans the script like [`Self::plan`], and looks into the Java and PyFlink functions that it names.
    pub fn plan_for_test(&self, name: Option<&str>, inspection: &Inspection) -> Result<Job> {
        let catalog = PinnedCatalog::new(self.bundle.tables.clone());
        Ok(self.with_warnings(self.plan_quietly(name, &catalog, None, Some(inspection))?))
    }

    /// Whether it is neither a dataflow nor a connector file.
    pub fn is_sql(&self) -> bool {
        !self.is_dataflow() && !self.is_yaml() && matches!(self.plan_connector(None), Ok(None))
    }

    fn is_yaml(&self) -> bool {
        self.file.ends_with(".yaml") || self.file.ends_with(".yml")
    }

    fn plan_stored(&self, name: Option<&str>) -> Result<Job> {
        let catalog = PinnedCatalog::new(self.bundle.tables.clone());
        let result_table = self.bundle.tables.get(RESULT_TABLE).map(String::as_str);
        Ok(self.plan_quietly(name, &catalog, result_table, None)?)
    }

    pub(super) fn plan_quietly(
        &self,
        name: Option<&str>,
        catalog: &Arc<PinnedCatalog>,
        result_table: Option<&str>,
        inspection: Option<&Inspection>,
    ) -> Result<Job, PlanError> {
        let file = &self.file;
        if self.is_dataflow() {
            return self.plan_dataflow(name);
        } else if let Some(job) = self.plan_connector(name)? {
            return Ok(job);
        } else if self.is_yaml() {
            // Its errors say more than those of SQL.
            return self.plan_dataflow(name);
        }
        let (zone, functions) = (
            self.default_zone()?,
            flow_dataflow::Declarations::new(file, &self.text)
                .with_flink_functions(self.bundle.functions.clone(), inspection.cloned()),
        );
        let cluster = flow_sql::InCluster {
            catalog: Arc::clone(catalog) as Arc<dyn flow_sql::Catalog>,
            result_table,
        };
        let plan = flow_sql::plan(&self.text, zone, &BuiltIn, Some(&functions), Some(cluster))
            .map_err(|errors| PlanError::of_sql(file, &errors))?;
        if plan.sinks.is_empty() {
            return Err(format!("{file}: the script has no INSERT or SELECT statement").into());
        }
        let mut job = self.job(plan, name)?;
        PinnedCatalog::mark_rules(&mut job.operators.bundle.tables, &job.plan);
        if job.takeover.take_over {
            Assessment::of(&job)
                .map_err(|cause| format!("{file}: cannot take over from Flink: {cause}"))?;
        }
        job.operators.flink_functions = functions.flink_functions();
        job.operators.functions = functions.finish();
        Ok(job)
    }

    /// Applies the settings of a plan that was made from this script.
    pub fn job(&self, mut plan: Plan, name: Option<&str>) -> Result<Job, PlanError> {
        let file = &self.file;
        connectors::check_plan(&plan).map_err(|(at, cause)| {
            PlanError::of_file(&[flow_yaml::Error::new(file, at.line, at.column, cause)])
        })?;
        job_options::add_to_tables(&mut plan, &self.zone);
        let (mut memory, mut epoch_max) = (None, EPOCH_MAX);
        for (key, value) in &plan.settings.all {
            let invalid = |cause: String| format!("{file}: SET '{key}': {cause}");
            match key.as_str() {
                MEMORY_SETTING => memory = Some(value.parse().map_err(invalid)?),
                INTERVAL_SETTING => {
                    epoch_max = EPOCH_MAX.min(Duration::from_millis(
                        parse_duration_ms(value).map_err(invalid)? as u64,
                    ))
                }
                LIB_SETTING => {}
                key if Request::SETTINGS.contains(&key) => {}
                _ if key.starts_with("thalweg.") => {
                    return Err(invalid(format!(
                        "unknown setting; there are '{MEMORY_SETTING}', '{LIB_SETTING}', '{}'",
                        Request::SETTINGS.join("', '")
                    ))
                    .into());
                }
                _ => {}
            }
        }
        let name = self.job_name(name, plan.settings.name.as_deref());
        bind_secrets(&mut plan, &name);
        Ok(Job {
            name: check_name(&name).map_err(|cause| cause + "; set one with --name")?,
            takeover: Request::of(&plan.settings).map_err(|cause| format!("{file}: {cause}"))?,
            flink_jobs: flow_sql::outline(&self.text).flink_jobs,
            plan: Arc::new(plan),
            memory,
            epoch_max,
            operators: Operators::new(&self.bundle),
            connector: None,
            results: None,
            has_lost_digits: None,
            has_numbers_as_text: Arc::default(),
            change: ChangeFlags::default(),
            starts_over: false,
            previous: None,
            text_digest: flow_plan::digest(&(&self.text, &self.zone)),
        })
    }

    /// Standard input has no name, so there a script is called after the table that it creates.
    pub fn job_name(&self, given: Option<&str>, setting: Option<&str>) -> String {
        let created = (self.file == STDIN).then(|| flow_sql::outline(&self.text).result_table);
        let created = created.flatten();
        let stem = Path::new(&self.file)
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy();
        let default = setting.or(created.as_deref()).unwrap_or(&stem);
        given.map_or_else(|| legal_name(default), str::to_owned)
    }

    /// Logs what the job does not do as Flink would.
    pub fn with_warnings(&self, job: Job) -> Job {
        for catalog in &job.plan.hive_catalogs {
            tracing::warn!(
                "{}: catalog `{catalog}` has only the tables that the script declares; its metastore is neither read nor changed",
                self.file
            );
        }
        for warning in connectors::warnings(&job.plan) {
            tracing::warn!("{}: {warning}", self.file);
        }
        for (name, cause) in &job.operators.flink_functions.unverified {
            tracing::warn!(
                "{}: the types of function {name} are not checked: {cause}",
                self.file
            );
        }
        for key in &job.plan.settings.ignored {
            let consequence = match key.as_str() {
                "execution.savepoint.path" | "execution.state-recovery.path" => {
                    "; to continue from a savepoint of Flink, use --take-over --savepoint"
                }
                "python.executable" | "python.client.executable" => {
                    "; --python names the interpreter"
                }
                _ => "",
            };
            tracing::warn!(
                "{}: the setting '{key}' has no effect{consequence}",
                self.file
            );
        }
        job
    }
}
