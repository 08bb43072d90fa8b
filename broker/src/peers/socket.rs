//! The socket of a peer connection, which follows its stream to another thread.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread::{self, ThreadId};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use crate::net::stream::adopt;

/// Registers itself with the runtime of the thread that polls it. It cannot be moved explicitly,
/// because TLS wraps it before the connection class is known.
#[derive(Debug)]
pub(super) struct Socket {
    stream: Option<TcpStream>,
    thread: ThreadId,
}

impl Socket {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self {
            stream: Some(stream),
            thread: thread::current().id(),
        }
    }

    fn on_current_thread(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        let thread = thread::current().id();
        // The thread that stands in for heartbeats has no runtime, and only borrows the socket.
        if self.thread != thread && Handle::try_current().is_ok() {
            self.thread = thread;
            self.stream = self.stream.take().map(adopt).transpose()?;
        }
        let stream = self.stream.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        Ok(Pin::new(stream))
    }
}

type Polled<T> = Poll<io::Result<T>>;

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Polled<()> {
        self.on_current_thread()?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Polled<usize> {
        self.on_current_thread()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Polled<usize> {
        self.on_current_thread()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<()> {
        self.on_current_thread()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<()> {
        self.on_current_thread()?.poll_shutdown(cx)
    }
}
