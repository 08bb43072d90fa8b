//! A node's metadata image, which follows the metadata log, and its controller, which runs while it
//! leads that log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use thalweg_cluster::message::{
    Answer, ControllerReply, Corrupt, Damaged, Join, Moved, Nothing, Refused, SoleVotersWanted,
};
use thalweg_cluster::rollback::term_of_election;
use thalweg_cluster::{AppendOutcome, Follower, controller};
use thalweg_log::GroupId;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::controller::{
    AlterConfigs, BalanceRequest, BalancerChanges, Bootstrap, ConfigUpdates, CreateTopics,
    CreatedTopic, NewTopic, Outcome, PartitionReassignment, ReassignPartitions, ReplicationFactor,
    ResourceUpdate, TopicReply, TopicTarget, UncleanChoice,
};
use thalweg_metadata::record::{FORMAT, FeatureLevelSet, FormatRaised, Role};
use thalweg_metadata::{Controller, MetadataImage, MetadataRecord};
use thalweg_model::{
    BrokerId, ErrorCode, LeaderEpoch, Now, Offset, ReplicaId, Tick, Timestamp, Uuid,
};
use thalweg_replica::{Acks, AppendError, Appended, DiskProblem, Origin, Ticket};

use super::membership::OFFSETS_TOPIC;
use super::serve::Caller;
use super::{Output, Running, SimNode};
use crate::Random;
use crate::control_message::ControlMessage;
use crate::grants::Grant;
use crate::racks::Placement;
use crate::request::{AdminCall, Reply};

/// The sender of a controller command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Requester {
    /// An operator.
    Client(Caller),
    /// Another node, with its request id.
    Node(BrokerId, u64),
    /// This node's replica maintenance.
    Maintenance,
    /// This node, which needs no response.
    Internal,
}

/// A command for the controller.
#[derive(Clone, Debug)]
pub(super) enum Command {
    /// Writes the first records of a cluster.
    Bootstrap,
    /// Creates the offsets topic with this many partitions.
    CreateOffsets(u8),
    Administer(AdminCall),
    Join(Join),
    /// The second step of admitting or registering a node.
    ChooseVoters(ReplicaId),
    Register(Bytes, Role),
    CompleteReassignment(Moved),
    ChooseSoleVoters(SoleVotersWanted),
    ReplaceDamaged(Damaged),
    ReplaceCorrupt(Corrupt),
    ElectUnclean(UncleanChoice, Timestamp),
    Balance(BalancerChanges),
    RequestBalance(BalanceRequest),
    Snapshot,
    SetFeature(FeatureLevelSet),
    MaintainReplicas(BTreeSet<BrokerId>),
    /// Chooses the bucket, or records the tiered topics.
    RecordTiering,
    RemoveTieredTopic(Uuid),
}

/// The action to take when a command's records are committed.
#[derive(Clone, Debug)]
enum Completion {
    Client(Result<Uuid, ErrorCode>),
    Node(ControllerReply),
    /// The joining node now has a replica of the metadata log, so the voters must be chosen next.
    Admitted(ReplicaId),
    NoResponse,
}

/// Why a command did not complete.
#[derive(Debug)]
enum Failure {
    NotController,
    Unknown,
    Refused(AppendError),
}

/// A node's metadata follower and its queue of controller commands.
#[derive(Debug)]
pub(super) struct Metadata {
    pub(super) group: GroupId,
    pub(super) follower: Follower,
    trimmed: Offset,
    /// The leader epoch, while this node is the controller.
    epoch: Option<LeaderEpoch>,
    in_flight: Option<(Ticket, Requester, Completion)>,
    queued: VecDeque<(Requester, Command)>,
}

impl Metadata {
    pub(super) fn new(group: GroupId, follower: Follower) -> Self {
        Self {
            group,
            follower,
            trimmed: Offset::ZERO,
            epoch: None,
            in_flight: None,
            queued: VecDeque::new(),
        }
    }

    pub(super) fn is_controller(&self) -> bool {
        self.epoch.is_some()
    }

    /// Whether a command is in flight or queued.
    pub(super) fn is_busy(&self) -> bool {
        self.in_flight.is_some() || !self.queued.is_empty()
    }
}

