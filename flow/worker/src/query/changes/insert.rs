//! `INSERT … VALUES`, which runs in this process as a job without stored state.

use flow_kafka::table as kafka;
use flow_runtime::catalog;
use flow_runtime::runner::RunningJob;
use flow_sql::NewRows;
use flow_state::Result;
use thalweg_model::acl::Operation;

use super::{Change, Needs, Origin, confine};

impl Change {
    pub(super) async fn insert(&self, rows: NewRows) -> Result<String> {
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
            .job(plan, Some("insert"))?;
        job.memory = None;

        if self.shared.origin != Origin::Shell {
            if rows.is_declared {
                return Err("here, INSERT takes only a table of the cluster, without a declaration or a hint".to_owned().into());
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
            let topic = job.plan.sinks[0].table.options.required("topic")?;
            let (_, tables) = catalog::readable(self.shared.catalog.client().await?).await?;
            let mut results = tables
                .iter()
                .filter(|it| !it.is_standalone && it.published.owns_topic());
            if let Some(result) = results.find(|it| it.published.topic() == Some(topic)) {
                return Err(
                    format!("topic '{topic}' holds the results of job '{}'", result.job).into(),
                );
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
                Err(error.into())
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
