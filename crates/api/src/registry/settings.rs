//! `/config` and `/mode`, global and of a subject.

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use serde_json::{Map, Value};

use super::request::{Call, body};
use super::{Reply, Shared, access};

pub(super) async fn config(State(store): Shared, call: Call) -> Reply {
    access::require_to_see_settings(&call.caller, &call.subject)?;
    let state = store.current().await?;
    Ok(Json(
        state
            .registry
            .config(&call.subject, call.flag("defaultToGlobal"))?,
    ))
}

pub(super) async fn set_config(State(store): Shared, call: Call, bytes: Bytes) -> Reply {
    access::require_to_configure(&call.caller, &call.subject)?;
    let changes: Map<String, Value> = body(bytes).await?;
    store
        .change(&call, move |it, call| {
            it.set_config(&call.subject, &changes)
        })
        .await
        .map(Json)
}

pub(super) async fn delete_config(State(store): Shared, call: Call) -> Reply {
    access::require_to_configure(&call.caller, &call.subject)?;
    store
        .change(&call, |it, call| it.delete_config(&call.subject))
        .await
        .map(Json)
}

pub(super) async fn mode(State(store): Shared, call: Call) -> Reply {
    access::require_to_see_settings(&call.caller, &call.subject)?;
    let state = store.current().await?;
    Ok(Json(
        state
            .registry
            .mode(&call.subject, call.flag("defaultToGlobal"))?,
    ))
}

pub(super) async fn set_mode(State(store): Shared, call: Call, bytes: Bytes) -> Reply {
    access::require_to_configure(&call.caller, &call.subject)?;
    let mode = body::<Value>(bytes).await?["mode"]
        .as_str()
        .map(str::to_ascii_uppercase);
    if mode.as_deref() == Some("IMPORT") {
        // An import chooses ids, which all subjects share.
        access::require_to_configure(&call.caller, "")?;
    }
    store
        .change(&call, move |it, call| {
            it.set_mode(&call.subject, mode.as_deref(), call.flag("force"))
        })
        .await
        .map(Json)
}

pub(super) async fn delete_mode(State(store): Shared, call: Call) -> Reply {
    access::require_to_configure(&call.caller, &call.subject)?;
    store
        .change(&call, |it, call| it.delete_mode(&call.subject))
        .await
        .map(Json)
}
