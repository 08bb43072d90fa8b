//! Reads a view: applies its chain to the batches of the source topic.
//!
//! A view returns only batches that have records, at their source's offsets, because some clients
//! fail on an empty batch and others never get past it. The last batch covers all offsets that were
//! scanned; if no record passed, a control record can represent them. Ranges without a match are
//! cached, because one may take longer to scan than a fetch waits.
//!
//! A reader stops at a record that the chain rejects, unless the view tolerates errors. The output of
//! such a batch is not cached, because what a reader gets of it depends on where it begins.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_log::disk::RealDisk;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_metadata::acl::Requester;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_model::batch::{
    BatchBuilder, BatchOptions, DerivedRecord, NewRecord, StoredBatch, checksum,
};
use thalweg_model::{LeaderEpoch, Offset, Tick, Timestamp};
use thalweg_replica::{Isolation, Piece, ReadRequest};
use thalweg_smartmodule_host::schemas::SchemaSource;
use thalweg_smartmodule_host::{Chain, Item, OnRefusal, Refused, Session, Tally};
use tokio::task::spawn_blocking;

use super::cursor::is_visible;
use super::{ReadError, Reader};
use crate::partition::scan::{ScanError, batches_of};
use crate::task::spawn_local;
use crate::transform::topic::{ChainError, TopicTransforms};
use crate::transform::view_cache::{CachedOutput, ViewPartition};

/// Source bytes in one job for a transform thread: 10 to 20 ms in a module.
const STEP_BYTES: usize = 1 << 20;

/// The source partition of a view, with the reader's isolation level.
#[derive(Clone, Debug)]
struct Source {
    transforms: Rc<TopicTransforms>,
    /// The view's name.
    topic: Rc<str>,
    group: GroupId,
    isolation: Isolation,
}

/// One read of one partition of a view.
#[derive(Debug)]
pub(crate) struct ViewReader {
    source: Source,
    /// The requested offset. Earlier records are omitted.
    from: Offset,
    /// The next offset to scan.
    next: Offset,
    batches: Vec<StoredBatch>,
    bytes: usize,
    /// The next batch would exceed the size limit.
    is_full: bool,
}

/// The chain's output for a range of the source.
struct ScanResult {
    batches: Vec<(StoredBatch, Option<StoredBatch>)>,
    refused: Vec<Refused>,
    tally: Tally,
    error: Option<ReadError>,
    /// The batch after `batches`, if the scan has ended at it.
    obstacle: Option<Obstacle>,
}

/// A source batch with records at which readers stop.
struct Obstacle {
    source: StoredBatch,
    /// The output for its other records.
    output: Option<StoredBatch>,
    refused: Vec<Refused>,
}

/// The result of one scan for its reader.
enum Progress {
    /// The source has nothing more.
    AtEnd,
    /// The cache has more.
    Cached,
    Obstacle(Box<Obstacle>),
}

impl ViewReader {
    pub(super) fn new(
        transforms: &Rc<TopicTransforms>,
        topic: &Rc<str>,
        group: GroupId,
        from: Offset,
        isolation: Isolation,
    ) -> Self {
        Self {
            source: Source {
                transforms: Rc::clone(transforms),
                topic: Rc::clone(topic),
                group,
                isolation,
            },
            from,
            next: from,
            batches: Vec::new(),
            bytes: 0,
            is_full: false,
        }
    }

    /// Bytes found so far.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The next offset to scan.
    pub(crate) fn next(&self) -> Offset {
        self.next
    }

    /// The view's name.
    pub(crate) fn topic(&self) -> &str {
        &self.source.topic
    }

    /// The partition of the source.
    pub(crate) fn group(&self) -> GroupId {
        self.source.group
    }

    /// Whether the source has been scanned to its end.
    pub(crate) fn is_at_end(&self, reader: &Reader) -> bool {
        self.next >= self.end(reader)
    }

    /// Whether waiting would add nothing, because of the size limit.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// The source's end offset at this reader's isolation level.
    fn end(&self, reader: &Reader) -> Offset {
        let marks = reader.partitions.marks(self.source.group, None);
        marks.map_or(self.next, |marks| match self.source.isolation {
            Isolation::Committed => marks.last_stable,
            Isolation::Uncommitted => marks.high_watermark,
        })
    }

