//! Handles StreamsGroupHeartbeat and the expiry of streams group members.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, Tick};

use super::modern::{GroupEditor, ModernGroups, Rejection, WorkingGroup, reject, topics_hash};
use super::pending::FollowUp;
use super::step::Step;
use super::timers::Timer;
use super::{GroupShard, Groups};
use crate::classic::Phase;
use crate::config::StreamsConfig;
use crate::consumer::STATIC_LEAVE_EPOCH;
use crate::effects::{Effects, ReplyToken};
use crate::messages::{
    OffsetCommitRequest, Reply, StreamsHeartbeat, StreamsReply, StreamsStatus, Topics,
};
use crate::modern::ModernGroup;
use crate::stored::{DurableState, Record};
use crate::streams::{
    MemberSpec, Plan, Progress, StreamsAssignment, StreamsChange, StreamsEpoch, StreamsGroup,
    StreamsMember, StreamsMemberMetadata, StreamsState, StringMap, Tasks, Topology, TopologyError,
    assign, plan, reconcile,
};
use crate::{GroupId, MemberId, TopicName};

/// The member epoch with which a member leaves the group.
const LEAVE_EPOCH: i32 = -1;

/// Streams group state that is not in the log. A new coordinator starts without it.
#[derive(Debug, Default)]
pub(super) struct StreamsSoftState {
    /// The end of the initial rebalance delay.
    initial_delay_until: Option<Tick>,
    /// When the target assignment was last computed.
    assigned_at: Option<Tick>,
    /// The member that requested a shutdown of the application.
    shutdown_requested_by: Option<MemberId>,
    /// The changelog offsets that each member reported.
    progress: BTreeMap<MemberId, Progress>,
}

impl GroupEditor<'_, StreamsGroup> {
    fn bump_epoch(&mut self, change: impl FnOnce(&mut StreamsEpoch)) {
        let mut epoch = self.group.epoch.clone();
        epoch.epoch += 1;
        change(&mut epoch);
        self.apply(StreamsChange::Epoch(Some(epoch)));
    }

    fn tombstone_member(&mut self, member: &MemberId) {
        self.apply(StreamsChange::Current(member.clone(), None));
        self.apply(StreamsChange::Target(member.clone(), None));
        self.apply(StreamsChange::About(member.clone(), None));
    }

    /// Removes a member and releases its tasks. An empty group needs no new assignment.
    fn remove(&mut self, member: &MemberId, soft_state: &mut StreamsSoftState) {
        self.tombstone_member(member);
        self.bump_epoch(|_| {});
        soft_state.progress.remove(member);
        if self.group.members.is_empty() {
            let epoch = self.group.epoch.epoch;
            self.apply(StreamsChange::TargetEpoch(Some(epoch)));
            *soft_state = StreamsSoftState::default();
        }
    }
}

impl GroupShard {
    /// Handles a heartbeat, with which a member joins, stays in or leaves a streams group.
    pub fn streams_heartbeat(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &StreamsHeartbeat,
        topics: &dyn Topics,
    ) -> Effects {
        let (modern_groups, groups, durable, mut step) = self.modern_step(now);
        let outcome = step.streams_heartbeat(modern_groups, groups, durable, request, topics);
        let (records, reply) = outcome.unwrap_or_else(|(error, message)| {
            let reply = StreamsReply {
                member: request.member.clone(),
                ..StreamsReply::refused(error, message)
            };
            (Vec::new(), reply)
        });
        let appended = (!records.is_empty()).then(|| step.append(records, FollowUp::None));
        // The response depends on all earlier changes to the group, so it waits for them.
        let depends_on = appended.or_else(|| {
            let is_in_flight = step.pending.changes_modern(&request.group);
            step.pending.last().filter(|_| is_in_flight)
        });
        step.reply_after(depends_on, token, Reply::Streams(Box::new(reply)));
        step.effects
    }

