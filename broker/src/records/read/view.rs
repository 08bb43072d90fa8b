//! Reading a view: the source's batches, as its chain leaves them.
//!
//! A view returns batches that have records, at their source's offsets: at a batch without records some clients fail, others never get
//! past it. The last batch covers all offsets that were scanned; where nothing passed, a control record can stand for them. Ranges
//! without a match are cached, because one may take longer to scan than a fetch waits.

use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_log::disk::RealDisk;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::batch::{BatchBuilder, BatchOptions, DerivedRecord, NewRecord, StoredBatch};
use thalweg_model::{LeaderEpoch, Offset, Tick, Timestamp};
use thalweg_replica::{Isolation, Piece, ReadRequest};
use thalweg_smartmodule_host::{Chain, Item, OnRefusal, Refused, Session};

use super::{ReadError, Reader};
use crate::partition::scan::{ScanError, batches_of};
use crate::task::spawn_local;
use crate::transform::results::{Known, Place};
use crate::transform::topic::{ChainError, TopicTransforms};

/// Source records that a thread works on at a time: 10 to 20 ms in a module.
const STEP_BYTES: usize = 1 << 20;

/// One partition of a view, as somebody may read it.
#[derive(Clone, Debug)]
struct Source {
    transforms: Rc<TopicTransforms>,
    /// The view's name.
    topic: Rc<str>,
    group: GroupId,
    isolation: Isolation,
}

/// One reader's way through one partition of a view.
#[derive(Debug)]
pub(crate) struct ViewReader {
    source: Source,
    /// What was asked for: records before it are left out.
    from: Offset,
    /// Up to here was looked.
    next: Offset,
    found: Vec<StoredBatch>,
    bytes: usize,
    /// The next batch would exceed the size limit.
    is_full: bool,
}

/// What became of a part of the source.
struct Looked {
    batches: Vec<(StoredBatch, Option<StoredBatch>)>,
    refused: Vec<Refused>,
    error: Option<ReadError>,
}