    /// Scans until it has `bytes_max`, the source ends, or the deadline passes.
    pub(crate) async fn advance(
        &mut self,
        reader: &Rc<Reader>,
        bytes_max: usize,
        deadline: Tick,
    ) -> Result<(), ReadError> {
        let checked = check_owner(reader, &self.source.topic);
        checked.inspect_err(|error| self.source.note_error(reader, error))?;
        let cache_key = self.source.cache_key();
        let version = reader.partitions.log_version(self.source.group);
        let cache = reader.transforms.view_cache();
        cache.borrow_mut().set_version(cache_key, version);

        loop {
            // A separate `let`, so that the cache is not borrowed across an await.
            let cached = cache.borrow().get(cache_key, self.next);
            if cached.is_some() && self.is_at_end(reader) {
                // The entry was cached for a `read_uncommitted` reader, which sees further.
                return Ok(());
            }

            match cached {
                Some(CachedOutput::Empty(to)) => {
                    self.next = to.min(self.end(reader));
                    continue;
                }
                Some(CachedOutput::Batch(batch)) => {
                    if self.bytes > 0 && self.bytes + batch.bytes().len() > bytes_max {
                        self.is_full = true;
                        return Ok(());
                    }
                    self.push(&batch).await?;
                    continue;
                }
                None => {}
            }

            self.is_full = self.bytes >= bytes_max.max(1);
            if self.is_full || (reader.clock.tick() >= deadline && self.next > self.from) {
                return Ok(());
            }

            let in_progress = cache.borrow().scan_in_progress(cache_key, self.next);
            if let Some(in_progress) = in_progress {
                in_progress.notified().await;
                continue;
            }

            // The scan runs in its own task, so that a client that times out finds the result on
            // its retry.
            let guard = ScanGuard::begin(reader, (cache_key, self.next));
            let step = self.source.clone().step(guard);
            match spawn_local(step)
                .await
                .map_err(|_panicked| ReadError::Thread)??
            {
                Progress::AtEnd => return Ok(()),
                Progress::Cached => {}
                Progress::Obstacle(obstacle) => {
                    let bytes = obstacle.output.as_ref().map_or(0, |it| it.bytes().len());
                    self.is_full = self.bytes > 0 && self.bytes + bytes > bytes_max;
                    if self.is_full {
                        return Ok(());
                    }
                    self.pass(reader, *obstacle).await?;
                }
            }
        }
    }

    /// Takes the records of a batch up to the next rejected one, and fails if there is one.
    async fn pass(&mut self, reader: &Rc<Reader>, obstacle: Obstacle) -> Result<(), ReadError> {
        let header = *obstacle.source.header();
        let from = self.next.max(header.first_offset());
        let mut stop = obstacle.refused.iter().find(|it| it.offset >= from.value());
        if stop.is_some() && self.source.isolation == Isolation::Committed {
            // This reader would never see the record.
            let (first, next) = (header.first_offset(), header.next_offset());
            let aborted = reader
                .tiered
                .aborted_transactions(self.source.group, first, next)
                .await?;
            stop = stop.filter(|_| is_visible(&header, &aborted));
        }

        let to = stop.map_or_else(|| header.next_offset(), |it| Offset::new(it.offset));
        if let Some(output) = obstacle.output.filter(|_| from < to) {
            let part = spawn_blocking(move || ending_before(trimmed(&output, from..to)?, to)).await;
            if let Some(part) = part.map_err(|_panicked| ReadError::Thread)?? {
                self.bytes += part.bytes().len();
                self.batches.push(part);
            }
        }
        self.next = to;

        let Some(refused) = stop else {
            return Ok(());
        };
        let error = ReadError::Rejected {
            offset: refused.offset,
            reason: refused.discreetly(),
        };
        self.source.note_error(reader, &error);
        Err(error)
    }

    async fn push(&mut self, batch: &StoredBatch) -> Result<(), ReadError> {
        self.next = batch.header().next_offset();
        let begins_before = batch.header().first_offset() < self.from;
        let batch = if begins_before {
            // The rest of the batch is compressed anew.
            let (batch, from) = (batch.clone(), self.from);
            let to = self.next;
            let rest = spawn_blocking(move || trimmed(&batch, from..to)).await;
            rest.map_err(|_panicked| ReadError::Thread)??
        } else {
            Some(batch.clone())
        };
        if let Some(batch) = batch {
            self.bytes += batch.bytes().len();
            self.batches.push(batch);
        }
        Ok(())
    }

