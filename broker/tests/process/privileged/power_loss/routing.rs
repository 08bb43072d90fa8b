//! Connects to the leaders and coordinators of a cluster whose nodes may be down.

use anyhow::{Context, Result, ensure};
use thalweg_wire::Str;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::metadata_response::MetadataResponsePartition;
use thalweg_wire::messages::{
    CreateTopicsRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse,
};

use crate::harness::Client;

/// The ports of the nodes, in the order of their ids.
pub(super) struct Routes(pub(super) Vec<u16>);

/// Fails unless this is the error code for success.
pub(super) fn succeeded(code: i16) -> Result<()> {
    ensure!(code == 0, "error {code}");
    Ok(())
}

impl Routes {
    pub(super) fn node(&self, id: i32) -> Result<Client> {
        let at = usize::try_from(id - 1).context("there is no leader")?;
        Ok(Client::connect(self.0[at])?)
    }

    pub(super) fn metadata(&self) -> Result<MetadataResponse> {
        self.metadata_at(1)
    }

    fn metadata_at(&self, node: i32) -> Result<MetadataResponse> {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        Ok(self.node(node)?.call(&request, 9)?)
    }

    /// Connects to the leader of a topic's only partition.
    pub(super) fn leader(&self, name: &str) -> Result<Client> {
        self.node(self.partition(name)?.leader_id)
    }

    pub(super) fn partition(&self, name: &str) -> Result<MetadataResponsePartition> {
        let topics = self.metadata()?.topics;
        let topic = topics
            .iter()
            .find(|topic| topic.name.as_deref() == Some(name));
        let partition = topic.and_then(|topic| topic.partitions.first());
        partition
            .cloned()
            .with_context(|| format!("{name} does not exist"))
    }

    /// Connects to the coordinator of a group (key type 0) or of a transactional id (1).
    pub(super) fn coordinator(&self, key_type: i8, key: &str) -> Result<Client> {
        let request = FindCoordinatorRequest {
            key: Str::from(key),
            key_type,
            ..FindCoordinatorRequest::default()
        };
        let response = self.node(1)?.call(&request, 2)?;
        succeeded(response.error_code)?;
        self.node(response.node_id)
    }

    /// Creates a topic with one partition on all nodes. `configs` has `NAME=VALUE` words.
    pub(super) fn create(&self, name: &str, configs: &str) -> Result<()> {
        let configs = configs
            .split(' ')
            .filter_map(|config| config.split_once('='));
        let configs = configs.map(|(name, value)| CreatableTopicConfig {
            name: Str::from(name),
            value: Some(Str::from(value)),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: Str::from(name),
                num_partitions: 1,
                replication_factor: i16::try_from(self.0.len())?,
                configs: configs.collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: 10_000,
            ..CreateTopicsRequest::default()
        };
        succeeded(self.node(1)?.call(&request, 7)?.topics[0].error_code)
    }

    /// Fails unless every partition, internal ones included, has a leader and all its replicas.
    /// Each node must know that, because a share group gets no records from one that cannot find
    /// the share coordinator.
    pub(super) fn check_online(&self) -> Result<()> {
        (1..=i32::try_from(self.0.len())?).try_for_each(|node| self.check_online_at(node))
    }

    fn check_online_at(&self, node: i32) -> Result<()> {
        for topic in self.metadata_at(node)?.topics {
            for partition in &topic.partitions {
                let is_whole = partition.isr_nodes.len() == partition.replica_nodes.len();
                ensure!(
                    partition.leader_id > 0 && is_whole,
                    "{:?} is offline for node {node}: {partition:?}",
                    topic.name
                );
            }
        }
        Ok(())
    }
}
