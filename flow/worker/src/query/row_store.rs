//! The current rows of updating tables, in a temporary RocksDB store.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use flow_model::{Field, Row, Value, codec};
use flow_query::{Rows, Scan, Top};
use flow_state::Result;
use flow_state::directory::Directory;
use rocksdb::{BlockBasedOptions, Cache, DB, DBCompressionType, Options, ReadOptions, WriteBatch};
use tokio::sync::OnceCell;

use super::key_ranges::{self, KeyRange};

const CHUNK_ROWS: usize = 2048;
const CHUNK_BYTES: usize = 1 << 20;
/// A filter is applied to this many rows at once.
const TESTED_ROWS: usize = 64;
const OPEN_FILES_MAX: i32 = 128;

/// A store that is created at its first use.
pub(super) struct LazyStore {
    memory_bytes: usize,
    store: OnceCell<Arc<RowStore>>,
}

impl LazyStore {
    pub(super) fn new(memory_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            memory_bytes,
            store: OnceCell::new(),
        })
    }

    pub(super) async fn get(&self) -> Result<&Arc<RowStore>> {
        self.store
            .get_or_try_init(|| async { RowStore::create(self.memory_bytes) })
            .await
    }
}

/// A key is the id of a [`RowSet`] and the identity of a row. A value is a count and the row.
pub(super) struct RowStore {
    db: DB,
    next_id: AtomicU64,
    _directory: Directory,
}

impl RowStore {
    fn create(memory_bytes: usize) -> Result<Arc<Self>> {
        let directory = Directory::scratch()?;
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&Cache::new_lru_cache(memory_bytes / 2));
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_block_based_table_factory(&blocks);
        options.set_write_buffer_size(memory_bytes / 4);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_max_open_files(OPEN_FILES_MAX);
        Ok(Arc::new(Self {
            db: DB::open(&options, &directory.path)?,
            next_id: AtomicU64::new(0),
            _directory: directory,
        }))
    }

    pub(super) fn new_set(self: &Arc<Self>) -> RowSet {
        RowSet {
            store: Arc::clone(self),
            id: self.next_id.fetch_add(1, Relaxed),
            unmatched: AtomicU64::new(0),
        }
    }
}

/// How the changes of one row combine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Merge {
    /// They are counted, since a retraction may be in another partition than its row, and so be
    /// read first.
    Count,
    /// The last one wins.
    Last,
    /// The last one wins, unless another partition had a newer one. Rows end with their partition
    /// and timestamp, and deletions are kept.
    Newest,
}

fn is_superseded(row: &[Value], stored: &[Value]) -> bool {
    matches!((row, stored), ([.., partition, time], [.., stored_partition, stored_time])
        if partition != stored_partition && time.as_timestamp().millis < stored_time.as_timestamp().millis)
}

/// The rows of one table, ordered by primary key. Dropping it deletes them.
pub(super) struct RowSet {
    store: Arc<RowStore>,
    id: u64,
    /// The number of rows that were retracted more often than added.
    unmatched: AtomicU64,
}

fn decode(mut value: &[u8]) -> Result<(i64, Vec<Value>)> {
    Ok(codec::take_int(&mut value)
        .zip(codec::from_bytes(value))
        .ok_or_else(|| "the local copy of a table is corrupt".to_owned())?)
}

