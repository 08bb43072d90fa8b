//! OffsetFetch: returns the committed offsets of one or more groups.
//!
//! Versions: 1-10
//! Behaviour: what was never committed has offset -1 and no error; so has a group that does not exist.
//! - 2: no topics means all, and errors of the group stand beside the topics. - 5: leader epochs.
//! - 7: a stable read waits for the commits under way, and is told to come again while a transaction may
//!   move a position. - 8: several groups.
//! - 9: member and epoch, by which a member that is behind a group of the consumer protocol reads none. - 10: topics are named by their ids.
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
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::OffsetFetch, 1, 10, handle);

/// First version that asks for several groups.
const GROUPS_FROM: i16 = 8;
/// First version with an error beside the topics.
const GROUP_ERROR_FROM: i16 = 2;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: OffsetFetchRequest, caller: Caller) -> OffsetFetchResponse {
    let stable = request.require_stable;
    if caller.version < GROUPS_FROM {
        let version = caller.version;
        let group = only_group(request);
        let topics = group.topics.clone().unwrap_or_default();
        let read = GroupRead::plan(group, stable, &caller);
        let reply = answered(read.ask(&caller).await).await;
        return respond_alone(read.answer(reply, &caller), &topics, version);
    }
    let groups = request.groups.into_iter();
    let reads: Vec<_> = groups
        .map(|group| GroupRead::plan(group, stable, &caller))
        .collect();
    // All are asked before the first is awaited: they wait together.
    let mut asked = Vec::with_capacity(reads.len());
    for read in &reads {
        asked.push(read.ask(&caller).await);
    }
    let mut groups = Vec::with_capacity(reads.len());
    for (read, asked) in reads.iter().zip(asked) {
        groups.push(read.answer(answered(asked).await, &caller));
    }
    OffsetFetchResponse {
        groups,
        ..OffsetFetchResponse::default()
    }
}

async fn answered(
    asked: Result<PendingReply<GroupReply>, ErrorCode>,
) -> Result<GroupReply, ErrorCode> {
    asked?.reply().await
}

/// The group of an old request, as newer ones name it.
fn only_group(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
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

/// The answer to an old request; the oldest can only say an error for each partition.
fn respond_alone(
    read: OffsetFetchResponseGroup,
    asked: &[OffsetFetchRequestTopics],
    version: i16,
) -> OffsetFetchResponse {
    let topics = if read.error_code != 0 && version < GROUP_ERROR_FROM {
        group::refuse_topics(asked, read.error_code)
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
