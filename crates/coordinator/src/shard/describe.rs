//! DescribeGroups and ListGroups: reads that never wait.

use super::GroupShard;
use super::consumer::preferred_assignor;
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

    /// A consumer group and the name of its assignor.
    #[must_use]
    pub fn consumer_group(&self, id: &GroupId) -> Option<(&ConsumerGroup, &'static str)> {
        let group = self.modern(id)?.as_consumer()?;
        Some((group, preferred_assignor(group)))
    }

    /// A modern group's working state, or its committed state after a failed append.
    pub(super) fn modern(&self, id: &GroupId) -> Option<&ModernGroup> {
        let working = self.modern_groups.get(id)?;
        if working.needs_recovery {
            return self.durable.modern(id);
        }
        Some(&working.group)
    }

    /// The shard's groups that match a filter.
    #[must_use]
    pub fn list(&self, filter: &GroupFilter) -> Vec<GroupListing> {
        let visible = self.groups.values().filter(|group| group.visible);
        let listings = visible.map(crate::classic::ClassicGroup::list);
        let modern_groups = self.modern_groups.keys();
        let modern_groups = modern_groups.filter_map(|id| Some(self.modern(id)?.list(id)));
        let listings = listings.chain(modern_groups);
        listings
            .filter(|listing| {
                matches_filter(&filter.states, listing.state.name())
                    && matches_filter(&filter.types, listing.group_type)
            })
            .collect()
    }
}

fn matches_filter(filter: &[String], name: &str) -> bool {
    filter.is_empty()
        || filter
            .iter()
            .any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
}
