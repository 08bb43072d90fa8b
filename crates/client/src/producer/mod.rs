//! An idempotent or transactional producer of prebuilt batches.

mod batch;
mod delivery;
mod transaction;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_wire::messages::InitProducerIdRequest;

pub use batch::{Batch, BatchWriter};

use crate::{Client, ClientError, Offsets, Retry, TopicPartition, check};
use delivery::{Queues, deliver};
use transaction::Transaction;

/// Why records were not written, by what the caller can do next.
#[derive(Debug, thiserror::Error)]
pub enum ProduceError {
    /// Another producer took the transactional id, or the transaction timed out. This producer is unusable.
    #[error(transparent)]
    Fenced(ClientError),
    /// The transaction cannot commit. After [`Producer::abort`] the same records may succeed.
    #[error(transparent)]
    Abortable(ClientError),
    /// The brokers stayed unavailable for the client's timeout. The outcome is unknown; a commit may be repeated.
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

/// A producer id and its epoch.
#[derive(Clone, Copy, Debug)]
struct Identity {
    id: i64,
    epoch: i16,
}

/// Writes each batch once and in order, across leader changes and broker restarts.
///
/// A transaction begins with the first [`send`](Self::send) or [`send_offsets`](Self::send_offsets) after the previous one ended.
#[derive(Debug)]
pub struct Producer {
    client: Arc<Client>,
    identity: Identity,
    sequences: BTreeMap<TopicPartition, i32>,
    transaction: Option<Transaction>,
    must_abort: bool,
}

impl Producer {
    /// A producer without transactions.
    pub async fn idempotent(client: Arc<Client>) -> Result<Self, ProduceError> {
        Self::new(client, None).await
    }

    /// Takes a transactional id: fences its previous producer and waits until that one's transaction has ended.
    pub async fn transactional(
        client: Arc<Client>,
        id: &str,
        timeout: Duration,
    ) -> Result<Self, ProduceError> {
        let transaction = Transaction::new(Arc::clone(&client), id, timeout);
        Self::new(client, Some(transaction)).await
    }

    async fn new(
        client: Arc<Client>,
        transaction: Option<Transaction>,
    ) -> Result<Self, ProduceError> {
        let identity = Identity { id: -1, epoch: -1 };
        let mut producer = Self {
            client,
            identity,
            sequences: BTreeMap::new(),
            transaction,
            must_abort: false,
        };
        producer.renew_identity().await?;
        Ok(producer)
    }

    /// The id that its batches carry.
    pub fn id(&self) -> ProducerId {
        ProducerId(self.identity.id)
    }

    /// Writes batches and waits for all in-sync replicas. Returns the offset behind the last record of each partition.
    pub async fn send(
        &mut self,
        batches: Vec<(TopicPartition, Batch)>,
    ) -> Result<Offsets, ProduceError> {
        self.check_usable()?;
        self.must_abort = true;
        let mut queues = Queues::new();
        for (partition, batch) in batches {
            let next = self.sequences.entry(partition.clone()).or_default();
            let (base_sequence, count) = (*next, batch.count());
            *next = base_sequence.wrapping_add(count) & i32::MAX;
            let stamp = ProducerStamp {
                id: ProducerId(self.identity.id),
                epoch: ProducerEpoch(self.identity.epoch),
                base_sequence,
            };
            let sealed = batch.seal(stamp, self.transaction.is_some());
            queues
                .entry(partition)
                .or_default()
                .push(sealed, base_sequence, count);
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.add_partitions(self.identity, &queues).await?;
        }
        let transactional_id = self.transaction.as_ref().map(Transaction::id);
        let offsets = deliver(&self.client, transactional_id, queues).await?;
        self.must_abort = false;
        Ok(offsets)
    }

    /// Commits a group's offsets with the transaction, or at once if the producer has no transactions.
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
            if transaction.has_unanswered_end() {
                // A delayed copy of the request would commit half of the next transaction (KAFKA-17754).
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
            None => allocate_identity(&self.client).await?,
        };
        self.sequences.clear();
        Ok(())
    }
}

async fn allocate_identity(client: &Client) -> Result<Identity, ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    };
    let mut retry = Retry::within(client.timeout());
    loop {
        let response = client.ask(&request).await?;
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
