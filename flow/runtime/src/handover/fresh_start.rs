//! Whether Flink can run a script as it is written, although a job of the worker came before it.

use flow_connect::tables::location_of;
use flow_kafka::table::history::{History, flink_group};
use flow_kafka::table::{is_kafka, is_plain_kafka, is_upsert_kafka};
use flow_model::{Changelog, Options};
use flow_plan::Plan;
use flow_state::cluster::ClusterConfig;
use flow_state::names::client_id;
use flow_state::{Error, Result};

use super::written;
use crate::job::Job;
use crate::state::manifest::Manifest;

const STARTUP_MODE: &str = "scan.startup.mode";

/// What a script does to the output of the earlier job.
#[derive(PartialEq, Eq)]
pub enum Effect {
    /// The script writes to other sinks.
    Separate,
    /// It continues the output from its groups' offsets, provided that the job has stopped.
    Resumes,
    /// The script computes the same table, provided that the job has stopped.
    Recomputes,
    /// The script may repeat or lose results.
    Harmful,
}

impl Effect {
    /// Without a plan, the options of the `declared` tables have to tell.
    pub fn of(plan: Option<&Plan>, declared: &[Options], stored: &Manifest) -> Self {
        let is_shared = |options: &Options| stored.writes(&location_of(options));
        let (sources, take_upserts): (Vec<_>, Vec<_>) = match plan {
            Some(plan) => {
                let shared = plan.sinks.iter().filter(|it| is_shared(&it.table.options));
                (
                    plan.sources.iter().map(|it| &it.table.options).collect(),
                    shared.map(|it| it.changelog == Changelog::Upsert).collect(),
                )
            }
            // The job's tables need not be declared in the script.
            None if !stored.tables.is_empty() => return Self::Harmful,
            None => (
                declared
                    .iter()
                    .filter(|it| stored.reads(&location_of(it)))
                    .collect(),
                declared
                    .iter()
                    .filter(|it| is_shared(it))
                    .map(is_upsert_kafka)
                    .collect(),
            ),
        };
        if take_upserts.is_empty() {
            return Self::Separate;
        }

        let all_sources =
            |test: fn(&Options) -> bool| !sources.is_empty() && sources.iter().copied().all(test);
        let resumes = stored.is_stateless() && all_sources(starts_at_group);
        let recomputes = !take_upserts.contains(&false) && all_sources(starts_at_beginning);
        if resumes {
            Self::Resumes
        } else if recomputes {
            Self::Recomputes
        } else {
            Self::Harmful
        }
    }
}

fn starts_at_group(options: &Options) -> bool {
    is_plain_kafka(options)
        && options.get("properties.group.id").is_some()
        && matches!(options.get(STARTUP_MODE), None | Some("group-offsets"))
}

fn starts_at_beginning(options: &Options) -> bool {
    is_upsert_kafka(options) || options.get(STARTUP_MODE) == Some("earliest-offset")
}

/// For a job whose state was not found: a group which shows that it has run all the same, if the
/// script would then harm its output.
pub async fn group_of_unseen_job(job: &Job, defaults: &ClusterConfig) -> Result<Option<String>> {
    if Effect::of(Some(&job.plan), &[], &job.manifest()) != Effect::Harmful {
        return Ok(None);
    }

    for source in job.plan.sources.iter().filter(|it| is_kafka(&it.table)) {
        let group = flink_group(&source.table).unwrap_or_else(|| client_id(&job.name));
        let history = match History::open(source, defaults).await {
            // No job has read a topic that does not exist.
            Err(Error::Failed(_) | Error::Denied(_)) => continue,
            history => history?,
        };
        if history.marked(&group).await?.is_empty() {
            continue;
        }
        for sink in &job.plan.sinks {
            if written::end(sink, defaults).await? != Some(0) {
                return Ok(Some(group));
            }
        }
    }
    Ok(None)
}
