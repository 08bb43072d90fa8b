//! The HTTP listeners: `/metrics`, the probes, and the routes of `thalweg_api`.
//!
//! The server has its own thread, because its handlers must be `Send` and the services are not. It
//! sends them [`Query`]s.

#[cfg(feature = "http-api")]
mod audit;
#[cfg(feature = "http-api")]
mod bridge;
mod exporter;
mod routes;
mod server;
mod stream;

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Context;
use rustls::ServerConfig;
use thalweg_metadata::start::AnonymousHttp;
use tokio::sync::{mpsc, oneshot};

use self::exporter::{Body, Names};
pub(crate) use self::exporter::{Exporter, push_metrics};
use self::server::Socket;
use crate::config::BrokerConfig;
use crate::limits::METRICS_REQUESTS_MAX;
use crate::security::Certificates;
use crate::task::spawn_local;

/// The name of the HTTP listeners in audit events.
const LISTENER: &str = "HTTP";

/// A handler's request to the shard thread.
#[derive(Debug)]
enum Query {
    Metrics(Names, Body),
    /// Gets an immediate reply, which shows that the shard thread is not stuck.
    Live(oneshot::Sender<()>),
    /// The reply is the node's problems, or why it is not ready. If the flag is set, a full disk
    /// does not make it unready.
    Ready(bool, oneshot::Sender<Result<Vec<String>, String>>),
    /// The current certificate for HTTPS.
    Tls(oneshot::Sender<Option<Arc<ServerConfig>>>),
    /// A TLS handshake with this client failed, for this reason.
    Refused(SocketAddr, String),
    /// The name of the client with this certificate.
    Name(Vec<u8>, SocketAddr, oneshot::Sender<Option<String>>),
}

/// The listeners that run.
#[derive(Debug)]
pub(crate) struct Http {
    /// The address of the metrics listener.
    pub(crate) metrics: Option<SocketAddr>,
    /// The base URLs of the API.
    pub(crate) urls: Vec<String>,
    /// How to use the console without signing in, if the node has no users and asks for one.
    pub(crate) console_advice: Option<&'static str>,
    serving: Option<oneshot::Sender<Opening>>,
}

/// Dropped when the API is open.
type Opening = oneshot::Sender<()>;

impl Http {
    /// Opens the API, once the node serves. Returns when it is open.
    pub(crate) async fn serve(&mut self) {
        let (opening, opened) = oneshot::channel();
        // Nothing waits for it on a node without the API.
        drop(self.serving.take().map(|serving| serving.send(opening)));
        let _dropped = opened.await;
    }
}

/// Binds the metrics listener. If its default address is taken, the broker runs without it.
fn bind_metrics(config: &BrokerConfig) -> anyhow::Result<Option<Socket>> {
    let Some(listener) = config.metrics() else {
        return Ok(None);
    };
    let (host, port) = (listener.host.as_str(), listener.port);
    match Socket::bind(host, port, false) {
        Ok(socket) => Ok(Some(socket.for_metrics())),
        Err(error) if listener.required => Err(error).with_context(|| {
            format!(
                "the metrics listener cannot listen on {host}:{port} (thalweg.metrics.listener)"
            )
        }),
        Err(error) => {
            tracing::warn!(
                "metrics are disabled: cannot listen on {host}:{port} ({error}); the console, the schema registry and the probes of that listener are off too; set thalweg.metrics.listener to another address"
            );
            Ok(None)
        }
    }
}

/// What `/metrics` shows to a scraper without credentials. A node without the API has no way to
/// sign in, so its ACLs do not matter.
fn public_names(config: &BrokerConfig, has_api: bool) -> Names {
    let is_opened = config.http().anonymous_access == AnonymousHttp::Always
        && !(has_api && config.authorizer().is_some());
    if config.is_secured() && !is_opened {
        Names::Withheld
    } else {
        Names::Shown
    }
}

/// Starts the listeners. Until [`Http::serve`], only the metrics and the probes respond.
pub(crate) fn start(exporter: Exporter) -> anyhow::Result<Http> {
    let exporter = Rc::new(exporter);
    let mut sockets = Vec::from_iter(bind_metrics(&exporter.config)?);
    let metrics = sockets.first().map(|socket| socket.address);
    for listener in &exporter.config.http().listeners {
        let socket = Socket::bind(&listener.host, listener.port, listener.has_tls);
        sockets.push(socket.with_context(|| {
            format!(
                "cannot listen on {}:{} (thalweg.http.listeners)",
                listener.host, listener.port
            )
        })?);
    }

    let (serving, is_serving) = oneshot::channel();
    #[cfg(feature = "http-api")]
    let api = bridge::start(&exporter, is_serving);
    #[cfg(not(feature = "http-api"))]
    let (api, _unused) = (None::<fn(axum::Router) -> axum::Router>, is_serving);
    #[cfg(feature = "http-api")]
    let console_advice = bridge::console_advice(&exporter.config)
        .filter(|_| sockets.iter().any(|it| !it.address.ip().is_loopback()));
    #[cfg(not(feature = "http-api"))]
    let console_advice = None;
    let urls = sockets
        .iter()
        .filter(|_| api.is_some())
        .map(Socket::url)
        .collect();

    if !sockets.is_empty() {
        let (sender, mut queries) = mpsc::channel(METRICS_REQUESTS_MAX);
        let for_routes = sender.clone();
        let names = public_names(&exporter.config, api.is_some());
        let router = move || routes::routers(&for_routes, names, api);
        server::start(sockets, router, sender).context("cannot start the HTTP thread")?;
        spawn_local(async move {
            while let Some(query) = queries.recv().await {
                spawn_local(respond(Rc::clone(&exporter), query));
            }
        });
    }

    Ok(Http {
        metrics,
        urls,
        console_advice,
        serving: Some(serving),
    })
}

async fn respond(exporter: Rc<Exporter>, query: Query) {
    let certificates = exporter.config.http_certificates();
    let audit = |address, result: Result<&str, &str>| {
        if let Some(audit) = &exporter.telemetry.audit {
            audit.handshake(address, LISTENER, result);
        }
    };

    let is_delivered = match query {
        Query::Metrics(names, mut body) => {
            exporter::write(&exporter, names, &mut body).await.is_ok()
        }
        Query::Live(sender) => sender.send(()).is_ok(),
        Query::Ready(accepts_full_disk, sender) => {
            let readiness = exporter.cluster.readiness(accepts_full_disk).await;
            sender.send(readiness).is_ok()
        }
        Query::Tls(sender) => sender.send(certificates.map(Certificates::current)).is_ok(),
        Query::Refused(address, reason) => {
            audit(address, Err(&reason));
            true
        }
        Query::Name(certificate, address, sender) => {
            let name = certificates.and_then(|tls| tls.principal_name(&certificate));
            let principal = name.as_ref().map(|name| format!("User:{name}"));
            audit(
                address,
                principal
                    .as_deref()
                    .ok_or("no mapping rule names the certificate"),
            );
            sender.send(name).is_ok()
        }
    };

    if !is_delivered {
        tracing::debug!("an HTTP client disconnected before its response");
    }
}

/// The shard thread's response; none if the node is stopping.
async fn query<T>(
    queries: &mpsc::Sender<Query>,
    query: impl FnOnce(oneshot::Sender<T>) -> Query,
) -> Option<T> {
    let (sender, result) = oneshot::channel();
    queries.send(query(sender)).await.ok()?;
    result.await.ok()
}
