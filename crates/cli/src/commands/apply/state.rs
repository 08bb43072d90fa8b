//! Reads what a cluster has of the kinds in the file.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::acls::Acl;
use super::file::File;
use crate::client::Client;
use crate::commands::quota::{self, Component};
use crate::commands::settings::{self, Kind};
use crate::failure::Failure;

#[derive(Default)]
pub(super) struct State {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) users: BTreeSet<String>,
    /// `None` without an authorizer.
    pub(super) acls: Option<BTreeSet<Acl>>,
    pub(super) quotas: BTreeMap<(Vec<Component>, String), f64>,
}

pub(super) struct Topic {
    pub(super) partitions: usize,
    pub(super) replicas: usize,
    /// The configs that the topic sets itself.
    pub(super) configs: BTreeMap<String, String>,
    /// The values of its other configs.
    pub(super) inherited: BTreeMap<String, String>,
}

/// A reassignment sets such a config, and removes it when it ends.
pub(super) fn is_throttle(config: &str) -> bool {
    config.ends_with(".replication.throttled.replicas")
}

/// The brokers, the registry and the workers manage the topics with such names.
pub(super) fn is_managed(topic: &str) -> bool {
    topic.starts_with('_')
}

impl State {
    /// With a file, it reads only what that lists, so that no further rights are needed.
    pub(super) async fn read(client: &Client, file: Option<&File>) -> Result<Self, Failure> {
        let mut state = Self::default();
        let listed = file
            .map(|file| BTreeSet::from_iter(file.topics.iter().flatten().map(|it| &it.value.name)));
        for topic in client.all_topics().await? {
            let (mut configs, mut inherited) = (BTreeMap::new(), BTreeMap::new());
            if listed
                .as_ref()
                .map_or_else(|| !is_managed(&topic.name), |it| it.contains(&topic.name))
            {
                for config in settings::read(client, Kind::Topic, &topic.name, &[]).await? {
                    let is_own = config.source() == "topic";
                    let entry = config
                        .value()
                        .map(|it| (config.name().to_owned(), it.to_owned()));
                    let entry = entry.filter(|(name, _)| file.is_some() || !is_throttle(name));
                    let values = if is_own { &mut configs } else { &mut inherited };
                    values.extend(entry);
                }
            }
            // A partition that is being moved has more replicas.
            let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
            let found = Topic {
                partitions: topic.partitions.len(),
                replicas: replicas.unwrap_or(0),
                configs,
                inherited,
            };
            state.topics.insert(topic.name, found);
        }
        if file.is_none_or(|it| it.users.is_some()) {
            state
                .users
                .extend(client.users().await?.into_iter().map(|(name, _)| name));
        }
        if file.is_none_or(|it| it.acls.is_some()) {
            state.acls = Acl::read_all(client).await?;
        }
        if file.is_none_or(|it| it.quotas.is_some()) {
            let all = quota::describe(client, &[], false).await?.into_iter();
            state
                .quotas
                .extend(all.map(|it| ((it.entity, it.key), it.value)));
        }
        Ok(state)
    }

    /// Every name and value is written as a JSON string, which YAML reads as it is.
    pub(super) fn to_yaml(&self) -> String {
        let topics = self.topics.iter().filter(|(name, _)| !is_managed(name));
        let topics = topics.map(|(name, topic)| {
            let mut lines = vec![format!("name: {}", json!(name))];
            if !topic.configs.contains_key("view.source") {
                lines.push(format!("partitions: {}", topic.partitions));
                lines.push(format!("replicas: {}", topic.replicas));
            }
            lines.extend((!topic.configs.is_empty()).then(|| "configs:".to_owned()));
            lines.extend(
                topic
                    .configs
                    .iter()
                    .map(|(key, value)| format!("  {key}: {}", json!(value))),
            );
            lines.join("\n    ")
        });
        let quotas = self.quotas.iter().map(|((entity, key), value)| {
            let part = |it: &Component| {
                format!(
                    "{}: {}",
                    it.r#type,
                    json!(it.name.as_deref().unwrap_or(quota::DEFAULT))
                )
            };
            let entity = Vec::from_iter(entity.iter().map(part)).join(", ");
            format!("{{{entity}, limits: {{{key}: {value}}}}}")
        });
        [
            section("topics", topics),
            section(
                "users",
                self.users
                    .iter()
                    .map(|name| format!("name: {}", json!(name))),
            ),
            section("acls", self.acls.iter().flatten().map(Acl::to_yaml)),
            section("quotas", quotas),
        ]
        .concat()
    }
}

fn section(name: &str, entries: impl Iterator<Item = String>) -> String {
    match Vec::from_iter(entries).join("\n  - ").as_str() {
        "" => format!("{name}: []\n"),
        entries => format!("{name}:\n  - {entries}\n"),
    }
}
