//! The routes for metrics and probes.

use std::convert::Infallible;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::sync::{Semaphore, mpsc};

use super::{Body, Names, Query, query};
use crate::limits::METRICS_REQUESTS_MAX;

type Queries = State<mpsc::Sender<Query>>;
type Failure = (StatusCode, String);

const METRICS: &str = "/metrics";

static PAGES: Semaphore = Semaphore::const_new(METRICS_REQUESTS_MAX);

pub(super) struct Routers {
    /// For `thalweg.metrics.listener`.
    pub(super) metrics: Router,
    /// For `thalweg.http.listeners`, where the API authenticates requests for metrics.
    pub(super) added: Router,
}

/// `public` is what a scraper without credentials gets. `api` builds the routes of the API, which
/// include those that it is given.
pub(super) fn routers(
    queries: &mpsc::Sender<Query>,
    public: Names,
    api: Option<impl FnOnce(Router) -> Router>,
) -> Routers {
    let as_text = |routes: Router<_>| {
        routes
            .route_layer(map_response(plain_text))
            .with_state(queries.clone())
    };
    let page =
        |names| as_text(Router::new().route(METRICS, get(move |queries| metrics(queries, names))));
    let probes = as_text(
        Router::new()
            .route("/livez", get(live))
            .route("/readyz", get(ready))
            // Redpanda's health checks use this path on the same port.
            .route("/v1/status/ready", get(ready)),
    );

    let Some(api) = api else {
        let routes = "not found; the routes are /metrics, /livez and /readyz\n";
        let all = probes
            .merge(page(public))
            .fallback(async move || (StatusCode::NOT_FOUND, routes));
        return Routers {
            metrics: all.clone(),
            added: all,
        };
    };
    let added = probes.merge(api(page(Names::Shown)));
    let metrics = match public {
        Names::Shown => page(public).merge(added.clone()),
        Names::Withheld => added
            .clone()
            .layer(from_fn_with_state(queries.clone(), serve_anonymous_scraper)),
    };
    Routers { metrics, added }
}

/// A request for the metrics that has credentials goes on to the API, which checks them.
async fn serve_anonymous_scraper(queries: Queries, request: Request, next: Next) -> Response {
    if request.uri().path() != METRICS || request.headers().contains_key(header::AUTHORIZATION) {
        return next.run(request).await;
    }
    plain_text(metrics(queries, Names::Withheld).await.into_response()).await
}

async fn plain_text(mut response: Response) -> Response {
    let text = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, text);
    // Simple health checks read until the connection ends.
    response
        .headers_mut()
        .insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

async fn metrics(State(queries): Queries, names: Names) -> Result<axum::body::Body, Failure> {
    let permit = PAGES.acquire().await;
    let (sender, mut pieces) = mpsc::channel(1);
    let sent = queries.send(Query::Metrics(names, Body(sender))).await;
    sent.map_err(|_closed| stopping())?;
    let stream = futures_util::stream::poll_fn(move |context| {
        let _held = &permit;
        pieces
            .poll_recv(context)
            .map(|piece| piece.map(Ok::<_, Infallible>))
    });
    Ok(axum::body::Body::from_stream(stream))
}

async fn live(State(queries): Queries) -> Result<&'static str, Failure> {
    query(&queries, Query::Live).await.ok_or_else(stopping)?;
    Ok("alive\n")
}

async fn ready(State(queries): Queries, uri: Uri) -> Result<String, Failure> {
    let accepts_full_disk = uri.query() == Some("exclude=full-disk");
    match query(&queries, |sender| Query::Ready(accepts_full_disk, sender))
        .await
        .ok_or_else(stopping)?
    {
        Ok(problems) => Ok(problems
            .iter()
            .fold("ready\n".to_owned(), |page, problem| page + problem + "\n")),
        Err(reason) => Err((StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))),
    }
}

fn stopping() -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, "stopping\n".to_owned())
}
