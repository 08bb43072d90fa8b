//! Handles ShareGroupHeartbeat, member expiry, and the set of topics that a share group has state
//! for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, Uuid};

use super::modern::{
    Batching, GroupEditor, ModernGroups, Rejection, WorkingGroup, reject, topics_hash,
};
use super::pending::FollowUp;
use super::step::Step;
use super::subscriptions::find_named;
use super::timers::Timer;
use super::{GroupShard, Groups};
use crate::effects::{Effects, ReplyToken};
use crate::messages::{Reply, ShareHeartbeat, ShareReply, Topics};
use crate::modern::{FIRST_EPOCH, ModernChange, ModernGroup};
use crate::share::{
    InitializedTopics, ShareAssignment, ShareChange, ShareGroup, ShareMember, ShareMemberMetadata,
};
use crate::stored::{DurableState, Record};
use crate::{GroupId, MemberId, TopicName};

/// Epoch of a member that leaves.
const LEAVE_EPOCH: i32 = -1;

impl GroupEditor<'_, ShareGroup> {
    fn bump_epoch(&mut self, topics_hash: i64) {
        let epoch = self.group.epoch.max(FIRST_EPOCH) + 1;
        self.apply(ShareChange::Epoch(Some((epoch, topics_hash))));
    }

    fn remove(&mut self, member: &MemberId) {
        self.apply(ShareChange::Current(member.clone(), None));
        self.apply(ShareChange::Target(member.clone(), None));
        self.apply(ShareChange::About(member.clone(), None));
        self.bump_epoch(self.group.topics_hash);
        if self.group.members.is_empty() {
            self.apply(ShareChange::TargetEpoch(Some(self.group.epoch)));
        }
    }
}

impl GroupShard {
    /// Handles a heartbeat, with which a member joins, stays in or leaves a share group.
    /// The group's assignment is computed at most once in the interval.
    pub fn share_heartbeat(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &ShareHeartbeat,
        topics: &dyn Topics,
        interval_ms: u64,
    ) -> Effects {
        let (modern_groups, groups, durable, mut step) = self.modern_step(now);
        let outcome =
            step.share_heartbeat(modern_groups, groups, durable, request, topics, interval_ms);
        let (records, reply) = outcome.unwrap_or_else(|(error, message)| {
            let reply = ShareReply::refused(request.member.clone(), error, message);
            (Vec::new(), reply)
        });
        let appended = (!records.is_empty()).then(|| step.append(records, FollowUp::None));
        // The response depends on all earlier changes to the group, so it waits for them.
        let depends_on = appended.or_else(|| {
            let is_in_flight = step.pending.changes_modern(&request.group);
            step.pending.last().filter(|_| is_in_flight)
        });
        step.reply_after(depends_on, token, Reply::Share(reply));
        step.effects
    }

    /// Whether a partition was added after the share group began to consume its topic.
    #[must_use]
    pub fn is_added_partition(&self, id: &GroupId, topic: Uuid, partition: i32) -> bool {
        let initialized = self
            .share_group(id)
            .and_then(|group| group.read.get(&topic));
        initialized.is_some_and(|topic| topic.later.contains(&partition))
    }

    /// A share group, with or without members.
    #[must_use]
    pub fn share_group(&self, id: &GroupId) -> Option<&ShareGroup> {
        self.modern(id)?.as_share()
    }
}

impl GroupShard {
    /// The topics for which an empty share group has state.
    ///
    /// # Errors
    /// There is no such share group, or it has members.
    pub fn empty_share_group_topics(
        &self,
        id: &GroupId,
    ) -> Result<InitializedTopics, (ErrorCode, String)> {
        let Some(group) = self.modern(id) else {
            let message = match self.groups.get(id).filter(|group| group.visible) {
                Some(_) => format!("Group {id} is not a share group."),
                None => format!("Group {id} not found."),
            };
            return reject(ErrorCode::GroupIdNotFound, message);
        };
        let Some(group) = group.as_share() else {
            let message = format!("Group {id} is not a share group.");
            return reject(ErrorCode::GroupIdNotFound, message);
        };
        if !group.members.is_empty() {
            return reject(ErrorCode::NonEmptyGroup, "The group is not empty.");
        }
        Ok(group.read.clone())
    }

