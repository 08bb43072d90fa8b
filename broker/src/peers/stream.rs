//! What two nodes talk over: any stream of bytes.
//!
//! A [`Transport`] makes it of a connection that stands: as it is, or with something around it, such as TLS. The address that was
//! dialled is what a certificate has to name.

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

use super::sasl;
use super::socket::Socket;
use crate::limits::{PEER_DIAL_TIME_MAX, PEER_UNHEARD_TIME_MAX};
use crate::security::NodeSasl;

/// A stream in both directions.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for S {}

/// Which side of a connection this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// It dialled the address.
    Dials,
    /// It was dialled from there.
    Accepts,
}

/// A stream that is being made ready, and the principal that the other side authenticated as.
pub(crate) type Making =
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

/// What is put around connections.
type Make = Rc<dyn Fn(Side, &str, Box<dyn ByteStream>) -> Making>;

/// Makes streams of connections.
#[derive(Clone)]
pub(crate) struct Transport {
    make: Make,
    sasl: Option<Rc<NodeSasl>>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

impl Transport {
    /// Connections as they are.
    pub(crate) fn plain() -> Self {
        Self::new(|_, _, stream| Box::pin(ready(Ok((stream, None)))))
    }

    /// Connections with something around them.
    pub(crate) fn new(make: impl Fn(Side, &str, Box<dyn ByteStream>) -> Making + 'static) -> Self {
        Self {
            make: Rc::new(make),
            sasl: None,
        }
    }

    /// Authenticates each connection with SASL, whose principal replaces that of a certificate.
    pub(crate) fn with_sasl(self, sasl: Option<Rc<NodeSasl>>) -> Self {
        Self { sasl, ..self }
    }

    async fn open(
        &self,
        side: Side,
        name: &str,
        connecting: impl Future<Output = io::Result<TcpStream>>,
    ) -> io::Result<Connection> {
        let made = timeout(PEER_DIAL_TIME_MAX, async {
            let stream = connecting.await?;
            let address = stream.peer_addr()?.ip().to_canonical();
            let made = (self.make)(side, name, Box::new(Socket::new(prepare(stream)?))).await?;
            Ok::<_, io::Error>((address, made))
        });
        let made = made
            .await
            .map_err(|_late| io::Error::from(io::ErrorKind::TimedOut))?;
        let (address, (mut stream, mut principal)) = made?;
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
        self.open(Side::Dials, address, TcpStream::connect(address))
            .await
    }

    /// Takes a connection that came from an address.
    pub(super) async fn accept(&self, stream: TcpStream, address: &str) -> io::Result<Connection> {
        self.open(Side::Accepts, address, ready(Ok(stream))).await
    }
}

/// Makes a connection ready for peers: small messages leave at once, and a peer that vanished without a word, as with
/// a cable, is given up after some seconds and not after the quarter of an hour that the kernel would wait.
fn prepare(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    let keepalive = TcpKeepalive::new()
        .with_time(PEER_UNHEARD_TIME_MAX)
        .with_interval(Duration::from_secs(1))
        .with_retries(3);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(PEER_UNHEARD_TIME_MAX))?;
    Ok(stream)
}
