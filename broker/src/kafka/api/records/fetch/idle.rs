//! The partitions of a fetch session that have nothing to report. A fetch leaves them out until the
//! shard, the client or the metadata changes them, so its cost does not grow with their number.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_model::{Offset, Tick, Uuid};
use thalweg_replica::{WatchId, Watches};
use thalweg_wire::messages::FetchRequest;

use super::requested::{LAST_PLACE, RequestedPartition};
use crate::cluster::Cluster;
use crate::kafka::KafkaApi;
use crate::limits::FETCH_SESSION_REFRESH;
use crate::partition::Partitions;

/// The idle partitions of one session.
#[derive(Debug)]
pub(super) struct IdlePartitions {
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    pub(super) watch: WatchId,
    idle: BTreeMap<GroupId, RequestedPartition>,
    /// The offset of the metadata, with its routes and ACLs, under which they were read.
    metadata: Offset,
    /// The version and the isolation level of the requests that have read them.
    options: (i16, i8),
    refresh_at: Tick,
    last_place: u64,
}

impl IdlePartitions {
    pub(super) fn new(kafka: &KafkaApi, request: &FetchRequest, version: i16) -> Self {
        Self {
            partitions: Rc::clone(&kafka.partitions),
            cluster: Rc::clone(&kafka.cluster),
            watch: kafka.partitions.with_watches(Watches::create),
            idle: BTreeMap::new(),
            metadata: kafka.cluster.applied(),
            options: (version, request.isolation_level),
            refresh_at: kafka.clock.tick().after(FETCH_SESSION_REFRESH),
            last_place: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.idle.is_empty()
    }

    /// Numbers a partition that has gone to the end of the session.
    pub(super) fn assign_place(&mut self, requested: &mut RequestedPartition) {
        if requested.place == LAST_PLACE {
            self.last_place += 1;
            requested.place = self.last_place;
        }
    }

    /// Takes a partition. If the client has listed it twice, this returns the other entry.
    pub(super) fn add(
        &mut self,
        group: GroupId,
        requested: RequestedPartition,
    ) -> Option<RequestedPartition> {
        self.partitions.with_watches(|it| it.add(self.watch, group));
        self.idle.insert(group, requested)
    }

    /// Moves the partitions that a new request has to read, change or forget to `active`.
    pub(super) fn wake_for(
        &mut self,
        (request, version): (&FetchRequest, i16),
        now: Tick,
        active: &mut Vec<RequestedPartition>,
    ) {
        let options = (version, request.isolation_level);
        if now >= self.refresh_at || options != self.options {
            (self.options, self.refresh_at) = (options, now.after(FETCH_SESSION_REFRESH));
            self.wake_all(active);
        }
        self.wake_changed(active);

        let mut named = Vec::new();
        for topic in &request.topics {
            let indexes = topic.partitions.iter().map(|it| it.partition);
            named.extend(self.groups(topic.topic_id, &topic.topic, indexes));
        }
        for topic in &request.forgotten_topics_data {
            let indexes = topic.partitions.iter().copied();
            named.extend(self.groups(topic.topic_id, &topic.topic, indexes));
        }
        match named.into_iter().collect() {
            Some(groups) => self.wake(groups, active),
            // A partition may have lost its route since it became idle.
            None => self.wake_all(active),
        }
    }

    /// Moves the partitions that may have something to report to `active`, and returns whether there
    /// are any.
    pub(super) fn wake_changed(&mut self, active: &mut Vec<RequestedPartition>) -> bool {
        let (before, metadata) = (active.len(), self.cluster.applied());
        if std::mem::replace(&mut self.metadata, metadata) != metadata {
            self.wake_all(active);
        }
        self.wake(
            self.partitions
                .with_watches(|it| it.take_changed(self.watch)),
            active,
        );
        active.len() > before
    }

    pub(super) fn wake_all(&mut self, active: &mut Vec<RequestedPartition>) {
        self.wake(self.idle.keys().copied().collect(), active);
    }

    fn wake(&mut self, groups: Vec<GroupId>, active: &mut Vec<RequestedPartition>) {
        let before = active.len();
        for group in groups {
            if let Some(requested) = self.idle.remove(&group) {
                self.partitions
                    .with_watches(|it| it.remove(self.watch, group));
                active.push(requested);
            }
        }
        if active.len() > before {
            active.sort_by_key(|it| it.place);
        }
    }

    fn groups(
        &self,
        id: Uuid,
        name: &str,
        indexes: impl Iterator<Item = i32>,
    ) -> impl Iterator<Item = Option<GroupId>> {
        let route = if name.is_empty() {
            self.cluster.route_by_id(id)
        } else {
            self.cluster.route(name)
        };
        indexes.map(move |index| route.as_ref()?.local_group(index).ok())
    }
}

impl Drop for IdlePartitions {
    fn drop(&mut self) {
        self.partitions.with_watches(|watches| {
            watches.take_changed(self.watch);
            for group in self.idle.keys() {
                watches.remove(self.watch, *group);
            }
        });
    }
}
