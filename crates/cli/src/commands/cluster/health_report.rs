//! The checks behind `thalweg cluster health`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::describe_problems_response::ClusterProblem;
use thalweg_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use thalweg_wire::messages::describe_quorum_response::PartitionData as Quorum;
use thalweg_wire::messages::{
    DescribeClusterRequest, DescribeProblemsRequest, DescribeProblemsResponse,
    DescribeQuorumRequest, MetadataResponse,
};

use super::leaderless::unreachable;
use super::moving::MovingPartitions;
use crate::client::{Client, ClientError, check};
use crate::commands::settings::{of_topics, view_sources};
use crate::output::counted;

/// The pause between two checks.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The request timeout of repeated checks, so that one stalled broker does not use up the whole
/// wait.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// Without a controller, a broker holds DescribeQuorum until it times out.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
/// A voter that is behind and has not fetched for this long is down.
const VOTER_TIMEOUT_MS: i64 = 10_000;

/// The state of a cluster, as far as the principal may describe it.
#[derive(Default, PartialEq, Eq, Serialize)]
pub(crate) struct Report {
    pub(crate) healthy: bool,
    pub(crate) reasons: Vec<String>,
    pub(crate) controller: Option<i32>,
    pub(crate) quorum_voters: Vec<i32>,
    pub(crate) brokers_up: BTreeSet<i32>,
    pub(crate) nodes_down: BTreeSet<i32>,
    pub(crate) leaderless_partitions: Vec<String>,
    pub(crate) under_replicated_partitions: Vec<String>,
    pub(crate) under_min_isr_partitions: Vec<String>,
    /// Partitions that are moving to other brokers, which is no fault.
    pub(crate) reassigning_partitions: Vec<String>,
    /// Checks that the broker does not support or authorize.
    pub(crate) not_checked: Vec<String>,
}

impl Report {
    pub(crate) fn unreachable(error: &ClientError) -> Self {
        Self {
            reasons: vec![error.to_string()],
            ..Self::default()
        }
    }

    pub(crate) async fn collect(client: &Client) -> Result<Self, ClientError> {
        let (metadata, moving) = match MovingPartitions::with_metadata(client).await {
            Err(error) if error.is_waiting_node() => return Ok(Self::of_waiting(client).await),
            described => described?,
        };
        let mut report = Self::default();

        report.check_brokers(client, &metadata).await?;
        report.check_partitions(client, &metadata, &moving).await?;
        report.check_quorum(client, &metadata).await?;
        report.check_problems(client).await?;
        for (count, noun, condition) in [
            (report.nodes_down.len(), "node", "down"),
            (
                report.leaderless_partitions.len(),
                "partition",
                "without a leader",
            ),
            (
                report.under_replicated_partitions.len(),
                "partition",
                "under-replicated",
            ),
            (
                report.under_min_isr_partitions.len(),
                "partition",
                "below min.insync.replicas",
            ),
        ] {
            if count > 0 {
                let count = counted(i64::try_from(count).unwrap_or(i64::MAX), noun);
                report.reasons.push(format!("{count} {condition}"));
            }
        }

        report.healthy = report.reasons.is_empty();
        Ok(report)
    }

    /// The report for nodes whose start waits for other nodes. They describe only their problems.
    async fn of_waiting(client: &Client) -> Self {
        let (mut reasons, mut not_checked) = (BTreeSet::new(), BTreeSet::new());
        for node in client.bootstrap_nodes().await {
            let response = node.send(&DescribeProblemsRequest::default()).await;
            match response.and_then(checked_problems) {
                Ok(problems) => reasons.extend(problems.iter().map(|it| it.message.to_string())),
                Err(error) => not_checked.extend([error.to_string()]),
            }
        }
        if reasons.is_empty() {
            reasons.insert("the broker is waiting for other nodes; its log says why".to_owned());
        }
        not_checked.insert("brokers and partitions, until a broker serves clients".to_owned());
        Self {
            reasons: reasons.into_iter().collect(),
            not_checked: not_checked.into_iter().collect(),
            ..Self::default()
        }
    }

    /// A starting broker is registered a moment before it accepts clients.
    pub(super) async fn check_listeners(&mut self, client: &Client) {
        for &id in &self.brokers_up {
            if let Err(error) = client.broker(id).await {
                self.reasons.push(format!("broker {id}: {error}"));
                self.healthy = false;
            }
        }
    }

    async fn check_brokers(
        &mut self,
        client: &Client,
        metadata: &MetadataResponse,
    ) -> Result<(), ClientError> {
        self.brokers_up = metadata
            .brokers
            .iter()
            .map(|broker| broker.node_id)
            .collect();
        self.nodes_down = &unreachable(metadata) - &self.brokers_up;
        // Version 2 lists fenced brokers, including those without replicas (KIP-1073).
        if client
            .any()
            .await?
            .version_of(ApiKey::DescribeCluster)
            .is_ok_and(|version| version >= 2)
        {
            let request = DescribeClusterRequest {
                include_fenced_brokers: true,
                ..Default::default()
            };
            let response = client.send(&request).await?;
            check(response.error_code, "cannot describe the cluster")?;
            for broker in response.brokers.iter().filter(|broker| broker.is_fenced) {
                self.brokers_up.remove(&broker.broker_id);
                self.nodes_down.insert(broker.broker_id);
            }
        }
        Ok(())
    }

