//! Groups of Kafka Streams (KIP-1071): members bring their topology, the coordinator sees to its topics and assigns its tasks.
//!
//! [`plan`] says how many tasks there are and which topics are missing, [`assign`] who is to have which task, and [`reconcile`] takes
//! a member one step further with each heartbeat: an active task runs once, and a process has a task once. Everything that changes a
//! group is a [`StreamsChange`], which is what the log holds. A group stays when its last member leaves: tools find its topics in it.

mod assign;
mod describe;
mod plan;
mod reconcile;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use assign::ASSIGNOR;
pub(crate) use assign::{Worker, assign};
pub use describe::{Endpoint, Places};
pub(crate) use plan::{Flaw, plan, summary};
pub use plan::{NewTopic, Plan};
pub(crate) use reconcile::reconcile;
pub use topology::{Copartition, InternalTopic, Subtopology, Topology};

use crate::{InstanceId, MemberId, TopicName};

/// A task: its subtopology, and the partition that it reads of each topic.
pub type Task = (Arc<str>, i32);

/// Places in the topics that states are written to, by task.
pub type TaskOffsets = BTreeMap<Task, i64>;

/// What a member says of its states. No log holds it.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// How far they are.
    pub offsets: TaskOffsets,
    /// Where their topics end.
    pub ends: TaskOffsets,
}

/// Names and values.
pub type Texts = BTreeMap<Arc<str>, Arc<str>>;

/// Tasks by what is done with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tasks {
    /// They process records.
    pub active: BTreeSet<Task>,
    /// They keep a copy of the state.
    pub standby: BTreeSet<Task>,
    /// They build the state up, to be active later. Nothing here gives any out; a log may hold some.
    pub warmup: BTreeSet<Task>,
}

impl Tasks {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    /// Whether all are among others, with what is done with them.
    pub(crate) fn is_within(&self, all: &Self) -> bool {
        self.active.is_subset(&all.active)
            && self.standby.is_subset(&all.standby)
            && self.warmup.is_subset(&all.warmup)
    }

    /// Whether some are among others, with what is done with them.
    fn meets(&self, others: &Self) -> bool {
        !(self.active.is_disjoint(&others.active)
            && self.standby.is_disjoint(&others.standby)
            && self.warmup.is_disjoint(&others.warmup))
    }

    /// Whether a task is there, whatever is done with it.
    fn has(&self, task: &Task) -> bool {
        [&self.active, &self.standby, &self.warmup]
            .into_iter()
            .any(|tasks| tasks.contains(task))
    }

    /// All, whatever is done with them.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Task> {
        self.active.iter().chain(&self.standby).chain(&self.warmup)
    }
}

/// Where a member stands, with Kafka's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamsState {
    /// It has what it is to have.
    #[default]
    Stable,
    /// It is to give up tasks, and has not said that it did.
    Unrevoked,
    /// It waits for tasks that others still have.
    Unreleased,
}

impl StreamsState {
    pub(crate) fn number(self) -> i8 {
        match self {
            Self::Stable => 1,
            Self::Unrevoked => 2,
            Self::Unreleased => 3,
        }
    }

    pub(crate) fn numbered(number: i8) -> Self {
        match number {
            2 => Self::Unrevoked,
            3 => Self::Unreleased,
            _ => Self::Stable,
        }
    }
}

/// What a member says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsAbout {
    /// Its static name.
    pub instance: Option<InstanceId>,
    /// Where it is.
    pub rack: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Its client's address.
    pub client_host: Arc<str>,
    /// Time it needs to give tasks up.
    pub rebalance_timeout_ms: i32,
    /// Epoch of the topology that it runs.
    pub topology_epoch: i32,
    /// Its process: members of one share a disk.
    pub process: Arc<str>,
    /// Where others may ask it for its state.
    pub endpoint: Option<(Arc<str>, u16)>,
    /// What tells where copies of a state go best.
    pub tags: Texts,
}

