//! Requests about records. Produce and Fetch ask for themselves: their batches are not copied for this.

use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, check_topic_name};
use thalweg_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_wire::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use thalweg_wire::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use thalweg_wire::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use thalweg_wire::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, DescribeProducersRequest,
    DescribeProducersResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

use super::{Authorization, Authorize, Rights, completed, take_out, words};

const REFUSED: i16 = ErrorCode::TopicAuthorizationFailed.code();

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ListOffsetsResponse> {
        let describe = |name: &str| rights.topic(Operation::Describe, name);
        let refused = take_out(&mut self.topics, |topic| describe(&topic.name));
        completed(refused, |response: &mut ListOffsetsResponse, refused| {
            let refused = refused.into_iter().map(|topic| ListOffsetsTopicResponse {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| ListOffsetsPartitionResponse {
                        partition_index: partition.partition_index,
                        error_code: REFUSED,
                        ..ListOffsetsPartitionResponse::default()
                    })
                    .collect(),
            });
            response.topics.extend(refused);
        })
    }
}

impl Authorize for DeleteRecordsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DeleteRecordsResponse> {
        let delete = |name: &str| rights.topic(Operation::Delete, name);
        let refused = take_out(&mut self.topics, |topic| delete(&topic.name));
        completed(refused, |response: &mut DeleteRecordsResponse, refused| {
            let refused = refused.into_iter().map(|topic| DeleteRecordsTopicResult {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| DeleteRecordsPartitionResult {
                        partition_index: partition.partition_index,
                        low_watermark: -1,
                        error_code: REFUSED,
                    })
                    .collect(),
            });
            response.topics.extend(refused);
        })
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetForLeaderEpochResponse> {
        if rights.cluster(Operation::ClusterAction) {
            return Authorization::Granted;
        }
        let describe = |name: &str| rights.topic(Operation::Describe, name);
        let refused = take_out(&mut self.topics, |topic| describe(&topic.topic));
        completed(
            refused,
            |response: &mut OffsetForLeaderEpochResponse, refused| {
                let refused = refused.into_iter().map(|topic| OffsetForLeaderTopicResult {
                    topic: topic.topic,
                    partitions: topic
                        .partitions
                        .iter()
                        .map(|partition| EpochEndOffset {
                            partition: partition.partition,
                            error_code: REFUSED,
                            ..EpochEndOffset::default()
                        })
                        .collect(),
                });
                response.topics.extend(refused);
            },
        )
    }
}

impl Authorize for DescribeProducersRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeProducersResponse> {
        // Of a name that no topic can have, that is said.
        let read =
            |name: &str| check_topic_name(name).is_err() || rights.topic(Operation::Read, name);
        let refused = take_out(&mut self.topics, |topic| read(&topic.name));
        completed(
            refused,
            |response: &mut DescribeProducersResponse, refused| {
                let refused = refused.into_iter().map(|topic| TopicResponse {
                    name: topic.name,
                    partitions: topic
                        .partition_indexes
                        .iter()
                        .map(|&partition_index| PartitionResponse {
                            partition_index,
                            error_code: REFUSED,
                            error_message: words(ErrorCode::TopicAuthorizationFailed),
                            ..PartitionResponse::default()
                        })
                        .collect(),
                });
                response.topics.extend(refused);
            },
        )
    }
}
