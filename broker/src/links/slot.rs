//! The state that a link's fetcher keeps for each partition, and the Fetch request that it sends to
//! the source cluster.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_link::cursor::{Cursor, Stop};
use thalweg_link::survey::Catalog;
use thalweg_log::GroupId;
use thalweg_metadata::record::{LinkSet, MirrorSet};
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Tick, Uuid};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};

use super::history::History;
use crate::limits::LINK_PAUSE;

/// The id of a mirror topic, and a partition.
pub(super) type Key = (Uuid, i32);

/// One partition that is being copied.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) mirror: Arc<MirrorSet>,
    pub(super) group: GroupId,
    pub(super) epoch: Option<LeaderEpoch>,
    pub(super) cursor: Cursor,
    /// The source's leader and its epoch.
    pub(super) leader: Option<(i32, i32)>,
    /// The source's log start and high watermark in the last good response.
    pub(super) source: Option<(Offset, Offset)>,
    /// The log start that was last proposed.
    pub(super) start: Offset,
    /// When records last came. Partitions that have waited longest come first in a request.
    pub(super) last_records_at: Tick,
    pub(super) problem: Option<String>,
    pub(super) has_failed: bool,
    pub(super) history: Rc<History>,
}

impl Slot {
    /// Leaves the partition out until the source's metadata has been read again.
    pub(super) fn interrupt(&mut self, problem: String) {
        self.cursor.require_recheck();
        self.history.count_error();
        self.leader = None;
        self.problem = Some(problem);
    }

    pub(super) fn fail(&mut self, problem: String) {
        self.interrupt(problem);
        self.has_failed = true;
    }

    pub(super) fn stop(&mut self, stop: &Stop) {
        self.has_failed |= stop.is_final();
        self.interrupt(stop.to_string());
    }

    pub(super) fn locate(&mut self, index: i32, catalog: &Catalog, link: &LinkSet) {
        let name = &self.mirror.name;
        match (catalog.topics.get(name), catalog.refused.get(name)) {
            _ if catalog.cluster_id != *link.source_cluster => {
                self.interrupt(format!(
                    "the source's address now belongs to cluster {}",
                    catalog.cluster_id
                ));
            }
            (Some(topic), _) if topic.id != self.mirror.source && !self.mirror.source.is_nil() => {
                self.fail("the source topic was deleted and created again".to_owned());
            }
            (Some(topic), _) => match topic.leaders.get(&index).copied().flatten() {
                None => self.interrupt("the partition has no leader at the source".to_owned()),
                leader if leader == self.leader => {}
                leader => {
                    self.cursor.require_recheck();
                    self.leader = leader;
                }
            },
            (None, code) => self.interrupt(describe_error(code.copied().unwrap_or_default())),
        }
    }
}

pub(super) fn describe_error(code: i16) -> String {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::TopicAuthorizationFailed) => {
            "the link's principal lacks READ on the topic at the source".to_owned()
        }
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::None) => {
            "the topic does not exist at the source".to_owned()
        }
        Some(code) => format!("the source responds with {code}"),
        None => format!("the source responds with error code {code}"),
    }
}

/// One partition of a request.
#[derive(Clone, Debug)]
pub(super) struct RequestedPartition {
    pub(super) mirror: Arc<MirrorSet>,
    pub(super) leader: (i32, i32),
    pub(super) position: Offset,
    /// The source's epoch whose end must be known before the response is taken.
    pub(super) unchecked_epoch: Option<i32>,
    pub(super) last_records_at: Tick,
}

impl RequestedPartition {
    /// Whether the response is still the one that the partition needs.
    pub(super) fn is_current(&self, slot: &Slot) -> bool {
        slot.leader == Some(self.leader) && slot.cursor.position() == self.position
    }
}

/// A request for every batch, without a session.
pub(super) fn request(
    requested: &BTreeMap<Key, RequestedPartition>,
    max_bytes: i32,
) -> FetchRequest {
    let mut order: Vec<_> = requested.iter().collect();
    order.sort_by_key(|(_, partition)| partition.last_records_at);
    let partition = |(key, partition): &(&Key, &RequestedPartition)| FetchPartition {
        partition: key.1,
        current_leader_epoch: partition.leader.1,
        fetch_offset: partition.position.value(),
        partition_max_bytes: max_bytes.min(4 << 20),
        ..FetchPartition::default()
    };

    let topics = order
        .chunk_by(|a, b| a.0.0 == b.0.0)
        .map(|same| FetchTopic {
            topic: (&*same[0].1.mirror.name).into(),
            topic_id: same[0].1.mirror.source,
            partitions: same.iter().map(partition).collect(),
        });
    FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::try_from(LINK_PAUSE.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes,
        session_epoch: -1,
        every_batch: true,
        topics: topics.collect(),
        ..FetchRequest::default()
    }
}
