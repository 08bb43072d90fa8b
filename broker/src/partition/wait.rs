//! Waiting until partitions have more to read.

use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_model::Tick;
use thalweg_replica::{Isolation, WaiterId};
use tokio::sync::oneshot;

use super::Partitions;

/// What a reader waits for.
#[derive(Clone, Debug)]
pub(crate) struct Awaited {
    /// Where it may come.
    pub(crate) groups: Vec<GroupId>,
    /// So many more bytes that can be read, of all partitions together.
    pub(crate) bytes: usize,
    /// How far the reader may see.
    pub(crate) isolation: Isolation,
    /// It waits no longer than until then.
    pub(crate) deadline: Tick,
}

impl Partitions {
    /// Waits until there is as much, the leader of a partition changed, or the deadline has come: whoever waited looks again.
    /// What came since the last look counts only if nothing was awaited between that look and this call.
    ///
    /// False if too many wait already. Nobody waited then, and what there is is the answer.
    pub(crate) async fn wait_for_more(self: &Rc<Self>, awaited: Awaited) -> bool {
        let Awaited {
            groups,
            bytes,
            isolation,
            deadline,
        } = awaited;
        let waiter = self.with_shard(|shard| shard.wait(groups, bytes, isolation, deadline));
        let Some(waiter) = waiter else {
            return false;
        };
        let (wake, woken) = oneshot::channel();
        self.fetch_waiters.borrow_mut().insert(waiter, wake);
        self.deadline_changed.notify_one();
        let registration = Registration {
            partitions: self,
            waiter,
        };
        // A sender that is gone means the shard is: what is there is the answer.
        let _gone = woken.await;
        drop(registration);
        true
    }
}

/// A reader's place in the shard; given up with the connection.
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
