//! Members of Kafka Streams: their heartbeats, and what happens when those fail to come.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, Tick};

use super::modern::{Changing, Moderns, Refusal, Working, refused, topics_hash};
use super::pending::FollowUp;
use super::timers::Timer;
use super::turn::Turn;
use super::{GroupShard, Groups};
use crate::classic::Phase;
use crate::config::StreamsConfig;
use crate::consumer::AWAY;
use crate::effects::{Effects, ReplyToken};
use crate::messages::{
    OffsetCommitRequest, Reply, StreamsHeartbeat, StreamsReply, StreamsStatus, Topics,
};
use crate::modern::ModernGroup;
use crate::stored::{DurableState, Record};
use crate::streams::{
    Flaw, Plan, Progress, Streamer, StreamsAbout, StreamsChange, StreamsCurrent, StreamsEpoch,
    StreamsGroup, StreamsState, Tasks, Texts, Topology, Worker, assign, plan, reconcile,
};
use crate::{GroupId, MemberId, TopicName};

/// Leaves for good.
const LEAVES: i32 = -1;

/// What a group has that no log holds: a new coordinator begins without.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// Until when members gather.
    gathers_until: Option<Tick>,
    /// When tasks were given out.
    assigned_at: Option<Tick>,
    /// Who wants all to stop.
    shut_down_by: Option<MemberId>,
    /// How far the states of members are.
    progress: BTreeMap<MemberId, Progress>,
}

impl Changing<'_, StreamsGroup> {
    fn next_epoch(&mut self, change: impl FnOnce(&mut StreamsEpoch)) {
        let mut epoch = self.group.epoch.clone();
        epoch.epoch += 1;
        change(&mut epoch);
        self.apply(StreamsChange::Epoch(Some(epoch)));
    }

    fn forget(&mut self, member: &MemberId) {
        self.apply(StreamsChange::Current(member.clone(), None));
        self.apply(StreamsChange::Target(member.clone(), None));
        self.apply(StreamsChange::About(member.clone(), None));
    }

    /// Lets a member go; what it had is free. Without members there is nothing to assign.
    fn remove(&mut self, member: &MemberId, notes: &mut Notes) {
        self.forget(member);
        self.next_epoch(|_| {});
        notes.progress.remove(member);
        if self.group.members.is_empty() {
            let epoch = self.group.epoch.epoch;
            self.apply(StreamsChange::TargetEpoch(Some(epoch)));
            *notes = Notes::default();
        }
    }
}

impl GroupShard {
    /// A member joins, lives or leaves.
    pub fn streams_heartbeat(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &StreamsHeartbeat,
        topics: &dyn Topics,
    ) -> Effects {
        let (moderns, groups, durable, mut turn) = self.modern_turn(now);
        let outcome = turn.hear_streamer(moderns, (groups, durable), request, topics);
        let (records, reply) = outcome.unwrap_or_else(|(error, why)| {
            let reply = StreamsReply {
                member: request.member.clone(),
                ..StreamsReply::refused(error, why)
            };
            (Vec::new(), reply)
        });
        let appended = (!records.is_empty()).then(|| turn.append(records, FollowUp::None));
        // What a member hears rests on all that was decided before.
        let rests_on = appended.or_else(|| {
            let is_open = turn.pending.changes_modern(&request.group);
            turn.pending.last().filter(|_| is_open)
        });
        turn.reply_after(rests_on, token, Reply::Streams(Box::new(reply)));
        turn.effects
    }

    /// A group of Kafka Streams.
    #[must_use]
    pub fn streams(&self, id: &GroupId) -> Option<&StreamsGroup> {
        self.modern(id)?.streams()
    }

    /// What a member says of its states.
    #[must_use]
    pub fn progress(&self, id: &GroupId, member: &MemberId) -> Option<&Progress> {
        self.moderns.get(id)?.streams.progress.get(member)
    }
}

