//! Delivers sealed batches in order: leaders in parallel, several requests in flight to each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::ProduceRequest;
use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use thalweg_wire::messages::produce_response::PartitionProduceResponse;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::queue::{Queue, Queues};
use crate::limits::{CREATION_TIMEOUT, IN_FLIGHT_MAX, PRODUCE_REQUEST_BYTES};
use crate::partition::by_topic;
use crate::produce_frame::TOPIC_ID_FROM;
use crate::{
    Client, ClientError, Connection, Retry, TopicPartition, check_text, is_same_topic, lock,
};

/// Later versions add partitions to a transaction implicitly (KIP-890), which not every broker
/// supports.
const PRODUCE_VERSION: i16 = 11;

/// A batch that was acknowledged, or that was sent with `acks=0`.
#[derive(Clone, Debug)]
pub struct Receipt {
    /// Its partition.
    pub partition: TopicPartition,
    /// The number of its records.
    pub count: i32,
    /// The offset of its first record, if the broker reported it.
    pub base_offset: Option<i64>,
    /// The broker's timestamp, if the topic has LogAppendTime.
    pub append_time: Option<i64>,
}

/// Results collected from the brokers' responses. The tasks of all leaders write it.
#[derive(Debug, Default)]
pub(super) struct Feedback {
    /// The receipts of the latest delivery, in order within each partition.
    pub(super) receipts: Vec<Receipt>,
    /// Size limits for the topics that have rejected a batch as too large.
    pub(super) batch_bytes_max: BTreeMap<Arc<str>, usize>,
    /// The end of the last pause that a quota has imposed.
    pub(super) throttled_until: Option<Instant>,
}

/// One call that sends batches.
#[derive(Clone)]
pub(super) struct Delivery {
    pub(super) client: Arc<Client>,
    /// The request template, without batches.
    pub(super) request: ProduceRequest,
    /// The id of the topic of all batches, or nil if they go by name. A transaction has none.
    pub(super) topic_id: Uuid,
    /// Whether a batch is sent again although it may have been written.
    pub(super) resends: bool,
    pub(super) feedback: Arc<Mutex<Feedback>>,
}

impl Delivery {
    /// Gives up when the client's timeout passes without any progress.
    pub(super) async fn run(self, mut queues: Queues) -> Result<(), ClientError> {
        let (mut retry, mut progress) = (None, 0);
        while let Err(error) = self.send_to_leaders(&mut queues).await {
            for (partition, queue) in &mut queues {
                queue.rewind();
                self.client.forget(&partition.topic);
            }

            let acknowledged = lock(&self.feedback).receipts.len();
            if std::mem::replace(&mut progress, acknowledged) < acknowledged {
                retry = None;
            }
            if !self.may_retry(&error) {
                return Err(error);
            }
            let retry = retry.get_or_insert_with(|| Retry::promptly_within(self.client.timeout()));
            retry.after_if(error, true).await?;
        }
        Ok(())
    }

    fn version_max(&self) -> i16 {
        if self.topic_id.is_nil() {
            PRODUCE_VERSION
        } else {
            TOPIC_ID_FROM
        }
    }

    fn may_retry(&self, error: &ClientError) -> bool {
        let is_refused = matches!(error, ClientError::NoLeader { .. })
            || error.code() == Some(ErrorCode::NotLeaderOrFollower);
        is_refused || (self.resends && error.is_transient())
    }

    async fn send_to_leaders(&self, queues: &mut Queues) -> Result<(), ClientError> {
        queues.retain(|_, queue| !queue.is_empty());
        let mut leaders: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for partition in queues.keys() {
            let leader = self.leader_of(partition).await?;
            leaders.entry(leader).or_default().push(partition.clone());
        }

        let mut tasks = JoinSet::new();
        for (leader, partitions) in leaders {
            let mut led: Queues = partitions
                .iter()
                .filter_map(|partition| queues.remove_entry(partition))
                .collect();
            let delivery = self.clone();
            tasks.spawn(async move { (delivery.send_to_leader(leader, &mut led).await, led) });
        }

        let mut errors = Vec::new();
        for (result, led) in tasks.join_all().await {
            queues.extend(led);
            errors.extend(result.err());
        }
        self.worst(errors)
    }

