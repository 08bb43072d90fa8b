//! Requests to the registry that arrive on a Kafka listener. They pass the same routes, ACLs and
//! audit as those over HTTP.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use thalweg_wire::messages::{CallSchemaRegistryRequest, CallSchemaRegistryResponse};
use tokio::sync::Semaphore;
use tower_service::Service;

use super::Schemas;
use crate::error::{ApiError, ApiResult};
use crate::guard::{self, Guard};
use crate::limits::REGISTRY_BODY_BYTES_MAX;
use crate::{Connection, Policy, audit};

/// Further requests wait, which bounds the memory of responses that are being built.
const CALLS_MAX: usize = 4;
/// Room for the largest schema with every character escaped.
const RESPONSE_BYTES_MAX: usize = 8 * REGISTRY_BODY_BYTES_MAX;

pub(super) struct OverKafka {
    router: OnceLock<Router>,
    calls: Arc<Semaphore>,
}

impl Default for OverKafka {
    fn default() -> Self {
        Self {
            router: OnceLock::new(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
        }
    }
}

/// Listings are left out, because only the HTTP listeners have a budget for large responses.
fn is_offered(request: &Request) -> bool {
    let segments = Vec::from_iter(request.uri().path().split('/').skip(1));
    matches!(
        (request.method().as_str(), &segments[..]),
        (
            "GET",
            ["schemas", "ids" | "guids", _]
                | ["schemas", "ids", _, "subjects"]
                | ["schemas", "guids", _, "ids"]
        ) | ("GET", ["subjects", _, "versions", _])
            | ("POST", ["subjects", _, "versions"])
            | ("POST" | "DELETE", ["subjects", _])
    )
}

impl Schemas {
    /// Responds to a Kafka client that has authenticated as `principal`.
    pub async fn call(
        &self,
        principal: Arc<str>,
        address: SocketAddr,
        request: CallSchemaRegistryRequest,
    ) -> CallSchemaRegistryResponse {
        let connection = Connection {
            address,
            is_loopback: false,
            has_tls: false,
            principal: Some(principal),
        };
        match self.route(connection, request).await {
            Ok(response) => response,
            Err(error) => collect(error.into_response()).await.unwrap_or_default(),
        }
    }

    async fn route(
        &self,
        connection: Connection,
        request: CallSchemaRegistryRequest,
    ) -> ApiResult<CallSchemaRegistryResponse> {
        let request = Request::builder()
            .method(request.method.as_str())
            .uri(request.target.as_str())
            .extension(connection)
            .body(Body::from(request.body));
        let request = request.ok().filter(is_offered).ok_or_else(|| {
            ApiError::not_found("this route is served only by the HTTP listeners")
        })?;

        let unavailable = || ApiError::new(503, "the schema registry is unavailable");
        let permit = Arc::clone(&self.over_kafka.calls).acquire_owned().await;
        let schemas = self.clone();
        let task = self
            .runtime()
            .map_err(|_cause| unavailable())?
            .spawn(async move {
                let _permit = permit;
                let mut router = schemas
                    .over_kafka
                    .router
                    .get_or_init(|| schemas.router())
                    .clone();
                let Ok(response) = router.call(request).await;
                collect(response).await
            });
        task.await.map_err(|_cause| unavailable())?
    }

    fn router(&self) -> Router {
        let policy = Policy {
            logins: crate::Logins::Always,
            anonymous_on_loopback: false,
            anonymous_elsewhere: false,
            hosts: Vec::new(),
        };
        let guard = Arc::new(Guard::new(Arc::clone(&self.store), policy));
        super::routes(Arc::clone(&self.store))
            .route_layer(from_fn(audit::registry))
            .route_layer(from_fn_with_state(Arc::clone(&guard), guard::admit))
            .layer(from_fn_with_state(guard, guard::isolate_origin))
    }
}

async fn collect(response: Response) -> ApiResult<CallSchemaRegistryResponse> {
    let status = response.status().as_u16().cast_signed();
    let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
    let too_large = |_| ApiError::new(413, "the response is too large; use an HTTP listener");
    Ok(CallSchemaRegistryResponse {
        status,
        body: body.map_err(too_large)?,
        ..CallSchemaRegistryResponse::default()
    })
}