    /// Looks up a streams group.
    #[must_use]
    pub fn streams_group(&self, id: &GroupId) -> Option<&StreamsGroup> {
        self.modern(id)?.as_streams()
    }

    /// The changelog offsets that a member reported.
    #[must_use]
    pub fn progress(&self, id: &GroupId, member: &MemberId) -> Option<&Progress> {
        self.modern_groups.get(id)?.streams.progress.get(member)
    }
}

impl Step<'_> {
    fn streams_heartbeat(
        &mut self,
        modern_groups: &mut ModernGroups,
        groups: &mut Groups,
        durable: &DurableState,
        request: &StreamsHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(Vec<Record>, StreamsReply), Rejection> {
        validate_request(request)?;
        let id = &request.group;
        self.recover_group(modern_groups, groups, durable, id)?;
        let classic = groups
            .get(id)
            .map(|classic| *classic.phase() == Phase::Empty);

        let blank = StreamsGroup::default();
        let group = match modern_groups.get(id).map(|working| &working.group) {
            Some(ModernGroup::Streams(group)) => group,
            None if request.epoch == 0 && classic != Some(false) => &blank,
            None if classic.is_none() => {
                let message = format!("Streams group {id} not found.");
                return reject(ErrorCode::GroupIdNotFound, message);
            }
            Some(_) | None => {
                let message = format!("Group {id} is not a streams group.");
                return reject(ErrorCode::GroupIdNotFound, message);
            }
        };

        // Validate everything before changing any state.
        check_member(group, request)?;
        let is_leaving = matches!(request.epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH);
        let resolved = if is_leaving {
            None
        } else {
            Some(ResolvedTopology::resolve(group, request, topics)?)
        };

        let mut records = Vec::new();
        if classic.is_some() {
            records.push(self.remove_group(groups, id));
        }
        let working = modern_groups.entry(id.clone());
        let working = working
            .or_insert_with(|| WorkingGroup::new(ModernGroup::Streams(StreamsGroup::default())));
        let ModernGroup::Streams(group) = &mut working.group else {
            return reject(
                ErrorCode::UnknownServerError,
                "the group's type has changed",
            );
        };

        let mut editor = GroupEditor { id, group, records };
        let soft_state = &mut working.streams;
        if request.shuts_down {
            soft_state
                .shutdown_requested_by
                .get_or_insert_with(|| request.member.clone());
        }
        let reply = match resolved {
            Some(resolved) => {
                self.update_streams_member(&mut editor, soft_state, request, &resolved)
            }
            None => self.leave_streams_group(&mut editor, soft_state, request),
        };
        Ok((editor.records, reply))
    }

    fn update_streams_member(
        &mut self,
        editor: &mut GroupEditor<'_, StreamsGroup>,
        soft_state: &mut StreamsSoftState,
        request: &StreamsHeartbeat,
        resolved: &ResolvedTopology,
    ) -> StreamsReply {
        let id = &request.member;
        let was_empty = editor.group.members.is_empty();
        let previous_assignment = editor.group.members.get(id);
        let previous_assignment = previous_assignment.map(|member| member.current.assigned.clone());
        let metadata_changed = self.update_streams_metadata(editor, soft_state, request);
        if editor.group.topology.is_none() {
            editor.apply(StreamsChange::Topology(Some(resolved.topology.clone())));
        }

        let progress = soft_state.progress.entry(id.clone()).or_default();
        for (known, reported) in [
            (&mut progress.offsets, &request.offsets),
            (&mut progress.ends, &request.end_offsets),
        ] {
            if let Some(reported) = reported {
                known.clone_from(reported);
            }
        }

        let configs = assignment_configs(&request.config);
        let validated = resolved
            .plan
            .as_ref()
            .map_or(-1, |_| resolved.topology.epoch);
        let previous = &editor.group.epoch;
        let is_same = previous.topics_hash == resolved.hash
            && previous.validated_topology == validated
            && previous.configs == configs;
        if metadata_changed || !is_same {
            editor.bump_epoch(|epoch| {
                epoch.topics_hash = resolved.hash;
                epoch.validated_topology = validated;
                epoch.configs = configs;
            });
        }

        let delay = request.config.initial_rebalance_delay_ms;
        if was_empty && delay > 0 {
            soft_state.initial_delay_until = Some(self.after(delay));
        }

        let mut statuses = resolved.statuses.clone();
        let delayed = self.assign_tasks(editor, soft_state, &request.config, resolved);
        if let Some(message) = delayed {
            // This status goes before the statuses about topics.
            let is_member_status =
                |(status, _): &(StreamsStatus, String)| *status == StreamsStatus::StaleTopology;
            let at = statuses
                .iter()
                .take_while(|status| is_member_status(status))
                .count();
            statuses.insert(at, (StreamsStatus::AssignmentDelayed, message.into()));
        }

        let epoch = editor.group.target_epoch;
        let target = &editor.group.members[id].target;
        let owned = request.owned.as_ref();
        let current = reconcile(editor.group, id, epoch, target, owned);
        if current != editor.group.members[id].current {
            // The member made progress, so its next revocation gets a full timeout.
            let revocation = Timer::Revocation(editor.id.clone(), id.clone());
            self.timers.cancel(&revocation);
            editor.apply(StreamsChange::Current(id.clone(), Some(current.clone())));
        }

        let member = &editor.group.members[id];
        self.reset_streams_timers(editor.id, id, member, request.config.session_timeout_ms);
        if let Some(requester) = &soft_state.shutdown_requested_by {
            let message = format!(
                "Streams group member {requester} encountered a fatal error and requested a shutdown for the entire application."
            );
            statuses.push((StreamsStatus::ShutdownApplication, message));
        }
        statuses.extend(missing_tags(&member.about, request));

        let partitions = resolved.plan.as_ref().map(|plan| &plan.partitions);
        let endpoints = editor
            .group
            .endpoints(partitions.unwrap_or(&BTreeMap::new()));
        let endpoints_epoch = endpoints_epoch(&endpoints);

        // Also resend the assignment if the owned tasks differ from it: a response may have been
        // lost.
        let sends_assignment = request.epoch == 0
            || previous_assignment.as_ref() != Some(&current.assigned)
            || owned.is_some_and(|owned| *owned != current.assigned);
        StreamsReply {
            member: id.clone(),
            epoch: current.epoch,
            statuses,
            assignment: sends_assignment.then_some(current.assigned),
            endpoints: (endpoints_epoch != request.endpoints_epoch).then_some(endpoints),
            endpoints_epoch,
            missing: resolved.missing.clone(),
            ..StreamsReply::default()
        }
    }

    /// Updates a member's metadata and returns whether the group needs a new assignment. A static
    /// member inherits the state of its previous member id.
    fn update_streams_metadata(
        &mut self,
        editor: &mut GroupEditor<'_, StreamsGroup>,
        soft_state: &mut StreamsSoftState,
        request: &StreamsHeartbeat,
    ) -> bool {
        let id = &request.member;
        let instance_id = request.instance.as_ref();
        let old = instance_id.and_then(|instance| editor.group.static_member(instance));
        if let Some(old) = old.filter(|old| *old != id).cloned() {
            let member = editor.group.members[&old].clone();
            self.cancel_streams_timers(editor.id, &old);
            editor.tombstone_member(&old);
            soft_state.progress.remove(&old);
            editor.apply(StreamsChange::About(id.clone(), Some(member.about)));
            editor.apply(StreamsChange::Target(id.clone(), Some(member.target)));
            let current = StreamsAssignment {
                epoch: 0,
                previous_epoch: 0,
                ..member.current
            };
            editor.apply(StreamsChange::Current(id.clone(), Some(current)));
        }

        let known = editor.group.members.get(id).map(|member| &member.about);
        let is_new = known.is_none();
        let previous = known.cloned().unwrap_or_default();
        let metadata = merge_metadata(&previous, request);
        let affects_assignment = is_new
            || previous.topology_epoch != metadata.topology_epoch
            || previous.process != metadata.process
            || previous.rack != metadata.rack
            || previous.tags != metadata.tags;
        if is_new || metadata != previous {
            editor.apply(StreamsChange::About(id.clone(), Some(metadata)));
        }
        affects_assignment
    }

    /// Computes a new target assignment if the group epoch has advanced. Returns the reason if that
    /// is delayed.
    fn assign_tasks(
        &self,
        editor: &mut GroupEditor<'_, StreamsGroup>,
        soft_state: &mut StreamsSoftState,
        config: &StreamsConfig,
        resolved: &ResolvedTopology,
    ) -> Option<&'static str> {
        if soft_state
            .initial_delay_until
            .is_some_and(|until| self.now.tick < until)
        {
            return Some("Assignment delayed due to the configured initial rebalance delay.");
        }

        soft_state.initial_delay_until = None;
        let epoch = editor.group.epoch.epoch;
        if editor.group.target_epoch >= epoch {
            return None;
        }
        let next = soft_state
            .assigned_at
            .map(|at| at.after_ms(config.assignment_interval_ms));
        if next.is_some_and(|next| self.now.tick < next) {
            return Some("Assignment delayed due to the configured assignment interval.");
        }

        let worker = |(id, member): (&MemberId, &StreamsMember)| {
            let offsets = soft_state
                .progress
                .get(id)
                .map(|entry| entry.offsets.clone());
            let worker = MemberSpec {
                process: Arc::clone(&member.about.process),
                target: member.target.clone(),
                offsets: offsets.unwrap_or_default(),
            };
            (id.clone(), worker)
        };
        let workers = editor.group.members.iter().map(worker).collect();
        // No task can run until the topics are ready.
        let tasks = resolved.plan.as_ref().map(|plan| &plan.tasks);
        let tasks = tasks.unwrap_or(const { &BTreeMap::new() });
        for (id, target) in assign(&workers, tasks, config.standby_replicas) {
            if editor.group.members[&id].target != target {
                editor.apply(StreamsChange::Target(id, Some(target)));
            }
        }

        editor.apply(StreamsChange::TargetEpoch(Some(epoch)));
        soft_state.assigned_at = Some(self.now.tick);
        None
    }

    fn leave_streams_group(
        &mut self,
        editor: &mut GroupEditor<'_, StreamsGroup>,
        soft_state: &mut StreamsSoftState,
        request: &StreamsHeartbeat,
    ) -> StreamsReply {
        let id = &request.member;
        if request.epoch == STATIC_LEAVE_EPOCH {
            // The static member keeps its assignment until its session expires.
            let current = &editor.group.members[id].current;
            let assigned = current.assigned.clone();
            let current = StreamsAssignment {
                epoch: STATIC_LEAVE_EPOCH,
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
            editor.apply(StreamsChange::Current(id.clone(), Some(current)));
        } else {
            self.cancel_streams_timers(editor.id, id);
            editor.remove(id, soft_state);
        }

        StreamsReply {
            member: id.clone(),
            epoch: request.epoch,
            ..StreamsReply::default()
        }
    }

    /// Gives every member a full session timeout to reconnect.
    pub(super) fn reset_streams_group_timers(&mut self, id: &GroupId, group: &StreamsGroup) {
        let timeout_ms = self.config.streams.session_timeout_ms;
        for (member_id, member) in &group.members {
            self.reset_streams_timers(id, member_id, member, timeout_ms);
        }
    }

    /// Restarts a member's session timer, and starts the revocation timer if it must revoke tasks.
    fn reset_streams_timers(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        member: &StreamsMember,
        session_timeout_ms: u64,
    ) {
        let session = Timer::Session(group.clone(), id.clone());
        let deadline = self.after(session_timeout_ms);
        self.timers.set(session, deadline);
        let revocation = Timer::Revocation(group.clone(), id.clone());
        if member.current.state != StreamsState::Unrevoked {
            self.timers.cancel(&revocation);
        } else if !self.timers.is_set(&revocation) {
            let timeout_ms = u64::try_from(member.about.rebalance_timeout_ms).unwrap_or(0);
            let deadline = self.after(timeout_ms);
            self.timers.set(revocation, deadline);
        }
    }

    fn cancel_streams_timers(&mut self, group: &GroupId, id: &MemberId) {
        for timer in [Timer::Session, Timer::Revocation] {
            self.timers.cancel(&timer(group.clone(), id.clone()));
        }
    }

    /// Removes a member that timed out. The group remains even if it is empty.
    pub(super) fn expire_streams_member(
        &mut self,
        group: &mut StreamsGroup,
        soft_state: &mut StreamsSoftState,
        id: &GroupId,
        member: &MemberId,
    ) {
        if !group.members.contains_key(member) {
            return;
        }
        let mut editor = GroupEditor {
            id,
            group,
            records: Vec::new(),
        };
        self.cancel_streams_timers(id, member);
        editor.remove(member, soft_state);
        self.append(editor.records, FollowUp::None);
    }
}

