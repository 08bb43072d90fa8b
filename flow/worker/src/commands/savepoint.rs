//! `savepoint`: takes, lists and deletes the named snapshots of a job.

use std::path::PathBuf;

use clap::Subcommand;
use flow_runtime::change::savepoint::{self, Savepoint};
use flow_runtime::handover::TakeoverFlags;
use flow_runtime::job::{Job, check_name, local_policy};
use flow_runtime::script::Purpose;
use flow_state::names::jobs_topic;
use flow_state::{Error, Result, clock};
use indicatif::HumanBytes;

use super::arguments::{Connection, ScriptFile};
use super::confirmation::confirm;
use super::{list, print};
use crate::fleet::registry::{Deployment, Registry};
use crate::fleet::requests::{Work, ask};

/// The subcommands of `savepoint`.
#[derive(Subcommand)]
pub(super) enum SavepointCommand {
    /// Copy a job's state, its offsets and the rows of its updating sinks. The job keeps running.
    Create {
        /// The job's name.
        #[arg(value_parser = check_name)]
        job: String,
        /// The savepoint's name.
        name: String,
        /// The script of a job that is not deployed, if it updates tables outside this cluster.
        #[arg(long)]
        file: Option<PathBuf>,
    },
    /// List the savepoints of a job.
    List {
        /// The job's name.
        #[arg(value_parser = check_name)]
        job: String,
    },
    /// Delete a savepoint.
    Delete {
        /// The job's name.
        #[arg(value_parser = check_name)]
        job: String,
        /// The savepoint's name.
        name: String,
        /// Do not ask for confirmation. Without a terminal, this is required.
        #[arg(short, long)]
        yes: bool,
    },
}

pub(super) async fn execute(command: SavepointCommand, connection: &Connection) -> Result<()> {
    let home = connection.config_or_default()?.connect().await?;
    match command {
        SavepointCommand::Create { job, name, file } => {
            let savepoint = Savepoint::new(&job, &name)?;
            let (planned, deployed) = match file {
                Some(file) => {
                    let script = ScriptFile {
                        file,
                        name: Some(job.clone()),
                        takeover: TakeoverFlags::default(),
                        restored: None,
                        policy: local_policy(),
                    };
                    (Some(script.plan(connection, Purpose::RUN)?.1), None)
                }
                None => {
                    let jobs = Registry::new(home.client.clone())
                        .read(jobs_topic())
                        .await?;
                    let script = jobs.get::<Deployment>(&job)?.map(|it| it.script);
                    let planned = script.as_ref().map(|it| it.plan_again(&job));
                    (planned.transpose()?, script)
                }
            };
            let lacks_secret = planned.as_ref().is_some_and(Job::lacks_secret);
            let bytes = match (
                savepoint::take(&savepoint, planned, &home, &|text| tracing::warn!("{text}")),
                deployed,
            ) {
                (Err(Error::Interrupted(lack)), Some(script)) if lacks_secret => {
                    ask(
                        &home.client,
                        &job,
                        Work::TakeSavepoint { script, name },
                        lack,
                    )
                    .await?
                }
                (taken, _) => taken?.bytes,
            };
            print(format_args!(
                "{savepoint} created with {}",
                HumanBytes(bytes)
            ))
        }
        SavepointCommand::List { job } => {
            let mut rows = Vec::new();
            for savepoint in Savepoint::all(&home.client, &job).await? {
                rows.push(match savepoint.describe(&home.client).await? {
                    Some(it) => vec![
                        savepoint.name,
                        clock::format_ms(it.taken_at_ms),
                        HumanBytes(it.bytes).to_string(),
                    ],
                    None => vec![savepoint.name, "incomplete".to_owned()],
                });
            }
            print(list::table(
                &["SAVEPOINT", "TAKEN", "SIZE"],
                rows.into_iter(),
            ))
        }
        SavepointCommand::Delete { job, name, yes } => {
            let savepoint = Savepoint::new(&job, &name)?;
            confirm(
                yes,
                &format!("Delete {savepoint}?"),
                &format!("{savepoint} was not deleted"),
            )?;
            savepoint.delete(&home.client).await?;
            print(format_args!("{savepoint} deleted"))
        }
    }
}
