//! StreamsGroupHeartbeat.

use std::sync::Arc;

use thalweg_model::ErrorCode;

use crate::config::StreamsConfig;
use crate::streams::{Endpoint, NewTopic, TaskOffsets, Tasks, Texts, Topology};
use crate::{GroupId, InstanceId, MemberId};

/// What a member says. What it does not say is as it was.
#[derive(Clone, Debug, Default)]
pub struct StreamsHeartbeat {
    /// The group.
    pub group: GroupId,
    /// The member, which makes its id itself.
    pub member: MemberId,
    /// Its epoch: 0 joins, -1 leaves, -2 leaves for a moment.
    pub epoch: i32,
    /// Its static name.
    pub instance: Option<InstanceId>,
    /// Where it is.
    pub rack: Option<Arc<str>>,
    /// Time it needs to give tasks up.
    pub rebalance_timeout_ms: Option<i32>,
    /// What it runs.
    pub topology: Option<Topology>,
    /// The tasks that it has.
    pub owned: Option<Tasks>,
    /// How far its states are.
    pub offsets: Option<TaskOffsets>,
    /// Where the topics end that its states come from.
    pub end_offsets: Option<TaskOffsets>,
    /// Its process.
    pub process: Option<Arc<str>>,
    /// Where others may ask it for its state.
    pub endpoint: Option<(Arc<str>, u16)>,
    /// What tells where copies of a state go best.
    pub tags: Option<Texts>,
    /// Whether the whole application is to stop.
    pub shuts_down: bool,
    /// Which endpoints it knows.
    pub endpoints_epoch: i32,
    /// Whether it reads all statuses: version 1 does.
    pub reads_tags_status: bool,
    /// The settings that hold for its group.
    pub config: StreamsConfig,
    /// The client's id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
}

/// What a member has to know of its group, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    /// The group runs a newer topology.
    StaleTopology = 0,
    /// Topics are missing that the user has to make.
    MissingSourceTopics = 1,
    /// Topics do not have the partitions that they have to have.
    IncorrectlyPartitionedTopics = 2,
    /// The application's own topics are on their way.
    MissingInternalTopics = 3,
    /// A member wants all to stop.
    ShutdownApplication = 4,
    /// Tasks are given out later.
    AssignmentDelayed = 5,
    /// The member does not say where it is.
    MissingClientTags = 6,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsReply {
    /// Why it is refused, if it is.
    pub error: Option<ErrorCode>,
    /// What is wrong.
    pub why: Option<String>,
    /// The member.
    pub member: MemberId,
    /// Its epoch from now on.
    pub epoch: i32,
    /// What it has to know.
    pub statuses: Vec<(StreamsStatus, String)>,
    /// What it is to have, if it has to hear that.
    pub assignment: Option<Tasks>,
    /// Tells whether it knows all endpoints.
    pub endpoints_epoch: i32,
    /// Where members can be asked for their state, if it does not know that.
    pub endpoints: Option<Vec<Endpoint>>,
    /// Topics that have to be made.
    pub missing: Vec<NewTopic>,
}

impl StreamsReply {
    pub(crate) fn refused(error: ErrorCode, why: impl Into<String>) -> Self {
        Self {
            error: Some(error),
            why: Some(why.into()),
            ..Self::default()
        }
    }
}
