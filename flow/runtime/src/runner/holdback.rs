//! Holds an epoch's rows back from the sinks outside the job's transaction, until it is committed.
//!
//! A job may not repeat them after a crash: a table is read again, a topic has been compacted, or the
//! partitions are read in another order. Nothing would then take back a row that a sink got from an
//! epoch that was lost.

use std::rc::Rc;
use std::sync::Arc;

use flow_connect::tables::{connector_of, sink_ids};
use flow_connector_api::table::Context;
use flow_kafka::table::is_kafka;
use flow_model::{Changelog, Row};
use flow_plan::{Plan, Sink};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Error, LocalStore, Result, to_json};

use crate::change::beginning::is_in_transaction;
use crate::change::contents::is_in_catalog;
use crate::state::held_rows::{self, Header, HeldRows};
use crate::state::journal;
use crate::state::owner::Owner;
use crate::state::pages::SMALL_PAGE_BYTES;
use crate::state::shape::Shape;
use crate::state::version::Destination;

/// The rows of the current epoch for one sink.
struct Buffer {
    header: Vec<u8>,
    chunks: Vec<Vec<u8>>,
}

/// The copies of the rows that wait in their sinks for the commit.
pub(super) struct Holdback {
    /// By the index of the sink.
    buffers: Vec<Option<Buffer>>,
    pub(super) bytes: usize,
}

impl Holdback {
    pub(super) fn new(plan: &Plan, context: &Context) -> Result<Self> {
        let mut buffers = Vec::from_iter(plan.sinks.iter().map(|_| None));
        let Some((home, _)) = context.home.as_ref().zip(context.generation.as_ref()) else {
            return Ok(Self { buffers, bytes: 0 });
        };
        let (destinations, ids) = (Destination::all(plan), sink_ids(plan));
        let connector = |it: &Destination| it.table(plan).options.get("connector");
        let at_risk = destinations.iter().filter(|it| is_at_risk(it, plan));
        // The other tables of such a connector keep their order, on which a foreign key can depend.
        let connectors = Vec::from_iter(at_risk.map(connector));
        for destination in destinations
            .iter()
            .filter(|it| connectors.contains(&connector(it)))
        {
            for at in destination.sinks.iter().copied() {
                let table = &plan.sinks[at].table;
                if !is_in_transaction(table, home, context)? {
                    let header = to_json(&Header {
                        sink_id: ids[at].clone(),
                        destination: destination.id.clone(),
                        shape: Shape::of(table),
                    });
                    buffers[at] = Some(Buffer {
                        header,
                        chunks: Vec::new(),
                    });
                }
            }
        }
        Ok(Self { buffers, bytes: 0 })
    }

    /// Whether a sink is flushed only after the commit.
    pub(super) fn holds(&self, sink: usize) -> bool {
        self.buffers[sink].is_some()
    }

    pub(super) fn holds_any(&self) -> bool {
        self.buffers.iter().any(Option::is_some)
    }

    pub(super) fn note(&mut self, sink: usize, rows: &[Row]) {
        let Some(Buffer { chunks, .. }) = &mut self.buffers[sink] else {
            return;
        };
        for row in rows {
            let open = chunks.pop_if(|it| it.len() < SMALL_PAGE_BYTES);
            let mut chunk = open.unwrap_or_default();
            self.bytes -= chunk.len();
            held_rows::encode(&mut chunk, row);
            self.bytes += chunk.len();
            chunks.push(chunk);
        }
    }

