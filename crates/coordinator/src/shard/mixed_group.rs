//! Serves classic protocol requests for a consumer group, and upgrades and downgrades groups.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Uuid};

use super::Groups;
use super::consumer::TopicCache;
use super::modern::{Batching, GroupEditor, Rejection, WorkingGroup, reject};
use super::pending::FollowUp;
use super::step::Step;
use super::timers::Timer;
use crate::classic::{ClassicGroup, Phase};
use crate::consumer::{
    CONSUMER, Consumer, ConsumerChange, ConsumerGroup, ConsumerMetadata, ConsumerState,
    Subscription, TopicNames, subscribed_topic_names,
};
use crate::effects::ReplyToken;
use crate::messages::{
    HeartbeatRequest, JoinReply, JoinRequest, LeaveReply, LeaveRequest, LeavingMember, LeftMember,
    Reply, SyncReply, SyncRequest, Topics,
};
use crate::modern::ModernChange;
use crate::{Generation, GroupId, InstanceId, MemberId, MigrationPolicy};

/// First version whose new members learn their id before they join.
const MEMBER_ID_REQUIRED_VERSION: i16 = 4;

/// The outcome of a JoinGroup request to a consumer group.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JoinOutcome {
    /// The response has been sent or parked.
    Handled,
    /// The client replaced the last consumer protocol member, so it must now join the classic
    /// group.
    Downgraded,
}