    /// Adds to the topics for which an empty share group has state. Creates the group if necessary.
    pub fn add_share_group_topics(
        &mut self,
        now: Now,
        token: ReplyToken,
        id: &GroupId,
        added: InitializedTopics,
    ) -> Effects {
        let exists = self.groups.contains_key(id) || self.modern_groups.contains_key(id);
        let mut initialized = match self.empty_share_group_topics(id) {
            Ok(initialized) => initialized,
            Err(_) if !exists => InitializedTopics::new(),
            Err((error, message)) => return error_effects(token, error, message),
        };
        for (id, topic) in added {
            let entry = initialized.entry(id).or_default();
            entry.name = topic.name;
            entry.partitions.extend(topic.partitions);
        }
        self.set_share_group_topics(now, token, id, initialized)
    }

    /// Replaces the set of topics for which an empty share group has state.
    pub fn set_share_group_topics(
        &mut self,
        now: Now,
        token: ReplyToken,
        id: &GroupId,
        initialized: InitializedTopics,
    ) -> Effects {
        let (modern_groups, _, _, mut step) = self.modern_step(now);
        let working = modern_groups
            .entry(id.clone())
            .or_insert_with(|| WorkingGroup::new(ModernGroup::Share(ShareGroup::default())));
        let group = match &mut working.group {
            ModernGroup::Share(group) if group.members.is_empty() && !working.needs_recovery => {
                group
            }
            // The group has changed since the caller checked it.
            ModernGroup::Share(_) | ModernGroup::Consumer(_) | ModernGroup::Streams(_) => {
                return error_effects(token, ErrorCode::NonEmptyGroup, "The group is not empty.");
            }
        };

        let mut editor = GroupEditor {
            id,
            group,
            records: Vec::new(),
        };
        editor.apply(ShareChange::Read(Some(initialized)));
        editor.bump_epoch(editor.group.topics_hash);
        let records = editor.records;

        let appended = step.append(records, FollowUp::None);
        step.reply_after(Some(appended), token, Reply::Share(ShareReply::default()));
        step.effects
    }
}

fn error_effects(token: ReplyToken, error: ErrorCode, message: impl Into<String>) -> Effects {
    let reply = ShareReply::refused(MemberId::default(), error, message);
    Effects {
        replies: vec![(token, Reply::Share(reply))],
        ..Effects::default()
    }
}

