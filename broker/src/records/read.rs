//! The way out of a log, for whoever wants records rather than Kafka's frames.
//!
//! ```text
//! let mut reader = Reader::new(&route, 3, from, Isolation::Committed)?;
//! loop {
//!     let batches = reader.read(&node, 1 << 20).await?;
//!     if batches.is_empty() {
//!         reader.wait(&node, deadline).await;     // then look again, until whoever reads is gone
//!     }
//! }
//! ```
//!
//! Kafka's Fetch sends whole stretches of segment files without looking into them, and reads the shard itself.

use std::rc::Rc;

use thalweg_log::disk::RealDisk;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::batch::{BatchHeader, StoredBatch};
use thalweg_model::{ErrorCode, Offset, Tick};
use thalweg_replica::{AccessError, Isolation, Marks, Piece, Read, ReadRequest};
use tokio::task::spawn_blocking;

use super::view::{ViewError, ViewReader};
use super::wait::Awaited;
use crate::cluster::TopicRoute;
use crate::limits::FETCH_WAIT_MAX;
use crate::node::Node;
use crate::partition::scan::batches_of;
use crate::tiered::Wish;

/// One reader's way through one partition, of a topic or of a view.
#[derive(Debug)]
pub(crate) struct Reader {
    route: Rc<TopicRoute>,
    group: GroupId,
    isolation: Isolation,
    next: Offset,
}

impl Node {
    /// Reads from this node's log, or from where older records are kept.
    pub(super) async fn read_anywhere(
        self: &Rc<Self>,
        request: &ReadRequest,
    ) -> Result<Read<RealDisk>, ViewError> {
        let marks = match self.with_shard(|shard| shard.read(request)) {
            Err(AccessError::Elsewhere(marks)) => marks,
            read => return Ok(read?),
        };
        let read = self.read_tier(Wish::of(request)).await?;
        let aborted = match request.isolation {
            Isolation::Committed => read.aborted,
            Isolation::Uncommitted => Vec::new(),
        };
        Ok(Read {
            pieces: read.batches.into_iter().map(Piece::Bytes).collect(),
            aborted,
            marks,
            has_more: true,
        })
    }
}

impl Reader {
    /// A reader that begins with the record at `from`, or the first one after it. With [`Isolation::Committed`] it sees no open
    /// transaction and nothing of aborted ones.
    ///
    /// # Errors
    /// There is no such partition, or only other nodes have it.
    pub(crate) fn new(
        route: &Rc<TopicRoute>,
        partition: i32,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Self, ErrorCode> {
        Ok(Self {
            route: Rc::clone(route),
            group: route.asked(partition)?,
            isolation,
            next: from,
        })
    }

    /// Where it reads on: behind everything that it has looked at, also where nothing of that was to be shown.
    pub(crate) fn next(&self) -> Offset {
        self.next
    }

    /// Where the partition begins and ends now.
    ///
    /// # Errors
    /// It is not led here.
    pub(crate) fn marks(&self, node: &Node) -> Result<Marks, AccessError> {
        node.with_shard(|shard| shard.marks(self.group, None))
    }

    /// The next batches with records, whole: the first may begin before the offset asked for. At least one if there is one, and
    /// about `bytes_max` at most; none at the end of what can be read now.
    ///
    /// # Errors
    /// The partition is not led here, the offset is outside of its log, or it cannot be read. `errors::view` has the code for it.
    pub(crate) async fn read(
        &mut self,
        node: &Rc<Node>,
        bytes_max: usize,
    ) -> Result<Vec<StoredBatch>, ViewError> {
        if let Some(transforms) = self
            .route
            .transforms
            .as_ref()
            .filter(|_| self.route.is_view())
        {
            let of = (transforms, &self.route.name);
            let mut view = ViewReader::new(of, self.group, self.next, self.isolation);
            let deadline = node.clock.tick().after(FETCH_WAIT_MAX);
            view.advance(node, bytes_max, deadline).await?;
            let aborted = match self.isolation {
                Isolation::Committed => view.aborted(node).await?,
                Isolation::Uncommitted => Vec::new(),
            };
            self.next = view.next();
            let mut batches = view.finish();
            batches.retain(|batch| is_shown(batch.header(), &aborted));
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
            let read = node.read_anywhere(&request).await?;
            if read.pieces.is_empty() {
                return Ok(Vec::new());
            }
            let pieces = read.pieces;
            let found = if pieces.iter().all(|piece| matches!(piece, Piece::Bytes(_))) {
                batches_of(pieces)
            } else {
                let found = spawn_blocking(move || batches_of(pieces)).await;
                found.map_err(|_panicked| ViewError::Thread)?
            };
            let mut batches = found?;
            let last = batches
                .last()
                .expect("a read that found bytes found a batch");
            self.next = last.header().next_offset();
            batches.retain(|batch| is_shown(batch.header(), &read.aborted));
            if !batches.is_empty() {
                return Ok(batches);
            }
        }
    }

    /// Waits until there may be more, or the deadline has come.
    pub(crate) async fn wait(&self, node: &Rc<Node>, deadline: Tick) {
        let awaited = Awaited {
            groups: vec![self.group],
            bytes: 1,
            isolation: self.isolation,
            deadline,
        };
        node.wait_for_more(awaited).await;
    }
}

/// Whether a batch has records for people who know nothing of transactions.
pub(crate) fn is_shown(header: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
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
