//! A share group's members (KIP-932): the coordinator says which partitions each one reads, and several may read the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::Uuid;

use crate::consumer::Partitions;
use crate::messages::{GroupListing, GroupState};
use crate::{GroupId, MemberId, TopicName};

/// Kafka's name of this type of group.
const GROUP_TYPE: &str = "share";

/// Topics that a group has read, by id.
pub type ReadTopics = BTreeMap<Uuid, ReadTopic>;

/// A topic that a group has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadTopic {
    /// Its name.
    pub name: TopicName,
    /// Its partitions.
    pub partitions: BTreeSet<i32>,
    /// Those of them that came when the group was reading the topic: it has to read them from their beginning.
    pub later: BTreeSet<i32>,
}

/// What a member says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharerAbout {
    /// Where it is.
    pub rack: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Its client's address.
    pub client_host: Arc<str>,
    /// Topics that it names.
    pub topics: BTreeSet<TopicName>,
}

/// What a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharerCurrent {
    /// The epoch that it has reached.
    pub epoch: i32,
    /// The one before: its answer may have been lost.
    pub previous_epoch: i32,
    /// Partitions that it reads.
    pub assigned: Partitions,
}

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sharer {
    /// What it says of itself.
    pub about: SharerAbout,
    /// What it is to have.
    pub target: Partitions,
    /// What it has.
    pub current: SharerCurrent,
}

/// A group. It stays without members, until it is deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroup {
    /// Grows with each change of members and topics.
    pub epoch: i32,
    /// Tells whether the topics are as they were.
    pub topics_hash: i64,
    /// The epoch that the target was made for.
    pub target_epoch: i32,
    /// The members.
    pub members: BTreeMap<MemberId, Sharer>,
    /// What it has a state for, with the leaders of the partitions.
    pub read: ReadTopics,
}

/// A change of a group; nothing forgets what was there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareChange {
    /// The group's epoch, and the hash of its topics; without one the group is gone.
    Epoch(Option<(i32, i64)>),
    /// What a member says of itself.
    About(MemberId, Option<SharerAbout>),
    /// The epoch that the target was made for.
    TargetEpoch(Option<i32>),
    /// What a member is to have.
    Target(MemberId, Option<Partitions>),
    /// What a member has.
    Current(MemberId, Option<SharerCurrent>),
    /// What the group has a state for.
    Read(Option<ReadTopics>),
}

impl ShareChange {
    /// Whether it only says that something is gone.
    pub(crate) fn forgets(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None)
                | Self::About(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
                | Self::Read(None)
        )
    }
}

impl ShareGroup {
    /// Applies a change: the only way a group changes.
    pub fn apply(&mut self, change: &ShareChange) {
        match change {
            ShareChange::Epoch(epoch) => {
                (self.epoch, self.topics_hash) = epoch.unwrap_or_default();
            }
            ShareChange::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or_default(),
            ShareChange::Read(read) => self.read = read.clone().unwrap_or_default(),
            // With what it says of itself the member goes.
            ShareChange::About(member, None) => drop(self.members.remove(member)),
            ShareChange::About(member, Some(about)) => {
                self.member_mut(member).about = about.clone();
            }
            ShareChange::Target(member, Some(target)) => {
                self.member_mut(member).target = target.clone();
            }
            ShareChange::Current(member, Some(current)) => {
                self.member_mut(member).current = current.clone();
            }
            // Nothing takes these from a member that stays.
            ShareChange::Target(_, None) | ShareChange::Current(_, None) => {}
        }
    }

    fn member_mut(&mut self, member: &MemberId) -> &mut Sharer {
        self.members.entry(member.clone()).or_default()
    }

    /// Where it stands.
    #[must_use]
    pub fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else {
            GroupState::Stable
        }
    }

    /// Whether some member names a topic.
    pub(crate) fn names(&self, topic: &TopicName) -> bool {
        let mut members = self.members.values();
        members.any(|member| member.about.topics.contains(topic))
    }

    /// The group in a list.
    pub(crate) fn list(&self, group: &GroupId) -> GroupListing {
        GroupListing {
            group: group.clone(),
            protocol_type: GROUP_TYPE.into(),
            state: self.state(),
            group_type: GROUP_TYPE,
        }
    }

    /// Who is to read what: each partition has a reader, and each member something to read, if there is a partition that it names.
    pub(crate) fn assign(&self, topics: &BTreeMap<TopicName, (Uuid, i32)>) -> Vec<Partitions> {
        let mut targets = vec![Partitions::new(); self.members.len()];
        // Goes on from topic to topic, so that the first members do not get all.
        let mut turn = 0;
        for (name, (id, count)) in topics {
            let members = self.members.values().enumerate();
            let readers = members.filter(|(_, member)| member.about.topics.contains(name));
            let readers: Vec<usize> = readers.map(|(at, _)| at).collect();
            let count = usize::try_from(*count).unwrap_or(0);
            if readers.is_empty() || count == 0 {
                continue;
            }
            let pairs = readers.len().max(count);
            for (pair, partition) in (0..pairs).zip((0_i32..).take(count).cycle()) {
                let reader = readers[(turn + pair) % readers.len()];
                let target = targets[reader].entry(*id).or_default();
                target.insert(partition);
            }
            turn += pairs;
        }
        targets
    }
}
