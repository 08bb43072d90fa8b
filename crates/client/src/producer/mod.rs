//! A producer of prebuilt batches: plain, idempotent or transactional.

mod batch;
mod delivery;
mod options;
mod queue;
mod transaction;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::batch::{BatchHeader, ProducerStamp};
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId, Uuid};
use thalweg_wire::messages::{InitProducerIdRequest, ProduceRequest};
use tokio::time::{Instant, sleep_until};

pub use batch::{Batch, BatchWriter};
pub use delivery::Receipt;
pub use options::{Acks, Idempotence, ProducerOptions};

use crate::{Boxed, Client, ClientError, Offsets, Retry, Topic, TopicPartition, check, lock};
use batch::sequence_after;
use delivery::{Delivery, Feedback};
use queue::{Pipelining, Queue, Queues};
use transaction::Transaction;

/// Why records were not written, by what the caller can do next.
#[derive(Debug, thiserror::Error)]
pub enum ProduceError {
    /// Another producer took the transactional id, or the transaction timed out. This producer is
    /// unusable.
    #[error(transparent)]
    Fenced(ClientError),
    /// The transaction cannot commit. After [`Producer::abort`] the same records may succeed.
    #[error(transparent)]
    Abortable(ClientError),
    /// The brokers stayed unavailable for the client's timeout. The outcome is unknown; a commit
    /// may be repeated.
    #[error(transparent)]
    Retriable(ClientError),
    /// The request would fail again, as with a missing ACL or a record that is too large.
    #[error(transparent)]
    Rejected(ClientError),
    /// An earlier call failed or was cancelled, and [`Producer::abort`] has not been called since.
    #[error("the producer must abort after a failed write")]
    AbortRequired,
}

impl From<ClientError> for ProduceError {
    fn from(error: ClientError) -> Self {
        match error.code() {
            Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) => {
                Self::Fenced(error)
            }
            Some(
                ErrorCode::TransactionAbortable
                | ErrorCode::InvalidTxnState
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::UnknownProducerId
                | ErrorCode::OutOfOrderSequenceNumber,
            ) => Self::Abortable(error),
            _ if error.is_transient() => Self::Retriable(error),
            _ => Self::Rejected(error),
        }
    }
}

impl ProduceError {
    /// The cause, for a caller that treats all kinds alike.
    pub fn into_cause(self) -> ClientError {
        match self {
            Self::Fenced(cause)
            | Self::Abortable(cause)
            | Self::Retriable(cause)
            | Self::Rejected(cause) => cause,
            Self::AbortRequired => ClientError::Kafka {
                subject: Self::AbortRequired.to_string(),
                code: ErrorCode::InvalidTxnState,
                message: None,
            },
        }
    }
}

/// A producer id and its epoch.
#[derive(Clone, Copy, Debug)]
struct Identity {
    id: i64,
    epoch: i16,
}

impl Identity {
    const NONE: Self = Self { id: -1, epoch: -1 };
}

/// Writes batches in order, across leader changes and broker restarts, and each once if it is
/// idempotent. A batch that is too large for its topic is split.
///
/// A transaction begins with the first [`send`](Self::send) or [`send_offsets`](Self::send_offsets)
/// after the previous one ended.
#[derive(Debug)]
pub struct Producer {
    client: Arc<Client>,
    options: ProducerOptions,
    identity: Identity,
    feedback: Arc<Mutex<Feedback>>,
    sequences: BTreeMap<TopicPartition, i32>,
    transaction: Option<Transaction>,
    must_abort: bool,
    /// The id of its only topic, or nil.
    topic_id: Uuid,
}

impl Producer {
    /// A producer without transactions.
    pub async fn idempotent(client: Arc<Client>) -> Result<Self, ProduceError> {
        Self::with_options(client, ProducerOptions::default()).await
    }

    /// An idempotent producer for this one topic. It fails rather than write to a later topic of the
    /// same name. Before Kafka 4.1 the brokers cannot check that, so only its metadata does.
    pub async fn bound_to(client: Arc<Client>, topic: &Topic) -> Result<Self, ProduceError> {
        let mut producer = Self::idempotent(client).await?;
        producer.topic_id = topic.id;
        Ok(producer)
    }

