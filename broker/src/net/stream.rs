//! A connection's byte stream, either plaintext or TLS.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::task::coop::cooperative;

use super::tls::TlsStream;

/// A plaintext or TLS socket. The watchdog has a weak reference to the socket.
#[derive(Debug)]
pub(crate) enum Stream {
    Plain(Arc<TcpStream>),
    Tls(Box<TlsStream>),
}

/// Registers a socket with the calling thread's runtime.
pub(crate) fn adopt(socket: TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(socket.into_std()?)
}

/// As [`adopt`]. It fails if the watchdog is closing the socket just now.
pub(super) fn adopt_shared(socket: Arc<TcpStream>) -> io::Result<Arc<TcpStream>> {
    let socket = Arc::into_inner(socket).ok_or(io::ErrorKind::ConnectionAborted)?;
    adopt(socket).map(Arc::new)
}

/// Calls `read`, which has `room` bytes to fill. If it gets fewer, the socket is empty and no
/// longer counts as readable. That saves each request a second system call, which would only find
/// nothing. Tokio's `poll_read` does the same.
pub(super) fn read_once(
    socket: &TcpStream,
    room: usize,
    read: impl FnOnce() -> io::Result<usize>,
) -> io::Result<usize> {
    let mut last = None;
    let result = socket.try_io(Interest::READABLE, || match read()? {
        bytes @ 1.. if bytes < room => {
            last = Some(bytes);
            Err(io::ErrorKind::WouldBlock.into())
        }
        bytes => Ok(bytes),
    });
    last.map_or(result, Ok)
}

impl Stream {
    /// See [`adopt`].
    pub(super) fn adopt(self) -> io::Result<Self> {
        Ok(match self {
            Self::Plain(socket) => Self::Plain(adopt_shared(socket)?),
            Self::Tls(stream) => Self::Tls(Box::new(stream.adopt()?)),
        })
    }

    /// Waits until there is something to read. If there always is, other tasks still get their
    /// turn.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        cooperative(poll_fn(|context| self.poll_readable(context))).await
    }

    pub(super) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tls(stream) if stream.holds_input() => Poll::Ready(Ok(())),
            Self::Plain(_) | Self::Tls(_) => self.shared_socket().poll_read_ready(context),
        }
    }

    /// Waits until something can be sent.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.writable().await,
            Self::Tls(stream) => stream.writable().await,
        }
    }

    /// Reads into the buffer's spare capacity. Returns 0 at the end of the stream, and `WouldBlock`
    /// if no bytes are available.
    pub(super) fn try_read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => {
                let room = buffer.capacity() - buffer.len();
                read_once(socket, room, || socket.try_read_buf(buffer))
            }
            Self::Tls(stream) => stream.try_read(buffer),
        }
    }

    /// Writes the slices. Returns the number of bytes accepted, or `WouldBlock`.
    pub(super) fn try_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => match slices {
                // Unlike `writev`, `send` does not pass through the file layer.
                [only] => socket.try_write(only),
                _ => socket.try_write_vectored(slices),
            },
            Self::Tls(stream) => stream.try_write(slices),
        }
    }

    /// The socket, if `sendfile` can write to it directly.
    pub(crate) fn sendfile_socket(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(&**socket),
            Self::Tls(_) => None,
        }
    }

    /// Whether accepted bytes are still buffered.
    pub(crate) fn holds_output(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(stream) => stream.holds_output(),
        }
    }

    /// Sends the buffered bytes, or returns `WouldBlock`.
    pub(super) fn try_flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(stream) => stream.try_flush(),
        }
    }

    /// Sends the TLS `close_notify` alert. Does nothing on a plaintext stream.
    pub(crate) fn send_close_notify(&mut self) {
        if let Self::Tls(stream) = self {
            stream.send_close_notify();
        }
    }

    /// Shuts down the write half; the peer may keep sending.
    pub(super) fn end_output(&mut self) -> io::Result<()> {
        self.send_close_notify();
        self.socket().shutdown(Shutdown::Write)
    }

    /// Makes the close send a TCP reset, so that the peer's later writes fail.
    pub(super) fn reset_when_closed(&self) -> io::Result<()> {
        self.socket().set_linger(Some(Duration::ZERO))
    }

    fn socket(&self) -> SockRef<'_> {
        SockRef::from(&**self.shared_socket())
    }

    pub(super) fn shared_socket(&self) -> &Arc<TcpStream> {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.socket(),
        }
    }
}