/// Runs a command on the controller. Returns the records to append, and the action after their
/// commit.
fn decide(
    controller: &Controller<'_>,
    command: Command,
    random: &mut Random,
) -> (Vec<MetadataRecord>, Completion) {
    let for_node = |Outcome { records, reply }| (records, Completion::Node(reply));
    match command {
        Command::Bootstrap => {
            let bootstrap = Bootstrap {
                cluster_id: "simulated".to_owned(),
                features: Vec::new(),
            };
            let mut records = controller.bootstrap(&bootstrap).records;
            records.push(MetadataRecord::FormatRaised(FormatRaised {
                format: FORMAT,
            }));
            (records, Completion::NoResponse)
        }
        Command::CreateOffsets(partitions) => {
            // Uses the brokers that exist by now; the controller adds the missing replicas later.
            let (count, replicas) = (partitions.into(), ReplicationFactor::AtMost(3));
            let Outcome { records, .. } =
                create(controller, OFFSETS_TOPIC, count, replicas, false, random);
            (records, Completion::NoResponse)
        }
        Command::Administer(call) => match administer(controller, &call, random) {
            Ok((records, id)) => (records, Completion::Client(Ok(id))),
            Err(code) => (Vec::new(), Completion::Client(Err(code))),
        },
        Command::Join(join) => {
            let Outcome { records, reply } = controller::admit(controller, &join);
            (records, Completion::Admitted(reply))
        }
        Command::ChooseVoters(replica) => {
            // The controller is a member as well.
            let founder = controller.image().quorum().founder().unwrap_or_default();
            let joined = controller::join_response(controller.image(), founder, replica);
            let records = controller.choose_voters().records;
            (records, Completion::Node(ControllerReply::Joined(joined)))
        }
        Command::Snapshot => (
            thalweg_cluster::snapshot::of(controller.image()),
            Completion::NoResponse,
        ),
        Command::SetFeature(level) => (
            vec![MetadataRecord::FeatureLevelSet(level)],
            Completion::NoResponse,
        ),
        Command::Register(record, role) => {
            for_node(controller::register(controller, &record, role))
        }
        Command::CompleteReassignment(moved) => {
            for_node(controller::complete_reassignments(controller, &moved))
        }
        Command::ChooseSoleVoters(wanted) => {
            for_node(controller::choose_sole_voters(controller, &wanted))
        }
        Command::ReplaceDamaged(damaged) => {
            for_node(controller::replace_damaged(controller, &damaged))
        }
        Command::ReplaceCorrupt(corrupt) => {
            for_node(controller::replace_corrupt(controller, &corrupt))
        }
        Command::ElectUnclean(choice, now) => {
            let elected = controller.elect_unclean(&[choice], &|it| term_of_election(it, now));
            (elected.records, Completion::NoResponse)
        }
        Command::Balance(changes) => (controller.balance(&changes).records, Completion::NoResponse),
        Command::RequestBalance(request) => (
            controller.request_balance(&request).records,
            Completion::NoResponse,
        ),
        Command::RecordTiering => {
            let members = controller.image().quorum().members();
            let locations = members.map(|(node, _)| (node, "bucket".to_owned()));
            let mut records = controller.choose_bucket(&locations.collect()).records;
            records.extend(controller.add_tiered_topics(BTreeMap::new()).records);
            (records, Completion::NoResponse)
        }
        Command::RemoveTieredTopic(topic) => (
            controller.remove_tiered_topic(topic).records,
            Completion::NoResponse,
        ),
        Command::MaintainReplicas(live) => {
            let Outcome { records, .. } = controller.maintain_replicas(&live);
            (records, Completion::NoResponse)
        }
    }
}

/// The topic configs that turn tiered storage on or off.
fn tiering_configs(is_on: bool) -> Vec<(String, Option<String>)> {
    let configs = [
        ("remote.storage.enable", is_on),
        ("remote.log.delete.on.disable", true),
    ];
    configs
        .map(|(key, value)| (key.to_owned(), Some(value.to_string())))
        .into()
}

/// The settings of a controller with a bucket.
fn start_settings() -> StaticConfigs {
    let settings = [
        ("remote.log.storage.system.enable", "true"),
        ("thalweg.tiered.s3.bucket", "bucket"),
    ];
    StaticConfigs::new(
        settings
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    )
}

/// Creates one topic.
fn create(
    controller: &Controller<'_>,
    name: &str,
    partitions: i32,
    replication: ReplicationFactor,
    is_tiered: bool,
    random: &mut Random,
) -> Outcome<Vec<TopicReply<CreatedTopic>>> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replication,
        assignments: Vec::new(),
        configs: if is_tiered {
            tiering_configs(true)
        } else {
            Vec::new()
        },
    };
    let command = CreateTopics {
        topics: vec![topic],
        validate_only: false,
    };
    controller.create_topics(&command, || random_uuid(random))
}