impl ConsumerGroup {
    /// Finds a member by id, and validates its group instance id if one is given.
    fn member(
        &self,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&Consumer, ErrorCode> {
        if let Some(instance) = instance {
            let owner = self.static_member(instance);
            if owner.ok_or(ErrorCode::UnknownMemberId)? != member {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        self.members.get(member).ok_or(ErrorCode::UnknownMemberId)
    }

    /// Finds a classic member and validates its generation.
    fn classic_member(
        &self,
        member: &MemberId,
        instance: Option<&InstanceId>,
        generation: Generation,
    ) -> Result<&Consumer, ErrorCode> {
        let member = self.member(member, instance)?;
        if member.about.classic.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        if member.current.epoch != generation.0 {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(member)
    }

    /// Whether the member was waiting for partitions and all of them have been released.
    fn can_take_released_partitions(&self, id: &MemberId, member: &Consumer) -> bool {
        let all = member.target.iter();
        let mut all =
            all.flat_map(|(topic, entry)| entry.iter().map(|partition| (*topic, *partition)));
        member.current.state == ConsumerState::Unreleased
            && !all.any(|(topic, partition)| self.is_owned_by_other(id, topic, partition))
    }
}

impl Step<'_> {
    /// Checks that a classic group can be upgraded, and returns the changes that do so.
    pub(super) fn upgrade_classic(
        &self,
        classic: &ClassicGroup,
        topics: &dyn Topics,
    ) -> Result<Vec<ConsumerChange>, Rejection> {
        if *classic.phase() == Phase::Empty {
            return Ok(Vec::new());
        }
        let reason = if !self.config.migration.upgrades() {
            "because online upgrade is disabled"
        } else if !classic.is_consumer_group() {
            "because the group does not use the consumer embedded protocol"
        } else if classic.members().len() > self.config.consumers_max {
            "because the group size exceeds the consumer group maximum size"
        } else {
            match ConsumerGroup::upgrade_changes(classic, topics) {
                Ok(changes) => return Ok(changes),
                Err(error) => return cannot_upgrade(&classic.id, error),
            }
        };
        cannot_upgrade(&classic.id, reason)
    }

    /// Removes a classic group that is changing its type, and fails its pending requests.
    pub(super) fn remove_classic_group(
        &mut self,
        groups: &mut Groups,
        id: &GroupId,
        error: ErrorCode,
    ) {
        let Some(mut classic) = groups.remove(id) else {
            return;
        };
        for member in classic.member_ids() {
            classic.reject_pending(&member, error, &mut self.effects);
        }
        self.cancel_timers(&classic);
    }

    /// Updates a group after members were removed. Returns true if it was downgraded because only
    /// classic members remain. An empty group keeps its type.
    pub(super) fn after_consumers_removed(
        &mut self,
        groups: &mut Groups,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        names: &TopicNames,
        was_consumer: bool,
    ) -> bool {
        if editor.group.members.is_empty() {
            editor.bump_epoch();
            editor.apply(ConsumerChange::Emptied(editor.group.epoch, self.now.wall));
            return false;
        }
        if was_consumer && self.try_downgrade(groups, editor, names) {
            return true;
        }
        editor.bump_epoch();
        false
    }

    /// Downgrades the group to classic if that is allowed, and starts a rebalance.
    fn try_downgrade(
        &mut self,
        groups: &mut Groups,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        names: &TopicNames,
    ) -> bool {
        let is_allowed = self.config.migration.downgrades()
            && editor.group.is_all_classic()
            && editor.group.members.len() <= self.config.members_max;
        if !is_allowed {
            return false;
        }

        let (id, now) = (editor.id, self.now.wall);
        let Some(mut classic) = ClassicGroup::downgraded_from(id, editor.group, names, now) else {
            return false;
        };

        let members: Vec<MemberId> = editor.group.members.keys().cloned().collect();
        for member in members {
            self.cancel_consumer_timers(id, &member);
            editor.remove_member(&member);
        }
        for change in ConsumerGroup::TOMBSTONES {
            editor
                .records
                .push(ModernChange::from(change).into_record(id));
        }
        editor.records.push(classic.record(&classic.assignments()));

        self.resume(&mut classic);
        groups.insert(id.clone(), classic);
        true
    }

    pub(super) fn classic_join_consumer_group(
        &mut self,
        groups: &mut Groups,
        working: &mut WorkingGroup,
        token: ReplyToken,
        request: &JoinRequest,
        topics: &dyn Topics,
    ) -> JoinOutcome {
        let mut cache = TopicCache {
            topics_refreshed_at: &mut working.topics_refreshed_at,
            names: &mut working.names,
            matches: &mut working.matches,
            // A classic member would have to join again for a later assignment.
            batching: Batching {
                assigned_at: &mut working.assigned_at,
                interval_ms: 0,
            },
        };
        let Some(group) = working.group.as_consumer_mut() else {
            let error = ErrorCode::InconsistentGroupProtocol;
            self.reject_join(token, &MemberId::default(), error);
            return JoinOutcome::Handled;
        };
        let mut editor = GroupEditor {
            id: &request.group,
            group,
            records: Vec::new(),
        };

        let subscription = match self.check_join(editor.group, request, topics) {
            Ok(subscription) => subscription,
            Err((error, member)) => {
                self.reject_join(token, &member, error);
                return JoinOutcome::Handled;
            }
        };

        let existing = request.instance.as_ref();
        let existing = existing.and_then(|instance| editor.group.static_member(instance));
        let existing = existing.cloned();
        let has_member_id = !request.member.is_unknown();
        let id = if has_member_id {
            request.member.clone()
        } else {
            Uuid::from_random(request.entropy).to_string().into()
        };
        if let Some(old) = existing.filter(|old| *old != id) {
            let was_consumer = editor.group.members[&old].about.classic.is_none();
            let names = editor.group.topic_names(topics);
            if was_consumer && self.downgrade_on_static_replace(groups, &mut editor, &old, &names) {
                self.append(editor.records, FollowUp::None);
                return JoinOutcome::Downgraded;
            }
            self.cancel_consumer_timers(editor.id, &old);
            editor.replace_static_member(&old, &id);
        }

        let metadata = ConsumerMetadata::from_classic_join(request, &subscription);
        let owned = Some(&subscription.owned);
        let (current, _) =
            self.reconcile_consumer(&mut editor, &mut cache, &id, metadata, owned, topics);
        self.reset_consumer_timers(editor.id, &id, &editor.group.members[&id]);

        // The member must send SyncGroup within its rebalance timeout.
        let timeout_ms = u64::try_from(request.rebalance_timeout_ms).unwrap_or(0);
        let deadline = self.after(timeout_ms);
        let timer = Timer::Revocation(editor.id.clone(), id.clone());
        self.timers.set(timer, deadline);

        let reply = JoinReply {
            error: ErrorCode::None,
            generation: Generation(current.epoch),
            protocol_type: Some(CONSUMER.into()),
            protocol_name: request.protocols.first().map(|entry| entry.name.clone()),
            // There is no leader, because the coordinator assigns.
            leader: MemberId::default(),
            skip_assignment: false,
            member: id,
            members: Vec::new(),
        };

        let records = editor.records;
        let appended = (!records.is_empty()).then(|| self.append(records, FollowUp::None));
        let depends_on = appended.or_else(|| self.in_flight_dependency(&request.group));
        self.reply_after(depends_on, token, Reply::Join(reply));
        JoinOutcome::Handled
    }

    /// Validates a join in Kafka's order. Returns the subscription, or the error code and member id
    /// for the response.
    fn check_join(
        &self,
        group: &ConsumerGroup,
        request: &JoinRequest,
        topics: &dyn Topics,
    ) -> Result<Subscription, (ErrorCode, MemberId)> {
        let member = &request.member;
        let refused = |error| Err((error, member.clone()));
        let existing = request.instance.as_ref();
        let existing = existing.and_then(|instance| group.static_member(instance));
        if self.config.migration == MigrationPolicy::Disabled {
            return refused(ErrorCode::InconsistentGroupProtocol);
        }

        let is_known = existing.is_some() || group.members.contains_key(member);
        if !is_known && group.members.len() >= self.config.consumers_max {
            return refused(ErrorCode::GroupMaxSizeReached);
        }
        if !group.supports(&request.protocol_type, &request.protocols) {
            return refused(ErrorCode::InconsistentGroupProtocol);
        }

        let is_static = request.instance.is_some();
        if member.is_unknown() && !is_static && request.api_version >= MEMBER_ID_REQUIRED_VERSION {
            let id = Uuid::from_random(request.entropy).to_string().into();
            return Err((ErrorCode::MemberIdRequired, id));
        }
        if is_static && !member.is_unknown() {
            match existing {
                None => return refused(ErrorCode::UnknownMemberId),
                Some(existing) if existing != member => {
                    return refused(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }

        let requested = request.protocols.first();
        let requested =
            requested.and_then(|requested| Subscription::read(&requested.metadata, topics));
        requested.ok_or_else(|| (ErrorCode::InconsistentGroupProtocol, member.clone()))
    }

    /// Removes the last consumer protocol member when a classic client takes over its group
    /// instance id. Returns true if the group was downgraded.
    fn downgrade_on_static_replace(
        &mut self,
        groups: &mut Groups,
        editor: &mut GroupEditor<'_, ConsumerGroup>,
        old: &MemberId,
        names: &TopicNames,
    ) -> bool {
        let mut others = editor.group.members.iter().filter(|(id, _)| *id != old);
        let is_last = others.all(|(_, member)| member.about.classic.is_some());
        if !is_last || !self.config.migration.downgrades() {
            return false;
        }
        if editor.group.members.len() > self.config.members_max {
            return false;
        }
        self.cancel_consumer_timers(editor.id, old);
        editor.remove_member(old);
        if editor.group.members.is_empty() {
            let tombstones = ConsumerGroup::TOMBSTONES
                .map(|change| ModernChange::from(change).into_record(editor.id));
            editor.records.extend(tombstones);
            return true;
        }
        self.after_consumers_removed(groups, editor, names, true)
    }

    /// Returns a classic member's assignment.
    pub(super) fn classic_sync_consumer_group(
        &mut self,
        working: &WorkingGroup,
        request: &SyncRequest,
        topics: &dyn Topics,
    ) -> Result<SyncReply, ErrorCode> {
        let group = working.group.as_consumer();
        let group = group.ok_or(ErrorCode::UnknownMemberId)?;
        let (id, instance) = (&request.member, request.instance.as_ref());
        let member = group.classic_member(id, instance, request.generation)?;
        let classic = member.about.classic.as_ref();
        let classic = classic.ok_or(ErrorCode::UnknownMemberId)?;
        let protocol = classic.protocols.first().map(|entry| &entry.name);
        let differs = |requested: &Option<Arc<str>>, expected: &str| {
            requested
                .as_ref()
                .is_some_and(|requested| **requested != *expected)
        };
        if differs(&request.protocol_type, CONSUMER)
            || protocol.is_some_and(|protocol| differs(&request.protocol_name, protocol))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        // A member with a pending revocation must first receive its reduced assignment.
        if group.epoch > member.current.epoch && member.current.state != ConsumerState::Unrevoked {
            self.start_rejoin_timer(&request.group, id, member);
            return Err(ErrorCode::RebalanceInProgress);
        }

        let names = subscribed_topic_names([&member.about].into_iter(), topics);
        let assignment = classic.assignment(&member.current.assigned, &names);
        let assignment = assignment.map_err(|_too_long| ErrorCode::UnknownServerError)?;

        let rebalance_timer = Timer::Revocation(request.group.clone(), id.clone());
        self.timers.cancel(&rebalance_timer);
        self.reset_consumer_timers(&request.group, id, member);

        Ok(SyncReply {
            error: ErrorCode::None,
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
        })
    }

    pub(super) fn classic_heartbeat_consumer_group(
        &mut self,
        working: &mut WorkingGroup,
        request: &HeartbeatRequest,
        topics: &dyn Topics,
    ) -> Result<(), ErrorCode> {
        let group = working.group.as_consumer();
        let group = group.ok_or(ErrorCode::UnknownMemberId)?;
        if working.names.is_empty() {
            // The names are needed if the group is downgraded before the next topic refresh.
            working.names = group.topic_names(topics);
        }
        let (id, instance) = (&request.member, request.instance.as_ref());
        let member = group.classic_member(id, instance, request.generation)?;
        self.reset_consumer_timers(&request.group, id, member);
        if member.current.epoch < group.epoch
            || member.current.state == ConsumerState::Unrevoked
            || group.can_take_released_partitions(id, member)
        {
            self.start_rejoin_timer(&request.group, id, member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Starts the rebalance timer of a member that must rejoin, unless it is already running.
    fn start_rejoin_timer(&mut self, group: &GroupId, id: &MemberId, member: &Consumer) {
        let timer = Timer::Revocation(group.clone(), id.clone());
        if !self.timers.is_set(&timer) {
            let timeout_ms = u64::try_from(member.about.rebalance_timeout_ms).unwrap_or(0);
            let deadline = self.after(timeout_ms);
            self.timers.set(timer, deadline);
        }
    }

    /// Handles LeaveGroup from classic members, or from an administrator who removes members of
    /// either protocol. Returns true if the group was downgraded.
    pub(super) fn classic_leave_consumer_group(
        &mut self,
        groups: &mut Groups,
        working: &mut WorkingGroup,
        token: ReplyToken,
        request: &LeaveRequest,
        topics: &dyn Topics,
    ) -> bool {
        let mut members = Vec::with_capacity(request.members.len());
        let member_result = |entry: &LeavingMember, error| LeftMember {
            member: entry.member.clone(),
            instance: entry.instance.clone(),
            error,
        };

        let Some(group) = working.group.as_consumer_mut() else {
            let all = request.members.iter();
            members.extend(all.map(|entry| member_result(entry, ErrorCode::UnknownMemberId)));
            let error = ErrorCode::None;
            self.reply(token, Reply::Leave(LeaveReply { error, members }));
            return false;
        };

        let mut editor = GroupEditor {
            id: &request.group,
            group,
            records: Vec::new(),
        };
        let names = editor.group.topic_names(topics);
        let mut was_consumer = false;
        for leaving in &request.members {
            let instance = leaving.instance.as_ref();
            let named = instance.filter(|_| leaving.member.is_unknown());
            let named = named.and_then(|instance| editor.group.static_member(instance));
            let id = named.unwrap_or(&leaving.member).clone();
            let error = match editor.group.member(&id, instance) {
                Ok(member) => {
                    was_consumer |= member.about.classic.is_none();
                    self.cancel_consumer_timers(editor.id, &id);
                    editor.remove_member(&id);
                    ErrorCode::None
                }
                Err(error) => error,
            };
            members.push(member_result(leaving, error));
        }

        let is_downgraded = !editor.records.is_empty()
            && self.after_consumers_removed(groups, &mut editor, &names, was_consumer);
        let records = editor.records;

        let appended = (!records.is_empty()).then(|| self.append(records, FollowUp::None));
        let error = ErrorCode::None;
        let reply = Reply::Leave(LeaveReply { error, members });
        self.reply_after(appended, token, reply);
        is_downgraded
    }
}

fn cannot_upgrade<T>(group: &GroupId, reason: impl std::fmt::Display) -> Result<T, Rejection> {
    let reason = format!("Cannot upgrade classic group {group} to consumer group {reason}.");
    reject(ErrorCode::GroupIdNotFound, reason)
}