    async fn leader_of(&self, partition: &TopicPartition) -> Result<i32, ClientError> {
        let mut creation = Retry::within(self.client.timeout().min(CREATION_TIMEOUT));
        loop {
            match self.client.topic(&partition.topic).await {
                Ok(topic) if !is_same_topic(self.topic_id, topic.id) => {
                    return Err(ClientError::Kafka {
                        subject: format!("cannot write to {partition}"),
                        code: ErrorCode::UnknownTopicOrPartition,
                        message: Some("the topic was deleted and created again".to_owned()),
                    });
                }
                Ok(topic) => return Ok(topic.leader(partition.partition)?.0),
                // Not every broker knows a new topic at once.
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    creation.after_if(error, true).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn worst(&self, errors: Vec<ClientError>) -> Result<(), ClientError> {
        let worst = errors.into_iter().min_by_key(|error| self.may_retry(error));
        worst.map_or(Ok(()), Err)
    }

    async fn send_to_leader(&self, leader: i32, queues: &mut Queues) -> Result<(), ClientError> {
        let connection = self.client.broker(leader).await?;
        while !queues.values().all(Queue::is_empty) {
            if self.request.acks == 0 {
                self.send_unacknowledged(&connection, queues).await?;
            } else {
                self.send_until_refused(&connection, queues).await?;
                queues.values_mut().for_each(Queue::rewind);
            }
        }
        Ok(())
    }

    async fn send_unacknowledged(
        &self,
        connection: &Connection,
        queues: &mut Queues,
    ) -> Result<(), ClientError> {
        let (request, partitions) = self.next_request(queues);
        let sent = connection.send_oneway(&request, self.version_max());
        sent.await?;
        for partition in partitions {
            self.acknowledge(queues, partition, None);
        }
        Ok(())
    }

    /// Sends nothing more once a batch is refused, but reads the responses that are due. Succeeds
    /// if the only refusals were of batches that are now split.
    async fn send_until_refused(
        &self,
        connection: &Connection,
        queues: &mut Queues,
    ) -> Result<(), ClientError> {
        let (mut in_flight, mut errors) = (VecDeque::new(), Vec::new());
        let mut refused = BTreeSet::new();
        loop {
            while refused.is_empty() && in_flight.len() < IN_FLIGHT_MAX {
                let (request, partitions) = self.next_request(queues);
                if partitions.is_empty() {
                    break;
                }
                let started = connection.start(&request, self.version_max()).await?;
                in_flight.push_back((started, partitions));
            }
            let Some((oldest, partitions)) = in_flight.pop_front() else {
                return self.worst(errors);
            };

            let response = match connection.finish(oldest).await {
                Ok(response) => response,
                Err(error) => return self.worst(errors.into_iter().chain([error]).collect()),
            };
            if let Some(until) = connection.throttle(response.throttle_time_ms) {
                let mut feedback = lock(&self.feedback);
                feedback.throttled_until = feedback.throttled_until.max(Some(until));
            }

            let mut entries = BTreeMap::new();
            for topic in &response.responses {
                let all = topic.partition_responses.iter();
                entries.extend(all.map(|entry| ((topic.name.as_str(), entry.index), entry)));
            }
            for partition in partitions {
                // The batches after a rejected one fail because of their sequence numbers.
                if refused.contains(&partition) {
                    continue;
                }
                // The response to a request with the topic's id has no name.
                let entry = [&*partition.topic, ""]
                    .into_iter()
                    .find_map(|name| entries.get(&(name, partition.partition)).copied());
                let Err(error) = check_entry(&partition, entry) else {
                    self.acknowledge(queues, partition, entry);
                    continue;
                };
                if !(is_too_large(&error) && self.halve(queues, &partition)) {
                    errors.push(error);
                }
                refused.insert(partition);
            }
        }
    }

    /// A request with at most one batch of each partition, and those partitions.
    fn next_request(&self, queues: &mut Queues) -> (ProduceRequest, Vec<TopicPartition>) {
        let (mut bytes, mut partitions) = (0, Vec::new());
        let batches = queues.iter_mut().filter_map(|(partition, queue)| {
            let batch = (bytes < PRODUCE_REQUEST_BYTES).then(|| queue.next_to_send())??;
            bytes += batch.len();
            partitions.push(partition.clone());
            let data = PartitionProduceData {
                index: partition.partition,
                records: Some(batch),
            };
            Some((partition, data))
        });

        let topic_data = by_topic(batches)
            .map(|(name, partition_data)| TopicProduceData {
                name,
                topic_id: self.topic_id,
                partition_data,
            })
            .collect();
        let request = ProduceRequest {
            topic_data,
            ..self.request.clone()
        };

        (request, partitions)
    }

    fn acknowledge(
        &self,
        queues: &mut Queues,
        partition: TopicPartition,
        entry: Option<&PartitionProduceResponse>,
    ) {
        let known = |value: i64| (value >= 0).then_some(value);
        if let Some(count) = queues.get_mut(&partition).and_then(Queue::acknowledge) {
            lock(&self.feedback).receipts.push(Receipt {
                partition,
                count,
                base_offset: entry.and_then(|entry| known(entry.base_offset)),
                append_time: entry.and_then(|entry| known(entry.log_append_time_ms)),
            });
        }
    }

    /// Splits a partition's refused batch if it can be, and keeps the topic's later batches
    /// smaller.
    fn halve(&self, queues: &mut Queues, partition: &TopicPartition) -> bool {
        let Some(bytes_max) = queues.get_mut(partition).and_then(Queue::halve) else {
            return false;
        };
        let limits = &mut lock(&self.feedback).batch_bytes_max;
        let limit = limits.entry(Arc::clone(&partition.topic));
        let limit = limit.or_insert(bytes_max);
        *limit = bytes_max.min(*limit);
        true
    }
}

fn is_too_large(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
    )
}

fn check_entry(
    partition: &TopicPartition,
    entry: Option<&PartitionProduceResponse>,
) -> Result<(), ClientError> {
    let subject = || format!("cannot write to {partition}");
    let Some(entry) = entry else {
        return Err(ClientError::Kafka {
            subject: subject(),
            code: ErrorCode::UnknownServerError,
            message: Some("the response omits the partition".to_owned()),
        });
    };

    match ErrorCode::from_code(entry.error_code) {
        Some(ErrorCode::None | ErrorCode::DuplicateSequenceNumber) => Ok(()),
        // A leader learns of a new topic a moment after the metadata shows it.
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
            Err(ClientError::NoLeader {
                topic: partition.topic.to_string(),
                partition: partition.partition,
            })
        }
        _ => {
            let record = entry.record_errors.first();
            let detail = record.and_then(|record| record.batch_index_error_message.as_ref());
            let message = match (&entry.error_message, detail) {
                // Apache Kafka's summary leaves the cause to the record.
                (Some(summary), Some(detail)) if !summary.contains(detail.as_str()) => {
                    Some(format!("{summary}: {detail}").into())
                }
                (summary, detail) => summary.as_ref().or(detail).cloned(),
            };
            check_text(entry.error_code, message.as_ref(), &subject())
        }
    }
}