/// Runs an admin request. Returns the records to append and the topic's id.
fn administer(
    controller: &Controller<'_>,
    call: &AdminCall,
    random: &mut Random,
) -> Result<(Vec<MetadataRecord>, Uuid), ErrorCode> {
    match call {
        AdminCall::Create {
            name,
            partitions,
            replicas,
            is_tiered,
        } => {
            let replicas = ReplicationFactor::Exactly(*replicas);
            let created = create(controller, name, *partitions, replicas, *is_tiered, random);
            let Outcome { records, mut reply } = created;
            let result = reply.pop().map(|topic| topic.result);
            match result {
                Some(Ok(created)) => Ok((records, created.id)),
                Some(Err(refusal)) => Err(refusal.code),
                None => Err(ErrorCode::UnknownServerError),
            }
        }
        AdminCall::Delete { name } => {
            let target = TopicTarget {
                name: Some(name.clone()),
                id: None,
            };
            let Outcome { records, mut reply } = controller.delete_topics(&[target]);
            match reply.pop().map(|topic| (topic.id, topic.refusal)) {
                Some((id, None)) => Ok((records, id)),
                Some((_, Some(refusal))) => Err(refusal.code),
                None => Err(ErrorCode::UnknownServerError),
            }
        }
        AdminCall::Tier { topic, is_on } => {
            const TOPIC: i8 = 2;
            let found = controller.image().topic_by_id(*topic);
            let update = ResourceUpdate {
                kind: TOPIC,
                name: found
                    .ok_or(ErrorCode::UnknownTopicOrPartition)?
                    .name
                    .to_string(),
                updates: ConfigUpdates::ReplaceAll(tiering_configs(*is_on)),
            };
            let Outcome { records, reply } = controller.alter_configs(
                &AlterConfigs {
                    resources: vec![update],
                    validate_only: false,
                },
                &[].into(),
            );
            let refusal = reply.into_iter().find_map(|resource| resource.result.err());
            refusal.map_or(Ok((records, *topic)), |refusal| Err(refusal.code))
        }
        AdminCall::Move { partition, brokers } => {
            let topic = controller.image().topic_by_id(partition.topic);
            let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let reassignment = PartitionReassignment {
                topic: topic.name.to_string(),
                partition: partition.partition.0,
                brokers: brokers.clone(),
            };
            let command = ReassignPartitions {
                moves: vec![reassignment],
                may_change_factor: true,
            };
            let Outcome { records, mut reply } = controller.reassign_partitions(&command);
            match reply.pop() {
                Some(Ok(())) => Ok((records, partition.topic)),
                Some(Err(refusal)) => Err(refusal.code),
                None => Err(ErrorCode::UnknownServerError),
            }
        }
    }
}

impl SimNode {
    /// Applies new metadata records, and starts or stops the controller as leadership changes.
    pub(super) fn tick_metadata(&mut self, now: Now) {
        if let Some(running) = &mut self.running {
            running.follow_metadata(now);
            running.reconcile_controller(now);
        }
    }

    /// The newest snapshot before which this node needs no record any more.
    pub(crate) fn confirmed_snapshot(&self) -> Option<Offset> {
        let running = self.running.as_ref()?;
        let follower = &running.metadata.as_ref()?.follower;
        (follower.is_current() && !running.shard.has_pending_removals())
            .then(|| follower.snapshot_offset())
    }

    /// The controller deletes the metadata log before a snapshot, once.
    pub(crate) fn trim_metadata(&mut self, start: Offset) {
        if let Some(running) = &mut self.running
            && let Some(metadata) = &mut running.metadata
            && start > metadata.trimmed
            && running
                .shard
                .delete_records(
                    metadata.group,
                    Some(start),
                    Ticket {
                        request: 0,
                        part: 0,
                    },
                )
                .is_ok()
        {
            metadata.trimmed = start;
            running
                .outputs
                .push(Output::Notice(format!("metadata trimmed to {start}")));
        }
    }

    /// The node's metadata image, if it is the controller and has caught up.
    pub(crate) fn image_as_controller(&self) -> Option<&MetadataImage> {
        let metadata = self.running.as_ref()?.metadata.as_ref()?;
        (metadata.is_controller() && metadata.follower.is_current())
            .then(|| metadata.follower.image())
    }

    pub(crate) fn elect_unclean(&mut self, choice: UncleanChoice, at: Tick) {
        self.submit(Command::ElectUnclean(choice, self.clock(at).wall), at);
    }

