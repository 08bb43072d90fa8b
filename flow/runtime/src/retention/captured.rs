//! The topics of `postgres-source` and `mysql-source`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use flow_connect::Connector;
use flow_connector_api::source_host::Needed;
use flow_format::change_event::SourceTable;
use flow_kafka::client::is_authorized;
use flow_kafka::reconcile::{CleanupPolicy, Removals};
use flow_state::{Error, Result, clock};
use futures::TryStreamExt;
use thalweg_client::{Client, ClientError, OffsetAt};
use thalweg_model::acl::Operation;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::limits::Limits;
use super::losses::Losses;
use super::settings::{adopt, if_allowed, is_refused};
use super::warnings::Warnings;
use crate::catalog::records::Records;
use crate::catalog::stored;

type Configs = BTreeMap<String, String>;

const POLICY: &str = "cleanup.policy";
/// Consumers have seven days to read every change, as under the default retention.
const LAG: (&str, &str) = ("min.compaction.lag.ms", "604800000");
/// The topic has no limits, so that a change of its policy alone makes it keep all records.
const COMPACTED: [(&str, &str); 4] = [
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    LAG,
    (POLICY, "compact"),
];
const WHOLE: [(&str, &str); 3] = [COMPACTED[0], COMPACTED[1], (POLICY, "delete")];
/// The time in which a changed policy is expected to reach the leader of each partition.
const PROPAGATION: Duration = Duration::from_secs(1);

fn has_all(configs: &Configs, wanted: &[(&str, &str)]) -> bool {
    wanted
        .iter()
        .all(|(key, value)| configs.get(*key).is_some_and(|it| it == value))
}

/// Returns the command that makes a topic keep all records.
fn keeping_all(topic: &str) -> String {
    let settings = WHOLE.map(|(key, value)| format!("--set {key}={value}"));
    format!("`thalweg topic alter {topic} {}`", settings.join(" "))
}

/// Returns the warnings about the topics of a source that is not running.
pub(crate) async fn check_captured(file: &Connector, client: &Client) -> Result<Vec<String>> {
    let (mut warnings, own) = (Vec::new(), file.meta.topic());
    if let flow_connect::Direction::Source(source) = &file.direction
        && source.captures_tables()
        && !file.meta.limits_retention()
    {
        let is_written = |name: &str| match source.has_topic_per_table() {
            true => name
                .strip_prefix(own)
                .is_some_and(|it| it.starts_with('.') && it.matches('.').count() == 2),
            false => name == own,
        };
        for topic in client
            .all_topics()
            .await?
            .iter()
            .filter(|it| is_written(&it.name))
        {
            let configs = if_allowed(client.topic_configs(&topic.name).await)?;
            warnings
                .extend(configs.and_then(|it| Limits::of(&it).warning(&topic.name, Limits::NONE)));
        }
    }
    Ok(warnings)
}

/// What a source knows of one of its topics.
#[derive(Clone)]
struct Topic {
    needed: Needed,
    may_describe: bool,
    /// Whether a record has shown that the source was the first to write the topic.
    is_own: bool,
}

/// Creates and watches the topics of one source.
pub(crate) struct CapturedTopics<'a> {
    file: &'a Connector,
    client: Arc<Client>,
    topics: RefCell<BTreeMap<String, Topic>>,
    changed: Notify,
}

impl<'a> CapturedTopics<'a> {
    pub(crate) fn new(file: &'a Connector, client: &Arc<Client>) -> Self {
        Self {
            file,
            client: Arc::clone(client),
            topics: RefCell::default(),
            changed: Notify::new(),
        }
    }

    async fn configs(&self, topic: &str) -> Result<Option<Configs>, ClientError> {
        if_allowed(self.client.topic_configs(topic).await)
    }

    async fn create(&self, topic: &str, needed: &Needed) -> Result<(), ClientError> {
        let (meta, client) = (&self.file.meta, &self.client);
        // A source that could not end the compaction would lose rows once it gets a second table.
        let may_alter = is_authorized(client, Operation::AlterConfigs, topic).await;
        let may_compact = if_allowed(may_alter)? == Some(true) && !meta.limits_retention();
        let configs: &[_] = match needed {
            Needed::LastOfKey(_) if may_compact => &COMPACTED,
            Needed::LastOfKey(_) | Needed::Unknown | Needed::All | Needed::Keyless => &WHOLE,
        };
        match meta.create_topic(client, topic, configs).await {
            // The job's status warns if the cluster's defaults let rows expire.
            Err(error) if is_refused(&error) => {
                meta.create_topic(client, topic, &[]).await.map(drop)
            }
            Ok(_) if !meta.limits_retention() => adopt(client, topic, configs).await,
            result => result.map(drop),
        }
    }

