//! Executes controller commands one at a time. Each becomes metadata records, which take effect
//! only once they are committed.

use std::rc::Rc;
use std::sync::Arc;

use thalweg_cluster::AppendOutcome;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::controller::{Outcome, Refusal};
use thalweg_metadata::{Controller, MetadataImage, MetadataRecord};
use thalweg_model::{ErrorCode, TopicPartition};
use thalweg_replica::{Acks, DiskProblem, Origin};
use tokio::sync::OwnedMutexGuard;
use tokio::task::spawn_blocking;

use super::Cluster;
use super::native_steps::HostSteps;
use crate::task::{pause, spawn_local};

/// Another thread encodes more records than these, which take about 5 ms.
const INLINE_RECORDS_MAX: usize = 4_000;

/// Turns a command into the records that carry it out.
type Decide<'a> = Box<dyn FnOnce(&Controller<'_>) -> Vec<MetadataRecord> + 'a>;

/// The exclusive right to change the metadata, and the image to decide on.
pub(super) struct CommandTurn {
    pub(super) image: Arc<MetadataImage>,
    guard: OwnedMutexGuard<()>,
}

/// Why a command failed, or has an unknown outcome.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// This node does not lead the metadata log; nothing happened.
    #[error("this node is not the controller")]
    NotController,
    /// The metadata log rejected the append; nothing changed.
    #[error("cannot append to the metadata log: {0}")]
    Refused(String),
    /// A record cannot be encoded; nothing happened.
    #[error("a metadata record is too large: {0}")]
    TooLarge(String),
    /// The records may have been committed, or may still be.
    #[error(
        "the controller lost leadership before the change was committed; it may still be applied"
    )]
    Unknown,
}

impl CommandError {
    /// The error for an admin client.
    pub(crate) fn refusal(&self) -> Refusal {
        let code = match self {
            Self::NotController => ErrorCode::NotController,
            Self::Refused(_) => ErrorCode::KafkaStorageError,
            Self::Unknown => ErrorCode::RequestTimedOut,
            Self::TooLarge(_) => ErrorCode::InvalidRequest,
        };
        Refusal::new(code, self.to_string())
    }

    fn stopping() -> Self {
        Self::Refused("the node is stopping".to_owned())
    }
}

impl Cluster {
    /// Whether this node leads the metadata log and takes commands.
    pub(crate) fn is_controller(&self) -> bool {
        let group = self.metadata_group();
        group.is_some_and(|group| self.partitions.with_shard(|shard| shard.is_serving(group)))
    }

