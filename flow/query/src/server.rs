//! Accepts the connections of the query listeners.

use std::sync::Arc;
use std::time::Duration;

use pgwire::api::ConnectionManager;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::{Access, Engine, http, postgres};

/// The connection limit of each listener. Further connections are closed, which leaves file
/// descriptors to jobs.
const CONNECTIONS_MAX: usize = 128;
/// Without probes, each client whose machine disappears would keep one of those connections for
/// good.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new().with_time(Duration::from_secs(60));
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// For the TLS handshake, authentication, and each part of an HTTP request.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// What a listener speaks.
#[derive(Clone, Copy)]
pub enum Protocol {
    /// PostgreSQL's protocol, version 3.
    Postgres,
    /// Arrow IPC streams over HTTP/1.1.
    Arrow,
}

/// Serves queries until it is dropped.
pub async fn serve(listener: TcpListener, protocol: Protocol, engine: Arc<Engine>, access: Access) {
    let (mut connections, cancellation) = (JoinSet::new(), Arc::new(ConnectionManager::new()));
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        // A broken connection concerns only its client.
        while connections.try_join_next().is_some() {}
        if connections.len() < CONNECTIONS_MAX
            && SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE).is_ok()
        {
            let (engine, access) = (Arc::clone(&engine), access.clone());
            match protocol {
                Protocol::Postgres => connections.spawn(postgres::serve(
                    socket,
                    engine,
                    access,
                    Arc::clone(&cancellation),
                )),
                Protocol::Arrow => connections.spawn(http::serve(socket, engine, access)),
            };
        }
    }
}
