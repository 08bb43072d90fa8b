//! Extractors whose rejections are [`ApiError`]s.

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use thalweg_text::encoding::{self, NotText};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::limits::{Memory, SMALL_JSON_BYTES_MAX};
use crate::offload::offload_large;

/// The parameters in the query string.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

/// A JSON body, regardless of its content type. Only a body with records is exempt from the size
/// limit of admin requests.
#[derive(Debug)]
pub(crate) struct Body<T, const HAS_RECORDS: bool = false>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> ApiResult<Self> {
        let query = axum::extract::Query::try_from_uri(&parts.uri);
        Ok(Self(
            query
                .map_err(|error| ApiError::invalid(error.body_text()))?
                .0,
        ))
    }
}

impl<T: DeserializeOwned + Send + 'static, S: Send + Sync, const HAS_RECORDS: bool> FromRequest<S>
    for Body<T, HAS_RECORDS>
{
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> ApiResult<Self> {
        let caller = request.extensions().get::<Caller>().cloned();
        let bytes = Bytes::from_request(request, state).await;
        let bytes = bytes
            .map_err(|error| ApiError::new(error.status().as_u16().into(), error.body_text()))?;
        if !HAS_RECORDS && bytes.len() > SMALL_JSON_BYTES_MAX {
            let memory = Memory(caller.map_or(0, |caller| caller.guard.node.memory_bytes()));
            let bytes_max = memory.admin_body();
            if bytes.len() > bytes_max {
                return Err(ApiError::new(
                    413,
                    format!("the body exceeds {bytes_max} bytes"),
                ));
            }
        }

        offload_large(bytes.len(), move || {
            let parsed = serde_json::from_str(&text(&bytes)?).map(Self);
            parsed.map_err(|error| ApiError::invalid(format!("invalid JSON body: {error}")))
        })
        .await
    }
}

/// A body as text. It may have a byte order mark, as files from Windows do.
pub(crate) fn text(body: &[u8]) -> ApiResult<String> {
    let text = encoding::decode(body).map_err(|NotText { line, encoding }| {
        let name = encoding.name();
        ApiError::invalid(format!(
            "line {line} of the body is not valid {name} text: convert the body to UTF-8"
        ))
    })?;
    Ok(text.into_owned())
}