    /// Submits a command that needs no response.
    pub(super) fn submit(&mut self, command: Command, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.submit_command(Requester::Internal, command, now);
        }
    }

    pub(crate) fn image(&self) -> Option<&MetadataImage> {
        Some(self.running.as_ref()?.metadata.as_ref()?.follower.image())
    }
}

impl Running {
    /// Queues a command, or fails it if this node is not the controller.
    pub(super) fn submit_command(&mut self, requester: Requester, command: Command, now: Now) {
        self.reconcile_controller(now);
        match &mut self.metadata {
            Some(metadata) if metadata.epoch.is_some() => {
                metadata.queued.push_back((requester, command));
                self.next_command(now);
            }
            Some(_) | None => self.fail(requester, Failure::NotController),
        }
    }

    /// Applies the replica's newly committed records to the image.
    pub(super) fn follow_metadata(&mut self, now: Now) {
        let Some(Metadata {
            group, follower, ..
        }) = &mut self.metadata
        else {
            return;
        };
        let events = match follower.follow(&mut self.shard, *group) {
            Ok(events) => events,
            Err(error) => {
                self.failed = Some(error.to_string());
                return;
            }
        };
        self.apply_metadata_events(events, now);
    }

    /// Tracks the leadership of the metadata log. Any change fails the commands that are in flight
    /// or queued.
    fn reconcile_controller(&mut self, now: Now) {
        let Some(metadata) = &mut self.metadata else {
            return;
        };

        let leader_epoch = self.shard.leader_epoch(metadata.group);
        if metadata.epoch == leader_epoch {
            return;
        }

        metadata.epoch = leader_epoch;
        let in_flight = metadata.in_flight.take();
        let queued = std::mem::take(&mut metadata.queued);
        if let Some((_, requester, _)) = in_flight {
            self.fail(requester, Failure::Unknown);
        }
        for (requester, _) in queued {
            self.fail(requester, Failure::NotController);
        }

        if leader_epoch.is_some() {
            // Everything that earlier leaders committed is now known, and nothing else of theirs
            // can commit.
            self.follow_metadata(now);
        }
    }

    fn next_command(&mut self, now: Now) {
        while let Some(metadata) = &mut self.metadata
            && metadata.in_flight.is_none()
            && let Some((requester, command)) = metadata.queued.pop_front()
        {
            // A registration tells the controller a node's rack, which can change the voters.
            let member = self.member.as_ref();
            let has_racks = member.is_some_and(|member| member.profile.rack.is_some());
            if has_racks && matches!(command, Command::Register(..)) {
                let next = Command::ChooseVoters(ReplicaId(0));
                metadata.queued.push_front((Requester::Internal, next));
            }

            let start = start_settings();
            let image = metadata.follower.image();
            let brokers = || image.brokers().map(|broker| broker.id);
            let is_full = |&id: &BrokerId| {
                let own = self.shard.disk_problem().filter(|_| id == self.id);
                own.or_else(|| self.shard.disk_problem_of(id)) == Some(DiskProblem::Full)
            };
            let down: Vec<_> = brokers().filter(|&id| self.shard.is_silent(id)).collect();
            let full: Vec<_> = brokers().filter(is_full).collect();
            let controller = Controller::new(image, self.id, &start)
                .with_brokers_down(&down)
                .with_brokers_full(&full);
            let creates_topic = matches!(command, Command::Administer(AdminCall::Create { .. }));
            let (records, completion) = decide(&controller, command, &mut self.random);
            for record in &records {
                if let MetadataRecord::SoleVoterChosen(chosen) = record {
                    self.outputs
                        .extend(Grant::of(chosen, image).map(Output::Granted));
                }
            }
            for record in records.iter().filter(|_| creates_topic) {
                if let MetadataRecord::PartitionPlaced(placed) = record {
                    let eligible = brokers().filter(|id| !down.contains(id) && !full.contains(id));
                    self.outputs.push(Output::Placed(Placement {
                        brokers: placed
                            .replicas
                            .iter()
                            .map(|replica| replica.broker)
                            .collect(),
                        eligible: eligible.collect(),
                    }));
                }
            }
            if records.is_empty() {
                self.complete(requester, completion);
            } else {
                self.commit_metadata(&records, requester, completion, now);
            }
        }
    }

