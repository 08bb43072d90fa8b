//! The tables of a cluster: its topics, and those that its jobs publish. Queries and jobs get their
//! definitions from here.

pub(crate) mod contents;
pub mod created;
mod dialect;
pub mod fixtures;
#[cfg(test)]
mod fuzzing;
mod iceberg;
pub(crate) mod json_follow;
mod json_shape;
mod live;
mod outputs;
mod pinned;
pub mod records;
pub mod sample;
pub mod stored;
pub mod topic;
mod typed;
pub mod upkeep;
pub mod views;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use flow_kafka::table::registry::OTHER_SUBJECTS;
use flow_state::names::{belongs_to_workers, job_name, tables_topic};
use flow_state::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};
use thalweg_client::Client;

pub use dialect::{dialect, set_dialect};
pub use iceberg::iceberg_declaration;
pub use live::LiveCatalog;
pub(crate) use live::{Current, Found, Meaning, Sampling};
pub(crate) use outputs::Outputs;
pub(crate) use pinned::PinnedCatalog;

use crate::state::changelog;
use crate::state::tables::PublishedTable;

/// The schema in which each topic is a table.
pub const TOPICS_SCHEMA: &str = "topics";
const PARALLEL_READS: usize = 16;

/// Deployed scripts hold passwords, so neither the workers' topics nor the brokers' can be queried.
pub fn is_internal(topic: &str) -> bool {
    belongs_to_workers(topic) || topic.starts_with("__")
}

/// What a user of the console may read, who has no login of their own at the brokers.
pub struct Rights {
    /// The topics that the user may read.
    pub topics: BTreeSet<String>,
    /// Without ACLs, schemas whose subjects are not named after a topic are readable too.
    pub has_acls: bool,
}

impl Rights {
    /// Whether the user may read a job's table.
    pub fn allow(&self, table: &JobTableEntry) -> bool {
        let topic = table.published.topic();
        topic.is_some_and(|topic| self.topics.contains(topic))
    }

    /// The topics whose schemas may be used.
    pub fn schemas(&self) -> BTreeSet<String> {
        let others = (!self.has_acls).then(|| OTHER_SUBJECTS.to_owned());
        self.topics.iter().cloned().chain(others).collect()
    }
}

/// A table that a job has published, or that `CREATE TABLE` has defined for a new topic.
#[derive(Clone, PartialEq, Eq)]
pub struct JobTableEntry {
    /// The name of the job, or `public` for a table without one.
    pub job: String,
    /// The name of the table.
    pub name: String,
    /// The definition of the table.
    pub published: PublishedTable,
    /// Whether the table exists without a job.
    pub is_standalone: bool,
    /// The `WATERMARK FOR` clause of such a table.
    watermark: Option<String>,
    /// If it is a plain view, its definition or why that is unknown.
    pub view: Option<Result<views::StoredView, String>>,
}

/// The names of the topics that are tables, and this pool's tables and views.
pub async fn list(client: &Arc<Client>) -> Result<(Vec<String>, Vec<JobTableEntry>)> {
    list_except(client, &BTreeSet::new()).await
}

/// As [`list`], with the tables that are defined with their topics. Those need no right on a job's
/// state, and include the tables of other pools and of deleted jobs.
pub async fn readable(client: &Arc<Client>) -> Result<(Vec<String>, Vec<JobTableEntry>)> {
    let all = stored::read(client, None).await?.into_iter();
    let all = Vec::from_iter(all.filter_map(|(topic, it)| Some((topic, it.definition?))));
    // A producer can name any job as the writer, so only the job of the topic's own name is believed.
    let sole_writer = |topic: &String, it: &stored::Definition| {
        let is_whole = it.is_only_output && !it.is_retired && it.name == *topic;
        Some(
            it.writer
                .as_ref()
                .filter(|writer| is_whole && writer.is_local() && writer.job == *topic)?
                .job
                .clone(),
        )
    };
    let described = all
        .iter()
        .filter_map(|(topic, it)| sole_writer(topic, it))
        .collect();
    let (topics, mut tables) = list_except(client, &described).await?;

    let (names, existing) = (
        BTreeSet::from_iter(tables.iter().map(|it| it.name.clone())),
        BTreeSet::from_iter(&topics),
    );
    for (topic, definition) in all.into_iter().filter(|it| existing.contains(&it.0)) {
        let name = &definition.name;
        // The producer of one topic must not be able to hide another table.
        let may_have_name = match names.contains(name) {
            true => {
                sole_writer(&topic, &definition).is_some()
                    && !tables.iter().any(|it| it.is_standalone && it.name == *name)
            }
            false => *name == topic || !(definition.is_retired || existing.contains(name)),
        };
        if definition.is_view && !names.contains(&topic) {
            tables.push(JobTableEntry::of_view(topic, None));
        } else if let Some(published) = definition.table.filter(|_| may_have_name) {
            tables.push(JobTableEntry {
                is_standalone: definition.writer.is_none(),
                job: definition
                    .writer
                    .map_or_else(|| flow_sql::DEFAULT_SCHEMA.to_owned(), |it| it.job),
                name: definition.name,
                published,
                watermark: definition.watermark,
                view: None,
            });
        }
    }
    Ok((topics, tables))
}

