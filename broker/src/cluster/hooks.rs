//! Calls from the cluster to the layers above it, and from the partitions to the cluster.

use std::pin::Pin;
use std::rc::Weak;

use bytes::Bytes;
use thalweg_cluster::message::Forward;
use thalweg_log::GroupId;
use thalweg_metadata::image::TopicImage;

use super::Cluster;
use crate::partition::LeaderHook;

/// Implemented by the broker for its higher services.
///
/// Topic hooks run synchronously while a metadata change is applied. Through a queue, the clean-up
/// of a deleted topic could run after a new topic has taken its name.
pub(crate) trait Hooks {
    /// A topic was created or changed. Its new route is not visible yet.
    fn topic_updated(&self, topic: &TopicImage);

    /// The local replicas of deleted topics are about to be removed.
    fn removing_replicas(&self, groups: &[GroupId]);

    /// The routes of these topics are gone. Some of their replicas may be removed later.
    fn topics_removed(&self, topics: &[&TopicImage]);

    /// Handles a request that another node forwarded to the controller. An empty response closes
    /// the client's connection.
    fn serve_forwarded(&self, request: Forward) -> Pin<Box<dyn Future<Output = Bytes>>>;
}

impl Cluster {
    /// Must be called before [`super::boot::boot`].
    pub(crate) fn set_hooks(&self, hooks: Weak<dyn Hooks>) {
        self.hooks.get_or_init(|| hooks);
    }

    /// Returns `None` once the broker has stopped.
    pub(super) fn call_hook<T>(&self, call: impl FnOnce(&dyn Hooks) -> T) -> Option<T> {
        Some(call(&*self.hooks.get()?.upgrade()?))
    }
}

impl LeaderHook for Cluster {
    fn leader_changed(&self, group: GroupId) {
        self.on_leader_changed(group);
    }
}
