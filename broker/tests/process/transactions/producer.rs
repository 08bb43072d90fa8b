//! A transactional producer that does one step at a time, in either version of the protocol.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_wire::Str;
use thalweg_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use thalweg_wire::messages::create_topics_request::CreatableTopic;
use thalweg_wire::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use thalweg_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, CreateTopicsRequest, EndTxnRequest,
    FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest, TxnOffsetCommitRequest,
};

use crate::harness::{Client, produced_request};

/// The kind of key that names a group.
const GROUP: i8 = 0;
/// The kind of key that is a transactional id.
const TRANSACTION: i8 = 1;

/// The versions of requests that a client of one version of the protocol sends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Protocol {
    produce: i16,
    pub(super) end: i16,
}

pub(crate) const FIRST: Protocol = Protocol {
    produce: 11,
    end: 4,
};
pub(crate) const SECOND: Protocol = Protocol {
    produce: 12,
    end: 5,
};

pub(crate) struct Producer {
    client: Client,
    id: Str,
    protocol: Protocol,
    producer: i64,
    epoch: i16,
    sequences: BTreeMap<(String, i32), i32>,
}

impl Producer {
    pub(crate) fn new(client: Client, id: &str, protocol: Protocol) -> Self {
        let mut producer = Self {
            client,
            id: Str::from(id),
            protocol,
            producer: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
        };
        producer.find_coordinator().unwrap();
        producer
    }

    pub(super) fn connect(&mut self, client: Client) {
        self.turn_to(client);
        self.find_coordinator().unwrap();
    }

    /// Asks another node from here on.
    pub(crate) fn turn_to(&mut self, client: Client) {
        self.client = client;
    }

    fn find_coordinator(&mut self) -> io::Result<()> {
        for key_type in [GROUP, TRANSACTION] {
            let request = FindCoordinatorRequest {
                key_type,
                coordinator_keys: vec![self.id.clone()],
                ..FindCoordinatorRequest::default()
            };
            let answer = self.client.ask(&request, 6)?;
            assert_eq!(answer.coordinators[0].error_code, 0);
        }
        Ok(())
    }

    pub(super) fn create(&mut self, topic: &str) {
        self.create_on(topic, 1);
    }

    /// Creates a topic with replicas on so many nodes.
    pub(super) fn create_on(&mut self, topic: &str, replication_factor: i16) {
        self.create_wide(topic, (2, replication_factor));
    }

