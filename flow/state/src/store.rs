//! The local copy of a job's state, in RocksDB.
//!
//! There is no write-ahead log. Each write carries its changelog offset, so after a crash the
//! changelog supplies the rest.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};

use flow_engine::{Store, StoreError, key_prefix};
use rocksdb::{
    DB, DBRawIterator, DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, IngestExternalFileOptions, Options,
    ReadOptions, SstFileWriter, WriteBatch,
};
use serde::de::DeserializeOwned;

use crate::backlog::Backlog;
use crate::directory::Directory;
use crate::epoch::Epoch;
use crate::rocksdb_options::{for_new_files, options};
use crate::sorting::{Change, latest};
use crate::{Error, MemoryBudget, Position, Result, from_json, to_json};

/// Keys that start with 0xFF are the worker's; all others are the engine's.
const POSITION_KEY: &[u8] = b"\xffp";
const CHECKPOINT_PREFIX: &[u8] = b"\xffc";
/// Starts the keys of a connector's bulk entries. No name of a checkpoint has this byte.
const BULK: &[u8] = b"\xff";
/// A store with this file is rebuilt when it is opened next.
const DAMAGED_FILE: &str = "damaged";

/// So many changes become a table file of their own, which costs a fraction of their way through
/// the memtable.
const INGESTED_CHANGES_MIN: usize = 20_000;
/// Changes of this total size also become a table file of their own.
const INGESTED_BYTES_MIN: usize = 4 << 20;
/// Each key that is read together with others keeps its block in memory meanwhile.
const PINNED_KEYS_MAX: usize = 64;

/// An open RocksDB database.
pub struct LocalStore {
    db: DB,
    /// Locked while a table file is written.
    options: Mutex<Options>,
    /// Locked while it is written. The engine's reads do not see it, since its caches have the same.
    backlog: Mutex<Backlog>,
    backlog_bytes: AtomicUsize,
    budget: MemoryBudget,
    directory: Directory,
}

impl LocalStore {
    /// Opens the store under `directory`. It starts empty if it is damaged or `is_usable` rejects
    /// its position.
    pub fn open(
        directory: &Path,
        budget: MemoryBudget,
        is_usable: impl Fn(&Position) -> bool,
    ) -> Result<Self> {
        let (directory, options) = (Directory::slot(directory)?, options(budget));
        let path = &directory.path;
        let kept = (path.exists() && !path.join(DAMAGED_FILE).exists())
            .then(|| open_db(&options, path).ok())
            .flatten()
            .filter(|db| position(db).is_some_and(|position| is_usable(&position)));
        let db = match kept {
            Some(db) => db,
            None => {
                directory.clear()?;
                open_db(&options, path)?
            }
        };
        Ok(Self::new(db, options, budget, directory))
    }

    /// An empty store that is deleted when it is dropped.
    pub fn temporary(budget: MemoryBudget) -> Result<Self> {
        let (directory, options) = (Directory::scratch()?, options(budget));
        let db = open_db(&options, &directory.path)?;
        Ok(Self::new(db, options, budget, directory))
    }

    fn new(db: DB, options: Options, budget: MemoryBudget, directory: Directory) -> Self {
        Self {
            db,
            options: for_new_files(options).into(),
            backlog: Mutex::default(),
            backlog_bytes: AtomicUsize::new(0),
            budget,
            directory,
        }
    }

    /// RocksDB finds most damage only when it reads the block. The job then restarts with a new
    /// store.
    fn checked<T>(&self, result: Result<T, rocksdb::Error>) -> Result<T> {
        result.map_err(|error| {
            if error.kind() == ErrorKind::Corruption && self.discard().is_ok() {
                Error::Interrupted(format!("the local state is damaged: {error}"))
            } else {
                error.into()
            }
        })
    }

    /// Has the store rebuilt before it is used again.
    pub fn discard(&self) -> Result<()> {
        let path = self.directory.path.join(DAMAGED_FILE);
        fs::write(&path, "").map_err(Error::file("create", &path))
    }

