//! The bounded send queue of a peer connection.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::{Buf, Bytes, BytesMut};
use thalweg_cluster::peer::{ConnectionClass, Outgoing};
use tokio::io::{AsyncWrite, AsyncWriteExt};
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
        let mut queue = self.lock();
        let was_empty = queue.bytes == 0;
        queue.bytes += message.bytes;
        for piece in message.pieces {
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

    /// Writes queued messages until the stream fails.
    pub(super) async fn write_to(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<Infallible> {
        loop {
            let next = self.next();
            if next.is_empty() {
                stream.flush().await?;
                self.pushed.notified().await;
                continue;
            }
            let slices: Vec<_> = next.iter().map(|piece| IoSlice::new(piece)).collect();
            let written = stream.write_vectored(&slices).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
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
