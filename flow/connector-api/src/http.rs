//! The HTTP client of connectors, and the pauses that servers request.

use std::time::{Duration, SystemTime};

use reqwest::ClientBuilder;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};
use url::Url;

use crate::{Error, Result};

/// The longest pause that a server can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3600);

/// A client that trusts the machine's CA certificates and follows no redirects.
pub fn client_builder(url: &Url) -> Result<ClientBuilder> {
    let trust = match thalweg_client::trust(&[]) {
        Err(cause) if url.scheme() == "https" => return Err(cause.into()),
        trust => trust.ok(),
    };
    Ok(thalweg_client::http::client_builder(trust.as_deref()))
}

/// The error for a response after which the request is repeated, but not before its `Retry-After`.
#[expect(clippy::disallowed_methods, reason = "a pause changes no result")]
pub fn retry_later(cause: String, headers: &HeaderMap) -> Error {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let seconds = text(RETRY_AFTER).and_then(|text| text.parse().ok());
    let pause = seconds.map(Duration::from_secs).or_else(|| {
        // The server's clock may differ from this one.
        let now = date(DATE).unwrap_or_else(SystemTime::now);
        date(RETRY_AFTER)?.duration_since(now).ok()
    });
    match pause {
        Some(pause) => Error::Throttled(cause, pause.min(RETRY_AFTER_MAX)),
        None => Error::Unavailable(cause),
    }
}
