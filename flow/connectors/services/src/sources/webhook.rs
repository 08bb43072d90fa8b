//! `webhook`: an HTTP listener that responds once the request's record is committed.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use flow_connector_api::content::decode_body;
use flow_connector_api::http_server::{self, HalfClose};
use flow_connector_api::source::{Chunk, Output, Positions, Source};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::Text;
use flow_connector_api::{Context, Endpoint, Error, Result};
use flow_transforms::json;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::AUTHORIZATION;
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use serde::Deserialize;
use serde_json::{Map, Value};
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::http::{self, OutputParts, OutputType};

const DEFAULT_PORT: u16 = 8088;
/// The connection limit, which with the body limit keeps at most 1 GiB of requests in memory.
const CONNECTIONS_MAX: usize = 512;
const BODY_BYTES_MAX: usize = 2 << 20;
/// The timeout for the head of a request, and again for its body.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The section `webhook` of a connector file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Webhook {
    listen: Option<SocketAddr>,
    token: Option<Text>,
    #[serde(default)]
    output_parts: OutputParts,
    #[serde(default)]
    output_type: OutputType,
    #[serde(default)]
    output_uri: OutputUri,
}

/// Which part of the request's URI a record includes.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OutputUri {
    #[default]
    None,
    Path,
    Query,
    Full,
}

impl Endpoint for Webhook {
    fn guarantee(&self) -> &'static str {
        "at least once if the sender retries until it gets a 200 response"
    }
}

#[async_trait(?Send)]
impl Source for Webhook {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        _: Positions,
        output: &Output,
    ) -> Result<()> {
        let token = self.token.as_ref().map(|text| context.resolve(text));
        let token = token.transpose()?;
        if token.as_deref() == Some("") {
            return Err("`token` is empty".into());
        }
        let address = self
            .listen
            .unwrap_or((Ipv4Addr::LOCALHOST, DEFAULT_PORT).into());
        let listener = TcpListener::bind(address).await;
        let listener =
            listener.map_err(Error::unavailable(format!("cannot listen on {address}")))?;
        let address = listener.local_addr().unwrap_or(address);
        context.log(format_args!("listening on http://{address}"));
        if token.is_none() && !address.ip().is_loopback() {
            context.log(
                "warning: without a `token`, anyone who reaches this address can write the topic",
            );
        }
        output.set_connected();

        let respond = |request| async {
            let (status, text) = self.accept(request, token.as_deref(), output).await;
            let text = context.secrets.redact(&text) + "\n";
            let mut response = Response::new(Full::new(Bytes::from(text)));
            *response.status_mut() = status;
            Ok::<_, Infallible>(response)
        };
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(_) = connections.next() => {}
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((socket, _)) => connections.push(http_server::serve(socket, READ_TIMEOUT, HalfClose::Cancels, respond)),
                    // Most likely there is no free file descriptor.
                    Err(_) => sleep(Duration::from_millis(50)).await,
                },
            }
        }
    }

    fn reports_bad_records(&self) -> bool {
        true
    }
}

/// Whether the request has the token: as a bearer token, or as `?token=` for senders that set no
/// headers.
fn is_authorized(head: &Parts, token: &str) -> bool {
    let header = head.headers.get(AUTHORIZATION);
    let bearer = header.and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    let given = query
        .filter(|(name, _)| name == "token")
        .map(|(_, value)| value);
    let mut given = given.take(1).chain(bearer.map(Into::into));
    given.any(|given| given.as_bytes().ct_eq(token.as_bytes()).into())
}

impl Webhook {
    async fn accept(
        &self,
        request: Request<Incoming>,
        token: Option<&str>,
        output: &Output,
    ) -> (StatusCode, String) {
        let (mut head, body) = request.into_parts();
        if token.is_some_and(|token| !is_authorized(&head, token)) {
            return (
                StatusCode::UNAUTHORIZED,
                "the token is missing or wrong".into(),
            );
        } else if ![Method::POST, Method::PUT].contains(&head.method) {
            return (StatusCode::METHOD_NOT_ALLOWED, "use POST or PUT".into());
        }
        let body = match timeout(READ_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(cause)) if cause.is::<LengthLimitError>() => {
                return (
                    StatusCode::PAYLOAD_TOO_LARGE,
                    "the body is larger than 2 MiB".into(),
                );
            }
            _ => return (StatusCode::REQUEST_TIMEOUT, "the body is incomplete".into()),
        };
        head.headers.remove(AUTHORIZATION);
        let (sender, committed) = oneshot::channel();
        let decoded = decode_body(&head.headers, &body, BODY_BYTES_MAX);
        let value = decoded.and_then(|decoded| self.value(&head, &decoded));
        let chunk = Chunk::single("a request".to_owned(), &body, value);
        output
            .send(chunk.then(|refusal| drop(sender.send(refusal))))
            .await;
        match committed.await {
            Ok(None) => (StatusCode::OK, "ok".into()),
            Ok(Some(cause)) => (StatusCode::BAD_REQUEST, cause),
            Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "not stored".into()),
        }
    }

    fn value(&self, head: &Parts, body: &[u8]) -> Result<Vec<u8>, String> {
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let query = query.filter(|(name, _)| self.token.is_none() || name != "token");
        let (path, query) = match self.output_uri {
            OutputUri::None => (None, None),
            OutputUri::Path => (Some(head.uri.path()), None),
            OutputUri::Query => (None, Some(query)),
            OutputUri::Full => (Some(head.uri.path()), Some(query)),
        };
        let is_full = self.output_parts == OutputParts::Full;
        if self.output_type == OutputType::Text {
            if !is_full {
                return Ok(body.to_vec());
            }
            let mut line = format!("{} {}", head.method, path.unwrap_or_default());
            if let Some(query) = query {
                let mut encoded = form_urlencoded::Serializer::new(String::new());
                line += &format!("?{}", encoded.extend_pairs(query).finish());
            }
            return Ok(http::message_as_text(line.trim_end(), &head.headers, body));
        }
        let text = http::body_as_text(&head.headers, body)?;
        let mut record = [&b"{\"body\":"[..], &json::compact(json::parse(&text)?)].concat();
        let query = query.map(|pairs| pairs.map(|(name, value)| (name.into(), value.into())));
        for (name, value) in [
            (
                "headers",
                is_full.then(|| http::headers_as_json(&head.headers)),
            ),
            ("path", path.map(Value::from)),
            (
                "query",
                query.map(|pairs| pairs.collect::<Map<_, _>>().into()),
            ),
        ] {
            record.extend(
                value
                    .map_or(String::new(), |v| format!(",\"{name}\":{v}"))
                    .bytes(),
            );
        }
        record.push(b'}');
        Ok(record)
    }
}
