//! The cached list of a cluster's tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_query::TableName;
use flow_runtime::catalog::stored::TableStates;
use flow_runtime::catalog::{JobTableEntry, Rights, TOPICS_SCHEMA};
use flow_state::clock;
use tokio::sync::OnceCell;

use super::job_table::JobTable;
use super::topic_table::Learned;

/// A topic or a job's table, with what queries have cached of it.
#[derive(Clone)]
pub(super) enum Entry {
    Topic(Arc<Learned>),
    Job(Arc<JobTableEntry>, Arc<OnceCell<Arc<JobTable>>>),
}

impl Entry {
    /// Returns the topic of the table that is listed under this name.
    pub(super) fn topic<'a>(&'a self, name: &'a TableName) -> &'a str {
        match self {
            Self::Topic(_) => &name.name,
            Self::Job(it, _) => it.published.topic().unwrap_or(&name.name),
        }
    }
}

/// The tables, with the indexes that keep a query from visiting them all.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) entries: BTreeMap<TableName, Entry>,
    by_name: BTreeMap<String, Vec<TableName>>,
    /// The jobs that write each topic.
    writers: BTreeMap<String, Vec<String>>,
    /// The states that queries have last read, by topic. They only tell when the list expires.
    seen: BTreeMap<String, Arc<TableStates>>,
    /// When the list was requested, and when it arrived.
    read_at: Option<(Instant, Instant)>,
    /// A list that was requested before this time may lack a change.
    expired_at: Option<Instant>,
}

impl Listing {
    pub(super) fn is_recent(&self, age_max: Duration) -> bool {
        self.read_at.is_some_and(|(requested, arrived)| {
            self.expired_at < Some(requested) && arrived.elapsed() < age_max
        })
    }

    pub(super) fn expire(&mut self) {
        self.expired_at = Some(clock::now());
    }

    /// Expires if a table has a new state, and returns whether it has. The table may then have a new
    /// definition, without which its records would be misread.
    pub(super) fn note_states(&mut self, topic: &str, now: &Arc<TableStates>) -> bool {
        let known = self
            .seen
            .insert(topic.to_owned(), Arc::clone(now))
            .unwrap_or_default();
        let is_new =
            known.definition != now.definition || known.states.get(topic) != now.states.get(topic);
        if is_new {
            self.expire();
        }
        is_new
    }

    /// Returns a table, unless the `rights` hide it.
    pub(super) fn get(&self, table: &TableName, rights: Option<&Rights>) -> Option<&Entry> {
        self.entries.get(table).filter(|entry| match entry {
            Entry::Topic(_) => rights.is_none_or(|it| it.topics.contains(&table.name)),
            Entry::Job(entry, _) => rights.is_none_or(|it| it.allow(entry)),
        })
    }

    /// Returns the tables that a name in a statement can mean, in order.
    pub(super) fn find(
        &self,
        schema: &str,
        name: &str,
        rights: Option<&Rights>,
    ) -> Vec<(TableName, Entry)> {
        let named = self.by_name.get(name).into_iter().flatten();
        named
            .filter(|it| it.is_in(schema))
            .filter_map(|it| Some((it.clone(), self.get(it, rights)?.clone())))
            .collect()
    }

    pub(super) fn writers(&self, topic: &str) -> &[String] {
        self.writers.get(topic).map_or(&[], Vec::as_slice)
    }

    /// Takes a new list, unless a later request has overtaken it. Unchanged tables keep their caches.
    pub(super) fn replace(
        &mut self,
        requested: Instant,
        topics: Vec<String>,
        tables: Vec<JobTableEntry>,
    ) {
        if self.read_at.is_some_and(|it| it.0 > requested) {
            return;
        }
        let topics = BTreeSet::from_iter(topics);
        self.seen.retain(|it, _| topics.contains(it));
        let topics = topics.into_iter().map(|name| {
            let schema = TOPICS_SCHEMA.to_owned();
            let name = TableName {
                is_topic: true,
                schema,
                name,
            };
            (name, Entry::Topic(Arc::default()))
        });
        let tables = tables.into_iter().map(|table| {
            let (schema, name) = (table.job.clone(), table.name.clone());
            let name = TableName {
                is_topic: false,
                schema,
                name,
            };
            (name, Entry::Job(Arc::new(table), Arc::default()))
        });
        let mut entries = BTreeMap::from_iter(topics.chain(tables));

        self.by_name.clear();
        self.writers.clear();
        for (name, entry) in &mut entries {
            match (self.entries.remove(name), &*entry) {
                (Some(Entry::Job(old, _)), Entry::Job(new, _)) if old != *new => {}
                (Some(unchanged), _) => *entry = unchanged,
                (None, _) => {}
            }
            self.by_name
                .entry(name.name.clone())
                .or_default()
                .push(name.clone());
            if let Entry::Job(it, _) = entry
                && let Some(topic) = it.published.topic().filter(|_| !it.is_standalone)
            {
                self.writers
                    .entry(topic.to_owned())
                    .or_default()
                    .push(it.job.clone());
            }
        }
        (self.entries, self.read_at) = (entries, Some((requested, clock::now())));
    }
}
