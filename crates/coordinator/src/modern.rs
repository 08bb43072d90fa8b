//! The common interface of groups with server-side assignment: consumer, share and streams groups.
//! Kafka calls these "modern" groups.

use thalweg_model::ErrorCode;

use crate::consumer::{ConsumerChange, ConsumerGroup};
use crate::messages::GroupListing;
use crate::share::{ShareChange, ShareGroup};
use crate::stored::Record;
use crate::streams::{StreamsChange, StreamsGroup};
use crate::{GroupId, MemberId, TopicName};

/// The epoch of a new group, chosen so that its first member gets epoch 2, as in Kafka.
pub(crate) const FIRST_EPOCH: i32 = 1;

/// A group with server-side assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModernGroup {
    /// A consumer group (KIP-848).
    Consumer(ConsumerGroup),
    /// A share group.
    Share(ShareGroup),
    /// A streams group.
    Streams(StreamsGroup),
}

/// A change to a modern group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModernChange {
    /// A change to a consumer group.
    Consumer(ConsumerChange),
    /// A change to a share group.
    Share(ShareChange),
    /// A change to a streams group.
    Streams(StreamsChange),
}

/// A group type that is mutated by logged changes.
pub(crate) trait GroupKind {
    type Change: Into<ModernChange>;

    /// Applies a change: the only way a group changes.
    fn apply(&mut self, change: &Self::Change);
}

impl GroupKind for ConsumerGroup {
    type Change = ConsumerChange;

    fn apply(&mut self, change: &ConsumerChange) {
        self.apply(change);
    }
}

impl GroupKind for StreamsGroup {
    type Change = StreamsChange;

    fn apply(&mut self, change: &StreamsChange) {
        self.apply(change);
    }
}

impl From<StreamsChange> for ModernChange {
    fn from(change: StreamsChange) -> Self {
        Self::Streams(change)
    }
}

impl From<ConsumerChange> for ModernChange {
    fn from(change: ConsumerChange) -> Self {
        Self::Consumer(change)
    }
}

impl GroupKind for ShareGroup {
    type Change = ShareChange;

    fn apply(&mut self, change: &ShareChange) {
        self.apply(change);
    }
}

impl From<ShareChange> for ModernChange {
    fn from(change: ShareChange) -> Self {
        Self::Share(change)
    }
}

impl ModernChange {
    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            Self::Consumer(change) => change.is_tombstone(),
            Self::Share(change) => change.is_tombstone(),
            Self::Streams(change) => change.is_tombstone(),
        }
    }

    pub(crate) fn deletes_group(&self) -> bool {
        match self {
            Self::Consumer(change) => *change == ConsumerChange::Epoch(None),
            Self::Share(change) => *change == ShareChange::Epoch(None),
            Self::Streams(change) => *change == StreamsChange::Epoch(None),
        }
    }

    /// An empty group of the type that this change applies to.
    pub(crate) fn new_group(&self) -> ModernGroup {
        match self {
            Self::Consumer(_) => ModernGroup::Consumer(ConsumerGroup::default()),
            Self::Share(_) => ModernGroup::Share(ShareGroup::default()),
            Self::Streams(_) => ModernGroup::Streams(StreamsGroup::default()),
        }
    }

    pub(crate) fn into_record(self, group: &GroupId) -> Record {
        Record::Modern {
            group: group.clone(),
            change: self,
        }
    }
}

impl ModernGroup {
    /// Applies a change. Returns false if it is for another group type.
    pub(crate) fn apply(&mut self, change: &ModernChange) -> bool {
        match (self, change) {
            (Self::Consumer(group), ModernChange::Consumer(change)) => group.apply(change),
            (Self::Share(group), ModernChange::Share(change)) => group.apply(change),
            (Self::Streams(group), ModernChange::Streams(change)) => group.apply(change),
            (Self::Consumer(_) | Self::Share(_) | Self::Streams(_), _) => return false,
        }
        true
    }

    /// The group, if it is a consumer group.
    #[must_use]
    pub fn as_consumer(&self) -> Option<&ConsumerGroup> {
        match self {
            Self::Consumer(group) => Some(group),
            Self::Share(_) | Self::Streams(_) => None,
        }
    }

    /// The group, if it is a share group.
    #[must_use]
    pub fn as_share(&self) -> Option<&ShareGroup> {
        match self {
            Self::Share(group) => Some(group),
            Self::Consumer(_) | Self::Streams(_) => None,
        }
    }

    pub(crate) fn as_consumer_mut(&mut self) -> Option<&mut ConsumerGroup> {
        match self {
            Self::Consumer(group) => Some(group),
            Self::Share(_) | Self::Streams(_) => None,
        }
    }

    /// The group, if it is a streams group.
    #[must_use]
    pub fn as_streams(&self) -> Option<&StreamsGroup> {
        match self {
            Self::Streams(group) => Some(group),
            Self::Consumer(_) | Self::Share(_) => None,
        }
    }

    /// The tombstones of a consumer or streams group that has no members; none for any other group.
    pub(crate) fn tombstones_if_empty(&self) -> Vec<ModernChange> {
        match self {
            Self::Consumer(group) if group.members.is_empty() => {
                ConsumerGroup::TOMBSTONES.map(ModernChange::from).into()
            }
            Self::Streams(group) if group.members.is_empty() => group
                .tombstones()
                .into_iter()
                .map(ModernChange::from)
                .collect(),
            Self::Consumer(_) | Self::Share(_) | Self::Streams(_) => Vec::new(),
        }
    }

    /// The epoch that a member has reached.
    pub(crate) fn epoch_of(&self, member: &MemberId) -> Option<i32> {
        match self {
            Self::Consumer(group) => Some(group.members.get(member)?.current.epoch),
            // Share groups do not commit offsets.
            Self::Share(_) => None,
            Self::Streams(group) => Some(group.members.get(member)?.current.epoch),
        }
    }

    pub(crate) fn is_classic_member(&self, member: &MemberId) -> bool {
        let members = self.as_consumer().map(|group| &group.members);
        let member = members.and_then(|members| members.get(member));
        member.is_some_and(|member| member.about.classic.is_some())
    }

    /// Validates the member epoch of a request.
    pub(crate) fn check_epoch(
        &self,
        member: &MemberId,
        request_epoch: i32,
    ) -> Result<(), ErrorCode> {
        match self.epoch_of(member) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(epoch) if epoch == request_epoch => Ok(()),
            Some(_) if self.is_classic_member(member) => Err(ErrorCode::IllegalGeneration),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// Whether any member subscribes to a topic by name.
    pub(crate) fn subscribes_by_name(&self, topic: &TopicName) -> bool {
        match self {
            Self::Consumer(group) => group.subscribes_by_name(topic),
            Self::Share(group) => group.subscribes_by_name(topic),
            Self::Streams(group) => group.subscribes_by_name(topic),
        }
    }

    /// The group's ListGroups entry.
    pub(crate) fn list(&self, id: &GroupId) -> GroupListing {
        match self {
            Self::Consumer(group) => group.list(id),
            Self::Share(group) => group.list(id),
            Self::Streams(group) => group.list(id),
        }
    }
}
