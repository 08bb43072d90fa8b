//! Finds what a change of one job means for the deployed jobs that read its tables.

use flow_kafka::table as kafka;
use flow_model::Changelog;
use flow_plan::{Column, Source, Table};
use flow_runtime::change::can_compute_beside;
use flow_runtime::job::Job;
use flow_runtime::script::Script;
use flow_runtime::state::compacted::CompactedMap;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::names::jobs_topic;

use super::registry::{Deployment, Registry};

/// Whether a reader would get NULL, or could not decode its records, once `old` is a column of
/// another type in `new` or none.
fn is_broken(reader: &Source, old: &Column, new: &Table) -> bool {
    let is_retyped = new.columns.iter().any(|it| it.name == old.name);
    let mut columns = reader.table.columns.iter().zip(&reader.needs);
    columns.any(|(column, need)| column.name == old.name && (is_retyped || need.any()))
}

pub(super) fn is_append_only(view: &Job) -> bool {
    view.plan.sinks[0].changelog == Changelog::Append
}

/// Whether a job's table may be computed again in a new topic without a command that says so. The
/// consumers of an append-only table must get no row twice.
pub(super) fn can_start_over(script: &Script, job: &Job) -> bool {
    job.is_view() && (!is_append_only(job) || script.has_materialized_view())
}

/// Returns the columns that a job removes from a topic or retypes, each with its topic and new table.
fn lost_columns<'a>(
    job: &'a Job,
    cluster: &ClusterConfig,
) -> Vec<(&'a str, &'a Column, &'a Table)> {
    let mut lost = Vec::new();
    for old in job
        .previous
        .iter()
        .flat_map(|it| &it.plan.sinks)
        .map(|it| &it.table)
    {
        let mut tables = job.plan.sinks.iter().map(|it| &it.table);
        if let Some(topic) = old.options.get("topic")
            && let Some(new) = tables.find(|it| kafka::reads(it, cluster, topic))
        {
            let is_kept = |column: &Column| {
                new.columns
                    .iter()
                    .any(|it| it.name == column.name && it.data_type == column.data_type)
            };
            // Every reader needs the key, but a view can do with another one.
            let mut columns =
                Vec::from_iter(old.columns.iter().enumerate().filter(|it| !is_kept(it.1)));
            columns.sort_by_key(|it| old.primary_key.contains(&it.0));
            lost.extend(columns.into_iter().map(|it| (topic, it.1, new)));
        }
    }
    lost
}

/// Refuses a view that would read its own rows through other views. They would never settle, and each
/// would make the next one start over.
pub(super) fn check_cycle(
    jobs: &CompactedMap,
    cluster: &ClusterConfig,
    job: &Job,
) -> Result<(), String> {
    let output = |job: &Job| {
        job.is_view().then(|| {
            job.plan.sinks[0]
                .table
                .options
                .get("topic")
                .map(str::to_owned)
        })?
    };
    let (mut unvisited, inputs) = (Vec::from_iter(output(job)), job.input_topics(cluster));
    let others = jobs
        .keys()
        .filter(|name| job.is_view() && **name != job.name);
    let mut others =
        Vec::from_iter(others.filter_map(|name| Some((name, jobs.get::<Deployment>(name).ok()??))));
    while let Some(topic) = unvisited.pop() {
        if inputs.contains(&topic) {
            return Err(format!(
                "it would read `{topic}`, which is computed from its own table; choose another name"
            ));
        }
        others.retain(|(name, deployment)| {
            let reader = deployment
                .mentions(&topic)
                .then(|| deployment.script.plan_again(name).ok())
                .flatten();
            let reader = reader.filter(|it| it.input_topics(cluster).contains(&topic));
            unvisited.extend(reader.as_ref().and_then(output));
            reader.is_none()
        });
    }
    Ok(())
}

/// The jobs that a change concerns.
#[derive(Default)]
pub(crate) struct Dependents {
    /// The running views that will follow it, with their present revisions. Each comes after an input.
    pub(crate) views: Vec<(String, i64)>,
    /// Says which job could not follow.
    pub(super) obstacle: Option<String>,
}

impl Dependents {
    /// Plans the views on top of a changed job. If it `starts_over`, they all do.
    pub(super) async fn of(
        registry: &Registry,
        cluster: &ClusterConfig,
        job: &Job,
        starts_over: bool,
    ) -> Result<Self> {
        let mut found = Self::default();
        if !starts_over && lost_columns(job, cluster).is_empty() {
            return Ok(found);
        }
        let jobs = registry.read(jobs_topic()).await?;
        let mut others = Vec::from_iter(jobs.keys().filter(|name| **name != job.name).filter_map(
            |name| {
                let deployment = jobs.get::<Deployment>(name).ok()??;
                // A job that declares all its tables has not taken their columns from this one.
                let is_concerned = starts_over || !deployment.script.bundle.tables.is_empty();
                Some((
                    is_concerned
                        .then(|| deployment.script.plan_again(name))?
                        .ok()?,
                    deployment,
                ))
            },
        ));

        let mut changed = std::collections::VecDeque::from([job.clone()]);
        while let Some(writer) = changed.pop_front() {
            let lost = lost_columns(&writer, cluster);
            let replaced = writer
                .plan
                .sinks
                .first()
                .and_then(|it| it.table.options.get("topic"))
                .filter(|_| starts_over);
            let objection = |reader: &Job| {
                let name = &reader.name;
                if reader
                    .connector
                    .as_ref()
                    .is_some_and(|it| it.follows_table())
                {
                    return None;
                }
                let broken = lost.iter().find(|(topic, column, new)| {
                    reader.plan.sources.iter().any(|it| {
                        kafka::reads(&it.table, cluster, topic) && is_broken(it, column, new)
                    })
                });
                match (broken, replaced.filter(|it| reader.input_topics(cluster).contains(*it))) {
                    (Some((_, column, table)), _) => Some(format!("job '{name}' depends on column `{}` of `{}`; keep that column as it is and add another, or delete that job first", column.name, table.name)),
                    (None, topic) => topic.map(|it| format!("job '{name}' could not follow when topic '{it}' is created again; delete that job first, and deploy it again afterwards")),
                }
            };
            for (reader, deployment) in others.extract_if(.., |it| objection(&it.0).is_some()) {
                let script = deployment
                    .script
                    .with_inputs_of(&reader, &writer, cluster)?;
                let script = script
                    .as_ref()
                    .or(starts_over.then_some(&deployment.script));
                let next = script.and_then(|it| {
                    it.plan_again(&reader.name)
                        .ok()
                        .filter(|next| match starts_over {
                            true => can_start_over(it, next) && can_compute_beside(next),
                            false => next.is_view(),
                        })
                });
                let Some(mut next) = next else {
                    found.obstacle = objection(&reader);
                    return Ok(found);
                };
                found.views.extend(
                    (!deployment.is_paused).then(|| (reader.name.clone(), deployment.revision)),
                );
                next.previous = Some(reader.into());
                changed.push_back(next);
            }
        }
        Ok(found)
    }
}
