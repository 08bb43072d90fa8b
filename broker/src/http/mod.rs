//! The HTTP listener: `/metrics`, `/livez` and `/readyz`.
//!
//! The server has its own thread, because its handlers must be `Send` and the services are not. It sends them [`Query`]s.

mod exporter;
mod routes;
mod server;

use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::Context;
use thalweg_metadata::start::MetricsListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;

use self::exporter::Body;
pub(crate) use self::exporter::Exporter;
use crate::limits::METRICS_CONNECTIONS_MAX;

/// What a handler needs from the shard thread.
#[derive(Debug)]
enum Query {
    Metrics(Body),
    /// Answered at once, which shows that the shard thread is not stuck.
    Live(oneshot::Sender<()>),
    /// Answered with the reason why the node is not ready, if there is one.
    Ready(oneshot::Sender<Option<String>>),
}

/// Starts the listener and returns its address. If the default address is taken, the broker runs without it.
pub(crate) fn start(
    exporter: Exporter,
    wanted: &MetricsListener,
) -> anyhow::Result<Option<SocketAddr>> {
    let (host, port) = (wanted.host.as_str(), wanted.port);
    let socket = match std::net::TcpListener::bind((host, port)) {
        Ok(socket) => socket,
        Err(error) if wanted.required => {
            return Err(error).with_context(|| {
                format!(
                    "the metrics listener cannot listen on {host}:{port} (thalweg.metrics.listener)"
                )
            });
        }
        Err(error) => {
            tracing::warn!(
                "metrics are disabled: cannot listen on {host}:{port} ({error}); set thalweg.metrics.listener to another address"
            );
            return Ok(None);
        }
    };
    let address = socket.local_addr()?;
    let (sender, mut queries) = mpsc::channel(METRICS_CONNECTIONS_MAX);
    server::start(socket, routes::router(sender)).context("cannot start the HTTP thread")?;
    let exporter = Rc::new(exporter);
    spawn_local(async move {
        while let Some(query) = queries.recv().await {
            spawn_local(respond(Rc::clone(&exporter), query));
        }
    });
    Ok(Some(address))
}

async fn respond(exporter: Rc<Exporter>, query: Query) {
    let is_delivered = match query {
        Query::Metrics(mut body) => exporter::write(&exporter, &mut body).await.is_ok(),
        Query::Live(sender) => sender.send(()).is_ok(),
        Query::Ready(sender) => sender.send(exporter.cluster.why_not_ready().await).is_ok(),
    };
    if !is_delivered {
        tracing::debug!("an HTTP client disconnected before its response");
    }
}
