//! The sinks of a replay. They keep its rows in the replay's store, and write nothing.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use flow_connector_api::table::Sink;
use flow_model::Row;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, Result};

use crate::difference::RowSet;
use crate::state::held_rows;
use crate::state::pages::{SMALL_PAGE_BYTES, pages};

/// Stands for a sink that already has the results of the replayed input.
pub(super) struct Muted;

impl Sink for Muted {
    fn write(&mut self, _: Vec<Row>) -> Result<()> {
        Ok(())
    }
}

/// Keeps the table that an updating sink should hold. All its statements share one.
#[derive(Clone)]
pub(super) struct TableCollector(pub(super) Rc<RefCell<RowSet>>);

impl Sink for TableCollector {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        let mut table = self.0.borrow_mut();
        rows.iter().for_each(|row| table.apply(row));
        Ok(())
    }

    fn flush(&mut self, epoch: &mut Epoch) -> Result<()> {
        self.0.borrow_mut().drain(epoch)
    }

    fn buffered_bytes(&self) -> usize {
        self.0.borrow().buffered_bytes()
    }
}

/// Keeps all rows of a new append-only sink, in their order.
pub(super) struct Spool {
    prefix: Vec<u8>,
    /// The number of stored chunks, and the key of that number.
    count: u64,
    count_key: Vec<u8>,
    chunks: Vec<Vec<u8>>,
    bytes: usize,
}

impl Spool {
    pub(super) fn open(store: &Arc<LocalStore>, sink: usize) -> Result<Self> {
        let (counts, name) = (
            Checkpoints::new(Arc::clone(store), "spools"),
            sink.to_string(),
        );
        Ok(Self {
            prefix: [b"\xffa", &sink.to_be_bytes()[..]].concat(),
            count: counts.get(&name)?.unwrap_or(0),
            count_key: counts.key(&name),
            chunks: Vec::new(),
            bytes: 0,
        })
    }

    /// Emits the stored rows, which have `width` columns.
    pub(super) fn read(
        &self,
        store: &LocalStore,
        width: usize,
        emit: &mut dyn FnMut(Row) -> Result<()>,
    ) -> Result<()> {
        for page in pages(store, &self.prefix, SMALL_PAGE_BYTES) {
            for (_, chunk) in page? {
                held_rows::decode(&chunk, width)
                    .into_iter()
                    .try_for_each(&mut *emit)?;
            }
        }
        Ok(())
    }
}

impl Sink for Spool {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        let mut chunk = Vec::new();
        for row in rows {
            held_rows::encode(&mut chunk, &row);
        }
        self.bytes += chunk.capacity();
        self.chunks.push(chunk);
        Ok(())
    }

    fn flush(&mut self, epoch: &mut Epoch) -> Result<()> {
        for chunk in self.chunks.drain(..) {
            epoch.checkpoints.push((
                [&self.prefix[..], &self.count.to_be_bytes()].concat(),
                Some(chunk),
            ));
            self.count += 1;
        }
        self.bytes = 0;
        epoch.checkpoint(self.count_key.clone(), &self.count);
        Ok(())
    }

    fn buffered_bytes(&self) -> usize {
        self.bytes
    }
}