    /// Creates a topic of so many partitions, each with so many replicas.
    pub(super) fn create_wide(
        &mut self,
        topic: &str,
        (num_partitions, replication_factor): (i32, i16),
    ) {
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: Str::from(topic),
                num_partitions,
                replication_factor,
                ..CreatableTopic::default()
            }],
            timeout_ms: 10_000,
            ..CreateTopicsRequest::default()
        };
        let answer = self.client.ask(&request, 7).unwrap();
        assert_eq!(answer.topics[0].error_code, 0);
    }

    pub(crate) fn init(&mut self) -> io::Result<i16> {
        self.init_for(60_000)
    }

    /// Begins, with transactions that take so long at most.
    pub(super) fn init_for(&mut self, timeout_ms: i32) -> io::Result<i16> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: timeout_ms,
            producer_id: self.producer,
            producer_epoch: self.epoch,
            ..InitProducerIdRequest::default()
        };
        let answer = self.client.ask(&request, 5)?;
        self.go_on(answer.producer_id, answer.producer_epoch);
        Ok(answer.error_code)
    }

    fn go_on(&mut self, producer: i64, epoch: i16) {
        if producer != -1 && (producer, epoch) != (self.producer, self.epoch) {
            (self.producer, self.epoch) = (producer, epoch);
            self.sequences.clear();
        }
    }

    /// Announces partitions; clients of the second version do not.
    pub(crate) fn join(&mut self, topic: &str, partitions: &[i32]) -> io::Result<i16> {
        if self.protocol.end == SECOND.end {
            return Ok(0);
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: Str::from(topic),
                partitions: partitions.to_vec(),
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        let answer = self.client.ask(&request, 3)?;
        let answer = &answer.results_by_topic_v3_and_below[0].results_by_partition[0];
        Ok(answer.partition_error_code)
    }

    pub(super) fn join_group(&mut self, group: &str) -> i16 {
        self.announce_group(group).unwrap()
    }

    /// Announces that positions of a group are to come; clients of the second version do not.
    pub(super) fn announce_group(&mut self, group: &str) -> io::Result<i16> {
        if self.protocol.end == SECOND.end {
            return Ok(0);
        }
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            group_id: Str::from(group),
        };
        Ok(self.client.ask(&request, 3)?.error_code)
    }

    /// Brings a group's position in partition 0 of a topic.
    pub(super) fn commit_offset(&mut self, group: &str, topic: &str, offset: i64) -> i16 {
        self.commit_with(group, topic, offset, "")
    }

    pub(super) fn commit_with(
        &mut self,
        group: &str,
        topic: &str,
        offset: i64,
        metadata: &str,
    ) -> i16 {
        self.bring((group, topic), offset, metadata).unwrap()
    }

    /// Brings a group's position in partition 0 of a topic with something that the group wants to know with it.
    pub(super) fn bring(
        &mut self,
        (group, topic): (&str, &str),
        offset: i64,
        metadata: &str,
    ) -> io::Result<i16> {
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.clone(),
            group_id: Str::from(group),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: Str::from(topic),
                partitions: vec![TxnOffsetCommitRequestPartition {
                    committed_offset: offset,
                    committed_metadata: Some(Str::from(metadata)),
                    ..TxnOffsetCommitRequestPartition::default()
                }],
                ..TxnOffsetCommitRequestTopic::default()
            }],
            ..TxnOffsetCommitRequest::default()
        };
        let version = if self.protocol.end == SECOND.end {
            5
        } else {
            4
        };
        let answer = self.client.ask(&request, version)?;
        Ok(answer.topics[0].partitions[0].error_code)
    }

    /// Sends a batch for each value before it hears of the first: their error codes.
    pub(super) fn write_at_once(
        &mut self,
        topic: &str,
        partition: i32,
        values: &[String],
    ) -> io::Result<Vec<i16>> {
        for value in values {
            let request = self.produce_request(topic, partition, value);
            self.client.send(&request, self.protocol.produce)?;
            *self.sequence(topic, partition) += 1;
        }
        let mut codes = Vec::new();
        for _ in values {
            let answer = self.client.hear::<ProduceRequest>(self.protocol.produce)?;
            codes.push(answer.responses[0].partition_responses[0].error_code);
        }
        Ok(codes)
    }

    /// Its last records are to be sent again.
    pub(super) fn go_back(&mut self, topic: &str, partition: i32, records: i32) {
        *self.sequence(topic, partition) -= records;
    }

    fn sequence(&mut self, topic: &str, partition: i32) -> &mut i32 {
        let sequence = self.sequences.entry((topic.to_owned(), partition));
        sequence.or_default()
    }

    fn produce_request(&mut self, topic: &str, partition: i32, value: &str) -> ProduceRequest {
        let sequence = *self.sequence(topic, partition);
        let records = batch(value, (self.producer, self.epoch, sequence));
        let mut request = produced_request(topic, partition, records);
        request.transactional_id = Some(self.id.clone());
        request
    }

    /// Appends one record: error code and offset.
    pub(crate) fn write(
        &mut self,
        topic: &str,
        partition: i32,
        value: &str,
    ) -> io::Result<(i16, i64)> {
        let request = self.produce_request(topic, partition, value);
        let answer = self.client.ask(&request, self.protocol.produce)?;
        let answer = &answer.responses[0].partition_responses[0];
        if answer.error_code == 0 {
            *self.sequence(topic, partition) += 1;
        }
        Ok((answer.error_code, answer.base_offset))
    }

    /// Ends the transaction, as often as it takes to be told how it ended.
    pub(crate) fn end(&mut self, committed: bool) -> io::Result<i16> {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            committed,
        };
        loop {
            let answer = self.client.ask(&request, self.protocol.end)?;
            if answer.error_code != ErrorCode::ConcurrentTransactions.code() {
                self.go_on(answer.producer_id, answer.producer_epoch);
                return Ok(answer.error_code);
            }
        }
    }
}

fn batch(value: &str, (producer, epoch, sequence): (i64, i16, i32)) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(producer),
            epoch: ProducerEpoch(epoch),
            base_sequence: sequence,
        }),
        transactional: true,
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: Timestamp::NONE,
        key: None,
        value: Some(value.as_bytes()),
        headers: &[],
    });
    let batch = builder.finish().unwrap();
    let batch = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
    batch.bytes().clone()
}
