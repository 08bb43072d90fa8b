//! The transaction coordinators, one for each partition of `__transaction_state`.

use std::rc::Rc;

use thalweg_coordinator::runtime::{Append, AppendFailure, AppendId, BatchError, ReplyToken};
use thalweg_coordinator::transaction::{
    AddPartitions, Job, NamedPartition, ProducerIdAndEpoch, TransactionEffects, TransactionLoader,
    TransactionRecord, TransactionReply, TransactionShard,
};
use thalweg_coordinator::{TransactionalId, transaction_partition};
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{BrokerId, ErrorCode, LeaderEpoch, Now, Offset, Tick, Timestamp};
use thalweg_wire::codec::EncodeError;

use super::instances::{InstanceId, Instances, Kind};
use super::{Coordinators, markers};
use crate::task::{pause, spawn_local};

/// Name of the topic that transaction coordinators keep their state in.
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";

impl Kind for TransactionShard {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    type Record = TransactionRecord;
    type Reply = TransactionReply;
    type Job = Job;
    type Loader = TransactionLoader;

    fn instances(coordinators: &Coordinators) -> &Instances<Self> {
        &coordinators.transactions
    }

    fn replay(loader: &mut TransactionLoader, batch: &StoredBatch) -> Result<(), BatchError> {
        let mut damaged = Ok(());
        TransactionRecord::for_each_in_batch(batch, |record| match record {
            Ok(record) => loader.replay(record),
            Err(error) => damaged = Err(error),
        });
        damaged
    }

    async fn begin(
        coordinators: &Rc<Coordinators>,
        loader: TransactionLoader,
        epoch: LeaderEpoch,
    ) -> (Self, TransactionEffects) {
        let config = coordinators
            .config
            .transactions(&coordinators.cluster.image());
        loader.finish(coordinators.clock.now(), config, epoch)
    }

    fn to_batch(
        append: &Append<TransactionRecord>,
        at: Timestamp,
    ) -> Result<CheckedBatch, EncodeError> {
        TransactionRecord::to_batch(&append.records, at)
    }

    fn committed(&mut self, now: Now, id: AppendId, _: Offset) -> TransactionEffects {
        self.committed(now, id)
    }

    fn failed(&mut self, now: Now, id: AppendId, failure: AppendFailure) -> TransactionEffects {
        self.failed(now, id, failure)
    }

    fn next_deadline(&self) -> Option<Tick> {
        self.next_deadline()
    }

    fn on_tick(&mut self, now: Now, expiry: Timestamp) -> TransactionEffects {
        self.on_tick(now, expiry)
    }

    fn unload(self, now: Now) -> TransactionEffects {
        self.unload(now)
    }

    fn perform(coordinators: &Rc<Coordinators>, instance: InstanceId, job: Job) {
        let coordinators = Rc::clone(coordinators);
        match job {
            Job::WriteMarkers(markers) => {
                spawn_local(markers::write(coordinators, instance, markers));
            }
            Job::NewProducerId => {
                spawn_local(async move {
                    let id = coordinators.new_producer_id().await;
                    coordinators.report(instance, |shard: &mut TransactionShard, now| {
                        shard.take_producer_id(now, id)
                    });
                });
            }
        }
    }
}

impl Coordinators {
    /// Sends a request to the coordinator of a transactional id, and waits for the reply.
    pub(crate) async fn request_transaction(
        self: &Rc<Self>,
        id: &TransactionalId,
        request: impl FnOnce(&mut TransactionShard, Now, ReplyToken) -> TransactionEffects,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let partition = self.partition_of_transactions(id)?;
        self.submit(partition, request).await?.reply().await?
    }

    /// Calls the coordinator of a transactional id.
    pub(crate) async fn with_transactions<T>(
        self: &Rc<Self>,
        id: &TransactionalId,
        call: impl FnOnce(&mut TransactionShard, Now) -> T,
    ) -> Result<T, ErrorCode> {
        self.call(self.partition_of_transactions(id)?, call).await
    }

    /// Visits this node's transaction coordinators, in the order of their partitions.
    pub(crate) async fn each_transaction_shard(
        self: &Rc<Self>,
        mut visit: impl FnMut(&TransactionShard),
    ) -> Result<(), ErrorCode> {
        let Some(route) = self.cluster.route(TRANSACTIONS_TOPIC) else {
            return Ok(());
        };
        for partition in self.cluster.without_remote_leader(&route) {
            pause().await;
            self.call(partition, |shard: &mut TransactionShard, _| visit(shard))
                .await?;
        }
        Ok(())
    }

    /// Adds partitions to a transaction, or only verifies that they are in it. The coordinator may
    /// be on another node. Returns each partition's error code.
    pub(crate) async fn join_transaction(
        self: &Rc<Self>,
        add: AddPartitions,
        verify_only: bool,
    ) -> Result<Vec<(NamedPartition, ErrorCode)>, ErrorCode> {
        let coordinator = self.transaction_coordinator(add.id.as_str());
        if let Some(coordinator) = coordinator.filter(|node| *node != self.cluster.node_id()) {
            return self
                .add_partitions_remotely(coordinator, &add, verify_only)
                .await;
        }
        let id = add.id.clone();
        let partitions: Vec<_> = add.partitions.iter().cloned().collect();
        if verify_only {
            let verify = |shard: &mut TransactionShard, _| {
                let verified = partitions.into_iter().map(|partition| {
                    let error = shard.verify(&add, &partition).err();
                    (partition, error.unwrap_or(ErrorCode::None))
                });
                verified.collect()
            };
            return self.with_transactions(&id, verify).await;
        }
        let request =
            |shard: &mut TransactionShard, now, token| shard.add_partitions(now, token, add);
        self.request_transaction(&id, request).await?;
        let joined = partitions.into_iter();
        Ok(joined
            .map(|partition| (partition, ErrorCode::None))
            .collect())
    }

    /// Verifies that a partition is in a transaction. None unless the coordinator is loaded on this
    /// node.
    pub(crate) fn verify_now(
        &self,
        add: &AddPartitions,
        partition: &NamedPartition,
    ) -> Option<Result<(), ErrorCode>> {
        let coordinator = self.partition_of_transactions(&add.id).ok()?;
        let verify = |shard: &mut TransactionShard| shard.verify(add, partition);
        self.transactions.call(coordinator, verify)
    }

    fn partition_of_transactions(&self, id: &TransactionalId) -> Result<i32, ErrorCode> {
        if id.as_str().is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let route = self.cluster.route(TRANSACTIONS_TOPIC);
        let route = route.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok(transaction_partition(id, route.locations.len()).0)
    }

    /// The broker that coordinates a transactional id, if it is known.
    pub(crate) fn transaction_coordinator(&self, id: &str) -> Option<BrokerId> {
        let route = self.cluster.route(TRANSACTIONS_TOPIC)?;
        let partition = transaction_partition(&TransactionalId::from(id), route.locations.len());
        self.cluster.leader_of(TRANSACTIONS_TOPIC, partition.0)
    }

    /// Loads the coordinators of the partitions that this node leads, and unloads the others.
    pub(super) fn load_transaction_coordinators(self: &Rc<Self>) {
        let Some(route) = self.cluster.route(TRANSACTIONS_TOPIC) else {
            return;
        };
        for (partition, _) in (0..).zip(&route.locations) {
            // The error means that another node leads the partition.
            let _not_leader = self.ensure_instance::<TransactionShard>(partition);
        }
    }
}