    async fn check_partitions(
        &mut self,
        client: &Client,
        metadata: &MetadataResponse,
        moving: &MovingPartitions,
    ) -> Result<(), ClientError> {
        self.reassigning_partitions = moving.names();
        let names = || {
            metadata
                .topics
                .iter()
                .filter_map(|topic| topic.name.as_deref())
        };
        let views = view_sources(client, names()).await?;
        let minimums = of_topics(client, names(), "min.insync.replicas").await?;
        let mut unchecked = 0;

        let mut sole_copies = BTreeMap::<i32, i64>::new();
        for topic in &metadata.topics {
            let Some(name) = topic
                .name
                .as_deref()
                .filter(|name| !views.contains_key(*name))
            else {
                continue;
            };
            let minimum = minimums
                .get(name)
                .and_then(|value| value.parse::<usize>().ok());
            unchecked += i64::from(minimum.is_none());
            for partition in &topic.partitions {
                let in_sync = partition
                    .isr_nodes
                    .iter()
                    .filter(|node| !self.nodes_down.contains(node))
                    .count();
                let factor = moving.replication_factor(
                    name,
                    partition.partition_index,
                    &partition.replica_nodes,
                );
                if let ([only], 2..) = (&partition.isr_nodes[..], factor) {
                    *sole_copies.entry(*only).or_default() += 1;
                }
                // Brokers never require more replicas than the partition has.
                let required = minimum.unwrap_or(0).min(factor);
                for (applies, found) in [
                    (
                        !self.brokers_up.contains(&partition.leader_id),
                        &mut self.leaderless_partitions,
                    ),
                    (in_sync < factor, &mut self.under_replicated_partitions),
                    (in_sync < required, &mut self.under_min_isr_partitions),
                ] {
                    found.extend(applies.then(|| format!("{name}-{}", partition.partition_index)));
                }
            }
        }

        self.reasons
            .extend(sole_copies.into_iter().map(|(node, count)| {
                format!(
                    "committed records of {} may exist only on node {node}: do not wipe its data",
                    counted(count, "partition")
                )
            }));
        self.leaderless_partitions.sort();
        self.under_replicated_partitions.sort();
        self.under_min_isr_partitions.sort();
        if unchecked > 0 {
            self.not_checked.push(format!(
                "cannot describe min.insync.replicas of {}",
                counted(unchecked, "topic")
            ));
        }
        Ok(())
    }

    /// Checks for nodes that cannot write, damaged replicas and so on. Only Thalweg brokers report
    /// these.
    async fn check_problems(&mut self, client: &Client) -> Result<(), ClientError> {
        match problems(client).await {
            Ok(problems) => self
                .reasons
                .extend(problems.iter().map(|problem| problem.message.to_string())),
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                self.not_checked.push(error.to_string());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn check_quorum(
        &mut self,
        client: &Client,
        metadata: &MetadataResponse,
    ) -> Result<(), ClientError> {
        if metadata.controller_id < 0 {
            self.reasons.push("no active controller".to_owned());
            return Ok(());
        }
        match describe_quorum(client).await {
            Ok(quorum) => self.check_voters(&quorum),
            Err(error) if error.is_transient() => {
                self.reasons.push(format!("no active controller: {error}"));
            }
            Err(error)
                if matches!(error, ClientError::Unsupported { .. })
                    || error.code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
            {
                self.not_checked.push(error.to_string());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Dedicated controllers appear in no other response.
    fn check_voters(&mut self, quorum: &Quorum) {
        self.controller = Some(quorum.leader_id);
        let voters = &quorum.current_voters;
        let newest = voters
            .iter()
            .map(|voter| voter.last_fetch_timestamp)
            .max()
            .unwrap_or(0);
        for voter in voters {
            self.quorum_voters.push(voter.replica_id);
            if !self.brokers_up.contains(&voter.replica_id)
                && voter.log_end_offset < quorum.high_watermark
                && newest.saturating_sub(voter.last_fetch_timestamp) > VOTER_TIMEOUT_MS
            {
                self.nodes_down.insert(voter.replica_id);
            }
        }
        self.quorum_voters.sort_unstable();
    }
}

/// The problems that the nodes report. Empty if the broker does not support the request.
pub(super) async fn problems(client: &Client) -> Result<Vec<ClusterProblem>, ClientError> {
    match client.send(&DescribeProblemsRequest::default()).await {
        Ok(response) => checked_problems(response),
        Err(ClientError::Unsupported { .. }) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn checked_problems(
    response: DescribeProblemsResponse,
) -> Result<Vec<ClusterProblem>, ClientError> {
    check(response.error_code, "cannot describe the problems of nodes")?;
    Ok(response.problems)
}

async fn describe_quorum(client: &Client) -> Result<Quorum, ClientError> {
    const SUBJECT: &str = "cannot describe the metadata quorum";
    let request = DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![PartitionData { partition_index: 0 }],
        }],
    };

    let response = client
        .any()
        .await?
        .send_within(&request, QUORUM_TIMEOUT.min(client.timeout()))
        .await?;
    check(response.error_code, SUBJECT)?;
    let quorum = response
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next()
        .unwrap_or_default();
    check(quorum.error_code, SUBJECT)?;
    Ok(quorum)
}
