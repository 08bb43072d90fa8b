//! Members of the classic protocol in a group of the consumer protocol, and the change of a whole group from one to the other.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Uuid};

use super::Groups;
use super::consumer::Seen;
use super::modern::{Changing, Refusal, Working, refused};
use super::pending::FollowUp;
use super::timers::Timer;
use super::turn::Turn;
use crate::classic::{ClassicGroup, Phase};
use crate::consumer::{
    CONSUMER, Consumer, ConsumerAbout, ConsumerChange, ConsumerGroup, ConsumerState, Names,
    Subscription, names_of,
};
use crate::effects::ReplyToken;
use crate::messages::{
    HeartbeatRequest, JoinReply, JoinRequest, LeaveReply, LeaveRequest, LeavingMember, LeftMember,
    Reply, SyncReply, SyncRequest, Topics,
};
use crate::modern::ModernChange;
use crate::{Generation, GroupId, InstanceId, MemberId, MigrationPolicy};

/// First version whose new members learn their id before they join.
const KNOWN_MEMBER_ID_FROM: i16 = 4;

/// What became of a join to a group of the consumer protocol.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Joined {
    /// The client has its answer, or will.
    Answered,
    /// Who joins takes the place of the last member of the consumer protocol: it joins a classic group.
    Classic,
}