    /// A producer without transactions. It sends no request yet unless it is idempotent.
    pub async fn with_options(
        client: Arc<Client>,
        options: ProducerOptions,
    ) -> Result<Self, ProduceError> {
        Self::new(client, options, None).await
    }

    /// Takes a transactional id: fences its previous producer and waits until that one's
    /// transaction has ended.
    pub async fn transactional(
        client: Arc<Client>,
        id: &str,
        timeout: Duration,
    ) -> Result<Self, ProduceError> {
        let transaction = Transaction::new(Arc::clone(&client), id, timeout);
        Self::new(client, ProducerOptions::default(), Some(transaction)).await
    }

    async fn new(
        client: Arc<Client>,
        options: ProducerOptions,
        transaction: Option<Transaction>,
    ) -> Result<Self, ProduceError> {
        let mut producer = Self {
            client,
            options,
            identity: Identity::NONE,
            feedback: Arc::default(),
            sequences: BTreeMap::new(),
            transaction,
            must_abort: false,
            topic_id: Uuid::default(),
        };
        producer.renew_identity().await?;
        Ok(producer)
    }

    /// The id that its batches carry.
    pub fn id(&self) -> ProducerId {
        ProducerId(self.identity.id)
    }

    /// Writes batches and waits for their acknowledgements. Returns the offset after the last
    /// record of each partition.
    pub async fn send(
        &mut self,
        batches: Vec<(TopicPartition, Batch)>,
    ) -> Result<Offsets, ProduceError> {
        lock(&self.feedback).receipts.clear();
        self.check_usable()?;
        self.must_abort = true;
        let queues = self.seal(batches);
        let offsets = self.deliver(queues).await?;
        self.must_abort = false;
        Ok(offsets)
    }

    /// Writes one encoded batch as it is, with the caller's own producer id and sequence number.
    pub async fn send_encoded(
        &mut self,
        partition: TopicPartition,
        batch: Bytes,
    ) -> Result<Offsets, ProduceError> {
        lock(&self.feedback).receipts.clear();
        self.check_usable()?;
        let count = BatchHeader::decode(&batch).map_or(0, |header| header.record_count);
        let queues = [(partition, Queue::atomic(batch, count))].into();
        Ok(self.deliver(queues).await?)
    }

    /// The batches that the last [`send`](Self::send) has written, even if it failed or was
    /// cancelled.
    pub fn take_receipts(&mut self) -> Vec<Receipt> {
        std::mem::take(&mut lock(&self.feedback).receipts)
    }

    /// The end of the last pause that a broker's quota has imposed, which may be in the past.
    pub fn throttled_until(&self) -> Option<Instant> {
        lock(&self.feedback).throttled_until
    }

    /// Changes the timeout of later transactions. Does nothing while one is open, or before
    /// Kafka 2.5.
    pub async fn set_transaction_timeout(&mut self, timeout: Duration) -> Result<(), ProduceError> {
        self.check_usable()?;
        let Some(transaction) = self.transaction.as_mut().filter(|it| !it.is_open()) else {
            return Ok(());
        };
        if transaction.timeout() != timeout && transaction.can_bump_safely().await? {
            self.identity = transaction.set_timeout(self.identity, timeout).await?;
            self.sequences.clear();
        }
        Ok(())
    }

    fn seal(&mut self, batches: Vec<(TopicPartition, Batch)>) -> Queues {
        let limits = lock(&self.feedback).batch_bytes_max.clone();
        let mut queues = Queues::new();
        for (partition, batch) in batches {
            let next = self.sequences.entry(partition.clone()).or_default();
            let (base_sequence, count) = (*next, batch.count());
            *next = sequence_after(base_sequence, count);

            let stamp = (self.identity.id >= 0).then_some(ProducerStamp {
                id: ProducerId(self.identity.id),
                epoch: ProducerEpoch(self.identity.epoch),
                base_sequence,
            });
            let pipelining = match stamp {
                None => Pipelining::Never,
                Some(_) if base_sequence == 0 => Pipelining::AfterFirst,
                Some(_) => Pipelining::Always,
            };
            let bytes_max = limits.get(&partition.topic).copied().unwrap_or(usize::MAX);
            let sealed = batch.seal(stamp, self.transaction.is_some());
            let queue = queues.entry(partition);
            let queue = queue.or_insert_with(|| Queue::new(pipelining));
            queue.push(sealed, count, bytes_max);
        }
        queues
    }

