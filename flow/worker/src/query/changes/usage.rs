//! Which deployed jobs and plain views compute, read and write a table.

use std::sync::{Arc, OnceLock};

use flow_connect::tables::location_of;
use flow_kafka::table as kafka;
use flow_plan::{Plan, Table};
use flow_runtime::catalog::{self, views::StoredView};
use flow_runtime::job::Job;
use flow_runtime::state::changelog;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, program, status_topic};
use flow_state::{Error, Result};

use crate::fleet::registry::{Deployment, FOREGROUND_SUFFIX, Registry, Report};

/// The deployments and the plain views of a cluster.
pub(super) struct Deployed {
    jobs: Vec<Entry>,
    views: Vec<(String, StoredView)>,
}

/// A deployment, which is planned at most once.
struct Entry {
    name: String,
    deployment: Deployment,
    job: OnceLock<Option<Job>>,
}

impl Entry {
    fn job(&self) -> Option<&Job> {
        self.job
            .get_or_init(|| self.deployment.script.plan_again(&self.name).ok())
            .as_ref()
    }
}

/// Whether a job was planned with the plain view of this name.
fn reads_view(job: &Job, name: &str) -> bool {
    let key = |schema| format!("read {schema}/{name}");
    ["", flow_sql::DEFAULT_SCHEMA]
        .map(key)
        .iter()
        .any(|it| job.definitions().contains_key(it))
}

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
        let entry = |name: &String| {
            Some(Entry {
                name: name.clone(),
                deployment: jobs.get(name).ok()??,
                job: OnceLock::new(),
            })
        };
        Ok(Self {
            jobs: jobs.keys().filter_map(entry).collect(),
            views: Vec::new(),
        })
    }

    /// As [`Self::read`], which leaves out the plain views.
    pub(super) async fn with_views(registry: &Registry) -> Result<Self> {
        let (_, tables) = catalog::readable(&registry.client).await?;
        let views = tables
            .into_iter()
            .filter_map(|it| Some((it.name, it.view?.ok()?)));
        Ok(Self {
            views: views.collect(),
            ..Self::read(registry).await?
        })
    }

    /// Returns the plain views that name a table.
    pub(super) fn plain_views_of<'a>(&'a self, table: &'a str) -> impl Iterator<Item = &'a String> {
        let readers = self
            .views
            .iter()
            .filter(move |(_, view)| view.inputs.iter().any(|it| it.1 == table));
        readers.map(|it| &it.0)
    }

    pub(super) fn reader_of_view(&self, name: &str) -> Option<String> {
        let mut jobs = self.mentioning(name).into_iter();
        jobs.find(|it| reads_view(it, name))
            .map(|it| it.name.clone())
    }

    fn reads(&self, job: &Job, topic: &str, cluster: &ClusterConfig) -> bool {
        job.input_topics(cluster).contains(topic)
            || (self.views.iter().any(|it| it.0 == topic) && reads_view(job, topic))
    }

    pub(super) fn has(&self, job: &str) -> bool {
        self.jobs.iter().any(|it| it.name == job)
    }

    pub(super) fn script(&self, job: &str) -> Option<&str> {
        let entry = self.jobs.iter().find(|it| it.name == job)?;
        Some(&entry.deployment.script.text)
    }

    /// Plans the jobs that may use a table or topic of this name.
    fn mentioning(&self, word: &str) -> Vec<&Job> {
        let candidates = self.jobs.iter().filter(|it| it.deployment.mentions(word));
        candidates.filter_map(Entry::job).collect()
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
                job: job.name.clone(),
            })
        })
    }

    /// Returns the views on top of a topic, directly or not. Each comes before its inputs, and has its
    /// job unless it is plain, and its topic.
    pub(super) fn views_of(
        &self,
        topic: &str,
        cluster: &ClusterConfig,
    ) -> Vec<(Option<String>, String)> {
        let mut views = Vec::new();
        self.add_views(topic, cluster, &mut vec![topic.to_owned()], &mut views);
        views
    }

    fn add_views(
        &self,
        topic: &str,
        cluster: &ClusterConfig,
        seen: &mut Vec<String>,
        views: &mut Vec<(Option<String>, String)>,
    ) {
        for view in self.plain_views_of(topic) {
            if !seen.contains(view) {
                seen.push(view.clone());
                self.add_views(view, cluster, seen, views);
                views.push((None, view.clone()));
            }
        }
        for job in self.mentioning(topic) {
            if job.is_view()
                && self.reads(job, topic, cluster)
                && kafka::lacks_servers(&job.plan.sinks[0].table.options)
                && let Some(own) = job.plan.sinks[0].table.options.get("topic")
                && !seen.iter().any(|it| it == own)
            {
                seen.push(own.to_owned());
                self.add_views(own, cluster, seen, views);
                views.push((Some(job.name.clone()), own.to_owned()));
            }
        }
    }

    /// Refuses to delete a topic that a job reads or writes, unless that job is `dropped` too.
    pub(super) async fn check_unused(
        &self,
        registry: &Registry,
        cluster: &ClusterConfig,
        topic: &str,
        dropped: &[&str],
    ) -> Result<()> {
        let uses_topic = |job: &&Job| {
            let sources = job.plan.sources.iter().map(|it| &it.table);
            let mut tables = sources.chain(job.plan.sinks.iter().map(|it| &it.table));
            !dropped.contains(&&*job.name)
                && (tables.any(|it| kafka::reads(it, cluster, topic))
                    || self.reads(job, topic, cluster))
        };
        let refuse = |name: &str| {
            Err(format!("job '{name}' uses topic '{topic}'; first drop that job's table, as CASCADE does for a view, or delete it with `{} delete {name}`", program()).into())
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
        let unclear = self.jobs.iter().filter(|it| {
            it.deployment.previous.is_some()
                || (it.deployment.mentions(topic) && it.job().is_none())
        });
        let names = active
            .filter_map(|key| key.strip_suffix(FOREGROUND_SUFFIX))
            .chain(unclear.map(|it| it.name.as_str()));
        let location = location_of(
            &[("connector", "kafka"), ("topic", topic)]
                .into_iter()
                .collect(),
        );
        for name in names.filter(|name| !dropped.contains(name)) {
            match changelog::read_manifest(&registry.client, name).await {
                Ok(Some(it)) if it.reads(&location) || it.writes(&location) => return refuse(name),
                // These credentials may not read that job's changelog.
                Ok(_) | Err(Error::Failed(_) | Error::Denied(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