    /// Executes a command on this node, which must be the controller. On return, the records are
    /// committed and in the image, and every new partition is served. A client that learns of a
    /// leader therefore finds it ready: a producer's first batch must not be rejected while its
    /// second is accepted.
    ///
    /// A commit that has started completes even if the caller is cancelled, as a handler is when
    /// its client disconnects. Otherwise the next command would start from an unknown state.
    pub(crate) async fn command<R>(
        self: &Rc<Self>,
        handle: impl FnOnce(&Controller<'_>) -> Outcome<R>,
    ) -> Result<R, CommandError> {
        self.command_with(&self.static_configs, handle).await
    }

    /// As [`Self::command`], with other static settings.
    pub(super) async fn command_with<R>(
        self: &Rc<Self>,
        static_configs: &StaticConfigs,
        handle: impl FnOnce(&Controller<'_>) -> Outcome<R>,
    ) -> Result<R, CommandError> {
        let mut reply = None;
        let decide = Box::new(|controller: &Controller<'_>| {
            let outcome = handle(controller);
            reply = Some(outcome.reply);
            outcome.records
        });
        self.run_command(static_configs, decide).await?;
        Ok(reply.expect("a command that succeeds has been decided"))
    }

    /// The part of a command that does not depend on its types, and so is compiled once.
    async fn run_command(
        self: &Rc<Self>,
        static_configs: &StaticConfigs,
        decide: Decide<'_>,
    ) -> Result<(), CommandError> {
        let turn = self.begin_command().await?;
        let image = &turn.image;
        let brokers = image.nodes().map(|node| node.id);
        let down: Vec<_> = brokers.filter(|&broker| !self.is_live(broker)).collect();
        let full: Vec<_> = self.partitions.with_shard(|shard| {
            let disk_fault = |id| {
                if id == self.broker {
                    shard.disk_problem()
                } else {
                    shard.disk_problem_of(id)
                }
            };
            let brokers = image.brokers().map(|broker| broker.id);
            brokers
                .filter(|&id| disk_fault(id) == Some(DiskProblem::Full))
                .collect()
        });

        let controller = Controller::new(image, self.broker, static_configs)
            .with_native_steps(&HostSteps)
            .with_brokers_down(&down)
            .with_brokers_full(&full);
        let records = decide(&controller);
        self.finish_command(turn, records).await
    }

    /// Waits for the earlier commands, and keeps later ones waiting.
    pub(super) async fn begin_command(self: &Rc<Self>) -> Result<CommandTurn, CommandError> {
        let guard = Arc::clone(&self.command_lock).lock_owned().await;
        pause().await;
        if !self.is_controller() {
            return Err(CommandError::NotController);
        }

        // The records of previous controllers are now either committed or lost for good.
        self.replay_metadata();
        if self.follower.borrow().is_interrupted() {
            return Err(CommandError::Refused("it cannot be read now".to_owned()));
        }
        let image = self.image();
        Ok(CommandTurn { image, guard })
    }

    /// Commits a command's records, and waits for the leaders of its new partitions.
    pub(super) async fn finish_command(
        self: &Rc<Self>,
        CommandTurn { image, guard }: CommandTurn,
        records: Vec<MetadataRecord>,
    ) -> Result<(), CommandError> {
        if records.is_empty() {
            return Ok(());
        }

        let placed = placed_partitions(&records);
        let cluster = Rc::clone(self);
        let commit_task = spawn_local(async move {
            let committed = cluster.commit_metadata(records, &image).await;
            cluster.replay_metadata();
            drop(guard);
            // Freeing the previous image can take as long as making the new one.
            pause().await;
            committed
        });
        match commit_task.await {
            Ok(committed) => committed?,
            Err(join_error) => match join_error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                Err(_stopping) => return Err(CommandError::stopping()),
            },
        }

        self.await_leaders(&placed).await;
        Ok(())
    }

    /// Commits the records that were decided on this image.
    async fn commit_metadata(
        self: &Rc<Self>,
        records: Vec<MetadataRecord>,
        image: &Arc<MetadataImage>,
    ) -> Result<(), CommandError> {
        let records = super::snapshots::readable_by_all(self, image, records).await;
        let (count, now) = (records.len(), self.clock.now().wall);
        let encode = move || MetadataRecord::to_batch(&records, now);
        let batch = if count <= INLINE_RECORDS_MAX {
            encode()
        } else {
            let encoded = spawn_blocking(encode).await;
            encoded.map_err(|_cancelled| CommandError::stopping())?
        };
        let batch = batch.map_err(|error| CommandError::TooLarge(error.to_string()))?;

        // Another node may have been the controller since the decision.
        self.replay_metadata();
        if !self.is_controller() || !Arc::ptr_eq(image, &self.image()) {
            return Err(CommandError::NotController);
        }

        let group = self.metadata_group();
        let group = group.ok_or(CommandError::NotController)?;
        let started = self.clock.tick();
        let wait = self
            .partitions
            .append(vec![(group, batch)], Origin::Coordinator, Acks::All);

        let outcome = wait.outcome().await;
        match outcome.map(AppendOutcome::from_completion) {
            Some(AppendOutcome::Committed) => {
                let elapsed = self.clock.tick().since(started);
                self.metrics.quorum.committed(elapsed);
                Ok(())
            }
            Some(AppendOutcome::Refused(error)) => Err(CommandError::Refused(error.to_string())),
            Some(AppendOutcome::Unknown) => Err(CommandError::Unknown),
            None => Err(CommandError::stopping()),
        }
    }
}

/// The partitions that these records create.
fn placed_partitions(records: &[MetadataRecord]) -> Vec<TopicPartition> {
    let mut placed = Vec::new();
    for record in records {
        if let MetadataRecord::PartitionPlaced(placement) = record {
            placed.push(TopicPartition {
                topic: placement.topic,
                partition: placement.partition,
            });
        }
    }
    placed
}
