//! A node's cluster membership: drives `thalweg_cluster` in virtual time, as the broker does in
//! real time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_cluster::balancer::MoveThrottle;
use thalweg_cluster::discovery::{Discovery, ProbeResult, Step, Wish};
use thalweg_cluster::local_replicas::{
    LogSettings, Slice, completed_reassignments, drop_removed, reconcile_slice,
};
use thalweg_cluster::message::{
    ControllerCommand, ControllerReply, Join, Joined, Moved, MovedPartition, Question, Refused,
    RegisterAs, SoleVotersWanted, uuid,
};
use thalweg_cluster::metadata_log::{self, METADATA_PARTITION};
use thalweg_cluster::node_recovery::{Event, drop_obsolete};
use thalweg_cluster::preferred::{Preferred, transfer_leadership};
use thalweg_cluster::reassignment::{self, Obsolete};
use thalweg_cluster::rollback::StoredHistory;
use thalweg_cluster::unclean::LogEnds;
use thalweg_cluster::upkeep::Brokers;
use thalweg_cluster::{Follower, MetadataEvent, controller, damage};
use thalweg_log::{GroupId, LogConfig};
use thalweg_metadata::image::{FOUNDING_REPLICA, TopicImage};
use thalweg_metadata::record::{BrokerRegistered, Role};
use thalweg_metadata::{MetadataChanges, MetadataImage, MetadataRecord};
use thalweg_model::{
    BrokerId, ErrorCode, LeaderEpoch, Now, Offset, ReplicaId, Tick, TopicPartition, Uuid,
};
use thalweg_replica::{CacheLimits, LogEnd, PartitionSpec};

use super::metadata::{Command, Metadata, Requester};
use super::tiered::is_tiered;
use super::{Output, Running, SaveFaults, SimNode, TierSettings};
use crate::control_message::{ClusterName, ControlMessage};

/// How long a node without data waits for the responses of one discovery round.
const DISCOVERY_ROUND_MS: u64 = 200;

/// The timeout of a request to the controller.
const REQUEST_TIMEOUT_MS: u64 = 2_000;

/// How often a node advances its reassignments.
const REASSIGNMENT_INTERVAL_MS: u64 = 100;

/// How often a node checks for lost replicas and for preferred leaders.
const MAINTENANCE_INTERVAL_MS: u64 = 1_000;

/// Few enough for snapshots in most runs.
const SNAPSHOT_RECORDS_MIN: i64 = 20;

/// How long the preferred leader must have been in sync to get a partition back.
const PREFERRED_AFTER: Duration = Duration::from_secs(2);

/// A node's settings, and the contents of its data directory other than logs.
#[derive(Clone, Debug)]
pub(super) struct NodeProfile {
    /// The directory's id.
    pub(super) directory: Uuid,
    /// The cluster that the directory belongs to.
    pub(super) cluster: Option<ClusterName>,
    pub(super) role: Role,
    pub(super) rack: Option<u64>,
    /// The nodes that may vote: those at the addresses in the settings.
    pub(super) nodes: Vec<BrokerId>,
    /// Settings of all topics.
    pub(super) log: LogConfig,
    /// The partition count of the offsets topic.
    pub(super) offsets_partitions: u8,
    pub(super) tiering: Option<TierSettings>,
    /// `leader.replication.throttled.rate`, for all partitions.
    pub(super) throttle: Option<u64>,
    /// Set if user topics have write caching.
    pub(super) cache_limits: Option<CacheLimits>,
    /// `replica.lag.time.max.ms`, unless it is the default.
    pub(super) lag_ms_max: Option<u64>,
    /// The disk may hold replicas of topics whose deletion was trimmed from the metadata log.
    pub(super) was_restored: bool,
    /// The replica of the metadata log that the node has restarted to discard.
    pub(super) discarded_replica: Option<ReplicaId>,
    /// The history file.
    pub(super) history: Option<StoredHistory>,
    /// A history was saved after a witness had proven the last restore.
    pub(super) has_stored_proof: bool,
    pub(super) save_faults: SaveFaults,
    /// The node has restarted to recover the metadata quorum, and gives up these nodes.
    pub(super) recovers_without: Option<BTreeSet<BrokerId>>,
}

