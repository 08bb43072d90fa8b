//! The temporary credentials of a role, which `object_store` fetches and renews.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig};
use reqwest::header::{AUTHORIZATION, HeaderValue};

use super::chain::Trust;
use super::{Credentials, variable};
use crate::http::{client_builder, parse_url, root_cause};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A response with credentials has a few KiB.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The service that issues the credentials.
pub(super) enum Role {
    WebIdentity {
        token_file: String,
        arn: String,
        session_name: Option<String>,
    },
    Container,
    Instance,
}

impl Role {
    /// Returns the credentials that the service at `url` issues.
    pub(super) fn credentials(self, url: &str, trust: Trust<'_>) -> Result<Credentials, String> {
        let parsed = parse_url(url).map_err(|error| error.to_string())?;
        let trust = (parsed.scheme() == "https").then(trust).transpose()?;
        // An idle connection would belong to the runtime that made it, which may have ended.
        let mut client = client_builder(trust.as_deref())
            .timeout(TIMEOUT)
            .pool_max_idle_per_host(0);
        if matches!(self, Self::Container | Self::Instance) {
            client = client.no_proxy();
        }
        let transport = Transport {
            client: client.build().map_err(|error| root_cause(&error))?,
            is_container: matches!(self, Self::Container),
        };

        // The library offers its providers only as a part of a bucket's client.
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name("unused")
            .with_http_connector(transport)
            .with_retry(RetryConfig {
                max_retries: 3,
                ..RetryConfig::default()
            });
        let builder = match self {
            Self::WebIdentity {
                token_file,
                arn,
                session_name,
            } => {
                if let Some(name) = session_name {
                    builder = builder.with_config(Key::RoleSessionName, name);
                }
                builder
                    .with_config(Key::WebIdentityTokenFile, token_file)
                    .with_config(Key::RoleArn, arn)
                    .with_config(Key::StsEndpoint, url)
            }
            // Without a token file the library falls back to instance metadata. The token is
            // optional, so the transport adds it.
            Self::Container => builder
                .with_config(Key::ContainerCredentialsFullUri, url)
                .with_config(Key::ContainerAuthorizationTokenFile, "/dev/null"),
            Self::Instance => builder.with_metadata_endpoint(url.trim_end_matches('/')),
        };
        let store = builder.build().map_err(|error| error.to_string())?;
        Ok(Credentials(store.credentials().clone()))
    }
}

/// Adds a container's token to requests, limits responses, and keeps secrets out of errors.
#[derive(Clone, Debug)]
struct Transport {
    client: reqwest::Client,
    is_container: bool,
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if self.is_container {
            match container_token().map_err(invalid)? {
                Some(token) => request.headers_mut().insert(AUTHORIZATION, token),
                None => request.headers_mut().remove(AUTHORIZATION),
            };
        }

        let (head, body) = self.client.call(request).await?.into_parts();
        let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::<u8>::new());
        while let Some(chunk) = chunks.next().await.transpose()? {
            if bytes.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(invalid("the response exceeds 1 MiB".to_owned()));
            }
            bytes.extend_from_slice(&chunk);
        }
        if !head.status.is_success() {
            bytes = error_summary(&String::from_utf8_lossy(&bytes)).into_bytes();
        }
        Ok(HttpResponse::from_parts(head, bytes.into()))
    }
}

/// Returns an error that is not retried.
fn invalid(cause: String) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Decode, cause.into())
}

fn container_token() -> Result<Option<HeaderValue>, String> {
    let read = |path: String| {
        std::fs::read_to_string(&path)
            .map_err(|error| format!("cannot read token file {path}: {error}"))
    };
    let of_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(read);
    let token = of_file
        .transpose()?
        .or_else(|| variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"));
    let header = token.map(|token| HeaderValue::from_str(token.trim()));
    header.transpose().map_err(|error| error.to_string())
}

/// Returns the elements `Code` and `Message` of a refusal. Its others can repeat the token.
fn error_summary(body: &str) -> String {
    let elements = ["Code", "Message"].into_iter().filter_map(|name| {
        let (text, _) = body.split_once(&format!("<{name}>"))?.1.split_once('<')?;
        Some(format!("<{name}>{text:.400}</{name}>").replace(char::is_control, " "))
    });
    elements.collect()
}

#[cfg(test)]
mod tests {
    use super::error_summary;

    #[test]
    fn only_the_code_and_message_of_a_refusal_are_kept() {
        let body = "<ErrorResponse><Error><Code>ExpiredToken</Code><Message>a\nb</Message>\
            <Token-0>secret</Token-0></Error></ErrorResponse>";
        assert_eq!(
            error_summary(body),
            "<Code>ExpiredToken</Code><Message>a b</Message>"
        );
        assert_eq!(error_summary("secret"), "");
    }
}
