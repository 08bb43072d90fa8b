//! `/schemas`: by id and by GUID.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use thalweg_registry::{Code, FORMATS, Registry, Version};
use tokio::time::timeout;

use super::request::{Call, describe};
use super::{Reply, Shared, access};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::offload::offload;

/// How old the state may be that answers for a known id, and how long a request waits for a newer one.
pub(super) const STALENESS: Duration = Duration::from_secs(1);

pub(super) async fn types() -> Json<Value> {
    Json(json!(FORMATS))
}

/// The response can hold every schema, so it is made beside the HTTP thread.
pub(super) async fn list(State(store): Shared, call: Call) -> ApiResult<Response> {
    let registry = Arc::clone(&store.current().await?.registry);
    offload(move || {
        let mut all: Vec<_> = registry.all().filter(|it| call.lists(it)).collect();
        if call.flag("latestOnly") {
            all = all
                .chunk_by(|a, b| a.subject == b.subject)
                .filter_map(|it| it.last().copied())
                .collect();
        }
        Ok(call.page(all.into_iter().map(describe))?.into_response())
    })
    .await
}

/// The versions with the id or GUID that the caller may see; at least one.
fn holders<'a>(
    registry: &'a Registry,
    call: &'a Call,
) -> ApiResult<impl Iterator<Item = &'a Version>> {
    let all = match call.get("id").parse() {
        Ok(id) => registry.with_id(id, &call.subject),
        Err(_) => registry.with_guid(call.get("guid")),
    };
    visible(all, &call.caller)
}

/// Those of a schema's versions that the caller may see; at least one.
pub(super) fn visible<'a>(
    all: Vec<&'a Version>,
    caller: &'a Caller,
) -> ApiResult<impl Iterator<Item = &'a Version>> {
    let is_known = !all.is_empty();
    let mut visible = all
        .into_iter()
        .filter(|it| access::sees(caller, &it.subject))
        .peekable();
    match visible.peek() {
        Some(_) => Ok(visible),
        None if is_known => Err(ApiError::new(
            40301,
            "not authorized: this needs Describe on a topic that has the schema",
        )),
        None => Err(ApiError::new(
            Code::SchemaNotFound as u32,
            "Schema not found",
        )),
    }
}

/// An id never changes its schema, so a known one is served even while the topic is unavailable.
async fn find(State(store): &Shared, call: &Call) -> ApiResult<Version> {
    let first = |registry: &Registry| {
        let mut all = holders(registry, call)?.cloned();
        all.next()
            .ok_or_else(|| ApiError::not_found("Schema not found"))
    };
    let (known, is_fresh) = {
        let state = store.cached().await;
        (first(&state.registry), state.is_newer_than(STALENESS))
    };
    let current = async { first(&store.current().await?.registry) };
    let version = match known {
        Ok(known) if is_fresh => known,
        Ok(known) => match timeout(STALENESS, current).await {
            Ok(Err(error)) if error.error_code / 100 < 500 => return Err(error),
            Ok(Ok(version)) => version,
            _ => known,
        },
        Err(_) => current.await?,
    };
    formatted(store, call, version).await
}

/// Applies `format=serialized`.
pub(super) async fn formatted(
    store: &super::Store,
    call: &Call,
    mut version: Version,
) -> ApiResult<Version> {
    if !call.get("format").eq_ignore_ascii_case("serialized") {
        return Ok(version);
    }
    store
        .compute(move |state| {
            version.schema.schema = state.registry.serialized(&version)?;
            Ok(version)
        })
        .await
}

pub(super) async fn by_id(store: Shared, call: Call) -> Reply {
    Ok(Json(describe(&find(&store, &call).await?)))
}

pub(super) async fn text(store: Shared, call: Call) -> ApiResult<String> {
    Ok(find(&store, &call).await?.schema.schema)
}

pub(super) async fn subjects(State(store): Shared, call: Call) -> Reply {
    let state = store.current().await?;
    let listed = holders(&state.registry, &call)?.filter(|it| call.lists(it));
    call.page(listed.map(|it| &it.subject).collect::<BTreeSet<_>>())
}

pub(super) async fn versions(State(store): Shared, call: Call) -> Reply {
    let state = store.current().await?;
    let listed = holders(&state.registry, &call)?.filter(|it| call.lists(it));
    call.page(listed.map(|it| json!({"subject": it.subject, "version": it.version})))
}
