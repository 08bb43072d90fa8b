//! The local copy of a job's state, in RocksDB.
//!
//! There is no write-ahead log. Each write carries its changelog offset, so after a crash the changelog supplies the rest.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flow_engine::{Store, StoreError};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBCompressionType, ErrorKind, Options,
    ReadOptions, WriteBatch,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::{from_json, to_json};
use crate::job::MemoryBudget;
use crate::{Error, Result};

/// Keys that start with 0xFF are the worker's; all others are the engine's.
const POSITION_KEY: &[u8] = b"\xffp";
const CHECKPOINT_PREFIX: &[u8] = b"\xffc";

/// How much of the changelog a local store holds.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) topic_id: String,
    pub(crate) next_offset: i64,
    /// The store lacks no tombstone that was written before this time.
    pub(crate) synced_at_ms: i64,
}

/// An open RocksDB database.
pub struct LocalStore {
    db: DB,
    _lock: Option<File>,
    _temporary: Option<TempDir>,
}

impl LocalStore {
    /// Opens the store under `directory`. It starts empty if it is damaged or `is_usable` rejects its position.
    pub(crate) fn open(
        directory: &Path,
        budget: MemoryBudget,
        is_usable: impl Fn(&Position) -> bool,
    ) -> Result<Self> {
        let (path, lock) = lock_slot(directory)?;
        let options = options(budget)?;
        if path.exists() {
            match DB::open(&options, &path) {
                Ok(db) if position(&db).is_some_and(|position| is_usable(&position)) => {
                    return Ok(Self {
                        db,
                        _lock: Some(lock),
                        _temporary: None,
                    });
                }
                Err(error)
                    if !matches!(error.kind(), ErrorKind::Corruption | ErrorKind::IOError) =>
                {
                    return Err(error.into());
                }
                _ => {}
            }
            fs::remove_dir_all(&path).map_err(Error::file("remove", &path))?;
        }
        Ok(Self {
            db: DB::open(&options, &path)?,
            _lock: Some(lock),
            _temporary: None,
        })
    }

    /// An empty store that is deleted when it is dropped.
    pub fn temporary(budget: MemoryBudget) -> Result<Self> {
        let directory = TempDir::with_prefix("thalweg-flow-")
            .map_err(Error::file("create a directory in", &std::env::temp_dir()))?;
        Ok(Self {
            db: DB::open(&options(budget)?, directory.path())?,
            _lock: None,
            _temporary: Some(directory),
        })
    }

    pub(crate) fn position(&self) -> Option<Position> {
        position(&self.db)
    }

    /// Applies changes atomically; of equal keys the last wins.
    pub(crate) fn write<'a>(
        &self,
        changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        position: Option<&Position>,
    ) -> Result<()> {
        // The memtable is a skip list, which takes ascending keys much faster than random ones.
        let mut changes: Vec<_> = changes.collect();
        changes.sort_by_key(|(key, _)| *key);
        let mut batch = WriteBatch::default();
        for versions in changes.chunk_by(|a, b| a.0 == b.0) {
            match versions[versions.len() - 1] {
                (key, Some(value)) => batch.put(key, value),
                (key, None) => batch.delete(key),
            }
        }
        if let Some(position) = position {
            batch.put(POSITION_KEY, to_json(position));
        }
        Ok(self.db.write_without_wal(batch)?)
    }

    /// Up to `limit` keys that start with `prefix`, from `from` on.
    pub(crate) fn keys(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<Vec<u8>>> {
        let mut iterator = self.db.raw_iterator();
        iterator.seek(from);
        let mut keys = Vec::new();
        while let Some(key) = iterator
            .key()
            .filter(|key| key.starts_with(prefix) && keys.len() < limit)
        {
            keys.push(key.to_vec());
            iterator.next();
        }
        iterator.status()?;
        Ok(keys)
    }

    /// Bytes in files and memtables.
    pub fn bytes(&self) -> u64 {
        let properties = [
            "rocksdb.live-sst-files-size",
            "rocksdb.cur-size-all-mem-tables",
        ];
        properties
            .into_iter()
            .filter_map(|name| self.db.property_int_value(name).ok()?)
            .sum()
    }
}

impl Store for LocalStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.db
            .get(key)
            .map_err(|error| StoreError(error.into_string()))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        let mut iterator = self.db.raw_iterator_opt(options);
        iterator.seek(from);
        while iterator
            .item()
            .is_some_and(|(key, value)| visit(key, value))
        {
            iterator.next();
        }
        iterator
            .status()
            .map_err(|error| StoreError(error.into_string()))
    }
}

/// The committed state of one source or sink.
#[derive(Clone)]
pub struct Checkpoints {
    store: Arc<LocalStore>,
    prefix: Vec<u8>,
}

impl Checkpoints {
    /// `owner` identifies the connector across restarts and upgrades.
    pub fn new(store: Arc<LocalStore>, owner: &str) -> Self {
        Self {
            store,
            prefix: [CHECKPOINT_PREFIX, owner.as_bytes(), b"\0"].concat(),
        }
    }

    /// The state key of an entry.
    pub fn key(&self, name: &str) -> Vec<u8> {
        [&self.prefix, name.as_bytes()].concat()
    }

    /// The committed value of an entry.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.store
            .db
            .get(self.key(name))?
            .map(|bytes| from_json("a connector's checkpoint", &bytes))
            .transpose()
    }

    /// Whether the connector has never committed.
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.store.keys(&self.prefix, &self.prefix, 1)?.is_empty())
    }
}

fn position(db: &DB) -> Option<Position> {
    serde_json::from_slice(&db.get(POSITION_KEY).ok()??).ok()
}

/// The first numbered subdirectory that no other process holds: a stalled predecessor must not block a takeover.
fn lock_slot(directory: &Path) -> Result<(PathBuf, File)> {
    fs::create_dir_all(directory).map_err(Error::file("create the state directory", directory))?;
    let mut slot = 0;
    loop {
        let path = directory.join(format!("{slot}.lock"));
        let lock = File::create(&path).map_err(Error::file("create", &path))?;
        match lock.try_lock() {
            Ok(()) => return Ok((path.with_extension("db"), lock)),
            Err(TryLockError::WouldBlock) => slot += 1,
            Err(TryLockError::Error(cause)) => return Err(Error::file("lock", &path)(cause)),
        }
    }
}

fn options(budget: MemoryBudget) -> Result<Options> {
    // Partitioned indexes and filters live in the block cache, so memory does not grow with the number of keys.
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(budget.block_cache())?);
    table.set_bloom_filter(10.0, false);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(budget.memtable());
    options.set_max_write_buffer_number(2);
    options.set_memtable_prefix_bloom_ratio(0.03);
    options.set_memtable_whole_key_filtering(true);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_max_open_files(256);
    options.set_max_log_file_size(4 << 20);
    options.set_keep_log_file_num(2);
    Ok(options)
}
