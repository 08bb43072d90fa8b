//! Sequential reads of one partition as decoded batches, without markers and aborted records.

use std::rc::Rc;

use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::batch::{BatchHeader, StoredBatch};
use thalweg_model::{ErrorCode, Offset};
use thalweg_replica::{AccessError, Isolation, Piece, ReadRequest};
use tokio::task::spawn_blocking;

use super::{ReadError, Reader};
use crate::cluster::TopicRoute;
use crate::limits::FETCH_WAIT_MAX;
use crate::partition::scan::batches_of;
use crate::task::pause;

/// A read position in one partition of a topic or a view.
#[derive(Debug)]
pub(crate) struct Cursor {
    route: Rc<TopicRoute>,
    group: GroupId,
    isolation: Isolation,
    next: Offset,
}

impl Cursor {
    /// Starts at the first record at or after `from`. With [`Isolation::Committed`] it returns no
    /// records of open or aborted transactions.
    ///
    /// # Errors
    /// The partition does not exist, or has no replica on this node.
    pub(crate) fn new(
        route: &Rc<TopicRoute>,
        partition: i32,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Self, ErrorCode> {
        Ok(Self {
            route: Rc::clone(route),
            group: route.local_group(partition)?,
            isolation,
            next: from,
        })
    }

    /// The next offset to read. It also advances over batches that were filtered out.
    pub(crate) fn next(&self) -> Offset {
        self.next
    }

    /// Reads the next whole batches, so the first may begin before the requested offset. Returns at
    /// least one if any is readable, and at most about `bytes_max`.
    ///
    /// # Errors
    /// This node does not lead the partition, the offset is out of range, or the read fails.
    /// [`ReadError::code`] gives the error code.
    pub(crate) async fn read(
        &mut self,
        reader: &Rc<Reader>,
        bytes_max: usize,
    ) -> Result<Vec<StoredBatch>, ReadError> {
        if self.route.is_view() {
            let view = reader.open_view(&self.route, self.group, self.next, self.isolation);
            let mut view = view.ok_or(AccessError::UnknownPartition)?;
            let deadline = reader.clock.tick().after(FETCH_WAIT_MAX);
            // The records before an error are served first.
            if let Err(error) = view.advance(reader, bytes_max, deadline).await
                && view.bytes() == 0
            {
                return Err(error);
            }
            let aborted = match self.isolation {
                Isolation::Committed => view.aborted(reader).await?,
                Isolation::Uncommitted => Vec::new(),
            };
            self.next = view.next();
            let mut batches = view.finish();
            batches.retain(|batch| is_visible(batch.header(), &aborted));
            return Ok(batches);
        }

        loop {
            let request = ReadRequest {
                group: self.group,
                from: self.next,
                bytes_max,
                at_least_one: true,
                isolation: self.isolation,
                epoch: None,
                from_files: false,
            };
            let read = reader.read_local_or_remote(&request).await?;
            if read.pieces.is_empty() {
                return Ok(Vec::new());
            }

            let pieces = read.pieces;
            let found = if pieces.iter().all(|piece| matches!(piece, Piece::Bytes(_))) {
                batches_of(pieces)
            } else {
                let found = spawn_blocking(move || batches_of(pieces)).await;
                found.map_err(|_panicked| ReadError::Thread)?
            };
            let note = |error: &_| reader.partitions.note_scan_error(request.group, error);
            let mut batches = found.inspect_err(note)?;
            let last = batches
                .last()
                .expect("a read that found bytes found a batch");

            self.next = last.header().next_offset();
            batches.retain(|batch| is_visible(batch.header(), &read.aborted));
            if !batches.is_empty() {
                return Ok(batches);
            }
            pause().await;
        }
    }
}

/// Whether a batch has records for an application: it is not empty, a control batch or aborted.
pub(crate) fn is_visible(header: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
    let is_aborted = || {
        let producer = header.producer().map(|producer| producer.id);
        header.attributes.is_transactional()
            && aborted.iter().any(|txn| {
                Some(txn.producer) == producer
                    && (txn.first..txn.last).contains(&header.first_offset())
            })
    };
    !header.attributes.is_control() && header.record_count > 0 && !is_aborted()
}
