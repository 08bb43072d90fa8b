//! `/schemas`: by id and by GUID.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use thalweg_registry::{Code, FORMATS, Registry, Version, split_context};
use tokio::time::timeout;

use super::request::{Call, context_name, describe};
use super::store::Replayed;
use super::{Reply, Shared, access, views};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::offload::offload;
use crate::responses::Buffer;

/// The maximum age of the cached state that serves a known id, and how long a request waits for a
/// newer state.
pub(super) const STALENESS: Duration = Duration::from_secs(1);

pub(super) async fn types() -> Json<Value> {
    Json(json!(FORMATS))
}

/// The response can hold every schema, so it is built off the HTTP thread.
pub(super) async fn list(State(store): Shared, call: Call) -> ApiResult<Response> {
    let responses = Arc::clone(&call.caller.guard.responses);
    let (call, mut large) = (Arc::new(call), None);
    loop {
        let (is_large, call) = (large.is_some(), Arc::clone(&call));
        let buffer = Buffer::new(responses.charge(), large.take());
        let bytes_max = buffer.bytes_max();
        let registry = Arc::clone(&store.current().await?.registry);
        match offload(move || write_list(&registry, &call, buffer)).await? {
            Some(buffer) => return Ok(buffer.into_response()),
            None if is_large => {
                let message = format!("the list exceeds {bytes_max} bytes: use offset and limit");
                return Err(ApiError::new(413, message));
            }
            None => large = Some(responses.large().await?),
        }
    }
}

/// Returns nothing if the buffer has no room.
fn write_list(registry: &Registry, call: &Call, mut buffer: Buffer) -> ApiResult<Option<Buffer>> {
    // Unlike `/subjects`, this route lists only the default context unless a prefix names another.
    let has_prefix = !call.get("subjectPrefix").is_empty();
    let all = registry
        .all()
        .filter(|it| has_prefix || split_context(&it.subject).0.is_empty());
    let mut all: Vec<_> = all.filter(|it| call.lists(it)).collect();
    if call.flag("latestOnly") {
        let subjects = all.chunk_by(|a, b| a.subject == b.subject);
        all = subjects.filter_map(|it| it.last().copied()).collect();
    }

    buffer.bytes.push(b'[');
    for (index, version) in call.selected(all)?.enumerate() {
        if !buffer.append(if index == 0 { "" } else { "," }, &describe(version), 1) {
            return Ok(None);
        }
    }
    buffer.bytes.push(b']');
    Ok(Some(buffer))
}

/// The versions with the id or GUID that the caller may see; at least one.
fn matching_versions<'a>(
    registry: &'a Registry,
    call: &'a Call,
) -> ApiResult<impl Iterator<Item = &'a Version>> {
    let id = call.get("id").parse().ok();
    let by_id = id
        .into_iter()
        .flat_map(move |id| registry.iter_with_id(id, &registry.unaliased(&call.subject)));
    visible(
        by_id.chain(registry.iter_with_guid(call.get("guid"))),
        &call.caller,
    )
}

/// Those of a schema's versions that the caller may see; at least one.
pub(super) fn visible<'a>(
    all: impl Iterator<Item = &'a Version>,
    caller: &'a Caller,
) -> ApiResult<impl Iterator<Item = &'a Version>> {
    let mut all = all.peekable();
    let is_known = all.peek().is_some();
    let mut visible = all
        .filter(|it| {
            access::can_describe(caller, &it.subject)
                || !views::view_subjects(caller, &it.subject).is_empty()
        })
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

async fn find(store: &Shared, call: &Call) -> ApiResult<Version> {
    find_as(store, call, |_, version| version.clone()).await
}

/// An id never changes its schema, so a known one is served even while the topic is unavailable.
async fn find_as<T>(
    State(store): &Shared,
    call: &Call,
    convert: fn(&Replayed, &Version) -> T,
) -> ApiResult<T> {
    let first = |state: &Replayed| {
        matching_versions(&state.registry, call)?
            .next()
            .map(|version| convert(state, version))
            .ok_or_else(|| ApiError::not_found("Schema not found"))
    };

    let (known, is_fresh) = {
        let state = store.cached().await;
        (first(&state), state.is_newer_than(STALENESS))
    };

    let current = async { first(&*store.current().await?) };
    Ok(match known {
        Ok(known) if is_fresh => known,
        Ok(known) => match timeout(STALENESS, current).await {
            Ok(Err(error)) if error.error_code / 100 < 500 => return Err(error),
            Ok(Ok(version)) => version,
            _ => known,
        },
        Err(_) => current.await?,
    })
}

/// The text of a schema, in the requested `format`.
pub(super) async fn formatted(
    store: &super::Store,
    call: &Call,
    version: Version,
) -> ApiResult<String> {
    let format = match &*call.get("format").to_ascii_lowercase() {
        "serialized" => Registry::serialized,
        "resolved" => Registry::resolved,
        _ => return Ok(version.schema.schema),
    };
    store
        .compute(move |state| Ok(format(&state.registry, &version)?))
        .await
}

/// A version with its [formatted] text. The GUID is that of the stored text, by which consumers
/// find it.
pub(super) async fn describe_formatted(
    store: &super::Store,
    call: &Call,
    version: Version,
) -> Reply {
    let mut description = describe(&version);
    description["schema"] = formatted(store, call, version).await?.into();
    Ok(Json(description))
}

pub(super) async fn by_id(store: Shared, call: Call) -> ApiResult<Response> {
    if call.wants_stored_form() {
        return Ok(find_as(&store, &call, Replayed::describe)
            .await?
            .into_response());
    }
    let version = find(&store, &call).await?;
    let highest = store.cached().await.registry.highest_id(&version.subject);
    let mut reply = describe_formatted(&store, &call, version).await?;
    if call.flag("fetchMaxId") {
        reply.0["maxId"] = highest.into();
    }
    Ok(reply.into_response())
}

pub(super) async fn ids(State(store): Shared, call: Call) -> Reply {
    let state = store.current().await?;
    let ids =
        matching_versions(&state.registry, &call)?.map(|it| (context_name(&it.subject), it.id));
    let ids = ids.collect::<BTreeSet<_>>().into_iter();
    call.page(ids.map(|(context, id)| json!({"context": context, "id": id})))
}

pub(super) async fn text(store: Shared, call: Call) -> ApiResult<String> {
    formatted(&store, &call, find(&store, &call).await?).await
}

pub(super) async fn subjects(State(store): Shared, call: Call) -> Reply {
    let state = store.current().await?;
    let listed = matching_versions(&state.registry, &call)?.filter(|it| call.lists(it));
    let mut subjects = BTreeSet::new();
    for version in listed {
        subjects.insert(version.subject.clone());
        subjects.extend(views::view_subjects(&call.caller, &version.subject));
    }
    call.page(subjects)
}

pub(super) async fn versions(State(store): Shared, call: Call) -> Reply {
    let state = store.current().await?;
    let listed = matching_versions(&state.registry, &call)?.filter(|it| call.lists(it));
    call.page(listed.map(|it| json!({"subject": it.subject, "version": it.version})))
}
