//! `INSERT … VALUES`. A job without stored state computes the rows in this process. It also writes them
//! if the session has declared their table.

use std::sync::Arc;

use flow_kafka::table as kafka;
use flow_model::Value;
use flow_plan::{Column, Plan, Table};
use flow_query::{Error, Insertion};
use flow_runtime::catalog;
use flow_runtime::job::Job;
use flow_runtime::runner::RunningJob;
use flow_sql::NewRows;
use flow_state::Result;
use thalweg_client::{Producer, Topic};
use thalweg_model::acl::Operation;
use tokio::sync::mpsc;

use super::conflicts::commit_if;
use super::modify::stored_table;
use super::proposed::{Proposed, dropped};
use super::{Change, Failure, Needs, Origin, confine};

impl Change {
    /// Computes each part but the last on its arrival, and inserts them all with the last.
    pub(super) async fn load(
        &self,
        mut parts: mpsc::Receiver<Option<NewRows>>,
    ) -> Result<String, Failure> {
        let (mut last, mut earlier) = (None, None);
        while let Some(part) = parts.recv().await.ok_or(flow_state::Error::Stopped)? {
            if let Some(previous) = last.replace(part) {
                let plan = self.job_of(*previous.plan)?.plan;
                earlier = Some(self.compute_values(&plan, earlier).await?);
            }
        }
        match last {
            Some(last) => self.insert(last, earlier).await,
            None => Ok("INSERT 0 0".to_owned()),
        }
    }

    /// Inserts `rows` after the `earlier` ones.
    pub(super) async fn insert(
        &self,
        rows: NewRows,
        earlier: Option<Proposed>,
    ) -> Result<String, Failure> {
        let job = self.job_of(Plan::clone(&rows.plan))?;
        if self.shared.origin != Origin::Shell {
            if rows.is_declared {
                return Err(Error::invalid("here, INSERT takes only a table of the cluster, without a declaration or a hint").into());
            }
            let topics = confine::check(&job, &self.shared.catalog.cluster)
                .await?
                .writes;
            let needs = Needs::of("Insert", &job.plan.sinks[0].table.name);
            let needs = topics
                .iter()
                .fold(needs, |needs, it| needs.topic(&[Operation::Write], it));
            self.authorize(needs).await?;
        }
        if !rows.is_declared {
            return self.insert_in_cluster(&job.plan, &rows, earlier).await;
        }
        let job = job.in_cluster(&self.shared.catalog.cluster);
        let running = RunningJob::start(None, job, self.shared.environment.clone())?;
        running.ended().await;
        match running.status().error {
            Some(error) => Err(Error::invalid(error).into()),
            None => Ok(format!("INSERT 0 {}", rows.count)),
        }
    }

    /// Like a query, the job has no changelog, and is not restarted after an outage.
    fn job_of(&self, mut plan: Plan) -> Result<Job> {
        for sink in &mut plan.sinks {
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
            .job(plan, Some("insert"))?;
        job.memory = None;
        Ok(job)
    }

    async fn insert_in_cluster(
        &self,
        plan: &Plan,
        rows: &NewRows,
        earlier: Option<Proposed>,
    ) -> Result<String, Failure> {
        let (table, client) = (&plan.sinks[0].table, self.shared.catalog.client().await?);
        let name = table.options.required("topic").map_err(Error::invalid)?;
        // In this order, a write to this topic succeeds only if the definition is its own.
        let topic = client
            .find_topic(name)
            .await
            .map_err(flow_state::Error::from)?;
        let (_, tables) = catalog::readable(client).await?;
        let mut results = tables
            .iter()
            .filter(|it| !it.is_standalone && it.published.owns_topic());
        if let Some(result) = results.find(|it| it.published.topic() == Some(name)) {
            let cause = format!("topic '{name}' holds the results of job '{}'", result.job);
            return Err(Error::invalid(cause).into());
        }

        // `INSERT INTO topics.t` writes records, also if `t` is a table.
        let is_table = table.options.get(flow_sql::ROW_PER_RECORD).is_none();
        let own = tables
            .iter()
            .find(|it| it.is_standalone && it.published.topic() == Some(name));
        let (topic, on_conflict) = (
            topic.ok_or_else(|| dropped(name))?,
            rows.on_conflict.as_deref(),
        );
        match own {
            Some(own) if !table.primary_key.is_empty() => {
                let proposed = self.compute_values(plan, earlier).await?;
                return self
                    .insert_keyed(&proposed, (&own.job, &own.name), rows)
                    .await;
            }
            None if is_table => return Err(dropped(&table.name).into()),
            None if on_conflict.is_some() => {
                return Err(Error::unsupported(format!(
                    "ON CONFLICT is not supported for `{}`, which is no table of CREATE TABLE",
                    table.name
                ))
                .into());
            }
            Some(_) | None => {}
        }
        let fields = table.columns.iter().map(Column::field).collect();
        Insertion::new(("", &table.name), fields, Vec::new(), on_conflict)?;

        let table = match own.filter(|_| is_table) {
            Some(own) => stored_table(own)?,
            None => table.clone(),
        };
        let values = self.compute_values(plan, earlier).await?.rows_for(&table)?;
        let count = values.len();
        let appended = self.append(values, &table, &topic).await;
        if !matches!(appended, Ok(true)) {
            // The brokers blame the cluster if a producer may write no topic at all.
            let needs = Needs::of("Insert", &table.name).topic(&[Operation::Write], name);
            if let Err(denial @ flow_state::Error::Denied(_)) = needs.check_topics(client).await {
                return Err(denial.into());
            }
            return Err(match appended {
                Err(error) if self.still_exists(&topic).await.unwrap_or(true) => {
                    Error::invalid(error)
                }
                Ok(_) | Err(_) => dropped(name),
            }
            .into());
        }
        self.await_own_writes(name).await;
        Ok(format!("INSERT 0 {count}"))
    }

    async fn still_exists(&self, topic: &Topic) -> Result<bool> {
        let found = self
            .shared
            .catalog
            .client()
            .await?
            .find_topic(&topic.name)
            .await?;
        Ok(found.is_some_and(|it| it.id == topic.id))
    }

    /// Writes all rows as records or none. Returns false if another topic has taken the name.
    async fn append(&self, rows: Vec<Vec<Value>>, table: &Table, topic: &Topic) -> Result<bool> {
        let batches = self.records_of(table, rows)?;
        let lock = self.shared.cached.turns.of_table(&topic.name);
        // One batch is stored as a whole, and needs no transaction.
        if batches.len() == 1 {
            let _turn = lock.read().await;
            let client = Arc::clone(self.shared.catalog.client().await?);
            Producer::bound_to(client, topic)
                .await?
                .send(batches)
                .await?;
            return Ok(true);
        }
        let _turn = lock.write().await;
        let write = async |producer: &mut Producer| {
            producer.send(batches).await?;
            self.still_exists(topic).await
        };
        commit_if(&mut self.producer_for(&topic.name).await?, write).await
    }
}
