//! Listing, storing and deleting SmartModules.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_client::check_text;
use thalweg_wire::messages::{
    DeleteSmartModulesRequest, DescribeSmartModulesRequest, StoreSmartModuleRequest,
};
use utoipa::ToSchema;

use super::image;
use super::listing::{Listing, Paging};
use crate::caller::Caller;
use crate::error::ApiResult;
use crate::extract::Query;

#[derive(Serialize, ToSchema)]
pub(super) struct SmartModule {
    name: String,
    kind: String,
    bytes: i32,
    sha256: String,
    /// Milliseconds since 1970.
    stored_at: i64,
    /// The topics and views that use it.
    topics: Vec<String>,
    /// Those of them that still run an earlier version, with its SHA-256.
    outdated: BTreeMap<String, String>,
}

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Upload {
    /// Replace a module of that name. Topics keep the old version until their transforms are set
    /// again.
    #[serde(default)]
    replace: bool,
}

/// Lists SmartModules. Sorts by `name`, `kind`, `bytes` or `stored_at`.
#[utoipa::path(get, path = "/smartmodules", operation_id = "list_smartmodules", tag = "smartmodules", params(Paging),
    responses((status = OK, body = Listing<SmartModule>)))]
pub(super) async fn list(
    caller: Caller,
    Query(paging): Query<Paging>,
) -> ApiResult<Json<Listing<SmartModule>>> {
    let response = caller
        .client()
        .send(&DescribeSmartModulesRequest::default())
        .await?;
    for it in &response.smart_modules {
        check_text(
            it.error_code,
            it.error_message.as_ref(),
            "cannot list SmartModules",
        )?;
    }

    let image = image(&caller)?;
    let earlier_version = |module: &str, current: &str, topic: &str| {
        let mut used = image.topic(topic)?.modules.iter();
        let hash = used.find(|it| *it.name == *module)?.hash;
        let hash = hash.map(|byte| format!("{byte:02x}")).concat();
        (hash != current).then(|| (topic.to_owned(), hash))
    };
    let modules = response.smart_modules.into_iter().map(|it| SmartModule {
        outdated: (it.topics.iter())
            .filter_map(|topic| earlier_version(&it.name, &it.hash, topic))
            .collect(),
        name: it.name.into(),
        kind: it.kind.into(),
        bytes: it.bytes,
        sha256: it.hash.into(),
        stored_at: it.stored_at_ms,
        topics: it.topics.into_iter().map(String::from).collect(),
    });

    let found = modules.filter(|it| paging.matches_search(&it.name));
    let sortable = ["name", "kind", "bytes", "stored_at"];
    Ok(Json(paging.sorted(found.collect(), &sortable)?))
}

/// Stores a WebAssembly module, which may be gzipped.
#[utoipa::path(put, path = "/smartmodules/{module}", operation_id = "store_smartmodule", tag = "smartmodules", params(("module" = String, Path), Upload),
    request_body(content = String, content_type = "application/wasm"), responses((status = NO_CONTENT)))]
pub(super) async fn store(
    caller: Caller,
    Path(name): Path<String>,
    Query(upload): Query<Upload>,
    module: Bytes,
) -> ApiResult<StatusCode> {
    let request = StoreSmartModuleRequest {
        name: name.as_str().into(),
        module,
        replace: upload.replace,
        validate_only: false,
    };
    let response = caller.client().send(&request).await?;
    let subject = format!("cannot store SmartModule '{name}'");
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        &subject,
    )?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a SmartModule that no topic uses.
#[utoipa::path(delete, path = "/smartmodules/{module}", operation_id = "delete_smartmodule", tag = "smartmodules", params(("module" = String, Path)),
    responses((status = NO_CONTENT)))]
pub(super) async fn delete(caller: Caller, Path(name): Path<String>) -> ApiResult<StatusCode> {
    let request = DeleteSmartModulesRequest {
        names: vec![name.as_str().into()],
    };
    let subject = format!("cannot delete SmartModule '{name}'");
    for result in caller.client().send(&request).await?.results {
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
    }
    Ok(StatusCode::NO_CONTENT)
}
