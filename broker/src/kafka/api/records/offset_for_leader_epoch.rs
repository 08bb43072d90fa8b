//! OffsetForLeaderEpoch: where an epoch ends in the leader's log (KIP-101, KIP-320).
//!
//! Versions: 2-4
//! Behaviour: the end offset of the epoch asked for, or of the last one before it that has records;
//! epoch -1 and offset -1 if there is none, or the epoch lies in the future.
//! Not done: nothing; replicas use Raft instead of this request.

use thalweg_model::{ErrorCode, LeaderEpoch, Offset};
use thalweg_wire::ApiKey;
use thalweg_wire::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use thalweg_wire::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use thalweg_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::OffsetForLeaderEpoch, 2, 4, handle);

fn handle(call: Call) -> Reply {
    call.answer(|request, caller| answer(&request, caller))
}

fn answer(request: &OffsetForLeaderEpochRequest, caller: &Caller) -> OffsetForLeaderEpochResponse {
    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| one(caller, &topic.topic, partition))
                .collect(),
        });
    OffsetForLeaderEpochResponse {
        topics: topics.collect(),
        ..OffsetForLeaderEpochResponse::default()
    }
}

fn one(caller: &Caller, topic: &str, asked: &OffsetForLeaderPartition) -> EpochEndOffset {
    let (error, found) = match end(caller, topic, asked) {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, None),
    };
    EpochEndOffset {
        error_code: error.code(),
        partition: asked.partition,
        leader_epoch: LeaderEpoch::to_wire(found.map(|(epoch, _)| epoch)),
        end_offset: Offset::to_wire(found.map(|(_, end)| end)),
    }
}

fn end(
    caller: &Caller,
    topic: &str,
    asked: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let route = caller.kafka.cluster.route(topic);
    let route = route.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = route.asked(asked.partition)?;
    let current = LeaderEpoch::from_wire(asked.current_leader_epoch);
    // Who asks for no epoch still says which leader is meant.
    let partitions = &caller.kafka.partitions;
    let found = match LeaderEpoch::from_wire(asked.leader_epoch) {
        Some(epoch) => partitions.end_of_epoch(group, epoch, current),
        None => partitions.marks(group, current).map(|_| None),
    };
    found.map_err(|error| errors::access(&error))
}
