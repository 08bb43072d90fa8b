//! Groups whose coordinator assigns, whatever their kind: what the log holds of them, and what a shard does with all alike.

use thalweg_model::ErrorCode;

use crate::consumer::{ConsumerChange, ConsumerGroup};
use crate::messages::GroupListing;
use crate::share::{ShareChange, ShareGroup};
use crate::stored::Record;
use crate::streams::{StreamsChange, StreamsGroup};
use crate::{GroupId, MemberId, TopicName};

/// The epoch of a new group, so that its first member gets epoch 2, as from Kafka.
pub(crate) const FIRST_EPOCH: i32 = 1;

/// A group, by its kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModernGroup {
    /// Its members speak the consumer protocol.
    Consumer(ConsumerGroup),
    /// Its members share partitions.
    Share(ShareGroup),
    /// Its members run Kafka Streams.
    Streams(StreamsGroup),
}

/// A change of a group of one kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModernChange {
    /// Of a group of the consumer protocol.
    Consumer(ConsumerChange),
    /// Of a share group.
    Share(ShareChange),
    /// Of a group of Kafka Streams.
    Streams(StreamsChange),
}

/// A kind of groups.
pub(crate) trait Kind {
    /// What changes such a group.
    type Change: Into<ModernChange>;

    /// Applies a change: the only way a group changes.
    fn apply(&mut self, change: &Self::Change);
}

impl Kind for ConsumerGroup {
    type Change = ConsumerChange;

    fn apply(&mut self, change: &ConsumerChange) {
        self.apply(change);
    }
}

impl Kind for StreamsGroup {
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

impl Kind for ShareGroup {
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
    /// Whether it only says that something is gone.
    pub(crate) fn forgets(&self) -> bool {
        match self {
            Self::Consumer(change) => change.forgets(),
            Self::Share(change) => change.forgets(),
            Self::Streams(change) => change.forgets(),
        }
    }

    /// Whether with it the group is gone.
    pub(crate) fn ends_group(&self) -> bool {
        match self {
            Self::Consumer(change) => *change == ConsumerChange::Epoch(None),
            Self::Share(change) => *change == ShareChange::Epoch(None),
            Self::Streams(change) => *change == StreamsChange::Epoch(None),
        }
    }

    /// The group that it is the first change of.
    pub(crate) fn new_group(&self) -> ModernGroup {
        match self {
            Self::Consumer(_) => ModernGroup::Consumer(ConsumerGroup::default()),
            Self::Share(_) => ModernGroup::Share(ShareGroup::default()),
            Self::Streams(_) => ModernGroup::Streams(StreamsGroup::default()),
        }
    }

    /// As the log has it.
    pub(crate) fn of(self, group: &GroupId) -> Record {
        Record::Modern {
            group: group.clone(),
            change: self,
        }
    }
}

impl ModernGroup {
    /// Takes up a change, and says whether it is one of this kind of group.
    pub(crate) fn apply(&mut self, change: &ModernChange) -> bool {
        match (self, change) {
            (Self::Consumer(group), ModernChange::Consumer(change)) => group.apply(change),
            (Self::Share(group), ModernChange::Share(change)) => group.apply(change),
            (Self::Streams(group), ModernChange::Streams(change)) => group.apply(change),
            (Self::Consumer(_) | Self::Share(_) | Self::Streams(_), _) => return false,
        }
        true
    }

    /// The group, if it is one of the consumer protocol.
    #[must_use]
    pub fn consumers(&self) -> Option<&ConsumerGroup> {
        match self {
            Self::Consumer(group) => Some(group),
            Self::Share(_) | Self::Streams(_) => None,
        }
    }

    /// The group, if it is a share group.
    #[must_use]
    pub fn sharers(&self) -> Option<&ShareGroup> {
        match self {
            Self::Share(group) => Some(group),
            Self::Consumer(_) | Self::Streams(_) => None,
        }
    }

    /// The group, if it is one of the consumer protocol.
    pub(crate) fn consumers_mut(&mut self) -> Option<&mut ConsumerGroup> {
        match self {
            Self::Consumer(group) => Some(group),
            Self::Share(_) | Self::Streams(_) => None,
        }
    }

    /// The group, if it is one of Kafka Streams.
    #[must_use]
    pub fn streams(&self) -> Option<&StreamsGroup> {
        match self {
            Self::Streams(group) => Some(group),
            Self::Consumer(_) | Self::Share(_) => None,
        }
    }

    /// The tombstones of a consumer or streams group that has no members; none for any other group.
    pub(crate) fn end_if_empty(&self) -> Vec<ModernChange> {
        match self {
            Self::Consumer(group) if group.members.is_empty() => {
                ConsumerGroup::END.map(ModernChange::from).into()
            }
            Self::Streams(group) if group.members.is_empty() => {
                group.end().into_iter().map(ModernChange::from).collect()
            }
            Self::Consumer(_) | Self::Share(_) | Self::Streams(_) => Vec::new(),
        }
    }

    /// The epoch that a member has reached.
    pub(crate) fn epoch_of(&self, member: &MemberId) -> Option<i32> {
        match self {
            Self::Consumer(group) => Some(group.members.get(member)?.current.epoch),
            // It has no positions.
            Self::Share(_) => None,
            Self::Streams(group) => Some(group.members.get(member)?.current.epoch),
        }
    }

    /// Whether a member speaks the classic protocol.
    pub(crate) fn has_classic(&self, member: &MemberId) -> bool {
        let members = self.consumers().map(|group| &group.members);
        let member = members.and_then(|members| members.get(member));
        member.is_some_and(|member| member.about.classic.is_some())
    }

    /// Checks which epoch a member believes to be in.
    pub(crate) fn check_epoch(&self, member: &MemberId, said: i32) -> Result<(), ErrorCode> {
        match self.epoch_of(member) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(epoch) if epoch == said => Ok(()),
            Some(_) if self.has_classic(member) => Err(ErrorCode::IllegalGeneration),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// Whether some member names a topic.
    pub(crate) fn names(&self, topic: &TopicName) -> bool {
        match self {
            Self::Consumer(group) => group.names(topic),
            Self::Share(group) => group.names(topic),
            Self::Streams(group) => group.names(topic),
        }
    }

    /// The group in a list.
    pub(crate) fn list(&self, id: &GroupId) -> GroupListing {
        match self {
            Self::Consumer(group) => group.list(id),
            Self::Share(group) => group.list(id),
            Self::Streams(group) => group.list(id),
        }
    }
}