impl Turn<'_> {
    fn hear_streamer(
        &mut self,
        moderns: &mut Moderns,
        (groups, durable): (&mut Groups, &DurableState),
        request: &StreamsHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(Vec<Record>, StreamsReply), Refusal> {
        check(request)?;
        let id = &request.group;
        self.find_again(moderns, (&mut *groups, durable), id)?;
        let classic = groups
            .get(id)
            .map(|classic| *classic.phase() == Phase::Empty);
        let blank = StreamsGroup::default();
        let group = match moderns.get(id).map(|working| &working.group) {
            Some(ModernGroup::Streams(group)) => group,
            None if request.epoch == 0 && classic != Some(false) => &blank,
            None if classic.is_none() => {
                let why = format!("Streams group {id} not found.");
                return refused(ErrorCode::GroupIdNotFound, why);
            }
            Some(_) | None => {
                let why = format!("Group {id} is not a streams group.");
                return refused(ErrorCode::GroupIdNotFound, why);
            }
        };
        // All that can be refused is refused before anything changes.
        check_member(group, request)?;
        let is_leaving = matches!(request.epoch, LEAVES | AWAY);
        let view = if is_leaving {
            None
        } else {
            Some(View::of(group, request, topics)?)
        };
        let mut records = Vec::new();
        if classic.is_some() {
            records.push(self.forget_group(groups, id));
        }
        let working = moderns.entry(id.clone());
        let working =
            working.or_insert_with(|| Working::new(ModernGroup::Streams(StreamsGroup::default())));
        let ModernGroup::Streams(group) = &mut working.group else {
            return refused(
                ErrorCode::UnknownServerError,
                "the group's type has changed",
            );
        };
        let mut changing = Changing { id, group, records };
        let notes = &mut working.streams;
        if request.shuts_down {
            notes
                .shut_down_by
                .get_or_insert_with(|| request.member.clone());
        }
        let reply = match view {
            Some(view) => self.serve_streamer(&mut changing, notes, request, &view),
            None => self.dismiss_streamer(&mut changing, notes, request),
        };
        Ok((changing.records, reply))
    }

    fn serve_streamer(
        &mut self,
        changing: &mut Changing<'_, StreamsGroup>,
        notes: &mut Notes,
        request: &StreamsHeartbeat,
        view: &View,
    ) -> StreamsReply {
        let id = &request.member;
        let was_empty = changing.group.members.is_empty();
        let had = changing.group.members.get(id);
        let had = had.map(|member| member.current.assigned.clone());
        let has_other = self.note_streamer(changing, request);
        if changing.group.topology.is_none() {
            changing.apply(StreamsChange::Topology(Some(view.topology.clone())));
        }
        let progress = notes.progress.entry(id.clone()).or_default();
        for (known, said) in [
            (&mut progress.offsets, &request.offsets),
            (&mut progress.ends, &request.end_offsets),
        ] {
            if let Some(said) = said {
                known.clone_from(said);
            }
        }
        let configs = assignment_configs(&request.config);
        let validated = view.plan.as_ref().map_or(-1, |_| view.topology.epoch);
        let before = &changing.group.epoch;
        let is_same = before.topics_hash == view.hash
            && before.validated_topology == validated
            && before.configs == configs;
        if has_other || !is_same {
            changing.next_epoch(|epoch| {
                epoch.topics_hash = view.hash;
                epoch.validated_topology = validated;
                epoch.configs = configs;
            });
        }
        let delay = request.config.initial_rebalance_delay_ms;
        if was_empty && delay > 0 {
            notes.gathers_until = Some(self.after(delay));
        }
        let mut statuses = view.statuses.clone();
        let delayed = self.assign_tasks(changing, notes, (&request.config, view));
        if let Some(why) = delayed {
            // What is wrong with topics comes after it.
            let of_members =
                |(status, _): &(StreamsStatus, String)| *status == StreamsStatus::StaleTopology;
            let at = statuses
                .iter()
                .take_while(|status| of_members(status))
                .count();
            statuses.insert(at, (StreamsStatus::AssignmentDelayed, why.into()));
        }
        let epoch = changing.group.target_epoch;
        let target = &changing.group.members[id].target;
        let owned = request.owned.as_ref();
        let current = reconcile(changing.group, id, (epoch, target), owned);
        if current != changing.group.members[id].current {
            // Whoever gets on has its time anew for what it is to give up next.
            let revocation = Timer::Revocation(changing.id.clone(), id.clone());
            self.timers.cancel(&revocation);
            changing.apply(StreamsChange::Current(id.clone(), Some(current.clone())));
        }
        let member = &changing.group.members[id];
        self.await_streamer(changing.id, (id, member), request.config.session_timeout_ms);
        if let Some(by) = &notes.shut_down_by {
            let why = format!(
                "Streams group member {by} encountered a fatal error and requested a shutdown for the entire application."
            );
            statuses.push((StreamsStatus::ShutdownApplication, why));
        }
        statuses.extend(missing_tags(&member.about, request));
        let partitions = view.plan.as_ref().map(|plan| &plan.partitions);
        let endpoints = changing
            .group
            .endpoints(partitions.unwrap_or(&BTreeMap::new()));
        let endpoints_epoch = endpoints_epoch(&endpoints);
        // An answer that was lost is given again: then it does not have what it is to have.
        let is_told = request.epoch == 0
            || had.as_ref() != Some(&current.assigned)
            || owned.is_some_and(|owned| *owned != current.assigned);
        StreamsReply {
            member: id.clone(),
            epoch: current.epoch,
            statuses,
            assignment: is_told.then_some(current.assigned),
            endpoints: (endpoints_epoch != request.endpoints_epoch).then_some(endpoints),
            endpoints_epoch,
            missing: view.missing.clone(),
            ..StreamsReply::default()
        }
    }

    /// Takes up what a member says of itself, and says whether its group has to assign anew. One with a static name goes on where
    /// the one before it was.
    fn note_streamer(
        &mut self,
        changing: &mut Changing<'_, StreamsGroup>,
        request: &StreamsHeartbeat,
    ) -> bool {
        let id = &request.member;
        let named = request.instance.as_ref();
        let old = named.and_then(|instance| changing.group.of_instance(instance));
        if let Some(old) = old.filter(|old| *old != id).cloned() {
            let member = changing.group.members[&old].clone();
            self.end_streamer_timers(changing.id, &old);
            changing.forget(&old);
            changing.apply(StreamsChange::About(id.clone(), Some(member.about)));
            changing.apply(StreamsChange::Target(id.clone(), Some(member.target)));
            let current = StreamsCurrent {
                epoch: 0,
                previous_epoch: 0,
                ..member.current
            };
            changing.apply(StreamsChange::Current(id.clone(), Some(current)));
        }
        let known = changing.group.members.get(id).map(|member| &member.about);
        let is_new = known.is_none();
        let before = known.cloned().unwrap_or_default();
        let about = about(&before, request);
        let matters = is_new
            || before.topology_epoch != about.topology_epoch
            || before.process != about.process
            || before.rack != about.rack
            || before.tags != about.tags;
        if is_new || about != before {
            changing.apply(StreamsChange::About(id.clone(), Some(about)));
        }
        matters
    }

    /// Makes a new target if the group has a new epoch; or says why not yet.
    fn assign_tasks(
        &self,
        changing: &mut Changing<'_, StreamsGroup>,
        notes: &mut Notes,
        (config, view): (&StreamsConfig, &View),
    ) -> Option<&'static str> {
        if notes
            .gathers_until
            .is_some_and(|until| self.now.tick < until)
        {
            return Some("Assignment delayed due to the configured initial rebalance delay.");
        }
        notes.gathers_until = None;
        let epoch = changing.group.epoch.epoch;
        if changing.group.target_epoch >= epoch {
            return None;
        }
        let next = notes
            .assigned_at
            .map(|at| at.after_ms(config.assignment_interval_ms));
        if next.is_some_and(|next| self.now.tick < next) {
            return Some("Assignment delayed due to the configured assignment interval.");
        }
        let worker = |(id, member): (&MemberId, &Streamer)| {
            let offsets = notes.progress.get(id).map(|of| of.offsets.clone());
            let worker = Worker {
                process: Arc::clone(&member.about.process),
                target: member.target.clone(),
                offsets: offsets.unwrap_or_default(),
            };
            (id.clone(), worker)
        };
        let workers = changing.group.members.iter().map(worker).collect();
        // Without its topics nothing of an application can run.
        let tasks = view.plan.as_ref().map(|plan| &plan.tasks);
        let tasks = tasks.unwrap_or(const { &BTreeMap::new() });
        for (id, target) in assign(&workers, tasks, config.standby_replicas) {
            if changing.group.members[&id].target != target {
                changing.apply(StreamsChange::Target(id, Some(target)));
            }
        }
        changing.apply(StreamsChange::TargetEpoch(Some(epoch)));
        notes.assigned_at = Some(self.now.tick);
        None
    }

    fn dismiss_streamer(
        &mut self,
        changing: &mut Changing<'_, StreamsGroup>,
        notes: &mut Notes,
        request: &StreamsHeartbeat,
    ) -> StreamsReply {
        let id = &request.member;
        if request.epoch == AWAY {
            // It keeps what it has, until its session ends.
            let current = &changing.group.members[id].current;
            let assigned = current.assigned.clone();
            let current = StreamsCurrent {
                epoch: AWAY,
                previous_epoch: current.epoch,
                state: StreamsState::Stable,
                since: assigned
                    .active
                    .iter()
                    .map(|task| (task.clone(), 0))
                    .collect(),
                assigned,
                revoking: Tasks::default(),
            };
            changing.apply(StreamsChange::Current(id.clone(), Some(current)));
        } else {
            self.end_streamer_timers(changing.id, id);
            changing.remove(id, notes);
        }
        StreamsReply {
            member: id.clone(),
            epoch: request.epoch,
            ..StreamsReply::default()
        }
    }

    /// Gives all members of a group their time to show up.
    pub(super) fn await_streamers(&mut self, id: &GroupId, group: &StreamsGroup) {
        let patience = self.config.streams.session_timeout_ms;
        for member in &group.members {
            self.await_streamer(id, member, patience);
        }
    }

    /// Starts a member's time anew; one that is to give something up has its own time for that.
    fn await_streamer(
        &mut self,
        group: &GroupId,
        (id, member): (&MemberId, &Streamer),
        session_timeout_ms: u64,
    ) {
        let session = Timer::Session(group.clone(), id.clone());
        let deadline = self.after(session_timeout_ms);
        self.timers.set(session, deadline);
        let revocation = Timer::Revocation(group.clone(), id.clone());
        if member.current.state != StreamsState::Unrevoked {
            self.timers.cancel(&revocation);
        } else if !self.timers.is_set(&revocation) {
            let patience = u64::try_from(member.about.rebalance_timeout_ms).unwrap_or(0);
            let deadline = self.after(patience);
            self.timers.set(revocation, deadline);
        }
    }

    fn end_streamer_timers(&mut self, group: &GroupId, id: &MemberId) {
        for timer in [Timer::Session, Timer::Revocation] {
            self.timers.cancel(&timer(group.clone(), id.clone()));
        }
    }

    /// Lets a member go that was not heard of in time. The group stays, also without members.
    pub(super) fn lose_streamer(
        &mut self,
        (group, notes): (&mut StreamsGroup, &mut Notes),
        (id, member): (&GroupId, &MemberId),
    ) {
        if !group.members.contains_key(member) {
            return;
        }
        let mut changing = Changing {
            id,
            group,
            records: Vec::new(),
        };
        self.end_streamer_timers(id, member);
        changing.remove(member, notes);
        self.append(changing.records, FollowUp::None);
    }
}

