//! `DROP`. It deletes a job only if the table is all that the job computes, and a topic or a
//! subject only if there is a record that SQL has created it.

use flow_runtime::catalog::created::CreatedTopic;
use flow_runtime::catalog::{self, TOPICS_SCHEMA};
use flow_runtime::state::changelog;
use flow_sql::{DroppedTable, TableKind};
use flow_state::Result;
use flow_state::names::{jobs_topic, program};
use thalweg_model::acl::Operation;

use super::usage::Deployed;
use super::{Change, Needs, Scope};
use crate::fleet::leftovers;
use crate::fleet::registry::Registry;

fn kept(topic: &str) -> String {
    format!(
        "there is no record that SQL has created topic '{topic}', so DROP keeps it; `thalweg topic delete {topic}` deletes it"
    )
}

impl Change {
    pub(super) async fn drop_table(&self, dropped: DroppedTable) -> Result<&'static str> {
        let (name, schema) = (&dropped.name, dropped.schema.as_deref());
        let tag = match dropped.kind {
            TableKind::Table => "DROP TABLE",
            TableKind::View => "DROP VIEW",
            TableKind::MaterializedView => "DROP MATERIALIZED VIEW",
        };
        let is_view = dropped.kind == TableKind::View;
        let missing = format!(
            "{} `{name}` does not exist",
            if is_view { "view" } else { "table" }
        );
        // A script that starts so needs no right to drop anything.
        if is_view
            && dropped.if_exists
            && !self
                .shared
                .engine
                .tables()
                .await?
                .iter()
                .any(|it| it[1].as_str() == name)
        {
            return self.skip_if(true, missing).map(|()| tag);
        }
        let writes = self.shared.cached.turns.of_table(name);
        let _locks = (self.lock(name, Scope::All).await?, writes.write().await);
        let (mut registry, cluster) = (self.registry().await?, &self.shared.catalog.cluster);
        let deployed = Deployed::with_views(&registry).await?;
        let owner = deployed
            .owner(name)
            .filter(|it| schema.is_none_or(|job| job == it.job));
        let job = owner.as_ref().map(|it| it.job.as_str());
        let topic = owner
            .as_ref()
            .and_then(|it| it.table.options.get("topic"))
            .unwrap_or(name);
        let needs = Needs::of("DropTable", name).topic(&[Operation::Delete], topic);
        self.authorize(job.into_iter().fold(needs, Needs::deletion))
            .await?;

        let (topics, tables) = catalog::list(&registry.client).await?;
        let may_be_topic = owner.is_some() || schema.is_none_or(|it| it == TOPICS_SCHEMA);
        let mut others = tables
            .iter()
            .filter(|it| !it.is_standalone && Some(&*it.job) != job);
        if let Some(other) = others.find(|it| {
            let is_named = it.name == *name && schema.is_none_or(|job| job == it.job);
            is_named || (may_be_topic && it.published.topic() == Some(topic))
        }) {
            let job = &other.job;
            return Err(format!("`{name}` is written by job '{job}', which DROP leaves alone; `{} delete {job}` deletes it", program()).into());
        }
        let found = match may_be_topic && topics.iter().any(|it| it == topic) {
            true => registry.client.find_topic(topic).await?,
            false => None,
        };
        let created = match &found {
            Some(found) => CreatedTopic::find(&registry.client, found).await?,
            None => None,
        };
        match (&owner, &found, &created) {
            (None, None, _) => return self.skip_if(dropped.if_exists, missing).map(|()| tag),
            (None, _, Some(created)) if created.view.is_some() => {
                if !is_view {
                    return Err(format!("`{name}` is a view; use DROP VIEW").into());
                }
            }
            _ if is_view => {
                return Err(format!(
                    "`{name}` is not a plain view; use DROP TABLE or DROP MATERIALIZED VIEW"
                )
                .into());
            }
            (Some(owner), ..) => owner.check_is_only_output()?,
            (None, Some(_), None) => return Err(kept(topic).into()),
            (None, _, Some(created))
                if dropped.kind == TableKind::MaterializedView && created.table.is_some() =>
            {
                return Err(format!("`{name}` is not a materialized view; use DROP TABLE").into());
            }
            (None, _, Some(_)) => {}
        }

        // Nothing is deleted unless all of it may be.
        let views = match (dropped.cascades, deployed.plain_views_of(name).next()) {
            (true, _) => deployed.views_of(topic, cluster),
            (false, None) => Vec::new(),
            (false, Some(view)) => {
                return Err(format!(
                    "view `{view}` reads `{name}`; drop it first, as CASCADE does"
                )
                .into());
            }
        };
        for (job, topic) in &views {
            let needs = Needs::of("DropTable", job.as_ref().unwrap_or(topic))
                .topic(&[Operation::Delete], topic);
            self.authorize(job.as_deref().into_iter().fold(needs, Needs::deletion))
                .await?;
        }
        let all = views
            .iter()
            .map(|(job, topic)| (job.as_deref(), topic.as_str()));
        let all = Vec::from_iter(all.chain([(job, topic)]));
        let jobs = Vec::from_iter(all.iter().filter_map(|it| it.0));
        for (_, topic) in &all {
            deployed
                .check_unused(&registry, cluster, topic, &jobs)
                .await?;
        }
        for (job, topic) in all {
            self.delete(&mut registry, job, topic).await?;
        }
        Ok(tag)
    }

    async fn delete(&self, registry: &mut Registry, job: Option<&str>, topic: &str) -> Result<()> {
        let cluster = &self.shared.catalog.cluster;
        if let Some(job) = job {
            if let Some(deployment) = registry.read(jobs_topic()).await?.get(job)?
                && let Some(leftover) = leftovers::remove(registry, job, deployment).await?
            {
                self.notice(format!("warning: {leftover}"));
            }
            // The deployment goes last, because it tells a repeated DROP that the job is the table's own.
            if let Some(deployment) = registry.read(jobs_topic()).await?.get(job)? {
                registry.stop(job, deployment).await?;
            }
            changelog::delete(&registry.client, job).await?;
            registry.delete(job, false).await?;
            self.notice(format!("job '{job}' deleted"));
        }
        // A job that was starting may have created its topic meanwhile.
        if let Some(found) = registry.client.find_topic(topic).await? {
            match CreatedTopic::find(&registry.client, &found).await? {
                Some(created) => {
                    created.delete(&registry.client, cluster).await?;
                    self.notice(format!("topic '{topic}' deleted"));
                }
                None => self.notice(kept(topic)),
            }
        }
        Ok(())
    }
}