/// The effective topology, resolved against the current topic metadata.
struct ResolvedTopology {
    topology: Topology,
    /// `None` if topics are missing or wrongly partitioned.
    plan: Option<Plan>,
    missing: Vec<crate::streams::NewTopic>,
    statuses: Vec<(StreamsStatus, String)>,
    /// A hash of the topic metadata, used to detect changes.
    hash: i64,
}

impl ResolvedTopology {
    fn resolve(
        group: &StreamsGroup,
        request: &StreamsHeartbeat,
        topics: &dyn Topics,
    ) -> Result<Self, Rejection> {
        let (topology, statuses) = effective_topology(group, request)?;
        let count = |name: &TopicName| topics.find(name).map(|(_, count)| count);
        let mut resolved = Self {
            hash: topics_hash(topology.topics().filter_map(|name| topics.find(name))),
            topology,
            plan: None,
            missing: Vec::new(),
            statuses,
        };

        match plan(&resolved.topology, count) {
            Ok(plan) if plan.missing.is_empty() => {
                check_tasks(&plan, request)?;
                resolved.plan = Some(plan);
            }
            Ok(plan) => {
                let names = plan.missing.iter().map(|topic| &topic.name);
                let names = crate::streams::summary(names);
                let message = format!("Internal topics are missing: {names}");
                resolved
                    .statuses
                    .push((StreamsStatus::MissingInternalTopics, message));
                resolved.missing = plan.missing;
            }
            Err(TopologyError::MissingSources(message)) => {
                resolved
                    .statuses
                    .push((StreamsStatus::MissingSourceTopics, message));
            }
            Err(TopologyError::WrongPartitions(message)) => {
                let status = StreamsStatus::IncorrectlyPartitionedTopics;
                resolved.statuses.push((status, message));
            }
            Err(TopologyError::Invalid(message)) => {
                return reject(ErrorCode::StreamsInvalidTopology, message);
            }
        }
        Ok(resolved)
    }
}

