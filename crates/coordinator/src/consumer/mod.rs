//! Groups of the consumer protocol (KIP-848): the coordinator assigns, and members follow at their own pace.
//!
//! A group has an epoch, which grows with each change of who is in it and what is read; a target, made for an epoch; and of each
//! member what it has. A member gives up partitions before others get them: [`reconcile`] takes it one step further with each
//! heartbeat. Everything that changes a group is a [`ConsumerChange`], which is what the log holds.

mod assign;
mod describe;
mod migration;
mod reconcile;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{Timestamp, Uuid};

pub(crate) use assign::{ASSIGNORS, Subscriber, assign};
pub use migration::ClassicAbout;
pub(crate) use migration::{CONSUMER, Names, Subscription, names_of};
pub(crate) use reconcile::reconcile;

use crate::{InstanceId, MemberId, TopicName};

/// Partitions by their topics' ids.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Epoch of a static member that is away for a moment.
pub const AWAY: i32 = -2;

/// Where a member stands, with Kafka's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsumerState {
    /// It has what it is to have.
    #[default]
    Stable,
    /// It is to give up partitions, and has not said that it did.
    Unrevoked,
    /// It waits for partitions that others still have.
    Unreleased,
}

impl ConsumerState {
    pub(crate) fn number(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Unrevoked => 1,
            Self::Unreleased => 2,
        }
    }

    pub(crate) fn numbered(number: i8) -> Self {
        match number {
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Stable,
        }
    }
}

/// What a member says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerAbout {
    /// Its static name.
    pub instance: Option<InstanceId>,
    /// Where it is.
    pub rack: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Its client's address.
    pub client_host: Arc<str>,
    /// Topics that it names, in their order.
    pub topics: BTreeSet<TopicName>,
    /// What other names have to look like.
    pub pattern: Option<Arc<str>>,
    /// Time it needs to give partitions up.
    pub rebalance_timeout_ms: i32,
    /// Who is to assign.
    pub assignor: Option<Arc<str>>,
    /// What else it says if it speaks the classic protocol.
    pub classic: Option<ClassicAbout>,
}

/// What a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerCurrent {
    /// The epoch that it has reached.
    pub epoch: i32,
    /// The one before: its answer may have been lost.
    pub previous_epoch: i32,
    /// Where it stands.
    pub state: ConsumerState,
    /// Partitions that it reads.
    pub assigned: Partitions,
    /// Partitions that it is to give up.
    pub revoking: Partitions,
    /// The member epoch at which it got each of these partitions (KIP-1251). Records of earlier releases have none.
    pub assigned_at: BTreeMap<(Uuid, i32), i32>,
}

impl ConsumerCurrent {
    /// Whether the member has owned a partition without interruption since an earlier epoch.
    pub(crate) fn has_owned_since(&self, partition: (Uuid, i32), epoch: i32) -> bool {
        let assigned_at = self.assigned_at.get(&partition);
        epoch < self.epoch && assigned_at.is_some_and(|&at| at <= epoch)
    }
}

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// What it says of itself.
    pub about: ConsumerAbout,
    /// What it is to have.
    pub target: Partitions,
    /// What it has.
    pub current: ConsumerCurrent,
}

/// A group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroup {
    /// Grows with each change of members and topics.
    pub epoch: i32,
    /// Tells whether the topics are as they were.
    pub topics_hash: i64,
    /// The epoch that the target was made for.
    pub target_epoch: i32,
    /// When the last member left. Committed offsets of an empty group expire from then.
    pub emptied_at: Option<Timestamp>,
    /// The members.
    pub members: BTreeMap<MemberId, Consumer>,
}

/// A change of a group; nothing forgets what was there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerChange {
    /// The group's epoch, and the hash of its topics; without one the group is gone.
    Epoch(Option<(i32, i64)>),
    /// What a member says of itself.
    About(MemberId, Option<ConsumerAbout>),
    /// The epoch that the target was made for.
    TargetEpoch(Option<i32>),
    /// The same for the empty target, with the time at which the last member left.
    Emptied(i32, Timestamp),
    /// What a member is to have.
    Target(MemberId, Option<Partitions>),
    /// What a member has.
    Current(MemberId, Option<ConsumerCurrent>),
}

impl ConsumerChange {
    /// Whether it only says that something is gone.
    pub(crate) fn forgets(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None)
                | Self::About(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
        )
    }
}

impl ConsumerGroup {
    /// The tombstones of a group without members.
    pub(crate) const END: [ConsumerChange; 2] = [
        ConsumerChange::TargetEpoch(None),
        ConsumerChange::Epoch(None),
    ];

    /// Applies a change: the only way a group changes.
    pub fn apply(&mut self, change: &ConsumerChange) {
        match change {
            ConsumerChange::Epoch(epoch) => {
                (self.epoch, self.topics_hash) = epoch.unwrap_or_default();
            }
            ConsumerChange::About(member, Some(about)) => {
                self.member_mut(member).about = about.clone();
            }
            // With what it says of itself the member goes.
            ConsumerChange::About(member, None) => drop(self.members.remove(member)),
            ConsumerChange::TargetEpoch(epoch) => {
                (self.target_epoch, self.emptied_at) = (epoch.unwrap_or_default(), None);
            }
            ConsumerChange::Emptied(epoch, at) => {
                (self.target_epoch, self.emptied_at) = (*epoch, Some(*at));
            }
            ConsumerChange::Target(member, Some(target)) => {
                self.member_mut(member).target = target.clone();
            }
            ConsumerChange::Current(member, Some(current)) => {
                self.member_mut(member).current = current.clone();
            }
            ConsumerChange::Target(member, None) => {
                if let Some(member) = self.members.get_mut(member) {
                    member.target.clear();
                }
            }
            ConsumerChange::Current(member, None) => {
                if let Some(member) = self.members.get_mut(member) {
                    member.current = ConsumerCurrent::default();
                }
            }
        }
    }

    fn member_mut(&mut self, member: &MemberId) -> &mut Consumer {
        self.members.entry(member.clone()).or_default()
    }

    /// Whether some member names a topic.
    pub(crate) fn names(&self, topic: &TopicName) -> bool {
        let mut members = self.members.values();
        members.any(|member| member.about.topics.contains(topic))
    }

    /// The member of a static name.
    pub(crate) fn of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members
            .find(|(_, member)| member.about.instance.as_ref() == Some(instance))
            .map(|(id, _)| id)
    }

    /// Whether somebody else has a partition, or has not given it up.
    pub(crate) fn is_held_by_others(&self, member: &MemberId, topic: Uuid, partition: i32) -> bool {
        let others = self.members.iter().filter(|(id, _)| *id != member);
        others.into_iter().any(|(_, other)| {
            let held = [&other.current.assigned, &other.current.revoking];
            held.into_iter()
                .filter_map(|held| held.get(&topic))
                .any(|partitions| partitions.contains(&partition))
        })
    }
}

/// Whether all partitions are among others.
pub(crate) fn is_within(some: &Partitions, all: &Partitions) -> bool {
    some.iter().all(|(topic, partitions)| {
        partitions.is_empty() || all.get(topic).is_some_and(|all| partitions.is_subset(all))
    })
}
