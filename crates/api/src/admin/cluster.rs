//! The health of the cluster.

use std::collections::BTreeMap;

use axum::Json;
use serde::Serialize;
use thalweg_client::check;
use thalweg_metadata::record::Role;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_wire::messages::{DescribeClusterRequest, DescribeProblemsRequest};
use utoipa::ToSchema;

use super::leaders::{self, Fault, name_of};
use super::{allows, image, is_internal};
use crate::caller::Caller;
use crate::error::ApiResult;

/// Counts cover the topics that the caller may describe.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct Cluster {
    id: String,
    /// The version of the node that responds.
    version: String,
    /// Whether all brokers and controllers are up, all replicas are in sync, and there are no
    /// problems.
    healthy: bool,
    /// What is wrong with nodes that are up. Empty without DESCRIBE on the cluster.
    problems: Vec<Problem>,
    brokers: Vec<Broker>,
    /// The voters of the metadata quorum, and other dedicated controllers.
    controllers: Vec<Controller>,
    /// Without internal topics.
    topics: usize,
    /// With those of internal topics.
    partitions: usize,
    leaderless_partitions: usize,
    under_replicated_partitions: usize,
    /// Those with fewer replicas in sync than `min.insync.replicas`, which refuse `acks=all`.
    under_min_in_sync_partitions: usize,
    /// Partitions that are moving to other brokers. That does not make them under-replicated.
    reassigning_partitions: usize,
}

#[derive(Serialize, ToSchema)]
struct Problem {
    /// The node that reports it.
    node: i32,
    /// As in the metric `thalweg_problems`.
    kind: String,
    message: String,
}

#[derive(Serialize, ToSchema)]
struct Controller {
    id: i32,
    /// Whether it is no broker.
    dedicated: bool,
    voter: bool,
    up: bool,
}

#[derive(Serialize, ToSchema)]
struct Broker {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    up: bool,
    in_maintenance: bool,
    leaders: usize,
    replicas: usize,
}

/// Describes the brokers and controllers, and counts partitions that lack a leader or replicas.
#[utoipa::path(get, path = "/cluster", operation_id = "describe_cluster", tag = "cluster", responses((status = OK, body = Cluster)))]
pub(super) async fn describe(caller: Caller) -> ApiResult<Json<Cluster>> {
    let (node, client) = (&caller.guard.node, caller.client());
    let waiting = node.image_while_waiting();
    let is_serving = waiting.is_none();
    let image = waiting.map_or_else(|| image(&caller), Ok)?;
    let visible: Vec<_> = image
        .topics()
        .filter(|it| allows(&caller, Operation::Describe, &it.name))
        .collect();
    let names: Vec<&str> = (visible.iter().filter(|it| it.view_of.is_none()))
        .map(|it| &*it.name)
        .collect();
    // This comes first, because it also makes the node check which other nodes are up.
    let topics = leaders::topic_metadata(&client, &names).await?;

    let request = DescribeClusterRequest {
        include_fenced_brokers: true,
        ..Default::default()
    };
    let response = client.send(&request).await?;
    check(response.error_code, "cannot describe the cluster")?;
    let brokers = response.brokers.into_iter().map(|it| Broker {
        id: it.broker_id,
        host: it.host.into(),
        port: it.port,
        rack: it.rack.map(String::from),
        up: !it.is_fenced,
        in_maintenance: image
            .node_in_maintenance()
            .is_some_and(|node| node.0 == it.broker_id),
        leaders: 0,
        replicas: 0,
    });
    let mut brokers: BTreeMap<_, _> = brokers.map(|it| (it.id, it)).collect();
    let mut cluster = Cluster {
        id: response.cluster_id.into(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        topics: visible.iter().filter(|it| !is_internal(&it.name)).count(),
        ..Cluster::default()
    };
    for (id, _) in image.quorum().members() {
        let dedicated = image.quorum().role(id) == Role::Controller;
        let voter = image.quorum().voters().contains(&id);
        if dedicated || voter {
            cluster.controllers.push(Controller {
                id: id.0,
                dedicated,
                voter,
                up: node.is_live(id.0).await,
            });
        }
    }
    for topic in &topics {
        for partition in &topic.partitions {
            for id in &partition.replica_nodes {
                if let Some(broker) = brokers.get_mut(id) {
                    broker.replicas += 1;
                    broker.leaders += usize::from(partition.leader_id == *id);
                }
            }
            let assignment = leaders::assignment(&image, topic.topic_id, partition);
            let reassignment = assignment.and_then(|it| it.reassignment());
            cluster.reassigning_partitions += usize::from(reassignment.is_some());
            let count = |fault: Fault| {
                usize::from(fault.affects(partition, assignment, || {
                    node.min_in_sync(&image, name_of(topic))
                }))
            };
            cluster.partitions += 1;
            cluster.leaderless_partitions += count(Fault::Leaderless);
            cluster.under_replicated_partitions += count(Fault::UnderReplicated);
            cluster.under_min_in_sync_partitions += count(Fault::UnderMinInSync);
        }
    }

    cluster.problems = problems(&caller).await?;
    cluster.healthy = is_serving
        && cluster.problems.is_empty()
        && brokers.values().all(|it| it.up)
        && cluster.controllers.iter().all(|it| it.up)
        && cluster.leaderless_partitions + cluster.under_replicated_partitions == 0;
    cluster.brokers = brokers.into_values().collect();
    Ok(Json(cluster))
}

async fn problems(caller: &Caller) -> ApiResult<Vec<Problem>> {
    // Checked here first: the console polls every few seconds, and each denial would be an audit
    // event.
    let (node, resource) = (&caller.guard.node, (ResourceType::Cluster, "kafka-cluster"));
    if !node.allows(&caller.identity, Operation::Describe, resource) {
        return Ok(Vec::new());
    }

    let response = caller
        .client()
        .send(&DescribeProblemsRequest::default())
        .await?;
    check(response.error_code, "cannot describe the problems of nodes")?;
    let problems = response.problems.into_iter().map(|it| Problem {
        node: it.node_id,
        kind: it.kind.into(),
        message: it.message.into(),
    });
    Ok(problems.collect())
}