/// The group's topology, or the request's if the group has none yet.
fn effective_topology(
    group: &StreamsGroup,
    request: &StreamsHeartbeat,
) -> Result<(Topology, Vec<(StreamsStatus, String)>), Rejection> {
    let Some(group_topology) = &group.topology else {
        let requested = request.topology.clone();
        let no_topology = || {
            (
                ErrorCode::InvalidRequest,
                "The group has no topology.".into(),
            )
        };
        return Ok((requested.ok_or_else(no_topology)?, Vec::new()));
    };

    let known = group.members.get(&request.member);
    let known = known.map_or(group_topology.epoch, |member| member.about.topology_epoch);
    let member_topology_epoch = request.topology.as_ref().map_or(known, |entry| entry.epoch);
    if let Some(requested) = &request.topology
        && requested.epoch >= group_topology.epoch
        && requested != group_topology
    {
        return reject(
            ErrorCode::InvalidRequest,
            "Topology updates are not supported yet.",
        );
    }

    let mut statuses = Vec::new();
    if member_topology_epoch < group_topology.epoch {
        let message = format!(
            "The member's topology epoch {member_topology_epoch} is behind the group's topology epoch {}.",
            group_topology.epoch
        );
        statuses.push((StreamsStatus::StaleTopology, message));
    }
    Ok((group_topology.clone(), statuses))
}

