//! Members of the consumer protocol: their heartbeats, and what happens when those fail to come.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, Tick, Uuid};

use super::modern::{Changing, Moderns, Refusal, Working, refused, topics_hash};
use super::pending::FollowUp;
use super::timers::Timer;
use super::turn::Turn;
use super::{GroupShard, Groups};
use crate::classic::{ClassicGroup, Phase};
use crate::consumer::{
    ASSIGNORS, AWAY, Consumer, ConsumerAbout, ConsumerChange, ConsumerCurrent, ConsumerGroup,
    ConsumerState, Names, Partitions, Subscriber, assign, is_within, reconcile,
};
use crate::effects::{Effects, ReplyToken};
use crate::messages::{ConsumerHeartbeat, ConsumerReply, Reply, Topics};
use crate::modern::{FIRST_EPOCH, ModernGroup};
use crate::stored::{DurableState, Record};
use crate::{GroupId, MemberId, TopicName};

/// Leaves for good.
const LEAVES: i32 = -1;

/// What was seen of a group's topics.
pub(super) struct Seen<'a> {
    pub(super) looked_at: &'a mut Option<Tick>,
    pub(super) names: &'a mut Names,
    pub(super) matches: &'a mut Matches,
}

/// For each member with a pattern: the topics that match, and whether the member may describe them.
pub(super) type Matches = BTreeMap<MemberId, BTreeMap<TopicName, bool>>;

impl Changing<'_, ConsumerGroup> {
    pub(super) fn next_epoch(&mut self) {
        let epoch = self.group.epoch + 1;
        self.apply(ConsumerChange::Epoch(Some((epoch, self.group.topics_hash))));
    }

    /// Lets a member go; what it had is free.
    pub(super) fn take(&mut self, member: &MemberId) {
        self.apply(ConsumerChange::Current(member.clone(), None));
        self.apply(ConsumerChange::Target(member.clone(), None));
        self.apply(ConsumerChange::About(member.clone(), None));
    }

    /// Puts the new incarnation of a static member in the old one's place.
    pub(super) fn rename(&mut self, old: &MemberId, new: &MemberId) {
        let Some(member) = self.group.members.get(old).cloned() else {
            return;
        };
        self.take(old);
        let epoch = match member.current.epoch {
            AWAY => member.current.previous_epoch,
            epoch => epoch,
        };
        let current = ConsumerCurrent {
            epoch,
            ..member.current
        };
        self.apply(ConsumerChange::About(new.clone(), Some(member.about)));
        self.apply(ConsumerChange::Target(new.clone(), Some(member.target)));
        self.apply(ConsumerChange::Current(new.clone(), Some(current)));
    }
}

