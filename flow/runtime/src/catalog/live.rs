//! The tables of a cluster as they are now, for the planner.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use flow_connector_api::table::wait;
use flow_kafka::table::registry;
use flow_model::{Options, SOURCE_TYPE};
use flow_plan::Table;
use flow_sql::{Access, Catalog, LookupError, Obstacle, TYPED_SCHEMA};
use flow_state::cluster::ClusterConfig;
use flow_state::secrets::Store;
use flow_state::{Error, Result};
use thalweg_client::Client;
use tokio::sync::OnceCell;

use super::iceberg::{Delegate, iceberg_declaration, secret_names};
use super::records::Records;
use super::sample::{BadRecord, Sample};
use super::topic::{DELAY_SECONDS, TIMESTAMP, TopicDefinition};
use super::{JobTableEntry, Rights, TOPICS_SCHEMA, is_internal, lock, readable};

/// The number of records that are sampled at each end of a topic. A wider type costs a job a
/// replay, so it looks at more than a query does.
const SAMPLE_RECORDS: usize = 50_000;
/// The same number for a job that only looks for changes of its inputs.
const RESAMPLED_RECORDS: usize = 1000;

/// For whom a topic is sampled.
#[derive(Clone, Copy)]
pub(crate) enum Sampling<'a> {
    /// A new job.
    First,
    /// A job that already reads it, and may have stopped at a record.
    Again(Option<&'a BadRecord>),
}

/// What the name of a topic means without a schema.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// Its current rows, if it has changes or is compacted.
    Rows,
    /// Its records, with a watermark, as for a job of release 0.6.0 or earlier.
    Earlier,
}

/// A table as it is now.
pub(crate) struct Current {
    pub(crate) table: Table,
    pub(crate) source_types: BTreeMap<String, String>,
    /// The `WATERMARK FOR` clause.
    pub(crate) watermark: Option<String>,
    /// Whether its writer has named its types. Otherwise they are inferred from records or schemas.
    pub(crate) is_declared: bool,
    /// The names of the fields that are text only because they have had no value.
    pub(crate) untyped: Box<[String]>,
}

impl Current {
    /// Returns the value of the option [`flow_sql::UNTYPED_FIELDS`], if it needs that.
    pub(super) fn untyped_fields(&self) -> Option<String> {
        let names = serde_json::to_string(&self.untyped).ok();
        names.filter(|_| !self.untyped.is_empty())
    }

    pub(crate) fn declaration(&self) -> String {
        let mut table = self.table.clone();
        for column in &self.table.columns {
            if let Some(text) = self.source_types.get(&column.name) {
                table
                    .options
                    .set(format!("{SOURCE_TYPE}{}", column.name), text);
            }
        }
        flow_sql::declaration(&table, self.watermark.clone())
    }
}

/// What a name stands for.
pub(crate) enum Found {
    Table(Current),
    /// A plain view, with its declaration.
    View(String),
}

/// A client, with the topics and the tables that it can read.
type Listing<'a> = (&'a Arc<Client>, (Vec<String>, Vec<JobTableEntry>));

/// Connects at its first use.
pub struct LiveCatalog {
    /// The connection settings of the cluster.
    pub cluster: ClusterConfig,
    rights: Option<Arc<Rights>>,
    client: OnceCell<Arc<Client>>,
    delegate: Option<Delegate>,
}

