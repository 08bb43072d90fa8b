//! Topics that the settings ask for, made once the node can serve them.

use std::rc::Rc;

use thalweg_metadata::Controller;
use thalweg_metadata::controller::{CreateTopics, NewTopic, ReplicationFactor};
use thalweg_metadata::start::FirstTopic;

use super::Cluster;
use super::commands::CommandError;
use crate::random::random_uuid;

/// Makes those that are not there. What cannot be made is said, and the node goes on: its other topics are wanted, too.
pub(crate) async fn create_first_topics(cluster: &Rc<Cluster>) -> Result<(), CommandError> {
    let image = cluster.image();
    let wanted = cluster.config.first_topics().iter();
    let missing: Vec<NewTopic> = wanted
        .filter(|topic| image.topic(&topic.name).is_none())
        .map(new_topic)
        .collect();
    // Whoever is the controller makes them for all.
    if missing.is_empty() || !cluster.is_controller() {
        return Ok(());
    }
    let command = CreateTopics {
        topics: missing,
        validate_only: false,
    };
    let create = |controller: &Controller<'_>| controller.create_topics(&command, random_uuid);
    for reply in cluster.command(create).await? {
        match reply.result {
            Ok(created) => {
                tracing::info!("created {}, {} partitions", reply.name, created.partitions);
            }
            Err(refusal) => {
                let why = refusal
                    .message
                    .as_deref()
                    .unwrap_or_else(|| refusal.code.name());
                tracing::error!("cannot create topic {}: {why}", reply.name);
            }
        }
    }
    Ok(())
}

fn new_topic(topic: &FirstTopic) -> NewTopic {
    let policy = topic.policy.clone();
    NewTopic {
        name: topic.name.clone(),
        partitions: Some(topic.partitions),
        replication: ReplicationFactor::Exactly(topic.replicas),
        assignments: Vec::new(),
        configs: policy
            .map(|policy| ("cleanup.policy".to_owned(), Some(policy)))
            .into_iter()
            .collect(),
    }
}
