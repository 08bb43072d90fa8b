//! What a worker does for a command. Neither a result nor an error has a secret.

use std::collections::BTreeMap;

use flow_runtime::catalog::iceberg_declaration;
use flow_runtime::change::savepoint::{self, Savepoint};
use flow_runtime::change::{ChangeFlags, Reset, ResetRecord};
use flow_runtime::job::check_name;
use flow_runtime::script::Script;
use flow_state::Result;
use flow_state::cluster::Cluster;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The part of a command that opens the tables of a job.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Work {
    /// The result is the savepoint's size in bytes.
    TakeSavepoint { script: Script, name: String },
    /// The result is a [`ResetRecord`], which the command applies with its own rights.
    PlanReset { script: Script, flags: ChangeFlags },
    /// The result is the statement that declares the table, or null.
    FindIcebergTable { options: BTreeMap<String, String> },
    /// Removes what a deleted job has created in other systems. The result says whether it has.
    Release { script: Script },
}

impl Work {
    /// Does the work, and blocks its thread meanwhile.
    pub(super) async fn run(self, job: &str, home: &Cluster, warn: &dyn Fn(&str)) -> Result<Value> {
        check_name(job)?;
        Ok(match self {
            Self::TakeSavepoint { script, name } => {
                let (savepoint, job) = (Savepoint::new(job, &name)?, script.plan_again(job)?);
                savepoint::take(&savepoint, Some(job), home, warn)?
                    .bytes
                    .into()
            }
            Self::PlanReset { script, flags } => {
                let mut job = script.plan_again(job)?;
                job.change = flags;
                let reset = Reset::new(&job, &home.client, &home.config).await?;
                json!(ResetRecord::of(reset))
            }
            Self::Release { script } => script.release(job).await?.into(),
            Self::FindIcebergTable { options } => {
                iceberg_declaration(&options.into_iter().collect(), Some(job))
                    .map_err(|it| it.1)?
                    .into()
            }
        })
    }
}
