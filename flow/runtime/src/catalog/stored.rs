//! What the brokers store with the topic of a table: its definition, and the state of its writer.

use std::collections::BTreeMap;

use flow_connector_api::source_host::CapturedTable;
use flow_kafka::reconcile::CleanupPolicy;
use flow_kafka::table as kafka;
use flow_state::names::pool;
use flow_state::{Result, clock};
use serde::{Deserialize, Serialize};
use thalweg_client::tables::{COMPACTED, DEFINITION, STATE};
use thalweg_client::{Client, Pool};

use crate::state::tables::{PublishedTable, PublishedTables};

/// How often a running job stores its state although that has not changed.
pub(super) const RENEWAL_MS: i64 = 300_000;

/// The entry for [`TableStates::is_filtered`].
const FILTERED: &str = "filtered";

/// Why a table is incomplete before its job runs.
pub const STARTING: &str = "it is starting";

/// The job that writes a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Writer {
    pool: String,
    /// Its name in its pool.
    pub job: String,
}

impl Writer {
    /// Names a job of this process's pool.
    pub fn of(job: &str) -> Self {
        Self::in_pool(pool(), job)
    }

    pub(crate) fn in_pool(pool: &Pool, job: &str) -> Self {
        Self {
            pool: pool.to_string(),
            job: job.to_owned(),
        }
    }

    /// Whether the brokers have withheld its name from this reader.
    pub fn is_hidden(&self) -> bool {
        self.pool.is_empty()
    }

    /// Whether it belongs to this process's pool.
    pub fn is_local(&self) -> bool {
        self.pool == pool().to_string()
    }
}

impl std::fmt::Display for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.is_local() {
            true => write!(f, "job '{}'", self.job),
            false => write!(f, "job '{}' of pool '{}'", self.job, self.pool),
        }
    }
}

/// The key, the kind and the types of the table in a topic.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Definition {
    /// A table of `CREATE TABLE` has no writer.
    pub(super) writer: Option<Writer>,
    pub(super) name: String,
    /// Whether the writer publishes no other table.
    pub(super) is_only_output: bool,
    /// Whether the writer was deleted, or has other tables now.
    pub(super) is_retired: bool,
    /// Whether the topic stands for a view. Its query is not here, where any producer could change it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_view: bool,
    pub(super) table: Option<PublishedTable>,
    pub(super) watermark: Option<String>,
    /// The table of a source connector, and the time at which it was like that.
    pub(super) captured: Option<(CapturedTable, i64)>,
}

impl Definition {
    /// Returns the definitions of a job's tables, by topic. A table with the topic's name comes first.
    pub(super) fn of_job(job: &str, tables: &PublishedTables) -> BTreeMap<String, Self> {
        let mut definitions = BTreeMap::new();
        for (name, table) in tables {
            if let Some(topic) = table.topic().filter(|it| !super::is_internal(it))
                && (topic == name || !definitions.contains_key(topic))
            {
                let definition = Self {
                    writer: Some(Writer::of(job)),
                    name: name.clone(),
                    is_only_output: tables.len() == 1,
                    table: Some(table.clone()),
                    ..Self::default()
                };
                definitions.insert(topic.to_owned(), definition);
            }
        }
        definitions
    }

    /// Whether it only says how to decode this topic. Any producer can have stored it, and it is used
    /// with the rights of its reader.
    fn is_confined_to(&self, topic: &str) -> bool {
        let Some(published) = &self.table else {
            return true;
        };
        let Ok(table) = published.to_table(&self.name) else {
            return false;
        };
        let reaches_further = |(key, value): (&str, &str)| {
            !PublishedTable::keeps_option(key, value)
                || key == "topic-pattern"
                || (self.writer.is_none() && key.ends_with(".subject"))
                || !flow_state::secrets::references(value).is_empty()
        };
        let is_one_clause = |clause: &String| {
            let text = flow_sql::declaration(&table, Some(clause.clone()));
            clause.len() < 1000
                && !clause.contains(';')
                && matches!(&flow_sql::outline(&text).tables[..], [only] if only.iter().eq(table.options.iter()))
        };
        kafka::is_kafka(&table)
            && published.topic() == Some(topic)
            && !table.options.iter().any(reaches_further)
            && self.watermark.as_ref().is_none_or(is_one_clause)
    }
}

/// What the writer of a table is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Activity {
    /// It is starting or running.
    #[default]
    Running,
    /// It runs, but its query fails on the current rows.
    Blocked,
    /// It waits for the end of an outage.
    Interrupted,
    /// It has ended with an error.
    Failed,
    /// It has read all its input.
    Finished,
    /// It was deleted, or writes other tables now.
    Retired,
    /// It has ended on request. An activity of a later release counts as this one.
    #[serde(other)]
    Stopped,
}