    /// The aborted transactions that overlap the scanned range.
    pub(crate) async fn aborted(&self, reader: &Rc<Reader>) -> Result<Vec<AbortedTxn>, ReadError> {
        let aborted = reader
            .tiered
            .aborted_transactions(self.source.group, self.from, self.next)
            .await;
        Ok(aborted?)
    }

    /// Returns a [marker](progress_marker), if the reader advanced and no record passed.
    pub(crate) fn progress_marker(&self) -> Option<Bytes> {
        (self.batches.is_empty() && self.next > self.from).then(|| progress_marker(self.next))
    }

    /// Returns the batches. The last one is extended to the end of the scanned range.
    pub(crate) fn finish(mut self) -> Vec<StoredBatch> {
        if let Some(last) = self.batches.last_mut() {
            *last = last.extended_to(self.next);
        }
        self.batches
    }
}

impl Source {
    fn cache_key(&self) -> ViewPartition {
        (self.transforms.share, self.group)
    }

    /// Scans the next range of the source and caches the output.
    async fn step(self, guard: ScanGuard) -> Result<Progress, ReadError> {
        let (reader, from) = (&guard.reader, guard.at.1);
        let chain = self.transforms.chain(&reader.transforms).await;
        let chain = chain.inspect_err(|error| self.note_error(reader, error))?;
        let request = ReadRequest {
            group: self.group,
            from,
            bytes_max: STEP_BYTES,
            at_least_one: true,
            isolation: self.isolation,
            epoch: None,
            from_files: false,
        };
        let version = reader.partitions.log_version(self.group);
        let read = reader.read_local_or_remote(&request).await?;
        if read.pieces.is_empty() {
            return Ok(Progress::AtEnd);
        }

        let threads = reader.transforms.threads();
        let (pieces, schemas) = (read.pieces, reader.transforms.schemas(&self.topic));
        let (share, marks) = (self.transforms.share, chain.penalty_points());
        let skips = self.transforms.skips_rejected;
        let scanned = threads
            .run(share, marks, move || {
                scan(&chain, schemas.as_ref(), pieces, skips)
            })
            .await;
        let mut scanned = scanned.ok_or(ReadError::Thread)?;

        // If the source was compacted meanwhile, the reader scans the range again.
        if version == reader.partitions.log_version(self.group) {
            let cache = reader.transforms.view_cache();
            cache.borrow_mut().set_version(self.cache_key(), version);
            // The batches before an obstacle are served first.
            let obstacle = scanned
                .obstacle
                .take()
                .filter(|_| scanned.batches.is_empty());
            self.cache_results(reader, from, scanned)?;
            if let Some(obstacle) = obstacle {
                return Ok(Progress::Obstacle(Box::new(obstacle)));
            }
        }
        Ok(Progress::Cached)
    }

