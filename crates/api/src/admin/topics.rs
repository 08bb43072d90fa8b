//! Listing, describing, creating and deleting topics and views.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_client::transforms::{CHAIN_CONFIGS, TransformStatus};
use thalweg_client::{Client, check_text};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::ConfigResource;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::metadata_response::MetadataResponseTopic;
use utoipa::ToSchema;

use super::configs::{Setting, check_count};
use super::leaders::{self, Fault, name_of};
use super::listing::{DETAILS_TIMEOUT, FULL_SCAN_TIMEOUT, Listing, Paging};
use super::usage::{UsageField, Usages};
use super::{allows, image, is_internal};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::{Body, Query};

const SORTABLE: &[&str] = &[
    "name",
    "records",
    "bytes",
    "partition_count",
    "replication_factor",
];

/// Sums are null while a partition does not report, and for a view, which has only the offsets of
/// its source.
#[derive(Serialize, ToSchema)]
pub(super) struct Topic {
    name: String,
    /// Whether it belongs to the brokers, the schema registry or workers.
    internal: bool,
    /// The source of a view, if the caller may describe the view's configs.
    view_of: Option<String>,
    partition_count: usize,
    replication_factor: usize,
    leaderless_partitions: usize,
    under_replicated_partitions: usize,
    under_min_in_sync_partitions: usize,
    /// The sum of the end offsets. Its growth is the rate of records.
    end_offsets: Option<i64>,
    /// Offsets from start to end. Compaction and transactions leave fewer records.
    records: Option<i64>,
    /// On the leaders' disks, if the caller may describe the cluster.
    bytes: Option<i64>,
    /// Not in lists.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    partitions: Vec<Partition>,
    /// Not in lists, and only if the caller may describe the topic's configs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    transforms: Vec<Transform>,
}

/// The records of a transform on all brokers, since it was set or each of them was started.
#[derive(Serialize, ToSchema)]
struct Transform {
    /// `produce`, `view`, or `client` for the chains that Fluvio clients send.
    kind: String,
    read: u64,
    passed: u64,
    filtered: u64,
    failed: u64,
    last_error: Option<String>,
    /// Milliseconds since 1970.
    last_error_ms: Option<i64>,
    /// The brokers that did not report.
    missing_brokers: Vec<i32>,
}

impl From<TransformStatus> for Transform {
    fn from(status: TransformStatus) -> Self {
        Self {
            kind: status.kind,
            read: status.read,
            passed: status.passed,
            filtered: status.filtered,
            failed: status.failed,
            last_error: status.last_error,
            last_error_ms: status.last_error_ms,
            missing_brokers: status.missing_brokers,
        }
    }
}