/// Why the table of a running job may differ from its query. It quotes no record and no error,
/// because all readers get it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Caveats {
    /// Why the job has yet to complete the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incomplete: Option<String>,
    /// Whether the job has left out bad records, in any of its runs.
    pub has_set_aside: bool,
    /// Whether rows of an input table had expired before the job could read them.
    pub lacks_expired_rows: bool,
    /// Whether an input has changed in a way that the job cannot follow.
    pub is_outdated: bool,
    /// Whether it has rounded a decimal to zero, or to a few digits, that PostgreSQL keeps.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_digits: bool,
    /// Whether it has taken a number for text, in a field that had no value in its sample.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_numbers_as_text: bool,
    /// The losses by compaction that the job has not ruled out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspected_losses: Vec<String>,
}

impl Caveats {
    /// Whether there is nothing to tell.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How current a table is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The job that has stored it.
    pub writer: Writer,
    /// Tells one run of that job from the next.
    pub(crate) run: u64,
    /// Whether a worker has stored it for a job that has stored none. It then only names that job.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stand_in: bool,
    /// Whether the topic has just replaced another, and lacks the rows that the job has computed for it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unfilled: bool,
    /// What the job is doing.
    pub activity: Activity,
    /// When it was stored.
    pub at_ms: i64,
    /// What else readers have to know.
    pub caveats: Caveats,
}

impl State {
    /// Returns the state of a table whose job has yet to be claimed.
    pub fn starting(job: &str) -> Self {
        Self {
            writer: Writer::of(job),
            at_ms: clock::now_ms(),
            caveats: Caveats {
                incomplete: Some(STARTING.to_owned()),
                ..Caveats::default()
            },
            ..Self::default()
        }
    }

    /// Whether a running job should have stored it again by now.
    pub fn is_overdue(&self) -> bool {
        clock::now_ms().saturating_sub(self.at_ms) > 2 * RENEWAL_MS
    }
}

/// The entries of one topic. One that is invalid counts as missing.
#[derive(Clone, Default)]
pub(crate) struct Stored {
    pub(crate) definition: Option<Definition>,
    pub(crate) state: Option<State>,
}

fn state_of(entries: &BTreeMap<String, String>) -> Option<State> {
    serde_json::from_str(entries.get(STATE)?).ok()
}

/// Reads the entries of one topic, or of all.
pub(crate) async fn read(client: &Client, topic: Option<&str>) -> Result<BTreeMap<String, Stored>> {
    let all = client.table_entries(topic).await?.into_iter();
    Ok(all
        .map(|(topic, entries)| (topic.clone(), Stored::parse(&topic, &entries)))
        .collect())
}

/// What the brokers tell the reader of one table.
#[derive(Default, PartialEq)]
pub struct TableStates {
    /// The states of its topic and of all from which that is computed, by topic.
    pub states: BTreeMap<String, State>,
    /// The text of its definition.
    pub definition: Option<String>,
    /// Whether they have said that its topic is compacted.
    is_compacted: bool,
    /// Whether its topic is a broker's view that can show one record of a key and leave out a later one.
    pub is_filtered: bool,
}

impl TableStates {
    /// Asks the brokers.
    pub async fn read(client: &Client, topic: &str) -> Result<Self> {
        let mut all = client.table_entries(Some(topic)).await?;
        let definition = all.get_mut(topic).and_then(|it| it.remove(DEFINITION));
        let is_compacted = all.get(topic).is_some_and(|it| it.contains_key(COMPACTED));
        let is_filtered = all.get(topic).is_some_and(|it| it.contains_key(FILTERED));
        let states = all
            .into_iter()
            .filter_map(|(topic, entries)| Some((topic, state_of(&entries)?)));
        Ok(Self {
            states: states.collect(),
            definition,
            is_compacted,
            is_filtered,
        })
    }

    /// Whether the topic is compacted. Apache Kafka tells that only to those who may describe its configs.
    pub(crate) async fn is_compacted(&self, client: &Client, topic: &str) -> Result<bool> {
        Ok(match client.stores_tables().await? {
            true => self.is_compacted,
            false => CleanupPolicy::read(client, topic).await?.is_compacted == Some(true),
        })
    }

    pub(super) fn captured(&self, topic: &str) -> Option<(CapturedTable, i64)> {
        let definition: Definition = serde_json::from_str(self.definition.as_ref()?).ok()?;
        Some(definition)
            .filter(|it| it.is_confined_to(topic))?
            .captured
    }

