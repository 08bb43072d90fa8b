//! Middleware for every request: the origin check, authentication, and the memory limits for bodies
//! and responses.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64ct::{Base64, Encoding};
use ring::digest::{SHA256, digest};
use thalweg_model::acl::{Operation, ResourceType};
use tokio::time::timeout;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::limits::{CREDENTIALS_TTL, Memory, REQUEST_TIMEOUT, SESSION_TTL};
use crate::registry::Store;
use crate::responses::Responses;
use crate::session::{self, Expiring};
use crate::uploads::Uploads;
use crate::{Connection, Credentials, Identity, Logins, Node, Policy};

const ANONYMOUS: &str = "User:ANONYMOUS";

/// Names with these endings cannot be registered by an attacker, so they cannot be rebound to this
/// node.
const PRIVATE_DOMAINS: [&str; 4] = [".localhost", ".local", ".internal", ".svc"];

pub(crate) struct Guard {
    pub(crate) node: Arc<dyn Node>,
    policy: Policy,
    pub(crate) sessions: Expiring<Credentials>,
    /// Principals by the hash of their credentials: checking a SCRAM password takes milliseconds.
    verified: Expiring<Arc<str>>,
    uploads: Uploads,
    pub(crate) responses: Arc<Responses>,
    pub(crate) schemas: Arc<Store>,
}

impl Guard {
    pub(crate) fn new(schemas: Arc<Store>, policy: Policy) -> Self {
        Self {
            node: Arc::clone(&schemas.node),
            policy,
            sessions: Expiring::new(SESSION_TTL),
            verified: Expiring::new(CREDENTIALS_TTL),
            uploads: Uploads::new(Memory(schemas.node.memory_bytes()).body_pool()),
            responses: Arc::new(Responses::new(Arc::clone(&schemas.node))),
            schemas,
        }
    }

    /// Verifies credentials and returns their principal.
    pub(crate) async fn verify(
        &self,
        credentials: &Credentials,
        connection: &Connection,
    ) -> ApiResult<Arc<str>> {
        self.check_tls(connection)?;
        let image = self.node.image();
        let text = match credentials {
            Credentials::Password(name, password) => {
                // With the stored keys in it, an entry ends when the user is removed or changed.
                let stored = [1, 2].map(|mechanism| {
                    let stored = image.as_ref()?.scram(name, mechanism)?;
                    Some(Base64::encode_string(&stored.stored_key))
                });
                format!("{stored:?} {} {name}{password}", name.len())
            }
            Credentials::Token(token) => format!("token {token}"),
        };
        let has_certificate = connection.principal.is_some();
        // A waiting node may not know yet that a password was changed.
        let is_serving = image.is_some();
        let text = format!("{is_serving} {has_certificate} {text}");
        let key = Base64::encode_string(digest(&SHA256, text.as_bytes()).as_ref());

        if let Some(principal) = self.verified.get(&key) {
            return Ok(principal);
        }

        let (given, from) = (credentials.clone(), connection.address);
        let principal = self.node.authenticate(given, from, has_certificate).await;
        let principal = principal
            .ok_or_else(|| ApiError::new(401, "authentication failed: invalid credentials"))?;
        self.verified.insert(key, Arc::clone(&principal));
        Ok(principal)
    }

    pub(crate) async fn identify(
        self: &Arc<Self>,
        connection: &Connection,
        headers: &HeaderMap,
    ) -> ApiResult<Caller> {
        let is_needless = self.policy.logins == Logins::OnlyIfNeeded
            && self.allows_anonymous(connection)
            && self.check_host(headers).is_ok();
        let authorization = headers.get(header::AUTHORIZATION).filter(|_| !is_needless);
        let (credentials, session) = match authorization {
            Some(value) => {
                let malformed =
                    || ApiError::new(401, "the Authorization header is neither Basic nor Bearer");
                (
                    Some(parse_authorization(value).ok_or_else(malformed)?),
                    None,
                )
            }
            None => session::token(self, headers)
                .and_then(|token| Some((self.sessions.get(token)?, token.to_owned())))
                .unzip(),
        };

        let principal = match (&credentials, &connection.principal) {
            (Some(credentials), _) => self.verify(credentials, connection).await?,
            (None, Some(principal)) => Arc::clone(principal),
            (None, None) => self.anonymous(connection)?,
        };
        // With DNS rebinding, another site can make a browser send requests here under that site's
        // host name, even with the client certificate.
        if credentials.is_none() {
            self.check_host(headers)?;
        }

        Ok(Caller {
            guard: Arc::clone(self),
            identity: Identity {
                principal: Some(principal),
                address: connection.address,
            },
            connection: connection.clone(),
            credentials,
            session,
        })
    }

    /// The status is not 401, which would make a client send its password after all.
    fn check_tls(&self, connection: &Connection) -> ApiResult<()> {
        if self.policy.logins == Logins::OnlyWithTls && !connection.has_tls {
            let message = "cannot sign in without TLS, because all Kafka listeners have it; use an HTTPS \
                listener, which thalweg.http.listeners=https://:9643 opens";
            return Err(ApiError::new(403, message));
        }
        Ok(())
    }

    fn allows_anonymous(&self, connection: &Connection) -> bool {
        if connection.is_loopback {
            self.policy.anonymous_on_loopback
        } else {
            self.policy.anonymous_elsewhere
        }
    }

