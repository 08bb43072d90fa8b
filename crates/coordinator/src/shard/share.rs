//! Members of share groups: their heartbeats, and what happens when those fail to come.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, Uuid};

use super::modern::{Changing, Moderns, Refusal, Working, refused, topics_hash};
use super::pending::FollowUp;
use super::timers::Timer;
use super::turn::Turn;
use super::{GroupShard, Groups};
use crate::effects::{Effects, ReplyToken};
use crate::messages::{Reply, ShareHeartbeat, ShareReply, Topics};
use crate::modern::{FIRST_EPOCH, ModernChange, ModernGroup};
use crate::share::{ReadTopics, ShareChange, ShareGroup, Sharer, SharerAbout, SharerCurrent};
use crate::stored::{DurableState, Record};
use crate::{GroupId, MemberId, TopicName};

/// Epoch of a member that leaves.
const LEAVES: i32 = -1;

impl Changing<'_, ShareGroup> {
    fn next_epoch(&mut self, topics_hash: i64) {
        let epoch = self.group.epoch.max(FIRST_EPOCH) + 1;
        self.apply(ShareChange::Epoch(Some((epoch, topics_hash))));
    }

    fn remove(&mut self, member: &MemberId) {
        self.apply(ShareChange::Current(member.clone(), None));
        self.apply(ShareChange::Target(member.clone(), None));
        self.apply(ShareChange::About(member.clone(), None));
        self.next_epoch(self.group.topics_hash);
        if self.group.members.is_empty() {
            self.apply(ShareChange::TargetEpoch(Some(self.group.epoch)));
        }
    }
}

impl GroupShard {
    /// A member of a share group joins, lives or leaves.
    pub fn share_heartbeat(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &ShareHeartbeat,
        topics: &dyn Topics,
    ) -> Effects {
        let (moderns, groups, durable, mut turn) = self.modern_turn(now);
        let outcome = turn.share_heartbeat(moderns, (groups, durable), request, topics);
        let (records, reply) = outcome.unwrap_or_else(|(error, why)| {
            let reply = ShareReply::refused(request.member.clone(), error, why);
            (Vec::new(), reply)
        });
        let appended = (!records.is_empty()).then(|| turn.append(records, FollowUp::None));
        // What a member hears rests on all that was decided before.
        let rests_on = appended.or_else(|| {
            let is_open = turn.pending.changes_modern(&request.group);
            turn.pending.last().filter(|_| is_open)
        });
        turn.reply_after(rests_on, token, Reply::Share(reply));
        turn.effects
    }

    /// Whether a partition came when a share group was reading its topic already.
    #[must_use]
    pub fn came_later(&self, id: &GroupId, topic: Uuid, partition: i32) -> bool {
        let read = self.sharers(id).and_then(|group| group.read.get(&topic));
        read.is_some_and(|topic| topic.later.contains(&partition))
    }

    /// A share group, with or without members.
    #[must_use]
    pub fn sharers(&self, id: &GroupId) -> Option<&ShareGroup> {
        self.modern(id)?.sharers()
    }
}

impl GroupShard {
    /// The topics that a share group without members has read.
    ///
    /// # Errors
    /// There is no such group, or it has members.
    pub fn read_by_nobody(&self, id: &GroupId) -> Result<ReadTopics, (ErrorCode, String)> {
        let Some(group) = self.modern(id) else {
            let why = match self.groups.get(id).filter(|group| group.visible) {
                Some(_) => format!("Group {id} is not a share group."),
                None => format!("Group {id} not found."),
            };
            return refused(ErrorCode::GroupIdNotFound, why);
        };
        let Some(group) = group.sharers() else {
            let why = format!("Group {id} is not a share group.");
            return refused(ErrorCode::GroupIdNotFound, why);
        };
        if !group.members.is_empty() {
            return refused(ErrorCode::NonEmptyGroup, "The group is not empty.");
        }
        Ok(group.read.clone())
    }

    /// Lets a share group without members have a state for more topics. One that is not there is made.
    pub fn move_share_group(
        &mut self,
        now: Now,
        token: ReplyToken,
        id: &GroupId,
        more: ReadTopics,
    ) -> Effects {
        let is_there = self.groups.contains_key(id) || self.moderns.contains_key(id);
        let mut read = match self.read_by_nobody(id) {
            Ok(read) => read,
            Err(_) if !is_there => ReadTopics::new(),
            Err((error, why)) => return refuse(token, error, why),
        };
        for (id, topic) in more {
            let known = read.entry(id).or_default();
            known.name = topic.name;
            known.partitions.extend(topic.partitions);
        }
        self.set_read(now, token, id, read)
    }

