//! HTTP requests, with the names of SDF's crate `sdf-http`. The host sends them.

use anyhow::{Context, Result};
pub use http;

use crate::driver::{from_json, to_json};
use crate::host::{self, HTTP};

/// The functions that wait for the response, as all do.
pub mod blocking {
    pub use super::{get, send};
}

/// A response with its whole body. It dereferences to the [`http::Response`].
#[derive(Debug)]
pub struct ByteResponse(http::Response<Vec<u8>>);

impl ByteResponse {
    /// The body.
    pub fn as_slice(&self) -> &[u8] {
        self.0.body()
    }

    /// The body.
    pub fn into_body(self) -> Vec<u8> {
        self.0.into_body()
    }

    /// The body as UTF-8.
    pub fn text(&self) -> Result<String> {
        crate::driver::from_text(self.as_slice())
    }
}

impl std::ops::Deref for ByteResponse {
    type Target = http::Response<Vec<u8>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// The status and the headers of a response.
#[derive(serde::Deserialize)]
struct Head {
    status: u16,
    headers: Vec<(String, String)>,
}

/// Sends a GET request. A status of 400 or above is a response, not an error.
pub fn get(url: impl AsRef<str>) -> Result<ByteResponse> {
    send(http::Request::get(url.as_ref()).body("")?)
}

/// Sends a request.
pub fn send(request: http::Request<impl AsRef<[u8]>>) -> Result<ByteResponse> {
    let mut headers = Vec::new();
    for (name, value) in request.headers() {
        headers.push((name.as_str(), value.to_str()?));
    }
    let (url, method) = (request.uri().to_string(), request.method().as_str());
    let head = to_json(&serde_json::json!({"url": url, "method": method, "headers": headers}))?;
    let mut reply = host::call(HTTP, (0, 0), &head, request.body().as_ref())?;
    let end = reply.iter().position(|byte| *byte == b'\n');
    let body = reply.split_off(end.context("the host sent no head")? + 1);
    let head: Head = from_json(&reply)?;
    let mut response = http::Response::builder().status(head.status);
    for (name, value) in head.headers {
        response = response.header(name, value);
    }
    Ok(ByteResponse(response.body(body)?))
}
