//! Records over HTTP: produce, long poll and WebSocket.

mod capped;
mod consume;
mod cursor;
mod extent;
mod page_filter;
mod produce;
mod reader;
mod record_json;
mod rest_proxy;
mod writer;

use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(crate) use rest_proxy::{not_found, routes as rest_proxy};
pub(crate) use writer::{now_ms, send};

pub(crate) fn routes() -> OpenApiRouter {
    OpenApiRouter::new()
        .routes(routes!(consume::poll, produce::produce))
        .routes(routes!(consume::stream))
        .routes(routes!(extent::describe))
}
