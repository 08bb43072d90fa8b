//! The offsets between which a topic's partitions can be read, for readers that merge them.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use serde::{Deserialize, Serialize};
use thalweg_client::OffsetAt;
use thalweg_model::Timestamp;
use utoipa::ToSchema;

use super::cursor::Cursor;
use crate::admin::leaders::Reachable;
use crate::caller::Caller;
use crate::error::ApiResult;
use crate::extract::Query;

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Scope {
    /// Only this partition.
    partition: Option<i32>,
    /// Also find this time, in milliseconds since 1970.
    time: Option<i64>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Extent {
    partitions: Vec<Readable>,
    /// The partitions that are missing above, because they have no leader.
    leaderless: Vec<i32>,
    /// Reads what follows the ends of `partitions`.
    cursor: String,
}

#[derive(Serialize, ToSchema)]
struct Readable {
    partition: i32,
    start: i64,
    /// After the last record that no open transaction holds back.
    end: i64,
    /// With `time`: the first offset of that time or later, or else the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    at_time: Option<i64>,
}

/// Returns the offsets between which each partition has committed records.
#[utoipa::path(get, path = "/topics/{topic}/offsets", operation_id = "list_offsets", tag = "records", params(("topic" = String, Path), Scope),
    responses((status = OK, body = Extent)))]
pub(super) async fn describe(
    caller: Caller,
    Path(topic): Path<String>,
    Query(Scope { partition, time }): Query<Scope>,
) -> ApiResult<Json<Extent>> {
    let client = caller.client();
    let Reachable { led, leaderless } = Reachable::find(&client, &topic, partition).await?;
    let offsets = |at| client.list_offsets(&topic, &led, at);
    let starts = offsets(OffsetAt::Earliest).await?;
    let ends = offsets(OffsetAt::LastStable).await?;
    let found = match time {
        Some(time) => offsets(OffsetAt::Time(Timestamp(time.max(0)))).await?,
        None => BTreeMap::new(),
    };

    let partitions = Vec::from_iter(led.iter().map(|&partition| {
        let offset_in = |all: &BTreeMap<i32, Option<i64>>| all.get(&partition).copied().flatten();
        let start = offset_in(&starts).unwrap_or(0);
        let end = offset_in(&ends).unwrap_or(0).max(start);
        Readable {
            partition,
            start,
            end,
            at_time: time.map(|_| offset_in(&found).unwrap_or(end).clamp(start, end)),
        }
    }));
    let cursor = Cursor {
        topic: client.topic(&topic).await?.id,
        is_whole_topic: partition.is_none() && leaderless.is_empty(),
        next: partitions.iter().map(|it| (it.partition, it.end)).collect(),
    };
    Ok(Json(Extent {
        partitions,
        leaderless,
        cursor: cursor.to_string(),
    }))
}