impl RowSet {
    fn key<'a>(&self, values: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
        let mut key = self.id.to_be_bytes().to_vec();
        values
            .into_iter()
            .for_each(|value| codec::put(&mut key, value));
        key
    }

    /// Merges each change with the row that has the same `identity` columns.
    pub(super) fn apply(&self, rows: Vec<Row>, identity: &[usize], merge: Merge) -> Result<()> {
        let mut changed = BTreeMap::new();
        for row in rows {
            let (count, values) =
                match changed.entry(self.key(identity.iter().map(|column| &row.values[*column]))) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => {
                        let stored = if merge == Merge::Last {
                            None
                        } else {
                            self.store.db.get_pinned(entry.key())?
                        };
                        entry.insert(
                            stored
                                .as_deref()
                                .map(decode)
                                .transpose()?
                                .unwrap_or_default(),
                        )
                    }
                };
            match merge {
                Merge::Count => {
                    *count += row.kind.weight();
                    match (*count, row.kind.adds()) {
                        (-1, false) => _ = self.unmatched.fetch_add(1, Relaxed),
                        (0, true) => _ = self.unmatched.fetch_sub(1, Relaxed),
                        _ => {}
                    }
                    if row.kind.adds() {
                        *values = row.values;
                    }
                }
                Merge::Newest if is_superseded(&row.values, values) => {}
                Merge::Last | Merge::Newest => {
                    (*count, *values) = (row.kind.adds().into(), row.values);
                }
            }
        }
        let mut batch = WriteBatch::default();
        for (key, (count, values)) in changed {
            if count == 0 && merge != Merge::Newest {
                batch.delete(key);
            } else {
                let mut value = Vec::new();
                codec::put_int(&mut value, count);
                codec::put_all(&mut value, &values);
                batch.put(key, value);
            }
        }
        Ok(self.store.db.write_without_wal(batch)?)
    }

    /// Whether it has counted the retraction of a row that it lacks.
    pub(super) fn has_unmatched(&self) -> bool {
        self.unmatched.load(Relaxed) > 0
    }

    /// Returns the rows as they are now.
    #[expect(unsafe_code, reason = "a snapshot of RocksDB cannot own its database")]
    pub(super) fn snapshot(self: &Arc<Self>) -> Arc<Snapshot> {
        // SAFETY: The database is in an `Arc` that `set` keeps alive. Only `version` gets the reference,
        // and it is dropped first.
        let db: &'static DB = unsafe { &*std::ptr::from_ref(&self.store.db) };
        Arc::new(Snapshot {
            version: db.snapshot(),
            set: Arc::clone(self),
        })
    }
}

/// The rows that a [`RowSet`] has had at one moment.
pub(super) struct Snapshot {
    /// It borrows the database of `set`, so it must be declared before that.
    version: rocksdb::Snapshot<'static>,
    set: Arc<RowSet>,
}

impl Snapshot {
    /// Emits the rows that a scan can need, until `emit` returns false. Their identities start with `key`.
    pub(super) fn scan(
        &self,
        scan: &Scan,
        key: &[usize],
        fields: &[Field],
        emit: impl Fn(Rows) -> bool,
    ) -> Result<()> {
        let (mut options, id) = (ReadOptions::default(), self.set.id.to_be_bytes());
        options.set_iterate_range(id.to_vec()..(self.set.id + 1).to_be_bytes().to_vec());
        let mut cursor = self.version.raw_iterator_opt(options);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for KeyRange { keys, top } in key_ranges::of(scan, key, fields) {
            let [start, end] = [keys.start, keys.end].map(|it| [&id[..], &it].concat());
            let is_descending = top.is_some_and(|it| it.is_descending);
            match is_descending {
                true => cursor.seek_for_prev(&end),
                false => cursor.seek(&start),
            }
            let mut first = top.map(FirstRows::new);
            while let Some((_, value)) = cursor
                .item()
                .filter(|it| (&start[..]..&end[..]).contains(&it.0))
            {
                let (count, row) = decode(value)?;
                if count > 0
                    && first
                        .as_mut()
                        .is_some_and(|it| it.ends_before(&row, scan, fields))
                {
                    break;
                }
                for row in std::iter::repeat_n(row, count.max(0) as usize) {
                    rows.push(row);
                    bytes += value.len();
                    if rows.len() == CHUNK_ROWS || bytes > CHUNK_BYTES {
                        bytes = 0;
                        if !emit(std::mem::take(&mut rows)) {
                            return Ok(());
                        }
                    }
                }
                match is_descending {
                    true => cursor.prev(),
                    false => cursor.next(),
                }
            }
            cursor.status()?;
        }
        emit(rows);
        Ok(())
    }
}