impl NodeProfile {
    pub(super) fn save_history(&mut self, bytes: Vec<u8>) {
        self.history = Some(StoredHistory {
            bytes,
            is_copy: false,
            has_stayed_mounted: true,
        });
    }

    /// The preferences that a node announces while it looks for a cluster.
    fn discovery_preferences(&self) -> Wish {
        Wish {
            addresses: self.nodes.iter().map(ToString::to_string).collect(),
            only_joins: self.cluster.is_some() || self.role == Role::Broker,
            cluster_id: None,
        }
    }
}

/// A node's progress in joining its cluster.
#[derive(Debug)]
enum Stage {
    /// It has no data, and is looking for a cluster.
    Discovering(Box<DiscoveryState>),
    /// It has a replica of the metadata log, and waits until that contains its registration.
    Registering,
    /// It applies the metadata image.
    Serving,
}

/// The state of cluster discovery, which runs in rounds.
#[derive(Debug)]
struct DiscoveryState {
    search: Discovery,
    round: u64,
    deadline: Tick,
    responded: BTreeSet<BrokerId>,
}

/// The kind of a request to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    Join,
    Register,
    /// Requests the controller's applied offset, at the given time. Local leaders may change their
    /// replica sets once this node has applied as much.
    ReassignmentLease(Tick),
    CompleteReassignment,
    SoleVoters,
    Damaged,
}

/// A request to the controller that awaits its response.
#[derive(Debug)]
struct PendingRequest {
    kind: RequestKind,
    deadline: Tick,
}

/// A node's membership state.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) profile: NodeProfile,
    /// A random id of this process start.
    pub(super) incarnation: Uuid,
    stage: Stage,
    /// The node that is assumed to be the controller.
    controller: BrokerId,
    pending: BTreeMap<u64, PendingRequest>,
    last_request_id: u64,
    /// Replica changes are allowed for a while after this time, once the node has applied this
    /// offset.
    reassignment_lease: Option<(Tick, Offset)>,
    obsolete: Obsolete,
    preferred: Preferred,
    pub(super) move_throttle: MoveThrottle,
    reassignments_due: Tick,
    maintenance_due: Tick,
    /// The broker sets for which replica maintenance last completed, and for which it is in flight.
    pub(super) maintained_for: Option<Brokers>,
    pub(super) maintaining_for: Option<Brokers>,
}

impl Member {
    pub(super) fn new(id: BrokerId, profile: NodeProfile, incarnation: Uuid) -> Self {
        let mut search = Discovery::new(id, profile.discovery_preferences());
        if profile.nodes.contains(&id) {
            search.record(&id.to_string(), ProbeResult::Itself);
        }

        // A response goes to the connection of its request, which a restart closes. Each process
        // therefore has its own numbers, and ignores the responses to an earlier one.
        let base = u128::from_be_bytes(*incarnation.as_bytes());
        let base = u64::try_from(base >> 96).expect("it has 32 bits");
        let discovery = DiscoveryState {
            search,
            round: base,
            deadline: Tick(0),
            responded: BTreeSet::new(),
        };

        Self {
            profile,
            incarnation,
            stage: Stage::Discovering(Box::new(discovery)),
            controller: id,
            pending: BTreeMap::new(),
            last_request_id: base,
            reassignment_lease: None,
            obsolete: Obsolete::default(),
            preferred: Preferred::default(),
            move_throttle: MoveThrottle::default(),
            reassignments_due: Tick(0),
            maintenance_due: Tick(0),
            maintained_for: None,
            maintaining_for: None,
        }
    }

    fn try_next_controller(&mut self) {
        let nodes = &self.profile.nodes;
        let at = nodes.iter().position(|&node| node == self.controller);
        let next = at.map_or(0, |at| (at + 1) % nodes.len());
        self.controller = nodes[next];
    }

    fn has_pending(&self, matches: impl Fn(RequestKind) -> bool) -> bool {
        self.pending.values().any(|request| matches(request.kind))
    }
}