/// What a heartbeat finds: the topology that counts, and what its topics allow.
struct View {
    topology: Topology,
    /// None if the topics are not as they have to be.
    plan: Option<Plan>,
    missing: Vec<crate::streams::NewTopic>,
    statuses: Vec<(StreamsStatus, String)>,
    /// Tells whether the topics are as they were.
    hash: i64,
}

impl View {
    fn of(
        group: &StreamsGroup,
        request: &StreamsHeartbeat,
        topics: &dyn Topics,
    ) -> Result<Self, Refusal> {
        let (topology, statuses) = topology(group, request)?;
        let count = |name: &TopicName| topics.find(name).map(|(_, count)| count);
        let mut view = Self {
            hash: topics_hash(topology.topics().filter_map(|name| topics.find(name))),
            topology,
            plan: None,
            missing: Vec::new(),
            statuses,
        };
        match plan(&view.topology, count) {
            Ok(plan) if plan.missing.is_empty() => {
                check_tasks(&plan, request)?;
                view.plan = Some(plan);
            }
            Ok(plan) => {
                let names = plan.missing.iter().map(|topic| &topic.name);
                let names = crate::streams::summary(names);
                let why = format!("Internal topics are missing: {names}");
                view.statuses
                    .push((StreamsStatus::MissingInternalTopics, why));
                view.missing = plan.missing;
            }
            Err(Flaw::MissingSources(why)) => {
                view.statuses
                    .push((StreamsStatus::MissingSourceTopics, why));
            }
            Err(Flaw::WrongPartitions(why)) => {
                let status = StreamsStatus::IncorrectlyPartitionedTopics;
                view.statuses.push((status, why));
            }
            Err(Flaw::Invalid(why)) => return refused(ErrorCode::StreamsInvalidTopology, why),
        }
        Ok(view)
    }
}