    /// Says what a share group without members has a state for.
    pub fn set_read(
        &mut self,
        now: Now,
        token: ReplyToken,
        id: &GroupId,
        read: ReadTopics,
    ) -> Effects {
        let (moderns, _, _, mut turn) = self.modern_turn(now);
        let working = moderns
            .entry(id.clone())
            .or_insert_with(|| Working::new(ModernGroup::Share(ShareGroup::default())));
        let group = match &mut working.group {
            ModernGroup::Share(group) if group.members.is_empty() && !working.is_lost => group,
            // Somebody came since it was looked at.
            ModernGroup::Share(_) | ModernGroup::Consumer(_) | ModernGroup::Streams(_) => {
                return refuse(token, ErrorCode::NonEmptyGroup, "The group is not empty.");
            }
        };
        let mut changing = Changing {
            id,
            group,
            records: Vec::new(),
        };
        changing.apply(ShareChange::Read(Some(read)));
        changing.next_epoch(changing.group.topics_hash);
        let records = changing.records;
        let appended = turn.append(records, FollowUp::None);
        turn.reply_after(Some(appended), token, Reply::Share(ShareReply::default()));
        turn.effects
    }
}

fn refuse(token: ReplyToken, error: ErrorCode, why: impl Into<String>) -> Effects {
    let reply = ShareReply::refused(MemberId::default(), error, why);
    Effects {
        replies: vec![(token, Reply::Share(reply))],
        ..Effects::default()
    }
}

impl Turn<'_> {
    fn share_heartbeat(
        &mut self,
        moderns: &mut Moderns,
        (groups, durable): (&mut Groups, &DurableState),
        request: &ShareHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(Vec<Record>, ShareReply), Refusal> {
        check(request)?;
        let id = &request.group;
        self.find_again(moderns, (&mut *groups, durable), id)?;
        let other = || {
            refused(
                ErrorCode::GroupIdNotFound,
                format!("Group {id} is not a share group."),
            )
        };
        if groups.contains_key(id) {
            return other();
        }
        if !moderns.contains_key(id) && request.epoch != 0 {
            return refused(
                ErrorCode::GroupIdNotFound,
                format!("Share group {id} not found."),
            );
        }
        let working = moderns
            .entry(id.clone())
            .or_insert_with(|| Working::new(ModernGroup::Share(ShareGroup::default())));
        let ModernGroup::Share(group) = &mut working.group else {
            return other();
        };
        let mut changing = Changing {
            id,
            group,
            records: Vec::new(),
        };
        let reply = if request.epoch == LEAVES {
            self.leave_sharers(&mut changing, &request.member)
        } else {
            self.share(&mut changing, request, topics)
        };
        let records = changing.records;
        if working.group == ModernGroup::Share(ShareGroup::default()) {
            // Nobody came: nothing was.
            moderns.remove(id);
        }
        reply.map(|reply| (records, reply))
    }

    fn share(
        &mut self,
        changing: &mut Changing<'_, ShareGroup>,
        request: &ShareHeartbeat,
        topics: &dyn Topics,
    ) -> Result<ShareReply, Refusal> {
        let id = &request.member;
        let member = changing.group.members.get(id);
        match member {
            Some(member) => check_epoch(member, request)?,
            None if request.epoch != 0 => {
                return refused(
                    ErrorCode::UnknownMemberId,
                    format!("Member {id} is not a member of group {}.", changing.id),
                );
            }
            None if changing.group.members.len() >= self.config.sharers_max => {
                let why = "the group has reached group.share.max.size";
                return refused(ErrorCode::GroupMaxSizeReached, why);
            }
            None => {}
        }
        let before = member.map(|member| member.about.clone());
        let about = about(before.clone().unwrap_or_default(), request);
        let reads_other = before.as_ref().is_none_or(|of| of.topics != about.topics);
        if before.as_ref() != Some(&about) {
            changing.apply(ShareChange::About(id.clone(), Some(about)));
        }
        let known = known(changing.group, topics);
        let hash = topics_hash(known.values().copied());
        if reads_other || hash != changing.group.topics_hash {
            changing.next_epoch(hash);
        }
        if changing.group.epoch > changing.group.target_epoch {
            retarget(changing, &known, topics);
        }
        let member = &changing.group.members[id];
        // Nobody has to give up anything first.
        let current = SharerCurrent {
            epoch: changing.group.target_epoch,
            previous_epoch: member.current.epoch,
            assigned: member.target.clone(),
        };
        let is_moved = current.assigned != member.current.assigned;
        if current.epoch != member.current.epoch || is_moved {
            changing.apply(ShareChange::Current(id.clone(), Some(current.clone())));
        }
        let patience = request.session_timeout_ms;
        self.await_sharer(changing.id, id, patience);
        Ok(ShareReply {
            member: id.clone(),
            epoch: current.epoch,
            heartbeat_interval_ms: request
                .heartbeat_interval_ms
                .unwrap_or(self.config.share_heartbeat_interval_ms),
            assignment: (request.epoch == 0 || is_moved).then_some(current.assigned),
            ..ShareReply::default()
        })
    }

    fn leave_sharers(
        &mut self,
        changing: &mut Changing<'_, ShareGroup>,
        member: &MemberId,
    ) -> Result<ShareReply, Refusal> {
        if !changing.group.members.contains_key(member) {
            return refused(
                ErrorCode::UnknownMemberId,
                format!("Member {member} is not a member of group {}.", changing.id),
            );
        }
        let timer = Timer::Session(changing.id.clone(), member.clone());
        self.timers.cancel(&timer);
        changing.remove(member);
        Ok(ShareReply {
            member: member.clone(),
            epoch: LEAVES,
            ..ShareReply::default()
        })
    }

    /// Starts a member's time anew.
    pub(super) fn await_sharer(&mut self, group: &GroupId, id: &MemberId, patience: Option<u64>) {
        let patience = patience.unwrap_or(self.config.share_session_timeout_ms);
        let deadline = self.after(patience);
        let timer = Timer::Session(group.clone(), id.clone());
        self.timers.set(timer, deadline);
    }

    /// Lets a member go that was not heard of in time.
    pub(super) fn lose_sharer(
        &mut self,
        group: &mut ShareGroup,
        (id, member): (&GroupId, &MemberId),
    ) {
        if group.members.contains_key(member) {
            let mut changing = Changing {
                id,
                group,
                records: Vec::new(),
            };
            changing.remove(member);
            let records = changing.records;
            self.append(records, FollowUp::None);
        }
    }
}