    /// Whether [`Self::open`] would keep it.
    pub fn is_usable(&self, accepts: impl Fn(&Position) -> bool) -> bool {
        !self.is_damaged() && self.position().is_some_and(|position| accepts(&position))
    }

    /// Whether a read or a write has found damage.
    pub fn is_damaged(&self) -> bool {
        self.directory.path.join(DAMAGED_FILE).exists()
    }

    /// The place in the changelog up to which it has the entries, if it has any.
    pub fn position(&self) -> Option<Position> {
        position(&self.db)
    }

    /// Takes the state out of a committed epoch. If it `may_wait`, the engine finds it in the store
    /// only after [`Self::catch_up`].
    pub fn write_epoch(
        &self,
        epoch: &mut Epoch,
        position: Option<Position>,
        may_wait: bool,
    ) -> Result<()> {
        let state = Epoch {
            changes: epoch.changes.take(),
            checkpoints: std::mem::take(&mut epoch.checkpoints),
            ..Epoch::default()
        };
        let mut backlog = self.backlog.lock().unwrap_or_else(PoisonError::into_inner);
        backlog.push(state, position);
        self.backlog_bytes.store(backlog.bytes, Relaxed);
        if may_wait && !backlog.is_due(self.budget.backlog()) {
            return Ok(());
        }
        drop(backlog);
        self.catch_up()
    }

    /// Writes the epochs that wait. They stay after an error, so that no later write leaves a gap.
    pub fn catch_up(&self) -> Result<()> {
        let mut backlog = self.backlog.lock().unwrap_or_else(PoisonError::into_inner);
        if !backlog.is_empty() {
            self.apply(backlog.changes(), backlog.position.as_ref())?;
            *backlog = Backlog::default();
            self.backlog_bytes.store(0, Relaxed);
        }
        Ok(())
    }

    /// Applies changes atomically; of equal keys the last wins.
    pub fn write<'a>(
        &self,
        changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        position: Option<&Position>,
    ) -> Result<()> {
        self.catch_up()?;
        self.apply(changes.collect(), position)
    }

    fn apply(&self, changes: Vec<Change<'_>>, position: Option<&Position>) -> Result<()> {
        let position = position.map(to_json);
        // The new binding may borrow for a shorter time.
        let mut changes = changes;
        changes.extend(position.as_deref().map(|json| (POSITION_KEY, Some(json))));
        let latest = latest(&changes);
        let sizes = changes
            .iter()
            .map(|(key, value)| key.len() + value.map_or(0, <[u8]>::len));
        if changes.len() >= INGESTED_CHANGES_MIN || sizes.sum::<usize>() >= INGESTED_BYTES_MIN {
            return self.ingest(latest);
        }
        let mut batch = WriteBatch::default();
        for change in latest {
            match change {
                (key, Some(value)) => batch.put(key, value),
                (key, None) => batch.delete(key),
            }
        }
        self.checked(self.db.write_without_wal(batch))
    }

    /// The file overlaps the memtable in the position, so RocksDB flushes earlier epochs first and
    /// a crash leaves no gap.
    fn ingest<'a>(&self, sorted: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> Result<()> {
        let options = self.options.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.db.path().join("incoming");
        // After a crash this may be a second link to a live file, which must not be overwritten.
        if path.exists() {
            fs::remove_file(&path).map_err(Error::file("remove", &path))?;
        }
        let mut writer = SstFileWriter::create(&options);
        writer.open(&path)?;
        for change in sorted {
            match change {
                (key, Some(value)) => writer.put(key, value)?,
                (key, None) => writer.delete(key)?,
            }
        }
        writer.finish()?;
        let mut ingestion = IngestExternalFileOptions::default();
        ingestion.set_move_files(true);
        self.checked(self.db.ingest_external_file_opts(&ingestion, vec![path]))
    }

    /// Up to `limit` keys that start with `prefix`, from `from` on.
    pub fn keys(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<Vec<u8>>> {
        self.catch_up()?;
        let mut iterator = self.db.raw_iterator_opt(in_total_order());
        iterator.seek(from);
        let mut keys = Vec::new();
        while let Some(key) = iterator
            .key()
            .filter(|key| key.starts_with(prefix) && keys.len() < limit)
        {
            keys.push(key.to_vec());
            iterator.next();
        }
        self.checked(iterator.status())?;
        Ok(keys)
    }

    /// An iterator that ends before `to`, and is to start at `from`.
    fn iterator(&self, from: &[u8], to: &[u8]) -> DBRawIterator<'_> {
        let mut options = match has_one_prefix(from, to) {
            true => within_prefix(),
            false => in_total_order(),
        };
        options.set_iterate_upper_bound(to);
        self.db.raw_iterator_opt(options)
    }

    /// Returns the memory of the blocks that it has cached.
    pub fn cache_bytes(&self) -> usize {
        let usage = self.db.property_int_value("rocksdb.block-cache-usage");
        usage
            .ok()
            .flatten()
            .map_or(self.budget.block_cache(), |it| it as usize)
    }

    /// Bytes in files, memtables and waiting epochs.
    pub fn bytes(&self) -> u64 {
        let properties = [
            "rocksdb.live-sst-files-size",
            "rocksdb.cur-size-all-mem-tables",
        ];
        properties
            .into_iter()
            .filter_map(|name| self.db.property_int_value(name).ok()?)
            .sum::<u64>()
            + self.backlog_bytes.load(Relaxed) as u64
    }
}

