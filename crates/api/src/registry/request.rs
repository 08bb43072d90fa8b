//! The parameters of a registry request, read as leniently as Confluent does.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thalweg_model::acl::Operation;
use thalweg_registry::{Selector, Version, split_context};

use super::{Reply, Store, access, views};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::{Query, text};
use crate::limits::REGISTRY_BODY_BYTES_MAX;
use crate::offload::offload_large;

#[derive(Clone)]
pub(super) struct Call {
    pub(super) caller: Caller,
    /// From the path, else from the query; empty if there is none.
    pub(super) subject: String,
    /// The path and query parameters.
    parameters: BTreeMap<String, String>,
}

impl<S: Send + Sync> FromRequestParts<S> for Call {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> ApiResult<Self> {
        let caller = Caller::from_request_parts(parts, state).await?;
        let Query(mut parameters) =
            Query::<BTreeMap<String, String>>::from_request_parts(parts, state).await?;
        if !parts.uri.path().starts_with("/schemas/") {
            parameters.retain(|name, _| name != "subject" && name != "version");
        }
        let path = Path::<Vec<(String, String)>>::from_request_parts(parts, state).await;
        parameters.extend(
            path.map_err(|error| ApiError::invalid(error.body_text()))?
                .0,
        );
        let (context, name) = split_context(parameters.get("subject").map_or("", String::as_str));
        Ok(Self {
            caller,
            subject: format!("{context}{name}"),
            parameters,
        })
    }
}

impl Call {
    /// A call on behalf of a request to another API.
    pub(super) fn for_subject(caller: &Caller, subject: &str) -> Self {
        Self {
            caller: caller.clone(),
            subject: subject.to_owned(),
            parameters: BTreeMap::new(),
        }
    }

    /// Brings the state up to date, and follows the subject's alias. The operation must be allowed
    /// under both names. A lookup in a view's subject then goes to that of its source.
    pub(super) async fn resolve(mut self, store: &Store, operation: Operation) -> ApiResult<Self> {
        access::require(&self.caller, operation, &self.subject)?;
        let state = store.current().await?;
        self.subject = state.registry.unaliased(&self.subject);
        access::require(&self.caller, operation, &self.subject)?;
        if operation == Operation::Describe
            && let Some(source) =
                views::source_subject(&self.caller, &state.registry, &self.subject)
        {
            self.subject = source;
        }
        Ok(self)
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.get(name).eq_ignore_ascii_case("true")
    }

    /// Whether the response is a version as it is stored, without another format or additions.
    pub(super) fn wants_stored_form(&self) -> bool {
        self.get("format").is_empty() && !self.flag("fetchMaxId")
    }

    pub(super) fn selector(&self) -> ApiResult<Selector> {
        Ok(self.get("version").parse()?)
    }

    /// Whether a listing has this version.
    pub(super) fn lists(&self, version: &Version) -> bool {
        let prefix = self.get("subjectPrefix");
        let is_named = match prefix.strip_prefix(":*:") {
            Some(prefix) => split_context(&version.subject).1.starts_with(prefix),
            None if !self.parameters.contains_key("subjectPrefix") => true,
            None => {
                let (wanted, own) = (split_context(prefix), split_context(&version.subject));
                wanted.0 == own.0 && own.1.starts_with(wanted.1)
            }
        };
        let is_wanted = if self.flag("deletedOnly") {
            version.deleted
        } else {
            !version.deleted || self.flag("deleted")
        };
        is_named && is_wanted && access::can_describe(&self.caller, &version.subject)
    }

    /// The items that `offset` and `limit` select. A negative limit means no limit.
    pub(super) fn page<T: Serialize>(&self, items: impl IntoIterator<Item = T>) -> Reply {
        Ok(Json(self.selected(items)?.map(|it| json!(it)).collect()))
    }

    /// Applies `offset` and `limit`.
    pub(super) fn selected<I: IntoIterator>(
        &self,
        items: I,
    ) -> ApiResult<impl Iterator<Item = I::Item> + use<I>> {
        let number = |name| match self.get(name) {
            "" => Ok(None),
            text => (text.parse::<i64>().map(|it| usize::try_from(it).ok()))
                .map_err(|error| ApiError::invalid(format!("{name}: {error}"))),
        };
        let items = items.into_iter().skip(number("offset")?.unwrap_or(0));
        Ok(items.take(number("limit")?.unwrap_or(usize::MAX)))
    }
}

pub(super) async fn body<T: DeserializeOwned + Send + 'static>(bytes: Bytes) -> ApiResult<T> {
    check_size(&bytes)?;
    offload_large(bytes.len(), move || {
        serde_json::from_str(&text(&bytes)?)
            .map_err(|error| ApiError::new(422, format!("invalid JSON body: {error}")))
    })
    .await
}

pub(super) fn check_size(body: &[u8]) -> ApiResult<()> {
    if body.len() > REGISTRY_BODY_BYTES_MAX {
        let message = format!("the body exceeds {REGISTRY_BODY_BYTES_MAX} bytes");
        return Err(ApiError::new(413, message));
    }
    Ok(())
}

/// The context of a subject as shown in responses: `.name`, or `.` for the default context.
pub(super) fn context_name(subject: &str) -> &str {
    match split_context(subject).0.trim_matches(':') {
        "" => ".",
        name => name,
    }
}

/// The JSON form of a version in responses.
pub(super) fn describe(version: &Version) -> Value {
    let mut value = json!(version);
    value["guid"] = version.schema.guid().into();
    value["schemaType"] = version.schema.format().into();
    value
}
