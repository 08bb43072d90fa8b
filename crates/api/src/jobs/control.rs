//! Pausing, resuming and deleting a job, as the commands of `thalweg-flow` do, with the caller's
//! rights. Only the removal of what a job has created in another system needs a worker.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::Value;
use thalweg_client::{Client, Pool, ProduceError, Producer};
use thalweg_model::acl::Operation::{Delete, Read, Write};
use thalweg_model::acl::ResourceType::{Group, Topic, TransactionalId};
use tokio::time::{sleep, timeout};

use super::leftovers::{Stopped, check_outbox};
use super::pools::{self, InPool, PoolParameter, audited_name};
use super::status::is_active;
use super::store::{self, FOREGROUND_SUFFIX, SharedJobs, require};
use crate::admin::image;
use crate::audit::{Audited, PendingAudit};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Query;
use crate::limits::{REQUEST_TIMEOUT, WAIT_MAX};
use crate::records::now_ms;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The transaction timeout of the fencing producer. It begins no transaction, and every cluster
/// allows a timeout this short.
const FENCING_TIMEOUT: Duration = Duration::from_secs(1);

/// Pauses a job, and waits for its last commit. It needs READ and WRITE on `_flow-jobs`, and READ
/// on `_flow-status`.
#[utoipa::path(post, path = "/jobs/{job}/pause", operation_id = "pause_job", tag = "jobs", params(("job" = String, Path), PoolParameter),
    responses((status = NO_CONTENT), (status = GATEWAY_TIMEOUT, body = ApiError, description = "It is marked as paused, but still runs")))]
pub(super) async fn pause(
    caller: Caller,
    InPool(pool): InPool,
    State(shared): State<SharedJobs>,
    Path(name): Path<String>,
) -> Response {
    let event = |status| Audited::JobControl("PauseJob", audited_name(&pool, &name), status);
    let pending = PendingAudit::new(caller.clone(), event);
    let paused = async {
        require(
            &caller,
            "pause a job",
            &[Read, Write],
            Topic,
            &pool.jobs_topic(),
        )?;
        require(&caller, "pause a job", &[Read], Topic, &pool.status_topic())?;
        let previous = deployed(&caller, &pool, &name).await?;
        stop(&caller, &pool, &shared, &name, &previous).await
    };
    pending.finish(no_content(paused.await))
}

/// Continues a paused job, or restarts another from its last commit. It needs READ and WRITE on
/// `_flow-jobs`.
#[utoipa::path(post, path = "/jobs/{job}/resume", operation_id = "resume_job", tag = "jobs", params(("job" = String, Path), PoolParameter), responses((status = NO_CONTENT)))]
pub(super) async fn resume(
    caller: Caller,
    InPool(pool): InPool,
    Path(name): Path<String>,
) -> Response {
    let event = |status| Audited::JobControl("ResumeJob", audited_name(&pool, &name), status);
    let pending = PendingAudit::new(caller.clone(), event);
    let resumed = async {
        require(
            &caller,
            "resume a job",
            &[Read, Write],
            Topic,
            &pool.jobs_topic(),
        )?;
        let previous = deployed(&caller, &pool, &name).await?;
        let mut next = previous.clone();
        next["is_paused"] = false.into();
        next["revision"] = now_ms().into();
        store::change(&caller, &pool, &name, Some(&previous), next, "resumed").await
    };
    pending.finish(no_content(resumed.await))
}

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Deletion {
    /// Whether its state stays, for a later job of this name.
    #[serde(default)]
    keep_state: bool,
    /// The pool of workers.
    pool: Option<String>,
}

/// Stops a job, and deletes it and its state. Its output stays.
///
/// It needs READ and WRITE on `_flow-jobs` and `_flow-status`. Deleting the state also needs DELETE
/// on the job's topics and its group, and WRITE on its transactional id.
#[utoipa::path(delete, path = "/jobs/{job}", operation_id = "delete_job", tag = "jobs", params(("job" = String, Path), Deletion), responses((status = NO_CONTENT)))]
pub(super) async fn delete(
    caller: Caller,
    State(shared): State<SharedJobs>,
    Path(name): Path<String>,
    Query(deletion): Query<Deletion>,
) -> ApiResult<Response> {
    let pool = pools::parse(deletion.pool.as_deref())?;
    let event = |status| Audited::JobControl("DeleteJob", audited_name(&pool, &name), status);
    let pending = PendingAudit::new(caller.clone(), event);
    let deleted = Box::pin(remove(&caller, &pool, &shared, &name, deletion.keep_state));
    Ok(pending.finish(no_content(deleted.await)))
}

fn no_content(result: ApiResult<()>) -> Response {
    result.map(|()| StatusCode::NO_CONTENT).into_response()
}

async fn deployed(caller: &Caller, pool: &Pool, name: &str) -> ApiResult<Value> {
    let deployment = store::deployment(&caller.client(), pool, name).await?;
    (deployment.filter(Value::is_object)).ok_or_else(|| store::not_deployed(name))
}

