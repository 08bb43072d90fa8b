//! The end offsets of all topics, whose growth is the cluster's throughput.

use std::collections::BTreeMap;

use axum::Json;
use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::{Client, ClientError};
use thalweg_model::acl::Operation;
use thalweg_wire::messages::ListOffsetsRequest;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::listing::DETAILS_TIMEOUT;
use super::usage::LATEST;
use super::{allows, image};
use crate::caller::Caller;
use crate::error::ApiResult;

/// Topics in one request. A leader serves producers between two requests.
const TOPICS_PER_REQUEST: usize = 200;

#[derive(Serialize, ToSchema)]
pub(super) struct EndOffsets {
    /// The sum of each topic's end offsets; null while one of its partitions does not report.
    topics: BTreeMap<String, Option<i64>>,
}

/// Sums the end offsets of each topic that the caller may describe, without views and internal topics.
#[utoipa::path(get, path = "/cluster/offsets", operation_id = "sum_end_offsets", tag = "cluster", responses((status = OK, body = EndOffsets)))]
pub(super) async fn end_offsets(caller: Caller) -> ApiResult<Json<EndOffsets>> {
    let image = image(&caller)?;
    let topics = image.topics().filter(|of| {
        of.view_of.is_none() && !of.is_internal() && allows(&caller, Operation::Describe, &of.name)
    });
    let topics: Vec<_> = topics.collect();
    let mut leaders: BTreeMap<i32, Led> = BTreeMap::new();
    for (position, topic) in topics.iter().enumerate() {
        for (index, partition) in topic.indexed() {
            let Some(leader) = partition.leader else {
                continue;
            };
            let led = leaders.entry(leader.0).or_default();
            let asked = ListOffsetsPartition {
                partition_index: index.0,
                timestamp: LATEST,
                ..Default::default()
            };
            match led.last_mut() {
                Some((last, of)) if *last == position => of.partitions.push(asked),
                _ => led.push((
                    position,
                    ListOffsetsTopic {
                        name: (&*topic.name).into(),
                        partitions: vec![asked],
                    },
                )),
            }
        }
    }
    let client = caller.client();
    let asked = leaders
        .iter()
        .map(|(&id, led)| timeout(DETAILS_TIMEOUT, of_leader(&client, id, led)));
    // For each topic, the partitions that have reported and their sum.
    let mut sums = vec![(0, 0_i64); topics.len()];
    for (position, offset) in join_all(asked)
        .await
        .into_iter()
        .flatten()
        .flatten()
        .flatten()
    {
        let (count, sum) = &mut sums[position];
        (*count, *sum) = (*count + 1, sum.saturating_add(offset));
    }
    let complete = topics.iter().zip(sums).map(|(topic, (count, sum))| {
        (
            topic.name.to_string(),
            (count == topic.partitions.len()).then_some(sum),
        )
    });
    Ok(Json(EndOffsets {
        topics: complete.collect(),
    }))
}

/// What one broker leads, in the order of the topics and with each topic's position.
type Led = Vec<(usize, ListOffsetsTopic)>;

/// The end offset of each partition that reports one, with its topic's position.
async fn of_leader(
    client: &Client,
    leader: i32,
    led: &Led,
) -> Result<Vec<(usize, i64)>, ClientError> {
    let (connection, mut offsets) = (client.broker(leader).await?, Vec::new());
    for chunk in led.chunks(TOPICS_PER_REQUEST) {
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: chunk.iter().map(|(_, topic)| topic.clone()).collect(),
            timeout_ms: client.timeout_ms(),
            isolation_level: 0,
        };
        let positions: BTreeMap<_, _> = chunk
            .iter()
            .map(|(at, of)| (of.name.as_str(), *at))
            .collect();
        for topic in connection.send(&request).await?.topics {
            let position = positions.get(topic.name.as_str());
            let found = topic.partitions.iter().filter(|of| of.error_code == 0);
            offsets.extend(found.filter_map(|of| Some((*position?, of.offset))));
        }
    }
    Ok(offsets)
}
