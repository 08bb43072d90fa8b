//! An LRU cache of a shard's open segment files, so that many partitions need few descriptors.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use thalweg_model::Offset;

use crate::damage_reports::DamageReports;
use crate::disk::{Disk, DiskFile, OpenMode, is_out_of_descriptors};
use crate::segment::{FileKind, SegmentId};

/// Number of a log within one cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogNumber(u64);

/// Identifies an open file of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileKey {
    pub(crate) log: LogNumber,
    pub(crate) segment: SegmentId,
    pub(crate) kind: FileKind,
    pub(crate) io_mode: IoMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IoMode {
    /// Through the page cache.
    Cached,
    /// The file with the checksums of its entries, through the page cache.
    Checksums,
}

/// An LRU cache of open files; clones share it.
///
/// A dirty file stays open until it is synced or handed out for a sync, because a write-back error
/// is reliably reported only to a descriptor that was open at the time.
#[derive(Clone, Debug)]
pub struct FileCache<D: Disk> {
    inner: Arc<Mutex<Inner<D::File>>>,
    damage: DamageReports,
}

#[derive(Debug)]
struct Inner<F> {
    files: BTreeMap<FileKey, OpenFile<F>>,
    lru: BTreeMap<u64, FileKey>,
    use_counter: u64,
    logs: u64,
    capacity: usize,
}

#[derive(Debug)]
struct OpenFile<F> {
    file: F,
    last_used: u64,
    dirty: bool,
}

/// The cache does not shrink below the files that one operation uses in turn.
const CACHED_FILES_MIN: usize = 4;

/// Eviction searches this many files for a clean one before it syncs dirty ones.
const EVICTION_CANDIDATES: usize = 64;

/// Eviction syncs up to this many files together. One at a time costs ten times as much, and the
/// caller that opens a file waits for it.
const SYNC_BATCH_FILES: usize = 256;

impl<D: Disk> FileCache<D> {
    /// A cache that keeps at most `capacity` files open.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            inner: Arc::new(Mutex::new(Inner {
                files: BTreeMap::new(),
                lru: BTreeMap::new(),
                use_counter: 0,
                logs: 0,
                capacity: capacity.max(1),
            })),
            damage: DamageReports::default(),
        }
    }

    /// The damaged derived files of the logs that share this cache.
    #[must_use]
    pub fn damage(&self) -> &DamageReports {
        &self.damage
    }

    /// The number of open files.
    #[must_use]
    pub fn open_files(&self) -> usize {
        self.lock().files.len()
    }

    fn lock(&self) -> MutexGuard<'_, Inner<D::File>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn next_log_number(&self) -> LogNumber {
        let mut inner = self.lock();
        inner.logs += 1;
        LogNumber(inner.logs)
    }

    /// Returns the cached file, or opens it.
    pub(crate) fn get(
        &self,
        key: FileKey,
        mode: OpenMode,
        disk: &D,
        path: impl FnOnce() -> Box<Path>,
    ) -> io::Result<D::File> {
        let mut inner = self.lock();
        let dirty = mode != OpenMode::Read;
        if let Some(file) = inner.touch(key, dirty) {
            return Ok(file);
        }
        // Always opened for writing: the same file may be read first and written later.
        let mode = if mode == OpenMode::Read {
            OpenMode::Write
        } else {
            mode
        };

        let path = path();
        let file = loop {
            match disk.open(&path, mode) {
                Err(error) if is_out_of_descriptors(&error) && !inner.files.is_empty() => {
                    inner.evict_one(disk)?;
                }
                opened => break opened?,
            }
        };

        inner.insert(key, file.clone(), dirty, disk)?;
        Ok(file)
    }

    /// Marks the file as clean, because the caller is about to sync it.
    pub(crate) fn mark_clean(&self, key: FileKey) {
        if let Some(open) = self.lock().files.get_mut(&key) {
            open.dirty = false;
        }
    }

    /// Closes the file, if it is open.
    pub(crate) fn close(&self, key: FileKey) {
        self.lock().remove(key);
    }

    /// Closes the files of a log.
    pub(crate) fn close_log(&self, log: LogNumber) {
        let mut inner = self.lock();
        let first = FileKey {
            log,
            segment: SegmentId::plain(Offset::ZERO),
            kind: FileKind::Log,
            io_mode: IoMode::Cached,
        };
        let own = inner.files.range(first..).map(|(&key, _)| key);
        let keys: Vec<_> = own.take_while(|key| key.log == log).collect();
        for key in keys {
            inner.remove(key);
        }
    }
}

impl<F: DiskFile> Inner<F> {
    fn touch(&mut self, key: FileKey, dirty: bool) -> Option<F> {
        let open = self.files.get_mut(&key)?;
        self.use_counter += 1;
        self.lru.remove(&open.last_used);
        self.lru.insert(self.use_counter, key);
        open.last_used = self.use_counter;
        open.dirty |= dirty;
        Some(open.file.clone())
    }

    fn insert(
        &mut self,
        key: FileKey,
        file: F,
        dirty: bool,
        disk: &impl Disk<File = F>,
    ) -> io::Result<()> {
        // The cache shrinks while responses and jobs hold many of the files that it has evicted.
        while self.files.len() >= self.capacity
            || self.files.len() > CACHED_FILES_MIN
                && disk.open_files() > disk.thresholds().files_max
        {
            self.evict_one(disk)?;
        }
        self.use_counter += 1;
        self.lru.insert(self.use_counter, key);
        let last_used = self.use_counter;
        self.files.insert(
            key,
            OpenFile {
                file,
                last_used,
                dirty,
            },
        );
        Ok(())
    }

    fn evict_one(&mut self, disk: &impl Disk<File = F>) -> io::Result<()> {
        let mut candidates = self.lru.values().take(EVICTION_CANDIDATES);
        let clean = candidates.find(|&key| !self.files[key].dirty).copied();
        if clean.is_none() {
            self.sync_oldest(disk)?;
        }
        let oldest = self.lru.values().next().copied();
        if let Some(key) = clean.or(oldest) {
            self.remove(key);
        }
        Ok(())
    }

    fn sync_oldest(&mut self, disk: &impl Disk<File = F>) -> io::Result<()> {
        let oldest: Vec<_> = self.lru.values().take(SYNC_BATCH_FILES).copied().collect();
        let files: Vec<_> = oldest
            .iter()
            .map(|key| &self.files[key])
            .filter(|open| open.dirty)
            .map(|open| open.file.clone())
            .collect();

        disk.sync_all(&files, &[])?;
        for key in &oldest {
            if let Some(open) = self.files.get_mut(key) {
                open.dirty = false;
            }
        }
        Ok(())
    }

    fn remove(&mut self, key: FileKey) {
        if let Some(open) = self.files.remove(&key) {
            self.lru.remove(&open.last_used);
        }
    }
}
