//! Turns a TCP connection into the byte stream of a peer connection, with optional TLS and SASL.
//!
//! With TLS, the peer's certificate must name the address that was dialled.

use std::cell::Cell;
use std::fmt;
use std::future::{Future, ready};
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::resolver::Resolver;
use super::sasl;
use super::socket::Socket;
use crate::limits::{PEER_DIAL_TIME_MAX, PEER_SILENCE_MAX};
use crate::security::NodeSasl;

/// A stream in both directions.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for S {}

/// Which side of a connection this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// It dialled the address.
    Dials,
    /// It accepted a connection from the address.
    Accepts,
}

/// Yields the stream and the principal that the other side has authenticated as.
pub(crate) type Handshake =
    Pin<Box<dyn Future<Output = io::Result<(Box<dyn ByteStream>, Option<String>)>>>>;

/// The authenticated other side of a connection.
#[derive(Debug)]
pub(crate) struct Remote {
    /// As in `User:CN=node`.
    pub(crate) principal: String,
    pub(crate) address: IpAddr,
}

/// A stream that is ready. Without TLS or SASL the other side is unknown.
type Connection = (Box<dyn ByteStream>, Option<Remote>);

/// Wraps a new connection, for example in TLS.
type Wrap = Rc<dyn Fn(Side, &str, Box<dyn ByteStream>) -> Handshake>;

/// The security protocol of peer connections.
#[derive(Clone)]
pub(crate) struct Transport {
    wrap: Wrap,
    sasl: Option<Rc<NodeSasl>>,
    /// The TLS of the inter-broker listener. It starts after the hellos, because a controller has no
    /// certificate for it.
    between_brokers: Option<Wrap>,
    resolver: Resolver,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

impl Transport {
    /// A transport without encryption.
    pub(crate) fn plain() -> Self {
        Self::new(|_, _, stream| Box::pin(ready(Ok((stream, None)))))
    }

    /// A transport that passes each connection through `wrap`.
    pub(crate) fn new(
        wrap: impl Fn(Side, &str, Box<dyn ByteStream>) -> Handshake + 'static,
    ) -> Self {
        Self {
            wrap: Rc::new(wrap),
            sasl: None,
            between_brokers: None,
            resolver: Resolver::default(),
        }
    }

    /// Authenticates each connection with SASL, whose principal replaces that of a certificate.
    pub(crate) fn with_sasl(self, sasl: Option<Rc<NodeSasl>>) -> Self {
        Self { sasl, ..self }
    }

    /// Encrypts the connections to those nodes that offer the same.
    pub(crate) fn with_tls_between_brokers(self, tls: Option<Self>) -> Self {
        Self {
            between_brokers: tls.map(|tls| tls.wrap),
            ..self
        }
    }

    /// Whether this node offers TLS after the hellos.
    pub(super) fn offers_tls(&self) -> bool {
        self.between_brokers.is_some()
    }

    /// Wraps the stream in TLS if both this node and the other side have offered that.
    pub(super) async fn start_tls(
        &self,
        side: Side,
        address: &str,
        stream: Box<dyn ByteStream>,
        is_offered: bool,
    ) -> io::Result<Box<dyn ByteStream>> {
        match self.between_brokers.as_ref().filter(|_| is_offered) {
            Some(wrap) => Ok(timeout(PEER_DIAL_TIME_MAX, wrap(side, address, stream))
                .await??
                .0),
            None => Ok(stream),
        }
    }

    async fn open(
        &self,
        side: Side,
        name: &str,
        connecting: impl Future<Output = io::Result<TcpStream>>,
    ) -> io::Result<Connection> {
        let wrapped = timeout(PEER_DIAL_TIME_MAX, async {
            let stream = connecting.await?;
            let address = stream.peer_addr()?.ip().to_canonical();
            let wrapped = (self.wrap)(
                side,
                name,
                Box::new(Socket::new(set_socket_options(stream)?)),
            )
            .await?;
            Ok::<_, io::Error>((address, wrapped))
        });
        let wrapped = wrapped
            .await
            .map_err(|_elapsed| io::Error::from(io::ErrorKind::TimedOut))?;

        let (address, (mut stream, mut principal)) = wrapped?;
        if let Some(settings) = &self.sasl {
            principal = Some(sasl::authenticate(settings, side, &mut stream).await?);
        }
        Ok((
            stream,
            principal.map(|principal| Remote { principal, address }),
        ))
    }

    /// Dials `host:port`.
    pub(super) async fn dial(&self, address: &str) -> io::Result<Connection> {
        self.dial_noting(address, &Cell::default()).await
    }

    /// As [`Self::dial`], and sets `is_accepted` if a process accepts the TCP connection.
    pub(super) async fn dial_noting(
        &self,
        address: &str,
        is_accepted: &Cell<bool>,
    ) -> io::Result<Connection> {
        let connecting = async {
            let stream = TcpStream::connect(&*self.resolver.resolve(address).await?).await?;
            is_accepted.set(true);
            Ok(stream)
        };
        self.open(Side::Dials, address, connecting).await
    }

    /// Runs the accepting side of the handshakes on an inbound connection.
    pub(super) async fn accept(&self, stream: TcpStream, address: &str) -> io::Result<Connection> {
        self.open(Side::Accepts, address, ready(Ok(stream))).await
    }
}

/// Sends small messages without delay, and detects a vanished peer within seconds. By default, the
/// kernel would wait for a quarter of an hour.
fn set_socket_options(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    let keepalive = TcpKeepalive::new()
        .with_time(PEER_SILENCE_MAX)
        .with_interval(Duration::from_secs(1))
        .with_retries(3);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(PEER_SILENCE_MAX))?;
    Ok(stream)
}
