//! SQL queries and jobs, which a worker of `thalweg-flow` runs (ADR 0039).

mod authorization;
mod control;
mod deploy;
mod leftovers;
mod pools;
mod query;
mod status;
mod store;

use std::sync::Arc;

use serde_json::json;
use thalweg_client::Pool;
use thalweg_client::sql::{Options, Request, Tunnel, TunnelError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::limits::{SQL_BYTES_MAX, SQL_REQUESTS_MAX};

/// One permit for each request in flight to a worker.
type Slots = Arc<Semaphore>;

pub(crate) fn routes() -> OpenApiRouter {
    let stored = OpenApiRouter::new()
        .routes(routes!(pools::list))
        .routes(routes!(status::list))
        .routes(routes!(status::describe, control::delete))
        .routes(routes!(status::script))
        .routes(routes!(status::plan))
        .routes(routes!(control::pause))
        .routes(routes!(control::resume))
        .with_state(store::SharedJobs::default());
    OpenApiRouter::new()
        .routes(routes!(query::run))
        .routes(routes!(deploy::deploy))
        .with_state(Arc::new(Semaphore::new(SQL_REQUESTS_MAX)))
        .merge(stored)
}

fn options_of(caller: &Caller) -> Options {
    Options {
        user: caller.identity.principal.as_deref().map(str::to_owned),
        ..Options::default()
    }
}

fn default_zone() -> String {
    "UTC".to_owned()
}

impl From<TunnelError> for ApiError {
    fn from(error: TunnelError) -> Self {
        Self::new(503, error.to_string())
    }
}

/// Sends a request to a worker. The tunnel has the broker's rights, so the request must carry the
/// caller's permissions.
async fn send_to_worker(
    caller: &Caller,
    pool: &Pool,
    slots: Slots,
    request: &Request,
) -> ApiResult<(Tunnel, OwnedSemaphorePermit)> {
    let (Request::Query { sql, .. } | Request::Plan { sql, .. }) = request;
    if sql.len() > SQL_BYTES_MAX {
        return Err(ApiError::new(
            413,
            format!("the SQL exceeds {SQL_BYTES_MAX} bytes"),
        ));
    }

    pools::require_existing(caller, pool)?;
    let busy = |_| {
        ApiError::new(
            429,
            format!("this node is running {SQL_REQUESTS_MAX} queries; try again later"),
        )
    };
    let slot = slots.try_acquire_owned().map_err(busy)?;
    let mut as_broker = caller.clone();
    as_broker.identity.principal = None;

    let mut tunnel = match Tunnel::connect(as_broker.client(), pool).await {
        Err(TunnelError::NoWorker) if !pool.is_default() => {
            let topic = pool.queries_topic();
            let message = format!(
                "no worker of pool '{pool}' accepts SQL; start `thalweg-flow worker --pool {pool}`, on a secured cluster with `--console on` and READ and WRITE on topic '{topic}'"
            );
            return Err(ApiError::new(503, message));
        }
        connected => connected?,
    };
    tunnel.send(json!(request).to_string().into_bytes()).await?;
    Ok((tunnel, slot))
}
