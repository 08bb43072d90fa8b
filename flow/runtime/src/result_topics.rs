//! The topics of `CREATE TABLE … AS`. Each holds the rows of one query and nothing else.

use std::sync::Arc;
use std::time::Duration;

use flow_kafka::table as kafka;
use flow_plan::Table;
use flow_state::cluster::{Cluster, ClusterConfig};
use flow_state::{Error, Result, clock};
use thalweg_client::tables::{FIRST_STATE, REPLACES, STATE};
use thalweg_client::{Client, NewTopic, OffsetAt, Pool, Topic};

use crate::catalog::created::{CreatedTopic, create_exclusively};
use crate::catalog::records::Records;
use crate::catalog::stored::{State, TableStates, Writer, announce_topic, entry};
use crate::job::Job;
use crate::retention::{self, own_configs};
use crate::state::changelog;
use crate::state::compacted;
use crate::state::pending_reset::PendingReset;
use crate::state::tables::{PublishedTable, PublishedTables};

const POLL_PAUSE: Duration = Duration::from_millis(20);

fn result_tables(job: &Job) -> impl Iterator<Item = &Table> {
    let tables = job.plan.sinks.iter().map(|sink| &sink.table);
    tables.filter(|table| kafka::owns_topic(table) && kafka::lacks_servers(&table.options))
}

/// Returns the topics in which a job stores its results.
pub fn names(job: &Job) -> Vec<String> {
    let names = result_tables(job).filter_map(|it| it.options.get("topic"));
    names.map(str::to_owned).collect()
}

/// Keeps a topic that was created for a job's result from passing for an empty table until a worker
/// starts that job.
pub async fn announce_if_unused(client: &Arc<Client>, topic: &str, job: &str) -> Result<()> {
    let records = Records::new(Arc::clone(client), 0);
    let ranges = records.extent(topic, OffsetAt::Earliest).await?.ranges;
    if !ranges.is_empty()
        && ranges.values().all(|it| it.end == 0)
        && TableStates::read(client, topic).await? == TableStates::default()
    {
        announce_topic(client, topic, job).await;
    }
    Ok(())
}

/// Whether a job stores a result in a topic of its own.
pub fn has_any(job: &Job) -> bool {
    result_tables(job).next().is_some()
}

/// The table as which an earlier run of the job has stored its result in `topic`.
async fn earlier_result(
    client: &Arc<Client>,
    job: &Job,
    topic: &str,
) -> Result<Option<PublishedTable>> {
    let mut tables = changelog::read_tables(client, &job.name).await?;
    if tables.is_empty()
        && let Some(reset) = PendingReset::read(client, &job.name).await?
    {
        tables = reset.tables;
        // A worker can die after it has replaced the topic, and before it has recorded the new id.
        let state = TableStates::read(client, topic).await?.states.remove(topic);
        if state.is_some_and(|it| it.is_unfilled && it.writer == Writer::of(&job.name)) {
            let id = client.find_topic(topic).await?.map(|it| it.id.to_string());
            for table in tables.values_mut().filter(|it| it.topic() == Some(topic)) {
                table.own_topic_id.clone_from(&id);
            }
        }
    }
    let mut own = tables.into_values();
    Ok(own.find(|it| it.owns_topic() && it.topic() == Some(topic)))
}

/// Whether a topic is the table's own, and not another that has taken its name.
fn is_its_topic(table: &PublishedTable, topic: &Topic) -> bool {
    table.own_topic_id == Some(topic.id.to_string())
}

