//! `/query`: the result of one statement as an Arrow IPC stream.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use datafusion::arrow::ipc::writer::StreamWriter;
use flow_connector_api::http_server::{self, HalfClose};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, Request, Response, StatusCode};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::engine::ResultTypes;
use crate::error::code;
use crate::server::HANDSHAKE_TIMEOUT;
use crate::syntax::REQUEST_BYTES_MAX;
use crate::{Access, Account, Engine, Error, LoginError, Result};

const USAGE: &str = "use GET /query?sql=STATEMENT, or POST /query with the statement as the body";
/// The key of a schema's metadata that has the notices about a query's tables, one on each line.
const NOTICES: &str = "thalweg.notices";

type Frames = BoxStream<'static, Result<Frame<Bytes>>>;
type Refusal = (StatusCode, String);

pub(crate) async fn serve(
    socket: TcpStream,
    engine: Arc<Engine>,
    access: Access,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let (tls, client) = (access.tls.clone(), socket.peer_addr()?);
    let respond = move |request| respond(request, Arc::clone(&engine), access.clone(), client);
    match tls {
        Some(tls) => {
            http_server::serve(
                timeout(HANDSHAKE_TIMEOUT, tls.accept(socket)).await??,
                HANDSHAKE_TIMEOUT,
                HalfClose::Cancels,
                respond,
            )
            .await
        }
        None => http_server::serve(socket, HANDSHAKE_TIMEOUT, HalfClose::Cancels, respond).await,
    }
}

async fn respond(
    request: Request<Incoming>,
    engine: Arc<Engine>,
    access: Access,
    client: SocketAddr,
) -> Result<Response<StreamBody<Frames>>, Infallible> {
    let outcome = async {
        let account = authorize(request.headers(), &access, client).await?;
        let engine = account.map_or(engine, |it| it.engine);
        results(&engine, &statement(request).await?)
            .await
            .map_err(|error| match error.code {
                code::SYSTEM | code::MEMORY => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
                code::PRIVILEGE => (StatusCode::FORBIDDEN, error.to_string()),
                _ => (StatusCode::BAD_REQUEST, error.to_string()),
            })
    };
    let (status, content_type, frames) = match outcome.await {
        Ok(frames) => (
            StatusCode::OK,
            "application/vnd.apache.arrow.stream",
            frames,
        ),
        Err((status, message)) => {
            let frame = Frame::data(Bytes::from(message + "\n"));
            (
                status,
                "text/plain; charset=utf-8",
                stream::iter([Ok(frame)]).boxed(),
            )
        }
    };
    let mut response = Response::new(StreamBody::new(frames));
    *response.status_mut() = status;
    let mut set = |name, value| {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value))
    };
    set(header::CONTENT_TYPE, content_type);
    set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    set(header::CACHE_CONTROL, "no-store");
    if status == StatusCode::UNAUTHORIZED {
        set(
            header::WWW_AUTHENTICATE,
            r#"Basic realm="thalweg-flow", charset="UTF-8""#,
        );
    }
    Ok(response)
}

/// Returns the account of the user, if users have their own.
async fn authorize(
    headers: &HeaderMap,
    access: &Access,
    client: SocketAddr,
) -> Result<Option<Account>, Refusal> {
    // Also `none`: a link from outside the browser keeps that value when its server redirects here.
    if headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site") {
        return Err((
            StatusCode::FORBIDDEN,
            "requests from browsers are refused".to_owned(),
        ));
    }
    if access.users.is_none() && access.accounts.is_none() {
        // After DNS rebinding, a page's requests are same-origin, but they still carry its host
        // name.
        let cause = "without authentication, the host must be localhost or a loopback address";
        return match names_loopback(headers) {
            true => Ok(None),
            false => Err((StatusCode::FORBIDDEN, cause.to_owned())),
        };
    }

    let denied = || {
        let cause = "a valid user name and password are required";
        (StatusCode::UNAUTHORIZED, cause.to_owned())
    };
    let (name, password) = credentials(headers).ok_or_else(denied)?;
    let signed_in = match (&access.accounts, &access.users) {
        (Some(accounts), _) => accounts.sign_in(&name, &password).await.map(Some),
        (None, Some(users)) if users.verify(&name, &password) => Ok(None),
        (None, _) => Err(LoginError::wrong_password()),
    };
    signed_in.map_err(|error| {
        error.log("Arrow", &name, client);
        match error {
            LoginError::Denied(_) => denied(),
            LoginError::Unavailable(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                LoginError::OUTAGE.to_owned(),
            ),
        }
    })
}

fn names_loopback(headers: &HeaderMap) -> bool {
    let authority = headers
        .get(header::HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    authority.is_some_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    })
}

fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .split_once(' ')?;
    let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    scheme
        .eq_ignore_ascii_case("basic")
        .then(|| (name.to_owned(), password.to_owned()))
}

async fn statement(request: Request<Incoming>) -> Result<String, Refusal> {
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/query") => {
            form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes())
                .find_map(|(name, value)| (name == "sql").then(|| value.into_owned()))
                .ok_or((StatusCode::BAD_REQUEST, USAGE.to_owned()))
        }
        (&Method::POST, "/query") => {
            let body = timeout(
                HANDSHAKE_TIMEOUT,
                Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect(),
            )
            .await
            .map_err(|_| {
                (
                    StatusCode::REQUEST_TIMEOUT,
                    "the body did not arrive in time".to_owned(),
                )
            })?
            .map_err(|_| {
                (
                    StatusCode::PAYLOAD_TOO_LARGE,
                    format!("a statement has at most {REQUEST_BYTES_MAX} bytes"),
                )
            })?;
            String::from_utf8(body.to_bytes().into()).map_err(|_| {
                (
                    StatusCode::BAD_REQUEST,
                    "the statement is not UTF-8".to_owned(),
                )
            })
        }
        _ => Err((StatusCode::NOT_FOUND, USAGE.to_owned())),
    }
}

/// An error after the first rows breaks off the chunked response.
async fn results(engine: &Engine, sql: &str) -> Result<Frames> {
    let (notices, batches) = engine
        .query_as(sql, flow_model::Zone::UTC, ResultTypes::Portable)
        .await;
    let batches = batches?;
    let mut schema = Arc::unwrap_or_clone(batches.schema());
    if !notices.is_empty() {
        schema
            .metadata
            .insert(NOTICES.to_owned(), Vec::from_iter(notices).join("\n"));
    }
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    let frames = batches
        .map(Some)
        .chain(stream::iter([None]))
        .map(move |batch| {
            match batch {
                Some(batch) => writer.write(&batch?)?,
                None => writer.finish()?,
            }
            Ok::<_, Error>(Frame::data(std::mem::take(writer.get_mut()).into()))
        });
    Ok(frames.boxed())
}