/// Marks a job as paused, and waits until no worker reports that it runs.
async fn stop(
    caller: &Caller,
    pool: &Pool,
    shared: &SharedJobs,
    name: &str,
    previous: &Value,
) -> ApiResult<()> {
    if previous["is_paused"] != true {
        let mut next = previous.clone();
        next["is_paused"] = true.into();
        store::change(caller, pool, name, Some(previous), next, "paused").await?;
    }

    let stopped = async {
        loop {
            let report = store::current(caller, pool, shared)
                .await?
                .reports
                .get(name);
            if !report.as_ref().is_some_and(is_active) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    };

    timeout(WAIT_MAX, stopped).await.unwrap_or_else(|_| {
        let message = format!(
            "job '{name}' is marked as paused, but its worker has not stopped it within {WAIT_MAX:?}"
        );
        Err(ApiError::new(504, message))
    })
}

/// The job's existing topics apart from its savepoints, in the order of their deletion.
fn state_topics(caller: &Caller, pool: &Pool, job: &str) -> ApiResult<Vec<String>> {
    let image = image(caller)?;
    let prefixes = ["state", "outbox"].map(|kind| pool.topic(&format!("{job}-{kind}.")));
    let is_state = |name: &&str| {
        let mut rests = prefixes.iter().filter_map(|it| name.strip_prefix(it));
        rests.any(|rest| !rest.contains('-'))
    };
    let states = image.topics().map(|topic| &*topic.name).filter(is_state);
    let last = [
        pool.changelog_topic(job),
        pool.topic(&format!("{job}-reset")),
    ];
    let last = last.into_iter().filter(|name| image.topic(name).is_some());
    Ok(states.map(str::to_owned).chain(last).collect())
}

async fn remove(
    caller: &Caller,
    pool: &Pool,
    shared: &SharedJobs,
    name: &str,
    keep_state: bool,
) -> ApiResult<()> {
    let (changelog, id) = (pool.changelog_topic(name), pool.client_id(name));
    // All rights are checked first, so that a refusal leaves the job as it is.
    for topic in [pool.jobs_topic(), pool.status_topic()] {
        require(caller, "delete a job", &[Read, Write], Topic, &topic)?;
    }
    let topics = state_topics(caller, pool, name)?;
    if !keep_state {
        let verb = "delete a job's state";
        for topic in topics.iter().chain([&changelog]) {
            require(caller, verb, &[Delete], Topic, topic)?;
        }
        require(caller, verb, &[Delete], Group, &id)?;
        require(caller, verb, &[Write], TransactionalId, &id)?;
    }

    let client = caller.client();
    let deployment = store::deployment(&client, pool, name).await?;
    match &deployment {
        Some(deployment @ Value::Object(_)) => stop(caller, pool, shared, name, deployment).await?,
        // The job was never deployed, so it can exist only as state left by `thalweg-flow run`.
        None if keep_state || !topics.contains(&changelog) => {
            return Err(store::not_deployed(name));
        }
        // No worker runs a damaged record.
        Some(_) | None => {}
    }
    // The deployment record is deleted last, so that a job whose deletion is interrupted is still
    // listed.
    if !keep_state {
        let outbox = pool.topic(&format!("{name}-outbox."));
        for topic in state_topics(caller, pool, name)?
            .iter()
            .filter(|it| it.starts_with(&outbox))
        {
            check_outbox(caller, name, topic).await?;
        }
        if let Some(script) = deployment.as_ref().and_then(|it| it.get("script")) {
            Stopped {
                caller,
                pool,
                shared,
                name,
            }
            .release(script)
            .await?;
        }
        delete_state(caller, &client, pool, name).await?;
    }

    if deployment.is_some() {
        store::write(&client, &pool.jobs_topic(), name, None).await?;
    }
    if client.find_topic(&pool.status_topic()).await?.is_some() {
        let foreground = format!("{name}{FOREGROUND_SUFFIX}");
        for key in [name, &store::history_key(name), &foreground] {
            store::write(&client, &pool.status_topic(), key, None).await?;
        }
    }
    Ok(())
}

/// The steps of `delete` in `flow/runtime/src/state/changelog.rs`.
async fn delete_state(
    caller: &Caller,
    client: &Arc<Client>,
    pool: &Pool,
    job: &str,
) -> ApiResult<()> {
    let id = &pool.client_id(job);
    let fenced = Producer::transactional(Arc::clone(client), id, FENCING_TIMEOUT).await;
    drop(fenced.map_err(ProduceError::into_cause)?);
    client.delete_group(id).await?;
    for topic in state_topics(caller, pool, job)? {
        client.delete_topic(&topic).await?;
        let gone = async {
            while client.find_topic(&topic).await?.is_some() {
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        timeout(REQUEST_TIMEOUT, gone).await.unwrap_or_else(|_| {
            let message = format!("topic '{topic}' still exists; is the job running elsewhere?");
            Err(ApiError::new(409, message))
        })?;
    }
    // The fenced runner may have reported the offsets of its last commit meanwhile.
    Ok(client.delete_group(id).await?)
}