/// Refuses to store a result among other records, or under a name that would hide other rows.
///
/// A topic that is empty may have been created for the result, with the partitions that it should
/// have.
pub async fn check_new(client: &Arc<Client>, cluster: &ClusterConfig, job: &Job) -> Result<()> {
    for table in result_tables(job) {
        let (name, topic) = (&table.name, table.options.required("topic")?);
        let refuse = |why: String| Err(format!("table `{name}`: {why}").into());
        if crate::catalog::is_internal(topic) {
            return refuse(format!(
                "the name '{topic}' is reserved for internal topics"
            ));
        }
        // A later statement of the script may read the table itself.
        let mut sources = job.plan.sources.iter().map(|source| &source.table);
        if sources.any(|source| !kafka::owns_topic(source) && kafka::reads(source, cluster, topic))
        {
            return refuse(format!(
                "the job reads topic '{topic}' too; choose another name"
            ));
        }
        let (topics, tables) = crate::catalog::list(client).await?;
        if let Some(other) = tables
            .iter()
            .find(|it| it.is_standalone && (it.name == *name || it.name == topic))
        {
            let kind = if other.view.is_some() {
                "view"
            } else {
                "table"
            };
            return refuse(format!(
                "{kind} `{}` exists and has no job; choose another name, or use DROP {} first",
                other.name,
                kind.to_uppercase()
            ));
        }
        let (own, others): (Vec<_>, Vec<_>) = tables.iter().partition(|it| it.job == job.name);
        if let Some(other) = others.iter().find(|it| it.published.topic() == Some(topic)) {
            let job = &other.job;
            return refuse(format!(
                "job '{job}' writes topic '{topic}'; choose another name"
            ));
        }
        if !own.iter().any(|it| it.name == *name) {
            if let Some(other) = others.iter().find(|it| it.name == *name) {
                let job = &other.job;
                return refuse(format!(
                    "job '{job}' has a table of this name; choose another name"
                ));
            } else if name != topic && topics.contains(name) {
                return refuse(format!("it would hide topic '{name}'; choose another name"));
            }
        }
        let Some(found) = client.find_topic(topic).await? else {
            continue;
        };
        let earlier = earlier_result(client, job, topic).await?;
        if earlier.is_some_and(|it| is_its_topic(&it, &found)) {
            continue;
        }

        let partitions = Vec::from_iter(found.partitions.iter().map(|it| it.index));
        let ends = client
            .list_offsets(topic, &partitions, OffsetAt::Latest)
            .await?;
        if ends.values().any(|end| *end != Some(0)) {
            return refuse(format!(
                "topic '{topic}' exists and has records; choose another name, or delete the topic, as DROP TABLE does if SQL has created it"
            ));
        }
        let configs = client.topic_configs(topic).await?;
        let mut needed = kafka::configs_for(table)?.iter();
        if let Some((key, value)) =
            needed.find(|(key, value)| configs.get(*key).is_none_or(|it| it != value))
        {
            return refuse(format!(
                "topic '{topic}' needs {key}={value}, or it would lose rows"
            ));
        }
    }
    Ok(())
}

/// Creates the topics for a job that starts, and records their ids in the tables that it is about
/// to publish.
///
/// A job that `has_results` continues only in the topics that hold them, since it would not write
/// its earlier rows again.
pub(crate) async fn open(
    home: &Cluster,
    cluster: &ClusterConfig,
    job: &Job,
    tables: &mut PublishedTables,
    has_results: bool,
) -> Result<()> {
    let (client, sinks) = (&home.client, job.plan.sinks.iter().map(|sink| &sink.table));
    for (sink, table) in sinks.enumerate().filter(|it| kafka::owns_topic(it.1)) {
        let Some(published) = tables.get_mut(&table.name) else {
            continue;
        };
        let name = table.options.required("topic")?;
        if has_results && let Some(earlier) = earlier_result(client, job, name).await? {
            let found = client.find_topic(name).await?;
            if !found.is_some_and(|it| is_its_topic(&earlier, &it)) {
                return Err(format!(
                    "table `{}`: topic '{name}' was deleted with the rows that the job has written; --reset computes them again",
                    table.name
                )
                .into());
            }
        }

        let is_new = !has_results || client.find_topic(name).await?.is_none();
        let limits = match is_new {
            true => retention::result_limits(&job.plan, sink, home, cluster).await?,
            false => None,
        };
        let limits = limits.map(|it| it.configs());
        let mut configs = Vec::from_iter(limits.iter().flatten().map(|it| (it.0, &*it.1)));
        match limits {
            Some(_) => configs.push(("cleanup.policy", "delete")),
            None => configs.extend(kafka::configs_for(table)?),
        }
        let wanted = NewTopic {
            name,
            partitions: None,
            replication_factor: flow_kafka::client::durable_replicas(client).await?,
            configs: &configs,
        };
        let created = match CreatedTopic::create(client, cluster, table, &wanted).await {
            // A hosted cluster may not allow these limits. The job's status then has a warning.
            Err(Error::Failed(_) | Error::Denied(_)) if limits.is_some() => {
                let configs = kafka::configs_for(table)?;
                CreatedTopic::create(client, cluster, table, &NewTopic { configs, ..wanted })
                    .await?
            }
            created => created?,
        };
        match created {
            Some(created) => {
                announce_topic(client, name, &job.name).await;
                record(client, &created).await;
            }
            None if limits.is_some() => retention::adopt(client, name, &configs).await?,
            None => {}
        }
        published.own_topic_id = Some(client.ensure_topic(&wanted).await?.id.to_string());
    }

    let own = tables.values().filter(|it| it.owns_topic());
    let own = Vec::from_iter(own.filter_map(|it| it.topic()));
    crate::replicas::match_changelog(client, &job.name, &own).await
}

