//! Keeps a query from reading rows that need a notice which it has not had.
//!
//! Notices precede the rows, but a scan can begin much later, as in a join or a prepared statement.
//! Its first chunk fixes which records it reads, so the states must be the same before and after that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use flow_model::{Field, SourceType};
use flow_query::{Chunk, Error, Result, Rows, Scan, Table};
use flow_runtime::catalog::lock;
use flow_runtime::catalog::stored::TableStates;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use thalweg_client::Client;

use super::notices::states_after_backfill;

/// A scan begins at most this often while the states keep changing.
const ATTEMPTS_MAX: usize = 5;

/// The states that queries have last seen, by topic.
#[derive(Default)]
pub(super) struct SeenStates {
    by_topic: Mutex<BTreeMap<String, Arc<TableStates>>>,
    has_changed: AtomicBool,
}

impl SeenStates {
    pub(super) fn get(&self, topic: &str) -> Option<Arc<TableStates>> {
        lock(&self.by_topic).get(topic).cloned()
    }

    pub(super) fn set(&self, topic: &str, now: &Arc<TableStates>) {
        let known = lock(&self.by_topic).insert(topic.to_owned(), Arc::clone(now));
        let known = known.unwrap_or_default();
        if known.definition != now.definition || known.states.get(topic) != now.states.get(topic) {
            self.has_changed.store(true, Relaxed);
        }
    }

    /// Whether a table has got another definition or state since the last call.
    pub(super) fn take_change(&self) -> bool {
        self.has_changed.swap(false, Relaxed)
    }

    pub(super) fn retain(&self, topics: &BTreeSet<&String>) {
        lock(&self.by_topic).retain(|it, _| topics.contains(it));
    }
}

/// A job's table as one query reads it.
pub(super) struct CheckedTable {
    table: Arc<dyn Table>,
    client: Arc<Client>,
    topic: String,
    /// The states from which the query has its notices.
    told: Arc<TableStates>,
    seen: Arc<SeenStates>,
}

impl CheckedTable {
    /// Adds the check, unless the topic has no state or the query knows that its table is incomplete.
    pub(super) fn of(
        table: Arc<dyn Table>,
        client: &Arc<Client>,
        topic: &str,
        seen: &Arc<SeenStates>,
    ) -> Arc<dyn Table> {
        let is_complete = |it: &Arc<TableStates>| {
            it.states.contains_key(topic)
                && it.states.values().all(|it| it.caveats.incomplete.is_none())
        };
        match seen.get(topic).filter(is_complete) {
            Some(told) => Arc::new(Self {
                table,
                client: Arc::clone(client),
                topic: topic.to_owned(),
                told,
                seen: Arc::clone(seen),
            }),
            None => table,
        }
    }

    fn with(&self, table: Arc<dyn Table>) -> Arc<dyn Table> {
        Arc::new(Self {
            table,
            client: Arc::clone(&self.client),
            topic: self.topic.clone(),
            told: Arc::clone(&self.told),
            seen: Arc::clone(&self.seen),
        })
    }

    /// Whether the rows mean something else now, or need a further notice. A job that has only stopped
    /// leaves the rows at least as current as they were at the query's start.
    fn needs_new_query(&self, now: &TableStates) -> bool {
        let kinds = |states: &TableStates| {
            let mut kinds = [false; 5];
            for it in states.states.values().map(|it| &it.caveats) {
                kinds[0] |= it.incomplete.is_some();
                kinds[1] |= it.has_set_aside;
                kinds[2] |= it.lacks_expired_rows;
                kinds[3] |= it.is_outdated;
                kinds[4] |= !it.suspected_losses.is_empty();
            }
            kinds
        };
        let mut both = kinds(now).into_iter().zip(kinds(&self.told));
        now.definition != self.told.definition || both.any(|(is, was)| is && !was)
    }

    /// The engine repeats a query that fails here before its first rows, and then has the notice.
    async fn begin(self: Arc<Self>, scan: Scan) -> Result<BoxStream<'static, Result<Chunk>>> {
        let (client, topic) = (&self.client, &self.topic);
        let mut before = Arc::clone(&self.told);
        for _ in 0..ATTEMPTS_MAX {
            let mut chunks = Arc::clone(&self.table).scan_chunks(scan.clone());
            let first = chunks.next().await;
            if TableStates::read(client, topic).await? == *before {
                return Ok(stream::iter(first).chain(chunks).boxed());
            }
            drop((first, chunks));
            before = Arc::new(states_after_backfill(client, topic).await?);
            if self.needs_new_query(&before) {
                self.seen.set(topic, &before);
                break;
            }
        }
        Err(Error::outdated(format!(
            "the table in topic '{topic}' has become incomplete or was redefined since the query began; repeat the query"
        )))
    }
}

/// It has to forward each method of a table that is no view, also those with a default.
impl Table for CheckedTable {
    fn fields(&self) -> &[Field] {
        self.table.fields()
    }

    fn primary_key(&self) -> &[usize] {
        self.table.primary_key()
    }

    fn ambiguity(&self) -> Option<&str> {
        self.table.ambiguity()
    }

    fn typed(&self) -> Option<Arc<dyn Table>> {
        Some(self.with(self.table.typed()?))
    }

    fn with_record_columns(&self) -> Option<Arc<dyn Table>> {
        Some(self.with(self.table.with_record_columns()?))
    }

    fn source_type(&self, column: usize) -> Option<SourceType> {
        self.table.source_type(column)
    }

    fn has_sql_types(&self) -> bool {
        self.table.has_sql_types()
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, Result<Rows>> {
        self.scan_chunks(scan).map_ok(Chunk::into_rows).boxed()
    }

    fn scan_chunks(self: Arc<Self>, scan: Scan) -> BoxStream<'static, Result<Chunk>> {
        self.begin(scan).try_flatten_stream().boxed()
    }
}
