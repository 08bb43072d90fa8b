//! Runs a query as a worker would, with a store that lags behind.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use flow_engine::{Activity, Changes, Engine, Store, StoreError};
use flow_model::{Changelog, DataType, Options, Row, Value, Zone, print_row};
use flow_plan::{Plan, Table};

pub(crate) const TABLES: &str = "
    CREATE TABLE a (k INT, v INT, ts TIMESTAMP(3), pt AS PROCTIME(), WATERMARK FOR ts AS ts - INTERVAL '1' SECOND);
    CREATE TABLE b LIKE a;
    CREATE TABLE periodic LIKE a;
    CREATE TABLE u (PRIMARY KEY (k) NOT ENFORCED) LIKE a;
    CREATE TABLE tight (k INT, v INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts);
    CREATE TABLE cdc (k INT PRIMARY KEY NOT ENFORCED, v INT, m BIGINT METADATA) WITH ('format' = 'debezium-json');
    CREATE TABLE keyless (k INT, v INT, m BIGINT METADATA) WITH ('format' = 'debezium-json');
    CREATE TABLE shards (k INT PRIMARY KEY NOT ENFORCED, v INT, shard BIGINT METADATA FROM 'topic') WITH ('format' = 'debezium-json');
    CREATE TABLE dimension (k INT, v INT);
    CREATE TABLE upserts (k BIGINT PRIMARY KEY NOT ENFORCED, v BIGINT);";

pub(crate) struct ByKey;

impl flow_sql::Connectors for ByKey {
    fn source(&self, table: &Table) -> Result<Changelog, String> {
        Ok(if table.options.get("format") == Some("debezium-json") {
            Changelog::Retract
        } else if table.primary_key.is_empty() {
            Changelog::Append
        } else {
            Changelog::Upsert
        })
    }

    fn sink(&self, table: &Table) -> Result<Changelog, String> {
        Ok(if table.primary_key.is_empty() {
            Changelog::Retract
        } else {
            Changelog::Upsert
        })
    }

    fn has_lookups(&self, table: &Table) -> bool {
        table.name == "dimension"
    }

    fn has_periodic_watermark(&self, table: &Table) -> bool {
        table.name == "periodic"
    }

    fn metadata(&self, _: &Options, _: &str, _: bool) -> Result<DataType, String> {
        Ok(DataType::BigInt)
    }
}

/// Its entries, the number of single reads, the number of entries that scans have visited, and the
/// number of reads that were made together.
#[derive(Default)]
struct Memory(
    Mutex<BTreeMap<Vec<u8>, Vec<u8>>>,
    AtomicU64,
    AtomicU64,
    AtomicU64,
);

impl Store for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.1.fetch_add(1, Relaxed);
        Ok(self.0.lock().unwrap().get(key).cloned())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.1.fetch_add(1, Relaxed);
        self.0
            .lock()
            .unwrap()
            .range(from.to_vec()..to.to_vec())
            .inspect(|_| _ = self.2.fetch_add(1, Relaxed))
            .all(|(key, value)| visit(key, value));
        Ok(())
    }

    fn get_many(
        &self,
        keys: &[&[u8]],
        visit: &mut dyn FnMut(usize, Option<&[u8]>),
    ) -> Result<(), StoreError> {
        assert!(keys.is_sorted_by(|a, b| a < b));
        self.3.fetch_add(keys.len() as u64, Relaxed);
        let entries = self.0.lock().unwrap();
        for (index, key) in keys.iter().enumerate() {
            visit(index, entries.get(*key).map(Vec::as_slice));
        }
        Ok(())
    }

    fn scan_many(
        &self,
        ranges: &[[&[u8]; 2]],
        visit: &mut dyn FnMut(usize, &[u8], &[u8]),
    ) -> Result<(), StoreError> {
        assert!(ranges.as_flattened().is_sorted_by(|a, b| a < b));
        self.3.fetch_add(ranges.len() as u64, Relaxed);
        let entries = self.0.lock().unwrap();
        for (index, [from, to]) in ranges.iter().enumerate() {
            for (key, value) in entries.range(from.to_vec()..to.to_vec()) {
                self.2.fetch_add(1, Relaxed);
                visit(index, key, value);
            }
        }
        Ok(())
    }

    fn scan_back(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.1.fetch_add(1, Relaxed);
        self.0
            .lock()
            .unwrap()
            .range(from.to_vec()..to.to_vec())
            .rev()
            .inspect(|_| _ = self.2.fetch_add(1, Relaxed))
            .all(|(key, value)| visit(key, value));
        Ok(())
    }
}

pub(crate) struct Job {
    pub(crate) engine: Engine,
    pub(crate) now_ms: i64,
    pub(crate) plan: Arc<Plan>,
    store: Arc<Memory>,
    unapplied: Vec<Changes>,
    pub(crate) output: Vec<Row>,
    /// See [`Engine::release_in_slices`]. It applies from the next restart.
    pub(crate) slice_bytes: usize,
}

pub(crate) fn row(k: i64, v: i64, ts: i64) -> Row {
    Row::insert(vec![k.into(), v.into(), Value::millis(ts)])
}

fn start(plan: &Arc<Plan>, store: &Arc<Memory>, threads: usize) -> Engine {
    // Each start draws other random numbers, as in a worker.
    let seed = store.0.lock().unwrap().len() as u64;
    let mut engine = Engine::new(plan.clone(), store.clone(), threads, seed).unwrap();
    (0..plan.sources.len()).for_each(|source| engine.set_partition(source, "0", Activity::Active));
    engine
}

