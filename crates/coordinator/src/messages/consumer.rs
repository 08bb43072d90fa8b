//! ConsumerGroupHeartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_model::{ErrorCode, Uuid};

use crate::consumer::Partitions;
use crate::{GroupId, InstanceId, MemberId, TopicName};

/// What a member says. What it does not say is as it was.
#[derive(Clone, Debug, Default)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: GroupId,
    /// The member; unknown if it has no id yet.
    pub member: MemberId,
    /// Its epoch: 0 joins, -1 leaves, -2 leaves for a moment.
    pub epoch: i32,
    /// Its static name.
    pub instance: Option<InstanceId>,
    /// Where it is.
    pub rack: Option<Arc<str>>,
    /// Time it needs to give partitions up.
    pub rebalance_timeout_ms: Option<i32>,
    /// Topics that it names.
    pub topics: Option<BTreeSet<TopicName>>,
    /// What other names have to look like; the empty pattern takes it back.
    pub pattern: Option<Arc<str>>,
    /// Who is to assign.
    pub assignor: Option<Arc<str>>,
    /// The partitions that it has.
    pub owned: Option<Partitions>,
    /// Silence after which it is gone, if the group has a time of its own.
    pub session_timeout_ms: Option<u64>,
    /// How often it is to come, if the group has a time of its own.
    pub heartbeat_interval_ms: Option<i32>,
    /// The client's id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// For an id, if it has none.
    pub entropy: [u8; 16],
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerReply {
    /// Why it is refused, if it is.
    pub error: Option<ErrorCode>,
    /// What is wrong.
    pub why: Option<String>,
    /// The member.
    pub member: MemberId,
    /// Its epoch from now on.
    pub epoch: i32,
    /// When it is awaited again.
    pub heartbeat_interval_ms: i32,
    /// What it is to have, if it has to hear that.
    pub assignment: Option<Partitions>,
}

impl ConsumerReply {
    pub(crate) fn refused(error: ErrorCode, why: impl Into<String>) -> Self {
        Self {
            error: Some(error),
            why: Some(why.into()),
            ..Self::default()
        }
    }
}

/// The topics that there are.
pub trait Topics {
    /// A topic's id and number of partitions.
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)>;
    /// Names that a pattern takes.
    fn matching(&self, pattern: &str) -> Vec<TopicName>;
    /// Whether the member that sent the request may describe a topic. Its pattern leaves the others out.
    fn is_visible(&self, _name: &TopicName) -> bool {
        true
    }
}

/// No topics at all.
impl Topics for () {
    fn find(&self, _name: &TopicName) -> Option<(Uuid, i32)> {
        None
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        Vec::new()
    }
}