async fn list_except(
    client: &Arc<Client>,
    skipped_jobs: &BTreeSet<String>,
) -> Result<(Vec<String>, Vec<JobTableEntry>)> {
    let (mut topics, mut ids, mut jobs) = (Vec::new(), BTreeSet::new(), Vec::new());
    let mut standalone = Vec::new();
    for topic in client.metadata(None, false).await?.topics {
        let name = topic.name.map(String::from).unwrap_or_default();
        if let Some(job) = job_name(&name) {
            jobs.extend((!skipped_jobs.contains(job)).then(|| tables_of(client, job.to_owned())));
        } else if name == tables_topic() {
            standalone = standalone_tables(client).await?;
        } else if !topic.is_internal && !is_internal(&name) {
            ids.insert((name.clone(), topic.topic_id.to_string()));
            topics.push(name);
        }
    }
    let tables = stream::iter(jobs).buffer_unordered(PARALLEL_READS);
    let mut tables: Vec<JobTableEntry> = tables.try_concat().await?;
    tables.extend(standalone);
    // Such a topic exists before its table is published, so if it is missing or another one, the
    // table's rows are gone.
    tables.retain(|JobTableEntry { published, .. }| {
        let own = published.topic().zip(published.own_topic_id.clone());
        own.is_none_or(|(name, id)| ids.contains(&(name.to_owned(), id)))
    });
    // A job that inserts into a standalone table publishes it too.
    let standalone = tables.iter().filter(|it| it.is_standalone);
    let standalone = BTreeSet::from_iter(standalone.map(|it| it.name.clone()));
    tables.retain(|it| {
        it.is_standalone || !standalone.contains(&it.name) || it.published.topic() != Some(&it.name)
    });
    Ok((topics, tables))
}

async fn standalone_tables(client: &Arc<Client>) -> Result<Vec<JobTableEntry>> {
    let records = match created::read_all(client).await {
        // These credentials may not read the topic.
        Err(Error::Failed(_) | Error::Denied(_)) => return Ok(Vec::new()),
        records => records?,
    };
    let entries = records.into_values().filter_map(|record| {
        if let Some(view) = record.view {
            return Some(JobTableEntry::of_view(record.name, Some((view, record.id))));
        }
        Some(JobTableEntry {
            job: flow_sql::DEFAULT_SCHEMA.to_owned(),
            name: record.name,
            published: record.table?,
            is_standalone: true,
            watermark: record.watermark,
            view: None,
        })
    });
    Ok(entries.collect())
}

async fn tables_of(client: &Arc<Client>, job: String) -> Result<Vec<JobTableEntry>> {
    let tables = match changelog::read_tables(client, &job).await {
        // A job that was just deleted, or whose changelog these credentials may not read.
        Err(Error::Failed(_) | Error::Denied(_)) => return Ok(Vec::new()),
        tables => tables?,
    };
    let entry = |(name, published)| JobTableEntry {
        job: job.clone(),
        name,
        published,
        is_standalone: false,
        watermark: None,
        view: None,
    };
    Ok(tables.into_iter().map(entry).collect())
}

/// These locks guard caches, which a panicking query leaves valid.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