impl LiveCatalog {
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
    ) -> Result<Option<String>, LookupError> {
        // That would use the worker's files, network and credentials.
        if self.rights.is_some() {
            return Err(
                "the console does not look up Iceberg tables; declare the table"
                    .to_owned()
                    .into(),
            );
        }
        let lacks = |job| Store::of_process().is_ok_and(|it| it.lacks(secret_names(options), job));
        match (iceberg_declaration(options, job), &self.delegate, job) {
            (Err(cause), Some(delegate), Some(job)) if lacks(job) => {
                Ok(delegate(options, job, cause.1)?)
            }
            (result, ..) => result,
        }
    }

    /// Returns the cluster's client, and connects on first use.
    pub async fn client(&self) -> Result<&Arc<Client>> {
        let connect = async || Ok(self.cluster.connect().await?.client);
        self.client.get_or_try_init(connect).await
    }

    /// Lists what the cluster has now.
    pub(crate) fn list(&self) -> Result<Listing<'_>> {
        let client = wait(self.client())?;
        Ok((client, wait(readable(client))?))
    }

    /// Looks up a table.
    pub(crate) fn find(
        &self,
        (client, (topics, mut tables)): Listing<'_>,
        schema: Option<&str>,
        name: &str,
        access: Access,
        sampling: Sampling<'_>,
        meaning: Meaning,
    ) -> Result<Option<Found>> {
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
            ([table], Access::Write) if table.view.is_some() => {
                Err("it is a view; write to its table".to_owned().into())
            }
            ([table], Access::Read) if let Some(view) = table.view.clone() => {
                let view = view?;
                Ok(Some(Found::View(flow_sql::view_declaration(
                    &view.table.to_table(name)?,
                    &view.query,
                    &view.picked,
                    &view.known,
                ))))
            }
            ([table], _) if access == Access::Read || table.is_standalone => {
                Ok(Some(Found::Table(self.job_table(table, access)?)))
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
            _ if is_topic => Ok(self
                .topic(client, (schema, name), access, sampling, meaning)?
                .map(Found::Table)),
            _ => Ok(None),
        }
    }

    /// Returns the declaration of a table or a view for a new job, and first passes a table to `inspect`.
    pub(super) fn declaration(
        &self,
        schema: Option<&str>,
        name: &str,
        access: Access,
        meaning: Meaning,
        inspect: impl FnOnce(&mut Current),
    ) -> Result<Option<String>, LookupError> {
        let listing = self.list().map_err(|cause| {
            let message = format!("table `{name}`: it is not declared, and the cluster's topics cannot be listed: {cause}");
            LookupError(Some(Obstacle::Unreachable), message)
        })?;
        let found = self.find(listing, schema, name, access, Sampling::First, meaning);
        let found = found.map_err(|cause| {
            let obstacle = matches!(cause, Error::Denied(_)).then_some(Obstacle::Denied);
            LookupError(obstacle, format!("table `{name}`: {cause}"))
        })?;
        Ok(found.map(|found| match found {
            Found::Table(mut table) => {
                inspect(&mut table);
                table.declaration()
            }
            Found::View(text) => text,
        }))
    }

    fn job_table(&self, entry: &JobTableEntry, access: Access) -> Result<Current> {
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
        Ok(Current {
            table,
            source_types: entry.published.source_types.clone(),
            watermark: entry.watermark.clone(),
            is_declared: true,
            untyped: Box::default(),
        })
    }

    fn topic(
        &self,
        client: &Arc<Client>,
        (schema, name): (Option<&str>, &str),
        access: Access,
        sampling: Sampling<'_>,
        meaning: Meaning,
    ) -> Result<Option<Current>> {
        let (records, sample) = (Records::new(Arc::clone(client), 0), Mutex::default());
        let count = match sampling {
            Sampling::First => SAMPLE_RECORDS,
            Sampling::Again(_) => RESAMPLED_RECORDS,
        };
        wait(Sample::update(&sample, &records, name, count, None))?;
        if let Sampling::Again(Some(record)) = sampling {
            wait(Sample::add_from(&sample, &records, record, count))?;
        }
        let schemas = self.rights.as_deref().map(Rights::schemas);
        let infer = || TopicDefinition::infer(name, &sample, &self.cluster, schemas.as_ref());
        let definition = tokio::task::block_in_place(infer)?;
        let may_lack_updates = schema == Some(TYPED_SCHEMA)
            && super::lock(&sample).is_filtered
            && (definition.typed.iter())
                .any(|it| it.options.get(flow_sql::ROW_PER_RECORD).is_none());
        if let Some(why) = definition
            .ambiguity
            .filter(|_| schema.is_none() || may_lack_updates)
        {
            return Err(why.into());
        } else if let Some(why) = definition.unwritable.filter(|_| access == Access::Write) {
            return Err(format!("declare a table to insert into this topic: {why}").into());
        }
        let means_rows = schema.is_none() && access == Access::Read && meaning == Meaning::Rows;
        let is_typed = schema == Some(TYPED_SCHEMA) || (means_rows && definition.typed.is_some());
        let (table, source_types, untyped) = match definition.typed {
            Some(typed) if is_typed => (typed, definition.source_types, definition.untyped_in_rows),
            None if is_typed => return Ok(None),
            _ => (definition.table, BTreeMap::new(), definition.untyped),
        };
        let has_watermark =
            meaning == Meaning::Earlier && table.options.get(flow_sql::ROW_PER_RECORD).is_some();
        Ok(Some(Current {
            table: definition.latest.filter(|_| means_rows).unwrap_or(table),
            source_types,
            watermark: has_watermark.then(|| flow_sql::watermark_clause(TIMESTAMP, DELAY_SECONDS)),
            is_declared: is_typed && lock(&sample).newest.is_captured(),
            untyped: untyped.into_iter().map(|it| it.name).collect(),
        }))
    }
}

impl Catalog for LiveCatalog {
    fn dialect(&self) -> Option<&'static dyn flow_model::dialect::Dialect> {
        super::dialect()
    }

    fn table(
        &self,
        schema: Option<&str>,
        name: &str,
        access: Access,
    ) -> Result<Option<String>, LookupError> {
        self.declaration(schema, name, access, Meaning::Rows, |table| {
            if let Some(fields) = table.untyped_fields() {
                table.table.options.set(flow_sql::UNTYPED_FIELDS, fields);
            }
        })
    }

    fn iceberg_table(&self, options: &Options) -> Result<Option<String>, LookupError> {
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
        assert!(refusal.1.starts_with("the console does not"));
    }
}
