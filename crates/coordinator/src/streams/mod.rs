//! Streams groups (KIP-1071): members send their topology, and the coordinator validates its topics
//! and assigns its tasks.
//!
//! [`plan`] derives the tasks and the missing topics, [`assign`] computes the target assignment,
//! and [`reconcile`] advances a member one step per heartbeat. A task is active on at most one
//! member, and present at most once per process. Every mutation is a [`StreamsChange`], which is
//! stored in the log. An empty group is kept, so that tools can look up its topics.

mod assignor;
mod describe;
mod plan;
mod reconcile;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use assignor::ASSIGNOR;
pub(crate) use assignor::{MemberSpec, assign};
pub use describe::{Endpoint, PartitionsByTopic};
pub use plan::{NewTopic, Plan};
pub(crate) use plan::{TopologyError, plan, summary};
pub(crate) use reconcile::reconcile;
pub use topology::{Copartition, InternalTopic, Subtopology, Topology};

use crate::{InstanceId, MemberId, TopicName};

/// A task: its subtopology, and the partition that it reads of each topic.
pub type Task = (Arc<str>, i32);

/// Changelog offsets by task.
pub type TaskOffsets = BTreeMap<Task, i64>;

/// The changelog offsets that a member reports. They are not stored in the log.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The offsets that its state stores have reached.
    pub offsets: TaskOffsets,
    /// The end offsets of the changelogs.
    pub ends: TaskOffsets,
}

/// Key-value pairs, such as configs or client tags.
pub type StringMap = BTreeMap<Arc<str>, Arc<str>>;

/// Tasks by role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tasks {
    /// Tasks that process records.
    pub active: BTreeSet<Task>,
    /// Tasks that keep a replica of the state.
    pub standby: BTreeSet<Task>,
    /// Tasks that restore state before they become active. This coordinator never assigns any, but
    /// a log may contain some.
    pub warmup: BTreeSet<Task>,
}

impl Tasks {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    /// Whether every task is in `all` with the same role.
    pub(crate) fn is_subset(&self, all: &Self) -> bool {
        self.active.is_subset(&all.active)
            && self.standby.is_subset(&all.standby)
            && self.warmup.is_subset(&all.warmup)
    }

    /// Whether any task is in `others` with the same role.
    fn intersects(&self, others: &Self) -> bool {
        !(self.active.is_disjoint(&others.active)
            && self.standby.is_disjoint(&others.standby)
            && self.warmup.is_disjoint(&others.warmup))
    }

    /// Whether a task is present in any role.
    fn contains(&self, task: &Task) -> bool {
        [&self.active, &self.standby, &self.warmup]
            .into_iter()
            .any(|tasks| tasks.contains(task))
    }

    /// The tasks of all roles.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Task> {
        self.active.iter().chain(&self.standby).chain(&self.warmup)
    }
}

/// A member's reconciliation state, stored with Kafka's codes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamsState {
    /// The member has reached its target assignment.
    #[default]
    Stable,
    /// The member has not yet acknowledged a revocation.
    Unrevoked,
    /// The member waits for tasks that other members still own.
    Unreleased,
}

impl StreamsState {
    pub(crate) fn code(self) -> i8 {
        match self {
            Self::Stable => 1,
            Self::Unrevoked => 2,
            Self::Unreleased => 3,
        }
    }

    pub(crate) fn from_code(number: i8) -> Self {
        match number {
            2 => Self::Unrevoked,
            3 => Self::Unreleased,
            _ => Self::Stable,
        }
    }
}

/// The metadata that a member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMemberMetadata {
    /// The group instance id of a static member.
    pub instance: Option<InstanceId>,
    /// The rack id.
    pub rack: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Its client's address.
    pub client_host: Arc<str>,
    /// The time allowed for revoking tasks.
    pub rebalance_timeout_ms: i32,
    /// Epoch of the topology that it runs.
    pub topology_epoch: i32,
    /// The process id. Members of one process share their local state.
    pub process: Arc<str>,
    /// The endpoint for interactive queries.
    pub endpoint: Option<(Arc<str>, u16)>,
    /// The client tags for rack-aware standby assignment.
    pub tags: StringMap,
}

/// A member's current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsAssignment {
    /// The member epoch.
    pub epoch: i32,
    /// The previous member epoch, kept because a response may have been lost.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: StreamsState,
    /// The assigned tasks.
    pub assigned: Tasks,
    /// The tasks pending revocation.
    pub revoking: Tasks,
    /// The epoch at which each active task was assigned, including tasks pending revocation. Offset
    /// commits from that epoch on are accepted.
    pub since: BTreeMap<Task, i32>,
}

/// A member of a streams group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMember {
    /// The member's metadata.
    pub about: StreamsMemberMetadata,
    /// The target assignment.
    pub target: Tasks,
    /// The current assignment.
    pub current: StreamsAssignment,
}

