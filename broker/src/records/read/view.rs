//! Reads a view: applies its chain to the batches of the source topic.
//!
//! A view returns only batches that have records, at their source's offsets, because some clients
//! fail on an empty batch and others never get past it. The last batch covers all offsets that were
//! scanned; if no record passed, a control record can represent them. Ranges without a match are
//! cached, because one may take longer to scan than a fetch waits.

use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_log::disk::RealDisk;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::batch::{BatchBuilder, BatchOptions, DerivedRecord, NewRecord, StoredBatch};
use thalweg_model::{LeaderEpoch, Offset, Tick, Timestamp};
use thalweg_replica::{Isolation, Piece, ReadRequest};
use thalweg_smartmodule_host::schemas::SchemaSource;
use thalweg_smartmodule_host::{Chain, Item, OnRefusal, Refused, Session, Tally};
use tokio::task::spawn_blocking;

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
            let made_progress = spawn_local(step).await;
            if !made_progress.map_err(|_panicked| ReadError::Thread)?? {
                return Ok(());
            }
        }
    }

    async fn push(&mut self, batch: &StoredBatch) -> Result<(), ReadError> {
        self.next = batch.header().next_offset();
        let begins_before = batch.header().first_offset() < self.from;
        let batch = if begins_before {
            // The rest of the batch is compressed anew.
            let (batch, from) = (batch.clone(), self.from);
            let trimmed = spawn_blocking(move || trim_before(&batch, from)).await;
            trimmed.map_err(|_panicked| ReadError::Thread)??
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

    /// A control batch at the last scanned offset, if the reader advanced and no record passed.
    /// Consumers skip it as they skip a transaction marker, and so reach the end.
    pub(crate) fn progress_marker(&self) -> Option<Bytes> {
        /// Version 0, type COMMIT: unlike ABORT, it ends nothing in a consumer.
        const KEY: [u8; 4] = [0, 0, 0, 1];
        /// In a batch's header, outside of its checksum.
        const LEADER_EPOCH: std::ops::Range<usize> = 12..16;
        if !self.batches.is_empty() || self.next <= self.from {
            return None;
        }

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
        let batch = batch.assign(Offset::new(self.next.value() - 1), LeaderEpoch::ZERO);
        let mut bytes = BytesMut::from(&batch.bytes()[..]);
        // With a wrong epoch, the consumer would detect a truncation.
        bytes[LEADER_EPOCH].copy_from_slice(&LeaderEpoch::to_wire(None).to_be_bytes());
        Some(bytes.freeze())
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

    /// Scans the next range of the source and caches the output. Returns whether there was anything
    /// to scan.
    async fn step(self, guard: ScanGuard) -> Result<bool, ReadError> {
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
            return Ok(false);
        }

        let threads = reader.transforms.threads();
        let (pieces, schemas) = (read.pieces, reader.transforms.schemas(&self.topic));
        let (share, marks) = (self.transforms.share, chain.penalty_points());
        let scanned = threads
            .run(share, marks, move || scan(&chain, schemas.as_ref(), pieces))
            .await;
        let scanned = scanned.ok_or(ReadError::Thread)?;

        // If the source was compacted meanwhile, the reader scans the range again.
        if version == reader.partitions.log_version(self.group) {
            let cache = reader.transforms.view_cache();
            cache.borrow_mut().set_version(self.cache_key(), version);
            self.cache_results(reader, from, scanned)?;
        }
        Ok(true)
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
            tracing::warn!(view = %self.topic, offset = refused.offset, "the view skipped a record: {refused}");
            if refused.is_fault {
                self.note_fault(reader, &refused.to_string());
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

/// The batch without its records before an offset; none if nothing is left.
fn trim_before(batch: &StoredBatch, from: Offset) -> Result<Option<StoredBatch>, ReadError> {
    if batch.header().attributes.is_control() {
        return Ok(Some(batch.clone()));
    }

    let damaged = |_| ScanError::Unreadable;
    let unpacked = batch.unpack().map_err(damaged)?;
    let records: Result<Vec<_>, _> = unpacked.records().collect();
    let mut records = records.map_err(damaged)?;
    let input_count = records.len();
    records.retain(|record| record.offset >= from);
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
) -> ScanResult {
    let mut scanned = ScanResult {
        batches: Vec::new(),
        refused: Vec::new(),
        tally: Tally::default(),
        error: None,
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
        match transform(&mut session, &source, &mut scanned.refused) {
            Ok(output) => {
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
