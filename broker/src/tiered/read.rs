//! Reads records that are only in tiered storage: from the cache, or after a download on a blocking
//! thread.

use std::rc::Rc;

use bytes::Bytes;
use thalweg_log::partition::Tier;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::batch::{BatchHeader, StoredBatch};
use thalweg_model::{ErrorCode, Offset};
use thalweg_replica::ReadRequest;
use thalweg_tiering::{List, Object, checksum, names};
use tokio::sync::Notify;

use super::cache::{Cached, Key};
use super::index::{Chunk, Index};
use super::{TierError, Tiered, restored, spawn_background};
use crate::limits::{TIER_CHUNK_BYTES, TIER_PREFETCH_CHUNKS};
use crate::partition::lookups::look_up;

/// A read from tiered storage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TierReadRequest {
    pub(crate) group: GroupId,
    pub(crate) from: Offset,
    /// The size limit, which the first batch may exceed with `at_least_one`.
    pub(crate) bytes_max: usize,
    pub(crate) at_least_one: bool,
}

impl TierReadRequest {
    /// The tiered storage read for a partition read.
    pub(crate) fn from_read(request: &ReadRequest) -> Self {
        Self {
            group: request.group,
            from: request.from,
            bytes_max: request.bytes_max,
            at_least_one: request.at_least_one,
        }
    }
}

/// Whole batches, of which the first contains the requested offset.
#[derive(Clone, Debug)]
pub(crate) struct TierRead {
    pub(crate) batches: Vec<Bytes>,
    /// The aborted transactions that have a record in them.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The next offset to read.
    pub(crate) next: Offset,
}

/// A cache miss: the item that has to be downloaded first.
#[derive(Clone, Debug)]
pub(super) struct Missing {
    key: Key,
    name: String,
    load: Load,
}

#[derive(Clone, Copy, Debug)]
enum Load {
    List(Tier),
    Index {
        position: u64,
        bytes: u32,
    },
    Chunk {
        position: u64,
        end: u64,
        first: Offset,
        next: Offset,
    },
}

/// The result of a cache lookup.
enum Lookup<T> {
    Hit(T),
    Missing(Missing),
}

/// Unwraps a cache hit, or returns the miss to the caller.
macro_rules! try_hit {
    ($lookup:expr) => {
        match $lookup {
            Lookup::Hit(found) => found,
            Lookup::Missing(missing) => return Ok(Lookup::Missing(missing)),
        }
    };
}

/// Where a chunk ends: its byte position in the object, and its next offset.
fn end_of(object: &Object, index: &Index, at: usize) -> (u64, Offset) {
    let next = index.chunks.get(at + 1);
    next.map_or((object.bytes, object.next), |chunk: &Chunk| {
        (chunk.position, chunk.first)
    })
}

impl Tiered {
    /// The prefix of a partition's objects, and its committed tier state.
    fn folder_and_tier(&self, group: GroupId) -> Result<(String, Tier), TierError> {
        let status = self.partitions.tier(group);
        let status = status.ok_or(TierError::NotLeader)?;
        let tier = status.tier.ok_or(TierError::NotLeader)?;
        Ok((self.folder(&status), tier))
    }

    fn lookup_list(&self, group: GroupId) -> Result<Lookup<(String, Rc<List>)>, TierError> {
        let (folder, tier) = self.folder_and_tier(group)?;
        let key = Key::List(group, tier.list);
        let cached = self.cache.borrow_mut().get(&key);
        if let Some(Cached::List(list)) = cached {
            return Ok(Lookup::Hit((folder, list)));
        }
        Ok(Lookup::Missing(Missing {
            key,
            name: names::list(&folder, tier.list),
            load: Load::List(tier),
        }))
    }

    fn lookup_index(&self, group: GroupId, folder: &str, object: &Object) -> Lookup<Rc<Index>> {
        let key = Key::Index(group, object.id);
        let cached = self.cache.borrow_mut().get(&key);
        if let Some(Cached::Index(index)) = cached {
            return Lookup::Hit(index);
        }
        Lookup::Missing(Missing {
            key,
            name: object.name(folder),
            load: Load::Index {
                position: object.bytes,
                bytes: object.index_bytes,
            },
        })
    }