    fn anonymous(&self, connection: &Connection) -> ApiResult<Arc<str>> {
        if self.allows_anonymous(connection) {
            return Ok(Arc::from(ANONYMOUS));
        }
        self.check_tls(connection)?;
        let advice = self.node.anonymous_access_advice();
        let advice = advice.map(|it| format!("; to allow requests without them, {it}"));
        let message = format!("credentials are required{}", advice.unwrap_or_default());
        Err(ApiError::new(401, message))
    }

    fn check_host(&self, headers: &HeaderMap) -> ApiResult<()> {
        let Some(value) = headers.get(header::HOST) else {
            return Ok(());
        };
        let authority = Authority::try_from(value.as_bytes()).ok();
        let host = authority.ok_or_else(|| ApiError::invalid("the Host header is malformed"))?;
        let host = host.host().trim_matches(['[', ']']).to_ascii_lowercase();
        let is_known = !host.contains('.')
            || host.parse::<IpAddr>().is_ok()
            || PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
            || self.policy.hosts.contains(&host);
        let message =
            || format!("the host name {host} needs credentials, or an entry in thalweg.http.hosts");
        is_known
            .then_some(())
            .ok_or_else(|| ApiError::new(403, message()))
    }
}

fn parse_authorization(value: &HeaderValue) -> Option<Credentials> {
    let (scheme, rest) = value.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credentials::Token(rest.trim().to_owned()));
    }
    scheme.eq_ignore_ascii_case("basic").then_some(())?;
    let pair = String::from_utf8(Base64::decode_vec(rest.trim()).ok()?).ok()?;
    let (name, password) = pair.split_once(':')?;
    Some(Credentials::Password(name.to_owned(), password.to_owned()))
}

/// Whether a browser sends the request for a page of another origin. A proxy may have changed
/// `Host`, so `Sec-Fetch-Site` takes precedence.
fn is_cross_origin(headers: &HeaderMap) -> bool {
    let get = |name| headers.get(name).map(HeaderValue::as_bytes);
    let Some(origin) = get("origin") else {
        return false;
    };
    if let Some(site) = get("sec-fetch-site") {
        return site != b"same-origin";
    }
    let authority = origin
        .strip_prefix(b"http://")
        .or_else(|| origin.strip_prefix(b"https://"));
    authority
        .zip(get("host"))
        .is_none_or(|(origin, host)| !origin.eq_ignore_ascii_case(host))
}

/// Why the node cannot serve a path now. A waiting node serves only what the console needs to show
/// the cluster's health.
fn unavailable(node: &dyn Node, path: &str) -> Option<&'static str> {
    if node.image().is_some() {
        return None;
    }
    if node.image_while_waiting().is_none() {
        return Some("the node is starting");
    }
    let shows_health =
        matches!(path, "/ui" | "/api/v1/session" | "/api/v1/cluster") || path.starts_with("/ui/");
    (!shows_health).then_some("the node is waiting for other nodes; the cluster's health says why")
}

/// Keeps other origins out of all routes.
pub(crate) async fn isolate_origin(
    State(guard): State<Arc<Guard>>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = if is_cross_origin(request.headers()) {
        ApiError::new(403, "requests from other origins are not allowed").into_response()
    } else if let Some(reason) = unavailable(&*guard.node, request.uri().path()) {
        ApiError::new(503, reason).into_response()
    } else {
        next.run(request).await
    };

    for (name, value) in [
        ("cache-control", "no-store"),
        (
            "content-security-policy",
            "default-src 'none'; frame-ancestors 'none'",
        ),
        ("cross-origin-resource-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
    ] {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Authenticates a request, and only then reads its body.
pub(crate) async fn admit(
    State(guard): State<Arc<Guard>>,
    Extension(connection): Extension<Connection>,
    request: Request,
    next: Next,
) -> Result<Response, Response> {
    let (mut parts, body) = request.into_parts();
    let caller = guard
        .identify(&connection, &parts.headers)
        .await
        .map_err(|error| {
            // Some clients send credentials only after a challenge. A browser would show its own
            // dialog over the console.
            let is_challenged =
                error.error_code == 401 && !parts.headers.contains_key("x-requested-with");
            let challenge = [(
                header::WWW_AUTHENTICATE,
                "Basic realm=\"Thalweg\", charset=\"UTF-8\"",
            )];
            (is_challenged.then_some(challenge), error).into_response()
        })?;
    let principal = caller.identity.principal.clone();
    parts.extensions.insert(caller);
    let client = || match principal.as_deref() {
        None | Some(ANONYMOUS) => connection.address.ip().to_canonical().to_string(),
        Some(principal) => principal.to_owned(),
    };

    let read = guard
        .uploads
        .read_decompressed(&parts.headers, body, client);
    let read = timeout(REQUEST_TIMEOUT, read).await;
    let read = read.unwrap_or_else(|_| Err(ApiError::new(408, "the body did not arrive in time")));
    let (bytes, _charge) = read.map_err(IntoResponse::into_response)?;
    let mut request = Request::from_parts(parts, Body::from(bytes));
    DefaultBodyLimit::disable().apply(&mut request);

    let is_repeatable = request.method().is_safe();
    let response = next.run(request).await;
    Ok(if is_repeatable {
        guard.responses.admit(response).await
    } else {
        response
    })
}

/// Requires DESCRIBE on the cluster, because the metrics name all topics and groups.
pub(crate) async fn require_describe_cluster(
    caller: Caller,
    request: Request,
    next: Next,
) -> ApiResult<Response> {
    if !caller.is_authorized(
        Operation::Describe,
        (ResourceType::Cluster, "kafka-cluster"),
    ) {
        return Err(ApiError::new(
            403,
            "cannot read the metrics: that needs DESCRIBE on the cluster",
        ));
    }
    Ok(next.run(request).await)
}