/// Validates a heartbeat with Kafka's checks and error messages.
fn validate_request(request: &StreamsHeartbeat) -> Result<(), Rejection> {
    let invalid = |message: &str| reject(ErrorCode::InvalidRequest, message);
    let topology = request.topology.as_ref();
    let subtopologies = topology.into_iter().flat_map(|entry| &entry.subtopologies);
    if { subtopologies.clone() }.any(|entry| !entry.source_patterns.is_empty()) {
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
    if request.epoch < STATIC_LEAVE_EPOCH {
        let message = format!(
            "MemberEpoch is {}, but must be greater than or equal to -2.",
            request.epoch
        );
        return invalid(&message);
    }
    if request.epoch == STATIC_LEAVE_EPOCH && request.instance.is_none() {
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
    for changelog in subtopologies.flat_map(|entry| &entry.changelogs) {
        if changelog.partitions != 0 {
            let message = format!(
                "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                changelog.name, changelog.partitions
            );
            return reject(ErrorCode::StreamsInvalidTopology, message);
        }
    }
    Ok(())
}

/// Validates the member's id, group instance id and epoch, and the group's size limit.
fn check_member(group: &StreamsGroup, request: &StreamsHeartbeat) -> Result<(), Rejection> {
    let id = &request.member;
    let unknown = || {
        let message = format!("Member {id} is not a member of group {}.", request.group);
        (ErrorCode::UnknownMemberId, message)
    };
    let known = group.members.get(id);

    if let Some(instance) = &request.instance {
        let owner = group.static_member(instance);
        match owner {
            Some(owner) if owner != id && request.epoch != 0 => {
                let message = format!(
                    "Static member {id} with instance id {instance} was fenced by member {owner}."
                );
                return reject(ErrorCode::FencedInstanceId, message);
            }
            Some(owner) if owner != id => {
                if group.members[owner].current.epoch == STATIC_LEAVE_EPOCH {
                    return Ok(());
                }
                let message = format!(
                    "Static member {id} with instance id {instance} cannot join the group because the instance id is owned by {owner} member."
                );
                return reject(ErrorCode::UnreleasedInstanceId, message);
            }
            None if request.epoch != 0 => {
                let message = format!("Instance id {instance} is unknown.");
                return reject(ErrorCode::UnknownMemberId, message);
            }
            Some(_) | None => {}
        }
    }

    match known {
        None if request.epoch != 0 => Err(unknown()),
        None if group.members.len() >= request.config.members_max => {
            let message = format!(
                "The streams group has reached its maximum capacity of {} members.",
                request.config.members_max
            );
            reject(ErrorCode::GroupMaxSizeReached, message)
        }
        None => Ok(()),
        Some(member) => check_epoch(member, request),
    }
}

/// Validates an offset commit. A member may use an older epoch if it has owned the tasks since
/// then. Any client may commit to an empty group.
pub(super) fn check_streams_commit(
    group: &StreamsGroup,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ErrorCode> {
    /// First version that members of this protocol use.
    const STALE_EPOCH_VERSION: i16 = 9;
    let epoch = request.generation.0;
    if request.needs_no_member(group.members.len(), is_transactional) {
        return Ok(());
    }

    let member = group.members.get(&request.member);
    let member = member.ok_or(ErrorCode::UnknownMemberId)?;
    let is_old_version = request.api_version < STALE_EPOCH_VERSION;
    if is_old_version && !is_transactional {
        return Err(ErrorCode::UnsupportedVersion);
    }

    let committed = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|commit| (&topic.name, commit.partition.0))
    });
    let current = member.current.epoch;
    if epoch == current
        || epoch < current && { committed }.all(|(topic, partition)| {
            group.has_owned_since(&request.member, epoch, topic, partition)
        })
    {
        Ok(())
    } else if is_old_version {
        Err(ErrorCode::IllegalGeneration)
    } else {
        Err(ErrorCode::StaleMemberEpoch)
    }
}

