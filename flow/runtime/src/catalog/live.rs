//! The tables of a cluster as they are now, for the planner.

use std::sync::{Arc, Mutex};

use flow_connector_api::table::wait;
use flow_kafka::table::registry;
use flow_model::Options;
use flow_sql::{Access, Catalog, TYPED_SCHEMA};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use thalweg_client::Client;
use tokio::sync::OnceCell;

use super::iceberg::{Delegate, iceberg_declaration};
use super::records::Records;
use super::sample::Sample;
use super::topic::{DELAY_SECONDS, TopicDefinition};
use super::{JobTableEntry, Rights, TOPICS_SCHEMA, is_internal, list};

/// The number of records that are sampled at each end of a topic. A job cannot widen a type later,
/// so it looks at more than a query does.
const SAMPLE_RECORDS: usize = 50_000;

/// Connects at its first use.
pub struct LiveCatalog {
    /// The connection settings of the cluster.
    pub cluster: ClusterConfig,
    rights: Option<Arc<Rights>>,
    client: OnceCell<Arc<Client>>,
    delegate: Option<Delegate>,
}

impl LiveCatalog {
    /// What it says about each table if the cluster does not respond.
    pub const UNREACHABLE: &str = "it is not declared, and the cluster's topics cannot be listed";

    /// Creates a catalog, which with `rights` has only the tables that they allow.
    pub fn new(cluster: ClusterConfig, rights: Option<Arc<Rights>>) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            rights,
            client: OnceCell::new(),
            delegate: None,
        })
    }

    /// Creates a catalog that leaves an Iceberg table to `delegate` if its secrets are missing.
    #[doc(hidden)]
    pub fn delegating(cluster: ClusterConfig, delegate: Delegate) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            rights: None,
            client: OnceCell::new(),
            delegate: Some(delegate),
        })
    }

    pub(super) fn iceberg_table_for(
        &self,
        options: &Options,
        job: Option<&str>,
    ) -> Result<Option<String>, String> {
        // That would use the worker's files, network and credentials.
        if self.rights.is_some() {
            return Err(
                "the console does not look up Iceberg tables; declare the table".to_owned(),
            );
        }
        match (iceberg_declaration(options, job), &self.delegate, job) {
            (Err(cause), Some(delegate), Some(job)) if flow_state::secrets::is_missing(&cause) => {
                delegate(options, job, cause)
            }
            (result, ..) => result,
        }
    }

    /// Returns the cluster's client, and connects on first use.
    pub async fn client(&self) -> Result<&Arc<Client>> {
        let connect = async || Ok(self.cluster.connect().await?.client);
        self.client.get_or_try_init(connect).await
    }

    fn find(&self, schema: Option<&str>, name: &str, access: Access) -> Result<Option<String>> {
        let unreachable = |cause| format!("{}: {cause}", Self::UNREACHABLE);
        let client = wait(self.client()).map_err(unreachable)?;
        let (topics, mut tables) = wait(list(client)).map_err(unreachable)?;
        let rights = self.rights.as_deref();
        let is_job = |schema| tables.iter().any(|it| it.job == schema && it.name == name);
        let schema = schema.filter(|it| *it != flow_sql::DEFAULT_SCHEMA || is_job(*it));
        tables.retain(|table| {
            table.name == name
                && schema.is_none_or(|job| job == table.job)
                && rights.is_none_or(|it| it.allow(table))
        });
        let is_topic = schema
            .is_none_or(|it| it == TOPICS_SCHEMA || (it == TYPED_SCHEMA && access == Access::Read))
            && topics.iter().any(|it| it == name)
            && rights.is_none_or(|it| it.topics.contains(name));

        match (&tables[..], access) {
            ([table], _) if access == Access::Read || table.is_standalone => {
                self.job_table(table, access).map(Some)
            }
            ([first, second, ..], Access::Read) => Err(format!(
                "several jobs write it; name one, as in `{}`.`{name}` or `{}`.`{name}`",
                first.job, second.job
            )
            .into()),
            // Other records would change the results of a job that keeps its own rows there.
            (tables, Access::Write)
                if let Some(owned) = tables.iter().find(|it| it.published.has_changes()) =>
            {
                Err(format!("it holds the results of job '{}'", owned.job).into())
            }
            _ if is_topic => self.topic(client, (schema, name), access),
            _ => Ok(None),
        }
    }

    fn job_table(&self, entry: &JobTableEntry, access: Access) -> Result<String> {
        let topic = entry.published.topic().unwrap_or_default();
        if is_internal(topic) && !flow_dataflow::is_state_topic(topic) {
            return Err(format!("topic '{topic}' is internal").into());
        }
        let table = entry.published.to_table(&entry.name)?;
        let mut table = registry::with_url_of_process(&table, &self.cluster.properties);
        if access == Access::Write && entry.published.has_changes() {
            table.options.set(flow_sql::MARKS_CHANGES, "true");
        }
        if entry.watermark.is_some() {
            table
                .options
                .set("scan.watermark.idle-timeout", format!("{DELAY_SECONDS} s"));
        }
        Ok(flow_sql::declaration_with(&table, entry.watermark.clone()))
    }

    fn topic(
        &self,
        client: &Arc<Client>,
        (schema, name): (Option<&str>, &str),
        access: Access,
    ) -> Result<Option<String>> {
        let (records, sample) = (Records::new(Arc::clone(client), 0), Mutex::default());
        wait(Sample::update(&sample, &records, name, SAMPLE_RECORDS))?;
        let schemas = self.rights.as_deref().map(Rights::schemas);
        let infer = || TopicDefinition::infer(name, &sample, &self.cluster, schemas.as_ref());
        let definition = tokio::task::block_in_place(infer)?;
        if let Some(why) = definition.ambiguity.as_ref().filter(|_| schema.is_none()) {
            return Err(why.clone().into());
        }
        match definition.unwritable.filter(|_| access == Access::Write) {
            Some(why) => Err(format!("declare a table to insert into this topic: {why}").into()),
            None if schema == Some(TYPED_SCHEMA) => Ok(definition.typed_declaration()),
            None => Ok(Some(definition.declaration())),
        }
    }
}

impl Catalog for LiveCatalog {
    fn table(
        &self,
        schema: Option<&str>,
        name: &str,
        access: Access,
    ) -> Result<Option<String>, String> {
        let found = self.find(schema, name, access);
        found.map_err(|cause| format!("table `{name}`: {cause}"))
    }

    fn iceberg_table(&self, options: &Options) -> Result<Option<String>, String> {
        self.iceberg_table_for(options, None)
    }

    fn registry(&self) -> Result<Option<String>, String> {
        let registry = registry::of_process(&self.cluster, None)?;
        let exists = tokio::task::block_in_place(|| registry.exists());
        let url = registry::url_of_process(&self.cluster.properties);
        Ok(exists.map_err(|error| error.to_string())?.then_some(url))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_of_the_console_cannot_look_up_an_iceberg_table() {
        let rights = Rights {
            topics: [].into(),
            has_acls: false,
        };
        let catalog = LiveCatalog::new(ClusterConfig::default(), Some(rights.into()));
        let refusal = catalog.iceberg_table(&Options::default()).unwrap_err();
        assert!(refusal.starts_with("the console does not"));
    }
}
