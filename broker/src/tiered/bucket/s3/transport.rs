//! The HTTP client under `object_store`: our trust settings, limits on time and size, and checks
//! that the library omits.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use reqwest::header::{CONTENT_LENGTH, CONTENT_RANGE, HeaderValue, RANGE};
use reqwest::{StatusCode, Url};
use rustls::ClientConfig;
use thalweg_cli::http::{client_builder, root_cause};
use thalweg_credentials::keystore;
use thalweg_credentials::tls::{self, ServerVerification};
use thalweg_metadata::start::TieredSettings;

use super::variable;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest wait for a response, and for more of its body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The slowest transfer that is waited for: 64 KB/s.
const BYTES_PER_MS: usize = 64;

/// Servers close idle connections after 5 s or more.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Largest response, unless a larger range was requested. A listing page has 1,000 keys of up to 1
/// KiB.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Characters of a server's error message that are logged.
const ERROR_CHARS_MAX: usize = 500;

#[derive(Clone, Debug)]
pub(super) struct Transport {
    client: reqwest::Client,
    /// Set if the responses are listings: the folder to remove from their keys.
    listed_folder: Option<String>,
}

/// The loggable part of an S3 error. Other elements can repeat the session token.
#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorBody {
    code: String,
    message: String,
}

impl Transport {
    /// A transport to the bucket at `url`.
    pub(super) fn new(url: &str, settings: &TieredSettings) -> Result<Self, String> {
        let source = "thalweg.tiered.s3.endpoint";
        let url = Url::parse(url).map_err(|error| format!("invalid URL in {source}: {error}"))?;
        let trust = match url.scheme() {
            "https" => Some(trust(settings, false)?),
            "http" => None,
            _ => return Err(format!("{source} must start with https:// or http://")),
        };
        let builder = client_builder(trust.as_deref())
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT);
        Ok(Self {
            client: builder.build().map_err(|error| root_cause(&error))?,
            listed_folder: None,
        })
    }

    pub(super) fn for_listings(mut self, folder: &str) -> Self {
        self.listed_folder = Some(folder.to_owned());
        self
    }
}

pub(super) fn trust(
    settings: &TieredSettings,
    adds_system: bool,
) -> Result<Arc<ClientConfig>, String> {
    let mut trusted = Vec::new();
    let file = settings.ca_file.clone();
    if let Some(path) = file.or_else(|| variable("SSL_CERT_FILE")) {
        let failed = |cause: String| format!("cannot read CA certificates from {path}: {cause}");
        let bytes = std::fs::read(&path).map_err(|error| failed(error.to_string()))?;
        trusted = keystore::trusted(&bytes, None).map_err(|error| failed(error.to_string()))?;
    }
    if trusted.is_empty() || adds_system {
        trusted.extend(keystore::system_certificates().unwrap_or_default());
    }
    if trusted.is_empty() {
        return Err("no system CA certificates found; set thalweg.tiered.s3.ca.file".to_owned());
    }
    let proof = ServerVerification {
        trusted,
        by_name: true,
    };
    tls::client(proof, None).map_err(|error| error.to_string())
}

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let range = requested_range(&request);
        let expected = range.map_or(RESPONSE_BYTES_MAX, |(_, length)| length);
        let sent = request.body().content_length();
        let (mut head, body) = within(sent, self.client.call(request)).await??.into_parts();
        let mut body = within(expected, read(body, expected.max(RESPONSE_BYTES_MAX))).await??;
        if !head.status.is_success() {
            body = error_summary(&body).into();
        } else if let Some(folder) = &self.listed_folder {
            body = listing(&body, folder)?.into();
        } else if head.status == StatusCode::OK
            && let Some((0, length)) = range
            && (1..=length).contains(&body.len())
        {
            // A server may send 200 if the range covers the whole object; the library accepts only
            // 206.
            let whole = format!("bytes 0-{}/{}", body.len() - 1, body.len());
            head.status = StatusCode::PARTIAL_CONTENT;
            head.headers.insert(CONTENT_RANGE, header(&whole)?);
        }

        head.headers.insert(CONTENT_LENGTH, body.len().into());
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// An error that is not retried.
fn invalid(cause: &str) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Decode, cause.into())
}

fn header(text: &str) -> Result<HeaderValue, HttpError> {
    HeaderValue::from_str(text).map_err(|error| invalid(&error.to_string()))
}

/// The first byte and the length of a request's `Range`.
fn requested_range(request: &HttpRequest) -> Option<(usize, usize)> {
    let text = request.headers().get(RANGE)?.to_str().ok()?;
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last): (usize, usize) = (first.parse().ok()?, last.parse().ok()?);
    Some((first, last.checked_sub(first)? + 1))
}

/// Applies the timeout for a transfer of `bytes`.
async fn within<T>(bytes: usize, work: impl Future<Output = T>) -> Result<T, HttpError> {
    let transfer_ms = u64::try_from(bytes / BYTES_PER_MS).unwrap_or(u64::MAX);
    let limit = READ_TIMEOUT + Duration::from_millis(transfer_ms);
    tokio::time::timeout(limit, work).await.map_err(|_elapsed| {
        let cause = format!("the request timed out after {} s", limit.as_secs());
        HttpError::new_boxed(HttpErrorKind::Timeout, cause.into())
    })
}

async fn read(body: HttpResponseBody, limit: usize) -> Result<Vec<u8>, HttpError> {
    let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
    while let Some(chunk) = within(0, chunks.next()).await?.transpose()? {
        if bytes.len() + chunk.len() > limit {
            return Err(invalid(&format!("the response exceeds {limit} bytes")));
        }
        bytes.extend_from_slice(&chunk);
    }
    // The cache counts lengths, not capacities.
    bytes.shrink_to_fit();
    Ok(bytes)
}

fn error_summary(body: &[u8]) -> String {
    let error: ErrorBody = quick_xml::de::from_reader(body).unwrap_or_default();
    let text = format!("{} {}", error.code, error.message).replace(char::is_control, " ");
    text.trim().chars().take(ERROR_CHARS_MAX).collect()
}

/// The library would take any XML, such as a proxy's sign-in page, for an empty listing.
fn listing(body: &[u8], folder: &str) -> Result<String, HttpError> {
    let text = String::from_utf8_lossy(body);
    if !text.contains("</ListBucketResult>") {
        let cause = "the response is not an S3 listing; check thalweg.tiered.s3.endpoint";
        return Err(invalid(cause));
    }
    Ok(text.replace(&format!("<Key>{folder}"), "<Key>"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_and_message_of_an_error_are_kept() {
        let s3 = "<Error><Code>ExpiredToken</Code><Message>a\nb</Message><Token-0>secret</Token-0></Error>";
        assert_eq!(error_summary(s3.as_bytes()), "ExpiredToken a b");
        assert_eq!(error_summary(b"secret"), "");
    }

    #[test]
    fn a_web_page_is_not_an_empty_listing() {
        assert!(listing(b"<html>Sign in</html>", "").is_err());
    }

    #[tokio::test]
    async fn a_response_is_limited_in_size() {
        assert_eq!(read(vec![1; 3].into(), 3).await.unwrap(), [1; 3]);
        assert!(read(vec![1; 4].into(), 3).await.is_err());
    }
}
