//! Handles ConsumerGroupHeartbeat (KIP-848) and the expiry of consumer group members.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, Tick, Uuid};

use super::modern::{Batching, GroupEditor, ModernGroups, Rejection, WorkingGroup, reject};
use super::pending::FollowUp;
use super::step::Step;
use super::subscriptions::{RegexMatches, ResolvedTopics};
use super::timers::Timer;
use super::{GroupShard, Groups};
use crate::classic::ClassicGroup;
use crate::consumer::{
    ASSIGNORS, Consumer, ConsumerAssignment, ConsumerChange, ConsumerGroup, ConsumerMetadata,
    ConsumerState, Partitions, STATIC_LEAVE_EPOCH, TopicNames, assign, is_subset, reconcile,
};
use crate::effects::{Effects, ReplyToken};
use crate::messages::{ConsumerHeartbeat, ConsumerReply, Reply, Topics};
use crate::modern::{FIRST_EPOCH, ModernGroup};
use crate::stored::{DurableState, Record};
use crate::{GroupId, MemberId, old_data};

/// The member epoch with which a member leaves the group.
const LEAVE_EPOCH: i32 = -1;

/// A group's cached topic metadata.
pub(super) struct TopicCache<'a> {
    pub(super) topics_refreshed_at: &'a mut Option<Tick>,
    pub(super) names: &'a mut TopicNames,
    pub(super) matches: &'a mut RegexMatches,
    pub(super) batching: Batching<'a>,
}

impl GroupEditor<'_, ConsumerGroup> {
    pub(super) fn bump_epoch(&mut self) {
        let epoch = self.group.epoch + 1;
        self.apply(ConsumerChange::Epoch(Some((epoch, self.group.topics_hash))));
    }

    /// Removes a member, which releases its partitions.
    pub(super) fn remove_member(&mut self, member: &MemberId) {
        self.apply(ConsumerChange::Current(member.clone(), None));
        self.apply(ConsumerChange::Target(member.clone(), None));
        self.apply(ConsumerChange::About(member.clone(), None));
    }

    /// Transfers a static member's state to its new member id.
    pub(super) fn replace_static_member(&mut self, old: &MemberId, new: &MemberId) {
        let Some(member) = self.group.members.get(old).cloned() else {
            return;
        };
        self.remove_member(old);
        let epoch = match member.current.epoch {
            STATIC_LEAVE_EPOCH => member.current.previous_epoch,
            epoch => epoch,
        };
        let current = ConsumerAssignment {
            epoch,
            ..member.current
        };
        self.apply(ConsumerChange::About(new.clone(), Some(member.about)));
        self.apply(ConsumerChange::Target(new.clone(), Some(member.target)));
        self.apply(ConsumerChange::Current(new.clone(), Some(current)));
    }
}

impl GroupShard {
    /// Handles a heartbeat, with which a member joins, stays in or leaves the group.
    /// The group's assignment is computed at most once in the interval.
    pub fn consumer_heartbeat(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
        interval_ms: u64,
    ) -> Effects {
        let (modern_groups, groups, durable, mut step) = self.modern_step(now);
        let outcome = step.heartbeat(modern_groups, groups, durable, request, topics, interval_ms);
        let (records, reply) = outcome.unwrap_or_else(|(error, message)| {
            let reply = ConsumerReply {
                member: request.member.clone(),
                ..ConsumerReply::refused(error, message)
            };
            (Vec::new(), reply)
        });
        let appended = (!records.is_empty()).then(|| step.append(records, FollowUp::None));
        // The response depends on all earlier changes to the group, so it waits for them.
        let depends_on = appended.or_else(|| step.in_flight_dependency(&request.group));
        step.reply_after(depends_on, token, Reply::Consumer(reply));
        step.effects
    }
}