/// Counts the rows of a range that pass a query's filter, until it has those of its `LIMIT`.
struct FirstRows {
    /// Its count is that of the rows that are still missing.
    top: Top,
    untested: Rows,
    last: Option<Value>,
}

impl FirstRows {
    fn new(top: Top) -> Self {
        Self {
            top,
            untested: Vec::new(),
            last: None,
        }
    }

    /// Whether the earlier rows are enough, and this one does not tie with them.
    fn ends_before(&mut self, row: &[Value], scan: &Scan, fields: &[Field]) -> bool {
        let value = &row[self.top.column];
        if self.top.count == 0 {
            return self.last.as_ref() != Some(value);
        }
        self.last = Some(value.clone());
        let passed = scan.filter.as_ref().map_or(1, |filter| {
            self.untested.push(row.to_vec());
            match self.untested.len() {
                TESTED_ROWS => filter.apply(fields, &mut std::mem::take(&mut self.untested)),
                _ => 0,
            }
        });
        self.top.count = self.top.count.saturating_sub(passed);
        false
    }
}

impl Drop for RowSet {
    fn drop(&mut self) {
        let mut batch = WriteBatch::default();
        batch.delete_range(self.id.to_be_bytes(), (self.id + 1).to_be_bytes());
        // Ids are not used again, so a failure only costs disk space.
        let _ = self.store.db.write_without_wal(batch);
    }
}

#[cfg(test)]
mod tests {
    use flow_model::DataType;
    use flow_query::Predicate::{All, Any, AtLeast, AtMost, OneOf};

    use super::*;

    #[test]
    fn a_scan_reads_only_the_keys_that_it_can_need() {
        let (set, int) = (
            Arc::new(RowStore::create(1 << 20).unwrap().new_set()),
            Value::Int,
        );
        let firsts = (-300..300).map(int).chain([Value::Null]);
        let rows = firsts.flat_map(|a| ["a", "ab"].map(|b| Row::insert(vec![a.clone(), b.into()])));
        set.apply(rows.collect(), &[0, 1], Merge::Last).unwrap();
        let snapshot = set.snapshot();
        let later = Row::insert(vec![int(0), "later".into()]);
        set.apply(vec![later], &[0, 1], Merge::Last).unwrap();
        drop(set);
        let fields = [DataType::Int, DataType::String].map(|it| Field::new("", it));
        let top = |column, is_descending| {
            Some(Top {
                column,
                is_descending,
                count: 1,
            })
        };
        let between = |from, to| All(vec![AtLeast(0, int(from)), AtMost(0, int(to))]);
        for (predicate, top, expected) in [
            (between(-1, 0), None, "-1a -1ab 0a 0ab"),
            (between(255, 256), None, "255a 255ab 256a 256ab"),
            (between(2, 1), None, ""),
            (
                Any(vec![between(1, 2), OneOf(0, vec![int(2), int(1)])]),
                None,
                "1a 1ab 2a 2ab",
            ),
            (
                All(vec![OneOf(0, vec![int(7), int(5)]), AtMost(1, "a".into())]),
                None,
                "5a 7a",
            ),
            (All(vec![]), top(0, false), "a ab -300a -300ab"),
            (between(0, 255), top(0, true), "255ab 255a"),
            (AtLeast(0, int(0)), top(0, true), "299ab 299a"),
            (between(3, 3), top(1, true), "3ab"),
            (between(3, 4), top(1, true), "3a 3ab 4a 4ab"),
        ] {
            let scan = Scan {
                columns: vec![0, 1],
                predicate,
                filter: None,
                top,
            };
            let found = std::cell::RefCell::new(Vec::new());
            let text = |row: &Vec<Value>| match row[0] {
                Value::Int(first) => format!("{first}{}", row[1].as_str()),
                _ => row[1].as_str().to_owned(),
            };
            let emit = |rows: Rows| {
                found.borrow_mut().extend(rows.iter().map(text));
                true
            };
            snapshot.scan(&scan, &[0, 1], &fields, emit).unwrap();
            assert_eq!(found.take().join(" "), expected, "{scan:?}");
        }
    }
}
