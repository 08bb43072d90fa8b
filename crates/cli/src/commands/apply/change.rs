//! The steps of a plan: how each is shown, validated and made.

use serde::Serialize;
use thalweg_wire::Str;
use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::alter_client_quotas_request::OpData;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::acls::Acl;
use super::file::TOPIC_REFERENCES;
use crate::client::{Client, check_text};
use crate::commands::quota::{self, Component};
use crate::commands::{consequences, settings, topic, user};
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;

pub(super) struct Step {
    pub(super) change: Change,
    /// Where its entry begins. A deletion has none.
    pub(super) line: Option<u64>,
    /// It names a topic that the plan creates, so it is validated without that name.
    pub(super) awaits_topic: bool,
}

/// This has no `Debug`, because it holds passwords. A value of `None` is a deletion.
pub(super) enum Change {
    CreateTopic(NewTopic),
    AddPartitions {
        topic: String,
        old: usize,
        new: i32,
    },
    SetConfigs(String, Vec<ConfigChange>),
    DeleteTopics(Vec<String>),
    SetPassword(String, String),
    DeleteUser(String),
    CreateAcl(Acl),
    DeleteAcl(Acl),
    SetQuota {
        entity: Vec<Component>,
        key: String,
        old: Option<f64>,
        new: Option<f64>,
    },
}

#[derive(Clone)]
pub(super) struct ConfigChange {
    pub(super) key: String,
    pub(super) old: Option<String>,
    pub(super) new: Option<String>,
}

pub(super) struct NewTopic {
    pub(super) name: String,
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i16>,
    pub(super) configs: Vec<(String, String)>,
}

#[derive(Serialize)]
pub(super) struct StepRow {
    action: &'static str,
    target: String,
}

impl Row for StepRow {
    const HEADERS: &'static [&'static str] = &["ACTION", "TARGET"];

    fn cells(&self) -> Vec<String> {
        vec![self.action.to_owned(), self.target.clone()]
    }
}

impl Step {
    /// Whether it deletes something, or moves keys to other partitions.
    pub(super) fn is_destructive(&self) -> bool {
        let removes_config = matches!(&self.change, Change::SetConfigs(_, all) if all.iter().any(|it| it.new.is_none()));
        self.line.is_none() || removes_config || matches!(self.change, Change::AddPartitions { .. })
    }

    /// A sentence for each of its configs that can expose or delete records.
    pub(super) async fn harms(&self, client: &Client) -> Result<Vec<String>, Failure> {
        let Change::SetConfigs(name, all) = &self.change else {
            return Ok(Vec::new());
        };
        // The plan may create the topic first.
        if client.find_topic(name).await?.is_none() {
            return Ok(Vec::new());
        }
        let changes = Vec::from_iter(all.iter().map(|it| (it.key.clone(), it.new.clone())));
        consequences::of_changes(client, settings::Kind::Topic, name, &changes).await
    }

    pub(super) fn row(&self) -> StepRow {
        let (action, target) = match &self.change {
            Change::CreateTopic(topic) => ("create topic", topic.summary()),
            Change::AddPartitions { topic, old, new } => (
                "add partitions",
                format!("{topic}: {old} -> {new}, so keys will move"),
            ),
            Change::SetConfigs(name, changes) => {
                let changes = changes.iter().map(|ConfigChange { key, old, new }| {
                    let [old, new] = [old, new].map(|it| it.as_deref().unwrap_or("(default)"));
                    format!("{key}: {old} -> {new}")
                });
                (
                    "alter topic",
                    format!("{name}: {}", Vec::from_iter(changes).join("; ")),
                )
            }
            Change::DeleteTopics(names) => ("delete topics", names.join(" ")),
            Change::SetPassword(name, _) => ("set password", name.clone()),
            Change::DeleteUser(name) => ("delete user", name.clone()),
            Change::CreateAcl(acl) => ("create ACL", acl.to_yaml()),
            Change::DeleteAcl(acl) => ("delete ACL", acl.to_yaml()),
            Change::SetQuota {
                entity,
                key,
                old,
                new,
            } => {
                let action = if new.is_some() {
                    "set quota"
                } else {
                    "delete quota"
                };
                let [old, new] = [old, new]
                    .map(|it| it.map_or_else(|| "(none)".to_owned(), |it| it.to_string()));
                (
                    action,
                    format!("{}: {key}: {old} -> {new}", quota::label(entity)),
                )
            }
        };
        StepRow { action, target }
    }

