//! Deploying a job: a worker checks the script, and the caller's own client stores it.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_client::Pool;
use thalweg_client::sql::{Event, Options, Problem, Request, TunnelError, Verdict};
use thalweg_model::acl::{Operation, ResourceType};
use utoipa::ToSchema;

use super::authorization::require;
use super::pools::{InPool, PoolParameter, audited_name};
use super::query::readable_topics;
use super::{Slots, default_zone, options_of, send_to_worker, store};
use crate::audit::{Audited, PendingAudit};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;

/// Precedes a right that the job would use, and that the caller lacks.
const REFUSAL: &str = "cannot deploy this job: it needs";

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewJob {
    /// A SQL script or a connector file.
    sql: String,
    /// The time zone of a new job; UTC by default.
    #[serde(default = "default_zone")]
    zone: String,
    /// Whether a job of this name is upgraded.
    #[serde(default)]
    replace: bool,
    /// Whether the plan of the change is returned, and nothing is changed.
    #[serde(default)]
    dry_run: bool,
    /// The losses that are accepted, by the names that the plan lists under `requires`.
    #[serde(default)]
    accept: Vec<String>,
}

/// What deploying a script does to the state of its job.
#[derive(Deserialize, Serialize, ToSchema)]
pub(super) struct ChangePlan {
    /// The lines that `thalweg-flow deploy --dry-run` prints.
    steps: Vec<String>,
    /// The flags of `thalweg-flow deploy` that the change needs, without their dashes.
    requires: Vec<String>,
}

/// Deploys a job, as `thalweg-flow deploy` does. It runs with a worker's rights, so this needs READ
/// and WRITE on `_flow-jobs`.
#[utoipa::path(put, path = "/jobs/{job}", operation_id = "deploy_job", tag = "jobs", params(("job" = String, Path), PoolParameter), request_body = NewJob,
    responses((status = NO_CONTENT), (status = OK, body = ChangePlan, description = "A dry run"),
        (status = CONFLICT, body = ApiError),
        (status = UNPROCESSABLE_ENTITY, body = ApiError, description = "The script is invalid; `position` has the line and the column")))]
pub(super) async fn deploy(
    caller: Caller,
    InPool(pool): InPool,
    State(slots): State<Slots>,
    Path(name): Path<String>,
    Body(job): Body<NewJob>,
) -> Response {
    if job.dry_run {
        return check_and_store(&caller, &pool, slots, &name, job)
            .await
            .into_response();
    }
    let pending = PendingAudit::new(caller.clone(), |status| {
        Audited::JobControl("DeployJob", audited_name(&pool, &name), status)
    });
    pending.finish(
        check_and_store(&caller, &pool, slots, &name, job)
            .await
            .into_response(),
    )
}

async fn check_and_store(
    caller: &Caller,
    pool: &Pool,
    slots: Slots,
    name: &str,
    job: NewJob,
) -> ApiResult<Response> {
    let rights = [Operation::Read, Operation::Write];
    store::require(
        caller,
        "deploy a job",
        &rights,
        ResourceType::Topic,
        &pool.jobs_topic(),
    )?;
    let request = Request::Plan {
        sql: job.sql,
        zone: job.zone,
        name: name.to_owned(),
        readable: readable_topics(caller)?,
        options: Options {
            dry_run: job.dry_run,
            accept: job.accept,
            ..options_of(caller)
        },
    };
    match check(caller, pool, slots, &request).await? {
        (_, Event::Checked { exists: true, .. }) if !job.replace => Err(ApiError::new(
            409,
            format!("job '{name}' exists; choose another name, or replace it"),
        )),
        (Some(Event::Change { plan, .. }), Event::Checked { .. }) if job.dry_run => {
            let plan = ChangePlan::deserialize(plan).map_err(|_cause| invalid_response())?;
            Ok(Json(plan).into_response())
        }
        (Some(Event::Change { deployment, .. }), Event::Checked { .. }) => {
            if let Some(deployment) = deployment.map(Value::Object) {
                let previous = store::deployment(&caller.client(), pool, name).await?;
                let event = previous.as_ref().map_or("deployed", |_| "upgraded");
                store::change(caller, pool, name, previous.as_ref(), deployment, event).await?;
            }
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        // Such a worker has not asked for the caller's rights either.
        (None, Event::Checked { .. }) => Err(ApiError::new(
            502,
            "a worker of this pool is older than 0.6.0; stop it, start this release instead, and deploy again",
        )),
        (_, Event::Error(Problem { message, position })) => {
            let error = json!({"error_code": 422, "message": message, "position": position});
            Ok((StatusCode::UNPROCESSABLE_ENTITY, Json(error)).into_response())
        }
        _ => Err(invalid_response()),
    }
}

fn invalid_response() -> ApiError {
    ApiError::new(502, "the worker's response is invalid")
}

/// Has a worker validate the script. Returns its [`Event::Change`] and its last event.
async fn check(
    caller: &Caller,
    pool: &Pool,
    slots: Slots,
    request: &Request,
) -> ApiResult<(Option<Event>, Event)> {
    let (mut tunnel, _slot) = send_to_worker(caller, pool, slots, request).await?;
    let mut change = None;
    loop {
        let line = tunnel.receive().await?.ok_or(TunnelError::Lost)?;
        match serde_json::from_slice(&line).map_err(|_cause| invalid_response())? {
            Event::Authorize(statement) => {
                if let Err(refusal) = require(caller, &statement, REFUSAL) {
                    tunnel.close().await;
                    return Err(refusal);
                }
                tunnel
                    .send(json!(Verdict::Allowed).to_string().into_bytes())
                    .await?;
            }
            event @ Event::Change { .. } => change = Some(event),
            Event::Planned(_) => {}
            last @ (Event::Checked { .. } | Event::Error(_)) => return Ok((change, last)),
            Event::Columns(_)
            | Event::Kinds(_)
            | Event::Rows(_)
            | Event::Done { .. }
            | Event::Notice(_)
            | Event::Completed(_) => return Err(invalid_response()),
        }
    }
}
