//! The HTTP API of a broker.
//!
//! Handlers use a [`thalweg_client::Client`] whose connections lead into the broker with the
//! caller's principal, so ACLs and quotas are enforced in one place (ADR 0037). They run on the
//! HTTP thread.

mod admin;
mod audit;
mod caller;
mod console;
mod error;
mod extract;
mod guard;
mod jobs;
mod limits;
mod node;
mod offload;
mod records;
mod registry;
mod responses;
mod session;
mod uploads;

use std::sync::Arc;

use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::get;
use axum::{Json, Router};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;

pub use audit::{Audited, RegistryChange};
pub use caller::CLIENT_ID;
pub use node::{Connection, Credentials, Identity, Logins, Node, Policy};
pub use registry::{Inspection, Schemas};
pub use registry::{NoCodec, TopicCodecs};

use crate::guard::Guard;

#[derive(OpenApi)]
#[openapi(info(
    title = "Thalweg",
    description = "Administration and records. Authenticate with Basic, Bearer or a client certificate."
))]
struct Document;

/// The routes below `/api/v1` that need a caller.
fn documented() -> OpenApiRouter {
    OpenApiRouter::new()
        .merge(records::routes())
        .merge(admin::routes())
        .merge(jobs::routes())
}

/// All routes. Each request must carry a [`Connection`] as an extension. Only callers who may
/// describe the cluster reach those of `metrics`.
pub fn router(schemas: &Schemas, policy: Policy, metrics: Router) -> Router {
    let guard = Arc::new(Guard::new(Arc::clone(&schemas.store), policy));

    let versioned =
        |routes| OpenApiRouter::with_openapi(Document::openapi()).nest("/api/v1", routes);
    let (api, mut document) = versioned(documented()).split_for_parts();
    let (sessions, more) = versioned(session::routes(&guard)).split_for_parts();
    document.merge(more);
    let routes = api
        .merge(records::rest_proxy())
        .merge(metrics.route_layer(from_fn(guard::require_describe_cluster)))
        .merge(registry::routes(Arc::clone(&schemas.store)).route_layer(from_fn(audit::registry)))
        .route(
            "/api/v1/openapi.json",
            get(move || async move { Json(document) }),
        )
        .route_layer(from_fn_with_state(Arc::clone(&guard), guard::admit))
        .merge(sessions)
        .merge(console::routes())
        .fallback(records::not_found)
        .layer(from_fn_with_state(guard, guard::isolate_origin));

    Router::new()
        .fallback_service(routes)
        .layer(axum::middleware::map_request(registry::normalize))
}
