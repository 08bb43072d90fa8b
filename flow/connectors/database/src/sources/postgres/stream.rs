//! Follows the slot. An LSN is confirmed only after the changes before it are committed to the
//! topic.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use flow_connector_api::source::Chunk;
use flow_connector_api::{Error, Result};
use futures::{StreamExt, stream};
use pgwire_replication::{Lsn, ReplicationEvent};
use tokio::time::{Instant, timeout};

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

/// Sends the transactions that committed before `end`, or without one, all until a table has to be
/// read. Returns the position after them, once it is committed.
pub(super) async fn follow(
    session: &Session<'_>,
    monitor: &mut Monitor<'_>,
    position: Position,
    end: Option<u64>,
) -> Result<Position> {
    session.await_slot().await?;
    let mut replication = Replication::connect(session, position.lsn).await?;
    replication.client.start().await?;
    session.publisher.output.set_connected();

    let committed = Rc::new(Cell::new(position.lsn));
    let events = stream::unfold(&mut replication.client, |client| async {
        client.update_applied_lsn(Lsn::from_u64(committed.get()));
        Some((timeout(IDLE_INTERVAL, client.recv()).await.ok(), client))
    });
    let mut events = pin!(events.ready_chunks(EVENTS_MAX));
    let mut decoder = Decoder::new(session, position);
    let (mut sent_lsn, mut next_advance, mut next_lag) =
        (position.lsn, Instant::now(), Instant::now());
    let is_past_end = |lsn: u64| end.is_some_and(|end| lsn >= end);

    'stream: while !is_past_end(decoder.position.lsn)
        && (end.is_some() || !monitor.needs_snapshot()?)
    {
        let ended = || Error::Unavailable("PostgreSQL ended the replication".to_owned());
        for event in events.next().await.ok_or_else(ended)?.into_iter().flatten() {
            match event?.ok_or_else(ended)? {
                ReplicationEvent::Begin { final_lsn, .. } if is_past_end(final_lsn.as_u64()) => {
                    break 'stream;
                }
                event => decoder.on_event(event, monitor, None).await?,
            }
        }

        let (now, position) = (Instant::now(), decoder.position);
        let has_advanced = position.lsn > sent_lsn && now >= next_advance;
        if !decoder.records.is_empty() || monitor.has_changes() || has_advanced {
            (sent_lsn, next_advance) = (position.lsn, now + IDLE_INTERVAL);
            let committed = Rc::clone(&committed);
            let chunk = take_chunk(&mut decoder, monitor);
            let chunk = chunk.then(move |_| committed.set(position.lsn));
            session.send(chunk).await?;
        }

        // This also shows whether the server still responds.
        monitor.check_if_due(position.lsn).await?;
        if now >= next_lag {
            next_lag = now + LAG_INTERVAL;
            session.check_standbys().await?;
            session
                .publisher
                .output
                .set_lag(session.retained_bytes().await?);
        }
    }

    session.commit(take_chunk(&mut decoder, monitor)).await?;
    Ok(decoder.position)
}

fn take_chunk(decoder: &mut Decoder<'_>, monitor: &mut Monitor<'_>) -> Chunk {
    let origin = format!("a change near LSN {}", Lsn::from_u64(decoder.position.lsn));
    let chunk = Chunk {
        positions: monitor.take_positions(),
        ..Chunk::new(origin, std::mem::take(&mut decoder.records))
    };
    chunk.at(POSITION, decoder.position)
}
