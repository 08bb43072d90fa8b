//! The ACLs that a remote user needs for a change.

use flow_state::names::{client_id, jobs_topic, status_topic, topic_name};
use flow_state::{Error, Result};
use thalweg_client::Client;
use thalweg_client::sql::Statement;
use thalweg_model::acl::{Operation, ResourceType};

use super::own_topics::Resources;
use crate::query::permissions;

/// The action of a statement that creates or replaces a job.
pub(super) const DEPLOY_JOB: &str = "DeployJob";

/// A request for authorization.
pub(in crate::query) struct Needs(pub(in crate::query) Statement);

impl Needs {
    pub(in crate::query) fn of(action: &'static str, name: &str) -> Self {
        Self(Statement {
            action: action.to_owned(),
            name: name.to_owned(),
            needs: Vec::new(),
        })
    }

    /// Returns what a job would need of the worker's rights, apart from those on its own state.
    pub(in crate::query) async fn of_job(
        name: &str,
        used: &Resources,
        client: &Client,
    ) -> Result<Self> {
        let existing = client.all_topics().await?;
        let mut needs = Self::of(DEPLOY_JOB, name);
        for topic in &used.reads {
            needs = needs.topic(&[Operation::Read], topic);
        }
        for topic in &used.writes {
            needs = needs.topic(&[Operation::Write], topic);
            if existing.iter().all(|it| it.name != *topic) {
                needs = needs.topic(&[Operation::Create], topic);
            }
        }
        for group in &used.groups {
            needs = needs.with(&[Operation::Read], ResourceType::Group, group);
        }
        Ok(needs)
    }

    /// Fails unless the client's own principal has the rights on the topics.
    pub(super) async fn check_topics(&self, client: &Client) -> Result<()> {
        let topics = self
            .0
            .needs
            .iter()
            .filter(|it| it.1 == ResourceType::Topic.number());
        for (operation, _, topic) in topics {
            if let Some(operation) = Operation::numbered(*operation)
                && !permissions::allows(client, operation, topic).await?
            {
                let right = operation.name();
                return Err(Error::Denied(format!(
                    "cannot run this statement: that needs {right} on topic '{topic}'"
                )));
            }
        }
        Ok(())
    }

    fn with(mut self, operations: &[Operation], kind: ResourceType, name: &str) -> Self {
        self.0.needs.extend(
            operations
                .iter()
                .map(|it| (it.number(), kind.number(), name.to_owned())),
        );
        self
    }

    pub(in crate::query) fn topic(self, operations: &[Operation], name: &str) -> Self {
        self.with(operations, ResourceType::Topic, name)
    }

    pub(super) fn deployment(self) -> Self {
        self.topic(&[Operation::Read, Operation::Write], jobs_topic())
    }

    /// Adds what the HTTP API requires to delete a job with its state.
    pub(super) fn deletion(self, job: &str) -> Self {
        self.deployment()
            .topic(&[Operation::Read, Operation::Write], status_topic())
            .topic(&[Operation::Delete], &topic_name(job))
            .with(&[Operation::Delete], ResourceType::Group, &client_id(job))
            .with(
                &[Operation::Write],
                ResourceType::TransactionalId,
                &client_id(job),
            )
    }
}
