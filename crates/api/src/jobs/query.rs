//! Queries, whose results are streamed.

use std::collections::BTreeSet;
use std::convert::Infallible;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::stream;
use serde::Deserialize;
use thalweg_client::Pool;
use thalweg_client::sql::{Event, HEARTBEAT_INTERVAL, Options, Problem, Request, Tunnel};
use thalweg_model::acl::{Operation, ResourceType};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{interval, timeout};
use utoipa::ToSchema;

use super::authorization::Authorizer;
use super::pools::{InPool, PoolParameter};
use super::{Slots, default_zone, options_of, send_to_worker};
use crate::admin::{allows, image};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;
use crate::limits::{CREDENTIALS_TTL, REQUEST_TIMEOUT};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Statements {
    /// Separated by semicolons.
    sql: String,
    /// The time zone of declared tables; UTC by default.
    #[serde(default = "default_zone")]
    zone: String,
    /// End after the first result, which may then have a million rows and 128 MiB.
    #[serde(default)]
    export: bool,
}

/// Runs SQL with the caller's rights. It needs READ on `_flow-queries`. Closing the connection
/// cancels a query.
///
/// Each line of the response is empty, or an object with one of `columns`, `kinds`, `rows`, `notice`,
/// `completed` for a statement that has changed the cluster, and at last `done` or `error`.
#[utoipa::path(post, path = "/sql", operation_id = "run_sql", tag = "jobs", params(PoolParameter), request_body = Statements,
    responses((status = OK, content_type = "application/x-ndjson", body = String),
        (status = SERVICE_UNAVAILABLE, body = ApiError, description = "No worker responds")))]
pub(super) async fn run(
    caller: Caller,
    InPool(pool): InPool,
    State(slots): State<Slots>,
    Body(Statements { sql, zone, export }): Body<Statements>,
) -> ApiResult<impl IntoResponse> {
    // Even a query that reads no topic takes a worker's memory, disk and CPU.
    let topic = pool.queries_topic();
    if !caller.is_authorized(Operation::Read, (ResourceType::Topic, &topic)) {
        let message = format!("cannot run SQL: that needs READ on topic '{topic}'");
        return Err(ApiError::new(403, message));
    }

    let readable = readable_topics(&caller)?;
    let request = Request::Query {
        sql,
        zone,
        readable: readable.clone(),
        options: Options {
            is_export: export,
            ..options_of(&caller)
        },
    };

    let (mut tunnel, slot) = send_to_worker(&caller, &pool, slots, &request).await?;
    let (sender, mut lines) = mpsc::channel(1);
    // Runs as a task, because the worker must be notified when the response is dropped.
    Handle::current().spawn(async move {
        let relayed = relay(&mut tunnel, &caller, &pool, &readable, &sender).await;
        tunnel.close().await;
        drop(slot);
        if let Err(ApiError { message, .. }) = relayed {
            let position = None;
            drop(
                sender
                    .send(Event::Error(Problem { message, position }).line())
                    .await,
            );
        }
    });

    let lines = stream::poll_fn(move |context| {
        lines
            .poll_recv(context)
            .map(|line| line.map(Ok::<_, Infallible>))
    });
    Ok((
        [(CONTENT_TYPE, "application/x-ndjson")],
        axum::body::Body::from_stream(lines),
    ))
}

pub(super) fn readable_topics(caller: &Caller) -> ApiResult<BTreeSet<String>> {
    let image = image(caller)?;
    let names = image.topics().map(|topic| &*topic.name);
    let readable = names.filter(|name| allows(caller, Operation::Read, name));
    Ok(readable.map(str::to_owned).collect())
}

/// Relays results until the worker finishes, the client disconnects, or the caller loses a right
/// that the query may be using.
async fn relay(
    tunnel: &mut Tunnel,
    caller: &Caller,
    pool: &Pool,
    readable: &BTreeSet<String>,
    lines: &mpsc::Sender<Vec<u8>>,
) -> ApiResult<()> {
    let (mut heartbeats, mut checks) = (interval(HEARTBEAT_INTERVAL), interval(CREDENTIALS_TTL));
    heartbeats.reset();
    checks.reset();
    let (mut authorizer, topic) = (Authorizer::new(caller, pool), pool.queries_topic());
    loop {
        let line = tokio::select! {
            () = lines.closed() => return Ok(()),
            message = tunnel.receive() => match message? {
                Some(line) => line,
                None => return Ok(()),
            },
            _ = heartbeats.tick() => {
                tunnel.send(Vec::new()).await?;
                // Keeps proxies from closing the response of a quiet query.
                b"\n".to_vec()
            }
            _ = checks.tick() => {
                caller.revalidate().await?;
                let mut needed = readable.iter().chain([&topic]);
                if let Some(lost) = needed.find(|name| !allows(caller, Operation::Read, name)) {
                    return Err(ApiError::new(403, format!("READ on topic '{lost}' was revoked; run the query again")));
                }
                continue;
            }
        };
        if let Some(verdict) = authorizer.on_line(&line) {
            tunnel.send(verdict).await?;
            continue;
        }
        let stalled = |_| ApiError::new(408, "the results were not read in time");
        drop(
            timeout(REQUEST_TIMEOUT, lines.send(line))
                .await
                .map_err(stalled)?,
        );
    }
}
