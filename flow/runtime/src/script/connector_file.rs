//! Plans a connector file.

use std::path::Path;
use std::sync::Arc;

use flow_connect::{Connector, Direction, iceberg};
use flow_plan::{Plan, Settings};
use flow_state::Result;

use super::{PlanError, Script};
use crate::job::{ConnectorJob, Job, legal_name};

impl Script {
    /// Plans the script as a connector file. Returns `None` if it is not one.
    pub fn plan_connector(&self, name: Option<&str>) -> Result<Option<Job>, PlanError> {
        let parsed = Connector::parse(&self.file, &self.text);
        let Some(file) = parsed.map_err(|error| PlanError::of_file(&[error]))? else {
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