impl Step<'_> {
    fn share_heartbeat(
        &mut self,
        modern_groups: &mut ModernGroups,
        groups: &mut Groups,
        durable: &DurableState,
        request: &ShareHeartbeat,
        topics: &dyn Topics,
        interval_ms: u64,
    ) -> Result<(Vec<Record>, ShareReply), Rejection> {
        validate_request(request)?;
        let id = &request.group;
        self.recover_group(modern_groups, groups, durable, id)?;
        let wrong_type = || {
            reject(
                ErrorCode::GroupIdNotFound,
                format!("Group {id} is not a share group."),
            )
        };
        if groups.contains_key(id) {
            return wrong_type();
        }
        if !modern_groups.contains_key(id) && request.epoch != 0 {
            return reject(
                ErrorCode::GroupIdNotFound,
                format!("Share group {id} not found."),
            );
        }

        let working = modern_groups
            .entry(id.clone())
            .or_insert_with(|| WorkingGroup::new(ModernGroup::Share(ShareGroup::default())));
        let ModernGroup::Share(group) = &mut working.group else {
            return wrong_type();
        };
        let mut editor = GroupEditor {
            id,
            group,
            records: Vec::new(),
        };
        let reply = if request.epoch == LEAVE_EPOCH {
            self.leave_share_group(&mut editor, &request.member)
        } else {
            let mut batching = Batching {
                assigned_at: &mut working.assigned_at,
                interval_ms,
            };
            self.update_share_member(&mut editor, request, topics, &mut batching)
        };

        let records = editor.records;
        if working.group == ModernGroup::Share(ShareGroup::default()) {
            // The first join failed, so do not keep the new group.
            modern_groups.remove(id);
        }
        reply.map(|reply| (records, reply))
    }

    fn update_share_member(
        &mut self,
        editor: &mut GroupEditor<'_, ShareGroup>,
        request: &ShareHeartbeat,
        topics: &dyn Topics,
        batching: &mut Batching<'_>,
    ) -> Result<ShareReply, Rejection> {
        let id = &request.member;
        let member = editor.group.members.get(id);
        match member {
            Some(member) => check_epoch(member, request)?,
            None if request.epoch != 0 => {
                return reject(
                    ErrorCode::UnknownMemberId,
                    format!("Member {id} is not a member of group {}.", editor.id),
                );
            }
            None if editor.group.members.len() >= self.config.sharers_max => {
                let message = "the group has reached group.share.max.size";
                return reject(ErrorCode::GroupMaxSizeReached, message);
            }
            None => {}
        }

        let previous = member.map(|member| member.about.clone());
        let metadata = merge_metadata(previous.clone().unwrap_or_default(), request);
        let subscription_changed = previous
            .as_ref()
            .is_none_or(|found| found.topics != metadata.topics);
        if previous.as_ref() != Some(&metadata) {
            editor.apply(ShareChange::About(id.clone(), Some(metadata)));
        }

        if batching.allows(self.now.tick, editor.group.members.len())
            || subscription_changed && previous.is_some()
        {
            let members = editor.group.members.values();
            let resolved = find_named(members.map(|member| &member.about.topics), topics);
            let hash = topics_hash(resolved.values().copied());
            if subscription_changed || hash != editor.group.topics_hash {
                editor.bump_epoch(hash);
            }
            if editor.group.epoch > editor.group.target_epoch {
                update_target_assignment(editor, &resolved, topics);
                *batching.assigned_at = Some(self.now.tick);
            }
        } else if subscription_changed {
            editor.bump_epoch(editor.group.topics_hash);
        }

        let member = &editor.group.members[id];
        // Share groups have no revocation, so the target applies at once.
        let current = ShareAssignment {
            epoch: editor.group.target_epoch,
            previous_epoch: member.current.epoch,
            assigned: member.target.clone(),
        };
        let assignment_changed = current.assigned != member.current.assigned;
        if current.epoch != member.current.epoch || assignment_changed {
            editor.apply(ShareChange::Current(id.clone(), Some(current.clone())));
        }

        let timeout_ms = request.session_timeout_ms;
        self.reset_share_session(editor.id, id, timeout_ms);
        let usual_ms = request
            .heartbeat_interval_ms
            .unwrap_or(self.config.share_heartbeat_interval_ms);
        let is_delayed = editor.group.epoch > editor.group.target_epoch;
        Ok(ShareReply {
            member: id.clone(),
            epoch: current.epoch,
            heartbeat_interval_ms: batching.heartbeat_interval_ms(usual_ms, is_delayed),
            assignment: (request.epoch == 0 || assignment_changed).then_some(current.assigned),
            ..ShareReply::default()
        })
    }

    fn leave_share_group(
        &mut self,
        editor: &mut GroupEditor<'_, ShareGroup>,
        member: &MemberId,
    ) -> Result<ShareReply, Rejection> {
        if !editor.group.members.contains_key(member) {
            return reject(
                ErrorCode::UnknownMemberId,
                format!("Member {member} is not a member of group {}.", editor.id),
            );
        }
        let timer = Timer::Session(editor.id.clone(), member.clone());
        self.timers.cancel(&timer);
        editor.remove(member);
        Ok(ShareReply {
            member: member.clone(),
            epoch: LEAVE_EPOCH,
            ..ShareReply::default()
        })
    }

    pub(super) fn reset_share_session(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        timeout_ms: Option<u64>,
    ) {
        let timeout_ms = timeout_ms.unwrap_or(self.config.share_session_timeout_ms);
        let deadline = self.after(timeout_ms);
        let timer = Timer::Session(group.clone(), id.clone());
        self.timers.set(timer, deadline);
    }

    /// Removes a member whose session has expired.
    pub(super) fn expire_share_member(
        &mut self,
        group: &mut ShareGroup,
        id: &GroupId,
        member: &MemberId,
    ) {
        if group.members.contains_key(member) {
            let mut editor = GroupEditor {
                id,
                group,
                records: Vec::new(),
            };
            editor.remove(member);
            let records = editor.records;
            self.append(records, FollowUp::None);
        }
    }
}

