//! The routes of the HTTP listener.

use std::convert::Infallible;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::get;
use tokio::sync::{mpsc, oneshot};

use super::{Body, Query};

type Queries = State<mpsc::Sender<Query>>;
type Failure = (StatusCode, String);

pub(super) fn router(queries: mpsc::Sender<Query>) -> Router {
    let not_found = async || {
        (
            StatusCode::NOT_FOUND,
            "not found; the routes are /metrics, /livez and /readyz\n",
        )
    };
    Router::new()
        .route("/metrics", get(metrics))
        .route("/livez", get(live))
        .route("/readyz", get(ready))
        // Redpanda's health checks use this path on the same port.
        .route("/v1/status/ready", get(ready))
        .fallback(not_found)
        .layer(map_response(async |mut response: Response| {
            let text = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            response.headers_mut().insert(header::CONTENT_TYPE, text);
            response
        }))
        .with_state(queries)
}

async fn metrics(queries: Queries) -> Result<axum::body::Body, Failure> {
    let (sender, mut pieces) = mpsc::channel(1);
    queries
        .send(Query::Metrics(Body(sender)))
        .await
        .map_err(stopping)?;
    let stream = futures_util::stream::poll_fn(move |context| {
        pieces
            .poll_recv(context)
            .map(|piece| piece.map(Ok::<_, Infallible>))
    });
    Ok(axum::body::Body::from_stream(stream))
}

async fn live(queries: Queries) -> Result<&'static str, Failure> {
    query(queries, Query::Live).await?;
    Ok("alive\n")
}

async fn ready(queries: Queries) -> Result<&'static str, Failure> {
    match query(queries, Query::Ready).await? {
        None => Ok("ready\n"),
        Some(why) => Err((StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))),
    }
}

async fn query<T>(queries: Queries, query: fn(oneshot::Sender<T>) -> Query) -> Result<T, Failure> {
    let (sender, result) = oneshot::channel();
    queries.send(query(sender)).await.map_err(stopping)?;
    result.await.map_err(stopping)
}

fn stopping<E>(_closed: E) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, "stopping\n".to_owned())
}