impl Store for LocalStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.checked(self.db.get(key))
            .map_err(|error| StoreError(error.to_string()))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let mut iterator = self.iterator(from, to);
        iterator.seek(from);
        while iterator
            .item()
            .is_some_and(|(key, value)| visit(key, value))
        {
            iterator.next();
        }
        self.checked(iterator.status())
            .map_err(|error| StoreError(error.to_string()))
    }

    fn scan_back(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let mut options = in_total_order();
        options.set_iterate_lower_bound(from);
        options.set_iterate_upper_bound(to);
        let mut iterator = self.db.raw_iterator_opt(options);
        iterator.seek_to_last();
        while iterator
            .item()
            .is_some_and(|(key, value)| visit(key, value))
        {
            iterator.prev();
        }
        self.checked(iterator.status())
            .map_err(|error| StoreError(error.to_string()))
    }

    fn get_many(
        &self,
        keys: &[&[u8]],
        visit: &mut dyn FnMut(usize, Option<&[u8]>),
    ) -> Result<(), StoreError> {
        assert!(keys.is_sorted(), "RocksDB relies on the order of the keys");
        let family = self.db.cf_handle(DEFAULT_COLUMN_FAMILY_NAME);
        let family = family.expect("the store is opened with it");
        for (first, keys) in (0..)
            .step_by(PINNED_KEYS_MAX)
            .zip(keys.chunks(PINNED_KEYS_MAX))
        {
            let values = (self.db).batched_multi_get_cf(family, keys, true);
            for (index, value) in (first..).zip(values) {
                let value = self.checked(value);
                visit(
                    index,
                    value
                        .map_err(|error| StoreError(error.to_string()))?
                        .as_deref(),
                );
            }
        }
        Ok(())
    }

    fn scan_many(
        &self,
        ranges: &[[&[u8]; 2]],
        visit: &mut dyn FnMut(usize, &[u8], &[u8]),
    ) -> Result<(), StoreError> {
        // One iterator keeps its files and blocks from each range to the next.
        let mut iterator = self.db.raw_iterator_opt(within_prefix());
        for (index, &[from, to]) in ranges.iter().enumerate() {
            // That iterator stops only at the end of a prefix. Within one, it would skip the
            // tombstones of other keys too.
            let is_whole_prefix = key_prefix(from).is_some_and(|it| from.len() <= it.len() + 1);
            if !is_whole_prefix || !has_one_prefix(from, to) {
                self.scan(from, to, &mut |key, value| {
                    visit(index, key, value);
                    true
                })?;
                continue;
            }
            iterator.seek(from);
            while let Some((key, value)) = iterator.item().filter(|(key, _)| *key < to) {
                visit(index, key, value);
                iterator.next();
            }
            self.checked(iterator.status())
                .map_err(|error| StoreError(error.to_string()))?;
        }
        Ok(())
    }
}

