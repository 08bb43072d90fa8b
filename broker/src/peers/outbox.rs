//! The bounded send queue of a peer connection.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes, BytesMut};
use thalweg_cluster::peer::{ConnectionClass, Outgoing};
use tokio::io::AsyncWrite;
use tokio::sync::Notify;

use crate::limits::{
    PEER_COPIED_BYTES_MAX, PEER_URGENT_BYTES_MAX, PEER_URGENT_PAYLOAD_BYTES_MAX, WRITE_SLICES_MAX,
};

/// Chooses the connection for a request or a notification by its size.
pub(super) fn class_for(payload: &Bytes) -> ConnectionClass {
    if payload.len() <= PEER_URGENT_PAYLOAD_BYTES_MAX {
        ConnectionClass::Urgent
    } else {
        ConnectionClass::Bulk
    }
}

/// The limit of a connection's queue.
pub(super) fn bytes_max(class: ConnectionClass, bulk_bytes_max: usize) -> usize {
    match class {
        ConnectionClass::Urgent => PEER_URGENT_BYTES_MAX,
        ConnectionClass::Bulk => bulk_bytes_max,
    }
}

/// Pieces of messages, in order. It belongs to one connection, whose writer may be on another
/// thread. The small messages of all partitions are joined, so that one write takes them all.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: Mutex<Queue>,
    pushed: Notify,
    writer: Mutex<Option<Writer>>,
}

/// The sending half of an open connection.
struct Writer {
    stream: Pin<Box<dyn AsyncWrite + Send>>,
    /// The connection's task.
    task: Waker,
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Writer")
    }
}

/// Drops the writer with the connection's task, which closes the socket.
struct Attached<'a>(&'a Outbox);

impl Drop for Attached<'_> {
    fn drop(&mut self) {
        self.0.writer().take();
    }
}

#[derive(Debug, Default)]
struct Queue {
    pieces: VecDeque<Bytes>,
    /// The small pieces behind those.
    joined: BytesMut,
    bytes: usize,
}

impl Queue {
    fn close_joined(&mut self) {
        if !self.joined.is_empty() {
            self.pieces.push_back(self.joined.split().freeze());
        }
    }
}

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether another message may be queued. An empty queue takes a message of any size.
    pub(super) fn has_room(&self, bytes_max: usize) -> bool {
        self.lock().bytes < bytes_max
    }

    pub(super) fn push(&self, message: Outgoing) {
        self.push_pieces(&[], message.pieces);
    }

    /// Queues the frame that consists of `head` and `pieces`.
    pub(super) fn push_pieces(&self, head: &[u8], pieces: impl IntoIterator<Item = Bytes>) {
        let mut queue = self.lock();
        let was_empty = queue.bytes == 0;
        queue.bytes += head.len();
        queue.joined.extend_from_slice(head);
        for piece in pieces {
            queue.bytes += piece.len();
            if piece.len() <= PEER_COPIED_BYTES_MAX {
                queue.joined.extend_from_slice(&piece);
            } else {
                queue.close_joined();
                queue.pieces.push_back(piece);
            }
        }
        drop(queue);
        // The writer waits only once it has found the queue empty.
        if was_empty {
            self.pushed.notify_one();
        }
    }

    fn writer(&self) -> MutexGuard<'_, Option<Writer>> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes queued messages until the stream fails.
    pub(super) async fn write_to(
        &self,
        stream: impl AsyncWrite + Send + 'static,
    ) -> io::Result<Infallible> {
        *self.writer() = Some(Writer {
            stream: Box::pin(stream),
            task: Waker::noop().clone(),
        });
        let _attached = Attached(self);
        loop {
            poll_fn(|context| {
                let mut writer = self.writer();
                let writer = writer.as_mut().expect("it is attached");
                writer.task.clone_from(context.waker());
                self.write_queued(writer)
            })
            .await?;
            self.pushed.notified().await;
        }
    }

    /// Writes what the stream takes without waiting, from any thread. The connection's task writes
    /// the rest, and meets any error again.
    pub(super) fn write_now(&self) {
        if let Some(writer) = &mut *self.writer() {
            let _left_to_task = self.write_queued(writer);
        }
    }

    fn write_queued(&self, Writer { stream, task }: &mut Writer) -> Poll<io::Result<()>> {
        let context = &mut Context::from_waker(task);
        loop {
            let next = self.next();
            if next.is_empty() {
                return stream.as_mut().poll_flush(context);
            }
            let slices: Vec<_> = next.iter().map(|piece| IoSlice::new(piece)).collect();
            let written = ready!(stream.as_mut().poll_write_vectored(context, &slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.consume(written);
        }
    }

    fn next(&self) -> Vec<Bytes> {
        let mut queue = self.lock();
        queue.close_joined();
        queue
            .pieces
            .iter()
            .take(WRITE_SLICES_MAX)
            .cloned()
            .collect()
    }

    fn consume(&self, mut written: usize) {
        let Queue { pieces, bytes, .. } = &mut *self.lock();
        *bytes = bytes.saturating_sub(written);
        while let Some(front) = pieces.front_mut() {
            if written < front.len() {
                front.advance(written);
                return;
            }
            written -= front.len();
            pieces.pop_front();
        }
    }
}
