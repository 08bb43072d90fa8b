//! Runs an open peer connection in both directions, on the shard thread or on a network thread.
//!
//! Only bulk connections use network threads. Votes and heartbeats stay on the shard thread, where
//! no client's decompression delays them.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use thalweg_cluster::peer::{ConnectionClass, Frame, Purpose};
use tokio::io::split;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::yield_now;

use super::frame::Frames;
use super::outbox::Outbox;
use super::stream::ByteStream;
use crate::limits::{PEER_READ_AHEAD_BYTES, PEER_TURN_BYTES};
use crate::net::threads::{NetworkThread, Threads};

/// A connection that has completed its handshake.
pub(super) struct Duplex {
    pub(super) stream: Box<dyn ByteStream>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) frame_bytes_max: usize,
}

/// Yields to other tasks after a number of bytes, so that received entries reach the disk.
#[derive(Default)]
struct YieldBudget(usize);

impl YieldBudget {
    async fn spend(&mut self, bytes: usize) {
        self.0 += bytes;
        if self.0 > PEER_TURN_BYTES {
            self.0 = 0;
            yield_now().await;
        }
    }
}

fn weight(frame: &Frame) -> usize {
    frame.head.len() + frame.body.len() + size_of::<Frame>()
}

impl Duplex {
    /// Sends the outbox and passes each received frame to `handler`, until either fails. The
    /// connection closes when the future is dropped.
    pub(super) async fn run(
        self,
        threads: &Threads,
        purpose: Purpose,
        mut handler: impl FnMut(Frame) -> io::Result<()>,
    ) -> io::Error {
        let is_bulk = purpose == Purpose::Lane(ConnectionClass::Bulk);
        let Err(error) = match is_bulk.then(|| threads.choose()).flatten() {
            Some(thread) => self.run_on(thread, handler).await,
            None => self.pump(|frame| std::future::ready(handler(frame))).await,
        };
        error
    }

    async fn pump<F: Future<Output = io::Result<()>>>(
        self,
        mut handler: impl FnMut(Frame) -> F,
    ) -> io::Result<Infallible> {
        let (read, write) = split(self.stream);
        let mut frames = Frames::new(read, self.frame_bytes_max);
        let receive = async {
            let mut budget = YieldBudget::default();
            loop {
                let frame = frames.next().await?;
                let bytes = weight(&frame);
                handler(frame).await?;
                budget.spend(bytes).await;
            }
        };
        tokio::select! {
            ended = self.outbox.write_to(write) => ended,
            ended = receive => ended,
        }
    }

    async fn run_on(
        self,
        thread: &NetworkThread,
        mut handler: impl FnMut(Frame) -> io::Result<()>,
    ) -> io::Result<Infallible> {
        let (sender, mut received) = unbounded_channel();
        thread.spawn(async move {
            let credits = Arc::new(Semaphore::new(PEER_READ_AHEAD_BYTES));
            let forward = |frame: Frame| {
                let (credits, sender) = (Arc::clone(&credits), &sender);
                async move {
                    let bytes = u32::try_from(weight(&frame).min(PEER_READ_AHEAD_BYTES));
                    let credit = credits.acquire_many_owned(bytes.map_err(io::Error::other)?);
                    let credit = credit.await.map_err(io::Error::other)?;
                    let sent = sender.send(Ok((frame, credit)));
                    sent.map_err(|_closed| io::ErrorKind::ConnectionAborted.into())
                }
            };
            tokio::select! {
                Err(error) = self.pump(forward) => drop(sender.send(Err(error))),
                () = sender.closed() => {}
            }
        });

        let mut budget = YieldBudget::default();
        loop {
            let next = received.recv().await;
            let (frame, credit) = next.ok_or(io::ErrorKind::ConnectionAborted)??;
            let bytes = weight(&frame);
            handler(frame)?;
            drop(credit);
            budget.spend(bytes).await;
        }
    }
}
