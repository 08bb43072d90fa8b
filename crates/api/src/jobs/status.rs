//! The state, metrics and history of jobs, as `thalweg-flow list` and `describe` show them, and
//! their scripts.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{Path, State};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use thalweg_client::Pool;
use thalweg_model::acl::{Operation, ResourceType};
use utoipa::ToSchema;

use super::pools::{InPool, PoolParameter};
use super::store::{self, FOREGROUND_SUFFIX, Jobs, SharedJobs};
use crate::admin::listing::{Listing, Paging};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Query;
use crate::records::now_ms;

/// As in the worker: the process of a job is considered gone when its last report is this old.
const REPORT_AGE_MS_MAX: i64 = 15_000;

#[derive(Serialize, ToSchema)]
pub(super) struct Job {
    name: String,
    /// `pending`, `starting`, `restoring`, `running`, `finished`, `failed` or `paused`.
    state: String,
    /// Whether workers have a record of it.
    is_deployed: bool,
    /// Whether `thalweg-flow run` runs it.
    is_foreground: bool,
    /// Offsets not yet read; null unless the job is reading and knows it.
    lag: Option<u64>,
    /// What its process last reported, with `error` and `log`. Lists leave out `operators` and
    /// `log`.
    #[schema(value_type = Option<Object>)]
    report: Option<Value>,
    /// What a connector leaves in the other system when it is deleted.
    leftover: Option<String>,
    /// The topics that it read or wrote when it last ran. A final `*` marks a prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    topics: Option<Value>,
    /// Deployments, changes of state and failures, newest first. Lists leave it out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Object>>)]
    history: Option<Vec<Value>>,
}

/// Whether the process that wrote the report is running the job.
pub(super) fn is_active(report: &Value) -> bool {
    let age_ms = now_ms().saturating_sub(report["reported_at_ms"].as_i64().unwrap_or(0));
    let phase = report["phase"].as_str();
    matches!(phase, Some("starting" | "restoring" | "running")) && age_ms < REPORT_AGE_MS_MAX
}

/// Returns the total lag, and sets each unknown source lag to null. The stored report has a number
/// there.
fn known_lag(report: &mut Value) -> Option<u64> {
    let is_reading = matches!(report["phase"].as_str(), Some("running" | "finished"));
    let mut total = is_reading.then_some(0_u64);
    let sources = report.get_mut("sources")?.as_array_mut()?;
    for source in sources.iter_mut().filter(|source| source.is_object()) {
        if !is_reading || source["is_lag_unknown"] == true {
            source["lag"] = Value::Null;
        }
        let both = total.zip(source["lag"].as_u64());
        total = both.map(|(total, lag)| total.saturating_add(lag));
    }
    total
}

fn foreground(jobs: &Jobs, name: &str) -> Option<Value> {
    let report = jobs.reports.get(&format!("{name}{FOREGROUND_SUFFIX}"));
    report.filter(is_active)
}

impl Job {
    fn find(jobs: &Jobs, name: &str) -> Option<Self> {
        let (deployment, latest) = (jobs.deployments.get(name), jobs.reports.get(name));
        let foreground = foreground(jobs, name);
        let (is_deployed, is_foreground) = (deployment.is_some(), foreground.is_some());
        let leftover = latest.as_ref().and_then(|it| it["leftover"].as_str());
        let leftover = leftover.map(str::to_owned);
        let last = foreground.as_ref().or(latest.as_ref());
        let topics = last.and_then(|it| it.get("topics")).cloned();

        let (mut report, is_paused) = match foreground {
            Some(report) => (Some(report), false),
            None => {
                let deployment = deployment?;
                let is_current = |report: &Value| {
                    let has_ended = matches!(report["phase"].as_str(), Some("finished" | "failed"));
                    report["revision"] == deployment["revision"] && (has_ended || is_active(report))
                };
                (latest.filter(is_current), deployment["is_paused"] == true)
            }
        };

        let phase = report.as_ref().and_then(|report| report["phase"].as_str());
        let state = is_paused.then_some("paused").or(phase);
        Some(Self {
            name: name.to_owned(),
            state: state.unwrap_or("pending").to_owned(),
            is_deployed,
            is_foreground,
            lag: report.as_mut().and_then(known_lag),
            report,
            leftover,
            topics,
            history: None,
        })
    }
}

