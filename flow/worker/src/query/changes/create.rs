//! `CREATE TABLE` for a new topic.

use flow_kafka::table::{TableFormat, registry};
use flow_plan::Table;
use flow_runtime::catalog;
use flow_runtime::catalog::created::CreatedTopic;
use flow_sql::NewTable;
use flow_state::{Error, Result};
use thalweg_client::NewTopic;
use thalweg_model::acl::Operation;

use super::confine::is_reserved;
use super::usage::Deployed;
use super::{Change, Needs};

const TAG: &str = "CREATE TABLE";

impl Change {
    pub(super) async fn create(&self, new: NewTable) -> Result<&'static str> {
        let (client, cluster) = (
            self.shared.catalog.client().await?,
            &self.shared.catalog.cluster,
        );
        let (table, name) = (&new.table, &new.table.name);
        if is_reserved(name) {
            return Err(format!("the name '{name}' is reserved for internal topics").into());
        }
        let needs =
            Needs::of("CreateTable", name).topic(&[Operation::Create, Operation::Write], name);
        self.authorize(needs).await?;

        let format = TableFormat::parse(&registry::with_own_registry(table, cluster, None))?;
        let topic = NewTopic {
            name,
            partitions: new.partitions,
            replication_factor: flow_kafka::client::durable_replicas(client).await?,
            // The rows of a table do not expire.
            configs: match table.primary_key.is_empty() {
                true => &[
                    ("cleanup.policy", "delete"),
                    ("retention.ms", "-1"),
                    ("retention.bytes", "-1"),
                ],
                false => &[("cleanup.policy", "compact")],
            },
        };
        let Some(mut created) = self.create_topic(table, &topic).await? else {
            let exists = format!("a table or topic `{name}` exists");
            if !new.if_missing {
                return Err(
                    format!("{exists}; choose another name, or use ALTER TABLE … ADD COLUMN. DROP TABLE would delete its rows").into(),
                );
            }
            self.notice(exists);
            return Ok(TAG);
        };

        created.define(table, new.watermark);
        created.add_source_types(new.source_types);
        let stored = created.store(client).await;
        let defined = stored.and_then(|()| tokio::task::block_in_place(|| format.register()));
        self.keep_if(defined, &created).await.map(|()| TAG)
    }

    /// Creates the topic of a table or view, unless something has its name.
    pub(super) async fn create_topic(
        &self,
        table: &Table,
        topic: &NewTopic<'_>,
    ) -> Result<Option<CreatedTopic>> {
        let client = self.shared.catalog.client().await?;
        let (_, tables) = catalog::list(client).await?;
        // A materialized view has neither a topic nor a table until a worker starts it.
        let is_deployed = match Deployed::read(&self.registry().await?).await {
            Err(Error::Denied(_)) => false,
            deployed => deployed?.owner(topic.name).is_some(),
        };
        match is_deployed || tables.iter().any(|it| it.name == topic.name) {
            true => Ok(None),
            false => CreatedTopic::create(client, &self.shared.catalog.cluster, table, topic).await,
        }
    }

    /// Deletes a new topic again unless it was `defined`.
    pub(super) async fn keep_if(&self, defined: Result<()>, created: &CreatedTopic) -> Result<()> {
        let catalog = &self.shared.catalog;
        if defined.is_err()
            && let Err(error) = created
                .delete(catalog.client().await?, &catalog.cluster)
                .await
        {
            self.notice(format!(
                "topic '{}' may be left over: {error}",
                created.name
            ));
        }
        defined
    }
}