    fn lookup_chunk(
        &self,
        group: GroupId,
        folder: &str,
        object: &Object,
        index: &Index,
        at: usize,
    ) -> Lookup<Bytes> {
        let key = Key::Chunk(group, object.id, at);
        let cached = self.cache.borrow_mut().get(&key);
        if let Some(Cached::Chunk(bytes)) = cached {
            return Lookup::Hit(bytes);
        }
        let chunk = &index.chunks[at];
        let (end, next) = end_of(object, index, at);
        Lookup::Missing(Missing {
            key,
            name: object.name(folder),
            load: Load::Chunk {
                position: chunk.position,
                end,
                first: chunk.first,
                next,
            },
        })
    }

    fn lookup_records(
        self: &Rc<Self>,
        request: TierReadRequest,
    ) -> Result<Lookup<TierRead>, TierError> {
        let (folder, list) = try_hit!(self.lookup_list(request.group)?);
        let object = list.find(request.from).ok_or(TierError::NotLeader)?;
        let index = try_hit!(self.lookup_index(request.group, &folder, object));
        let first = index.chunk_of(request.from);
        let mut read = TierRead {
            batches: Vec::new(),
            aborted: Vec::new(),
            next: request.from,
        };

        let mut remaining = request.bytes_max;
        let mut at = first;
        while at < index.chunks.len() {
            let bytes = match self.lookup_chunk(request.group, &folder, object, &index, at) {
                Lookup::Hit(bytes) => bytes,
                Lookup::Missing(missing) if at == first => return Ok(Lookup::Missing(missing)),
                Lookup::Missing(_) => break,
            };
            let at_least_one = request.at_least_one && at == first;
            let (taken, next) = slice_batches(&bytes, read.next, remaining, at_least_one);
            let is_chunk_done = next == end_of(object, &index, at).1;
            if !taken.is_empty() {
                remaining = remaining.saturating_sub(taken.len());
                read.batches.push(taken);
                read.next = next;
            }
            if !is_chunk_done || remaining == 0 {
                break;
            }
            at += 1;
        }

        read.aborted = index.aborted_within(request.from, read.next);

        for ahead in at + 1..(at + 1 + TIER_PREFETCH_CHUNKS).min(index.chunks.len()) {
            let chunk = self.lookup_chunk(request.group, &folder, object, &index, ahead);
            if let Lookup::Missing(missing) = chunk
                && self.can_prefetch()
            {
                let tiered = Rc::clone(self);
                spawn_background(async move {
                    // A reader that needs the chunk gets the error itself.
                    let _failed = tiered.fetch_missing(missing).await;
                });
            }
        }

        Ok(Lookup::Hit(read))
    }

    /// Reads from the cache, or returns `None` if a download is needed.
    pub(crate) fn read_cached(self: &Rc<Self>, request: TierReadRequest) -> Option<TierRead> {
        match self.lookup_records(request) {
            Ok(Lookup::Hit(read)) => Some(read),
            Ok(Lookup::Missing(_)) | Err(_) => None,
        }
    }

    /// Downloads records in the background.
    pub(crate) fn prefetch(self: &Rc<Self>, request: TierReadRequest) {
        let tiered = Rc::clone(self);
        spawn_background(async move {
            // A reader that needs the records gets the error itself.
            let _failed = tiered.read_tier(request).await;
        });
    }

    /// Starts the downloads, and waits until one succeeds. It never returns if all fail.
    pub(crate) async fn await_any_download(self: &Rc<Self>, requests: Vec<TierReadRequest>) {
        let fetched = Rc::new(Notify::new());
        for request in requests {
            let (tiered, fetched) = (Rc::clone(self), Rc::clone(&fetched));
            spawn_background(async move {
                if tiered.read_tier(request).await.is_ok() {
                    fetched.notify_one();
                }
            });
        }
        fetched.notified().await;
    }

    /// The error code of the partition's last download, if it failed.
    pub(crate) fn tier_failure(&self, group: GroupId) -> Option<ErrorCode> {
        let failed = self.failed.borrow();
        let found = failed.iter().find(|(other, _)| *other == group);
        found.map(|(_, code)| *code)
    }

