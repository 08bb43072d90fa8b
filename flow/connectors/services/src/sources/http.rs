//! `http-source`: polls an endpoint, or follows a streamed response or a WebSocket.

use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::content::{Compression, Decompressor, decode_body};
use flow_connector_api::http::{client_builder, retry_later};
use flow_connector_api::lines::{Line, Lines};
use flow_connector_api::source::{Chunk, Output, Positions, Source};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::{Span, Text, host_of, parse_url};
use flow_connector_api::{Backoff, Context, Endpoint, Error, RECORD_BYTES_MAX, Record, Result};
use futures::{SinkExt, StreamExt};
use reqwest::header::HeaderMap;
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, Response};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at, timeout};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{Connector, connect_async_tls_with_config};
use url::Url;

use crate::http::{self, OutputParts, OutputType, Verb};

/// The timeout for connecting, and for a whole poll.
const TIMEOUT: Duration = Duration::from_secs(60);
const REDIRECTS_MAX: usize = 5;

/// The section `http` of an `http-source`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Http {
    endpoint: Text,
    method: Option<Verb>,
    body: Option<Text>,
    #[serde(default)]
    headers: Vec<Text>,
    #[serde(alias = "user-agent")]
    user_agent: Option<Text>,
    interval: Option<Span>,
    #[serde(default)]
    stream: bool,
    delimiter: Option<String>,
    #[serde(default)]
    output_parts: OutputParts,
    #[serde(default)]
    output_type: OutputType,
    #[serde(default)]
    websocket_config: WebSocket,
}

/// The key `websocket_config` of an `http` section.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct WebSocket {
    subscription_message: Option<Text>,
    #[serde(default)]
    subscription_messages: Vec<Text>,
    ping_interval_ms: Option<std::num::NonZeroU32>,
}

fn parse_endpoint(text: &str) -> Result<Url, String> {
    parse_url("endpoint", text, &["https", "http", "wss", "ws"])
}

impl Endpoint for Http {
    fn guarantee(&self) -> &'static str {
        "best effort: a poll or a stream cannot be read again"
    }

    fn check(&self) -> Result<(), String> {
        if self.delimiter.as_deref() == Some("") {
            return Err("`delimiter` must not be empty".to_owned());
        }
        self.endpoint.check(parse_endpoint)?;
        http::check_headers(&self.headers)
    }

    /// A failed poll is not repeated sooner than the next one is due.
    fn backoff(&self) -> Backoff {
        Span::backoff(self.interval, None)
    }
}

#[async_trait(?Send)]
impl Source for Http {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        _: Positions,
        output: &Output,
    ) -> Result<()> {
        let url = parse_endpoint(&context.resolve(&self.endpoint)?)?;
        let headers = http::headers(context, &self.headers, self.user_agent.as_ref())?;
        if url.scheme().starts_with("ws") {
            return self.follow_socket(context, &url, headers, output).await;
        }
        // Headers can hold secrets, so they never go to another server.
        let origin = url.origin();
        let redirects = Policy::custom(move |next| {
            if next.url().origin() == origin && next.previous().len() <= REDIRECTS_MAX {
                next.follow()
            } else {
                next.stop()
            }
        });
        let client = client_builder(&url)?.redirect(redirects);
        let client = client.connect_timeout(TIMEOUT).build();
        let client = client.map_err(|cause| cause.to_string())?;
        let method = self.method.clone().map(|verb| verb.0).unwrap_or_default();
        let body = self.body.as_ref().map(|text| context.resolve(text));
        let (body, host) = (body.transpose()?, host_of(&url));
        let request = || {
            let request = client.request(method.clone(), url.clone());
            let request = request.headers(headers.clone());
            body.iter().cloned().fold(request, RequestBuilder::body)
        };
        if self.stream {
            return self.follow_stream(request(), &host, output).await;
        }
        let mut ticks = interval(Span::or_seconds(self.interval, 10));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let response = send(request().timeout(TIMEOUT), &host, output).await?;
            output.send(self.read_whole(response, &host).await?).await;
        }
    }
}

async fn send(request: RequestBuilder, host: &str, output: &Output) -> Result<Response> {
    let response = request.send().await.map_err(Error::unavailable(host))?;
    let status = response.status();
    if !status.is_success() {
        let cause = format!("{host} responded with {status}");
        return Err(retry_later(cause, response.headers()));
    }
    output.set_connected();
    Ok(response)
}

fn unreadable(host: &str, input: &[u8], cause: String) -> Chunk {
    Chunk::single(format!("a response of {host}"), input, Err(cause))
}

impl Http {
    fn chunk(&self, host: &str, response: &Response, body: &[u8]) -> Chunk {
        let (version, status) = (response.version(), response.status());
        let text = || http::body_as_text(response.headers(), body);
        let value = match (self.output_type, self.output_parts) {
            (OutputType::Text, OutputParts::Body) => Ok(body.to_vec()),
            (OutputType::Text, OutputParts::Full) => {
                let line = format!("{version:?} {status}");
                Ok(http::message_as_text(&line, response.headers(), body))
            }
            (OutputType::Json, OutputParts::Body) => {
                text().map(|body| json!({"body": body}).to_string().into())
            }
            (OutputType::Json, OutputParts::Full) => text().map(|body| {
                let status = json!({
                    "version": format!("{version:?}"),
                    "code": status.as_u16(),
                    "string": status.canonical_reason(),
                });
                let header = http::headers_as_json(response.headers());
                json!({"status": status, "header": header, "body": body})
                    .to_string()
                    .into()
            }),
        };
        Chunk::single(format!("a response of {host}"), body, value)
    }

