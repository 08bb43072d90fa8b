//! A group of Kafka Streams as tools and other members see it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{StreamsGroup, StreamsState, Task};
use crate::messages::{GroupListing, GroupState};
use crate::{GroupId, TopicName};

/// Kafka's name of this type of group.
const GROUP_TYPE: &str = "streams";

/// Partitions by their topics' names.
pub type Places = BTreeMap<TopicName, BTreeSet<i32>>;

/// Where a member can be asked for its state: its address, the partitions of its active tasks and those of its copies.
pub type Endpoint = ((Arc<str>, u16), Places, Places);

impl StreamsGroup {
    /// Where it stands.
    #[must_use]
    pub fn state(&self) -> GroupState {
        let topology = self.topology.as_ref().map(|topology| topology.epoch);
        if self.members.is_empty() {
            GroupState::Empty
        } else if topology != Some(self.epoch.validated_topology) {
            GroupState::NotReady
        } else if self.epoch.epoch > self.target_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| {
            member.current.state == StreamsState::Stable
                && member.current.epoch == self.target_epoch
        }) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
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

    /// Members that can be asked for their state.
    pub(crate) fn endpoints(&self, partitions: &BTreeMap<TopicName, i32>) -> Vec<Endpoint> {
        let members = self.members.values().filter_map(|member| {
            let endpoint = member.about.endpoint.clone()?;
            let has = &member.current.assigned;
            let copies = has.standby.iter().chain(&has.warmup);
            let active = self.places(has.active.iter(), partitions);
            Some((endpoint, active, self.places(copies, partitions)))
        });
        members.collect()
    }

    /// The partitions that tasks read.
    fn places<'t>(
        &self,
        tasks: impl Iterator<Item = &'t Task>,
        partitions: &BTreeMap<TopicName, i32>,
    ) -> Places {
        let mut places = Places::new();
        let subtopologies = self.topology.iter().flat_map(|of| &of.subtopologies);
        let subtopologies: BTreeMap<&str, _> = subtopologies.map(|of| (&*of.id, of)).collect();
        for (id, partition) in tasks {
            let sources = subtopologies.get(&**id).into_iter();
            for topic in sources.flat_map(|of| of.sources()) {
                let count = partitions.get(topic).copied().unwrap_or(0);
                if *partition < count {
                    places.entry(topic.clone()).or_default().insert(*partition);
                }
            }
        }
        places
    }
}
