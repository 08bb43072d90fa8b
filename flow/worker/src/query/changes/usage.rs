//! Which deployed jobs compute, read and write a table.

use std::sync::Arc;

use flow_connect::tables::location_of;
use flow_kafka::table as kafka;
use flow_plan::{Plan, Table};
use flow_runtime::job::Job;
use flow_runtime::state::changelog;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, program, status_topic};
use flow_state::{Error, Result};

use crate::fleet::registry::{Deployment, FOREGROUND_SUFFIX, Registry, Report};

/// The deployments of a cluster, by name.
pub(super) struct Deployed(Vec<(String, Deployment)>);

/// A job that has made a table with `CREATE TABLE … AS`.
pub(super) struct Owner {
    pub(super) job: String,
    pub(super) table: Table,
    pub(super) plan: Arc<Plan>,
}

impl Owner {
    /// Refuses to change a job of which the table is only a part.
    pub(super) fn check_is_only_output(&self) -> Result<(), String> {
        let (table, job) = (&self.table.name, &self.job);
        match self.plan.sinks.len() > 1 {
            true => Err(format!(
                "table `{table}` is one of several outputs of job '{job}'; edit the job's script, and deploy it again"
            )),
            false => Ok(()),
        }
    }
}

impl Deployed {
    pub(super) async fn read(registry: &Registry) -> Result<Self> {
        let jobs = registry.read(jobs_topic()).await?;
        let entry = |name: &String| Some((name.clone(), jobs.get(name).ok()??));
        Ok(Self(jobs.keys().filter_map(entry).collect()))
    }

    pub(super) fn has(&self, job: &str) -> bool {
        self.0.iter().any(|(name, _)| name == job)
    }

    /// Returns what a job leaves in other systems when it is deleted.
    pub(super) fn leftover(&self, job: &str) -> Option<String> {
        self.0
            .iter()
            .find(|(name, _)| name == job)?
            .1
            .script
            .leftover(job)
    }

    /// Plans the jobs that may use a table or topic of this name.
    fn mentioning(&self, word: &str) -> Vec<Job> {
        let candidates = self.0.iter().filter(|(_, Deployment { script, .. })| {
            let mut texts = script.bundle.tables.values().chain([&script.text]);
            texts.any(|text| text.contains(word) || text.contains("topic-pattern"))
        });
        candidates
            .filter_map(|(name, it)| it.script.plan_again(name).ok())
            .collect()
    }

    pub(super) fn owner(&self, table: &str) -> Option<Owner> {
        self.mentioning(table).into_iter().find_map(|job| {
            let mut sinks = job.plan.sinks.iter().map(|sink| &sink.table);
            let own = sinks.find(|it| {
                it.name == table && kafka::owns_topic(it) && kafka::lacks_servers(&it.options)
            })?;
            Some(Owner {
                table: own.clone(),
                plan: Arc::clone(&job.plan),
                job: job.name,
            })
        })
    }

    /// Refuses to delete a topic that a job other than `owner` reads or writes.
    pub(super) async fn check_unused(
        &self,
        registry: &Registry,
        cluster: &ClusterConfig,
        topic: &str,
        owner: Option<&str>,
    ) -> Result<()> {
        let uses_topic = |job: &Job| {
            let sources = job.plan.sources.iter().map(|it| &it.table);
            let mut tables = sources.chain(job.plan.sinks.iter().map(|it| &it.table));
            Some(&*job.name) != owner && tables.any(|it| kafka::reads(it, cluster, topic))
        };
        let refuse = |name: &str| {
            Err(format!("job '{name}' uses topic '{topic}'; first drop that job's table, or delete it with `{} delete {name}`", program()).into())
        };
        if let Some(job) = self.mentioning(topic).into_iter().find(uses_topic) {
            return refuse(&job.name);
        }

        // Only the manifest describes a job of `run`, the version before a pending change, and a
        // script that cannot be planned here.
        let reports = registry.read(status_topic()).await?;
        let active = reports
            .keys()
            .filter(|key| matches!(reports.get::<Report>(key), Ok(Some(it)) if it.is_active()));
        let unclear = self
            .0
            .iter()
            .filter(|(name, it)| it.previous.is_some() || it.script.plan_again(name).is_err());
        let names = active
            .filter_map(|key| key.strip_suffix(FOREGROUND_SUFFIX))
            .chain(unclear.map(|it| it.0.as_str()));
        let location = location_of(
            &[("connector", "kafka"), ("topic", topic)]
                .into_iter()
                .collect(),
        );
        for name in names.filter(|name| Some(*name) != owner) {
            match changelog::read_manifest(&registry.client, name).await {
                Ok(Some(it)) if it.reads(&location) || it.writes(&location) => return refuse(name),
                // These credentials may not read that job's changelog.
                Ok(_) | Err(Error::Failed(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