impl SimNode {
    pub(crate) fn on_control_message(&mut self, from: BrokerId, message: ControlMessage, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.on_control_message(from, message, now);
        }
        self.persist_profile();
    }

    /// Runs the periodic work of recovery, membership and tiering.
    pub(super) fn tick_member(&mut self, now: Now) {
        if let Some(running) = &mut self.running {
            running.finish_save(now);
            running.on_recovery_event(Event::Tick, now);
            running.note_trusted();
            running.tick_member(now);
            running.run_tiering(now);
        }
        self.persist_profile();
    }

    /// Saves the profile of the running process, so that it survives a crash.
    pub(super) fn persist_profile(&mut self) {
        let running = self.running.as_ref();
        if let Some(member) = running.and_then(|running| running.member.as_ref()) {
            self.profile = Some(member.profile.clone());
        }
    }

    /// The stored profile, and the copy that a running process has.
    pub(super) fn profiles(&mut self) -> impl Iterator<Item = &mut NodeProfile> {
        let member = self.running.as_mut().and_then(|it| it.member.as_mut());
        let running = member.map(|member| &mut member.profile);
        running.into_iter().chain(&mut self.profile)
    }

    /// The founding id of the node's cluster, if the node runs with a metadata log.
    pub(crate) fn founding_id(&self) -> Option<Uuid> {
        self.image()?;
        Some(self.profile.as_ref()?.cluster.as_ref()?.founding)
    }

    /// The id of the node's data directory.
    pub(crate) fn directory(&self) -> Option<Uuid> {
        Some(self.profile.as_ref()?.directory)
    }

    /// The epoch in which the node leads a partition, and the size of its ISR.
    pub(crate) fn epoch_and_isr_size(
        &self,
        partition: TopicPartition,
    ) -> Option<(LeaderEpoch, usize)> {
        let shard = &self.running.as_ref()?.shard;
        let (group, _) = shard.local_replica(partition)?;
        Some((shard.leader_epoch(group)?, shard.in_sync(group)?.len()))
    }

    /// Whether the node may have requested to become a sole voter: it is down, a partner is down,
    /// or the request is pending.
    pub(crate) fn may_take_over(&self) -> bool {
        self.running.as_ref().is_none_or(|running| {
            let mut paired = running.shard.paired_replicas();
            let awaits_takeover =
                |member: &Member| member.has_pending(|kind| kind == RequestKind::SoleVoters);
            paired.any(|replica| replica.is_partner_down)
                || running.member.as_ref().is_some_and(awaits_takeover)
        })
    }

    /// Whether the node is considered unable to write.
    pub(crate) fn is_degraded(&self) -> bool {
        let shard = self.running.as_ref().map(|running| &running.shard);
        shard.is_some_and(|shard| shard.disk_problem().is_some())
    }

    pub(crate) fn replica_end(&self, partition: TopicPartition) -> Option<LogEnd> {
        let shard = &self.running.as_ref()?.shard;
        shard.log_end(shard.local_replica(partition)?.0)
    }

    /// Requests the replacement of a corrupt replica, if the other replicas' log `ends` allow it.
    pub(crate) fn request_replacement(
        &mut self,
        partition: TopicPartition,
        ends: &[LogEnd],
        at: Tick,
    ) {
        let (now, known) = (
            self.clock(at),
            self.image().zip(self.replica_end(partition)),
        );
        let corrupt =
            known.and_then(|(image, own)| damage::replacement(image, (partition, &own), ends));
        if let Some((running, corrupt)) = self.running.as_mut().zip(corrupt) {
            running.request_once(
                RequestKind::Damaged,
                ControllerCommand::Corrupt(corrupt),
                now,
            );
        }
    }

    /// The node's applied offset in the metadata log. `None` until it has caught up after its
    /// start.
    pub(crate) fn applied(&self) -> Option<Offset> {
        let metadata = self.running.as_ref()?.metadata.as_ref()?;
        let follower = &metadata.follower;
        follower.is_current().then(|| follower.applied())
    }
}

impl Running {
    /// Starts membership. A metadata log on the disk means that the node already belongs to a
    /// cluster.
    pub(super) fn start_member(&mut self, now: Now) {
        reassignment::forbid(&mut self.shard);
        if let Some(profile) = self.member.as_ref().map(|member| &member.profile) {
            self.shard.set_throttle_rate(profile.throttle);
            if let Some(lag_ms_max) = profile.lag_ms_max {
                self.shard.set_lag_max(lag_ms_max);
            }
        }
        let discarded_replica = self
            .member
            .as_ref()
            .and_then(|member| member.profile.discarded_replica);
        metadata_log::set_aside(&mut self.shard, discarded_replica);
        if let Some(incarnation) = self.member.as_ref().map(|member| member.incarnation) {
            self.start_recovery(incarnation, now);
        }
        if let Some((_, spec)) = metadata_log::find(&self.shard) {
            self.open_metadata_log(spec, now);
        }
    }

