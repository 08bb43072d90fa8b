//! The routes of Confluent's Schema Registry. The rules are in the crate `registry`; here are the
//! topic, the ACLs and HTTP.

mod access;
mod cache;
mod contract;
mod decoding;
mod encoding;
mod over_kafka;
mod paths;
mod request;
mod schemas;
mod settings;
mod store;
mod subjects;
mod topic_codecs;
mod validation;
mod views;

use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{delete, get, post};

pub(crate) use self::decoding::{Decoded, Parts, RecordDecoder};
pub(crate) use self::encoding::{Codecs, Encoding, SchemaSelection, Source, id_of_text};
pub(crate) use self::paths::normalize;
pub(crate) use self::store::Store;
pub use self::topic_codecs::{NoCodec, TopicCodecs};
pub use self::validation::{Inspection, Schemas};
use crate::error::ApiError;

type Shared = axum::extract::State<Arc<Store>>;
type Reply = crate::error::ApiResult<axum::Json<serde_json::Value>>;

pub(crate) fn routes(store: Arc<Store>) -> Router {
    let config = get(settings::config)
        .put(settings::set_config)
        .delete(settings::delete_config);
    let mode = get(settings::mode)
        .put(settings::set_mode)
        .delete(settings::delete_mode);

    Router::new()
        // The health checks of Confluent's containers request this path.
        .route("/", get(root))
        .route("/schemas", get(schemas::list))
        .route("/schemas/types", get(schemas::types))
        .route("/schemas/guids/{guid}", get(schemas::by_id))
        .route("/schemas/guids/{guid}/ids", get(schemas::ids))
        .route("/schemas/ids/{id}", get(schemas::by_id))
        .route("/schemas/ids/{id}/schema", get(schemas::text))
        .route("/schemas/ids/{id}/subjects", get(schemas::subjects))
        .route("/schemas/ids/{id}/versions", get(schemas::versions))
        .route("/contexts", get(subjects::contexts))
        .route("/contexts/{context}", delete(subjects::delete_context))
        .route("/subjects", get(subjects::list))
        .route("/subjects/{subject}/metadata", get(subjects::with_metadata))
        .route(
            "/subjects/{subject}",
            post(subjects::lookup).delete(subjects::delete),
        )
        .route(
            "/subjects/{subject}/versions",
            get(subjects::versions).post(subjects::register),
        )
        .route(
            "/subjects/{subject}/versions/{version}",
            get(subjects::version).delete(subjects::delete_version),
        )
        .route(
            "/subjects/{subject}/versions/{version}/schema",
            get(subjects::text),
        )
        .route(
            "/subjects/{subject}/versions/{version}/referencedby",
            get(subjects::referrers),
        )
        .route(
            "/compatibility/subjects/{subject}/versions",
            post(subjects::check),
        )
        .route(
            "/compatibility/subjects/{subject}/versions/{version}",
            post(subjects::check),
        )
        .route("/v1/metadata/id", get(settings::cluster))
        .route("/v1/metadata/version", get(settings::version))
        .route("/config", config.clone())
        .route("/config/{subject}", config)
        .route("/mode", mode.clone())
        .route("/mode/{subject}", mode)
        .route_layer(map_response(async |mut response: Response| {
            let media_type = HeaderValue::from_static("application/vnd.schemaregistry.v1+json");
            response
                .headers_mut()
                .insert(header::CONTENT_TYPE, media_type);
            response
        }))
        .with_state(store)
}

impl From<thalweg_registry::Error> for ApiError {
    fn from(error: thalweg_registry::Error) -> Self {
        Self::new(error.code as u32, error.message)
    }
}

/// Sends browsers to the console. Java's HTTP client also accepts HTML by default, but not XHTML.
async fn root(headers: HeaderMap) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
    if accepted.is_some_and(|it| it.contains("application/xhtml+xml")) {
        return Redirect::temporary("ui").into_response();
    }
    "{}".into_response()
}
