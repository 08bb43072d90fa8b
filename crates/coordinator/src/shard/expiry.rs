//! Offsets and groups that nobody needs any more.

use thalweg_model::Timestamp;

use super::Groups;
use super::modern::Moderns;
use super::offset_delete::tombstone;
use super::timers::Timer;
use super::turn::Turn;
use crate::classic::{ClassicGroup, Phase};
use crate::modern::ModernGroup;
use crate::stored::{CommittedOffset, DurableState, Record};
use crate::{GroupId, TopicName};

/// From when a group's offsets age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Age {
    /// From each one's commit.
    SinceCommit,
    /// From when the group lost its last member; from its commit if that is not known.
    SinceEmpty(Option<Timestamp>),
    /// From the later of both.
    SinceEmptyAndCommit(Option<Timestamp>),
    /// They do not.
    Never,
}

impl Turn<'_> {
    pub(super) fn schedule_expiry(&mut self) {
        let interval = self.config.offsets_retention_check_interval_ms.max(1);
        let deadline = self.after(interval);
        self.timers.set(Timer::Expiry, deadline);
    }

    /// Forgets offsets that are too old, and groups that have neither members nor offsets.
    pub(super) fn expire(&mut self, groups: &mut Groups, durable: &DurableState) {
        let ids: Vec<GroupId> = groups.keys().cloned().collect();
        let mut records = Vec::new();
        for id in ids {
            let Some(group) = groups.get(&id) else {
                continue;
            };
            let (expired, all) = self.expired_offsets(group, durable);
            let is_over =
                all && durable.undecided_of(&id).next().is_none() && *group.phase() == Phase::Empty;
            records.extend(expired);
            if is_over {
                records.push(self.forget_group(groups, &id));
            }
        }
        self.append_tombstones(&records);
        self.schedule_expiry();
    }

    /// Tombstones of a group's expired offsets, and whether those are all it has.
    fn expired_offsets(&self, group: &ClassicGroup, durable: &DurableState) -> (Vec<Record>, bool) {
        let is_read = |topic: &TopicName| group.is_subscribed_to(topic);
        self.expired(&group.id, durable, offset_age(group), is_read)
    }

    /// The same for streams groups and empty consumer groups.
    pub(super) fn expire_moderns(&mut self, moderns: &mut Moderns, durable: &DurableState) {
        let ids: Vec<GroupId> = moderns.keys().cloned().collect();
        let mut records = Vec::new();
        for id in ids {
            let Some(working) = moderns.get(&id).filter(|working| !working.is_lost) else {
                continue;
            };
            let age = match &working.group {
                ModernGroup::Streams(_) => Age::SinceCommit,
                ModernGroup::Consumer(group) if group.members.is_empty() => {
                    Age::SinceEmptyAndCommit(group.emptied_at)
                }
                ModernGroup::Consumer(_) | ModernGroup::Share(_) => continue,
            };
            let is_read = |topic: &TopicName| working.group.names(topic);
            let (expired, all) = self.expired(&id, durable, age, is_read);
            records.extend(expired);
            if all && durable.undecided_of(&id).next().is_none() {
                records.extend(Self::end_if_empty(moderns, &id));
            }
        }
        self.append_tombstones(&records);
    }

    fn expired(
        &self,
        id: &GroupId,
        durable: &DurableState,
        age: Age,
        is_read: impl Fn(&TopicName) -> bool,
    ) -> (Vec<Record>, bool) {
        let mut expired = Vec::new();
        let mut all = true;
        for (key, _) in self.pending.offsets_of(id, durable) {
            // What is being committed now is not old.
            let committed = durable.offset(id, &key.0, key.1);
            let is_open = self.pending.is_open(id, &key)
                || self.pending.is_transactional(id, &key)
                || durable.is_undecided(id, &key);
            let is_old = committed.is_some_and(|offset| self.is_expired(age, offset));
            if is_old && !is_open && !is_read(&key.0) {
                expired.push(tombstone(id, key.0, key.1));
            } else {
                all = false;
            }
        }
        (expired, all)
    }

    fn is_expired(&self, age: Age, offset: &CommittedOffset) -> bool {
        let now = self.now.wall.0;
        let since = match age {
            Age::Never => return false,
            Age::SinceCommit => offset.committed_at,
            Age::SinceEmpty(since) => since.unwrap_or(offset.committed_at),
            Age::SinceEmptyAndCommit(since) => {
                since.map_or(offset.committed_at, |since| since.max(offset.committed_at))
            }
        };
        match offset.expires_at {
            Some(expires_at) => now >= expires_at.0,
            None => now.saturating_sub(since.0) >= self.config.offsets_retention_ms,
        }
    }
}

/// How a group's offsets age: those of members that work only where their topics are known.
fn offset_age(group: &ClassicGroup) -> Age {
    if group.protocol_type.is_none() {
        return Age::SinceCommit;
    }
    match group.phase() {
        Phase::Empty => Age::SinceEmpty(group.state_since),
        Phase::Stable if group.is_consumer_group() && group.subscribed.is_some() => {
            Age::SinceCommit
        }
        Phase::Stable | Phase::PreparingRebalance(_) | Phase::CompletingRebalance => Age::Never,
    }
}
