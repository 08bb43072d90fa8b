//! Shard logic common to consumer, share and streams groups: working state, timers, and recovery
//! after a failed append.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, Tick, Uuid};

use super::Groups;
use super::pending::FollowUp;
use super::step::Step;
use super::streams::StreamsSoftState;
use super::subscriptions::RegexMatches;
use super::timers::Timer;
use crate::consumer::TopicNames;
use crate::effects::AppendId;
use crate::modern::{GroupKind, ModernGroup};
use crate::stored::{DurableState, Record};
use crate::{GroupId, MemberId, TopicName};

/// A group's state including uncommitted changes.
#[derive(Debug)]
pub(super) struct WorkingGroup {
    pub(super) group: ModernGroup,
    pub(super) topics_refreshed_at: Option<Tick>,
    /// The topic names at the last refresh.
    pub(super) names: TopicNames,
    /// The topics that the members' regexes matched at the last refresh.
    pub(super) matches: RegexMatches,
    /// When a consumer or share group's target assignment was last computed.
    pub(super) assigned_at: Option<Tick>,
    /// An append failed. The group is unavailable until its in-flight appends have completed.
    pub(super) needs_recovery: bool,
    /// The records of the failed append and of those after it.
    pub(super) records_to_rewrite: Vec<Record>,
    /// Whether a later append was committed, which is inconsistent without the failed one.
    pub(super) has_gap: bool,
    /// Whether recovery must reload the committed state, even if the log has a gap.
    pub(super) must_reload: bool,
    /// A streams group's in-memory state.
    pub(super) streams: StreamsSoftState,
}

impl WorkingGroup {
    pub(super) fn new(group: ModernGroup) -> Self {
        Self {
            group,
            topics_refreshed_at: None,
            names: TopicNames::new(),
            matches: RegexMatches::new(),
            assigned_at: None,
            needs_recovery: false,
            records_to_rewrite: Vec::new(),
            has_gap: false,
            must_reload: false,
            streams: StreamsSoftState::default(),
        }
    }

    /// Whether any member subscribes to a topic, by name or by regex. Matches are not stored, so
    /// after a load a regex counts as matching every topic until a heartbeat resolves it.
    pub(super) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        if self.group.subscribes_by_name(topic) {
            return true;
        }
        let ModernGroup::Consumer(group) = &self.group else {
            return false;
        };
        group.members.iter().any(|(id, member)| {
            let matches = self.matches.get(id);
            member.about.pattern.is_some() && matches.is_none_or(|names| names.contains_key(topic))
        })
    }
}

/// Lets the members that join or leave within an interval share one assignment.
pub(super) struct Batching<'a> {
    pub(super) assigned_at: &'a mut Option<Tick>,
    pub(super) interval_ms: u64,
}

impl Batching<'_> {
    /// Whether an assignment may be computed now. A member that is alone never waits.
    pub(super) fn allows(&self, now: Tick, members: usize) -> bool {
        members == 1
            || self
                .assigned_at
                .is_none_or(|at| now >= at.after_ms(self.interval_ms))
    }

    /// A member whose assignment is delayed comes back as soon as that is due.
    pub(super) fn heartbeat_interval_ms(&self, usual_ms: i32, is_delayed: bool) -> i32 {
        let due_ms = i32::try_from(self.interval_ms).ok().filter(|_| is_delayed);
        due_ms.map_or(usual_ms, |due_ms| due_ms.min(usual_ms))
    }
}

pub(super) type ModernGroups = BTreeMap<GroupId, WorkingGroup>;

/// Collects the records of groups that need recovery, and tracks whether any were committed.
pub(super) fn track_for_recovery(
    modern_groups: &mut ModernGroups,
    records: &[Record],
    is_committed: bool,
) {
    let ids = records.iter().filter_map(|record| match record {
        Record::Modern { group, .. } => Some(group),
        Record::Group { .. } | Record::Offset { .. } => None,
    });

    let ids: BTreeSet<&GroupId> = ids.collect();
    for id in ids {
        let Some(working) = modern_groups.get_mut(id) else {
            continue;
        };
        if working.needs_recovery {
            let group_records = records.iter().filter(|record| match record {
                Record::Modern { group, .. } | Record::Group { group, .. } => group == id,
                Record::Offset { .. } => false,
            });
            working.records_to_rewrite.extend(group_records.cloned());
            working.has_gap |= is_committed;
        } else if is_committed {
            working.has_gap = false;
        }
    }
}

/// An error code and its message.
pub(super) type Rejection = (ErrorCode, String);

pub(super) fn reject<T>(error: ErrorCode, message: impl Into<String>) -> Result<T, Rejection> {
    Err((error, message.into()))
}

