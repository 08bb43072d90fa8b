//! What is done to partitions from time to time.

use std::rc::Rc;
use std::time::Duration;

use super::Partitions;
use crate::limits::DIRECTORY_CHECK;
use crate::storage::data_dir::DataDir;

/// Applies retention at Kafka's interval, `log.retention.check.interval.ms`.
pub(crate) async fn retain(partitions: Rc<Partitions>) {
    loop {
        tokio::time::sleep(partitions.config.retention_check_interval()).await;
        let now = partitions.clock.now();
        partitions.with_shard(|shard| shard.retain(now));
        partitions.with_shard(|shard| shard.start_checkpoint());
        partitions.carry_out();
    }
}

/// Lets the files of removed partitions go soon, those of one second together: whoever deletes a
/// topic often needs its space.
pub(crate) async fn give_back_space(partitions: Rc<Partitions>) {
    loop {
        partitions.partition_removed.notified().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        checkpoint(&partitions).await;
    }
}

/// Brings everything to its files, so that the next start has nothing to replay.
pub(crate) async fn settle(partitions: &Rc<Partitions>) {
    // What waits may turn out to need no write, and then no disk tells that it is over.
    while !partitions.with_shard(|shard| shard.is_quiet()) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    checkpoint(partitions).await;
}

/// Makes everything that is not in the journal durable: log starts, for one.
pub(crate) async fn checkpoint(partitions: &Partitions) {
    let mut started = false;
    loop {
        let moved = partitions.disk_moved.notified();
        if !partitions.with_shard(|shard| shard.is_checkpointing()) {
            if started {
                return;
            }
            partitions.with_shard(|shard| shard.start_checkpoint());
            partitions.carry_out();
            started = true;
            // One that cannot take the first partition is over at once.
            if !partitions.with_shard(|shard| shard.is_checkpointing()) {
                return;
            }
        }
        moved.await;
    }
}

/// Ends the node when its directory is gone: what it acknowledged from then on would be nowhere.
pub(crate) async fn watch(partitions: Rc<Partitions>, data: Rc<DataDir>) {
    loop {
        tokio::time::sleep(DIRECTORY_CHECK).await;
        if data.is_gone() {
            let path = data.path.display();
            partitions.on_storage_failed(&format!("the data directory {path} was removed"));
            return;
        }
    }
}
