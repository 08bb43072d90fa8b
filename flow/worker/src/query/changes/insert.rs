//! `INSERT … VALUES`, which runs in this process as a job without stored state. For a table of
//! `CREATE TABLE`, that job only computes the rows.

use std::sync::Arc;

use flow_kafka::table as kafka;
use flow_model::Value;
use flow_plan::{Column, Table};
use flow_query::{Error, Insertion};
use flow_runtime::catalog;
use flow_runtime::runner::RunningJob;
use flow_sql::NewRows;
use flow_state::Result;
use thalweg_client::{Producer, Topic};
use thalweg_model::acl::Operation;

use super::modify::stored_table;
use super::proposed::dropped;
use super::{Change, Failure, Needs, Origin, confine};

impl Change {
    pub(super) async fn insert(&self, rows: NewRows) -> Result<String, Failure> {
        let (mut plan, cluster) = (*rows.plan, &self.shared.catalog.cluster);
        for sink in &mut plan.sinks {
            // Like a query, it has no changelog, and is not restarted after an outage.
            sink.is_query = true;
            if kafka::is_kafka(&sink.table) {
                sink.table
                    .options
                    .set("sink.delivery-guarantee", "at-least-once");
            }
        }
        let mut job = self
            .shared
            .script("INSERT", String::new())
            .job(plan, Some("insert"))
            .map_err(flow_state::Error::from)?;
        job.memory = None;

        if self.shared.origin != Origin::Shell {
            if rows.is_declared {
                return Err(Error::invalid("here, INSERT takes only a table of the cluster, without a declaration or a hint").into());
            }
            let topics = confine::check(&job, cluster).await?.writes;
            let needs = Needs::of("Insert", &job.plan.sinks[0].table.name);
            self.authorize(
                topics
                    .iter()
                    .fold(needs, |needs, it| needs.topic(&[Operation::Write], it)),
            )
            .await?;
        }

        let mut own_table = None;
        if !rows.is_declared {
            let (table, client) = (
                &job.plan.sinks[0].table,
                self.shared.catalog.client().await?,
            );
            let topic = table.options.required("topic").map_err(Error::invalid)?;
            // `INSERT INTO topics.t` writes records, also if `t` is a table.
            let is_table = table.options.get(flow_sql::ROW_PER_RECORD).is_none();
            // For `append`. In this order, its write succeeds only if the definition is the topic's own.
            let found = match is_table && table.primary_key.is_empty() {
                true => client
                    .find_topic(topic)
                    .await
                    .map_err(flow_state::Error::from)?,
                false => None,
            };
            let (_, tables) = catalog::readable(client).await?;
            let mut results = tables
                .iter()
                .filter(|it| !it.is_standalone && it.published.owns_topic());
            if let Some(result) = results.find(|it| it.published.topic() == Some(topic)) {
                let cause = format!("topic '{topic}' holds the results of job '{}'", result.job);
                return Err(Error::invalid(cause).into());
            }
            let own = tables
                .iter()
                .find(|it| it.is_standalone && it.name == topic);
            if is_table
                && !tables
                    .iter()
                    .any(|it| it.is_standalone && it.name == table.name)
            {
                return Err(dropped(&table.name).into());
            } else if let Some(own) = own.filter(|_| !table.primary_key.is_empty()) {
                return self
                    .insert_keyed(
                        &job.plan,
                        (&own.job, &own.name),
                        rows.on_conflict.as_deref(),
                        rows.zone,
                    )
                    .await;
            } else if rows.on_conflict.is_some() && own.is_none() {
                return Err(Error::unsupported(format!(
                    "ON CONFLICT is not supported for `{}`, which is no table of CREATE TABLE",
                    table.name
                ))
                .into());
            }
            let fields = table.columns.iter().map(Column::field).collect();
            Insertion::new(
                ("", &table.name),
                fields,
                Vec::new(),
                rows.on_conflict.as_deref(),
            )?;
            if let Some(own) = own.filter(|_| is_table) {
                let found = found.ok_or_else(|| dropped(topic))?;
                let (table, proposed) = (stored_table(own)?, self.compute_values(&job.plan).await?);
                own_table = Some((proposed.rows_for(&table)?, table, found));
            }
            // The topic may be deleted meanwhile.
            Arc::make_mut(&mut job.plan).sinks[0]
                .table
                .options
                .set(kafka::NEEDS_TOPIC, "true");
        }

        let sink = &job.plan.sinks[0].table;
        let topic = sink.options.get("topic").filter(|_| !rows.is_declared);
        let needs = topic.map(|it| Needs::of("Insert", &sink.name).topic(&[Operation::Write], it));
        let topic = topic.map(str::to_owned);
        let table = self.shared.cached.turns.of_table(&sink.name);
        let _turn = table.read().await;
        let error = match own_table {
            Some((rows, table, topic)) => {
                let appended = self.append(rows, &table, &topic).await;
                appended.err().map(|it| it.to_string())
            }
            None => {
                let job = job.in_cluster(cluster);
                let running = RunningJob::start(None, job, self.shared.environment.clone())?;
                running.ended().await;
                running.status().error
            }
        };
        match error {
            Some(error) => {
                // The brokers blame the cluster if a producer may write no topic at all.
                if let Some(needs) = needs
                    && let Ok(client) = self.shared.catalog.client().await
                    && let denial @ Err(flow_state::Error::Denied(_)) =
                        needs.check_topics(client).await
                {
                    denial?;
                }
                Err(Error::invalid(error).into())
            }
            None => {
                if let Some(topic) = &topic {
                    self.await_own_writes(topic).await;
                }
                Ok(format!("INSERT 0 {}", rows.count))
            }
        }
    }

    /// Adds rows to a table of `CREATE TABLE` that has no key.
    async fn append(&self, rows: Vec<Vec<Value>>, table: &Table, topic: &Topic) -> Result<()> {
        let batches = self.records_of(table, rows)?;
        let client = Arc::clone(self.shared.catalog.client().await?);
        Producer::bound_to(client, topic)
            .await?
            .send(batches)
            .await?;
        Ok(())
    }
}