/// Hashes topic ids and partition counts to detect changes. FNV-1a gives the same value on every
/// node.
pub(super) fn topics_hash(topics: impl Iterator<Item = (Uuid, i32)>) -> i64 {
    let mut hash = 0xCBF2_9CE4_8422_2325_u64;
    for (id, count) in topics {
        for byte in id.as_bytes().iter().copied().chain(count.to_be_bytes()) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3);
        }
    }
    hash.cast_signed()
}

/// Applies each change to a group immediately and collects the records to append.
pub(super) struct GroupEditor<'a, G> {
    pub(super) id: &'a GroupId,
    pub(super) group: &'a mut G,
    pub(super) records: Vec<Record>,
}

impl<G: GroupKind> GroupEditor<'_, G> {
    pub(super) fn apply(&mut self, change: G::Change) {
        self.group.apply(&change);
        self.records.push(change.into().into_record(self.id));
    }
}

impl Step<'_> {
    /// The append that a response without records must wait for, if the group has uncommitted
    /// changes.
    pub(super) fn in_flight_dependency(&self, id: &GroupId) -> Option<AppendId> {
        let is_in_flight = self.pending.changes_modern(id);
        self.pending.last().filter(|_| is_in_flight)
    }

    /// Recovers a group after a failed append by reloading its committed state. If later changes
    /// were committed, it instead keeps the working state and rewrites all records since the
    /// failure.
    ///
    /// # Errors
    /// The group still has in-flight appends.
    pub(super) fn recover_group(
        &mut self,
        modern_groups: &mut ModernGroups,
        groups: &mut Groups,
        durable: &DurableState,
        id: &GroupId,
    ) -> Result<(), Rejection> {
        let Some(working) = modern_groups
            .get_mut(id)
            .filter(|working| working.needs_recovery)
        else {
            return Ok(());
        };

        if self.pending.changes_modern(id) {
            let message = "an earlier change of the group is not committed yet";
            return reject(ErrorCode::CoordinatorNotAvailable, message);
        }

        if working.has_gap && !working.must_reload {
            working.needs_recovery = false;
            let records_to_rewrite = std::mem::take(&mut working.records_to_rewrite);
            self.append(records_to_rewrite, FollowUp::None);
            return Ok(());
        }

        if let Some(group) = durable.modern(id) {
            self.reset_member_timers(id, group);
            modern_groups.insert(id.clone(), WorkingGroup::new(group.clone()));
        } else {
            modern_groups.remove(id);
            self.restore(groups, id, durable);
        }
        Ok(())
    }

    /// Removes a consumer or streams group that has no members, and returns its tombstones.
    /// Committed offsets stay.
    pub(super) fn remove_if_empty(modern_groups: &mut ModernGroups, id: &GroupId) -> Vec<Record> {
        let working = modern_groups
            .get(id)
            .filter(|working| !working.needs_recovery);
        let tombstones =
            working.map_or_else(Vec::new, |working| working.group.tombstones_if_empty());
        if !tombstones.is_empty() {
            modern_groups.remove(id);
        }
        tombstones
            .into_iter()
            .map(|change| change.into_record(id))
            .collect()
    }

    /// Gives every member a full session timeout to reconnect.
    pub(super) fn reset_member_timers(&mut self, id: &GroupId, group: &ModernGroup) {
        match group {
            ModernGroup::Consumer(group) => {
                for (member, state) in &group.members {
                    self.reset_consumer_timers(id, member, state);
                }
            }
            ModernGroup::Share(group) => {
                for member in group.members.keys() {
                    self.reset_share_session(id, member, None);
                }
            }
            ModernGroup::Streams(group) => self.reset_streams_group_timers(id, group),
        }
    }

    /// Handles the expiry of a member's session or revocation timer.
    pub(super) fn on_modern_timer(
        &mut self,
        modern_groups: &mut ModernGroups,
        groups: &mut Groups,
        durable: &DurableState,
        id: &GroupId,
        member: &MemberId,
    ) {
        let recovered = self.recover_group(modern_groups, groups, durable, id);
        if recovered.is_err() {
            // Retry later, when the in-flight appends have completed.
            let timer = Timer::Session(id.clone(), member.clone());
            let deadline = self.after(self.config.consumer_session_timeout_ms);
            return self.timers.set(timer, deadline);
        }

        let Some(working) = modern_groups.get_mut(id) else {
            return;
        };
        match &mut working.group {
            ModernGroup::Consumer(group) => {
                if self.expire_consumer(groups, group, &working.names, id, member) {
                    modern_groups.remove(id);
                }
            }
            ModernGroup::Share(group) => self.expire_share_member(group, id, member),
            ModernGroup::Streams(group) => {
                self.expire_streams_member(group, &mut working.streams, id, member);
            }
        }
    }
}
