//! What keeps the concurrent writes and queries of one process apart.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

use flow_runtime::catalog::lock;
use flow_state::Result;
use tokio::sync::{OwnedSemaphorePermit, RwLock, Semaphore};

/// Each streaming query has a thread, and an eighth of the memory for queries.
const STREAMS_MAX: usize = 8;

/// The locks of tables, and the slots of streaming queries.
pub(super) struct Turns {
    tables: Mutex<BTreeMap<String, Arc<RwLock<()>>>>,
    streams: Arc<Semaphore>,
    /// Makes its transactional ids differ from those of other processes.
    random: RandomState,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            tables: Mutex::default(),
            random: RandomState::new(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        }
    }
}

impl Turns {
    /// Returns the lock that inserts share, and that a statement which reads before it writes has alone.
    pub(super) fn of_table(&self, name: &str) -> Arc<RwLock<()>> {
        let mut tables = lock(&self.tables);
        tables.retain(|_, it| Arc::strong_count(it) > 1);
        Arc::clone(tables.entry(name.to_owned()).or_default())
    }

    /// Returns the id of the transactions that are made under a table's lock.
    pub(super) fn transactional_id(&self, table: &str) -> String {
        flow_state::names::client_id(&format!("update.{:016x}", self.random.hash_one(table)))
    }

    pub(super) fn of_stream(&self) -> Result<OwnedSemaphorePermit> {
        let busy = |_| {
            format!("the worker is running {STREAMS_MAX} streaming queries; try again later").into()
        };
        Arc::clone(&self.streams).try_acquire_owned().map_err(busy)
    }
}