    /// Adds the node's replica of the metadata log, and begins registration.
    fn open_metadata_log(&mut self, mut spec: PartitionSpec, now: Now) {
        let Some(member) = &mut self.member else {
            return;
        };
        let founder = spec.voters.first().map_or(self.id, |&(_, founder)| founder);
        spec.config.segment_bytes = member.profile.log.segment_bytes;
        let group = self.shard.add(spec, now);
        metadata_log::locate_members(&mut self.shard, group, founder);
        self.groups.insert(METADATA_PARTITION, group);
        let follower = Follower::new(self.id, member.incarnation);
        self.metadata = Some(Metadata::new(group, follower));
        member.stage = Stage::Registering;
    }

    fn tick_member(&mut self, now: Now) {
        let Some(member) = &mut self.member else {
            return;
        };
        if self
            .outputs
            .iter()
            .any(|it| matches!(it, Output::Restart(_)))
        {
            return;
        }
        let pending_before = member.pending.len();
        member
            .pending
            .retain(|_, request| request.deadline > now.tick);
        if member.pending.len() < pending_before {
            member.try_next_controller();
        }
        match &member.stage {
            Stage::Discovering(_) => self.discover(now),
            Stage::Registering => self.register(now),
            Stage::Serving => self.serve_as_member(now),
        }
    }

    /// Evaluates the last discovery round and starts the next.
    fn discover(&mut self, now: Now) {
        let Some(member) = &mut self.member else {
            return;
        };
        let Stage::Discovering(discovery) = &mut member.stage else {
            return;
        };
        if now.tick < discovery.deadline {
            return;
        }

        let others = member.profile.nodes.iter().filter(|&&node| node != self.id);
        for silent in others
            .clone()
            .filter(|peer| !discovery.responded.contains(peer))
        {
            discovery.search.forget(&silent.to_string());
        }

        discovery.responded.clear();
        discovery.round += 1;
        discovery.deadline = now.tick.after_ms(DISCOVERY_ROUND_MS);
        let round = discovery.round;
        for &to in others {
            let message = ControlMessage::WhoIsThere { round };
            self.outputs.push(Output::Control { to, message });
        }

        match discovery.search.next() {
            Step::Wait(_) => {}
            Step::Found => {
                let founding = metadata_log::spec(FOUNDING_REPLICA, self.id);
                self.open_metadata_log(founding, now);
            }
            Step::Join(_) if member.has_pending(|kind| kind == RequestKind::Join) => {}
            Step::Join(_) => {
                if member.controller == self.id {
                    member.try_next_controller();
                }
                let join = Join {
                    node: self.id.0,
                    directory: member.profile.directory.as_bytes().to_vec().into(),
                    address: String::new(),
                    role: member.profile.role.code(),
                    bucket: None,
                    incarnation: Vec::new().into(),
                    format: 0,
                };
                self.send_to_controller(
                    RequestKind::Join,
                    Some(ControllerCommand::Join(join)),
                    now,
                );
            }
            Step::GiveUp(reason) => self.failed = Some(reason),
        }
    }

    /// Bootstraps the cluster if there is none, and registers this node.
    fn register(&mut self, now: Now) {
        let (Some(member), Some(metadata)) = (&mut self.member, &self.metadata) else {
            return;
        };

        let (group, image) = (metadata.group, metadata.follower.image());
        if metadata.follower.is_current() {
            member.stage = Stage::Serving;
            return;
        }

        let is_first =
            self.shard.local_replica(METADATA_PARTITION) == Some((group, FOUNDING_REPLICA));
        if is_first && self.shard.members(group).len() == 1 && image.cluster_id().is_none() {
            if metadata.is_controller() && !metadata.is_busy() {
                self.submit_command(Requester::Internal, Command::Bootstrap, now);
            }
            return;
        }

        if member.has_pending(|kind| kind == RequestKind::Register) {
            return;
        }

        let directory = (member.profile.directory, is_first);
        let record = MetadataRecord::BrokerRegistered(BrokerRegistered {
            id: self.id,
            incarnation: member.incarnation,
            endpoints: Vec::new(),
            rack: member.profile.rack.map(|rack| rack.to_string().into()),
            directories: controller::directories(image, self.id, directory),
        });

        let record = record.encode().expect("a registration is short");
        let role = member.profile.role.code();
        let request = ControllerCommand::RegisterAs(RegisterAs { record, role });
        self.send_to_controller(RequestKind::Register, Some(request), now);
    }