impl ConsumerGroup {
    /// The member of an id, and of a static name if one is given.
    fn member(
        &self,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&Consumer, ErrorCode> {
        if let Some(instance) = instance {
            let owner = self.of_instance(instance);
            if owner.ok_or(ErrorCode::UnknownMemberId)? != member {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        self.members.get(member).ok_or(ErrorCode::UnknownMemberId)
    }

    /// A member that speaks the classic protocol, if it is where it takes itself to be.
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

    /// Whether something that a member waits for is free.
    fn has_news_for(&self, id: &MemberId, member: &Consumer) -> bool {
        let all = member.target.iter();
        let mut all = all.flat_map(|(topic, of)| of.iter().map(|partition| (*topic, *partition)));
        member.current.state == ConsumerState::Unreleased
            && !all.any(|(topic, partition)| self.is_held_by_others(id, topic, partition))
    }
}

impl Turn<'_> {
    /// What makes a group of the consumer protocol of a classic one, if it can be.
    pub(super) fn changes_from_classic(
        &self,
        classic: &ClassicGroup,
        topics: &dyn Topics,
    ) -> Result<Vec<ConsumerChange>, Refusal> {
        if *classic.phase() == Phase::Empty {
            return Ok(Vec::new());
        }
        let why = if !self.config.migration.upgrades() {
            "because online upgrade is disabled"
        } else if !classic.is_consumer_group() {
            "because the group does not use the consumer embedded protocol"
        } else if classic.members().len() > self.config.consumers_max {
            "because the group size exceeds the consumer group maximum size"
        } else {
            match ConsumerGroup::changes_from(classic, topics) {
                Ok(changes) => return Ok(changes),
                Err(unfit) => return cannot_upgrade(&classic.id, unfit),
            }
        };
        cannot_upgrade(&classic.id, why)
    }

    /// Ends a classic group that is one of another kind from here on, and refuses what its members wait for.
    pub(super) fn end_classic(&mut self, groups: &mut Groups, id: &GroupId, error: ErrorCode) {
        let Some(mut classic) = groups.remove(id) else {
            return;
        };
        for member in classic.member_ids() {
            classic.refuse_waiting(&member, error, &mut self.effects);
        }
        self.end_timers(&classic);
    }

    /// What becomes of a group whose members, or some of them, are gone. True if it is one of the classic protocol from here on,
    /// because only classic members are left. An empty group keeps its type.
    pub(super) fn go_on_without_consumers(
        &mut self,
        groups: &mut Groups,
        changing: &mut Changing<'_, ConsumerGroup>,
        (names, was_consumer): (&Names, bool),
    ) -> bool {
        if changing.group.members.is_empty() {
            changing.next_epoch();
            changing.apply(ConsumerChange::Emptied(changing.group.epoch, self.now.wall));
            return false;
        }
        if was_consumer && self.hand_back(groups, changing, names) {
            return true;
        }
        changing.next_epoch();
        false
    }

    /// Makes a group a classic one again if it can be, and calls its members to join.
    fn hand_back(
        &mut self,
        groups: &mut Groups,
        changing: &mut Changing<'_, ConsumerGroup>,
        names: &Names,
    ) -> bool {
        let is_wanted = self.config.migration.downgrades()
            && changing.group.is_all_classic()
            && changing.group.members.len() <= self.config.members_max;
        if !is_wanted {
            return false;
        }
        let (id, now) = (changing.id, self.now.wall);
        let Some(mut classic) = ClassicGroup::succeeding(id, changing.group, names, now) else {
            return false;
        };
        let members: Vec<MemberId> = changing.group.members.keys().cloned().collect();
        for member in members {
            self.end_consumer_timers(id, &member);
            changing.take(&member);
        }
        for change in ConsumerGroup::END {
            changing.records.push(ModernChange::from(change).of(id));
        }
        changing
            .records
            .push(classic.record(&classic.assignments()));
        self.resume(&mut classic);
        groups.insert(id.clone(), classic);
        true
    }

    /// A client joins with the classic protocol.
    pub(super) fn join_consumers(
        &mut self,
        groups: &mut Groups,
        working: &mut Working,
        (token, request): (ReplyToken, &JoinRequest),
        topics: &dyn Topics,
    ) -> Joined {
        let mut seen = Seen {
            looked_at: &mut working.looked_at,
            names: &mut working.names,
            matches: &mut working.matches,
        };
        let Some(group) = working.group.consumers_mut() else {
            let error = ErrorCode::InconsistentGroupProtocol;
            self.refuse_join(token, &MemberId::default(), error);
            return Joined::Answered;
        };
        let mut changing = Changing {
            id: &request.group,
            group,
            records: Vec::new(),
        };
        let subscription = match self.check_join(changing.group, request, topics) {
            Ok(subscription) => subscription,
            Err((error, member)) => {
                self.refuse_join(token, &member, error);
                return Joined::Answered;
            }
        };
        let present = request.instance.as_ref();
        let present = present.and_then(|instance| changing.group.of_instance(instance));
        let present = present.cloned();
        let is_named = !request.member.is_unknown();
        let id = if is_named {
            request.member.clone()
        } else {
            Uuid::from_random(request.entropy).to_string().into()
        };
        if let Some(old) = present.filter(|old| *old != id) {
            let was_consumer = changing.group.members[&old].about.classic.is_none();
            let names = changing.group.topic_names(topics);
            if was_consumer && self.yields_to_classic(groups, &mut changing, &old, &names) {
                self.append(changing.records, FollowUp::None);
                return Joined::Classic;
            }
            self.end_consumer_timers(changing.id, &old);
            changing.rename(&old, &id);
        }
        let about = ConsumerAbout::of_classic(request, &subscription);
        let owned = Some(&subscription.owned);
        let (current, _) = self.advance(&mut changing, &mut seen, (&id, about), owned, topics);
        self.await_consumer(changing.id, &id, &changing.group.members[&id]);
        // It is to fetch what it has got.
        let patience = u64::try_from(request.rebalance_timeout_ms).unwrap_or(0);
        let deadline = self.after(patience);
        let timer = Timer::Revocation(changing.id.clone(), id.clone());
        self.timers.set(timer, deadline);
        let reply = JoinReply {
            error: ErrorCode::None,
            generation: Generation(current.epoch),
            protocol_type: Some(CONSUMER.into()),
            protocol_name: request.protocols.first().map(|of| of.name.clone()),
            // The coordinator assigns.
            leader: MemberId::default(),
            skip_assignment: false,
            member: id,
            members: Vec::new(),
        };
        let records = changing.records;
        let appended = (!records.is_empty()).then(|| self.append(records, FollowUp::None));
        let rests_on = appended.or_else(|| self.under_way(&request.group));
        self.reply_after(rests_on, token, Reply::Join(reply));
        Joined::Answered
    }

    /// Kafka's checks of a join, in its order: what the client reads, or the refusal with the id that it is told.
    fn check_join(
        &self,
        group: &ConsumerGroup,
        request: &JoinRequest,
        topics: &dyn Topics,
    ) -> Result<Subscription, (ErrorCode, MemberId)> {
        let member = &request.member;
        let refused = |error| Err((error, member.clone()));
        let present = request.instance.as_ref();
        let present = present.and_then(|instance| group.of_instance(instance));
        if self.config.migration == MigrationPolicy::Disabled {
            return refused(ErrorCode::InconsistentGroupProtocol);
        }
        let is_known = present.is_some() || group.members.contains_key(member);
        if !is_known && group.members.len() >= self.config.consumers_max {
            return refused(ErrorCode::GroupMaxSizeReached);
        }
        if !group.supports(&request.protocol_type, &request.protocols) {
            return refused(ErrorCode::InconsistentGroupProtocol);
        }
        let is_static = request.instance.is_some();
        if member.is_unknown() && !is_static && request.api_version >= KNOWN_MEMBER_ID_FROM {
            let id = Uuid::from_random(request.entropy).to_string().into();
            return Err((ErrorCode::MemberIdRequired, id));
        }
        if is_static && !member.is_unknown() {
            match present {
                None => return refused(ErrorCode::UnknownMemberId),
                Some(present) if present != member => {
                    return refused(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        let said = request.protocols.first();
        let said = said.and_then(|said| Subscription::read(&said.metadata, topics));
        said.ok_or_else(|| (ErrorCode::InconsistentGroupProtocol, member.clone()))
    }

    /// Lets a static member of the consumer protocol go whose next incarnation speaks the classic one. True if with that the
    /// group is a classic one.
    fn yields_to_classic(
        &mut self,
        groups: &mut Groups,
        changing: &mut Changing<'_, ConsumerGroup>,
        old: &MemberId,
        names: &Names,
    ) -> bool {
        let mut others = changing.group.members.iter().filter(|(id, _)| *id != old);
        let is_last = others.all(|(_, member)| member.about.classic.is_some());
        if !is_last || !self.config.migration.downgrades() {
            return false;
        }
        if changing.group.members.len() > self.config.members_max {
            return false;
        }
        self.end_consumer_timers(changing.id, old);
        changing.take(old);
        if changing.group.members.is_empty() {
            let end = ConsumerGroup::END.map(|change| ModernChange::from(change).of(changing.id));
            changing.records.extend(end);
            return true;
        }
        self.go_on_without_consumers(groups, changing, (names, true))
    }

    /// A member of the classic protocol fetches what it has.
    pub(super) fn sync_consumers(
        &mut self,
        working: &Working,
        request: &SyncRequest,
        topics: &dyn Topics,
    ) -> Result<SyncReply, ErrorCode> {
        let group = working.group.consumers();
        let group = group.ok_or(ErrorCode::UnknownMemberId)?;
        let (id, instance) = (&request.member, request.instance.as_ref());
        let member = group.classic_member(id, instance, request.generation)?;
        let classic = member.about.classic.as_ref();
        let classic = classic.ok_or(ErrorCode::UnknownMemberId)?;
        let protocol = classic.protocols.first().map(|of| &of.name);
        let differs = |said: &Option<Arc<str>>, known: &str| {
            said.as_ref().is_some_and(|said| **said != *known)
        };
        if differs(&request.protocol_type, CONSUMER)
            || protocol.is_some_and(|protocol| differs(&request.protocol_name, protocol))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // Who is to give something up first learns here what that leaves.
        if group.epoch > member.current.epoch && member.current.state != ConsumerState::Unrevoked {
            self.call_to_join(&request.group, id, member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let names = names_of([&member.about].into_iter(), topics);
        let assignment = classic.assignment(&member.current.assigned, &names);
        let assignment = assignment.map_err(|_too_long| ErrorCode::UnknownServerError)?;
        let lagging = Timer::Revocation(request.group.clone(), id.clone());
        self.timers.cancel(&lagging);
        self.await_consumer(&request.group, id, member);
        Ok(SyncReply {
            error: ErrorCode::None,
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
        })
    }

    /// A member of the classic protocol lives.
    pub(super) fn beat_consumers(
        &mut self,
        working: &mut Working,
        request: &HeartbeatRequest,
        topics: &dyn Topics,
    ) -> Result<(), ErrorCode> {
        let group = working.group.consumers();
        let group = group.ok_or(ErrorCode::UnknownMemberId)?;
        if working.names.is_empty() {
            // Needed when the group is to be a classic one before somebody says what it reads.
            working.names = group.topic_names(topics);
        }
        let (id, instance) = (&request.member, request.instance.as_ref());
        let member = group.classic_member(id, instance, request.generation)?;
        self.await_consumer(&request.group, id, member);
        if member.current.epoch < group.epoch
            || member.current.state == ConsumerState::Unrevoked
            || group.has_news_for(id, member)
        {
            self.call_to_join(&request.group, id, member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Gives a member that is told to join its time for that, once.
    fn call_to_join(&mut self, group: &GroupId, id: &MemberId, member: &Consumer) {
        let timer = Timer::Revocation(group.clone(), id.clone());
        if !self.timers.is_set(&timer) {
            let patience = u64::try_from(member.about.rebalance_timeout_ms).unwrap_or(0);
            let deadline = self.after(patience);
            self.timers.set(timer, deadline);
        }
    }

    /// Members of the classic protocol leave, or members of either are removed by somebody who administers the group. True if with
    /// that the group is one of the classic protocol.
    pub(super) fn leave_consumers_as_classic(
        &mut self,
        groups: &mut Groups,
        working: &mut Working,
        (token, request): (ReplyToken, &LeaveRequest),
        topics: &dyn Topics,
    ) -> bool {
        let mut members = Vec::with_capacity(request.members.len());
        let left = |of: &LeavingMember, error| LeftMember {
            member: of.member.clone(),
            instance: of.instance.clone(),
            error,
        };
        let Some(group) = working.group.consumers_mut() else {
            let all = request.members.iter();
            members.extend(all.map(|of| left(of, ErrorCode::UnknownMemberId)));
            let error = ErrorCode::None;
            self.reply(token, Reply::Leave(LeaveReply { error, members }));
            return false;
        };
        let mut changing = Changing {
            id: &request.group,
            group,
            records: Vec::new(),
        };
        let names = changing.group.topic_names(topics);
        let mut was_consumer = false;
        for leaving in &request.members {
            let instance = leaving.instance.as_ref();
            let named = instance.filter(|_| leaving.member.is_unknown());
            let named = named.and_then(|instance| changing.group.of_instance(instance));
            let id = named.unwrap_or(&leaving.member).clone();
            let error = match changing.group.member(&id, instance) {
                Ok(member) => {
                    was_consumer |= member.about.classic.is_none();
                    self.end_consumer_timers(changing.id, &id);
                    changing.take(&id);
                    ErrorCode::None
                }
                Err(error) => error,
            };
            members.push(left(leaving, error));
        }
        let is_over = !changing.records.is_empty()
            && self.go_on_without_consumers(groups, &mut changing, (&names, was_consumer));
        let records = changing.records;
        let appended = (!records.is_empty()).then(|| self.append(records, FollowUp::None));
        let error = ErrorCode::None;
        let reply = Reply::Leave(LeaveReply { error, members });
        self.reply_after(appended, token, reply);
        is_over
    }
}

fn cannot_upgrade<T>(group: &GroupId, why: impl std::fmt::Display) -> Result<T, Refusal> {
    let why = format!("Cannot upgrade classic group {group} to consumer group {why}.");
    refused(ErrorCode::GroupIdNotFound, why)
}
