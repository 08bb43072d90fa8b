//! Follows the slot. An LSN is confirmed only after the changes before it are committed to the
//! topic.
//!
//! The topics get only states that the tables have had. A chunk is therefore partial if it ends
//! within a transaction, or while the changes of a table are left out until its next snapshot.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use flow_connector_api::source::Chunk;
use flow_connector_api::{Error, Result};
use futures::{StreamExt, stream};
use pgwire_replication::{Lsn, ReplicationEvent};
use tokio::time::{Instant, sleep, timeout};

use super::decoder::Decoder;
use super::monitor::Monitor;
use super::session::Session;
use super::session::replication::Replication;
use super::{POSITION, Position};

/// How often the position advances without changes, so that other tables' WAL is released.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// How often the retained WAL is measured.
const LAG_INTERVAL: Duration = Duration::from_secs(5);
const EVENTS_MAX: usize = 1024;
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Cuts the decoded records into chunks.
struct Chunks<'a> {
    session: &'a Session<'a>,
    /// Whether a snapshot follows this stream.
    precedes_snapshot: bool,
    /// Whether the last chunk was partial.
    is_open: bool,
    /// The LSN of the last chunk that was not partial, and of the last one that is committed.
    sent_lsn: u64,
    committed_lsn: Rc<Cell<u64>>,
    next_advance: Instant,
}

impl Chunks<'_> {
    fn is_partial(&self, decoder: &Decoder<'_>, monitor: &Monitor<'_>) -> bool {
        !decoder.is_between_transactions() || (self.precedes_snapshot && monitor.has_unread())
    }

    async fn send_if_due(
        &mut self,
        decoder: &mut Decoder<'_>,
        monitor: &mut Monitor<'_>,
    ) -> Result<()> {
        let (now, lsn) = (Instant::now(), decoder.position.lsn);
        let is_partial = self.is_partial(decoder, monitor);
        let has_advanced = lsn > self.sent_lsn && now >= self.next_advance;
        let needs_commit = self.is_open || has_advanced || monitor.has_changes();
        if decoder.records.is_empty() && (is_partial || !needs_commit) {
            return Ok(());
        }

        let mut chunk = take_chunk(decoder, monitor);
        (chunk.is_partial, self.is_open) = (is_partial, is_partial);
        if !is_partial {
            (self.sent_lsn, self.next_advance) = (lsn, now + IDLE_INTERVAL);
            let committed_lsn = Rc::clone(&self.committed_lsn);
            chunk = chunk.then(move |_| committed_lsn.set(lsn));
        }
        self.session.send(chunk).await
    }

    /// Sends the last chunk, and returns the position at which to go on.
    async fn finish(
        self,
        decoder: &mut Decoder<'_>,
        monitor: &mut Monitor<'_>,
    ) -> Result<Position> {
        let mut chunk = take_chunk(decoder, monitor);
        if !self.is_partial(decoder, monitor) {
            return self.session.commit(chunk).await.map(|()| decoder.position);
        }

        chunk.is_partial = true;
        self.session.send(chunk).await?;
        if !self.precedes_snapshot {
            // The next connection confirms the LSN at which it starts, so that must be committed.
            decoder.position.lsn = self.sent_lsn;
            while self.committed_lsn.get() < self.sent_lsn {
                sleep(COMMIT_POLL_INTERVAL).await;
            }
        }
        Ok(decoder.position)
    }
}

/// Whether an event describes a table, which may then turn out to need a snapshot.
fn is_relation(event: &ReplicationEvent) -> bool {
    matches!(event, ReplicationEvent::XLogData { data, .. } if data.starts_with(b"R"))
}

fn is_commit(event: &ReplicationEvent) -> bool {
    matches!(event, ReplicationEvent::Commit { .. })
}

/// Sends the transactions that committed before `end`, or without one, all until a table has to be
/// read. Returns the position after them. If a table is unread, its snapshot may commit the last.
pub(super) async fn follow(
    session: &Session<'_>,
    monitor: &mut Monitor<'_>,
    position: Position,
    end: Option<u64>,
) -> Result<Position> {
    session.await_slot().await?;
    let mut replication = Replication::connect(session, position.lsn).await?;
    replication.client.start().await?;
    let output = session.publisher.output;
    output.set_in_snapshot(monitor.has_unread());
    output.set_connected();

    let committed_lsn = Rc::new(Cell::new(position.lsn));
    let events = stream::unfold(&mut replication.client, |client| async {
        client.update_applied_lsn(Lsn::from_u64(committed_lsn.get()));
        Some((timeout(IDLE_INTERVAL, client.recv()).await.ok(), client))
    });
    let mut events = pin!(events.ready_chunks(EVENTS_MAX));
    let (mut decoder, mut next_lag) = (Decoder::new(session, position), Instant::now());
    let mut chunks = Chunks {
        session,
        precedes_snapshot: end.is_some(),
        is_open: false,
        sent_lsn: position.lsn,
        committed_lsn: Rc::clone(&committed_lsn),
        next_advance: Instant::now(),
    };

    'stream: while match end {
        Some(end) => decoder.position.lsn < end,
        None if decoder.is_between_transactions() => !monitor.needs_snapshot()?,
        None => !monitor.has_unread(),
    } {
        let ended = || Error::Unavailable("PostgreSQL ended the replication".to_owned());
        let mut received = Vec::new();
        for event in events.next().await.ok_or_else(ended)?.into_iter().flatten() {
            received.push(event?.ok_or_else(ended)?);
        }

        let has_relation = received.iter().any(is_relation) || decoder.has_announced();
        let last_commit = received.iter().rposition(is_commit);
        for (index, event) in received.into_iter().enumerate() {
            if let ReplicationEvent::Begin { final_lsn, .. } = &event
                && end.is_some_and(|end| final_lsn.as_u64() >= end)
            {
                break 'stream;
            }
            let ends_chunk = last_commit == Some(index) || (has_relation && is_commit(&event));
            decoder.on_event(event, monitor, None).await?;
            if has_relation && end.is_none() && monitor.has_unread() {
                break 'stream;
            } else if ends_chunk {
                chunks.send_if_due(&mut decoder, monitor).await?;
            }
        }
        chunks.send_if_due(&mut decoder, monitor).await?;

        // This also shows whether the server still responds.
        monitor.check_if_due(decoder.position.lsn).await?;
        if Instant::now() >= next_lag {
            next_lag = Instant::now() + LAG_INTERVAL;
            session.check_standbys().await?;
            output.set_lag(session.retained_bytes().await?);
        }
    }
    output.set_in_snapshot(monitor.has_unread());
    chunks.finish(&mut decoder, monitor).await
}

fn take_chunk(decoder: &mut Decoder<'_>, monitor: &mut Monitor<'_>) -> Chunk {
    let origin = format!("a change near LSN {}", Lsn::from_u64(decoder.position.lsn));
    let chunk = Chunk {
        positions: monitor.take_positions(),
        ..Chunk::new(origin, std::mem::take(&mut decoder.records))
    };
    chunk.at(POSITION, decoder.position)
}