    /// Returns the job that the definition names as the writer, unless that is retired.
    pub fn defined_writer(&self) -> Option<Writer> {
        let definition: Definition = serde_json::from_str(self.definition.as_ref()?).ok()?;
        definition.writer.filter(|_| !definition.is_retired)
    }
}

/// Returns the captured table that a topic has, and the time at which it was like that.
pub(crate) async fn captured(client: &Client, topic: &str) -> Result<Option<(CapturedTable, i64)>> {
    let stored = read(client, Some(topic)).await?.remove(topic);
    Ok(stored.and_then(|it| it.definition?.captured))
}

/// Keeps the new topic of a job's table from passing for an empty table. During an outage of the
/// controller, the job stores its state later.
pub(crate) async fn announce_topic(client: &Client, topic: &str, job: &str) {
    let state = [entry(STATE, Some(&State::starting(job)))];
    let _ = client
        .set_table_entries(&[(topic.to_owned(), state.into())].into())
        .await;
}

/// Encodes an entry, or its removal.
pub(crate) fn entry(key: &str, value: Option<&impl Serialize>) -> (String, String) {
    let text = value.map(|it| serde_json::to_string(it).expect("its keys are strings"));
    (key.to_owned(), text.unwrap_or_default())
}

impl Stored {
    pub(super) fn parse(topic: &str, entries: &BTreeMap<String, String>) -> Self {
        let definition = entries
            .get(DEFINITION)
            .and_then(|it| serde_json::from_str(it).ok());
        Self {
            definition: definition.filter(|it: &Definition| it.is_confined_to(topic)),
            state: state_of(entries),
        }
    }

    /// Returns the job that has last written the topic, unless that is retired.
    pub(crate) fn writer(&self) -> Option<&Writer> {
        let state = self
            .state
            .as_ref()
            .filter(|it| it.activity != Activity::Retired);
        let definition = self.definition.as_ref().filter(|it| !it.is_retired);
        state
            .map(|it| &it.writer)
            .or_else(|| definition?.writer.as_ref())
    }

    /// Returns the entries that outlast the writer. A table that was its own keeps a notice. Another
    /// keeps its definition only if its records would otherwise be mistaken for rows.
    pub(super) fn retired(&self) -> BTreeMap<String, String> {
        let table = self.definition.as_ref().and_then(|it| it.table.as_ref());
        let is_own = table.is_some_and(PublishedTable::owns_topic)
            || self.definition.iter().any(|it| it.captured.is_some());
        let kept = self
            .definition
            .clone()
            .filter(|_| is_own || table.is_some_and(PublishedTable::has_changes));
        let kept = kept.map(|it| Definition {
            is_retired: it.writer.is_some(),
            ..it
        });
        let writer = kept
            .as_ref()
            .and_then(|it| it.writer.clone())
            .filter(|_| is_own);
        let state = writer.map(|writer| State {
            writer,
            activity: Activity::Retired,
            at_ms: clock::now_ms(),
            ..self.state.clone().unwrap_or_default()
        });
        let inputs = (thalweg_client::tables::INPUTS.to_owned(), String::new());
        [
            entry(DEFINITION, kept.as_ref()),
            entry(STATE, state.as_ref()),
            inputs,
        ]
        .into()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_definition_reaches_nothing_but_its_topic() {
        let clause = "WATERMARK FOR ts AS ts - INTERVAL '1' SECOND";
        for (key, value, rest, is_used) in [
            ("format", "csv", "", true),
            ("topic", "other", "", false),
            ("topic-pattern", ".*", "", false),
            ("connector", "filesystem", "", false),
            ("scan.dead-letter-topic", "other", "", false),
            ("properties.group.id", "other", "", false),
            ("avro-confluent.subject", "other-value", "", false),
            ("csv.null-literal", "${{ secrets.A }}", "", false),
            ("format", "csv", "); CREATE TABLE u (n INT", false),
            ("format", "csv", ") WITH ('topic' = 'other') /*", false),
        ] {
            let mut options = json!({"connector": "kafka", "topic": "t", "format": "json"});
            options[key] = value.into();
            let columns = json!([{"name": "ts", "type": "TIMESTAMP(3)", "nullable": true}]);
            let table = json!({"columns": columns, "primary_key": [], "options": options});
            let text = json!({"name": "t", "table": table, "watermark": format!("{clause}{rest}")});
            let definition: Definition = serde_json::from_value(text).unwrap();
            assert_eq!(definition.is_confined_to("t"), is_used, "{key} {rest}");
        }
    }
}