    /// Reads records from tiered storage, downloading them if they are not cached.
    ///
    /// # Errors
    /// The download failed.
    pub(crate) async fn read_tier(
        self: &Rc<Self>,
        request: TierReadRequest,
    ) -> Result<TierRead, TierError> {
        loop {
            match self.lookup_records(request)? {
                Lookup::Hit(read) => return Ok(read),
                Lookup::Missing(missing) => self.fetch_missing(missing).await?,
            }
        }
    }

    /// The prefix and the list of a partition's objects.
    pub(super) async fn tier_list(
        self: &Rc<Self>,
        group: GroupId,
    ) -> Result<(String, Rc<List>), TierError> {
        loop {
            match self.lookup_list(group)? {
                Lookup::Hit(found) => return Ok(found),
                Lookup::Missing(missing) => self.fetch_missing(missing).await?,
            }
        }
    }

    /// The index of one object.
    pub(super) async fn tier_index(
        self: &Rc<Self>,
        group: GroupId,
        folder: &str,
        object: &Object,
    ) -> Result<Rc<Index>, TierError> {
        loop {
            match self.lookup_index(group, folder, object) {
                Lookup::Hit(index) => return Ok(index),
                Lookup::Missing(missing) => self.fetch_missing(missing).await?,
            }
        }
    }

    /// The aborted transactions with a record in `from..up_to`, from tiered storage and the local
    /// log.
    ///
    /// # Errors
    /// An index cannot be read.
    pub(crate) async fn aborted_transactions(
        self: &Rc<Self>,
        group: GroupId,
        from: Offset,
        up_to: Offset,
    ) -> Result<Vec<AbortedTxn>, TierError> {
        let marks = self.partitions.marks(group, None)?;
        let mut aborted: Vec<AbortedTxn> = Vec::new();
        let mut at = from;
        // A transaction that spans a segment boundary is listed on both sides.
        let is_new = |at: Offset| move |txn: &AbortedTxn| at == from || txn.first >= at;
        while at < marks.local_start.min(up_to) {
            let (folder, list) = self.tier_list(group).await?;
            let object = list.find(at).ok_or(TierError::NotLeader)?;
            let index = self.tier_index(group, &folder, object).await?;
            let within = index.aborted_within(at, up_to);
            aborted.extend(within.into_iter().filter(is_new(at)));
            at = object.next;
        }
        if at < up_to {
            let local = look_up(|| self.partitions.aborted(group, at, up_to)).await?;
            aborted.extend(local.into_iter().filter(is_new(at)));
        }
        Ok(aborted)
    }

    /// Downloads an item into the cache. Concurrent callers share one download.
    async fn fetch_missing(self: &Rc<Self>, missing: Missing) -> Result<(), TierError> {
        let key = missing.key;
        let known = {
            let loading = self.loading.borrow();
            let known = loading.iter().find(|(other, _)| *other == key);
            known.map(|(_, loading)| Rc::clone(loading))
        };

        let loading = known.unwrap_or_else(|| {
            let loading = Rc::new(Download::default());
            let in_flight = &self.loading;
            in_flight.borrow_mut().push((key, Rc::clone(&loading)));
            let (tiered, loading_now) = (Rc::clone(self), Rc::clone(&loading));
            // The download runs in its own task, so that a client that times out finds the result
            // on its retry.
            spawn_background(async move {
                let loaded = tiered.load(missing).await;
                tiered.record_download(key.group(), &loaded);
                tiered
                    .loading
                    .borrow_mut()
                    .retain(|(other, _)| *other != key);
                *loading_now.result.borrow_mut() = Some(loaded);
                loading_now.done.notify_waiters();
            });
            loading
        });

        loop {
            let done = loading.done.notified();
            if let Some(result) = &*loading.result.borrow() {
                return result.clone();
            }
            done.await;
        }
    }