/// Lists the deployed jobs, and those that `thalweg-flow run` is running. It needs READ on
/// `_flow-status`.
#[utoipa::path(get, path = "/jobs", operation_id = "list_jobs", tag = "jobs", params(Paging, PoolParameter), responses((status = OK, body = Listing<Job>)))]
pub(super) async fn list(
    caller: Caller,
    InPool(pool): InPool,
    State(shared): State<SharedJobs>,
    Query(paging): Query<Paging>,
) -> ApiResult<Json<Listing<Job>>> {
    let jobs = store::current(&caller, &pool, &shared).await?;
    let keys = jobs.reports.values.keys();
    let names: BTreeSet<&str> = keys
        .filter_map(|key| key.strip_suffix(FOREGROUND_SUFFIX))
        .chain(jobs.deployments.values.keys().map(String::as_str))
        .collect();
    let found = names.into_iter().filter(|name| paging.matches_search(name));
    let all = found.filter_map(|name| {
        let mut job = Job::find(&jobs, name)?;
        if let Some(Value::Object(report)) = &mut job.report {
            report.retain(|key, _| key != "operators" && key != "log");
        }
        Some(job)
    });
    Ok(Json(
        paging.sorted(all.collect(), &["name", "state", "lag"])?,
    ))
}

/// Describes a job, with its error and its history. It needs READ on `_flow-status`.
#[utoipa::path(get, path = "/jobs/{job}", operation_id = "describe_job", tag = "jobs", params(("job" = String, Path), PoolParameter), responses((status = OK, body = Job)))]
pub(super) async fn describe(
    caller: Caller,
    InPool(pool): InPool,
    State(shared): State<SharedJobs>,
    Path(name): Path<String>,
) -> ApiResult<Json<Job>> {
    let jobs = store::current(&caller, &pool, &shared).await?;
    let missing = || ApiError::not_found(format!("job '{name}' is neither deployed nor running"));
    let mut job = Job::find(&jobs, &name).ok_or_else(missing)?;
    let changes = jobs.deployments.get(&name).map(|it| it["changes"].clone());
    let seen = jobs.reports.get(&store::history_key(&name));
    let lists = [changes, seen].into_iter().flatten();
    let events = lists.flat_map(|list| list.as_array().cloned().unwrap_or_default());
    let mut history = Vec::from_iter(events);
    history.sort_by_key(|event| event["at_ms"].as_i64());
    history.reverse();
    job.history = Some(history);
    Ok(Json(job))
}

#[derive(Serialize, ToSchema)]
pub(super) struct Script {
    /// The name of the file that was deployed.
    file: String,
    /// SQL, or the YAML of a dataflow or a connector.
    text: String,
}

/// Returns a job's script. It can hold passwords, so this needs READ on `_flow-jobs`.
#[utoipa::path(get, path = "/jobs/{job}/script", operation_id = "get_job_script", tag = "jobs", params(("job" = String, Path), PoolParameter), responses((status = OK, body = Script)))]
pub(super) async fn script(
    caller: Caller,
    InPool(pool): InPool,
    Path(name): Path<String>,
) -> ApiResult<Json<Script>> {
    let deployment = deployment(&caller, &pool, &name, "read a job's script").await?;
    let field = |key: &str| deployment["script"][key].as_str().unwrap_or_default();
    Ok(Json(Script {
        file: field("file").to_owned(),
        text: field("text").to_owned(),
    }))
}

/// What was planned when a job was last deployed.
#[derive(Deserialize, Serialize, ToSchema)]
pub(super) struct DeployedPlan {
    /// What happens to each state, source and sink, as `thalweg-flow deploy --dry-run` prints it.
    steps: Vec<String>,
    /// The operators with their expressions, as `thalweg-flow explain` prints them.
    operators: Vec<String>,
}

/// Returns the plan of a job's last deployment, or null if none is stored. It quotes the script, so
/// this needs READ on `_flow-jobs`.
#[utoipa::path(get, path = "/jobs/{job}/plan", operation_id = "get_job_plan", tag = "jobs", params(("job" = String, Path), PoolParameter), responses((status = OK, body = Option<DeployedPlan>)))]
pub(super) async fn plan(
    caller: Caller,
    InPool(pool): InPool,
    Path(name): Path<String>,
) -> ApiResult<Json<Option<DeployedPlan>>> {
    let deployment = deployment(&caller, &pool, &name, "read a job's plan").await?;
    Ok(Json(DeployedPlan::deserialize(&deployment["plan"]).ok()))
}

/// Reads a job's whole record with the caller's rights. A denial names the `purpose`.
async fn deployment(caller: &Caller, pool: &Pool, name: &str, purpose: &str) -> ApiResult<Value> {
    let topic = pool.jobs_topic();
    store::require(
        caller,
        purpose,
        &[Operation::Read],
        ResourceType::Topic,
        &topic,
    )?;
    let deployment = store::deployment(&caller.client(), pool, name).await?;
    deployment.ok_or_else(|| store::not_deployed(name))
}