/// The topology that counts: the group's, or that of whom comes first.
fn topology(
    group: &StreamsGroup,
    request: &StreamsHeartbeat,
) -> Result<(Topology, Vec<(StreamsStatus, String)>), Refusal> {
    let Some(of_group) = &group.topology else {
        let brought = request.topology.clone();
        let none = || {
            (
                ErrorCode::InvalidRequest,
                "The group has no topology.".into(),
            )
        };
        return Ok((brought.ok_or_else(none)?, Vec::new()));
    };
    let known = group.members.get(&request.member);
    let known = known.map_or(of_group.epoch, |member| member.about.topology_epoch);
    let own = request.topology.as_ref().map_or(known, |of| of.epoch);
    if let Some(brought) = &request.topology
        && brought.epoch >= of_group.epoch
        && brought != of_group
    {
        return refused(
            ErrorCode::InvalidRequest,
            "Topology updates are not supported yet.",
        );
    }
    let mut statuses = Vec::new();
    if own < of_group.epoch {
        let why = format!(
            "The member's topology epoch {own} is behind the group's topology epoch {}.",
            of_group.epoch
        );
        statuses.push((StreamsStatus::StaleTopology, why));
    }
    Ok((of_group.clone(), statuses))
}

/// Kafka's checks of what is said, with its words.
fn check(request: &StreamsHeartbeat) -> Result<(), Refusal> {
    let invalid = |why: &str| refused(ErrorCode::InvalidRequest, why);
    let topology = request.topology.as_ref();
    let subtopologies = topology.into_iter().flat_map(|of| &of.subtopologies);
    if { subtopologies.clone() }.any(|of| !of.source_patterns.is_empty()) {
        return invalid("Regular expressions for source topics are not supported yet.");
    }
    if request.member.is_unknown() {
        return invalid("MemberId can't be empty.");
    }
    if request.group.as_str().is_empty() || request.group.is_too_long() {
        return invalid("GroupId can't be empty.");
    }
    if request
        .instance
        .as_ref()
        .is_some_and(|id| id.as_str().is_empty())
    {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack.as_deref() == Some("") {
        return invalid("RackId can't be empty.");
    }
    if request.epoch < AWAY {
        let why = format!(
            "MemberEpoch is {}, but must be greater than or equal to -2.",
            request.epoch
        );
        return invalid(&why);
    }
    if request.epoch == AWAY && request.instance.is_none() {
        return invalid("InstanceId can't be null.");
    }
    if request.epoch != 0 {
        if topology.is_some() {
            return invalid("Topology can only be provided when (re-)joining.");
        }
        return Ok(());
    }
    if request.rebalance_timeout_ms.is_none() {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    }
    let owned = request.owned.as_ref();
    for (kind, has_some) in [
        (
            "ActiveTasks",
            owned.is_some_and(|owned| !owned.active.is_empty()),
        ),
        (
            "StandbyTasks",
            owned.is_some_and(|owned| !owned.standby.is_empty()),
        ),
        (
            "WarmupTasks",
            owned.is_some_and(|owned| !owned.warmup.is_empty()),
        ),
    ] {
        if has_some {
            return invalid(&format!("{kind} must be empty when (re-)joining."));
        }
    }
    if topology.is_none() {
        return invalid("Topology must be non-null when (re-)joining.");
    }
    for changelog in subtopologies.flat_map(|of| &of.changelogs) {
        if changelog.partitions != 0 {
            let why = format!(
                "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                changelog.name, changelog.partitions
            );
            return refused(ErrorCode::StreamsInvalidTopology, why);
        }
    }
    Ok(())
}

/// Whether a member may say what it says: it is where the group takes it to be, and nobody else has its name.
fn check_member(group: &StreamsGroup, request: &StreamsHeartbeat) -> Result<(), Refusal> {
    let id = &request.member;
    let unknown = || {
        let why = format!("Member {id} is not a member of group {}.", request.group);
        (ErrorCode::UnknownMemberId, why)
    };
    let known = group.members.get(id);
    if let Some(instance) = &request.instance {
        let owner = group.of_instance(instance);
        match owner {
            Some(owner) if owner != id && request.epoch != 0 => {
                let why = format!(
                    "Static member {id} with instance id {instance} was fenced by member {owner}."
                );
                return refused(ErrorCode::FencedInstanceId, why);
            }
            Some(owner) if owner != id => {
                if group.members[owner].current.epoch == AWAY {
                    return Ok(());
                }
                let why = format!(
                    "Static member {id} with instance id {instance} cannot join the group because the instance id is owned by {owner} member."
                );
                return refused(ErrorCode::UnreleasedInstanceId, why);
            }
            None if request.epoch != 0 => {
                let why = format!("Instance id {instance} is unknown.");
                return refused(ErrorCode::UnknownMemberId, why);
            }
            Some(_) | None => {}
        }
    }
    match known {
        None if request.epoch != 0 => Err(unknown()),
        None if group.members.len() >= request.config.members_max => {
            let why = format!(
                "The streams group has reached its maximum capacity of {} members.",
                request.config.members_max
            );
            refused(ErrorCode::GroupMaxSizeReached, why)
        }
        None => Ok(()),
        Some(member) => check_epoch(member, request),
    }
}

/// Whether somebody may commit positions: a member, also with an epoch that it has left behind if it has had the tasks since then; or
/// anybody, while there are no members.
pub(super) fn check_streamer(
    group: &StreamsGroup,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ErrorCode> {
    /// First version that members of this protocol use.
    const STALE_EPOCH_FROM: i16 = 9;
    let epoch = request.generation.0;
    if request.needs_no_member(group.members.is_empty(), is_transactional) {
        return Ok(());
    }
    let member = group.members.get(&request.member);
    let member = member.ok_or(ErrorCode::UnknownMemberId)?;
    let is_old = request.api_version < STALE_EPOCH_FROM;
    if is_old && !is_transactional {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let positions = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|position| (&topic.name, position.partition.0))
    });
    let current = member.current.epoch;
    if epoch == current
        || epoch < current && { positions }.all(|of| group.had_since(&request.member, epoch, of))
    {
        Ok(())
    } else if is_old {
        Err(ErrorCode::IllegalGeneration)
    } else {
        Err(ErrorCode::StaleMemberEpoch)
    }
}