    /// Adds the rows to their epoch. If there are any, returns the epoch that records their delivery.
    pub(super) fn end_epoch(&mut self, epoch: &mut Epoch) -> Option<Epoch> {
        if std::mem::take(&mut self.bytes) == 0 {
            return None;
        }
        // Group offsets and the receipt of a journal tell others that the sinks have the rows.
        let receipt = epoch.checkpoints.extract_if(.., |(key, value)| {
            *key == journal::PREFIX && value.is_some()
        });
        let mut delivery = Epoch {
            checkpoints: receipt.collect(),
            group_offsets: std::mem::take(&mut epoch.group_offsets),
            ..Epoch::default()
        };
        for (sink, buffer) in self.buffers.iter_mut().enumerate() {
            let Some(buffer) = buffer.as_mut().filter(|it| !it.chunks.is_empty()) else {
                continue;
            };
            let values = std::iter::once(buffer.header.clone()).chain(buffer.chunks.drain(..));
            for (entry, value) in values.enumerate() {
                let key = held_rows::key(sink, entry);
                delivery.checkpoints.push((key.clone(), None));
                epoch.checkpoints.push((key, Some(value)));
            }
        }
        Some(delivery)
    }
}

/// Whether a destination would keep the rows of a lost epoch, unless it is in the transaction. Files
/// and Iceberg tables publish only committed rows.
fn is_at_risk(destination: &Destination, plan: &Plan) -> bool {
    let Sink {
        table, changelog, ..
    } = &plan.sinks[destination.sinks[0]];
    let may_differ = |source: usize| {
        let source = &plan.sources[source];
        source.changelog != Changelog::Append
            || connector_of(&source.table.options).is_ok_and(|it| !it.can_go_back())
    };
    destination.is_updating
        && (is_kafka(table) || (*changelog == Changelog::Upsert && !is_in_catalog(table)))
        && (destination.sources(plan).into_iter().any(may_differ)
            || !destination.sinks.iter().all(|at| plan.repeats_keys(*at)))
}

/// Adds the remedy to the error of a sink that does not take its held rows.
pub(super) fn refusal(error: Error) -> Error {
    match error {
        Error::Failed(cause) | Error::Denied(cause) => Error::Failed(format!(
            "{cause}; the job has committed these rows, so let the table accept them, or start it once with --no-replay, \
             which skips those that a database or an index refuses; for a table with a key, you can also correct the script or its input and use --rebuild"
        )),
        other => other,
    }
}

/// Writes the rows that an earlier run has left. Returns the epoch that records their delivery.
pub(super) fn deliver(
    plan: &Plan,
    context: &Context,
    store: &Arc<LocalStore>,
    owner: Owner,
    skips_refused: bool,
) -> Result<Epoch> {
    let (destinations, owner) = (Destination::all(plan), Rc::new(owner));
    let (mut delivery, mut opened) = (Epoch::default(), Vec::new());
    // All sinks are opened first, which ends the sessions and the locks of the earlier run.
    for held in HeldRows::read(store)? {
        held.forget(&mut delivery);
        let Header {
            sink_id,
            destination,
            shape,
        } = &held.header;
        let Some(destination) = destinations.iter().find(|it| it.id == *destination) else {
            let count = held.rows.len();
            tracing::warn!(
                "the job no longer writes {destination}, which may lack its last {count} changes"
            );
            continue;
        };
        let mut tables = destination.sinks.iter().map(|at| &plan.sinks[*at].table);
        let mut table = match tables.find(|it| !shape.differs_from(it)) {
            Some(table) => table.clone(),
            None => shape.connected_as(destination.table(plan))?,
        };
        table.options = flow_state::secrets::resolve_all(&table.options, Some(&context.job))
            .map_err(Error::Interrupted)?;
        let checkpoints = Checkpoints::new(Arc::clone(store), &format!("sink {sink_id}"));
        let sink = connector_of(&table.options)?.open_sink(&table, context, &checkpoints);
        let mut sink = sink.map_err(|error| refusal(error).in_table(&table.name))?;
        sink.fence_with(owner.clone())?;
        if skips_refused {
            sink.skip_refused_rows();
        }
        opened.push((table.name, sink, held.rows));
    }
    for (table, mut sink, rows) in opened {
        let written = sink.write(rows).and_then(|()| sink.flush(&mut delivery));
        written.map_err(|error| refusal(error).in_table(&table))?;
    }
    Ok(delivery)
}
