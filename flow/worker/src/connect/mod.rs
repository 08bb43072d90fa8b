//! Runs a connector file as a job. The job's changelog holds its positions and fences it, as it
//! does for SQL jobs.

mod chain;
#[cfg(feature = "iceberg")]
mod compaction;
#[cfg(feature = "iceberg")]
mod comparison;
mod graph;
#[cfg(feature = "iceberg")]
mod holes;
#[cfg(feature = "iceberg")]
mod merge;
#[cfg(feature = "iceberg")]
mod offsets;
#[cfg(feature = "iceberg")]
mod order;
#[cfg(feature = "iceberg")]
mod placement;
#[cfg(feature = "iceberg")]
mod recall;
mod runtime;
mod sink;
mod source;
#[cfg(feature = "iceberg")]
pub(crate) mod table;
mod table_host;
pub(crate) mod table_job;
#[cfg(feature = "iceberg")]
mod table_start;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use flow_connect::{Connector, Direction, ErrorPolicy};
use flow_plan::{Plan, Settings};

pub(crate) use runtime::{Claim, run};

use crate::Result;
use crate::connectors::iceberg;
use crate::job::{Job, Script, legal_name};

/// What a process gives the connectors that it runs.
#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Connectors")]
pub struct ConnectorOptions {
    /// Lines of NAME=value, read whenever a connector starts. Otherwise a secret is the variable
    /// THALWEG_SECRET_NAME.
    #[arg(long, value_name = "FILE", env = "THALWEG_FLOW_SECRETS")]
    secrets: Option<PathBuf>,
    /// Let a worker run connectors that are programs. They can do whatever this process can.
    #[arg(long, env = "THALWEG_FLOW_ALLOW_PROGRAMS")]
    pub(crate) allow_programs: bool,
}

/// A connector file that is run as a job.
pub(crate) struct ConnectorJob {
    file: Connector,
    /// Programs run in it, and paths of modules start from it.
    directory: PathBuf,
}

impl Script {
    /// None unless it is a connector file.
    pub(crate) fn plan_connector(&self, name: Option<&str>) -> Result<Option<Job>> {
        let parsed = Connector::parse(&self.file, &self.text);
        let Some(file) = parsed.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        if let Direction::Table(section) = &file.direction {
            iceberg::check_section(section)
                .map_err(|cause| format!("{}: iceberg: {cause}", self.file))?;
        }
        let plan = Plan::new(Settings::new(self.default_zone()?));
        let mut job = self.job(plan, Some(name.unwrap_or(&legal_name(&file.meta.name))))?;
        let directory = Path::new(&self.file).parent().filter(|path| path.is_dir());
        let directory = directory.unwrap_or(Path::new(".")).to_owned();
        job.connector = Some(Arc::new(ConnectorJob { file, directory }));
        Ok(Some(job))
    }
}

impl ConnectorJob {
    /// What it reads and what it writes. Stored positions belong to these.
    pub(crate) fn ends(&self) -> [String; 2] {
        let Connector { kind, meta, .. } = &self.file;
        let subject = self.file.endpoint().subject();
        let other = subject.map_or((*kind).to_owned(), |subject| format!("{kind} {subject}"));
        let topic = format!("topic '{}'", meta.topic());
        match self.file.direction {
            Direction::Source(_) => [other, topic],
            Direction::Sink(_) | Direction::Table(_) => [topic, other],
        }
    }

    /// None if that of other jobs is enough.
    pub(crate) fn transaction_timeout(&self) -> Option<Duration> {
        matches!(&self.file.direction, Direction::Source(source) if source.has_long_transactions())
            .then_some(source::LONG_TRANSACTION_TIMEOUT)
    }

    /// What the job of this name leaves in the other system.
    pub(crate) fn leftover(&self, job: &str) -> Option<String> {
        self.file.endpoint().leftover(job)
    }

    /// Its steps, its handling of bad records and its guarantee.
    pub(crate) fn explain(&self) -> String {
        let ([from, to], meta) = (self.ends(), &self.file.meta);
        let transforms = self.file.transforms.iter();
        let steps: String = transforms
            .map(|step| format!("  -> {}\n", step.uses))
            .collect();
        let bad_records = match meta.error_policy() {
            ErrorPolicy::Stop => "stop the connector".to_owned(),
            ErrorPolicy::Skip => "are skipped".to_owned(),
            ErrorPolicy::DeadLetter(topic) => format!("go to topic '{topic}'"),
        };
        let guarantee = match self.file.direction {
            Direction::Sink(_) if !meta.resumes() => "none across restarts, as no offset is kept",
            _ => self.file.endpoint().guarantee(),
        };
        format!("{from}\n{steps}  -> {to}\n\nBad records {bad_records}\nDelivery: {guarantee}")
    }
}