#[derive(Serialize, ToSchema)]
struct Partition {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    /// The replicas that a reassignment is adding.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    adding: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    bytes: Option<i64>,
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Kinds {
    /// Include internal topics.
    #[serde(default)]
    internal: bool,
    /// Only views.
    #[serde(default)]
    views: bool,
    /// Only topics with a partition that has this fault, including internal ones.
    #[param(inline)]
    fault: Option<Fault>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTopic {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    /// With `view.source` the topic is a view.
    #[serde(default)]
    configs: BTreeMap<String, Setting>,
}

fn count_affected(
    caller: &Caller,
    image: &MetadataImage,
    topic: &MetadataResponseTopic,
    fault: Fault,
) -> usize {
    let min_in_sync = || caller.guard.node.min_in_sync(image, name_of(topic));
    let partitions = topic.partitions.iter();
    partitions
        .filter(|it| {
            fault.affects(
                it,
                leaders::assignment(image, topic.topic_id, it),
                min_in_sync,
            )
        })
        .count()
}

async fn describe_topics(
    caller: &Caller,
    client: &Client,
    topics: Vec<MetadataResponseTopic>,
    max_wait: Duration,
) -> ApiResult<Vec<Topic>> {
    let figures = [UsageField::Start, UsageField::End, UsageField::Bytes];
    let usages = Usages::collect(client, &topics, &figures, max_wait).await;

    let image = image(caller)?;
    let topics = topics.into_iter().map(|topic| {
        let [
            leaderless_partitions,
            under_replicated_partitions,
            under_min_in_sync_partitions,
        ] = [
            Fault::Leaderless,
            Fault::UnderReplicated,
            Fault::UnderMinInSync,
        ]
        .map(|fault| count_affected(caller, &image, &topic, fault));

        let name = String::from(topic.name.unwrap_or_default());
        let source = image.source_of(topic.topic_id);
        let is_view = source.is_some();
        let partitions = topic.partitions.into_iter().map(|it| {
            let usage = usages.get(&name, it.partition_index);
            let assignment = leaders::assignment(&image, topic.topic_id, &it);
            let (adding, _) = assignment
                .and_then(|it| it.reassignment())
                .unwrap_or_default();
            Partition {
                partition: it.partition_index,
                leader: (it.leader_id >= 0).then_some(it.leader_id),
                replicas: it.replica_nodes,
                in_sync: it.isr_nodes,
                adding: adding.iter().map(|broker| broker.0).collect(),
                start_offset: usage.start,
                end_offset: usage.end,
                bytes: usage.bytes.filter(|_| !is_view),
            }
        });

        let partitions: Vec<_> = partitions.collect();
        let sum = |part: fn(&Partition) -> Option<i64>| {
            partitions
                .iter()
                .try_fold(0_i64, |sum, it| sum.checked_add(part(it)?))
                .filter(|_| !is_view)
        };
        let source = source.filter(|_| allows(caller, Operation::DescribeConfigs, &name));

        Topic {
            internal: is_internal(&name),
            view_of: source.map(|source| source.name.to_string()),
            partition_count: partitions.len(),
            replication_factor: partitions.first().map_or(0, |it| {
                it.replicas
                    .iter()
                    .filter(|id| !it.adding.contains(id))
                    .count()
            }),
            leaderless_partitions,
            under_replicated_partitions,
            under_min_in_sync_partitions,
            end_offsets: sum(|it| it.end_offset),
            records: sum(|it| Some(it.end_offset? - it.start_offset?)),
            bytes: sum(|it| it.bytes),
            partitions,
            transforms: Vec::new(),
            name,
        }
    });
    Ok(topics.collect())
}

/// Lists the topics that the caller may describe. Sorts by `name`, `records`, `bytes`,
/// `partition_count` or `replication_factor`.
#[utoipa::path(get, path = "/topics", operation_id = "list_topics", tag = "topics", params(Paging, Kinds), responses((status = OK, body = Listing<Topic>)))]
pub(super) async fn list(
    caller: Caller,
    Query(paging): Query<Paging>,
    Query(kinds): Query<Kinds>,
) -> ApiResult<Json<Listing<Topic>>> {
    let (image, client) = (image(&caller)?, caller.client());
    let is_listed = |name: &str, is_view: bool| {
        let is_of_kind = match kinds.fault {
            // A view has no replicas of its own.
            Some(_) => !is_view,
            None => kinds.internal || !is_internal(name),
        };
        is_of_kind
            && (!kinds.views || is_view && allows(&caller, Operation::DescribeConfigs, name))
            && paging.matches_search(name)
            && allows(&caller, Operation::Describe, name)
    };
    let names: Vec<&str> = image
        .topics()
        .filter(|it| is_listed(&it.name, it.view_of.is_some()))
        .map(|it| &*it.name)
        .collect();

    let is_by_name = matches!(paging.sort_field(SORTABLE)?, None | Some("name"));
    let mut listing = if is_by_name && kinds.fault.is_none() {
        let Listing { items, total } = paging.by_name(names)?;
        let topics = leaders::topic_metadata(&client, &items).await?;
        let items = describe_topics(&caller, &client, topics, DETAILS_TIMEOUT).await?;
        Listing { items, total }
    } else {
        let mut topics = leaders::topic_metadata(&client, &names).await?;
        if let Some(fault) = kinds.fault {
            topics.retain(|topic| count_affected(&caller, &image, topic, fault) > 0);
        }
        let all = describe_topics(&caller, &client, topics, FULL_SCAN_TIMEOUT).await?;
        paging.sorted(all, SORTABLE)?
    };
    for topic in &mut listing.items {
        topic.partitions.clear();
    }
    Ok(Json(listing))
}

/// Describes a topic and its partitions.
#[utoipa::path(get, path = "/topics/{topic}", operation_id = "describe_topic", tag = "topics", params(("topic" = String, Path)), responses((status = OK, body = Topic)))]
pub(super) async fn describe(caller: Caller, Path(name): Path<String>) -> ApiResult<Json<Topic>> {
    let client = caller.client();
    client.topic(&name).await?;
    let topics = leaders::topic_metadata(&client, &[&name]).await?;
    let mut topics = describe_topics(&caller, &client, topics, DETAILS_TIMEOUT).await?;
    let image = image(&caller)?;
    let configs = image.configs(&ConfigResource::Topic(name.as_str().into()));
    if let Some(topic) = topics.last_mut()
        && CHAIN_CONFIGS.iter().any(|key| configs.contains_key(*key))
        && allows(&caller, Operation::DescribeConfigs, &name)
    {
        let status = client.transform_status(&name).await?;
        topic.transforms = status.into_iter().map(Transform::from).collect();
    }
    topics
        .pop()
        .map(Json)
        .ok_or_else(|| ApiError::not_found(format!("topic '{name}' does not exist")))
}

/// Creates a topic or a view.
#[utoipa::path(post, path = "/topics", operation_id = "create_topic", tag = "topics", request_body = NewTopic,
    responses((status = CREATED), (status = CONFLICT, body = ApiError)))]
pub(super) async fn create(caller: Caller, Body(topic): Body<NewTopic>) -> ApiResult<StatusCode> {
    let client = caller.client();
    check_count(topic.configs.len())?;

    let configs = topic
        .configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.text_for(name)),
        });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.name.as_str().into(),
            num_partitions: topic.partitions.unwrap_or(-1),
            replication_factor: topic.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: configs.collect(),
        }],
        timeout_ms: client.timeout_ms(),
        validate_only: false,
    };

    let subject = format!("cannot create topic '{}'", topic.name);
    for result in client.send(&request).await?.topics {
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
    }
    Ok(StatusCode::CREATED)
}

/// Deletes a topic and its records.
#[utoipa::path(delete, path = "/topics/{topic}", operation_id = "delete_topic", tag = "topics", params(("topic" = String, Path)), responses((status = NO_CONTENT)))]
pub(super) async fn delete(caller: Caller, Path(name): Path<String>) -> ApiResult<StatusCode> {
    let client = caller.client();
    client.topic(&name).await?;
    client.delete_topic(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