    pub(super) async fn run(
        &self,
        session: &mut Session,
        validate_only: bool,
    ) -> Result<(), Failure> {
        let stand_in = self.change.without_references();
        let stand_in = stand_in.filter(|_| validate_only && self.awaits_topic);
        let change = stand_in.as_ref().unwrap_or(&self.change);
        let result = change.run(session, validate_only).await;
        result.map_err(|failure| match self.line {
            Some(line) => failure.why(format!("its entry begins at line {line}")),
            None => failure,
        })
    }
}

impl Change {
    /// A change of a topic without the configs that name other topics. A view becomes an ordinary
    /// topic with the same steps.
    fn without_references(&self) -> Option<Self> {
        let is_kept = |key: &str| !TOPIC_REFERENCES.contains(&key);
        if let Self::CreateTopic(topic) = self {
            let configs = topic.configs.iter().filter(|(key, _)| is_kept(key));
            let configs =
                configs.map(|(key, value)| (key.replacen("view.", "produce.", 1), value.clone()));
            Some(Self::CreateTopic(NewTopic {
                name: topic.name.clone(),
                configs: configs.collect(),
                ..*topic
            }))
        } else if let Self::SetConfigs(name, changes) = self {
            let changes = changes.iter().filter(|it| is_kept(&it.key));
            Some(Self::SetConfigs(name.clone(), changes.cloned().collect()))
        } else {
            None
        }
    }

    async fn run(&self, session: &mut Session, validate_only: bool) -> Result<(), Failure> {
        let client = &session.client;
        match self {
            Self::CreateTopic(topic) => topic.create(client, validate_only).await,
            Self::AddPartitions { topic, new, .. } => {
                topic::grow(client, topic, *new, validate_only).await
            }
            // Nothing is left to validate without the references, and the topic may not exist yet.
            Self::SetConfigs(_, changes) if changes.is_empty() => Ok(()),
            Self::SetConfigs(name, changes) => {
                let changes =
                    Vec::from_iter(changes.iter().map(|it| (it.key.clone(), it.new.clone())));
                settings::alter(
                    session,
                    settings::Kind::Topic,
                    name,
                    &changes,
                    validate_only,
                )
                .await
            }
            Self::SetQuota {
                entity,
                key,
                new: value,
                ..
            } => {
                let change = OpData {
                    key: key.into(),
                    value: value.unwrap_or_default(),
                    remove: value.is_none(),
                };
                quota::alter(client, entity, vec![change], validate_only).await
            }
            // The protocol cannot validate the other requests.
            _ if validate_only => Ok(()),
            Self::DeleteTopics(names) => topic::delete_confirmed(session, names.clone()).await,
            Self::SetPassword(name, password) => {
                user::store(client, (name, password), None, user::ITERATIONS).await
            }
            Self::DeleteUser(name) => Ok(client.delete_user(name).await?),
            Self::CreateAcl(acl) => acl.create(client).await,
            Self::DeleteAcl(acl) => acl.delete(client).await,
        }
    }
}

impl NewTopic {
    fn summary(&self) -> String {
        let partitions = self.partitions.map(|it| format!("partitions: {it}"));
        let replicas = self.replicas.map(|it| format!("replicas: {it}"));
        let configs = self
            .configs
            .iter()
            .map(|(key, value)| format!("{key}: {value}"));
        match Vec::from_iter(partitions.into_iter().chain(replicas).chain(configs))
            .join("; ")
            .as_str()
        {
            "" => self.name.clone(),
            details => format!("{}: {details}", self.name),
        }
    }

    async fn create(&self, client: &Client, validate_only: bool) -> Result<(), Failure> {
        let configs = self
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: name.into(),
                value: Some(Str::from(value)),
            });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: (&self.name).into(),
                num_partitions: self.partitions.unwrap_or(-1),
                replication_factor: self.replicas.unwrap_or(-1),
                configs: configs.collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: client.timeout_ms(),
            validate_only,
        };
        for result in client.send(&request).await?.topics {
            let subject = format!("cannot create topic '{}'", self.name);
            check_text(result.error_code, result.error_message.as_ref(), &subject)?;
        }
        Ok(())
    }
}