/// The group epoch and the inputs whose change bumps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsEpoch {
    /// The group epoch, which increases whenever members, topics or settings change.
    pub epoch: i32,
    /// A hash of the topic metadata, used to detect changes.
    pub topics_hash: i64,
    /// The topology epoch whose topics were all ready; -1 if they were not.
    pub validated_topology: i32,
    /// Settings that assignments depend on.
    pub configs: StringMap,
}

impl Default for StreamsEpoch {
    fn default() -> Self {
        Self {
            epoch: 1,
            topics_hash: 0,
            validated_topology: -1,
            configs: StringMap::new(),
        }
    }
}

/// The state of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroup {
    /// Its epoch.
    pub epoch: StreamsEpoch,
    /// The topology that the members run.
    pub topology: Option<Topology>,
    /// The group epoch for which the target assignment was computed.
    pub target_epoch: i32,
    /// The members.
    pub members: BTreeMap<MemberId, StreamsMember>,
}

impl Default for StreamsGroup {
    /// Epochs start at 1, because members join with epoch 0.
    fn default() -> Self {
        Self {
            epoch: StreamsEpoch::default(),
            topology: None,
            target_epoch: 1,
            members: BTreeMap::new(),
        }
    }
}

/// A change to a streams group. A `None` value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsChange {
    /// The group epoch. `None` deletes the group.
    Epoch(Option<StreamsEpoch>),
    /// The group's topology.
    Topology(Option<Topology>),
    /// A member's metadata.
    About(MemberId, Option<StreamsMemberMetadata>),
    /// The epoch of the target assignment.
    TargetEpoch(Option<i32>),
    /// A member's target assignment.
    Target(MemberId, Option<Tasks>),
    /// A member's current assignment.
    Current(MemberId, Option<StreamsAssignment>),
}

impl StreamsChange {
    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None)
                | Self::Topology(None)
                | Self::About(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
        )
    }
}

impl StreamsGroup {
    /// Applies a change: the only way a group changes.
    pub fn apply(&mut self, change: &StreamsChange) {
        match change {
            StreamsChange::Epoch(epoch) => self.epoch = epoch.clone().unwrap_or_default(),
            StreamsChange::Topology(topology) => self.topology.clone_from(topology),
            StreamsChange::About(member, Some(metadata)) => {
                self.member_mut(member).about = metadata.clone();
            }
            // A tombstone for the metadata removes the member.
            StreamsChange::About(member, None) => drop(self.members.remove(member)),
            StreamsChange::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or(1),
            StreamsChange::Target(member, Some(target)) => {
                self.member_mut(member).target = target.clone();
            }
            StreamsChange::Current(member, Some(current)) => {
                self.member_mut(member).current = current.clone();
            }
            StreamsChange::Target(member, None) => {
                if let Some(member) = self.members.get_mut(member) {
                    member.target = Tasks::default();
                }
            }
            StreamsChange::Current(member, None) => {
                if let Some(member) = self.members.get_mut(member) {
                    member.current = StreamsAssignment::default();
                }
            }
        }
    }

    fn member_mut(&mut self, member: &MemberId) -> &mut StreamsMember {
        self.members.entry(member.clone()).or_default()
    }

    /// The changes that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<StreamsChange> {
        let members = self.members.keys().flat_map(|member| {
            [
                StreamsChange::Current(member.clone(), None),
                StreamsChange::Target(member.clone(), None),
                StreamsChange::About(member.clone(), None),
            ]
        });
        let rest = [
            StreamsChange::TargetEpoch(None),
            StreamsChange::Topology(None),
            StreamsChange::Epoch(None),
        ];
        members.chain(rest).collect()
    }

    /// Whether members read a topic.
    pub(crate) fn subscribes_by_name(&self, topic: &TopicName) -> bool {
        !self.members.is_empty() && self.subtopology_reading(topic).is_some()
    }

    /// The subtopology that reads a topic.
    fn subtopology_reading(&self, topic: &TopicName) -> Option<&Subtopology> {
        let topology = self.topology.as_ref()?;
        let mut subtopologies = topology.subtopologies.iter();
        subtopologies.find(|subtopology| subtopology.sources().any(|source| source == topic))
    }

    /// Whether the member has owned the partition's task since `epoch`, and so may commit with that
    /// epoch.
    pub(crate) fn has_owned_since(
        &self,
        member: &MemberId,
        epoch: i32,
        topic: &TopicName,
        partition: i32,
    ) -> bool {
        let subtopology = self.subtopology_reading(topic);
        let member = self.members.get(member);
        subtopology
            .zip(member)
            .is_some_and(|(subtopology, member)| {
                let task = (Arc::clone(&subtopology.id), partition);
                let since = member.current.since.get(&task);
                since.is_some_and(|since| epoch >= *since)
            })
    }

    /// Finds a member by its group instance id.
    pub(crate) fn static_member(&self, instance: &InstanceId) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members
            .find(|(_, member)| member.about.instance.as_ref() == Some(instance))
            .map(|(id, _)| id)
    }
}