/// What a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsCurrent {
    /// The epoch that it has reached.
    pub epoch: i32,
    /// The one before: its answer may have been lost.
    pub previous_epoch: i32,
    /// Where it stands.
    pub state: StreamsState,
    /// Tasks that it has.
    pub assigned: Tasks,
    /// Tasks that it is to give up.
    pub revoking: Tasks,
    /// From which epoch on it has each active task, those included that it is to give up: positions of this epoch and later ones count.
    pub since: BTreeMap<Task, i32>,
}

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Streamer {
    /// What it says of itself.
    pub about: StreamsAbout,
    /// What it is to have.
    pub target: Tasks,
    /// What it has.
    pub current: StreamsCurrent,
}

/// The group's epoch, and what led to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsEpoch {
    /// Grows with each change of members, topics and settings.
    pub epoch: i32,
    /// Tells whether the topics are as they were.
    pub topics_hash: i64,
    /// The topology whose topics were all there; -1 if they were not.
    pub validated_topology: i32,
    /// Settings that assignments depend on.
    pub configs: Texts,
}

impl Default for StreamsEpoch {
    fn default() -> Self {
        Self {
            epoch: 1,
            topics_hash: 0,
            validated_topology: -1,
            configs: Texts::new(),
        }
    }
}

/// A group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroup {
    /// Its epoch.
    pub epoch: StreamsEpoch,
    /// What its members run.
    pub topology: Option<Topology>,
    /// The epoch that the target was made for.
    pub target_epoch: i32,
    /// The members.
    pub members: BTreeMap<MemberId, Streamer>,
}

impl Default for StreamsGroup {
    /// Epochs begin with 1: members join with 0.
    fn default() -> Self {
        Self {
            epoch: StreamsEpoch::default(),
            topology: None,
            target_epoch: 1,
            members: BTreeMap::new(),
        }
    }
}

/// A change of a group; nothing forgets what was there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsChange {
    /// The group's epoch; without one the group is gone.
    Epoch(Option<StreamsEpoch>),
    /// What members run.
    Topology(Option<Topology>),
    /// What a member says of itself.
    About(MemberId, Option<StreamsAbout>),
    /// The epoch that the target was made for.
    TargetEpoch(Option<i32>),
    /// What a member is to have.
    Target(MemberId, Option<Tasks>),
    /// What a member has.
    Current(MemberId, Option<StreamsCurrent>),
}

impl StreamsChange {
    /// Whether it only says that something is gone.
    pub(crate) fn forgets(&self) -> bool {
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
            StreamsChange::About(member, Some(about)) => {
                self.member_mut(member).about = about.clone();
            }
            // With what it says of itself the member goes.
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
                    member.current = StreamsCurrent::default();
                }
            }
        }
    }

    fn member_mut(&mut self, member: &MemberId) -> &mut Streamer {
        self.members.entry(member.clone()).or_default()
    }

    /// What makes the group be gone.
    pub(crate) fn end(&self) -> Vec<StreamsChange> {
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
    pub(crate) fn names(&self, topic: &TopicName) -> bool {
        !self.members.is_empty() && self.reader_of(topic).is_some()
    }

    /// The subtopology that reads a topic.
    fn reader_of(&self, topic: &TopicName) -> Option<&Subtopology> {
        let topology = self.topology.as_ref()?;
        let mut subtopologies = topology.subtopologies.iter();
        subtopologies.find(|subtopology| subtopology.sources().any(|source| source == topic))
    }

    /// Whether a member may commit a position with an epoch that it has left behind: it has had the task since then.
    pub(crate) fn had_since(
        &self,
        member: &MemberId,
        epoch: i32,
        (topic, partition): (&TopicName, i32),
    ) -> bool {
        let subtopology = self.reader_of(topic);
        let member = self.members.get(member);
        subtopology
            .zip(member)
            .is_some_and(|(subtopology, member)| {
                let task = (Arc::clone(&subtopology.id), partition);
                let since = member.current.since.get(&task);
                since.is_some_and(|since| epoch >= *since)
            })
    }

    /// The member of a static name.
    pub(crate) fn of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members
            .find(|(_, member)| member.about.instance.as_ref() == Some(instance))
            .map(|(id, _)| id)
    }
}