/// Reading several keys together needs the handle of their column family.
fn open_db(options: &Options, path: &Path) -> Result<DB, rocksdb::Error> {
    let families = [(DEFAULT_COLUMN_FAMILY_NAME, options.clone())];
    DB::open_cf_with_opts(options, path, families)
}

/// Whether all keys of a range have the same prefix in the filters.
fn has_one_prefix(from: &[u8], to: &[u8]) -> bool {
    key_prefix(from).is_some_and(|prefix| to.starts_with(prefix))
}

/// For an iterator that ends with the prefix of the key that it seeks.
fn within_prefix() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_prefix_same_as_start(true);
    options
}

/// For all other iterators. By default, they would skip the files that lack the first prefix.
fn in_total_order() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options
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
            prefix: Self::key_of(owner, ""),
        }
    }

    /// The state key of an entry of `owner`.
    pub fn key_of(owner: &str, name: &str) -> Vec<u8> {
        [CHECKPOINT_PREFIX, owner.as_bytes(), b"\0", name.as_bytes()].concat()
    }

    /// The state key of an entry.
    pub fn key(&self, name: &str) -> Vec<u8> {
        [&self.prefix, name.as_bytes()].concat()
    }

    /// The committed value of an entry.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.bytes(name)?
            .map(|bytes| from_json("a connector's checkpoint", &bytes))
            .transpose()
    }

    /// Returns the committed value of an entry that is not JSON.
    pub fn bytes(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.store.catch_up()?;
        self.store.checked(self.store.db.get(self.key(name)))
    }

    /// The committed values of all entries, by name.
    pub fn all<T: DeserializeOwned>(&self) -> Result<BTreeMap<String, T>> {
        let entries = self.range(&self.prefix, &self.bulk_key(&[]), usize::MAX)?;
        let decode = |(key, value): (Vec<u8>, Vec<u8>)| {
            let name = String::from_utf8_lossy(&key[self.prefix.len()..]).into_owned();
            Ok((name, from_json("a connector's checkpoint", &value)?))
        };
        entries.into_iter().map(decode).collect()
    }

    /// Returns the state key of a bulk entry. Such entries are binary, may not fit in memory, and are
    /// left out of [`Self::all`].
    pub fn bulk_key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, BULK, key].concat()
    }

    /// Returns the committed value of a bulk entry.
    pub fn bulk_value(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.store.catch_up()?;
        self.store.checked(self.store.db.get(self.bulk_key(key)))
    }

    /// Returns the first bulk entries in `from..to`, up to the one that reaches `bytes_max`.
    pub fn bulk_page(
        &self,
        from: &[u8],
        to: &[u8],
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let mut page = self.range(&self.bulk_key(from), &self.bulk_key(to), bytes_max)?;
        for (key, _) in &mut page {
            key.drain(..self.prefix.len() + BULK.len());
        }
        Ok(page)
    }

    fn range(&self, from: &[u8], to: &[u8], bytes_max: usize) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.store.catch_up()?;
        let mut iterator = self.store.iterator(from, to);
        iterator.seek(from);
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while let Some((key, value)) = iterator.item().filter(|_| bytes < bytes_max) {
            bytes += key.len() + value.len();
            entries.push((key.to_vec(), value.to_vec()));
            iterator.next();
        }
        self.store.checked(iterator.status())?;
        Ok(entries)
    }

    /// Opens a temporary store with a share of the job's memory.
    pub fn side_store(&self) -> Result<LocalStore> {
        LocalStore::temporary(self.store.budget.side_store())
    }

    /// Whether the connector has never committed.
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.store.keys(&self.prefix, &self.prefix, 1)?.is_empty())
    }
}