/// Creates the topics of a job again that its reset has left, once the job has computed their new rows.
pub(crate) async fn renew(
    home: &Cluster,
    cluster: &ClusterConfig,
    job: &Job,
    tables: &mut PublishedTables,
) -> Result<()> {
    let (client, sinks) = (&home.client, job.plan.sinks.iter().map(|it| &it.table));
    let own = sinks.filter(|it| kafka::owns_topic(it)).collect();
    for result in EarlierResult::among(client, job, own).await? {
        let id = result.clear(client, cluster, true).await?;
        // If the rows are never committed, the next attempt must still take the topic for its own.
        if let Some(mut pending) = PendingReset::read(client, &job.name).await? {
            let earlier = pending.tables.values_mut();
            for table in earlier.filter(|it| it.topic() == Some(&result.topic)) {
                table.own_topic_id = Some(id.clone());
            }
            pending.store(client, &job.name).await?;
        }
    }
    open(home, cluster, job, tables, false).await
}

/// Returns the job that is about to renew the topic of a table, or has not filled it yet. Only this tells
/// the readers of brokers that store no states, so there the jobs of all pools count.
pub async fn renewing_job(client: &Arc<Client>, table: &str) -> Result<Option<Writer>> {
    for topic in client.all_topics().await? {
        let owner = Pool::of_topic(&topic.name)
            .and_then(|(pool, name)| Some(Writer::in_pool(&pool, name.strip_suffix("-reset")?)));
        let Some(writer) = owner else {
            continue;
        };
        if !writer.is_local() && client.stores_tables().await? {
            continue;
        }
        let renews = match PendingReset::read_topic(client, &topic.name).await {
            // It has just ended, or these credentials may not read it. A view's job has its name.
            Err(Error::Failed(_) | Error::Denied(_)) => writer.job == table,
            pending => pending?.is_some_and(|PendingReset { manifest, tables }| {
                manifest.lineage.is_some_and(|it| it.refills)
                    && (tables.iter()).any(|(name, it)| name == table || it.topic() == Some(table))
            }),
        };
        if renews {
            return Ok(Some(writer));
        }
    }
    Ok(None)
}

/// Puts a new topic in the place of the `old` one, and returns its id. Our brokers do that in one step, in
/// which they also store its `state`.
async fn replace(
    client: &Client,
    old: Option<String>,
    new: NewTopic<'_>,
    state: &State,
) -> Result<String> {
    let (mut configs, (_, state)) = (new.configs.to_vec(), entry(STATE, Some(state)));
    configs.push((FIRST_STATE, &state));
    configs.extend(old.as_deref().map(|id| (REPLACES, id)));
    let at_once = NewTopic {
        configs: &configs,
        ..new
    };
    let attempt = match client.stores_tables().await? {
        true => Some(create_exclusively(client, &at_once).await),
        false => None,
    };
    let is_created = match attempt {
        // The user of `--reset` needs no WRITE on the topic.
        None | Some(Err(Error::Denied(_))) => {
            compacted::delete_topic(client, new.name).await?;
            create_exclusively(client, &new).await?
        }
        Some(created) => created?,
    };
    if !is_created {
        // A consumer has created it meanwhile, with a policy by which it would lose rows.
        retention::adopt(client, new.name, new.configs).await?;
        let state = [(STATE.to_owned(), state.clone())].into();
        client
            .set_table_entries(&[(new.name.to_owned(), state)].into())
            .await?;
    }

    // The broker that is asked may lag behind the controller.
    let deadline = clock::now() + client.timeout();
    while clock::now() < deadline {
        let found = client.find_topic(new.name).await?;
        match found.map(|it| it.id.to_string()) {
            // Apache Kafka before 2.8 gives all topics the same id.
            Some(id) if old.as_ref() != Some(&id) || !client.stores_tables().await? => {
                return Ok(id);
            }
            Some(_) | None => tokio::time::sleep(POLL_PAUSE).await,
        }
    }
    let cause = format!("the brokers do not show the new topic '{}'", new.name);
    Err(Error::Interrupted(cause))
}