/// Who did not hear the last answer may say so, if it has nothing that is not its own.
fn check_epoch(member: &Streamer, request: &StreamsHeartbeat) -> Result<(), Refusal> {
    let current = &member.current;
    if request.epoch <= 0 || request.epoch == current.epoch {
        return Ok(());
    }
    let owned = request.owned.as_ref();
    let is_behind = request.epoch == current.previous_epoch
        && owned.is_some_and(|owned| owned.is_within(&current.assigned));
    if is_behind {
        return Ok(());
    }
    let side = if request.epoch > current.epoch {
        "greater"
    } else {
        "smaller"
    };
    let why = format!(
        "The streams group member has a {side} member epoch ({}) than the one known by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
        request.epoch, current.epoch
    );
    refused(ErrorCode::FencedMemberEpoch, why)
}

/// Whether there are the tasks that a member says it has.
fn check_tasks(plan: &Plan, request: &StreamsHeartbeat) -> Result<(), Refusal> {
    for (subtopology, partition) in request.owned.iter().flat_map(Tasks::all) {
        let why = match plan.tasks.get(subtopology) {
            None => format!("Subtopology {subtopology} does not exist in the topology."),
            Some((count, _)) if !(0..*count).contains(partition) => format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {count}"
            ),
            Some(_) => continue,
        };
        return refused(ErrorCode::InvalidRequest, why);
    }
    Ok(())
}

