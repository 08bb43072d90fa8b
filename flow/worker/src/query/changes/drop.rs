//! `DROP TABLE`. It deletes a job only if the table is all that the job computes, and a topic or a
//! subject only if there is a record that SQL has created it.

use flow_runtime::catalog::created::CreatedTopic;
use flow_runtime::catalog::{self, TOPICS_SCHEMA};
use flow_sql::DroppedTable;
use flow_state::Result;
use flow_state::names::program;
use thalweg_model::acl::Operation;

use super::usage::Deployed;
use super::{Change, Needs};
use crate::fleet::registry::Registry;

fn kept(topic: &str) -> String {
    format!(
        "there is no record that SQL has created topic '{topic}', so DROP keeps it; `thalweg topic delete {topic}` deletes it"
    )
}

impl Change {
    pub(super) async fn drop_table(&self, dropped: DroppedTable) -> Result<&'static str> {
        let (name, schema) = (&dropped.name, dropped.schema.as_deref());
        let tag = if dropped.is_view {
            "DROP MATERIALIZED VIEW"
        } else {
            "DROP TABLE"
        };
        let (mut registry, cluster) = (self.registry().await?, &self.shared.catalog.cluster);
        let deployed = Deployed::read(&registry).await?;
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
            (Some(owner), ..) => owner.check_is_only_output()?,
            (None, None, _) if dropped.if_exists => {
                self.notice(format!("table `{name}` does not exist"));
                return Ok(tag);
            }
            (None, None, _) => return Err(format!("table `{name}` does not exist").into()),
            (None, Some(_), None) => return Err(kept(topic).into()),
            (None, _, Some(created)) if dropped.is_view && created.table.is_some() => {
                return Err(format!("`{name}` is not a materialized view; use DROP TABLE").into());
            }
            (None, _, Some(_)) => {}
        }

        // Nothing is deleted unless all of it may be.
        let views = if dropped.cascades {
            deployed.views_of(topic, cluster)
        } else {
            Vec::new()
        };
        for (view, topic) in &views {
            self.authorize(
                Needs::of("DropTable", view)
                    .topic(&[Operation::Delete], topic)
                    .deletion(view),
            )
            .await?;
        }
        let all = views
            .iter()
            .map(|(view, topic)| (Some(view.as_str()), topic.as_str()));
        let all = Vec::from_iter(all.chain([(job, topic)]));
        let jobs = Vec::from_iter(all.iter().filter_map(|it| it.0));
        for (_, topic) in &all {
            deployed
                .check_unused(&registry, cluster, topic, &jobs)
                .await?;
        }
        for (job, topic) in all {
            self.delete(&mut registry, &deployed, job, topic).await?;
        }
        Ok(tag)
    }

    async fn delete(
        &self,
        registry: &mut Registry,
        deployed: &Deployed,
        job: Option<&str>,
        topic: &str,
    ) -> Result<()> {
        let cluster = &self.shared.catalog.cluster;
        if let Some(job) = job {
            if let Some(leftover) = deployed.leftover(job) {
                self.notice(format!("warning: {leftover}"));
            }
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