/// Validates the member epoch. The previous epoch is accepted after a lost response, if the member
/// owns only tasks that are still assigned to it.
fn check_epoch(member: &StreamsMember, request: &StreamsHeartbeat) -> Result<(), Rejection> {
    let current = &member.current;
    if request.epoch <= 0 || request.epoch == current.epoch {
        return Ok(());
    }

    let owned = request.owned.as_ref();
    let missed_response = request.epoch == current.previous_epoch
        && owned.is_some_and(|owned| owned.is_subset(&current.assigned));
    if missed_response {
        return Ok(());
    }

    let side = if request.epoch > current.epoch {
        "greater"
    } else {
        "smaller"
    };
    let message = format!(
        "The streams group member has a {side} member epoch ({}) than the one known by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
        request.epoch, current.epoch
    );
    reject(ErrorCode::FencedMemberEpoch, message)
}

/// Checks that the tasks that a member reports exist in the topology.
fn check_tasks(plan: &Plan, request: &StreamsHeartbeat) -> Result<(), Rejection> {
    for (subtopology, partition) in request.owned.iter().flat_map(Tasks::all) {
        let message = match plan.tasks.get(subtopology) {
            None => format!("Subtopology {subtopology} does not exist in the topology."),
            Some((count, _)) if !(0..*count).contains(partition) => format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {count}"
            ),
            Some(_) => continue,
        };
        return reject(ErrorCode::InvalidRequest, message);
    }
    Ok(())
}

