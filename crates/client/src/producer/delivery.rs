//! Delivers sealed batches in order: leaders in parallel, several requests in flight to each.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::ErrorCode;
use thalweg_wire::Str;
use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use thalweg_wire::messages::{ProduceRequest, ProduceResponse};
use tokio::task::JoinSet;

use crate::limits::{IN_FLIGHT_MAX, PRODUCE_REQUEST_BYTES};
use crate::partition::by_topic;
use crate::{Client, ClientError, Offsets, Retry, TopicPartition, check_text};

/// Later versions add partitions to a transaction implicitly (KIP-890), which not every broker supports.
const PRODUCE_VERSION: i16 = 11;

/// The unacknowledged batches of one partition.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Each with its number of records.
    batches: VecDeque<(Bytes, i32)>,
    in_flight: usize,
    /// A broker accepts any sequence from a producer that it has not seen, so the first batch travels alone.
    is_first: bool,
    end_offset: Option<i64>,
}

pub(super) type Queues = BTreeMap<TopicPartition, Queue>;

impl Queue {
    pub(super) fn push(&mut self, batch: Bytes, base_sequence: i32, count: i32) {
        self.is_first |= base_sequence == 0;
        self.batches.push_back((batch, count));
    }

    fn next_to_send(&mut self) -> Option<Bytes> {
        if self.is_first && self.in_flight > 0 {
            return None;
        }
        let (batch, _) = self.batches.get(self.in_flight)?;
        self.in_flight += 1;
        Some(batch.clone())
    }

    fn acknowledge(&mut self, base_offset: i64) {
        if let Some((_, count)) = self.batches.pop_front() {
            self.in_flight = self.in_flight.saturating_sub(1);
            self.is_first = false;
            if base_offset >= 0 {
                self.end_offset = Some(base_offset + i64::from(count));
            }
        }
    }
}

/// Returns the offset behind the last record of each partition.
pub(super) async fn deliver(
    client: &Arc<Client>,
    transactional_id: Option<Str>,
    mut queues: Queues,
) -> Result<Offsets, ClientError> {
    let template = ProduceRequest {
        transactional_id,
        acks: -1,
        timeout_ms: client.timeout_ms(),
        topic_data: Vec::new(),
    };
    let mut retry = None;
    while let Err(error) = send_to_leaders(client, &template, &mut queues).await {
        for (partition, queue) in &mut queues {
            queue.in_flight = 0;
            client.forget(&partition.topic);
        }
        // A leader learns of a new topic a moment after the metadata shows it.
        let may_pass =
            error.is_transient() || error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        let retry = retry.get_or_insert_with(|| Retry::promptly_within(client.timeout()));
        retry.after_if(error, may_pass).await?;
    }
    Ok(queues
        .into_iter()
        .filter_map(|(partition, queue)| Some((partition, queue.end_offset?)))
        .collect())
}

async fn send_to_leaders(
    client: &Arc<Client>,
    template: &ProduceRequest,
    queues: &mut Queues,
) -> Result<(), ClientError> {
    let mut leaders: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for (partition, queue) in &*queues {
        if !queue.batches.is_empty() {
            let (leader, _) = client
                .topic(&partition.topic)
                .await?
                .leader(partition.partition)?;
            leaders.entry(leader).or_default().push(partition.clone());
        }
    }
    let mut tasks = JoinSet::new();
    for (leader, partitions) in leaders {
        let mut led: Queues = partitions
            .iter()
            .filter_map(|partition| queues.remove_entry(partition))
            .collect();
        let (client, request) = (Arc::clone(client), template.clone());
        tasks.spawn(async move {
            (
                send_to_leader(&client, leader, request, &mut led).await,
                led,
            )
        });
    }
    let mut errors = Vec::new();
    for (result, led) in tasks.join_all().await {
        queues.extend(led);
        errors.extend(result.err());
    }
    errors
        .into_iter()
        .min_by_key(ClientError::is_transient)
        .map_or(Ok(()), Err)
}

/// Stops at the first error. What was in flight behind it is sent again, and the broker drops duplicates.
async fn send_to_leader(
    client: &Client,
    leader: i32,
    mut request: ProduceRequest,
    queues: &mut Queues,
) -> Result<(), ClientError> {
    let connection = client.broker(leader).await?;
    let mut in_flight = VecDeque::new();
    loop {
        while in_flight.len() < IN_FLIGHT_MAX {
            request.topic_data = next_batches(queues);
            if request.topic_data.is_empty() {
                break;
            }
            in_flight.push_back(connection.start(&request, PRODUCE_VERSION).await?);
        }
        let Some(oldest) = in_flight.pop_front() else {
            break;
        };
        acknowledge(&connection.finish(oldest).await?, queues)?;
    }
    match queues.iter().find(|(_, queue)| !queue.batches.is_empty()) {
        None => Ok(()),
        Some((partition, _)) => Err(ClientError::Kafka {
            subject: format!("cannot write to {partition}"),
            code: ErrorCode::UnknownServerError,
            message: Some("the response omits the partition".to_owned()),
        }),
    }
}

fn next_batches(queues: &mut Queues) -> Vec<TopicProduceData> {
    let mut bytes = 0;
    let batches = queues.iter_mut().filter_map(|(partition, queue)| {
        let batch = (bytes < PRODUCE_REQUEST_BYTES).then(|| queue.next_to_send())??;
        bytes += batch.len();
        Some((
            partition,
            PartitionProduceData {
                index: partition.partition,
                records: Some(batch),
            },
        ))
    });
    by_topic(batches)
        .map(|(name, partition_data)| TopicProduceData {
            name,
            partition_data,
            ..Default::default()
        })
        .collect()
}

fn acknowledge(response: &ProduceResponse, queues: &mut Queues) -> Result<(), ClientError> {
    let mut result = Ok(());
    for topic in &response.responses {
        let mut partition = TopicPartition::new(topic.name.as_str(), 0);
        for entry in &topic.partition_responses {
            partition.partition = entry.index;
            if entry.error_code != 0
                && entry.error_code != ErrorCode::DuplicateSequenceNumber.code()
            {
                let subject = format!("cannot write to {partition}");
                result = result.and_then(|()| {
                    check_text(entry.error_code, entry.error_message.as_ref(), &subject)
                });
            } else if let Some(queue) = queues.get_mut(&partition) {
                queue.acknowledge(entry.base_offset);
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipelining_starts_once_the_first_batch_is_acknowledged() {
        let mut queue = Queue::default();
        for (sequence, batch) in [(0, "a"), (2, "b"), (4, "c")] {
            queue.push(batch.into(), sequence, 2);
        }
        assert_eq!(
            [queue.next_to_send(), queue.next_to_send()],
            [Some("a".into()), None]
        );
        queue.acknowledge(10);
        assert_eq!(
            [queue.next_to_send(), queue.next_to_send()],
            [Some("b".into()), Some("c".into())]
        );
        assert_eq!(queue.end_offset, Some(12));
    }
}