impl Job {
    pub(crate) fn new(query: &str) -> Self {
        Self::of_script(&format!("{TABLES}{query}"))
    }

    pub(crate) fn of_script(script: &str) -> Self {
        Self::of_plan(flow_sql::plan(script, Zone::UTC, &ByKey, None, None).expect(script))
    }

    pub(crate) fn of_plan(plan: Plan) -> Self {
        let plan = Arc::new(plan);
        let store = Arc::default();
        Self {
            engine: start(&plan, &store, 1),
            now_ms: 0,
            plan,
            store,
            unapplied: Vec::new(),
            output: Vec::new(),
            slice_bytes: usize::MAX,
        }
    }

    pub(crate) fn push(&mut self, table: &str, rows: &[Row]) {
        if let Some(source) = self
            .plan
            .sources
            .iter()
            .position(|source| source.table.name == table)
        {
            self.engine
                .push(source, "0", rows.to_vec(), self.now_ms)
                .unwrap();
        }
    }

    pub(crate) fn end_epoch(&mut self) {
        self.unapplied
            .push(self.engine.finish_epoch(self.now_ms).unwrap());
        self.output.extend(self.engine.take_output(0));
    }

    /// Ends the epoch, brings the store up to date and returns how many entries it has besides
    /// watermarks.
    pub(crate) fn flush(&mut self) -> usize {
        self.end_epoch();
        let mut store = self.store.0.lock().unwrap();
        for (key, value) in std::mem::take(&mut self.unapplied)
            .iter()
            .flat_map(Changes::iter)
        {
            match value {
                Some(value) => store.insert(key.to_vec(), value.to_vec()),
                None => store.remove(key),
            };
        }
        let cells_and_entries = store.range(vec![1]..).filter(|(key, _)| key[4] < 2);
        let bytes: usize = cells_and_entries
            .map(|(key, value)| key[5..].len() + value.len())
            .sum();
        let reported: u64 = self
            .engine
            .operators()
            .iter()
            .map(|operator| operator.state_bytes)
            .sum();
        assert_eq!(reported, bytes as u64);
        store
            .range(vec![1]..)
            .filter(|(key, _)| key[4] != 6)
            .count()
    }

    /// The cells and entries of all operators.
    pub(crate) fn stored(&mut self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.flush();
        let mut stored = self.store.0.lock().unwrap().clone();
        stored.retain(|key, _| key[0] > 0 && key[4] < 2);
        stored
    }

    pub(crate) fn store_reads(&self) -> u64 {
        self.single_reads() + self.store.3.load(Relaxed)
    }

    pub(crate) fn single_reads(&self) -> u64 {
        self.store.1.load(Relaxed)
    }

    pub(crate) fn scanned_entries(&self) -> u64 {
        self.store.2.load(Relaxed)
    }

    /// Packs and evicts all keys, or random parts of them.
    pub(crate) fn evict_some(&mut self, rng: &mut fastrand::Rng) {
        self.flush();
        self.pack_some(rng);
        let target = self.engine.cache_bytes() * rng.usize(..8) / 8;
        self.engine.evict(target);
        assert!(self.engine.cache_bytes() <= target);
        self.pack_some(rng);
    }

    /// Follows the end of an epoch, which the store need not have.
    pub(crate) fn pack_some(&mut self, rng: &fastrand::Rng) {
        self.engine
            .pack(self.engine.cache_bytes() * rng.clone().usize(..4) / 3);
    }

    pub(crate) fn restart(&mut self, threads: usize) {
        self.flush();
        self.abort(threads);
    }

    /// Restarts without what was pushed since the last [flush](Self::flush).
    pub(crate) fn abort(&mut self, threads: usize) {
        self.unapplied.clear();
        self.engine = start(&self.plan, &self.store, threads);
        self.engine.release_in_slices(self.slice_bytes);
    }

    /// Restarts with another query that has the same state.
    pub(crate) fn upgrade(&mut self, query: &str) {
        self.flush();
        let plan = Self::new(query).plan;
        let schemas = |plan: &Plan| {
            Vec::from_iter(plan.states().into_iter().map(|it| (it.prefix, it.schema)))
        };
        assert_eq!(schemas(&plan), schemas(&self.plan));
        self.engine = start(&plan, &self.store, 1);
        self.plan = plan;
    }

    /// Restarts with the state that job format 1 has, which lacks the indexes.
    pub(crate) fn restart_without_indexes(&mut self) {
        self.flush();
        let is_index = |key: &[u8]| key[0] > 0 && key[4] == 7;
        self.store.0.lock().unwrap().retain(|key, _| !is_index(key));
        self.engine = start(&self.plan, &self.store, 1);
    }

    pub(crate) fn finish(&mut self) -> Vec<String> {
        self.end_input();
        self.take()
    }

    pub(crate) fn end_input(&mut self) {
        (0..self.plan.sources.len()).for_each(|source| self.engine.finish_source(source));
        self.end_epoch();
        while self.engine.is_releasing() {
            self.engine.resume(self.now_ms).unwrap();
            self.end_epoch();
        }
    }

    pub(crate) fn take(&mut self) -> Vec<String> {
        self.end_epoch();
        let text = |row| {
            let mut line = Vec::new();
            print_row(
                &mut line,
                &row,
                self.plan.sinks[0]
                    .table
                    .columns
                    .iter()
                    .map(|column| &column.data_type),
            );
            String::from_utf8(line).unwrap()
        };
        self.output.drain(..).map(text).collect()
    }
}
