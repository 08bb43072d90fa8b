//! ShareGroupHeartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_model::ErrorCode;

use crate::consumer::Partitions;
use crate::{GroupId, MemberId, TopicName};

/// What a member of a share group says. What it does not say is as it was.
#[derive(Clone, Debug, Default)]
pub struct ShareHeartbeat {
    /// The group.
    pub group: GroupId,
    /// The member, which made its id itself.
    pub member: MemberId,
    /// Its epoch: 0 joins, -1 leaves.
    pub epoch: i32,
    /// Where it is.
    pub rack: Option<Arc<str>>,
    /// Topics that it names.
    pub topics: Option<BTreeSet<TopicName>>,
    /// Silence after which it is gone, if the group has a time of its own.
    pub session_timeout_ms: Option<u64>,
    /// How often it is to come, if the group has a time of its own.
    pub heartbeat_interval_ms: Option<i32>,
    /// The client's id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareReply {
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
    /// What it is to read, if it has to hear that.
    pub assignment: Option<Partitions>,
}

impl ShareReply {
    pub(crate) fn refused(member: MemberId, error: ErrorCode, why: impl Into<String>) -> Self {
        Self {
            error: Some(error),
            why: Some(why.into()),
            member,
            ..Self::default()
        }
    }
}