impl ViewReader {
    pub(super) fn new(
        (transforms, topic): (&Rc<TopicTransforms>, &Rc<str>),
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
            found: Vec::new(),
            bytes: 0,
            is_full: false,
        }
    }

    /// Bytes found so far.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Up to here was looked.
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

    /// Whether the source has nothing that was not looked at.
    pub(crate) fn is_at_end(&self, reader: &Reader) -> bool {
        self.next >= self.end(reader)
    }

    /// Whether waiting would add nothing, because of the size limit.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// How far this reader may see the source.
    fn end(&self, reader: &Reader) -> Offset {
        let marks = reader.partitions.marks(self.source.group, None);
        marks.map_or(self.next, |marks| match self.source.isolation {
            Isolation::Committed => marks.last_stable,
            Isolation::Uncommitted => marks.high_watermark,
        })
    }

    /// Looks on until `bytes_max` are found, the source ends, or the deadline has come.
    pub(crate) async fn advance(
        &mut self,
        reader: &Rc<Reader>,
        bytes_max: usize,
        deadline: Tick,
    ) -> Result<(), ReadError> {
        let place = self.source.place();
        loop {
            // A `let` of its own: the results must be free while this waits.
            let known = reader.transforms.results().borrow().get(place, self.next);
            if known.is_some() && self.is_at_end(reader) {
                // It was looked at for somebody who sees open transactions.
                return Ok(());
            }
            match known {
                Some(Known::Nothing(to)) => {
                    self.next = to.min(self.end(reader));
                    continue;
                }
                Some(Known::Batch(batch)) => {
                    if self.bytes > 0 && self.bytes + batch.bytes().len() > bytes_max {
                        self.is_full = true;
                        return Ok(());
                    }
                    self.take(&batch)?;
                    continue;
                }
                None => {}
            }
            self.is_full = self.bytes >= bytes_max.max(1);
            if self.is_full || (reader.clock.tick() >= deadline && self.next > self.from) {
                return Ok(());
            }
            let other = reader
                .transforms
                .results()
                .borrow()
                .look_at(place, self.next);
            if let Some(other) = other {
                other.notified().await;
                continue;
            }
            // A task of its own: who is less patient than this takes finds it done when he comes again.
            let look = Look::begin(reader, (place, self.next));
            let step = self.source.clone().step(look);
            let found_some = spawn_local(step).await;
            if !found_some.map_err(|_panicked| ReadError::Thread)?? {
                return Ok(());
            }
        }
    }

    fn take(&mut self, batch: &StoredBatch) -> Result<(), ReadError> {
        self.next = batch.header().next_offset();
        let begins_before = batch.header().first_offset() < self.from;
        let batch = if begins_before {
            behind(batch, self.from)?
        } else {
            Some(batch.clone())
        };
        if let Some(batch) = batch {
            self.bytes += batch.bytes().len();
            self.found.push(batch);
        }
        Ok(())
    }

    /// The aborted transactions that have a record where was looked.
    pub(crate) async fn aborted(&self, reader: &Rc<Reader>) -> Result<Vec<AbortedTxn>, ReadError> {
        let aborted = reader
            .tiered
            .aborted_anywhere(self.source.group, (self.from, self.next))
            .await;
        Ok(aborted?)
    }

    /// A control batch at the last scanned offset, if the reader advanced and no record passed. Consumers skip it as they skip a
    /// transaction marker, and so reach the end.
    pub(crate) fn progress_marker(&self) -> Option<Bytes> {
        /// Version 0, type COMMIT: unlike ABORT, it ends nothing in a consumer.
        const KEY: [u8; 4] = [0, 0, 0, 1];
        /// In a batch's header, outside of its checksum.
        const LEADER_EPOCH: std::ops::Range<usize> = 12..16;
        if !self.found.is_empty() || self.next <= self.from {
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

    /// What was found; the last batch reaches up to where was looked.
    pub(crate) fn finish(mut self) -> Vec<StoredBatch> {
        if let Some(last) = self.found.last_mut() {
            *last = last.reaching_to(self.next);
        }
        self.found
    }
}

impl Source {
    fn place(&self) -> Place {
        (self.transforms.share, self.group)
    }

    /// Looks at the next part of the source and keeps what came of it; whether there was something.
    async fn step(self, held: Look) -> Result<bool, ReadError> {
        let (reader, from) = (&held.reader, held.at.1);
        let chain = self.transforms.chain(&reader.transforms).await?;
        let request = ReadRequest {
            group: self.group,
            from,
            bytes_max: STEP_BYTES,
            at_least_one: true,
            isolation: self.isolation,
            epoch: None,
            from_files: false,
        };
        let read = reader.read_anywhere(&request).await?;
        if read.pieces.is_empty() {
            return Ok(false);
        }
        let threads = reader.transforms.threads();
        let pieces = read.pieces;
        let (share, marks) = (self.transforms.share, chain.bad_marks());
        let looked = threads
            .run(share, marks, move || look(&chain, pieces))
            .await;
        self.keep(reader, from, looked.ok_or(ReadError::Thread)?)?;
        Ok(true)
    }

    /// Keeps what a thread made of a part of the source, for this reader and all others.
    fn keep(&self, reader: &Reader, from: Offset, looked: Looked) -> Result<(), ReadError> {
        let place = self.place();
        let mut results = reader.transforms.results().borrow_mut();
        let mut expected = from;
        for (source, made) in &looked.batches {
            let header = source.header();
            if header.first_offset() > expected {
                // Compaction left nothing there.
                results.put_nothing(place, expected, header.first_offset());
            }
            expected = header.next_offset();
            match made {
                Some(batch) => results.put_batch(place, batch),
                None => results.put_nothing(place, header.first_offset(), header.next_offset()),
            }
        }
        drop(results);
        for refused in &looked.refused {
            tracing::warn!(view = %self.topic, offset = refused.offset, "the view skipped a record: {refused}");
            if refused.is_fault {
                self.note_fault(reader, &refused.to_string());
            }
        }
        match looked.error {
            None => Ok(()),
            Some(error) => {
                if let ReadError::Fault(fault) = &error {
                    self.note_fault(reader, &fault.to_string());
                }
                // What was looked at before it is served first.
                if looked.batches.is_empty() {
                    Err(error)
                } else {
                    Ok(())
                }
            }
        }
    }

    fn note_fault(&self, reader: &Reader, why: &str) {
        if self.transforms.note_fault(reader.clock.tick(), why) {
            tracing::error!(view = %self.topic, "{}", ChainError::Stopped(why.to_owned()));
        }
    }
}

/// A part of a source that is being looked at: others who want it wait for the end.
struct Look {
    reader: Rc<Reader>,
    at: (Place, Offset),
}

impl Look {
    fn begin(reader: &Rc<Reader>, at: (Place, Offset)) -> Self {
        reader.transforms.results().borrow_mut().begin_look(at);
        Self {
            reader: Rc::clone(reader),
            at,
        }
    }
}

impl Drop for Look {
    fn drop(&mut self) {
        self.reader
            .transforms
            .results()
            .borrow_mut()
            .end_look(self.at);
    }
}

/// The batch without its records before an offset; none if nothing is left.
fn behind(batch: &StoredBatch, from: Offset) -> Result<Option<StoredBatch>, ReadError> {
    if batch.header().attributes.is_control() {
        return Ok(Some(batch.clone()));
    }
    let damaged = |_| ScanError::Unreadable;
    let unpacked = batch.unpack().map_err(damaged)?;
    let records: Result<Vec<_>, _> = unpacked.records().collect();
    let mut records = records.map_err(damaged)?;
    let all = records.len();
    records.retain(|record| record.offset >= from);
    if records.len() == all {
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
    let made = batch
        .with_records(derived)
        .map_err(|_codec| ScanError::Unreadable)?;
    Ok(Some(made))
}

/// Runs the chain over source batches, each for itself: whoever reads them gets the same. On a thread that may wait for the disk.
fn look(chain: &Arc<Chain>, pieces: Vec<Piece<RealDisk>>) -> Looked {
    let mut looked = Looked {
        batches: Vec::new(),
        refused: Vec::new(),
        error: None,
    };
    let sources = match batches_of(pieces) {
        Ok(sources) => sources,
        Err(error) => {
            looked.error = Some(error.into());
            return looked;
        }
    };
    for source in sources {
        match transform(chain, &source, &mut looked.refused) {
            Ok(made) => looked.batches.push((source, made)),
            Err(error) => {
                looked.error = Some(error);
                return looked;
            }
        }
    }
    looked
}

fn transform(
    chain: &Arc<Chain>,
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
    let all = items.len();
    let done = Session::new(chain).run(items, OnRefusal::LeaveOut)?;
    refused.extend(done.refused);
    if done.items.is_empty() {
        return Ok(None);
    }
    if done.items.len() == all && done.items.iter().all(Item::is_unchanged) {
        return Ok(copy());
    }
    let records = done.items.iter().map(|item| DerivedRecord {
        offset: item.offset,
        timestamp: item.timestamp,
        key: item.key.as_deref(),
        value: item.value.as_deref(),
        headers: item.headers,
    });
    let made = source
        .with_records(records)
        .map_err(|_codec| ScanError::Unreadable)?;
    Ok(Some(made))
}
