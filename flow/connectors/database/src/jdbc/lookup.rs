//! Looks up the keys of a batch of rows together, and caches their rows.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use flow_connector_api::Error;
use flow_engine::{LookupTable, Matches};
use flow_model::Value;
use flow_plan::Lookup;
use flow_state::clock;
use tokio::runtime::Handle;

use super::JdbcTable;
use super::database::{Finder, Key};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The cached rows of one key, with the times that decide when they expire.
struct Cached {
    rows: Matches,
    written: Instant,
    accessed: Instant,
}

/// The table of a lookup join, with its connection and cache.
pub(crate) struct JdbcLookup {
    runtime: Handle,
    jdbc: JdbcTable,
    lookup: Lookup,
    connection: Option<Box<dyn Finder>>,
    cached: HashMap<Key, Cached>,
    cached_rows: usize,
}

impl JdbcLookup {
    pub(crate) fn open(lookup: &Lookup, runtime: &Handle) -> flow_state::Result<Self> {
        let mut this = Self {
            runtime: runtime.clone(),
            jdbc: JdbcTable::parse(&lookup.table)?,
            lookup: lookup.clone(),
            connection: None,
            cached: HashMap::new(),
            cached_rows: 0,
        };
        this.connection = Some(runtime.block_on(this.jdbc.database.finder(lookup))?);
        Ok(this)
    }

    async fn query(&mut self, keys: &[&Key]) -> Result<Vec<Matches>, Error> {
        let mut finder = match self.connection.take() {
            Some(finder) => finder,
            None => self.jdbc.database.finder(&self.lookup).await?,
        };
        let found = finder.find(keys).await?;
        self.connection = Some(finder);
        Ok(found.into_iter().map(Into::into).collect())
    }

    fn load(&mut self, keys: &[&Key]) -> Result<Vec<Matches>, String> {
        let (runtime, mut attempts) = (self.runtime.clone(), 0);
        loop {
            match runtime.block_on(self.query(keys)) {
                Err(Error::Unavailable(_)) if attempts < self.jdbc.retries => {
                    std::thread::sleep(RETRY_PAUSE * attempts);
                    attempts += 1;
                }
                result => return result.map_err(|error| error.to_string()),
            }
        }
    }

    fn cached(&mut self, key: &Key, now: Instant) -> Option<Matches> {
        let (cache, entry) = (self.jdbc.cache?, self.cached.get_mut(key)?);
        let is_fresh =
            now - entry.written < cache.after_write && now - entry.accessed < cache.after_access;
        is_fresh.then(|| {
            entry.accessed = now;
            entry.rows.clone()
        })
    }

    fn remember(&mut self, key: &Key, rows: &Matches, now: Instant) {
        // A retry must ask the database again.
        let keeps =
            |keeps_missing| !rows.is_empty() || (keeps_missing && self.lookup.retry.is_none());
        let Some(cache) = self.jdbc.cache.filter(|cache| keeps(cache.keeps_missing)) else {
            return;
        };
        if self.cached_rows >= cache.rows_max {
            self.cached.clear();
            self.cached_rows = 0;
        }
        let entry = Cached {
            rows: rows.clone(),
            written: now,
            accessed: now,
        };
        self.cached_rows += rows.len().max(1);
        let replaced = self.cached.insert(key.clone(), entry);
        self.cached_rows -= replaced.map_or(0, |old| old.rows.len().max(1));
    }
}

impl LookupTable for JdbcLookup {
    fn find(&mut self, keys: &[Vec<Value>]) -> Result<Vec<Matches>, String> {
        let types = self.lookup.keys.iter().map(|(key, _)| &key.data_type);
        let as_text = |key: &Vec<Value>| {
            key.iter()
                .zip(types.clone())
                .map(|(v, t)| self.jdbc.database.text(v, t))
                .collect()
        };
        let (keys, now): (Vec<Key>, _) = (keys.iter().map(as_text).collect(), clock::now());
        let (mut known, mut missing) = (HashMap::new(), Vec::new());
        for key in &keys {
            known.entry(key).or_insert_with(|| {
                self.cached(key, now).unwrap_or_else(|| {
                    missing.push(key);
                    Matches::default()
                })
            });
        }
        if !missing.is_empty() {
            let loaded = self.load(&missing);
            let loaded =
                loaded.map_err(|cause| format!("table `{}`: {cause}", self.lookup.table.name))?;
            for (key, rows) in missing.into_iter().zip(loaded) {
                self.remember(key, &rows, now);
                known.insert(key, rows);
            }
        }
        Ok(keys.iter().map(|key| known[key].clone()).collect())
    }
}
