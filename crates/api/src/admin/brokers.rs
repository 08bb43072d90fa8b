//! The disk use of one broker.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::Path;
use serde::Serialize;
use thalweg_client::{Connection, check};
use thalweg_metadata::MetadataImage;
use thalweg_model::BrokerId;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::DescribeLogDirsRequest;
use utoipa::ToSchema;

use super::{allows, image};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

const LARGEST_TOPICS: usize = 20;

#[derive(Serialize, ToSchema)]
pub(super) struct Disks {
    directories: Vec<Directory>,
    /// The 20 largest topics that the caller may describe.
    topics: Vec<Stored>,
}

#[derive(Serialize, ToSchema)]
struct Directory {
    path: String,
    replicas: usize,
    /// The size of their records.
    bytes: i64,
    /// The size of the file system that holds the directory.
    total_bytes: Option<i64>,
    /// The free space of that file system.
    usable_bytes: Option<i64>,
}

#[derive(Serialize, ToSchema)]
struct Stored {
    name: String,
    replicas: usize,
    bytes: i64,
}

/// The id of the broker that a path names, which may be down.
pub(super) fn registered(image: &MetadataImage, broker: &str) -> ApiResult<i32> {
    let id = broker.parse::<i32>().ok();
    id.filter(|&id| image.broker(BrokerId(id)).is_some())
        .ok_or_else(|| ApiError::not_found(format!("broker {broker} does not exist")))
}

/// Connects to a broker. Fails if it does not exist or is down.
pub(super) async fn connect(caller: &Caller, broker: &str) -> ApiResult<(i32, Arc<Connection>)> {
    let id = registered(&image(caller)?, broker)?;
    if !caller.guard.node.is_live(id).await {
        return Err(ApiError::new(503, format!("broker {id} is down")));
    }
    Ok((id, caller.client().broker(id).await?))
}

/// Describes a broker's log directories and its largest topics.
#[utoipa::path(get, path = "/brokers/{broker}/disks", operation_id = "describe_disks", tag = "cluster", params(("broker" = i32, Path)),
    responses((status = OK, body = Disks)))]
pub(super) async fn disks(caller: Caller, Path(broker): Path<String>) -> ApiResult<Json<Disks>> {
    let (id, connection) = connect(&caller, &broker).await?;
    let request = DescribeLogDirsRequest { topics: None };
    let response = connection.send(&request).await?;
    let subject = format!("cannot describe the disks of broker {id}");
    check(response.error_code, &subject)?;

    let (image, mut directories) = (image(&caller)?, Vec::new());
    let mut by_name: BTreeMap<&str, (usize, i64)> = BTreeMap::new();
    for log_dir in &response.results {
        let mut directory = Directory {
            path: log_dir.log_dir.as_str().to_owned(),
            replicas: 0,
            bytes: 0,
            total_bytes: (log_dir.total_bytes >= 0).then_some(log_dir.total_bytes),
            usable_bytes: (log_dir.usable_bytes >= 0).then_some(log_dir.usable_bytes),
        };
        for topic in &log_dir.topics {
            // A view has no records of its own.
            if (image.topic(&topic.name)).is_some_and(|it| it.view_of.is_some()) {
                continue;
            }
            let bytes: i64 = topic.partitions.iter().map(|it| it.partition_size).sum();
            directory.replicas += topic.partitions.len();
            directory.bytes += bytes;
            let sums = by_name.entry(topic.name.as_str()).or_default();
            *sums = (sums.0 + topic.partitions.len(), sums.1 + bytes);
        }
        directories.push(directory);
    }

    let mut largest = Vec::from_iter(by_name);
    largest.sort_by_key(|&(_, (_, bytes))| Reverse(bytes));
    let topics = largest
        .into_iter()
        .filter(|(name, _)| allows(&caller, Operation::Describe, name))
        .take(LARGEST_TOPICS)
        .map(|(name, (replicas, bytes))| Stored {
            name: name.to_owned(),
            replicas,
            bytes,
        });
    Ok(Json(Disks {
        directories,
        topics: topics.collect(),
    }))
}