    fn deliver(&mut self, queues: Queues) -> Boxed<'_, Offsets> {
        Box::pin(async move {
            let throttled_until = self.throttled_until().filter(|at| *at > Instant::now());
            if let Some(transaction) = &mut self.transaction {
                // The pause for earlier writes must not count against this transaction's timeout.
                if let Some(until) = throttled_until.filter(|_| !transaction.is_open()) {
                    sleep_until(until).await;
                }
                transaction.add_partitions(self.identity, &queues).await?;
            }

            let delivery = Delivery {
                client: Arc::clone(&self.client),
                request: ProduceRequest {
                    transactional_id: self.transaction.as_ref().map(Transaction::id),
                    acks: self.options.acks.wire(),
                    timeout_ms: self.client.timeout_ms(),
                    topic_data: Vec::new(),
                },
                topic_id: self.topic_id,
                resends: self.options.idempotence != Idempotence::Disabled,
                feedback: Arc::clone(&self.feedback),
            };
            delivery.run(queues).await?;

            let feedback = lock(&self.feedback);
            let ends = feedback.receipts.iter().filter_map(|receipt| {
                let end = receipt.base_offset? + i64::from(receipt.count);
                Some((receipt.partition.clone(), end))
            });
            Ok(ends.collect())
        })
    }

    /// Commits a group's offsets with the transaction, or at once if the producer has no
    /// transactions.
    ///
    /// In a transaction the coordinator accepts them even if the group has members.
    pub async fn send_offsets(
        &mut self,
        group: &str,
        offsets: &Offsets,
    ) -> Result<(), ProduceError> {
        self.check_usable()?;
        self.must_abort = true;
        match &mut self.transaction {
            Some(transaction) => {
                transaction
                    .add_offsets(self.identity, group, offsets)
                    .await?;
            }
            None => self.client.commit_offsets(group, offsets).await?,
        }
        self.must_abort = false;
        Ok(())
    }

    /// Commits the open transaction, if there is one.
    pub async fn commit(&mut self) -> Result<(), ProduceError> {
        self.check_usable()?;
        if let Some(transaction) = &mut self.transaction {
            transaction.end(self.identity, true).await?;
            if transaction.has_unconfirmed_end() {
                // A delayed copy of the request would commit half of the next transaction
                // (KAFKA-17754).
                self.renew_identity().await?;
            }
        }
        Ok(())
    }

    /// Aborts the open transaction, if there is one, and makes the producer usable after an error.
    pub async fn abort(&mut self) -> Result<(), ProduceError> {
        self.must_abort = true;
        if let Some(transaction) = &mut self.transaction {
            transaction.end(self.identity, false).await?;
        }
        self.renew_identity().await?;
        self.must_abort = false;
        Ok(())
    }

    fn check_usable(&self) -> Result<(), ProduceError> {
        if self.must_abort {
            Err(ProduceError::AbortRequired)
        } else {
            Ok(())
        }
    }

    async fn renew_identity(&mut self) -> Result<(), ClientError> {
        self.identity = match &mut self.transaction {
            Some(transaction) => transaction.bump_epoch(self.identity).await?,
            None => identity_for(&self.client, self.options).await?,
        };
        self.sequences.clear();
        Ok(())
    }
}

async fn identity_for(client: &Client, options: ProducerOptions) -> Result<Identity, ClientError> {
    if options.acks != Acks::All || options.idempotence == Idempotence::Disabled {
        return Ok(Identity::NONE);
    }
    let is_denied = |error: &ClientError| {
        matches!(error, ClientError::Unsupported { .. })
            || error.code() == Some(ErrorCode::ClusterAuthorizationFailed)
    };
    match allocate_identity(client).await {
        Err(error) if options.idempotence == Idempotence::Preferred && is_denied(&error) => {
            Ok(Identity::NONE)
        }
        allocated => allocated,
    }
}

async fn allocate_identity(client: &Client) -> Result<Identity, ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    };
    let mut retry = Retry::within(client.timeout());
    loop {
        let response = client.send(&request).await?;
        match check(response.error_code, "InitProducerId") {
            Ok(()) => {
                return Ok(Identity {
                    id: response.producer_id,
                    epoch: response.producer_epoch,
                });
            }
            Err(error) => retry.after(error).await?,
        }
    }
}
