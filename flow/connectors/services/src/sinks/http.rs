//! `http-sink`: one request for each record, in order.

use async_trait::async_trait;
use flow_connector_api::http::{client_builder, retry_later};
use flow_connector_api::sink::{Batch, Batching, Sink, Writer};
use flow_connector_api::values::{Span, Text, host_of, parse_url};
use flow_connector_api::{Backoff, Context, Endpoint, Error, Result};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Client, Method};
use serde::Deserialize;
use url::Url;

use crate::http::{self, Verb};

/// A response is read so that its connection can be used again, unless it is longer than this.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The section `http` of an `http-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Http {
    endpoint: Text,
    method: Option<Verb>,
    #[serde(default)]
    headers: Vec<Text>,
    #[serde(alias = "user-agent")]
    user_agent: Option<Text>,
    http_request_timeout: Option<Span>,
    http_connect_timeout: Option<Span>,
    backoff_min: Option<Span>,
    backoff_max: Option<Span>,
    /// Fluvio's own examples have it, and its sink ignores it.
    #[serde(rename = "interval")]
    _interval: Option<Span>,
}

/// The writer that sends each record as a request.
struct Requests<'a> {
    context: &'a Context,
    client: Client,
    method: Method,
    url: Url,
    headers: HeaderMap,
}

fn parse_endpoint(text: &str) -> Result<Url, String> {
    parse_url("endpoint", text, &["https", "http"])
}

impl Endpoint for Http {
    fn guarantee(&self) -> &'static str {
        "at least once; a repeated request has the same Idempotency-Key"
    }

    fn check(&self) -> Result<(), String> {
        self.endpoint.check(parse_endpoint)?;
        http::check_headers(&self.headers)
    }

    fn backoff(&self) -> Backoff {
        Span::backoff(self.backoff_min, self.backoff_max)
    }
}

#[async_trait(?Send)]
impl Sink for Http {
    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let url = parse_endpoint(&context.resolve(&self.endpoint)?)?;
        let mut headers = http::headers(context, &self.headers, self.user_agent.as_ref())?;
        headers
            .entry(CONTENT_TYPE)
            .or_insert(HeaderValue::from_static("text/html"));
        let client = client_builder(&url)?
            .timeout(Span::or_seconds(self.http_request_timeout, 15))
            .connect_timeout(Span::or_seconds(self.http_connect_timeout, 5));
        Ok(Box::new(Requests {
            context,
            client: client.build().map_err(|cause| cause.to_string())?,
            method: self.method.clone().map_or(Method::POST, |verb| verb.0),
            url,
            headers,
        }))
    }

    fn batching(&self) -> Batching {
        Batching::at_once(1)
    }
}

#[async_trait(?Send)]
impl Writer for Requests<'_> {
    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let (host, topic) = (host_of(&self.url), &self.context.topic_id);
        // A transform can make several records of one.
        for (index, record) in batch.records.iter().enumerate() {
            let Some(body) = &record.value else { continue };
            let offset = record.offset.unwrap_or(batch.from);
            let request = self.client.request(self.method.clone(), self.url.clone());
            let request = request
                .headers(self.headers.clone())
                .header(
                    "Idempotency-Key",
                    format!("{topic}-{}-{offset}-{index}", batch.partition),
                )
                .body(body.clone());
            let mut response = request.send().await.map_err(Error::unavailable(&host))?;
            let mut length = 0;
            while let Ok(Some(bytes)) = response.chunk().await
                && length < RESPONSE_BYTES_MAX
            {
                length += bytes.len();
            }
            let message = format!("{host} responded with {}", response.status());
            match response.status().as_u16() {
                200..300 => {}
                408 | 425 | 429 | 500.. => {
                    return Err(retry_later(message, response.headers()));
                }
                // These would meet every record.
                ..=399 | 401..=405 | 407 | 410 | 415 => return Err(Error::Failed(message)),
                _ => return Err(Error::Rejected(message)),
            }
        }
        Ok(())
    }
}
