//! Waiting until partitions have more to read.

use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_model::Tick;
use thalweg_replica::{Isolation, WaiterId, WatchId, Watches};
use tokio::sync::oneshot;

use super::Partitions;

/// The condition that a reader waits for.
#[derive(Clone, Debug)]
pub(crate) struct WaitCondition {
    /// The partitions to watch.
    pub(crate) groups: Vec<GroupId>,
    /// The number of new readable bytes, over all of the partitions.
    pub(crate) bytes: usize,
    /// Determines which records count as readable.
    pub(crate) isolation: Isolation,
    /// When the wait ends regardless.
    pub(crate) deadline: Tick,
}

impl Partitions {
    /// Reads or changes the idle partitions of readers.
    pub(crate) fn with_watches<T>(&self, call: impl FnOnce(&mut Watches) -> T) -> T {
        self.with_shard(|shard| call(shard.watches()))
    }

    /// Waits until enough bytes are readable, a partition's leader changes or the deadline passes.
    /// The caller then reads again. It must not await anything between its read and this call, or
    /// records that arrive in between are not counted.
    ///
    /// Returns false at once if too many readers wait. The caller then responds with what it has.
    pub(crate) async fn wait_for_more(self: &Rc<Self>, condition: WaitCondition) -> bool {
        self.wait_with_watch(condition, None).await
    }

    /// Waits as [`Self::wait_for_more`] does, also for the partitions of a watch.
    pub(crate) async fn wait_with_watch(
        self: &Rc<Self>,
        condition: WaitCondition,
        watch: Option<WatchId>,
    ) -> bool {
        let WaitCondition {
            groups,
            bytes,
            isolation,
            deadline,
        } = condition;
        let waiter = self.with_shard(|shard| shard.wait(groups, bytes, isolation, deadline));
        let Some(waiter) = waiter else {
            return false;
        };
        if let Some(watch) = watch {
            self.with_shard(|shard| shard.attach_watch(waiter, watch));
        }

        let (wake, woken) = oneshot::channel();
        self.fetch_waiters.borrow_mut().insert(waiter, wake);
        self.deadline_changed.notify_one();
        let registration = Registration {
            partitions: self,
            waiter,
        };

        // If the sender is dropped, the shard has stopped and the caller responds with what it has.
        let _closed = woken.await;
        drop(registration);
        true
    }
}

/// Removes a waiter from the shard when dropped, as when its connection closes.
struct Registration<'n> {
    partitions: &'n Partitions,
    waiter: WaiterId,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let waiting = self
            .partitions
            .fetch_waiters
            .borrow_mut()
            .remove(&self.waiter);
        if waiting.is_some() {
            self.partitions
                .with_shard(|shard| shard.forget(self.waiter));
        }
    }
}
