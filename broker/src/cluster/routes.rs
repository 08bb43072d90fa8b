//! The lookup table of the hot paths: from a topic's name or id to its partitions' Raft groups and
//! its validation rules.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_cluster::local_replicas::PartitionLocation;
use thalweg_log::GroupId;
use thalweg_metadata::config::{
    RecordValidation, SubjectStrategy, TimestampType, TopicCompression, TopicConfig,
};
use thalweg_metadata::record::{EdgeBound, MirrorSet, Text};
use thalweg_metadata::start::WhenFull;
use thalweg_model::compression::{Compression, Level};
use thalweg_model::{ErrorCode, Timestamp, Uuid};

use crate::metrics::Traffic;

/// A topic's partition locations and the rules for its records.
#[derive(Debug)]
pub(crate) struct TopicRoute {
    pub(crate) id: Uuid,
    pub(crate) name: Rc<str>,
    pub(crate) is_internal: bool,
    /// Where each partition is; those of a view are its source's.
    pub(crate) locations: Vec<PartitionLocation>,
    pub(crate) rules: TopicRules,
    /// The source topic, if this is a view.
    pub(crate) view_of: Option<Uuid>,
    /// Set until a link's topic is promoted; it takes no writes meanwhile.
    pub(crate) mirror: Option<Arc<MirrorSet>>,
    /// Set if only an edge node writes to it.
    pub(crate) edge: Option<Arc<EdgeBound>>,
    /// Set if this node forwards it to a core.
    pub(crate) forwarded: Option<WhenFull>,
    pub(crate) traffic: Rc<Traffic>,
    /// The definition that a fetch has last parsed, and whether the topic then served only committed records.
    pub(crate) last_definition: RefCell<Option<(Text, bool)>>,
}

/// The topic settings that a batch is validated against.
#[derive(Clone, Debug)]
pub(crate) struct TopicRules {
    pub(crate) max_message_bytes: usize,
    /// The largest uncompressed size of a record in a compressed batch.
    pub(crate) max_uncompressed_record_bytes: u64,
    /// A batch has to fit into a segment.
    pub(crate) segment_bytes: usize,
    /// Every record needs a key.
    pub(crate) compacted: bool,
    /// `delete.retention.ms`, if it is compacted.
    pub(crate) delete_retention_ms: Option<u64>,
    /// Old records may be deleted.
    pub(crate) deletable: bool,
    /// The broker sets the records' timestamps.
    pub(crate) log_append_time: bool,
    /// The codec in which batches are stored; none keeps the producer's.
    pub(crate) compression: Option<Compression>,
    pub(crate) compression_level: Level,
    /// How much of a compressed batch is validated.
    pub(crate) validation: RecordValidation,
    /// Schema validation for keys and for values; `None` accepts any bytes.
    pub(crate) schemas: [Option<SubjectStrategy>; 2],
    timestamp_before_ms_max: Option<u64>,
    timestamp_after_ms_max: Option<u64>,
}

impl TopicRoute {
    /// Whether the topic is a view. Writers must check this, because a view's partitions are those
    /// of its source.
    pub(crate) fn is_view(&self) -> bool {
        self.view_of.is_some()
    }

    /// Where a partition is, if there is such a partition.
    pub(crate) fn location(&self, partition: i32) -> Option<PartitionLocation> {
        self.locations
            .get(usize::try_from(partition).ok()?)
            .copied()
    }

    /// The Raft group of a partition that has a local replica.
    pub(crate) fn group(&self, partition: i32) -> Option<GroupId> {
        self.location(partition)?.local_group()
    }

    /// The Raft group of a partition named in a client's request.
    ///
    /// # Errors
    /// The partition does not exist, or has no replica on this node.
    pub(crate) fn local_group(&self, partition: i32) -> Result<GroupId, ErrorCode> {
        let location = self.location(partition);
        let location = location.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        location.local_group().ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

impl TopicRules {
    pub(crate) fn from_config(config: &TopicConfig) -> Self {
        Self {
            max_message_bytes: usize::try_from(config.max_message_bytes)
                .expect("32 bits fit an address"),
            max_uncompressed_record_bytes: config.max_plain_record_bytes.into(),
            segment_bytes: usize::try_from(config.segment_bytes).expect("32 bits fit an address"),
            compacted: config.cleanup.compact,
            delete_retention_ms: config.cleanup.compact.then_some(config.delete_retention_ms),
            deletable: config.cleanup.delete,
            log_append_time: config.timestamp_type == TimestampType::LogAppendTime,
            compression: match config.compression {
                TopicCompression::Producer => None,
                TopicCompression::Codec(codec) => Some(codec),
            },
            compression_level: config.compression_level,
            validation: config.record_validation,
            schemas: config.schema_validation,
            timestamp_before_ms_max: config.timestamp_before_max_ms,
            timestamp_after_ms_max: config.timestamp_after_max_ms,
        }
    }

    pub(crate) fn has_schemas(&self) -> bool {
        self.schemas != [None; 2]
    }

    /// Whether a producer's timestamp is close enough to the broker's clock. A missing timestamp is
    /// accepted.
    pub(crate) fn is_valid_timestamp(&self, timestamp: i64, now: Timestamp) -> bool {
        if timestamp == Timestamp::NONE.0 {
            return true;
        }
        let (distance, limit) = if timestamp < now.0 {
            (now.0.abs_diff(timestamp), self.timestamp_before_ms_max)
        } else {
            (timestamp.abs_diff(now.0), self.timestamp_after_ms_max)
        };
        limit.is_none_or(|limit| distance <= limit)
    }
}

/// All routes of a node.
#[derive(Debug, Default)]
pub(super) struct Routes {
    by_name: BTreeMap<Rc<str>, Rc<TopicRoute>>,
    by_id: BTreeMap<Uuid, Rc<TopicRoute>>,
}

impl Routes {
    pub(super) fn by_name(&self, name: &str) -> Option<Rc<TopicRoute>> {
        self.by_name.get(name).cloned()
    }

    pub(super) fn by_id(&self, id: Uuid) -> Option<Rc<TopicRoute>> {
        self.by_id.get(&id).cloned()
    }

    pub(super) fn insert(&mut self, route: TopicRoute) {
        let route = Rc::new(route);
        self.by_name
            .insert(Rc::clone(&route.name), Rc::clone(&route));
        self.by_id.insert(route.id, route);
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Rc<TopicRoute>> {
        let route = self.by_id.remove(&id)?;
        // The name may have been taken by the topic's next incarnation already.
        if self
            .by_name
            .get(&route.name)
            .is_some_and(|holder| holder.id == id)
        {
            self.by_name.remove(&route.name);
        }
        Some(route)
    }
}
