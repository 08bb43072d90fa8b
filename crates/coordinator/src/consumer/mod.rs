//! Consumer groups (KIP-848): the coordinator assigns partitions, and members converge
//! independently.
//!
//! The group epoch increases whenever membership or subscriptions change. A target assignment is
//! computed for a group epoch, and each member has a current assignment. A member revokes
//! partitions before another receives them: [`reconcile`] advances it one step per heartbeat. Every
//! mutation is a [`ConsumerChange`], which is stored in the log.

mod assignors;
mod describe;
mod migration;
mod reconcile;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{Timestamp, Uuid};

pub(crate) use assignors::{ASSIGNORS, Subscriber, assign};
pub use migration::ClassicMetadata;
pub(crate) use migration::{CONSUMER, Subscription, TopicNames, subscribed_topic_names};
pub(crate) use reconcile::reconcile;

use crate::{InstanceId, MemberId, TopicName};

/// Partition indexes by topic id.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// The member epoch of a static member that has left temporarily.
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// A member's reconciliation state, stored with Kafka's codes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsumerState {
    /// The member has reached its target assignment.
    #[default]
    Stable,
    /// The member has not yet acknowledged a revocation.
    Unrevoked,
    /// The member waits for partitions that other members still own.
    Unreleased,
}

impl ConsumerState {
    pub(crate) fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Unrevoked => 1,
            Self::Unreleased => 2,
        }
    }

    pub(crate) fn from_code(number: i8) -> Self {
        match number {
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Stable,
        }
    }
}

/// The metadata and subscription that a member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerMetadata {
    /// The group instance id of a static member.
    pub instance: Option<InstanceId>,
    /// The rack id.
    pub rack: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Its client's address.
    pub client_host: Arc<str>,
    /// The subscribed topic names, sorted.
    pub topics: BTreeSet<TopicName>,
    /// The subscribed topic regex.
    pub pattern: Option<Arc<str>>,
    /// The time allowed for revoking partitions.
    pub rebalance_timeout_ms: i32,
    /// The preferred server-side assignor.
    pub assignor: Option<Arc<str>>,
    /// Extra metadata, if the member uses the classic protocol.
    pub classic: Option<ClassicMetadata>,
}

/// A member's current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerAssignment {
    /// The member epoch.
    pub epoch: i32,
    /// The previous member epoch, kept because a response may have been lost.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: ConsumerState,
    /// The assigned partitions.
    pub assigned: Partitions,
    /// The partitions pending revocation.
    pub revoking: Partitions,
    /// The member epoch at which it got each of these partitions (KIP-1251). Records of earlier
    /// releases have none.
    pub assigned_at: BTreeMap<(Uuid, i32), i32>,
}

impl ConsumerAssignment {
    /// Whether the member has owned a partition without interruption since an earlier epoch.
    pub(crate) fn has_owned_since(&self, partition: (Uuid, i32), epoch: i32) -> bool {
        let assigned_at = self.assigned_at.get(&partition);
        epoch < self.epoch && assigned_at.is_some_and(|&at| at <= epoch)
    }
}

/// A member of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// The member's metadata and subscription.
    pub about: ConsumerMetadata,
    /// The target assignment.
    pub target: Partitions,
    /// The current assignment.
    pub current: ConsumerAssignment,
}

/// The state of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroup {
    /// The group epoch, which increases whenever members or topics change.
    pub epoch: i32,
    /// A hash of the subscribed topics' metadata, used to detect changes.
    pub topics_hash: i64,
    /// The group epoch for which the target assignment was computed.
    pub target_epoch: i32,
    /// When the last member left. Committed offsets of an empty group expire from then.
    pub emptied_at: Option<Timestamp>,
    /// The members.
    pub members: BTreeMap<MemberId, Consumer>,
}

/// A change to a consumer group. A `None` value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerChange {
    /// The group epoch and topics hash. `None` deletes the group.
    Epoch(Option<(i32, i64)>),
    /// A member's metadata.
    About(MemberId, Option<ConsumerMetadata>),
    /// The epoch of the target assignment.
    TargetEpoch(Option<i32>),
    /// The epoch of an empty target assignment, and the time at which the last member left.
    Emptied(i32, Timestamp),
    /// A member's target assignment.
    Target(MemberId, Option<Partitions>),
    /// A member's current assignment.
    Current(MemberId, Option<ConsumerAssignment>),
}

impl ConsumerChange {
    pub(crate) fn is_tombstone(&self) -> bool {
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
    pub(crate) const TOMBSTONES: [ConsumerChange; 2] = [
        ConsumerChange::TargetEpoch(None),
        ConsumerChange::Epoch(None),
    ];

    /// Applies a change: the only way a group changes.
    pub fn apply(&mut self, change: &ConsumerChange) {
        match change {
            ConsumerChange::Epoch(epoch) => {
                (self.epoch, self.topics_hash) = epoch.unwrap_or_default();
            }
            ConsumerChange::About(member, Some(metadata)) => {
                self.member_mut(member).about = metadata.clone();
            }
            // A tombstone for the metadata removes the member.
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
                    member.current = ConsumerAssignment::default();
                }
            }
        }
    }

    fn member_mut(&mut self, member: &MemberId) -> &mut Consumer {
        self.members.entry(member.clone()).or_default()
    }

    /// Whether any member subscribes to a topic by name.
    pub(crate) fn subscribes_by_name(&self, topic: &TopicName) -> bool {
        let mut members = self.members.values();
        members.any(|member| member.about.topics.contains(topic))
    }

    /// Finds a member by its group instance id.
    pub(crate) fn static_member(&self, instance: &InstanceId) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members
            .find(|(_, member)| member.about.instance.as_ref() == Some(instance))
            .map(|(id, _)| id)
    }

    /// Whether another member is assigned a partition or has yet to revoke it.
    pub(crate) fn is_owned_by_other(&self, member: &MemberId, topic: Uuid, partition: i32) -> bool {
        let others = self.members.iter().filter(|(id, _)| *id != member);
        others.into_iter().any(|(_, other)| {
            let owned = [&other.current.assigned, &other.current.revoking];
            owned
                .into_iter()
                .filter_map(|owned| owned.get(&topic))
                .any(|partitions| partitions.contains(&partition))
        })
    }
}

pub(crate) fn is_subset(subset: &Partitions, superset: &Partitions) -> bool {
    subset.iter().all(|(topic, partitions)| {
        partitions.is_empty()
            || superset
                .get(topic)
                .is_some_and(|superset| partitions.is_subset(superset))
    })
}
