//! Plans and submits reassignments from the command line, for clusters whose controller has no
//! balancer: Apache Kafka. Sizes and disks are not considered.

use std::collections::BTreeMap;

use thalweg_model::BrokerId;
use thalweg_planner::{Cluster, Goal, Mobility, Node, Partition, Topic};
use thalweg_wire::Str;
use thalweg_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use thalweg_wire::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, MetadataResponse,
};
use tokio::time::{Instant, sleep};

use super::assignments::{ongoing_reassignments, target_metadata};
use super::balancer::{POLL_INTERVAL, Preview, ReassignmentRow};
use crate::client::check_text;
use crate::commands::checks::Failures;
use crate::failure::Failure;
use crate::limits::{REASSIGNMENT_NOTICE_INTERVAL, REASSIGNMENTS_PER_REQUEST};
use crate::output::counted;
use crate::session::Session;

/// Waits for the reassignments in progress, and plans the goals down to `lowest`.
pub(super) async fn plan(
    session: &mut Session,
    nodes: Vec<Node>,
    replicas_min: impl Fn(&str) -> usize,
    lowest: Goal,
) -> Result<Preview, Failure> {
    await_reassignments(session, 0).await?;
    let metadata = target_metadata(session).await?;
    let topics = metadata.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| Partition {
            replicas: partition
                .replica_nodes
                .iter()
                .copied()
                .map(BrokerId)
                .collect(),
            bytes: 0,
            mobility: Mobility::Free,
        });
        Topic {
            partitions: partitions.collect(),
            // The controller manages the replication factor of internal topics.
            replicas_min: if topic.is_internal {
                0
            } else {
                replicas_min(topic.name.as_deref().unwrap_or_default())
            },
        }
    });
    let cluster = Cluster {
        nodes,
        topics: topics.collect(),
        disk_percent_max: 100,
    };

    let plan = thalweg_planner::plan(&cluster, lowest);
    let rows = plan.moves.iter().map(|planned| {
        let topic = &metadata.topics[planned.topic];
        let partition = &topic.partitions[planned.partition];
        ReassignmentRow {
            topic: topic.name.as_deref().unwrap_or_default().to_owned(),
            partition: partition.partition_index,
            from: partition.replica_nodes.clone(),
            to: planned.to.iter().map(|node| node.0).collect(),
            reason: planned.goal.reason().to_owned(),
            bytes: None,
            copied_bytes: None,
        }
    });
    Ok(Preview {
        rows: rows.collect(),
        moves: plan.moves.len().try_into().unwrap_or(i32::MAX),
        notices: Vec::new(),
        stalls: plan
            .obstacles
            .iter()
            .map(|(obstacle, &count)| obstacle.describe(count))
            .collect(),
    })
}

/// Reassigns a few partitions at a time, so that clients keep most of the bandwidth, and waits for
/// completion.
pub(super) async fn reassign(
    session: &mut Session,
    rows: &[ReassignmentRow],
) -> Result<(), Failure> {
    let mut failed = Failures::default();
    for chunk in rows.chunks(REASSIGNMENTS_PER_REQUEST) {
        await_reassignments(session, REASSIGNMENTS_PER_REQUEST / 2).await?;
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for row in chunk {
            topics
                .entry(&row.topic)
                .or_default()
                .push(ReassignablePartition {
                    partition_index: row.partition,
                    replicas: Some(row.to.clone()),
                });
        }
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| ReassignableTopic {
                name: Str::from(name),
                partitions,
            });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: session.client.timeout_ms(),
            topics: topics.collect(),
            ..AlterPartitionReassignmentsRequest::default()
        };

        let response = session.client.send(&request).await?;
        check_text(
            response.error_code,
            response.error_message.as_ref(),
            "cannot reassign partitions",
        )?;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let subject = format!(
                    "cannot reassign {}-{}",
                    topic.name.as_str(),
                    partition.partition_index
                );
                failed.record(check_text(
                    partition.error_code,
                    partition.error_message.as_ref(),
                    &subject,
                ));
            }
        }
    }

    await_reassignments(session, 0).await?;
    failed.finish(|failure| session.out.failure(&failure))
}

/// Waits until at most `remaining_max` reassignments are in progress.
async fn await_reassignments(session: &mut Session, remaining_max: usize) -> Result<(), Failure> {
    let mut last_notice = Instant::now();
    loop {
        let response = ongoing_reassignments(session).await?;
        let remaining: usize = response
            .topics
            .iter()
            .map(|topic| topic.partitions.len())
            .sum();
        if remaining <= remaining_max {
            return Ok(());
        }
        if last_notice.elapsed() > REASSIGNMENT_NOTICE_INTERVAL {
            last_notice = Instant::now();
            let remaining = counted(i64::try_from(remaining).unwrap_or(i64::MAX), "partition");
            session
                .out
                .notice(format!("reassignment of {remaining} in progress"));
            let metadata = session.client.metadata(None, false).await?;
            if let Some(name) = first_leaderless(&response, &metadata) {
                session.out.notice(format!(
                    "{name} has no leader to copy from: start its nodes, delete the topic, or accept the loss with `thalweg cluster elect --unclean`"
                ));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn first_leaderless(
    ongoing: &ListPartitionReassignmentsResponse,
    metadata: &MetadataResponse,
) -> Option<String> {
    ongoing.topics.iter().find_map(|topic| {
        let mut topics = metadata.topics.iter();
        let known = topics.find(|candidate| candidate.name.as_ref() == Some(&topic.name))?;
        let leaderless = known
            .partitions
            .iter()
            .filter(|partition| partition.leader_id < 0);
        let is_reassigning = |index: &i32| {
            topic
                .partitions
                .iter()
                .any(|partition| partition.partition_index == *index)
        };
        let index = leaderless
            .map(|partition| partition.partition_index)
            .find(is_reassigning)?;
        Some(format!("{}-{index}", topic.name.as_str()))
    })
}