/// What makes the log forget a share group that has no members.
pub(super) fn end_share_group(id: &GroupId) -> Vec<Record> {
    let gone = [
        ShareChange::Read(None),
        ShareChange::TargetEpoch(None),
        ShareChange::Epoch(None),
    ];
    let gone = gone.map(|change| ModernChange::from(change).of(id));
    gone.into()
}

/// Kafka's checks of what is said, with its words.
fn check(request: &ShareHeartbeat) -> Result<(), Refusal> {
    let invalid = |why: &str| refused(ErrorCode::InvalidRequest, why);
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
    if request.epoch < LEAVES {
        return invalid("MemberEpoch is invalid.");
    }
    Ok(())
}

/// Whether a member is where the group takes it to be, or did not hear the last answer.
fn check_epoch(member: &Sharer, request: &ShareHeartbeat) -> Result<(), Refusal> {
    let current = &member.current;
    let known = [0, current.epoch, current.previous_epoch];
    if known.contains(&request.epoch) {
        return Ok(());
    }
    let why = format!(
        "The share group member has the epoch {}, the group coordinator knows it with {}. The member must abandon all its partitions and rejoin.",
        request.epoch, current.epoch
    );
    refused(ErrorCode::FencedMemberEpoch, why)
}

/// What a member says of itself, with what it said before.
fn about(before: SharerAbout, request: &ShareHeartbeat) -> SharerAbout {
    SharerAbout {
        rack: request.rack.clone().or(before.rack),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        topics: request.topics.clone().unwrap_or(before.topics),
    }
}

/// The topics that members name, of those that there are.
fn known(group: &ShareGroup, topics: &dyn Topics) -> BTreeMap<TopicName, (Uuid, i32)> {
    let members = group.members.values();
    let names: BTreeSet<&TopicName> = members.flat_map(|member| &member.about.topics).collect();
    let found = names.into_iter();
    let found = found.filter_map(|name| Some((name.clone(), topics.find(name)?)));
    found.collect()
}

/// Makes a new target for all members, and notes what the group has a state for.
fn retarget(
    changing: &mut Changing<'_, ShareGroup>,
    known: &BTreeMap<TopicName, (Uuid, i32)>,
    topics: &dyn Topics,
) {
    let mut read = changing.group.read.clone();
    // The state of a deleted topic is forgotten with it.
    read.retain(|id, topic| topics.find(&topic.name).is_some_and(|(of, _)| of == *id));
    for (name, (id, count)) in known {
        let topic = read.entry(*id).or_default();
        if !topic.partitions.is_empty() {
            let later = (0..*count).filter(|partition| !topic.partitions.contains(partition));
            topic.later.extend(later);
        }
        topic.name = name.clone();
        topic.partitions.extend(0..*count);
    }
    if read != changing.group.read {
        changing.apply(ShareChange::Read(Some(read)));
    }
    let targets = changing.group.assign(known);
    let members: Vec<MemberId> = changing.group.members.keys().cloned().collect();
    for (id, target) in members.into_iter().zip(targets) {
        if changing.group.members[&id].target != target {
            changing.apply(ShareChange::Target(id, Some(target)));
        }
    }
    let epoch = changing.group.epoch;
    changing.apply(ShareChange::TargetEpoch(Some(epoch)));
}