impl GroupShard {
    /// A member joins, lives or leaves.
    pub fn consumer_heartbeat(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Effects {
        let (moderns, groups, durable, mut turn) = self.modern_turn(now);
        let outcome = turn.heartbeat(moderns, (groups, durable), request, topics);
        let (records, reply) = outcome.unwrap_or_else(|(error, why)| {
            let reply = ConsumerReply {
                member: request.member.clone(),
                ..ConsumerReply::refused(error, why)
            };
            (Vec::new(), reply)
        });
        let appended = (!records.is_empty()).then(|| turn.append(records, FollowUp::None));
        // What a member hears rests on all that was decided before.
        let rests_on = appended.or_else(|| turn.under_way(&request.group));
        turn.reply_after(rests_on, token, Reply::Consumer(reply));
        turn.effects
    }
}

impl Turn<'_> {
    fn heartbeat(
        &mut self,
        moderns: &mut Moderns,
        (groups, durable): (&mut Groups, &DurableState),
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(Vec<Record>, ConsumerReply), Refusal> {
        check(request)?;
        self.find_again(moderns, (&mut *groups, durable), &request.group)?;
        let Some(working) = moderns.get_mut(&request.group) else {
            return self.begin_consumers(moderns, groups, request, topics);
        };
        let mut seen = Seen {
            looked_at: &mut working.looked_at,
            names: &mut working.names,
            matches: &mut working.matches,
        };
        let Some(group) = working.group.consumers_mut() else {
            let why = format!("Group {} is not a consumer group.", request.group);
            return refused(ErrorCode::GroupIdNotFound, why);
        };
        let mut changing = Changing {
            id: &request.group,
            group,
            records: Vec::new(),
        };
        if !matches!(request.epoch, LEAVES | AWAY) {
            let reply = self.live(&mut changing, &mut seen, request, topics)?;
            return Ok((changing.records, reply));
        }
        *seen.names = changing.group.topic_names(topics);
        let reply = self.leave_consumers(&mut changing, request)?;
        let is_over = request.epoch == LEAVES
            && self.go_on_without_consumers(groups, &mut changing, (seen.names, true));
        let records = changing.records;
        if is_over {
            moderns.remove(&request.group);
        }
        Ok((records, reply))
    }

    /// The first member of this protocol comes: to a new group, or to one of the classic protocol, whose members go on in it.
    fn begin_consumers(
        &mut self,
        moderns: &mut Moderns,
        groups: &mut Groups,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(Vec<Record>, ConsumerReply), Refusal> {
        let id = &request.group;
        if request.epoch != 0 {
            return Err(no_consumer_group(id, groups.get(id)));
        }
        let mut group = ConsumerGroup {
            epoch: FIRST_EPOCH,
            ..ConsumerGroup::default()
        };
        let mut changing = Changing {
            id,
            group: &mut group,
            records: Vec::new(),
        };
        if let Some(classic) = groups.get(id) {
            let gone = Record::Group {
                group: id.clone(),
                value: None,
            };
            changing.records.push(gone);
            for change in self.changes_from_classic(classic, topics)? {
                changing.apply(change);
            }
        }
        let (mut looked_at, mut names, mut matches) = (None, Names::new(), Matches::new());
        let mut seen = Seen {
            looked_at: &mut looked_at,
            names: &mut names,
            matches: &mut matches,
        };
        let reply = self.live(&mut changing, &mut seen, request, topics)?;
        let records = changing.records;
        self.end_classic(groups, id, ErrorCode::RebalanceInProgress);
        let others = group.members.iter().filter(|(id, _)| **id != reply.member);
        for (member, of) in others {
            self.await_consumer(id, member, of);
        }
        self.await_joined(request, &reply.member, &group.members[&reply.member]);
        let mut working = Working::new(ModernGroup::Consumer(group));
        (working.looked_at, working.names, working.matches) = (looked_at, names, matches);
        moderns.insert(id.clone(), working);
        Ok((records, reply))
    }

    fn live(
        &mut self,
        changing: &mut Changing<'_, ConsumerGroup>,
        seen: &mut Seen<'_>,
        request: &ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Result<ConsumerReply, Refusal> {
        let id = self.joined(changing, request)?;
        let about = about(&changing.group.members[&id].about, request);
        let owned = request.owned.as_ref();
        let (current, is_moved) = self.advance(changing, seen, (&id, about), owned, topics);
        self.await_joined(request, &id, &changing.group.members[&id]);
        let says_all = request.rebalance_timeout_ms.is_some()
            && (request.topics.is_some() || request.pattern.is_some())
            && request.owned.is_some();
        let is_told = request.epoch == 0 || says_all || is_moved;
        Ok(ConsumerReply {
            member: id,
            epoch: current.epoch,
            heartbeat_interval_ms: request
                .heartbeat_interval_ms
                .unwrap_or(self.config.consumer_heartbeat_interval_ms),
            assignment: is_told.then_some(current.assigned),
            ..ConsumerReply::default()
        })
    }

    /// Starts the time of a member that was heard; the group may have a time of its own.
    fn await_joined(&mut self, request: &ConsumerHeartbeat, id: &MemberId, member: &Consumer) {
        self.await_consumer(&request.group, id, member);
        if let Some(millis) = request.session_timeout_ms {
            let session = Timer::Session(request.group.clone(), id.clone());
            let deadline = self.after(millis);
            self.timers.set(session, deadline);
        }
    }

    /// Takes up what a member says, has a new target made if that is called for, and leads the member one step towards its own.
    /// What it has then, and whether that is something else than before.
    pub(super) fn advance(
        &mut self,
        changing: &mut Changing<'_, ConsumerGroup>,
        seen: &mut Seen<'_>,
        (id, about): (&MemberId, ConsumerAbout),
        owned: Option<&Partitions>,
        topics: &dyn Topics,
    ) -> (ConsumerCurrent, bool) {
        let member = changing.group.members.get(id);
        let member = member.cloned().unwrap_or_default();
        let reads_other = about.topics != member.about.topics
            || about.pattern != member.about.pattern
            || about.assignor != member.about.assignor
            || member.current.epoch == 0 && member.target.is_empty();
        let lacks_target = changing.group.epoch > changing.group.target_epoch;
        if about != member.about {
            changing.apply(ConsumerChange::About(id.clone(), Some(about)));
        }
        if reads_other {
            changing.next_epoch();
        }
        let every = TOPICS_EVERY_MS;
        let is_due = seen
            .looked_at
            .is_none_or(|at| self.now.tick >= at.after_ms(every));
        let mut matches = seen.matches.get(id).into_iter().flatten();
        let has_other_rights = matches.any(|(name, &was)| topics.is_visible(name) != was);
        if reads_other || is_due || lacks_target || has_other_rights {
            *seen.looked_at = Some(self.now.tick);
            let known = Known::of(changing.group, topics, id, seen.matches);
            *seen.names = known.names();
            if known.hash != changing.group.topics_hash {
                let epoch = changing.group.epoch + i32::from(!reads_other);
                changing.apply(ConsumerChange::Epoch(Some((epoch, known.hash))));
            }
            if changing.group.epoch > changing.group.target_epoch {
                retarget(changing, &known);
            }
            *seen.matches = known.matches;
        }
        let member = &changing.group.members[id];
        let current = reconcile(changing.group, id, member, owned);
        let is_moved = current.assigned != member.current.assigned;
        if current != member.current {
            changing.apply(ConsumerChange::Current(id.clone(), Some(current.clone())));
        }
        (current, is_moved)
    }

    /// The member that a heartbeat is from, which it may make.
    fn joined(
        &mut self,
        changing: &mut Changing<'_, ConsumerGroup>,
        request: &ConsumerHeartbeat,
    ) -> Result<MemberId, Refusal> {
        let id = if request.member.is_unknown() {
            Uuid::from_random(request.entropy).to_string().into()
        } else {
            request.member.clone()
        };
        let present = request.instance.as_ref();
        let present = present.and_then(|instance| changing.group.of_instance(instance));
        if request.epoch != 0 && request.instance.is_some() && present.is_none() {
            let why = "the group has no member with this group.instance.id";
            return refused(ErrorCode::UnknownMemberId, why);
        }
        if let Some(old) = present.filter(|old| **old != id).cloned() {
            if request.epoch != 0 {
                let why = "the member was fenced by another one with the same group.instance.id";
                return refused(ErrorCode::FencedInstanceId, why);
            }
            let member = &changing.group.members[&old];
            if member.current.epoch != AWAY && member.about.classic.is_none() {
                let why = "another member has this group.instance.id, and has not left";
                return refused(ErrorCode::UnreleasedInstanceId, why);
            }
            self.end_consumer_timers(changing.id, &old);
            changing.rename(&old, &id);
            return Ok(id);
        }
        match changing.group.members.get(&id) {
            Some(member) => check_epoch(member, request)?,
            None if request.epoch != 0 => {
                return refused(ErrorCode::UnknownMemberId, "the group has no such member");
            }
            None if changing.group.members.len() >= self.config.consumers_max => {
                let why = "the group has reached group.consumer.max.size";
                return refused(ErrorCode::GroupMaxSizeReached, why);
            }
            None => {
                let about = ConsumerAbout::default();
                changing.apply(ConsumerChange::About(id.clone(), Some(about)));
            }
        }
        Ok(id)
    }

    fn leave_consumers(
        &mut self,
        changing: &mut Changing<'_, ConsumerGroup>,
        request: &ConsumerHeartbeat,
    ) -> Result<ConsumerReply, Refusal> {
        let id = &request.member;
        let Some(member) = changing.group.members.get(id) else {
            return refused(ErrorCode::UnknownMemberId, "the group has no such member");
        };
        if request.epoch == AWAY {
            if member.about.instance != request.instance {
                let why = "the member has another group.instance.id";
                return refused(ErrorCode::UnknownMemberId, why);
            }
            // It keeps what it has, until its session ends.
            let mut current = ConsumerCurrent {
                epoch: AWAY,
                previous_epoch: member.current.epoch,
                state: ConsumerState::Stable,
                revoking: Partitions::new(),
                ..member.current.clone()
            };
            current.assigned_at.retain(|(topic, partition), _| {
                let assigned = current.assigned.get(topic);
                assigned.is_some_and(|assigned| assigned.contains(partition))
            });
            changing.apply(ConsumerChange::Current(id.clone(), Some(current)));
        } else {
            self.end_consumer_timers(changing.id, id);
            changing.take(id);
        }
        Ok(ConsumerReply {
            member: id.clone(),
            epoch: request.epoch,
            ..ConsumerReply::default()
        })
    }

    /// Starts a member's time anew; one that is to give something up has its own time for that.
    pub(super) fn await_consumer(&mut self, group: &GroupId, id: &MemberId, member: &Consumer) {
        let session = Timer::Session(group.clone(), id.clone());
        if let Some(classic) = &member.about.classic {
            // Whether it lags behind is seen when it is heard.
            let silence = u64::try_from(classic.session_timeout_ms).unwrap_or(0);
            return self.timers.set(session, self.after(silence));
        }
        let deadline = self.after(self.config.consumer_session_timeout_ms);
        self.timers.set(session, deadline);
        let revocation = Timer::Revocation(group.clone(), id.clone());
        if member.current.state != ConsumerState::Unrevoked {
            self.timers.cancel(&revocation);
        } else if !self.timers.is_set(&revocation) {
            let patience = u64::try_from(member.about.rebalance_timeout_ms).unwrap_or(0);
            let deadline = self.after(patience);
            self.timers.set(revocation, deadline);
        }
    }

    pub(super) fn end_consumer_timers(&mut self, group: &GroupId, id: &MemberId) {
        let timers = [Timer::Session, Timer::Revocation];
        for timer in timers {
            self.timers.cancel(&timer(group.clone(), id.clone()));
        }
    }

    /// Lets a member go that was not heard of in time, and says whether with that the group is one of the classic protocol.
    pub(super) fn lose_consumer(
        &mut self,
        groups: &mut Groups,
        (group, names): (&mut ConsumerGroup, &Names),
        (id, member): (&GroupId, &MemberId),
    ) -> bool {
        let Some(lost) = group.members.get(member) else {
            return false;
        };
        let was_consumer = lost.about.classic.is_none();
        let mut changing = Changing {
            id,
            group,
            records: Vec::new(),
        };
        self.end_consumer_timers(id, member);
        changing.take(member);
        let is_over = self.go_on_without_consumers(groups, &mut changing, (names, was_consumer));
        self.append(changing.records, FollowUp::None);
        is_over
    }
}

/// How often a group's topics are looked at for new partitions, if nothing else changes.
const TOPICS_EVERY_MS: u64 = 1_000;

/// The error for a member of a consumer group that does not exist.
fn no_consumer_group(id: &GroupId, classic: Option<&ClassicGroup>) -> Refusal {
    let why = match classic {
        // Earlier releases made an empty consumer group a classic one. An expired member must be able to rejoin it.
        Some(group) if *group.phase() == Phase::Empty && group.is_consumer_group() => {
            let why = "the group has no such member";
            return (ErrorCode::UnknownMemberId, why.to_owned());
        }
        Some(_) => format!("Group {id} is not a consumer group."),
        None => format!("Consumer group {id} not found."),
    };
    (ErrorCode::GroupIdNotFound, why)
}

/// Kafka's checks of what is said, with its words.
fn check(request: &ConsumerHeartbeat) -> Result<(), Refusal> {
    let invalid = |why: &str| refused(ErrorCode::InvalidRequest, why);
    if request.group.as_str().is_empty() || request.group.is_too_long() {
        return invalid("GroupId can't be empty.");
    }
    if (request.instance.as_ref()).is_some_and(|instance| instance.as_str().trim().is_empty()) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack.as_ref().is_some_and(|of| of.trim().is_empty()) {
        return invalid("RackId can't be empty.");
    }
    if request.epoch < AWAY {
        return invalid("MemberEpoch is invalid.");
    }
    if request.epoch != 0 && request.member.is_unknown() {
        return invalid("MemberId can't be empty.");
    }
    if request.epoch == AWAY && request.instance.is_none() {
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
        let known = ASSIGNORS.join(", ");
        let why =
            format!("ServerAssignor {assignor} is not supported. Supported assignors: {known}.");
        return refused(ErrorCode::UnsupportedAssignor, why);
    }
    Ok(())
}

/// Whether a member is where the group takes it to be. Who did not hear the last answer may say so, if it has nothing that is not its own.
fn check_epoch(member: &Consumer, request: &ConsumerHeartbeat) -> Result<(), Refusal> {
    let current = &member.current;
    if request.epoch == 0 || request.epoch == current.epoch {
        return Ok(());
    }
    let owned = request.owned.as_ref();
    let is_behind = request.epoch == current.previous_epoch
        && owned.is_some_and(|owned| is_within(owned, &current.assigned));
    if is_behind {
        return Ok(());
    }
    let why = format!(
        "The consumer group member has the epoch {}, the group coordinator knows it with {}. The member must abandon all its partitions and rejoin.",
        request.epoch, current.epoch
    );
    refused(ErrorCode::FencedMemberEpoch, why)
}

/// What a member says of itself, with what it said before.
fn about(before: &ConsumerAbout, request: &ConsumerHeartbeat) -> ConsumerAbout {
    let pattern = match &request.pattern {
        Some(pattern) if pattern.is_empty() => None,
        Some(pattern) => Some(Arc::clone(pattern)),
        None => before.pattern.clone(),
    };
    ConsumerAbout {
        instance: request.instance.clone().or_else(|| before.instance.clone()),
        rack: request.rack.clone().or_else(|| before.rack.clone()),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        topics: request
            .topics
            .clone()
            .unwrap_or_else(|| before.topics.clone()),
        pattern,
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(before.rebalance_timeout_ms),
        assignor: request.assignor.clone().or_else(|| before.assignor.clone()),
        classic: None,
    }
}

/// The topics of a group that there are.
struct Known {
    topics: BTreeMap<TopicName, (Uuid, i32)>,
    matches: Matches,
    hash: i64,
}

impl Known {
    /// Only the rights of the `sender` of the request are known. Other members keep theirs from `before`, and are assumed
    /// to have the sender's on new topics. Their own heartbeat corrects that before it gives them an assignment.
    fn of(group: &ConsumerGroup, topics: &dyn Topics, sender: &MemberId, before: &Matches) -> Self {
        let mut matching: BTreeMap<&str, Vec<TopicName>> = BTreeMap::new();
        let mut matches = Matches::new();
        for (id, member) in &group.members {
            let Some(pattern) = &member.about.pattern else {
                continue;
            };
            let is_visible = |name: &TopicName| {
                if id == sender {
                    return topics.is_visible(name);
                }
                let known = before.get(id).and_then(|names| names.get(name).copied());
                let is_target = |(topic, _)| member.target.contains_key(&topic);
                known.unwrap_or_else(|| {
                    topics.is_visible(name) || topics.find(name).is_some_and(is_target)
                })
            };
            let names = matching
                .entry(pattern)
                .or_insert_with(|| topics.matching(pattern));
            let names = names.iter().map(|name| (name.clone(), is_visible(name)));
            matches.insert(id.clone(), names.collect());
        }
        let members = group.members.values();
        let named = members.flat_map(|member| &member.about.topics);
        let names: BTreeSet<&TopicName> = named.chain(matching.values().flatten()).collect();
        let found = names
            .into_iter()
            .filter_map(|name| Some((name.clone(), topics.find(name)?)));
        let topics: BTreeMap<TopicName, (Uuid, i32)> = found.collect();
        // A change of a member's rights changes the hash, and so starts a new epoch.
        let hidden = matches.values().zip(0..).flat_map(|(names, member)| {
            let hidden = names.iter().filter(|(_, is_visible)| !**is_visible);
            hidden
                .filter_map(|(name, _)| topics.get(name))
                .map(move |(id, _)| (*id, member))
        });
        let hash = topics_hash(topics.values().copied().chain(hidden));
        Self {
            topics,
            matches,
            hash,
        }
    }

    fn names(&self) -> Names {
        let topics = self.topics.iter();
        topics.map(|(name, (id, _))| (*id, name.clone())).collect()
    }

    fn ids_of(&self, member: &MemberId, about: &ConsumerAbout) -> BTreeSet<Uuid> {
        let matches = self.matches.get(member).into_iter().flatten();
        let visible = matches.filter_map(|(name, is_visible)| is_visible.then_some(name));
        let names = about.topics.iter().chain(visible);
        names
            .filter_map(|name| self.topics.get(name))
            .map(|(id, _)| *id)
            .collect()
    }
}

/// Makes a new target for all members.
fn retarget(changing: &mut Changing<'_, ConsumerGroup>, known: &Known) {
    let members = changing.group.members.iter();
    let subscribers: BTreeMap<MemberId, Subscriber> = members
        .map(|(id, member)| {
            let subscriber = Subscriber {
                topics: known.ids_of(id, &member.about),
                target: member.target.clone(),
            };
            (id.clone(), subscriber)
        })
        .collect();
    let counts = known.topics.values().copied().collect();
    let targets = assign(assignor(changing.group), &subscribers, &counts);
    for (id, target) in targets {
        let is_new = changing.group.members[&id].target != target;
        if is_new {
            changing.apply(ConsumerChange::Target(id, Some(target)));
        }
    }
    changing.apply(ConsumerChange::TargetEpoch(Some(changing.group.epoch)));
}

/// Whom most members want to assign; the first one if nobody cares.
pub(super) fn assignor(group: &ConsumerGroup) -> &'static str {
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
