//! Runs an open peer connection in both directions, on the shard thread or on a network thread.
//!
//! Only bulk connections use network threads. Votes and heartbeats stay on the shard thread, where
//! no client's decompression delays them.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use thalweg_cluster::peer::{ConnectionClass, Incoming, Purpose};
use tokio::io::{ReadHalf, split};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

use super::frame::Frames;
use super::outbox::Outbox;
use super::stream::ByteStream;
use crate::limits::{PEER_READ_AHEAD_BYTES, PEER_READ_BYTES, PEER_TURN_BYTES};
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

fn weight(incoming: &Incoming) -> usize {
    incoming.bytes() + size_of::<Incoming>()
}

type Reader = Frames<ReadHalf<Box<dyn ByteStream>>>;

/// Frames that a network thread passes to the shard thread together, and their share of the limit.
type Handover = io::Result<(Vec<Incoming>, OwnedSemaphorePermit)>;

impl Duplex {
    /// Sends the outbox and passes each received frame to `handler`, until either fails. The
    /// connection closes when the future is dropped.
    pub(super) async fn run(
        self,
        threads: &Threads,
        purpose: Purpose,
        handler: impl FnMut(Incoming) -> io::Result<()>,
    ) -> io::Error {
        let is_bulk = purpose == Purpose::Lane(ConnectionClass::Bulk);
        let Err(error) = match is_bulk.then(|| threads.choose()).flatten() {
            Some(thread) => self.run_on(thread, handler).await,
            None => self.pump(|frames| handle_each(frames, handler)).await,
        };
        error
    }

    async fn pump<F: Future<Output = io::Result<Infallible>>>(
        self,
        receive: impl FnOnce(Reader) -> F,
    ) -> io::Result<Infallible> {
        let (read, write) = split(self.stream);
        tokio::select! {
            ended = self.outbox.write_to(write) => ended,
            ended = receive(Frames::new(read, self.frame_bytes_max)) => ended,
        }
    }

    async fn run_on(
        self,
        thread: &NetworkThread,
        mut handler: impl FnMut(Incoming) -> io::Result<()>,
    ) -> io::Result<Infallible> {
        let (sender, mut received) = unbounded_channel();
        let forwarding = sender.clone();
        thread.spawn(async move {
            tokio::select! {
                Err(error) = self.pump(|frames| forward(frames, forwarding)) => {
                    drop(sender.send(Err(error)));
                }
                () = sender.closed() => {}
            }
        });

        let mut budget = YieldBudget::default();
        loop {
            let next = received.recv().await;
            let (frames, credit) = next.ok_or(io::ErrorKind::ConnectionAborted)??;
            let bytes = credit.num_permits();
            frames.into_iter().try_for_each(&mut handler)?;
            drop(credit);
            budget.spend(bytes).await;
        }
    }
}

async fn handle_each(
    mut frames: Reader,
    mut handler: impl FnMut(Incoming) -> io::Result<()>,
) -> io::Result<Infallible> {
    let mut budget = YieldBudget::default();
    loop {
        let incoming = frames.next().await?;
        let bytes = weight(&incoming);
        handler(incoming)?;
        budget.spend(bytes).await;
    }
}

/// Passes on the frames of each read together, so that they share one wake-up of the shard thread.
async fn forward(mut frames: Reader, sender: UnboundedSender<Handover>) -> io::Result<Infallible> {
    let credits = Arc::new(Semaphore::new(PEER_READ_AHEAD_BYTES));
    let mut budget = YieldBudget::default();
    loop {
        let first = frames.next().await?;
        let mut bytes = weight(&first);
        let mut together = vec![first];
        while bytes < PEER_READ_BYTES
            && let Ok(next) = frames.next_buffered()?
        {
            bytes += weight(&next);
            together.push(next);
        }

        let permits = u32::try_from(bytes.min(PEER_READ_AHEAD_BYTES)).map_err(io::Error::other)?;
        let credit = Arc::clone(&credits).acquire_many_owned(permits).await;
        let sent = sender.send(Ok((together, credit.map_err(io::Error::other)?)));
        sent.map_err(|_closed| io::ErrorKind::ConnectionAborted)?;
        budget.spend(bytes).await;
    }
}