    /// Sends a request to the controller, unless one of its kind is in flight.
    pub(super) fn request_once(&mut self, kind: RequestKind, request: ControllerCommand, now: Now) {
        if (self.member.as_ref()).is_some_and(|member| !member.has_pending(|it| it == kind)) {
            self.send_to_controller(kind, Some(request), now);
        }
    }

    /// Sends a request to the assumed controller.
    fn send_to_controller(
        &mut self,
        kind: RequestKind,
        request: Option<ControllerCommand>,
        now: Now,
    ) {
        let leads = self.metadata.as_ref().is_some_and(Metadata::is_controller);
        let Some(member) = &mut self.member else {
            return;
        };
        if leads {
            member.controller = self.id;
        }
        member.last_request_id += 1;
        let number = member.last_request_id;
        let deadline = now.tick.after_ms(REQUEST_TIMEOUT_MS);
        member
            .pending
            .insert(number, PendingRequest { kind, deadline });
        let message = ControlMessage::Ask {
            number,
            question: Question { ask: request },
        };
        let to = member.controller;
        self.outputs.push(Output::Control { to, message });
    }

    fn on_control_message(&mut self, from: BrokerId, message: ControlMessage, now: Now) {
        let Some(member) = &mut self.member else {
            return;
        };

        match message {
            ControlMessage::Status(status) => {
                self.on_recovery_event(Event::Status(from, Box::new(status)), now);
            }
            ControlMessage::EndsRequest(requester, partitions) => {
                let ends = LogEnds::of(&self.shard, &partitions);
                let message = ControlMessage::Ends(requester, partitions, ends);
                self.outputs.push(Output::Control { to: from, message });
            }
            ControlMessage::Ends(requester, partitions, ends) => {
                // A response goes to the connection of its request, which a restart closes.
                if requester == member.incarnation {
                    self.on_recovery_event(Event::LogEnds(from, partitions, ends), now);
                }
            }
            ControlMessage::WhoIsThere { round } => {
                let preferences = match &member.stage {
                    Stage::Discovering(discovery) => discovery.search.config().clone(),
                    Stage::Registering | Stage::Serving => Wish::default(),
                };
                let cluster = member.profile.cluster.clone();
                // A node with an empty directory is not a member, even if it once belonged to a
                // cluster.
                let cluster = cluster.filter(|_| !matches!(member.stage, Stage::Discovering(_)));
                let message = ControlMessage::Here {
                    round,
                    cluster,
                    wish: preferences,
                };
                self.outputs.push(Output::Control { to: from, message });
            }
            ControlMessage::Here {
                round,
                cluster,
                wish: preferences,
            } => {
                if let Stage::Discovering(discovery) = &mut member.stage
                    && discovery.round == round
                {
                    discovery.responded.insert(from);
                    let peer = match cluster {
                        Some(ClusterName { id, founding }) => {
                            ProbeResult::Member(from, id, founding)
                        }
                        None => ProbeResult::Seeking(from, preferences),
                    };
                    discovery.search.record(&from.to_string(), peer);
                }
            }
            ControlMessage::Ask {
                number,
                question: request,
            } => {
                let command = match request.ask {
                    Some(ControllerCommand::Join(join)) => Command::Join(join),
                    Some(ControllerCommand::RegisterAs(RegisterAs { record, role })) => {
                        Command::Register(record, Role::from_code(role).unwrap_or_default())
                    }
                    Some(ControllerCommand::Moved(moved)) => Command::CompleteReassignment(moved),
                    Some(ControllerCommand::SoleVoters(wanted)) => {
                        Command::ChooseSoleVoters(wanted)
                    }
                    Some(ControllerCommand::Damaged(damaged)) => Command::ReplaceDamaged(damaged),
                    Some(ControllerCommand::Corrupt(corrupt)) => Command::ReplaceCorrupt(corrupt),
                    None
                    | Some(
                        ControllerCommand::ElectUnclean(_)
                        | ControllerCommand::Register(_)
                        | ControllerCommand::CreateTopicsWith(_)
                        | ControllerCommand::CreateTopics(_)
                        | ControllerCommand::ProducerIds(_)
                        | ControllerCommand::Forward(_),
                    ) => {
                        return self.respond_with_applied_offset(from, number);
                    }
                };
                self.submit_command(Requester::Node(from, number), command, now);
            }
            ControlMessage::Answer {
                number,
                answer: response,
            } => {
                let Some(PendingRequest { kind, .. }) = member.pending.remove(&number) else {
                    return;
                };
                if let RequestKind::ReassignmentLease(requested_at) = kind
                    && let Some(applied) = response.controller_offset()
                {
                    member.reassignment_lease = Some((requested_at, applied));
                    return;
                }
                match response.told {
                    Some(ControllerReply::Joined(joined)) if kind == RequestKind::Join => {
                        self.on_joined(&joined, now);
                    }
                    Some(ControllerReply::Refused(Refused { code, why: reason }))
                        if code == i32::from(ErrorCode::InvalidRegistration.code()) =>
                    {
                        self.failed = Some(reason);
                    }
                    // Several requests may get this response; without the guard, each would skip a
                    // node.
                    Some(ControllerReply::Elsewhere(_)) if from == member.controller => {
                        member.try_next_controller();
                    }
                    // A request that is not known to have succeeded is sent again later.
                    Some(_) | None => {}
                }
            }
        }
    }

