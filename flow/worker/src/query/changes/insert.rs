//! `INSERT … VALUES`, which runs in this process as a job without stored state.

use flow_kafka::table as kafka;
use flow_plan::Column;
use flow_query::{Error, Insertion};
use flow_runtime::catalog;
use flow_runtime::runner::RunningJob;
use flow_sql::NewRows;
use flow_state::Result;
use thalweg_model::acl::Operation;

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

        if !rows.is_declared {
            let table = &job.plan.sinks[0].table;
            let topic = table.options.required("topic").map_err(Error::invalid)?;
            let (_, tables) = catalog::readable(self.shared.catalog.client().await?).await?;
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
            if let Some(own) = own.filter(|_| !table.primary_key.is_empty()) {
                return self
                    .insert_keyed(
                        job,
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
            // The table may be dropped meanwhile.
            let sink = &mut std::sync::Arc::make_mut(&mut job.plan).sinks[0].table;
            sink.options.set(kafka::NEEDS_TOPIC, "true");
            if own.is_some() {
                kafka::registry::reuse_schemas(&mut sink.options);
            }
        }

        let sink = &job.plan.sinks[0].table;
        let topic = sink.options.get("topic").filter(|_| !rows.is_declared);
        let needs = topic.map(|it| Needs::of("Insert", &sink.name).topic(&[Operation::Write], it));
        let topic = topic.map(str::to_owned);
        let table = self.shared.cached.turns.of_table(&sink.name);
        let _turn = table.read().await;
        let running = RunningJob::start(
            None,
            job.in_cluster(cluster),
            self.shared.environment.clone(),
        )?;
        running.ended().await;
        match running.status().error {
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
}
