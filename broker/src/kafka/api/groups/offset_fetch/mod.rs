//! OffsetFetch: returns the committed offsets of one or more groups.
//!
//! Versions: 1-10
//! Behaviour: a partition without a committed offset, or of an unknown group, gets offset -1 and no
//! error.
//! - 2: a null topic list means all topics; group errors have a top-level field.
//! - 5: leader epochs.
//! - 7: `require_stable` waits for in-flight commits, and returns a retriable error while an open
//!   transaction may change the offset.
//! - 8: several groups.
//! - 9: member id and epoch; a consumer protocol member with a stale epoch is rejected.
//! - 10: topic ids replace names.
//!
//! Not done: nothing known.

mod group;

use thalweg_coordinator::messages::Reply as GroupReply;
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use thalweg_wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use thalweg_wire::messages::{OffsetFetchRequest, OffsetFetchResponse};

use self::group::GroupRead;
use crate::coordinators::instances::PendingReply;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::{collect_in_turns, pause};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::OffsetFetch, 1, 10, handle);

/// First version with several groups per request.
const GROUPS_FROM: i16 = 8;
/// First version with a top-level error code.
const GROUP_ERROR_FROM: i16 = 2;

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(request: OffsetFetchRequest, caller: Caller) -> OffsetFetchResponse {
    let stable = request.require_stable;
    if caller.version < GROUPS_FROM {
        let version = caller.version;
        let group = single_group(request);
        let topics = group.topics.clone().unwrap_or_default();
        let read = GroupRead::plan(group, stable, &caller);
        let reply = await_reply(read.submit(&caller).await).await;
        return single_group_response(read.response(reply, &caller), &topics, version);
    }

    let groups = request.groups.into_iter();
    let reads = collect_in_turns(groups.map(|group| GroupRead::plan(group, stable, &caller))).await;

    // Submit all lookups before awaiting any, so that they wait concurrently.
    let mut pending = Vec::with_capacity(reads.len());
    for read in &reads {
        pending.push(read.submit(&caller).await);
    }

    let mut groups = Vec::with_capacity(reads.len());
    for (read, pending) in reads.into_iter().zip(pending) {
        groups.push(read.response(await_reply(pending).await, &caller));
        pause().await;
    }
    OffsetFetchResponse {
        groups,
        ..OffsetFetchResponse::default()
    }
}

async fn await_reply(
    pending: Result<PendingReply<GroupReply>, ErrorCode>,
) -> Result<GroupReply, ErrorCode> {
    pending?.reply().await
}

/// Converts a single-group request to the form of version 8.
fn single_group(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    }
}

/// Builds the response for versions below 8. Version 1 can report errors only per partition.
fn single_group_response(
    read: OffsetFetchResponseGroup,
    requested: &[OffsetFetchRequestTopics],
    version: i16,
) -> OffsetFetchResponse {
    let topics = if read.error_code != 0 && version < GROUP_ERROR_FROM {
        group::refuse_topics(requested, read.error_code)
    } else {
        read.topics
    };

    let topics = topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetFetchResponsePartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata,
                error_code: partition.error_code,
            })
            .collect(),
    });

    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: read.error_code,
        ..OffsetFetchResponse::default()
    }
}