    fn on_joined(&mut self, joined: &Joined, now: Now) {
        let Some(member) = &mut self.member else {
            return;
        };
        if !matches!(member.stage, Stage::Discovering(_)) {
            return;
        }
        member.profile.cluster = Some(ClusterName {
            id: joined.cluster_id.clone(),
            founding: uuid(&joined.founding_id).unwrap_or(Uuid::NIL),
        });
        let (replica, founder) = (ReplicaId(joined.replica), BrokerId(joined.founder));
        self.open_metadata_log(metadata_log::spec(replica, founder), now);
    }

    /// Periodic work of a registered node: reassignments, lost replicas and preferred leaders.
    fn serve_as_member(&mut self, now: Now) {
        let (Some(member), Some(metadata)) = (&mut self.member, &self.metadata) else {
            return;
        };

        if !self.shard.has_pending_removals() {
            member.profile.discarded_replica = None;
        }
        let applied = metadata.follower.applied();
        let allowed = member
            .reassignment_lease
            .take_if(|(_, needed)| applied >= *needed);
        if let Some((requested_at, _)) = allowed {
            reassignment::allow(&mut self.shard, requested_at);
        }

        if now.tick >= member.reassignments_due {
            member.reassignments_due = now.tick.after_ms(REASSIGNMENT_INTERVAL_MS);
            self.drive_reassignments(now);
            self.on_recovery_event(Event::TakeoverCheck, now);
            self.report_damage(now);
        }

        let maintenance_due = self
            .member
            .as_mut()
            .map(|member| &mut member.maintenance_due);
        if let Some(due) = maintenance_due.filter(|due| **due <= now.tick) {
            *due = now.tick.after_ms(MAINTENANCE_INTERVAL_MS);
            self.run_maintenance(now);
        }
    }

