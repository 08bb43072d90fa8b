//! Requests about transactions and those who write in them.

use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use thalweg_wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use thalweg_wire::messages::describe_transactions_response::TransactionState;
use thalweg_wire::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use thalweg_wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use thalweg_wire::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use thalweg_wire::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListTransactionsRequest, ListTransactionsResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::{Authorization, Authorize, Rights, all_or_nothing, completed, take_out};

const REFUSED: i16 = ErrorCode::TransactionalIdAuthorizationFailed.code();
const CLUSTER_REFUSED: i16 = ErrorCode::ClusterAuthorizationFailed.code();

impl Authorize for InitProducerIdRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<InitProducerIdResponse> {
        let (is_allowed, error_code) = match &self.transactional_id {
            Some(id) => (
                rights.transaction(Operation::Write, id)
                    && (!self.enable2_pc || rights.transaction(Operation::TwoPhaseCommit, id)),
                REFUSED,
            ),
            None => (
                rights.cluster(Operation::IdempotentWrite) || rights.some_topic(Operation::Write),
                CLUSTER_REFUSED,
            ),
        };
        all_or_nothing(is_allowed, || InitProducerIdResponse {
            error_code,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        })
    }
}

fn added(topic: AddPartitionsToTxnTopic, code: i16) -> AddPartitionsToTxnTopicResult {
    let partitions = topic.partitions.iter();
    let partitions = partitions.map(|&partition_index| AddPartitionsToTxnPartitionResult {
        partition_index,
        partition_error_code: code,
    });
    AddPartitionsToTxnTopicResult {
        results_by_partition: partitions.collect(),
        name: topic.name,
    }
}

impl Authorize for AddPartitionsToTxnRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<AddPartitionsToTxnResponse> {
        /// First version of the form that nodes use among themselves.
        const NODES_FROM: i16 = 4;
        if rights.version >= NODES_FROM {
            let is_node = rights.cluster(Operation::ClusterAction);
            return all_or_nothing(is_node, || AddPartitionsToTxnResponse {
                error_code: CLUSTER_REFUSED,
                ..AddPartitionsToTxnResponse::default()
            });
        }
        let is_sender = rights.transaction(Operation::Write, &self.v3_and_below_transactional_id);
        let writes = |topic: &AddPartitionsToTxnTopic| rights.topic(Operation::Write, &topic.name);
        if is_sender && self.v3_and_below_topics.iter().all(writes) {
            return Authorization::Granted;
        }
        // Nothing is added if something is refused.
        let topics = std::mem::take(&mut self.v3_and_below_topics).into_iter();
        let results = topics.map(|topic| {
            let code = match (is_sender, writes(&topic)) {
                (false, _) => REFUSED,
                (true, true) => ErrorCode::OperationNotAttempted.code(),
                (true, false) => ErrorCode::TopicAuthorizationFailed.code(),
            };
            added(topic, code)
        });
        Authorization::Denied(AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results.collect(),
            ..AddPartitionsToTxnResponse::default()
        })
    }
}

impl Authorize for AddOffsetsToTxnRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<AddOffsetsToTxnResponse> {
        let error_code = if !rights.transaction(Operation::Write, &self.transactional_id) {
            REFUSED
        } else if !rights.group(Operation::Read, &self.group_id) {
            ErrorCode::GroupAuthorizationFailed.code()
        } else {
            return Authorization::Granted;
        };
        Authorization::Denied(AddOffsetsToTxnResponse {
            error_code,
            ..AddOffsetsToTxnResponse::default()
        })
    }
}

impl Authorize for EndTxnRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<EndTxnResponse> {
        let is_allowed = rights.transaction(Operation::Write, &self.transactional_id);
        all_or_nothing(is_allowed, || EndTxnResponse {
            error_code: REFUSED,
            ..EndTxnResponse::default()
        })
    }
}

impl Authorize for WriteTxnMarkersRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<WriteTxnMarkersResponse> {
        if rights.cluster(Operation::Alter) || rights.cluster(Operation::ClusterAction) {
            return Authorization::Granted;
        }
        let mut response = WriteTxnMarkersResponse::default();
        for marker in &self.markers {
            let topics = marker
                .topics
                .iter()
                .map(|topic| WritableTxnMarkerTopicResult {
                    name: topic.name.clone(),
                    partitions: topic
                        .partition_indexes
                        .iter()
                        .map(|&partition_index| WritableTxnMarkerPartitionResult {
                            partition_index,
                            error_code: CLUSTER_REFUSED,
                        })
                        .collect(),
                });
            response.markers.push(WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: topics.collect(),
            });
        }
        Authorization::Denied(response)
    }
}

impl Authorize for TxnOffsetCommitRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<TxnOffsetCommitResponse> {
        let refuse = |topic: TxnOffsetCommitRequestTopic, error_code| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code,
            });
            TxnOffsetCommitResponseTopic {
                partitions: partitions.collect(),
                name: topic.name,
                topic_id: topic.topic_id,
            }
        };
        let whole = if !rights.transaction(Operation::Write, &self.transactional_id) {
            Some(REFUSED)
        } else if !rights.group(Operation::Read, &self.group_id) {
            Some(ErrorCode::GroupAuthorizationFailed.code())
        } else {
            None
        };
        if let Some(code) = whole {
            let topics = std::mem::take(&mut self.topics).into_iter();
            return Authorization::Denied(TxnOffsetCommitResponse {
                topics: topics.map(|topic| refuse(topic, code)).collect(),
                ..TxnOffsetCommitResponse::default()
            });
        }
        let refused = take_out(&mut self.topics, |topic| {
            rights.named(Operation::Read, &topic.name, topic.topic_id)
        });
        completed(
            refused,
            move |response: &mut TxnOffsetCommitResponse, refused| {
                let code = ErrorCode::TopicAuthorizationFailed.code();
                let refused = refused.into_iter().map(|topic| refuse(topic, code));
                response.topics.extend(refused);
            },
        )
    }
}

impl Authorize for DescribeTransactionsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeTransactionsResponse> {
        let refused = take_out(&mut self.transactional_ids, |id| {
            rights.transaction(Operation::Describe, id)
        });
        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut DescribeTransactionsResponse| {
                for found in &mut response.transaction_states {
                    let topics = &mut found.topics;
                    topics.retain(|of| rights.topic(Operation::Describe, &of.topic));
                }
                let refused = refused
                    .into_iter()
                    .map(|transactional_id| TransactionState {
                        error_code: REFUSED,
                        transactional_id,
                        ..TransactionState::default()
                    });
                response.transaction_states.extend(refused);
            },
        ))
    }
}

impl Authorize for ListTransactionsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ListTransactionsResponse> {
        let rights = rights.clone();
        Authorization::Partial(Box::new(move |response: &mut ListTransactionsResponse| {
            let found = &mut response.transaction_states;
            found.retain(|of| rights.transaction(Operation::Describe, &of.transactional_id));
        }))
    }
}