    /// Creates a topic, or ends its compaction if that no longer keeps what is `needed`. Settings
    /// that a user has chosen stay.
    pub(crate) async fn keep(
        &self,
        topic: &str,
        mut needed: Needed,
    ) -> flow_connector_api::Result<()> {
        if !self.topics.borrow().contains_key(topic) {
            self.create(topic, &needed).await?;
        }
        let configs = self.configs(topic).await?;
        if let Needed::LastOfKey(table) = &needed
            && topic == self.file.meta.topic()
            && configs.as_ref().is_some_and(|it| has_all(it, &COMPACTED))
            && self
                .is_first_writer(topic, table)
                .await
                .map_err(|it| flow_connector_api::Error::Unavailable(it.to_string()))?
                == Some(false)
        {
            needed = Needed::All;
        }
        if let Some(configs) = configs.as_ref().filter(|_| needed >= Needed::All)
            && CleanupPolicy::of(configs).is_compacted == Some(true)
        {
            let change = self.client.set_topic_config(topic, POLICY, "delete");
            if has_all(configs, &COMPACTED) && if_allowed(change.await)?.is_some() {
                tracing::info!(
                    "topic '{topic}' now keeps all records, because the last one of each key no longer gives its rows"
                );
                sleep(PROPAGATION).await;
            } else if needed == Needed::Keyless {
                return Err(format!(
                    "topic '{topic}' is compacted, so it takes no record without a key; {} lets the source continue",
                    keeping_all(topic)
                ).into());
            }
        }
        let is_own = topic != self.file.meta.topic();
        let known = Topic {
            needed,
            may_describe: configs.is_some(),
            is_own,
        };
        self.topics.borrow_mut().insert(topic.to_owned(), known);
        self.changed.notify_one();
        Ok(())
    }

    /// Whether the compaction that a source has set up may have removed records.
    pub(crate) async fn has_compacted(&self, topic: &str) -> Result<bool, ClientError> {
        let configs = self.configs(topic).await?;
        if configs.as_ref().is_some_and(|it| !has_all(it, &[LAG])) {
            return Ok(false);
        }
        let is_rewritten = Removals::is_rewritten(&self.client, topic).await?;
        Ok(is_rewritten.unwrap_or(configs.is_some()))
    }

    /// Renews the warnings about the topics.
    pub(crate) async fn watch(&self, job: &str, warnings: &Warnings) -> Infallible {
        let losses = Losses::default();
        self.changed.notified().await;
        loop {
            let started = clock::now();
            let pause = warnings.update(job, self.check(&losses).await, started);
            let _ = timeout(pause, self.changed.notified()).await;
        }
    }

    async fn check(&self, losses: &Losses) -> Result<Vec<String>> {
        let (topics, mut warnings) = (self.topics.borrow().clone(), Vec::new());
        for (name, topic) in topics.iter().filter(|_| !self.file.meta.limits_retention()) {
            warnings.extend(losses.notice(&self.client, name).await?);
            if !topic.may_describe {
                warnings.push(format!("the job needs DESCRIBE_CONFIGS on topic '{name}' and a restart, to check whether its rows will expire; `thalweg topic alter {name} --set retention.ms=-1 --set retention.bytes=-1` keeps them"));
                continue;
            }
            let configs = self.client.topic_configs(name).await?;
            warnings.extend(Limits::of(&configs).warning(name, Limits::NONE));
            match &topic.needed {
                _ if !has_all(&configs, &COMPACTED) => {}
                Needed::LastOfKey(table) if !topic.is_own => self.check_owner(name, table).await?,
                Needed::LastOfKey(_) | Needed::Unknown => {}
                Needed::All | Needed::Keyless => warnings.push(format!(
                    "compaction of topic '{name}' will lose rows, because the last record of each key no longer gives them; {} keeps them",
                    keeping_all(name)
                )),
            }
        }
        Ok(warnings)
    }

    /// Whether a topic starts with this table, unless it is empty or the job may not read it.
    async fn is_first_writer(&self, topic: &str, table: &str) -> Result<Option<bool>> {
        if stored::captured(&self.client, topic)
            .await?
            .is_some_and(|it| it.0.name != table)
        {
            return Ok(Some(false));
        } else if !is_authorized(&self.client, Operation::Read, topic).await? {
            return Ok(None);
        }
        let records = Records::new(Arc::clone(&self.client), 0);
        let mut chunks = records.read(records.extent(topic, OffsetAt::Earliest).await?);
        let mut is_own = None;
        while is_own.is_none()
            && let Some(chunk) = chunks.try_next().await?
        {
            chunk.for_each(|record| {
                if let Some(value) = record.value.filter(|_| is_own.is_none()) {
                    is_own = Some(SourceTable::of(value).is_some_and(|it| it.qualified == table));
                }
                Ok::<_, Error>(())
            })?;
        }
        Ok(is_own)
    }

    /// Ends the compaction of a topic that two connectors have begun at the same time.
    async fn check_owner(&self, topic: &str, table: &str) -> Result<()> {
        let is_own = self.is_first_writer(topic, table).await?;
        if is_own == Some(false) {
            self.keep(topic, Needed::All).await?;
        } else if let Some(known) = self.topics.borrow_mut().get_mut(topic) {
            known.is_own = is_own.is_some();
        }
        Ok(())
    }
}