impl Step<'_> {
    fn heartbeat(
        &mut self,
        modern_groups: &mut ModernGroups,
        groups: &mut Groups,
        durable: &DurableState,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
        interval_ms: u64,
    ) -> Result<(Vec<Record>, ConsumerReply), Rejection> {
        validate_request(request)?;
        self.recover_group(modern_groups, groups, durable, &request.group)?;

        let Some(working) = modern_groups.get_mut(&request.group) else {
            return self.create_consumer_group(modern_groups, groups, request, topics);
        };
        let mut cache = TopicCache {
            topics_refreshed_at: &mut working.topics_refreshed_at,
            names: &mut working.names,
            matches: &mut working.matches,
            batching: Batching {
                assigned_at: &mut working.assigned_at,
                interval_ms,
            },
        };
        let Some(group) = working.group.as_consumer_mut() else {
            let message = format!("Group {} is not a consumer group.", request.group);
            return reject(ErrorCode::GroupIdNotFound, message);
        };
        let mut editor = GroupEditor {
            id: &request.group,
            group,
            records: Vec::new(),
        };

        if !matches!(request.epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH) {
            let reply = self.update_consumer(&mut editor, &mut cache, request, topics)?;
            return Ok((editor.records, reply));
        }

        *cache.names = editor.group.topic_names(topics);
        let reply = self.leave_consumer_group(&mut editor, request)?;
        let is_downgraded = request.epoch == LEAVE_EPOCH
            && self.after_consumers_removed(groups, &mut editor, cache.names, true);
        let records = editor.records;
        if is_downgraded {
            modern_groups.remove(&request.group);
        }

        Ok((records, reply))
    }

    /// Creates a consumer group for its first member. An existing classic group is upgraded and
    /// keeps its members.
    fn create_consumer_group(
        &mut self,
        modern_groups: &mut ModernGroups,
        groups: &mut Groups,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(Vec<Record>, ConsumerReply), Rejection> {
        let id = &request.group;
        if request.epoch != 0 {
            return Err(no_consumer_group(id, groups.get(id)));
        }

        let mut group = ConsumerGroup {
            epoch: FIRST_EPOCH,
            ..ConsumerGroup::default()
        };
        let mut editor = GroupEditor {
            id,
            group: &mut group,
            records: Vec::new(),
        };

        if let Some(classic) = groups.get(id) {
            let tombstone = Record::Group {
                group: id.clone(),
                value: None,
            };
            editor.records.push(tombstone);
            for change in self.upgrade_classic(classic, topics)? {
                editor.apply(change);
            }
        }

        let (mut topics_refreshed_at, mut names, mut matches) =
            (None, TopicNames::new(), RegexMatches::new());
        let mut cache = TopicCache {
            topics_refreshed_at: &mut topics_refreshed_at,
            names: &mut names,
            matches: &mut matches,
            batching: Batching {
                assigned_at: &mut None,
                interval_ms: 0,
            },
        };
        let reply = self.update_consumer(&mut editor, &mut cache, request, topics)?;
        let records = editor.records;
        self.remove_classic_group(groups, id, ErrorCode::RebalanceInProgress);

        let others = group.members.iter().filter(|(id, _)| **id != reply.member);
        for (member, entry) in others {
            self.reset_consumer_timers(id, member, entry);
        }
        self.reset_heartbeat_timers(request, &reply.member, &group.members[&reply.member]);
        let mut working = WorkingGroup::new(ModernGroup::Consumer(group));
        (working.topics_refreshed_at, working.names, working.matches) =
            (topics_refreshed_at, names, matches);
        working.assigned_at = Some(self.now.tick);
        modern_groups.insert(id.clone(), working);
        Ok((records, reply))
    }

    fn update_consumer(
        &mut self,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        cache: &mut TopicCache<'_>,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Result<ConsumerReply, Rejection> {
        let id = self.get_or_add_consumer(editor, request)?;
        let metadata = merge_metadata(&editor.group.members[&id].about, request);
        let owned = request.owned.as_ref();
        let (current, assignment_changed) =
            self.reconcile_consumer(editor, cache, &id, metadata, owned, topics);
        self.reset_heartbeat_timers(request, &id, &editor.group.members[&id]);
        let is_full_request = request.rebalance_timeout_ms.is_some()
            && (request.topics.is_some() || request.pattern.is_some())
            && request.owned.is_some();
        let sends_assignment = request.epoch == 0 || is_full_request || assignment_changed;
        let usual_ms = request
            .heartbeat_interval_ms
            .unwrap_or(self.config.consumer_heartbeat_interval_ms);
        let is_delayed = editor.group.epoch > editor.group.target_epoch;
        Ok(ConsumerReply {
            member: id,
            epoch: current.epoch,
            heartbeat_interval_ms: cache.batching.heartbeat_interval_ms(usual_ms, is_delayed),
            assignment: sends_assignment.then_some(current.assigned),
            ..ConsumerReply::default()
        })
    }

    /// Resets a member's timers after a heartbeat, using the group's session timeout override if
    /// set.
    fn reset_heartbeat_timers(
        &mut self,
        request: &ConsumerHeartbeat,
        id: &MemberId,
        member: &Consumer,
    ) {
        self.reset_consumer_timers(&request.group, id, member);
        if let Some(millis) = request.session_timeout_ms {
            let session = Timer::Session(request.group.clone(), id.clone());
            let deadline = self.after(millis);
            self.timers.set(session, deadline);
        }
    }

    /// Updates a member's metadata, recomputes the target assignment if needed, and reconciles the
    /// member by one step. Returns its current assignment and whether the assigned partitions
    /// changed.
    pub(super) fn reconcile_consumer(
        &mut self,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        cache: &mut TopicCache<'_>,
        id: &MemberId,
        metadata: ConsumerMetadata,
        owned: Option<&Partitions>,
        topics: &dyn Topics,
    ) -> (ConsumerAssignment, bool) {
        let member = editor.group.members.get(id);
        let member = member.cloned().unwrap_or_default();
        let subscription_changed = metadata.topics != member.about.topics
            || metadata.pattern != member.about.pattern
            || metadata.assignor != member.about.assignor
            || member.current.epoch == 0 && member.target.is_empty();
        let lacks_target = editor.group.epoch > editor.group.target_epoch;

        if metadata != member.about {
            editor.apply(ConsumerChange::About(id.clone(), Some(metadata)));
        }
        if subscription_changed {
            editor.bump_epoch();
        }

        let interval_ms = TOPICS_REFRESH_INTERVAL_MS;
        let is_due = cache
            .topics_refreshed_at
            .is_none_or(|at| self.now.tick >= at.after_ms(interval_ms));
        let mut matches = cache
            .matches
            .get(id)
            .into_iter()
            .flat_map(|names| names.iter());
        let permissions_changed =
            matches.any(|(name, &was_visible)| topics.is_visible(name) != was_visible);
        // A member must not keep a target that it no longer wants, or may not see.
        let is_urgent = permissions_changed || subscription_changed && !member.target.is_empty();
        let is_wanted = subscription_changed || is_due || lacks_target;
        if is_urgent
            || is_wanted
                && cache
                    .batching
                    .allows(self.now.tick, editor.group.members.len())
        {
            *cache.topics_refreshed_at = Some(self.now.tick);
            let resolved = ResolvedTopics::resolve(editor.group, topics, id, cache.matches);
            *cache.names = resolved.names();
            if resolved.hash != editor.group.topics_hash {
                let epoch = editor.group.epoch + i32::from(!subscription_changed);
                editor.apply(ConsumerChange::Epoch(Some((epoch, resolved.hash))));
            }
            if editor.group.epoch > editor.group.target_epoch {
                update_target_assignment(editor, &resolved);
                *cache.batching.assigned_at = Some(self.now.tick);
            }
            *cache.matches = resolved.matches;
        }

        let member = &editor.group.members[id];
        let current = reconcile(editor.group, id, member, owned);
        let assignment_changed = current.assigned != member.current.assigned;
        if current != member.current {
            editor.apply(ConsumerChange::Current(id.clone(), Some(current.clone())));
        }

        (current, assignment_changed)
    }

    /// Finds the member that sent a heartbeat, or adds it if it is joining.
    fn get_or_add_consumer(
        &mut self,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        request: &ConsumerHeartbeat,
    ) -> Result<MemberId, Rejection> {
        let id = if request.member.is_unknown() {
            Uuid::from_random(request.entropy).to_string().into()
        } else {
            request.member.clone()
        };

        let existing = request.instance.as_ref();
        let existing = existing.and_then(|instance| editor.group.static_member(instance));
        if request.epoch != 0 && request.instance.is_some() && existing.is_none() {
            let message = "the group has no member with this group.instance.id";
            return reject(ErrorCode::UnknownMemberId, message);
        }
        if let Some(old) = existing.filter(|old| **old != id).cloned() {
            if request.epoch != 0 {
                let message =
                    "the member was fenced by another one with the same group.instance.id";
                return reject(ErrorCode::FencedInstanceId, message);
            }
            let member = &editor.group.members[&old];
            if member.current.epoch != STATIC_LEAVE_EPOCH && member.about.classic.is_none() {
                let message = "another member has this group.instance.id, and has not left";
                return reject(ErrorCode::UnreleasedInstanceId, message);
            }
            self.cancel_consumer_timers(editor.id, &old);
            editor.replace_static_member(&old, &id);
            return Ok(id);
        }

        match editor.group.members.get(&id) {
            Some(member) => check_epoch(member, request)?,
            None if request.epoch != 0 => {
                return reject(ErrorCode::UnknownMemberId, "the group has no such member");
            }
            None if editor.group.members.len() >= self.config.consumers_max => {
                let message = "the group has reached group.consumer.max.size";
                return reject(ErrorCode::GroupMaxSizeReached, message);
            }
            None => {
                let metadata = ConsumerMetadata::default();
                editor.apply(ConsumerChange::About(id.clone(), Some(metadata)));
            }
        }

        Ok(id)
    }

    fn leave_consumer_group(
        &mut self,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        request: &ConsumerHeartbeat,
    ) -> Result<ConsumerReply, Rejection> {
        let id = &request.member;
        let Some(member) = editor.group.members.get(id) else {
            return reject(ErrorCode::UnknownMemberId, "the group has no such member");
        };

        if request.epoch == STATIC_LEAVE_EPOCH {
            if member.about.instance != request.instance {
                let message = "the member has another group.instance.id";
                return reject(ErrorCode::UnknownMemberId, message);
            }
            // The static member keeps its assignment until its session expires.
            let mut current = ConsumerAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                previous_epoch: member.current.epoch,
                state: ConsumerState::Stable,
                revoking: Partitions::new(),
                ..member.current.clone()
            };
            current.assigned_at.retain(|(topic, partition), _| {
                let assigned = current.assigned.get(topic);
                assigned.is_some_and(|assigned| assigned.contains(partition))
            });
            editor.apply(ConsumerChange::Current(id.clone(), Some(current)));
        } else {
            self.cancel_consumer_timers(editor.id, id);
            editor.remove_member(id);
        }

        Ok(ConsumerReply {
            member: id.clone(),
            epoch: request.epoch,
            ..ConsumerReply::default()
        })
    }

    /// Restarts a member's session timer, and starts the revocation timer if it must revoke
    /// partitions.
    pub(super) fn reset_consumer_timers(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        member: &Consumer,
    ) {
        let session = Timer::Session(group.clone(), id.clone());
        if let Some(classic) = &member.about.classic {
            // A classic member's rebalance timer is set when its requests are handled.
            let session_timeout_ms = u64::try_from(classic.session_timeout_ms).unwrap_or(0);
            return self.timers.set(session, self.after(session_timeout_ms));
        }
        let deadline = self.after(self.config.consumer_session_timeout_ms);
        self.timers.set(session, deadline);
        let revocation = Timer::Revocation(group.clone(), id.clone());
        if member.current.state != ConsumerState::Unrevoked {
            self.timers.cancel(&revocation);
        } else if !self.timers.is_set(&revocation) {
            let timeout_ms = u64::try_from(member.about.rebalance_timeout_ms).unwrap_or(0);
            let deadline = self.after(timeout_ms);
            self.timers.set(revocation, deadline);
        }
    }

    pub(super) fn cancel_consumer_timers(&mut self, group: &GroupId, id: &MemberId) {
        let timers = [Timer::Session, Timer::Revocation];
        for timer in timers {
            self.timers.cancel(&timer(group.clone(), id.clone()));
        }
    }

    /// Removes a member that timed out. Returns whether the group was downgraded to classic as a
    /// result.
    pub(super) fn expire_consumer(
        &mut self,
        groups: &mut Groups,
        group: &mut ConsumerGroup,
        names: &TopicNames,
        id: &GroupId,
        member: &MemberId,
    ) -> bool {
        let Some(expired) = group.members.get(member) else {
            return false;
        };
        let was_consumer = expired.about.classic.is_none();
        let mut editor = GroupEditor {
            id,
            group,
            records: Vec::new(),
        };
        self.cancel_consumer_timers(id, member);
        editor.remove_member(member);
        let is_downgraded = self.after_consumers_removed(groups, &mut editor, names, was_consumer);
        self.append(editor.records, FollowUp::None);
        is_downgraded
    }
}

