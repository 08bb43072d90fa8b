//! Deleting the oldest records of a topic.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use serde::{Deserialize, Serialize};
use thalweg_client::{Bounds, Client, ClientError, OffsetAt, Retry, check};
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_wire::messages::DeleteRecordsRequest;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use utoipa::ToSchema;

use super::leaders::{Reachable, no_partition};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Deletion {
    before: Limit,
    /// By default all.
    partition: Option<i32>,
    /// Only return the offsets.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Limit {
    Latest,
    /// The first record of this time or later, in milliseconds since 1970.
    Time(i64),
    /// The same offset in each partition.
    Offset(i64),
    /// An offset by partition, as from a dry run. Other partitions are left alone.
    Offsets(BTreeMap<i32, i64>),
}

#[derive(Serialize, ToSchema)]
pub(super) struct Cuts {
    partitions: Vec<Cut>,
}

#[derive(Serialize, ToSchema)]
struct Cut {
    partition: i32,
    previous_start_offset: i64,
    start_offset: i64,
    end_offset: i64,
}

/// Deletes the records before an offset or a time, or all. Partitions are not changed atomically.
#[utoipa::path(post, path = "/topics/{topic}/delete-records", operation_id = "delete_records", tag = "topics", params(("topic" = String, Path)),
    request_body = Deletion, responses((status = OK, body = Cuts)))]
pub(super) async fn delete(
    caller: Caller,
    Path(topic): Path<String>,
    Body(deletion): Body<Deletion>,
) -> ApiResult<Json<Cuts>> {
    let client = caller.client();
    let partitions = selected_partitions(&client, &topic, &deletion).await?;
    // Read the end offsets first, so that records that arrive after an empty timestamp lookup are
    // not deleted.
    let bounds = client.bounds(&topic, &partitions).await?;
    let at_time = if let Limit::Time(time) = deletion.before {
        let time = OffsetAt::Time(Timestamp(time.max(0)));
        client.list_offsets(&topic, &partitions, time).await?
    } else {
        BTreeMap::new()
    };

    let mut cuts = BTreeMap::new();
    for (partition, Bounds { start, end }) in bounds {
        let limit = match &deletion.before {
            Limit::Latest => end,
            Limit::Time(_) => {
                (at_time.get(&partition).copied().flatten()).map_or(end, |offset| offset.min(end))
            }
            Limit::Offset(offset) => *offset,
            Limit::Offsets(offsets) => offsets.get(&partition).copied().unwrap_or(start),
        };
        if !(0..=end).contains(&limit) {
            return Err(ApiError::invalid(format!(
                "cannot delete records before offset {limit}: partition {partition} has the offsets {start} to {end}"
            )));
        }
        let cut = Cut {
            partition,
            previous_start_offset: start,
            start_offset: limit.max(start),
            end_offset: end,
        };
        cuts.insert(partition, cut);
    }

    if !deletion.dry_run {
        let mut retry = Retry::within(client.timeout());
        while let Err(error) = delete_once(&client, &topic, &mut cuts).await {
            if error.code() == Some(ErrorCode::PolicyViolation) {
                let message = format!(
                    "cannot delete records of topic '{topic}': its cleanup.policy does not include delete"
                );
                return Err(ApiError::new(422, message));
            }
            client.forget(&topic);
            retry.after(error).await?;
        }
    }
    Ok(Json(Cuts {
        partitions: cuts.into_values().collect(),
    }))
}

async fn selected_partitions(
    client: &Client,
    topic: &str,
    deletion: &Deletion,
) -> ApiResult<Vec<i32>> {
    let Limit::Offsets(offsets) = &deletion.before else {
        let reachable = Reachable::find(client, topic, deletion.partition).await?;
        return reachable.all(topic);
    };
    if deletion.partition.is_some() {
        return Err(ApiError::invalid("give only one of offsets and partition"));
    }
    let described = client.topic(topic).await?;
    let all: Vec<_> = described.partitions.iter().map(|it| it.index).collect();
    match offsets.keys().find(|it| all.binary_search(it).is_err()) {
        Some(&unknown) => Err(no_partition(topic, unknown)),
        None => Ok(offsets.keys().copied().collect()),
    }
}

/// Safe to retry, because a log start offset never decreases.
async fn delete_once(
    client: &Client,
    topic: &str,
    cuts: &mut BTreeMap<i32, Cut>,
) -> Result<(), ClientError> {
    let partitions: Vec<i32> = cuts.keys().copied().collect();
    for (leader, led) in client.by_leader(topic, &partitions).await? {
        let partitions = led.into_iter().map(|index| DeleteRecordsPartition {
            partition_index: index,
            offset: cuts[&index].start_offset,
        });
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: topic.into(),
                partitions: partitions.collect(),
            }],
            timeout_ms: client.timeout_ms(),
        };
        let response = client.broker(leader).await?.send(&request).await?;
        for result in response.topics.iter().flat_map(|it| &it.partitions) {
            let index = result.partition_index;
            let subject = format!("cannot delete records of partition {index} of '{topic}'");
            check(result.error_code, &subject)?;
            if let Some(cut) = cuts.get_mut(&index) {
                cut.start_offset = result.low_watermark;
            }
        }
    }
    Ok(())
}
