//! `/config` and `/mode`, global and of a subject, and the identity of the registry.

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use serde_json::{Map, Value, json};
use thalweg_model::acl::Operation;
use thalweg_registry::subject_from;

use super::request::{Call, body};
use super::{Reply, Shared, access, contract};

pub(super) async fn cluster(call: Call) -> Reply {
    let metadata = call.caller.client().metadata(Some(&[]), false).await?;
    let clusters = json!({
        "kafka-cluster": metadata.cluster_id.map(String::from),
        "schema-registry-cluster": "schema-registry",
    });
    Ok(Json(
        json!({"id": "", "scope": {"path": [], "clusters": clusters}}),
    ))
}

/// A build does not know its commit.
pub(super) async fn version(_: Call) -> Reply {
    Ok(Json(
        json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "unknown"}),
    ))
}

pub(super) async fn config(State(store): Shared, call: Call) -> Reply {
    access::require_to_read_settings(&call.caller, &call.subject)?;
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
    // An empty string or false removes a setting.
    contract::check(|name| changes.get(name).filter(|it| **it != "" && **it != false))?;
    if let Some(alias) = changes
        .get("alias")
        .and_then(Value::as_str)
        .filter(|it| !it.is_empty())
    {
        access::require(
            &call.caller,
            Operation::Describe,
            &subject_from(alias, &call.subject),
        )?;
    }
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
    access::require_to_read_settings(&call.caller, &call.subject)?;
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