/// The tombstones that delete an empty share group.
pub(super) fn share_group_tombstones(id: &GroupId) -> Vec<Record> {
    let tombstones = [
        ShareChange::Read(None),
        ShareChange::TargetEpoch(None),
        ShareChange::Epoch(None),
    ];
    let tombstones = tombstones.map(|change| ModernChange::from(change).into_record(id));
    tombstones.into()
}

/// Validates a heartbeat with Kafka's checks and error messages.
fn validate_request(request: &ShareHeartbeat) -> Result<(), Rejection> {
    let invalid = |message: &str| reject(ErrorCode::InvalidRequest, message);
    if request.group.as_str().is_empty() || request.group.is_too_long() {
        return invalid("GroupId can't be empty.");
    }
    if request.member.is_unknown() {
        return invalid("MemberId can't be empty.");
    }
    if request.rack.as_ref().is_some_and(|rack| rack.is_empty()) {
        return invalid("RackId can't be empty.");
    }
    if request.epoch == 0 && request.topics.as_ref().is_none_or(BTreeSet::is_empty) {
        return invalid("SubscribedTopicNames must be set in first request.");
    }
    if request.epoch < LEAVE_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    Ok(())
}

/// Validates the member epoch. The previous epoch is accepted, because a response may have been
/// lost.
fn check_epoch(member: &ShareMember, request: &ShareHeartbeat) -> Result<(), Rejection> {
    let current = &member.current;
    let accepted = [0, current.epoch, current.previous_epoch];
    if accepted.contains(&request.epoch) {
        return Ok(());
    }
    let message = format!(
        "The share group member has the epoch {}, the group coordinator knows it with {}. The member must abandon all its partitions and rejoin.",
        request.epoch, current.epoch
    );
    reject(ErrorCode::FencedMemberEpoch, message)
}

/// Merges a heartbeat's fields into the member's previous metadata.
fn merge_metadata(previous: ShareMemberMetadata, request: &ShareHeartbeat) -> ShareMemberMetadata {
    ShareMemberMetadata {
        rack: request.rack.clone().or(previous.rack),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        topics: request.topics.clone().unwrap_or(previous.topics),
    }
}

/// Recomputes the target assignment and records the partitions for which the group has state.
fn update_target_assignment(
    editor: &mut GroupEditor<'_, ShareGroup>,
    resolved: &BTreeMap<TopicName, (Uuid, i32)>,
    topics: &dyn Topics,
) {
    let mut initialized = editor.group.read.clone();
    // Drop the state of deleted topics.
    initialized.retain(|id, topic| {
        topics
            .find(&topic.name)
            .is_some_and(|(found, _)| found == *id)
    });
    for (name, (id, count)) in resolved {
        let topic = initialized.entry(*id).or_default();
        if !topic.partitions.is_empty() {
            let later = (0..*count).filter(|partition| !topic.partitions.contains(partition));
            topic.later.extend(later);
        }
        topic.name = name.clone();
        topic.partitions.extend(0..*count);
    }
    if initialized != editor.group.read {
        editor.apply(ShareChange::Read(Some(initialized)));
    }

    let targets = editor.group.assign(resolved);
    let members: Vec<MemberId> = editor.group.members.keys().cloned().collect();
    for (id, target) in members.into_iter().zip(targets) {
        if editor.group.members[&id].target != target {
            editor.apply(ShareChange::Target(id, Some(target)));
        }
    }

    let epoch = editor.group.epoch;
    editor.apply(ShareChange::TargetEpoch(Some(epoch)));
}
