//! `CREATE [OR REPLACE] VIEW`.

use flow_query::{Error, PlannedView};
use flow_runtime::catalog::created::CreatedTopic;
use flow_runtime::catalog::views::{self, StoredView};
use flow_sql::NewView;
use flow_state::Result;
use flow_state::names::tables_topic;
use thalweg_client::NewTopic;
use thalweg_model::acl::Operation;

use super::confine::is_reserved;
use super::usage::Deployed;
use super::{Change, Failure, Needs};

const TAG: &str = "CREATE VIEW";
const ACTION: &str = "CreateTable";

impl Change {
    pub(super) async fn create_view(
        &self,
        new: &NewView,
        planned: PlannedView,
    ) -> Result<&'static str, Failure> {
        let (name, catalog) = (&new.name, &self.shared.catalog);
        let client = catalog.client().await?;
        if is_reserved(name) {
            return Err(Error::invalid(format!(
                "the name '{name}' is reserved for internal topics"
            ))
            .into());
        }
        self.require(Needs::of(ACTION, name).topic(&[Operation::Create, Operation::Write], name))
            .await?;
        // Without this right of the process, the topic would be left over.
        Needs::of(ACTION, name)
            .topic(&[Operation::Read, Operation::Write], tables_topic())
            .check_topics(client)
            .await?;
        let view = StoredView {
            table: views::table(name, &planned.view.fields),
            query: planned.view.query,
            picked: planned.view.picked,
            inputs: planned.inputs,
            known: planned.view.known,
        };
        let topic = NewTopic {
            name,
            partitions: Some(1),
            replication_factor: flow_kafka::client::durable_replicas(client)
                .await
                .map_err(flow_state::Error::from)?,
            // Nobody would read the records of a producer.
            configs: &[("max.message.bytes", "0")],
        };
        let Some(mut created) = self
            .create_topic(&view.table.to_table(name).map_err(Error::invalid)?, &topic)
            .await?
        else {
            if let Some(record) = self.with_view(new, view).await? {
                record.store(client).await?;
            }
            return Ok(TAG);
        };
        created.view = Some(view);
        self.keep_if(created.store(client).await, &created).await?;
        Ok(TAG)
    }

    /// Returns the record of an existing view with the new query, unless it stays as it is.
    async fn with_view(&self, new: &NewView, view: StoredView) -> Result<Option<CreatedTopic>> {
        let (name, registry) = (&new.name, self.registry().await?);
        let record = match registry.client.find_topic(name).await? {
            Some(topic) => CreatedTopic::find(&registry.client, &topic).await?,
            None => None,
        };
        let Some((old, mut record)) = record.and_then(|it| Some((it.view.clone()?, it))) else {
            return self.skip_if(new.if_missing, format!("a table or topic `{name}` exists; choose another name, or use CREATE TEMPORARY VIEW")).map(|()| None);
        };
        let [before, after] = [old.table.to_table(name)?, view.table.to_table(name)?]
            .map(|it| Vec::from_iter(it.columns.into_iter().map(|it| it.name)));
        let keeps_columns = before.iter().all(|it| after.contains(it));
        // A script that declares its view each time keeps running.
        if old == view || (old.query == view.query && keeps_columns && !new.replaces) {
            return Ok(None);
        } else if !new.replaces {
            return self.skip_if(new.if_missing, format!("view `{name}` exists; use CREATE OR REPLACE VIEW, or CREATE TEMPORARY VIEW for this session")).map(|()| None);
        }

        self.require(Needs::of(ACTION, name).topic(&[Operation::Delete], name))
            .await?;
        let deployed = Deployed::with_views(&registry).await?;
        let readers = deployed.views_of(name, &self.shared.catalog.cluster);
        if let Some((_, input)) = view
            .inputs
            .iter()
            .find(|(_, input)| input == name || readers.iter().any(|it| it.1 == *input))
        {
            return Err(format!(
                "the view would read `{input}`, and so itself; choose another name"
            )
            .into());
        } else if let Some(job) = deployed.reader_of_view(name) {
            return Err(format!("job '{job}' reads view `{name}`, and would keep its old query; create the view under another name, and replace that job's query").into());
        } else if let Some((_, reader)) = readers.last().filter(|_| !keeps_columns) {
            return Err(format!(
                "view `{reader}` reads `{name}`, which must therefore keep its columns"
            )
            .into());
        }
        record.view = Some(view);
        Ok(Some(record))
    }
}
