//! Serves one HTTP/1.1 connection, for each of the worker's servers.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, copy, sink};

/// What it means if a client closes its side of the connection before it has the response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HalfClose {
    /// It has left.
    Cancels,
    /// It still waits, as `nc` does.
    Waits,
}

/// Responds to the requests of a connection until that ends. A client has `read_timeout` to send its
/// headers, and to close the connection.
pub async fn serve<F, B>(
    mut socket: impl AsyncRead + AsyncWrite + Unpin,
    read_timeout: Duration,
    half_close: HalfClose,
    respond: impl Fn(Request<Incoming>) -> F,
) -> io::Result<()>
where
    F: Future<Output = Result<Response<B>, Infallible>>,
    B: Body<Error: std::error::Error + Send + Sync> + 'static,
{
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(read_timeout)
        .half_close(half_close == HalfClose::Waits);
    let connection = server.serve_connection(TokioIo::new(&mut socket), service_fn(respond));
    connection.await.map_err(io::Error::other)?;
    // Unread input would reset the connection before a refused client has its response.
    let _ended = tokio::time::timeout(read_timeout, copy(&mut socket, &mut sink())).await;
    Ok(())
}