/// What a member says of itself, with what it said before.
fn about(before: &StreamsAbout, request: &StreamsHeartbeat) -> StreamsAbout {
    let is_joining = request.epoch == 0;
    let endpoint = request.endpoint.clone();
    let process = request.process.clone();
    StreamsAbout {
        instance: request.instance.clone().or_else(|| before.instance.clone()),
        rack: request.rack.clone().or_else(|| before.rack.clone()),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(before.rebalance_timeout_ms),
        topology_epoch: request
            .topology
            .as_ref()
            .map_or(before.topology_epoch, |topology| topology.epoch),
        process: process.unwrap_or_else(|| Arc::clone(&before.process)),
        endpoint: endpoint.or_else(|| before.endpoint.clone().filter(|_| !is_joining)),
        tags: request.tags.clone().unwrap_or_else(|| before.tags.clone()),
    }
}

/// Settings whose change makes a new assignment, by Kafka's names.
fn assignment_configs(config: &StreamsConfig) -> Texts {
    let mut configs = Texts::from([(
        Arc::from("num.standby.replicas"),
        config.standby_replicas.to_string().into(),
    )]);
    if !config.rack_tags.is_empty() {
        let tags = config.rack_tags.join(",");
        configs.insert(Arc::from("rack.aware.assignment.tags"), tags.into());
    }
    configs
}

fn missing_tags(
    about: &StreamsAbout,
    request: &StreamsHeartbeat,
) -> Option<(StreamsStatus, String)> {
    let wanted = request.config.rack_tags.iter();
    let missing: Vec<&str> = wanted
        .map(String::as_str)
        .filter(|tag| !about.tags.contains_key(*tag))
        .collect();
    let is_told = request.reads_tags_status && !missing.is_empty();
    is_told.then(|| {
        let why = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        );
        (StreamsStatus::MissingClientTags, why)
    })
}

/// Tells whether a member knows where all others are; 0 if there is nothing to know.
fn endpoints_epoch(endpoints: &[crate::streams::Endpoint]) -> i32 {
    if endpoints.is_empty() {
        return 0;
    }
    let mut hasher = Fnv::default();
    std::hash::Hash::hash(endpoints, &mut hasher);
    i32::try_from(hasher.finish() >> 33).unwrap_or(0).max(1)
}

/// FNV-1a: the same on every node.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xCBF2_9CE4_8422_2325)
    }
}

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