    async fn read_whole(&self, mut response: Response, host: &str) -> Result<Chunk> {
        let mut body = Vec::new();
        while let Some(bytes) = response.chunk().await.map_err(Error::unavailable(host))? {
            body.extend_from_slice(&bytes);
            if body.len() > RECORD_BYTES_MAX {
                let cause = "it is larger than 16 MiB; `stream: true` reads it line by line";
                return Ok(unreadable(host, b"", cause.to_owned()));
            }
        }
        Ok(
            match decode_body(response.headers(), &body, RECORD_BYTES_MAX) {
                Ok(body) => self.chunk(host, &response, &body),
                Err(cause) => unreadable(host, &body, cause),
            },
        )
    }

    async fn follow_stream(
        &self,
        request: RequestBuilder,
        host: &str,
        output: &Output,
    ) -> Result<()> {
        let response = timeout(TIMEOUT, send(request, host, output)).await;
        let mut response = response.map_err(Error::unavailable(host))??;
        let mut lines = Lines::new(self.delimiter.as_deref());
        let compression = Compression::of_headers(response.headers());
        let compression = compression.map_err(|cause| format!("{host}: {cause}"))?;
        let (mut decompressor, mut text) = (Decompressor::new(compression)?, Vec::new());
        let broken = |cause| Error::Unavailable(format!("{host}: {cause}"));
        let pass = async |response: &Response, lines: Vec<Line>| {
            for line in lines {
                match line {
                    Ok(line) if line.is_empty() => {}
                    Ok(line) => output.send(self.chunk(host, response, &line)).await,
                    Err(cause) => output.send(unreadable(host, b"", cause)).await,
                }
            }
        };

        while let Some(bytes) = response.chunk().await.map_err(Error::unavailable(host))? {
            for piece in bytes.chunks(decompressor.piece_bytes()) {
                decompressor.push(piece, &mut text).map_err(broken)?;
                pass(&response, lines.push(&std::mem::take(&mut text))).await;
            }
        }
        decompressor.finish(&mut text).map_err(broken)?;
        pass(&response, lines.push(&text)).await;
        pass(&response, vec![lines.finish()]).await;
        Err(Error::Unavailable(format!("{host} ended the stream")))
    }

    async fn follow_socket(
        &self,
        context: &Context,
        url: &Url,
        headers: HeaderMap,
        output: &Output,
    ) -> Result<()> {
        let (host, options) = (host_of(url), &self.websocket_config);
        let request = url.as_str().into_client_request();
        let mut request = request.map_err(|_| "`endpoint` is not a WebSocket URL")?;
        request.headers_mut().extend(headers);
        let trust = (url.scheme() == "wss").then(|| thalweg_client::trust(&[]));
        let tls = trust.transpose()?.map(Connector::Rustls);
        let limits = WebSocketConfig::default().max_message_size(Some(RECORD_BYTES_MAX));
        let connecting = connect_async_tls_with_config(request, Some(limits), true, tls);
        let connected = timeout(TIMEOUT, connecting)
            .await
            .map_err(Error::unavailable(&host))?;
        let (mut socket, _) = connected.map_err(|cause| match cause {
            tungstenite::Error::Http(response) => {
                let cause = format!("{host} responded with {}", response.status());
                retry_later(cause, response.headers())
            }
            other => Error::unavailable(&host)(other),
        })?;
        for text in options
            .subscription_message
            .iter()
            .chain(&options.subscription_messages)
        {
            let message = Message::text(context.resolve(text)?);
            socket
                .send(message)
                .await
                .map_err(Error::unavailable(&host))?;
        }
        output.set_connected();
        let period = options.ping_interval_ms.map_or(10_000, u32::from);
        let period = Duration::from_millis(period.into());
        let mut pings = interval_at(Instant::now() + period, period);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let message = tokio::select! {
                message = socket.next() => message.transpose(),
                _ = pings.tick() => {
                    socket.send(Message::Ping(Vec::new().into())).await.map_err(Error::unavailable(&host))?;
                    continue;
                }
            };
            if let Err(cause @ (tungstenite::Error::Capacity(_) | tungstenite::Error::Utf8(_))) =
                &message
            {
                let origin = format!("a message of {host}");
                output
                    .send(Chunk::single(origin, b"", Err(cause.to_string())))
                    .await;
            }
            match message.map_err(Error::unavailable(&host))? {
                Some(data @ (Message::Text(_) | Message::Binary(_))) => {
                    let records = vec![Record::new(data.into_data())];
                    output
                        .send(Chunk::new(format!("a message of {host}"), records))
                        .await;
                }
                Some(_) => {}
                None => return Err(Error::Unavailable(format!("{host} closed the WebSocket"))),
            }
        }
    }
}