    fn drive_reassignments(&mut self, now: Now) {
        let (Some(member), Some(metadata)) = (&mut self.member, &self.metadata) else {
            return;
        };

        let image = metadata.follower.image().clone();
        let dropped = drop_obsolete(
            &mut self.shard,
            &metadata.follower,
            &mut member.obsolete,
            now.tick,
        );
        for name in dropped.quarantined {
            self.outputs
                .push(Output::Notice(format!("{name} is quarantined")));
        }
        while let Some(job) = self.shard.take_salvage_job() {
            self.outputs.push(Output::Salvage(Box::new(job)));
        }
        let is_lease_pending =
            member.has_pending(|kind| matches!(kind, RequestKind::ReassignmentLease(_)));
        let is_completion_pending =
            member.has_pending(|kind| kind == RequestKind::CompleteReassignment);
        let is_controller = metadata.is_controller();
        let topics: BTreeSet<_> = dropped
            .removed
            .iter()
            .map(|partition| partition.topic)
            .collect();
        for topic in topics.iter().filter_map(|&topic| image.topic_by_id(topic)) {
            self.apply_topic(topic, &image, now);
        }

        if self.shard.waits_to_change() {
            if is_controller {
                reassignment::allow(&mut self.shard, now.tick);
            } else if !is_lease_pending {
                self.send_to_controller(RequestKind::ReassignmentLease(now.tick), None, now);
            }
        }

        let settled = completed_reassignments(&self.shard, &image);
        if !settled.is_empty() && !is_completion_pending {
            let partitions = settled.iter().map(MovedPartition::from).collect();
            let moved = ControllerCommand::Moved(Moved { partitions });
            self.send_to_controller(RequestKind::CompleteReassignment, Some(moved), now);
        }
    }

    pub(super) fn request_sole_voters(&mut self, wanted: SoleVotersWanted, now: Now) {
        if let Some(member) = &mut self.member
            && !member.has_pending(|kind| kind == RequestKind::SoleVoters)
        {
            if member.controller != self.id && !self.shard.is_node_live(member.controller) {
                member.try_next_controller();
            }
            self.send_to_controller(
                RequestKind::SoleVoters,
                Some(ControllerCommand::SoleVoters(wanted)),
                now,
            );
        }
    }

    /// Most workloads damage a replica only while the others are complete, so only scenarios and
    /// drills name partitions without a leader.
    fn report_damage(&mut self, now: Now) {
        let damaged = self.shard.damaged().map(|replica| replica.partition);
        let led: BTreeSet<_> = damaged.filter(|id| !self.leaderless.contains(id)).collect();
        if let Some(Metadata { follower, .. }) = &self.metadata
            && let Some(report) = damage::report(&mut self.shard, follower, |id| led.contains(&id))
        {
            self.on_recovery_event(Event::Damaged { report, led }, now);
        }
    }

    fn run_maintenance(&mut self, now: Now) {
        let (Some(member), Some(metadata)) = (&mut self.member, &self.metadata) else {
            return;
        };

        let (shard, own, image) = (&self.shard, self.id, metadata.follower.image().clone());
        let due = member
            .preferred
            .due(shard, &image, now.tick, PREFERRED_AFTER);
        let brokers = image.brokers().map(|broker| broker.id);
        let live = brokers.filter(|&broker| broker == own || shard.is_node_live(broker));
        let observed = Brokers::seen(shard, metadata.group, &image, live.collect());

        transfer_leadership(&mut self.shard, &image, &due, now);
        let partitions = member.profile.offsets_partitions;
        let has_offsets = partitions == 0 || image.topic(OFFSETS_TOPIC).is_some();
        if let Some(brokers) = observed
            && member.maintaining_for.is_none()
            && member.maintained_for.as_ref() != Some(&brokers)
        {
            let live = brokers.live().clone();
            member.maintaining_for = Some(brokers);
            self.submit_command(Requester::Maintenance, Command::MaintainReplicas(live), now);
        }

        if self.metadata.as_ref().is_some_and(|state| {
            !state.is_busy() && state.follower.is_snapshot_due(SNAPSHOT_RECORDS_MIN)
        }) {
            self.submit_command(Requester::Internal, Command::Snapshot, now);
        }

        if !has_offsets && self.metadata.as_ref().is_some_and(Metadata::is_controller) {
            self.submit_command(Requester::Internal, Command::CreateOffsets(partitions), now);
        }
    }

    /// Applies newly read metadata to the node's replicas.
    pub(super) fn apply_metadata_events(&mut self, events: Vec<MetadataEvent>, now: Now) {
        let Some(metadata) = &self.metadata else {
            return;
        };
        let (group, image) = (metadata.group, metadata.follower.image().clone());
        if !metadata.follower.is_current() {
            // A voter must know the metadata quorum even before it has caught up.
            metadata_log::apply_quorum(&mut self.shard, group, image.quorum());
        }
        let has_events = !events.is_empty();
        for event in events {
            match event {
                MetadataEvent::Current { removed } => self.apply_image(&removed, &image, now),
                MetadataEvent::Changed(changes) => self.apply_changes(&changes, &image, now),
            }
        }
        if has_events {
            self.outputs.push(Output::ImageChanged);
        }
    }

