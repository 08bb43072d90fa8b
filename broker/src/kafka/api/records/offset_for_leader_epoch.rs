//! OffsetForLeaderEpoch: finds where an epoch ends in the leader's log (KIP-101, KIP-320).
//!
//! Versions: 2-4
//! Behaviour: returns the end offset of the requested epoch, or of the last earlier one that has
//! records. Returns epoch -1 and offset -1 if there is none, or if the epoch is in the future.
//! Not done: nothing; replicas use Raft instead of this request.

use thalweg_model::{ErrorCode, LeaderEpoch, Offset};
use thalweg_wire::ApiKey;
use thalweg_wire::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use thalweg_wire::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use thalweg_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::collect_in_turns;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::OffsetForLeaderEpoch, 2, 4, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(
    request: OffsetForLeaderEpochRequest,
    caller: Caller,
) -> OffsetForLeaderEpochResponse {
    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| partition_result(&caller, &topic.topic, partition))
                .collect(),
        });
    OffsetForLeaderEpochResponse {
        topics: collect_in_turns(topics).await,
        ..OffsetForLeaderEpochResponse::default()
    }
}

fn partition_result(
    caller: &Caller,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let (error, found) = match epoch_end(caller, topic, requested) {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, None),
    };
    EpochEndOffset {
        error_code: error.code(),
        partition: requested.partition,
        leader_epoch: LeaderEpoch::to_wire(found.map(|(epoch, _)| epoch)),
        end_offset: Offset::to_wire(found.map(|(_, end)| end)),
    }
}

fn epoch_end(
    caller: &Caller,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let route = caller.kafka.cluster.route(topic);
    let route = route.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = route.local_group(requested.partition)?;
    let current = LeaderEpoch::from_wire(requested.current_leader_epoch);
    // The current leader epoch is validated even if no epoch is requested.
    let partitions = &caller.kafka.partitions;
    let found = match LeaderEpoch::from_wire(requested.leader_epoch) {
        Some(epoch) => partitions.end_of_epoch(group, epoch, current),
        None => partitions.marks(group, current).map(|_| None),
    };
    found.map_err(|error| errors::access(&error))
}
