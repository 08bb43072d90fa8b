//! DescribeGroups and ListGroups: reads that never wait.

use super::GroupShard;
use super::consumer::assignor;
use crate::GroupId;
use crate::consumer::ConsumerGroup;
use crate::messages::{GroupDescription, GroupFilter, GroupListing};
use crate::modern::ModernGroup;

impl GroupShard {
    /// A group with its members; dead if there is none.
    #[must_use]
    pub fn describe(&self, id: &GroupId) -> GroupDescription {
        match self.groups.get(id).filter(|group| group.visible) {
            Some(group) => group.describe(),
            None => GroupDescription::dead(id.clone()),
        }
    }

    /// A group of the consumer protocol, and who assigns.
    #[must_use]
    pub fn consumers(&self, id: &GroupId) -> Option<(&ConsumerGroup, &'static str)> {
        let group = self.modern(id)?.consumers()?;
        Some((group, assignor(group)))
    }

    /// A group whose coordinator assigns.
    pub(super) fn modern(&self, id: &GroupId) -> Option<&ModernGroup> {
        let working = self.moderns.get(id)?;
        if working.is_lost {
            return self.durable.modern(id);
        }
        Some(&working.group)
    }

    /// The shard's groups that pass a filter, by name.
    #[must_use]
    pub fn list(&self, filter: &GroupFilter) -> Vec<GroupListing> {
        let visible = self.groups.values().filter(|group| group.visible);
        let listings = visible.map(crate::classic::ClassicGroup::list);
        let moderns = self.moderns.keys();
        let moderns = moderns.filter_map(|id| Some(self.modern(id)?.list(id)));
        let listings = listings.chain(moderns);
        listings
            .filter(|listing| {
                names(&filter.states, listing.state.name())
                    && names(&filter.types, listing.group_type)
            })
            .collect()
    }
}

fn names(filter: &[String], name: &str) -> bool {
    filter.is_empty()
        || filter
            .iter()
            .any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
}
