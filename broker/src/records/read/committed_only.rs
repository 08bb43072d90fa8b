//! The topic of a table serves only committed records, whatever isolation level its reader has.
//!
//! The worker writes such a topic in transactions, and repeats the rows of one that was aborted. Most
//! clients default to `read_uncommitted`, and would get those rows twice.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use thalweg_log::disk::RealDisk;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_metadata::record::{TableEntry, Text};
use thalweg_model::batch::StoredBatch;
use thalweg_replica::{Isolation, Piece};
use tokio::task::spawn_blocking;

use super::cursor::is_visible;
use super::view::progress_marker;
use super::{ReadError, Reader};
use crate::cluster::TopicRoute;
use crate::partition::scan::batches_of;

/// Whether a definition is that of a view, a table of `CREATE TABLE` or a captured table. The sink of a
/// script that declares its connector stays an ordinary topic, as in Flink.
fn is_table(definition: &str) -> bool {
    serde_json::from_str::<Value>(definition)
        .is_ok_and(|it| it["table"]["own_topic_id"].is_string() || it["captured"].is_array())
}

/// Parses a definition only if it is another than the `last`.
fn is_table_cached(definition: &Text, last: &RefCell<Option<(Text, bool)>>) -> bool {
    let mut last = last.borrow_mut();
    last.take_if(|it| !Arc::ptr_eq(&it.0, definition));
    last.get_or_insert_with(|| (Arc::clone(definition), is_table(definition)))
        .1
}

impl Reader {
    /// Returns the isolation level at which a topic serves a reader that has `asked` for one.
    pub(crate) fn isolation(&self, route: &TopicRoute, asked: Isolation) -> Isolation {
        if asked == Isolation::Committed {
            return asked;
        }
        let image = self.cluster.image();
        let source = route.view_of.and_then(|id| image.topic_by_id(id));
        let name = source.map_or(&*route.name, |it| &*it.name);
        let is_table = match image.table_entry(name, TableEntry::Definition) {
            Some(definition) => is_table_cached(definition, &route.last_definition),
            // A new view has a state before it has a definition.
            None => image.table_entry(name, TableEntry::State).is_some(),
        };
        if is_table {
            Isolation::Committed
        } else {
            asked
        }
    }

    /// Returns the batches of a read without those of `aborted` transactions. If none is left, a marker
    /// takes the reader past them.
    pub(crate) async fn without_aborted(
        &self,
        group: GroupId,
        pieces: Vec<Piece<RealDisk>>,
        aborted: &[AbortedTxn],
    ) -> Result<Vec<Bytes>, ReadError> {
        let batches = spawn_blocking(move || batches_of(pieces)).await;
        let batches = batches
            .map_err(|_panicked| ReadError::Thread)?
            .inspect_err(|error| self.partitions.note_scan_error(group, error))?;
        let is_kept = |it: &&StoredBatch| {
            it.header().attributes.is_control() || is_visible(it.header(), aborted)
        };
        let mut kept = Vec::from_iter(batches.iter().filter(is_kept).map(|it| it.bytes().clone()));
        if let Some(last) = batches.last().filter(|_| kept.is_empty()) {
            kept.push(progress_marker(last.header().next_offset()));
        }
        Ok(kept)
    }
}