fn position(db: &DB) -> Option<Position> {
    serde_json::from_slice(&db.get(POSITION_KEY).ok()??).ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use flow_model::{Value, codec};
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn waiting_epochs_are_written_in_order_with_their_position_before_a_checkpoint_is_read() {
        let store = Arc::new(LocalStore::temporary("1GB".parse().unwrap()).unwrap());
        let checkpoints = Checkpoints::new(Arc::clone(&store), "source");
        let commit = |offset: i64, may_wait| {
            let mut epoch = Epoch::default();
            epoch.checkpoint(checkpoints.key("offset"), &offset);
            store
                .write_epoch(&mut epoch, Some(Position::new(0, offset)), may_wait)
                .unwrap();
        };
        let written = || store.position().map(|position| position.next_offset);

        (1..=3).for_each(|offset| commit(offset, true));
        assert_eq!(
            (written(), store.get(&checkpoints.key("offset"))),
            (None, Ok(None))
        );
        assert_eq!(
            (checkpoints.get("offset").unwrap(), written()),
            (Some(3), Some(3))
        );

        commit(4, true);
        commit(5, false);
        assert_eq!(
            (written(), checkpoints.get("offset").unwrap()),
            (Some(5), Some(5))
        );
    }

    #[test]
    fn a_backward_scan_stays_within_its_bounds_and_skips_deletions() {
        let store = LocalStore::temporary("16MB".parse().unwrap()).unwrap();
        let keys = ["a", "b", "c", "d", "e"].map(str::as_bytes);
        let written = keys.map(|key| (key, Some(key)));
        store.write(written.into_iter(), None).unwrap();
        store.write([(keys[2], None)].into_iter(), None).unwrap();

        let mut seen = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            seen.extend_from_slice(key);
            true
        };
        store.scan_back(b"b", b"e", &mut visit).unwrap();
        assert_eq!(seen, b"db");
    }

    /// The first files are those of release 0.4.0, whose filters have no prefixes.
    #[test]
    fn reads_find_what_a_map_has_in_old_files_new_files_and_the_memtable() {
        let (rng, directory) = (&mut fastrand::Rng::with_seed(1), TempDir::new().unwrap());
        let budget = "16MB".parse().unwrap();
        let start = |rng: &mut fastrand::Rng| {
            let mut key = vec![1, 2, 3, 4, rng.u8(..2)];
            let column = match rng.u16(..6_000) {
                ..100 => Value::Null,
                number @ ..3_000 => Value::string(number.to_string()),
                number => Value::Int(i64::from(number) - 4_500),
            };
            codec::put(&mut key, &column);
            key
        };
        let mut map = BTreeMap::new();

        let mut table = rocksdb::BlockBasedOptions::default();
        table.set_bloom_filter(10.0, false);
        table.set_index_type(rocksdb::BlockBasedIndexType::TwoLevelIndexSearch);
        table.set_partition_filters(true);
        let mut older = Options::default();
        older.create_if_missing(true);
        older.set_block_based_table_factory(&table);
        let db = DB::open(&older, directory.path().join("0.db")).unwrap();
        db.put(POSITION_KEY, to_json(&Position::new(0, 1))).unwrap();
        for _ in 0..5_000 {
            let key = [start(rng), vec![rng.u8(..4)]].concat();
            db.put(&key, b"old").unwrap();
            map.insert(key, b"old".to_vec());
        }
        db.flush().unwrap();
        drop(db);

        let store = LocalStore::open(directory.path(), budget, |_| true).unwrap();
        for round in 0..24_u8 {
            let count = if round % 8 == 3 {
                INGESTED_CHANGES_MIN
            } else {
                500
            };
            let changes = Vec::from_iter((0..count).map(|_| {
                let key = [start(rng), vec![rng.u8(..4)]].concat();
                (key, rng.bool().then(|| vec![round; 30]))
            }));
            let borrowed = changes
                .iter()
                .map(|(key, value)| (&key[..], value.as_deref()));
            store.write(borrowed, None).unwrap();
            for (key, value) in changes {
                match value {
                    Some(value) => map.insert(key, value),
                    None => map.remove(&key),
                };
            }
            if round % 4 > 0 {
                store.db.flush().unwrap();
            }

            let starts = BTreeSet::from_iter((0..200).map(|_| start(rng)));
            let bounds = starts
                .iter()
                .map(|it| [1, 3].map(|last| [&it[..], &[last]].concat()));
            let bounds = Vec::from_iter(bounds);
            let expected = |[from, to]: [&[u8]; 2]| {
                let range = map.range(from.to_vec()..to.to_vec());
                Vec::from_iter(range.map(|(key, value)| [&key[..], value].concat()))
            };
            let ranges = Vec::from_iter(bounds.iter().map(|[from, to]| [&from[..], &to[..]]));
            let mut found = vec![Vec::new(); ranges.len()];
            let mut visit =
                |at: usize, key: &[u8], value: &[u8]| found[at].push([key, value].concat());
            store.scan_many(&ranges, &mut visit).unwrap();
            assert_eq!(found, Vec::from_iter(ranges.iter().copied().map(expected)));

            // A range from one key to the next has several prefixes.
            for range in ranges.as_flattened().windows(2) {
                let [mut forwards, mut backwards] = [Vec::new(), Vec::new()];
                let visit = |found: &mut Vec<_>, key: &[u8], value: &[u8]| {
                    found.push([key, value].concat());
                    true
                };
                let (from, to) = (range[0], range[1]);
                store
                    .scan(from, to, &mut |key, value| visit(&mut forwards, key, value))
                    .unwrap();
                store
                    .scan_back(from, to, &mut |key, value| {
                        visit(&mut backwards, key, value)
                    })
                    .unwrap();
                backwards.reverse();
                assert_eq!([&forwards, &backwards], [&expected([from, to]); 2]);
            }

            let (keys, mut values) = (ranges.as_flattened(), Vec::new());
            let mut visit = |at, value: Option<&[u8]>| values.push((at, value.map(<[u8]>::to_vec)));
            store.get_many(keys, &mut visit).unwrap();
            let stored = keys.iter().map(|key| map.get(*key).cloned());
            assert_eq!(values, Vec::from_iter(stored.enumerate()));
        }
    }

    #[test]
    fn a_crash_after_a_large_write_keeps_the_small_one_before_it() {
        let budget = "16MB".parse().unwrap();
        let (store, crashed) = (
            LocalStore::temporary(budget).unwrap(),
            TempDir::new().unwrap(),
        );
        let at = |next_offset| Position::new(0, next_offset);
        let change = |key: &'static str, value: Option<&'static str>| {
            (key.as_bytes(), value.map(str::as_bytes))
        };
        store
            .write([change("a", Some("kept"))].into_iter(), Some(&at(1)))
            .unwrap();
        let large =
            [change("b", Some("old")), change("c", Some("old"))].repeat(INGESTED_CHANGES_MIN);
        store
            .write(
                large
                    .into_iter()
                    .chain([change("b", None), change("c", Some("new"))]),
                Some(&at(2)),
            )
            .unwrap();

        // The files of an open store are what a crash leaves.
        let copy = crashed.path().join("0.db");
        fs::create_dir(&copy).unwrap();
        for file in fs::read_dir(store.db.path()).unwrap().flatten() {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        let store =
            LocalStore::open(crashed.path(), budget, |position| position.next_offset == 2).unwrap();
        assert_eq!(
            [b"a", b"b", b"c"].map(|key| store.get(key).unwrap()),
            [Some("kept".into()), None, Some("new".into())]
        );
    }
}
