//! The topic of a table serves only committed records, whatever isolation level its reader has.
//!
//! The worker writes such a topic in transactions, and repeats the rows of one that was aborted. Most
//! clients default to `read_uncommitted`, and would get those rows twice.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;

use serde_json::Value;
use thalweg_log::AbortedTxn;
use thalweg_log::disk::{DiskFile, RealDisk};
use thalweg_metadata::record::{TableEntry, Text};
use thalweg_model::batch::{BatchHeader, HEADER_BYTES};
use thalweg_replica::{Isolation, Piece};
use tokio::task::spawn_blocking;

use super::cursor::is_visible;
use super::view::progress_marker;
use super::{ReadError, Reader};
use crate::cluster::TopicRoute;
use crate::partition::scan::ScanError;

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

    /// Cuts the batches of `aborted` transactions out of a verified read. Records in files stay there,
    /// so this takes no memory. If no batch is left, a marker takes the reader past them.
    pub(crate) async fn without_aborted(
        &self,
        pieces: Vec<Piece<RealDisk>>,
        aborted: Vec<AbortedTxn>,
    ) -> Result<Vec<Piece<RealDisk>>, ReadError> {
        let kept = spawn_blocking(move || cut_out(&pieces, &aborted)).await;
        Ok(kept.map_err(|_panicked| ReadError::Thread)??)
    }
}

/// Blocks on the disk.
fn cut_out(
    pieces: &[Piece<RealDisk>],
    aborted: &[AbortedTxn],
) -> Result<Vec<Piece<RealDisk>>, ScanError> {
    let (mut kept, mut next) = (Vec::new(), None);
    for piece in pieces {
        let length = match piece {
            Piece::Bytes(bytes) => bytes.len(),
            Piece::Extent(extent) => usize::try_from(extent.length).unwrap_or(usize::MAX),
        };
        let (mut kept_from, mut at) = (0, 0);
        while at < length {
            let header = header_at(piece, at)?;
            let end = at + header.batch_bytes;
            if end > length {
                return Err(ScanError::Unreadable);
            }
            if !header.attributes.is_control() && !is_visible(&header, aborted) {
                kept.extend(part(piece, kept_from..at));
                kept_from = end;
            }
            (at, next) = (end, Some(header.next_offset()));
        }
        kept.extend(part(piece, kept_from..length));
    }
    if let Some(next) = next.filter(|_| kept.is_empty()) {
        kept.push(Piece::Bytes(progress_marker(next)));
    }
    Ok(kept)
}

fn header_at(piece: &Piece<RealDisk>, at: usize) -> Result<BatchHeader, ScanError> {
    let header = match piece {
        Piece::Bytes(bytes) => BatchHeader::decode(&bytes[at..]),
        Piece::Extent(extent) => {
            let mut bytes = [0; HEADER_BYTES];
            (extent.file).read_exact_at(&mut bytes, extent.position + at as u64)?;
            BatchHeader::decode(&bytes)
        }
    };
    let header = header.filter(|it| it.base_offset >= 0 && it.last_offset_delta >= 0);
    header.ok_or(ScanError::Unreadable)
}

/// Returns a range of a piece's bytes, unless it is empty.
fn part(piece: &Piece<RealDisk>, range: Range<usize>) -> Option<Piece<RealDisk>> {
    (!range.is_empty()).then(|| match piece {
        Piece::Bytes(bytes) => Piece::Bytes(bytes.slice(range)),
        Piece::Extent(extent) => {
            let mut extent = extent.clone();
            extent.position += range.start as u64;
            extent.length = range.len() as u64;
            Piece::Extent(extent)
        }
    })
}
