//! The HTTP thread: accepts connections and limits their number, header size and duration.

use std::io;
use std::sync::Arc;

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::limits::{
    ACCEPT_PAUSE, METRICS_CONNECTIONS_MAX, METRICS_HEAD_BYTES_MAX, METRICS_TIME_MAX,
};

/// Serves the routes until the process ends.
pub(super) fn start(socket: std::net::TcpListener, router: Router) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let run = move || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        tokio::task::LocalSet::new().block_on(&runtime, async {
            accept(TcpListener::from_std(socket)?, router).await;
            Ok(())
        })
    };
    std::thread::Builder::new()
        .name("http".to_owned())
        .spawn(|| {
            if let Err(error) = run() {
                tracing::error!(%error, "cannot start the HTTP listener");
            }
        })?;
    Ok(())
}

async fn accept(listener: TcpListener, router: Router) {
    let permits = Arc::new(Semaphore::new(METRICS_CONNECTIONS_MAX));
    let mut http = http1::Builder::new();
    // One request for each connection, so that idle clients hold no permit. Health checks with `nc` close their output early.
    http.keep_alive(false)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(METRICS_HEAD_BYTES_MAX);
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let connection = http.serve_connection(
            TokioIo::new(stream),
            TowerToHyperService::new(router.clone()),
        );
        tokio::task::spawn_local(async move {
            match timeout(METRICS_TIME_MAX, connection).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%address, %error, "HTTP connection failed"),
                Err(_elapsed) => tracing::debug!(%address, "HTTP connection timed out"),
            }
            drop(permit);
        });
    }
}