    fn apply_image(&mut self, removed: &BTreeSet<Uuid>, image: &MetadataImage, now: Now) {
        let Some(group) = self.metadata.as_ref().map(|metadata| metadata.group) else {
            return;
        };

        // Retention runs after the clock's jump, before the topics' settings are known.
        super::retain_all(&mut self.shard, now);
        if let Err(error) = thalweg_cluster::snapshot::check_start(&mut self.shard) {
            self.failed = Some(error.to_string());
        }

        self.mark_deleted_topics(removed);
        let unknown = drop_removed(&mut self.shard, image, removed);
        let was_restored = self
            .member
            .as_ref()
            .is_some_and(|member| member.profile.was_restored);
        if !unknown.is_empty() && !was_restored {
            // Only a committed record creates a replica, and this image includes all of them.
            self.failed = Some(format!("replicas of unknown topics: {unknown:?}"));
        }

        metadata_log::apply_quorum(&mut self.shard, group, image.quorum());
        if let Some(member) = &mut self.member
            && let Some(name) = ClusterName::of(image)
        {
            member.profile.cluster = Some(name);
        }

        for topic in image.topics() {
            self.apply_topic(topic, image, now);
        }
    }

    fn apply_changes(&mut self, changes: &MetadataChanges, image: &MetadataImage, now: Now) {
        if changes.quorum
            && let Some(metadata) = &self.metadata
        {
            metadata_log::apply_quorum(&mut self.shard, metadata.group, image.quorum());
        }

        for topic in &changes.topics_removed {
            for partition in partitions_of(topic) {
                if let Some(group) = self.stop_serving(partition, now) {
                    self.shard.remove(group);
                }
            }
            if let Some(member) = &mut self.member {
                member.obsolete.drop_topic(&mut self.shard, topic.id);
            }
        }

        let touched = changes.topics_created.iter().chain(&changes.topics_changed);
        for topic in touched {
            self.apply_topic(topic, image, now);
        }
    }

    /// Brings a topic's local replicas in line with the image.
    fn apply_topic(&mut self, topic: &TopicImage, image: &MetadataImage, now: Now) {
        let Some(member) = &mut self.member else {
            return;
        };

        let own = image.broker(self.id);
        let directories = own.map_or(&[][..], |own| &own.directories);
        let tiering = member
            .profile
            .tiering
            .filter(|_| is_tiered(image, topic.id));
        let settings = LogSettings {
            config: LogConfig {
                tiering: tiering.map(|tiering| tiering.local),
                ..member.profile.log.clone()
            },
            min_insync_replicas: 1,
        };

        let local = (self.id, directories);
        let mut all = Slice::new(0..topic.partitions.len(), usize::MAX);
        let held = reconcile_slice(&mut self.shard, local, topic, &mut all, &settings, now);
        member.obsolete.schedule_removal(&held.obsolete, now.tick);
        let cache_limits = member.profile.cache_limits;

        for (partition, placement) in partitions_of(topic).zip(held.places) {
            let Some(group) = placement.local_group() else {
                self.stop_serving(partition, now);
                continue;
            };
            self.groups.insert(partition, group);
            self.shard.set_throttled(group, true);
            if &*topic.name == OFFSETS_TOPIC {
                self.offsets_partitions.insert(group);
            } else {
                self.shard.set_write_caching(group, cache_limits);
            }
        }
    }

    fn stop_serving(&mut self, partition: TopicPartition, now: Now) -> Option<GroupId> {
        let group = self.groups.remove(&partition)?;
        self.unload(group, now);
        self.offsets_partitions.remove(&group);
        Some(group)
    }
}

/// The topic that group coordinators keep their state in.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

fn partitions_of(topic: &TopicImage) -> impl Iterator<Item = TopicPartition> {
    topic.indexed().map(|(partition, _)| {
        let topic = topic.id;
        TopicPartition { topic, partition }
    })
}