    async fn load(&self, missing: Missing) -> Result<(), TierError> {
        let bucket = self.bucket()?;
        let Missing { key, name, load } = missing;

        let cached = match load {
            Load::List(tier) => {
                let object = name.clone();
                let work = move || restored::fetch_list(&bucket, &object, tier);
                let bytes = self.download_threads.run(work).await??;
                self.counts.fetched_bytes.add_len(bytes.len());
                Cached::List(Rc::new(decode_list(&name, bytes.into(), tier.checksum)?))
            }
            Load::Index { position, bytes } => {
                let range = position..position + u64::from(bytes);
                let bytes = self.tier_bytes(bucket, &name, range).await?;
                let index = Index::decode(bytes);
                let index = index.ok_or_else(|| damaged(&name, "its index is malformed"))?;
                Cached::Index(Rc::new(index))
            }
            Load::Chunk {
                position,
                end,
                first,
                next,
            } => {
                let object = name.clone();
                let work = move || {
                    let bytes = bucket.get(&object, position..end)?;
                    verify_batches(&object, bytes.into(), first, next)
                };
                let bytes = self.download_threads.run(work).await??;
                self.counts.fetched_bytes.add_len(bytes.len());
                Cached::Chunk(bytes)
            }
        };

        self.cache.borrow_mut().put(key, cached);
        Ok(())
    }

    async fn tier_bytes(
        &self,
        bucket: std::sync::Arc<super::Bucket>,
        name: &str,
        range: std::ops::Range<u64>,
    ) -> Result<Bytes, TierError> {
        let name = name.to_owned();
        let work = move || bucket.get(&name, range);
        let bytes = self.download_threads.run(work).await??;
        self.counts.fetched_bytes.add_len(bytes.len());
        Ok(bytes.into())
    }
}

/// A download in flight.
#[derive(Debug, Default)]
pub(super) struct Download {
    done: Notify,
    result: std::cell::RefCell<Option<Result<(), TierError>>>,
}

pub(super) fn damaged(name: &str, reason: &str) -> TierError {
    TierError::Damaged {
        name: name.to_owned(),
        reason: reason.to_owned(),
    }
}

fn decode_list(name: &str, bytes: Bytes, expected: u32) -> Result<List, TierError> {
    if checksum(&bytes) != expected {
        return Err(damaged(name, "its checksum is wrong"));
    }
    List::decode(bytes).ok_or_else(|| damaged(name, "it is malformed"))
}

/// Checks that downloaded batches are intact, in order, and end at the expected offset. Unless
/// compaction has left gaps, that allows only one base offset for each.
fn verify_batches(
    name: &str,
    bytes: Bytes,
    first: Offset,
    next: Offset,
) -> Result<Bytes, TierError> {
    let (mut rest, mut at) = (bytes.clone(), first);
    while !rest.is_empty() {
        let batch = StoredBatch::split_first(&mut rest);
        let batch = batch.map_err(|error| damaged(name, &error.to_string()))?;
        if batch.header().first_offset() < at {
            return Err(damaged(name, "a batch has an unexpected base offset"));
        }
        at = batch.header().next_offset();
    }
    if at != next {
        return Err(damaged(name, "batches are missing"));
    }
    Ok(bytes)
}

/// The batches from the one that holds `from`, `bytes_max` at most, and the offset after them.
fn slice_batches(
    bytes: &Bytes,
    from: Offset,
    bytes_max: usize,
    at_least_one: bool,
) -> (Bytes, Offset) {
    let (mut begin, mut end, mut next) = (0, 0, from);
    while let Some(header) = BatchHeader::decode(&bytes[end..]) {
        let after = end + header.batch_bytes;
        if header.next_offset() <= from {
            (begin, end) = (after, after);
            continue;
        }
        let is_first = end == begin;
        if after - begin > bytes_max && !(is_first && at_least_one) {
            break;
        }
        (end, next) = (after, header.next_offset());
    }
    (bytes.slice(begin..end), next)
}

impl Tiered {
    /// Whether the cache has room for another prefetch.
    fn can_prefetch(&self) -> bool {
        let chunk = usize::try_from(TIER_CHUNK_BYTES).unwrap_or(usize::MAX);
        let room = self.cache.borrow().bytes_max() / chunk;
        self.loading.borrow().len() < room / 4
    }

    fn record_download(&self, group: GroupId, loaded: &Result<(), TierError>) {
        let Err(error) = loaded else {
            self.failed
                .borrow_mut()
                .retain(|(other, _)| *other != group);
            self.download_errors.recovered();
            return;
        };
        let mut failed = self.failed.borrow_mut();
        failed.retain(|(other, _)| *other != group);
        failed.push((group, error.code()));
        self.counts.failed_reads.increment();
        self.download_errors
            .warn("tiered storage download failed", error);
    }
}