/// Merges a heartbeat's fields into the member's previous metadata.
fn merge_metadata(
    previous: &StreamsMemberMetadata,
    request: &StreamsHeartbeat,
) -> StreamsMemberMetadata {
    let is_joining = request.epoch == 0;
    let endpoint = request.endpoint.clone();
    let process = request.process.clone();
    StreamsMemberMetadata {
        instance: request
            .instance
            .clone()
            .or_else(|| previous.instance.clone()),
        rack: request.rack.clone().or_else(|| previous.rack.clone()),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(previous.rebalance_timeout_ms),
        topology_epoch: request
            .topology
            .as_ref()
            .map_or(previous.topology_epoch, |topology| topology.epoch),
        process: process.unwrap_or_else(|| Arc::clone(&previous.process)),
        endpoint: endpoint.or_else(|| previous.endpoint.clone().filter(|_| !is_joining)),
        tags: request
            .tags
            .clone()
            .unwrap_or_else(|| previous.tags.clone()),
    }
}

/// The settings whose change triggers a new assignment, under Kafka's names.
fn assignment_configs(config: &StreamsConfig) -> StringMap {
    let mut configs = StringMap::from([(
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
    metadata: &StreamsMemberMetadata,
    request: &StreamsHeartbeat,
) -> Option<(StreamsStatus, String)> {
    let required = request.config.rack_tags.iter();
    let missing: Vec<&str> = required
        .map(String::as_str)
        .filter(|tag| !metadata.tags.contains_key(*tag))
        .collect();
    let is_reported = request.reads_tags_status && !missing.is_empty();
    is_reported.then(|| {
        let message = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        );
        (StreamsStatus::MissingClientTags, message)
    })
}

/// Hashes the endpoints to detect a member's stale copy. Returns 0 if there are none.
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