    fn commit_metadata(
        &mut self,
        records: &[MetadataRecord],
        requester: Requester,
        completion: Completion,
        now: Now,
    ) {
        let Some(metadata) = &mut self.metadata else {
            return;
        };

        self.next_ticket += 1;
        let ticket = Ticket {
            request: self.next_ticket,
            part: 0,
        };
        let batch = MetadataRecord::to_batch(records, now.wall);
        let batch = batch.expect("simulated names are short");
        let origin = Origin::Coordinator;

        let appended = self
            .shard
            .append(metadata.group, batch, origin, Acks::All, ticket);
        match appended {
            Ok(()) => metadata.in_flight = Some((ticket, requester, completion)),
            Err(AppendError::NotLeader | AppendError::UnknownPartition) => {
                self.fail(requester, Failure::NotController);
            }
            Err(error) => self.fail(requester, Failure::Refused(error)),
        }
    }

    /// Completes the command in flight. Returns false if the append belongs to something else.
    pub(super) fn metadata_append_completed(
        &mut self,
        ticket: Ticket,
        result: &Result<Appended, AppendError>,
        now: Now,
    ) -> bool {
        let in_flight = self
            .metadata
            .as_mut()
            .map(|metadata| &mut metadata.in_flight);
        let completed =
            in_flight.and_then(|pending| pending.take_if(|(pending, ..)| *pending == ticket));
        let Some((_, requester, completion)) = completed else {
            return false;
        };
        // The image must contain the records before the response is sent or the next command runs.
        self.follow_metadata(now);
        match AppendOutcome::from_completion(result.clone()) {
            AppendOutcome::Committed => self.complete(requester, completion),
            AppendOutcome::Unknown => self.fail(requester, Failure::Unknown),
            AppendOutcome::Refused(error) => self.fail(requester, Failure::Refused(error)),
        }
        self.next_command(now);
        true
    }

    fn complete(&mut self, requester: Requester, completion: Completion) {
        match (requester, completion) {
            (Requester::Client(caller), Completion::Client(result)) => {
                self.respond(caller, Reply::Administered(result));
            }
            (Requester::Node(to, number), Completion::Node(result)) => {
                self.respond_to_node(to, number, result);
            }
            (requester, Completion::Admitted(replica)) => {
                if let Some(metadata) = &mut self.metadata {
                    let next = Command::ChooseVoters(replica);
                    metadata.queued.push_front((requester, next));
                }
            }
            (Requester::Maintenance, _) => {
                if let Some(member) = &mut self.member {
                    member.maintained_for = member.maintaining_for.take();
                }
            }
            (Requester::Internal | Requester::Client(..) | Requester::Node(..), _) => {}
        }
    }

    fn fail(&mut self, requester: Requester, failure: Failure) {
        match requester {
            Requester::Internal => {}
            Requester::Maintenance => {
                if let Some(member) = &mut self.member {
                    member.maintaining_for = None;
                }
            }
            Requester::Client(caller) => {
                let reply = match failure {
                    Failure::NotController => Reply::NotHere,
                    Failure::Unknown => Reply::Unknown,
                    Failure::Refused(error) => Reply::Refused(error),
                };
                self.respond(caller, reply);
            }
            Requester::Node(to, number) => {
                let result = match failure {
                    Failure::NotController => ControllerReply::Elsewhere(-1),
                    Failure::Unknown => ControllerReply::Unknown("it may have happened".to_owned()),
                    Failure::Refused(error) => ControllerReply::Refused(Refused {
                        code: ErrorCode::KafkaStorageError.code().into(),
                        why: error.to_string(),
                    }),
                };
                self.respond_to_node(to, number, result);
            }
        }
    }

    /// Responds to another node's request, and includes this node's applied offset.
    pub(super) fn respond_to_node(&mut self, to: BrokerId, number: u64, result: ControllerReply) {
        let applied = self
            .metadata
            .as_ref()
            .map(|metadata| metadata.follower.applied());
        let response = Answer {
            applied: applied.unwrap_or_default().value(),
            told: Some(result),
        };
        let message = ControlMessage::Answer {
            number,
            answer: response,
        };
        self.outputs.push(Output::Control { to, message });
    }

    /// Responds to a request that only wants the controller's applied offset.
    pub(super) fn respond_with_applied_offset(&mut self, to: BrokerId, number: u64) {
        let is_controller = self.metadata.as_ref().is_some_and(Metadata::is_controller);
        let result = if is_controller {
            ControllerReply::Done(Nothing {})
        } else {
            ControllerReply::Elsewhere(-1)
        };
        self.respond_to_node(to, number, result);
    }
}

pub(super) fn random_uuid(random: &mut Random) -> Uuid {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&random.roll().to_be_bytes());
    bytes[8..].copy_from_slice(&random.roll().to_be_bytes());
    Uuid::from_random(bytes)
}