/// How often a group's topics are checked for new partitions if nothing else changes.
const TOPICS_REFRESH_INTERVAL_MS: u64 = 1_000;

/// The error for a member of a consumer group that does not exist.
fn no_consumer_group(id: &GroupId, classic: Option<&ClassicGroup>) -> Rejection {
    let message = match classic {
        // An expired member must be able to rejoin it.
        Some(group) if old_data::may_be_emptied_consumer_group(group) => {
            let message = "the group has no such member";
            return (ErrorCode::UnknownMemberId, message.to_owned());
        }
        Some(_) => format!("Group {id} is not a consumer group."),
        None => format!("Consumer group {id} not found."),
    };
    (ErrorCode::GroupIdNotFound, message)
}

/// Validates a heartbeat with Kafka's checks and error messages.
fn validate_request(request: &ConsumerHeartbeat) -> Result<(), Rejection> {
    let invalid = |message: &str| reject(ErrorCode::InvalidRequest, message);
    if request.group.as_str().is_empty() || request.group.is_too_long() {
        return invalid("GroupId can't be empty.");
    }
    if (request.instance.as_ref()).is_some_and(|instance| instance.as_str().trim().is_empty()) {
        return invalid("InstanceId can't be empty.");
    }
    if request
        .rack
        .as_ref()
        .is_some_and(|entry| entry.trim().is_empty())
    {
        return invalid("RackId can't be empty.");
    }
    if request.epoch < STATIC_LEAVE_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    if request.epoch != 0 && request.member.is_unknown() {
        return invalid("MemberId can't be empty.");
    }
    if request.epoch == STATIC_LEAVE_EPOCH && request.instance.is_none() {
        return invalid("InstanceId can't be null.");
    }

    if request.epoch == 0 {
        if request.rebalance_timeout_ms.is_none() {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        if !request.owned.as_ref().is_some_and(Partitions::is_empty) {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        if request.topics.is_none() && request.pattern.is_none() {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
    }

    if let Some(assignor) = &request.assignor
        && !ASSIGNORS.contains(&&**assignor)
    {
        let supported = ASSIGNORS.join(", ");
        let message = format!(
            "ServerAssignor {assignor} is not supported. Supported assignors: {supported}."
        );
        return reject(ErrorCode::UnsupportedAssignor, message);
    }

    Ok(())
}

/// Validates the member epoch (KIP-848). The previous epoch is accepted after a lost response, if
/// the member owns only partitions that are still assigned to it.
fn check_epoch(member: &Consumer, request: &ConsumerHeartbeat) -> Result<(), Rejection> {
    let current = &member.current;
    if request.epoch == 0 || request.epoch == current.epoch {
        return Ok(());
    }
    let owned = request.owned.as_ref();
    let missed_response = request.epoch == current.previous_epoch
        && owned.is_some_and(|owned| is_subset(owned, &current.assigned));
    if missed_response {
        return Ok(());
    }
    let message = format!(
        "The consumer group member has the epoch {}, the group coordinator knows it with {}. The member must abandon all its partitions and rejoin.",
        request.epoch, current.epoch
    );
    reject(ErrorCode::FencedMemberEpoch, message)
}

/// Merges a heartbeat's fields into the member's previous metadata.
fn merge_metadata(previous: &ConsumerMetadata, request: &ConsumerHeartbeat) -> ConsumerMetadata {
    let pattern = match &request.pattern {
        Some(pattern) if pattern.is_empty() => None,
        Some(pattern) => Some(Arc::clone(pattern)),
        None => previous.pattern.clone(),
    };

    ConsumerMetadata {
        instance: request
            .instance
            .clone()
            .or_else(|| previous.instance.clone()),
        rack: request.rack.clone().or_else(|| previous.rack.clone()),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        topics: request
            .topics
            .clone()
            .unwrap_or_else(|| previous.topics.clone()),
        pattern,
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(previous.rebalance_timeout_ms),
        assignor: request
            .assignor
            .clone()
            .or_else(|| previous.assignor.clone()),
        classic: None,
    }
}

fn update_target_assignment(
    editor: &mut GroupEditor<'_, ConsumerGroup>,
    resolved: &ResolvedTopics,
) {
    let subscribers = resolved.subscribers(editor.group);
    let counts = resolved.topics.values().copied().collect();
    let targets = assign(preferred_assignor(editor.group), &subscribers, &counts);
    for (id, target) in targets {
        let is_new = editor.group.members[&id].target != target;
        if is_new {
            editor.apply(ConsumerChange::Target(id, Some(target)));
        }
    }

    editor.apply(ConsumerChange::TargetEpoch(Some(editor.group.epoch)));
}

/// The assignor that most members prefer, or the default if none has a preference.
pub(super) fn preferred_assignor(group: &ConsumerGroup) -> &'static str {
    let votes = |name: &str| {
        let members = group.members.values();
        members
            .filter(|member| member.about.assignor.as_deref() == Some(name))
            .count()
    };
    let mut chosen = ASSIGNORS[0];
    for name in ASSIGNORS {
        if votes(name) > votes(chosen) {
            chosen = name;
        }
    }
    chosen
}