    /// Caches the output of a scan for all readers.
    fn cache_results(
        &self,
        reader: &Reader,
        from: Offset,
        scanned: ScanResult,
    ) -> Result<(), ReadError> {
        let cache_key = self.cache_key();
        let mut results = reader.transforms.view_cache().borrow_mut();
        let mut expected = from;
        for (source, output) in &scanned.batches {
            let header = source.header();
            if header.first_offset() > expected {
                // Compaction left nothing there.
                results.put_empty_range(cache_key, expected, header.first_offset());
            }
            expected = header.next_offset();
            match output {
                Some(batch) => results.put_batch(cache_key, batch),
                None => {
                    results.put_empty_range(cache_key, header.first_offset(), header.next_offset());
                }
            }
        }

        drop(results);
        self.transforms
            .counters
            .add(&scanned.tally, reader.clock.now().wall);
        for refused in &scanned.refused {
            let reason = refused.discreetly();
            tracing::warn!(view = %self.topic, offset = refused.offset, "the view skipped a record: {reason}");
            if refused.is_fault {
                self.note_fault(reader, &reason);
            }
        }

        match scanned.error {
            None => Ok(()),
            Some(error) => {
                self.note_error(reader, &error);
                if let ReadError::Fault(fault) = &error
                    && !fault.cause.is_temporary()
                {
                    self.note_fault(reader, &fault.to_string());
                }
                // The batches before the error are served first.
                if scanned.batches.is_empty() {
                    Err(error)
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Keeps an error that costs no record, because the read is repeated.
    fn note_error(&self, reader: &Reader, error: &impl ToString) {
        let tally = Tally::rejected(0, error.to_string());
        self.transforms
            .counters
            .add(&tally, reader.clock.now().wall);
    }

    fn note_fault(&self, reader: &Reader, reason: &str) {
        if self.transforms.note_fault(reader.clock.tick(), reason) {
            tracing::error!(view = %self.topic, "{}", ChainError::Stopped(reason.to_owned()));
        }
    }
}

/// Refuses to serve a view whose owner may not read its source.
fn check_owner(reader: &Reader, view: &str) -> Result<(), ReadError> {
    let Some(authorizer) = reader.config.authorizer() else {
        return Ok(());
    };
    let image = reader.cluster.image();
    let id = image.topic(view).map(|it| it.id);
    let Some((owner, source)) = id.and_then(|id| image.view_owner(id).zip(image.source_of(id)))
    else {
        return Ok(());
    };
    let principal = &*owner.principal;
    let may_read = |address| {
        let (requester, resource) = (
            Requester { principal, address },
            (ResourceType::Topic, &*source.name),
        );
        authorizer.allows(image.acls(), &requester, Operation::Read, resource)
    };
    if principal.is_empty()
        || authorizer.is_super_user(principal)
        || owner.host.parse().is_ok_and(may_read)
    {
        return Ok(());
    }
    Err(ReadError::Revoked {
        owner: principal.to_owned(),
        topic: source.name.to_string(),
    })
}

/// A control batch at the offset before `next`. Consumers skip it as they skip a transaction marker, and
/// so continue at `next`.
pub(super) fn progress_marker(next: Offset) -> Bytes {
    /// Version 0, type COMMIT: unlike ABORT, it ends nothing in a consumer.
    const KEY: [u8; 4] = [0, 0, 0, 1];
    /// In a batch's header, outside of its checksum.
    const LEADER_EPOCH: Range<usize> = 12..16;
    let mut builder = BatchBuilder::new(BatchOptions {
        control: true,
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: Timestamp(0),
        key: Some(&KEY),
        value: Some(&[0; 6]),
        headers: &[],
    });

    let batch = builder.finish().expect("no codec is involved");
    let batch = batch.assign(Offset::new(next.value() - 1), LeaderEpoch::ZERO);
    let mut bytes = BytesMut::from(&batch.bytes()[..]);
    // With a wrong epoch, the consumer would detect a truncation.
    bytes[LEADER_EPOCH].copy_from_slice(&LeaderEpoch::to_wire(None).to_be_bytes());
    bytes.freeze()
}

/// Marks a range of a source as being scanned, so that other readers wait for the result.
struct ScanGuard {
    reader: Rc<Reader>,
    at: (ViewPartition, Offset),
}

impl ScanGuard {
    fn begin(reader: &Rc<Reader>, at: (ViewPartition, Offset)) -> Self {
        reader.transforms.view_cache().borrow_mut().begin_scan(at);
        Self {
            reader: Rc::clone(reader),
            at,
        }
    }
}

impl Drop for ScanGuard {
    fn drop(&mut self) {
        self.reader
            .transforms
            .view_cache()
            .borrow_mut()
            .end_scan(self.at);
    }
}

/// The batch with an offset range that ends before `next`, where its consumer then continues.
fn ending_before(
    batch: Option<StoredBatch>,
    next: Offset,
) -> Result<Option<StoredBatch>, ReadError> {
    /// In a batch's header.
    const CHECKSUM: Range<usize> = 17..21;
    const LAST_OFFSET_DELTA: Range<usize> = 23..27;
    let Some(batch) = batch else {
        return Ok(None);
    };
    let delta = i32::try_from(next.value() - 1 - batch.header().base_offset);
    let delta = delta.map_err(|_outside| ScanError::Unreadable)?;
    let mut bytes = BytesMut::from(&batch.bytes()[..]);
    bytes[LAST_OFFSET_DELTA].copy_from_slice(&delta.to_be_bytes());
    let sum = checksum(&bytes);
    bytes[CHECKSUM].copy_from_slice(&sum.to_be_bytes());
    let shortened = StoredBatch::split_first(&mut bytes.freeze());
    Ok(Some(shortened.map_err(|_invalid| ScanError::Unreadable)?))
}

/// The batch with only the records at these offsets; none if nothing is left.
fn trimmed(batch: &StoredBatch, offsets: Range<Offset>) -> Result<Option<StoredBatch>, ReadError> {
    if batch.header().attributes.is_control() {
        return Ok(Some(batch.clone()));
    }

    let damaged = |_| ScanError::Unreadable;
    let unpacked = batch.unpack().map_err(damaged)?;
    let records: Result<Vec<_>, _> = unpacked.records().collect();
    let mut records = records.map_err(damaged)?;
    let input_count = records.len();
    records.retain(|record| offsets.contains(&record.offset));
    if records.len() == input_count {
        return Ok(Some(batch.clone()));
    }
    if records.is_empty() {
        return Ok(None);
    }

    let derived = records.iter().map(|record| DerivedRecord {
        offset: record.offset.value(),
        timestamp: record.timestamp,
        key: record.key,
        value: record.value,
        headers: Some(record.headers),
    });
    let output = batch
        .with_records(derived)
        .map_err(|_codec| ScanError::Unreadable)?;
    Ok(Some(output))
}

/// Runs the chain over each source batch independently, so that all readers get the same output.
/// Blocks on the disk.
fn scan(
    chain: &Arc<Chain>,
    schemas: Option<&Arc<dyn SchemaSource>>,
    pieces: Vec<Piece<RealDisk>>,
    skips_rejected: bool,
) -> ScanResult {
    let mut scanned = ScanResult {
        batches: Vec::new(),
        refused: Vec::new(),
        tally: Tally::default(),
        error: None,
        obstacle: None,
    };
    let sources = match batches_of(pieces) {
        Ok(sources) => sources,
        Err(error) => {
            scanned.error = Some(error.into());
            return scanned;
        }
    };

    for source in sources {
        let mut session = Session::repeatable(chain);
        session.set_schemas(schemas.cloned());
        let mut refused = Vec::new();
        match transform(&mut session, &source, &mut refused) {
            Ok(output) if !skips_rejected && !refused.is_empty() => {
                if scanned.batches.is_empty() {
                    scanned.tally.add(session.take_tally());
                }
                scanned.obstacle = Some(Obstacle {
                    source,
                    output,
                    refused,
                });
                return scanned;
            }
            Ok(output) => {
                scanned.refused.append(&mut refused);
                scanned.tally.add(session.take_tally());
                scanned.batches.push((source, output));
            }
            Err(error) => {
                scanned.error = Some(error);
                return scanned;
            }
        }
    }
    scanned
}

fn transform(
    session: &mut Session,
    source: &StoredBatch,
    refused: &mut Vec<Refused>,
) -> Result<Option<StoredBatch>, ReadError> {
    let copy = || {
        // The source's bytes may be a small part of a large buffer.
        let (_, copies) = StoredBatch::concat(std::slice::from_ref(source));
        copies.into_iter().next()
    };
    if source.header().attributes.is_control() {
        return Ok(copy());
    }

    let damaged = |_| ScanError::Unreadable;
    let unpacked = source.unpack().map_err(damaged)?;
    let mut items = Vec::new();
    for (index, record) in (0..).zip(unpacked.records()) {
        items.push(Item::new(index, &record.map_err(damaged)?));
    }

    let input_count = items.len();
    let result = session.run(items, OnRefusal::LeaveOut)?;
    refused.extend(result.refused);
    if result.items.is_empty() {
        return Ok(None);
    }
    if result.items.len() == input_count && result.items.iter().all(Item::is_unchanged) {
        return Ok(copy());
    }

    let records = result.items.iter().map(|item| DerivedRecord {
        offset: item.offset,
        timestamp: item.timestamp,
        key: item.key.as_deref(),
        value: item.value.as_deref(),
        headers: item.headers,
    });
    let output = source
        .with_records(records)
        .map_err(|_codec| ScanError::Unreadable)?;
    Ok(Some(output))
}