/// A job runs without the right to record its topic.
async fn record(client: &Arc<Client>, topic: &CreatedTopic) {
    if let Err(error) = topic.store(client).await {
        tracing::warn!(
            "DROP TABLE will keep topic '{}', because its creation cannot be recorded: {error}",
            topic.name
        );
    }
}

/// A topic with the rows of an earlier run. A job that starts over would repeat some of them, and
/// leave others outdated.
pub struct EarlierResult {
    /// The name of the topic.
    pub topic: String,
    job: String,
    partitions: Option<usize>,
    replicas: Option<usize>,
    configs: Vec<(String, String)>,
    has_subjects: bool,
}

impl EarlierResult {
    /// Returns the earlier results in the topics that the job is about to write again. Its
    /// changelog must still exist.
    pub async fn find(client: &Arc<Client>, job: &Job) -> Result<Vec<Self>> {
        Self::among(client, job, result_tables(job).collect()).await
    }

    /// Whether its topic exists.
    pub(crate) fn exists(&self) -> bool {
        self.partitions.is_some()
    }

    async fn among(client: &Arc<Client>, job: &Job, tables: Vec<&Table>) -> Result<Vec<Self>> {
        let mut results = Vec::new();
        for table in tables {
            let topic = table.options.required("topic")?;
            let Some(earlier) = earlier_result(client, job, topic).await? else {
                continue;
            };
            let found = client.find_topic(topic).await?;
            if found.as_ref().is_some_and(|it| !is_its_topic(&earlier, it)) {
                continue;
            }
            let partitions = found.as_ref().map(|it| &it.partitions);
            let mut configs = match found {
                Some(_) => own_configs(client, topic).await?,
                None => Vec::new(),
            };

            // The new query may need another cleanup policy than the old one.
            let needed = kafka::configs_for(table)?;
            configs.retain(|(key, _)| {
                key != "cleanup.policy" && !needed.iter().any(|(other, _)| other == key)
            });
            configs.extend(needed.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
            results.push(Self {
                topic: topic.to_owned(),
                job: job.name.clone(),
                partitions: partitions.map(|all| all.len()),
                replicas: partitions.and_then(|all| all.iter().map(|it| it.replicas.len()).min()),
                configs,
                has_subjects: earlier.has_default_subjects(),
            });
        }
        Ok(results)
    }

    /// Deletes the topic and creates it again, because the records of a compacted topic cannot be
    /// deleted. Its subjects go too, since the new columns need not be compatible with the old
    /// ones. The job must have been fenced. Returns the id of the new topic.
    ///
    /// If that `is_unfilled`, queries wait until the job has written all its rows.
    pub async fn clear(
        &self,
        client: &Arc<Client>,
        cluster: &ClusterConfig,
        is_unfilled: bool,
    ) -> Result<String> {
        let old = client.find_topic(&self.topic).await?;
        let created = match &old {
            Some(topic) => CreatedTopic::find(client, topic).await.unwrap_or_default(),
            None => None,
        };
        if self.has_subjects {
            let registry = kafka::registry::of_process(cluster, None)?;
            for part in ["key", "value"] {
                let subject = format!("{}-{part}", self.topic);
                tokio::task::block_in_place(|| registry.delete(&subject))?;
            }
        }
        let configs = self.configs.iter();
        let configs = Vec::from_iter(configs.map(|(key, value)| (key.as_str(), value.as_str())));
        let empty = NewTopic {
            name: &self.topic,
            partitions: self.partitions.and_then(|it| i32::try_from(it).ok()),
            replication_factor: self.replicas.and_then(|it| i16::try_from(it).ok()),
            configs: &configs,
        };
        let mut state = State::starting(&self.job);
        state.is_unfilled = is_unfilled;
        let id = replace(client, old.map(|it| it.id.to_string()), empty, &state).await?;
        if let Some(mut created) = created {
            created.id.clone_from(&id);
            if self.has_subjects {
                created.subjects = ["key", "value"]
                    .map(|part| format!("{}-{part}", self.topic))
                    .into();
            }
            record(client, &created).await;
        }
        Ok(id)
    }
}
