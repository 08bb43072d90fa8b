//! The event loop of one run, which drives the nodes, clients and faults of a seed.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_model::{BrokerId, LeaderEpoch, Tick, TopicPartition};
use thalweg_replica::PeerMessage;

use crate::Random;
use crate::balancing::Balancing;
use crate::bucket::{Bucket, BucketRequest, Content, is_volatile};
use crate::catalog::Catalog;
use crate::clients::{Client, Context};
use crate::control_message::ControlMessage;
use crate::grants::Grants;
use crate::isr::IsrHistories;
use crate::network::Network;
use crate::node::{Crash, Output, SimNode, Start, TierTask};
use crate::oracle::Oracle;
use crate::recorder::Recorder;
use crate::request::{CallId, ClientId, Reply, Request};
use crate::restore::Restore;
use crate::schedule::Schedule;
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::unclean::Elections;
use crate::violation::Violation;
use crate::write_caching::{Caches, Fate};

/// The interval between a node's timer ticks.
const TICK_US: u64 = 20_000;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Event {
    ClientStep(ClientId),
    Request(BrokerId, ClientId, CallId, Request),
    Response(ClientId, CallId, Reply),
    TimedOut(ClientId, CallId),
    Job {
        node: BrokerId,
        incarnation: u64,
        job: u64,
    },
    Tick(BrokerId),
    Deliver {
        from: BrokerId,
        to: BrokerId,
        partition: TopicPartition,
        message: PeerMessage,
    },
    Heartbeat {
        from: BrokerId,
        to: BrokerId,
        incarnation: u64,
    },
    /// A busy node's other thread repeats its heartbeats.
    StandIn {
        node: BrokerId,
        until: Tick,
    },
    /// The notice that comes with such a heartbeat arrives.
    Busy {
        from: BrokerId,
        to: BrokerId,
    },
    Control {
        from: BrokerId,
        to: BrokerId,
        message: ControlMessage,
    },
    /// Node `at` notices that the process of `peer` has died.
    ConnectionReset {
        at: BrokerId,
        peer: BrokerId,
    },
    Start(BrokerId),
    /// A full disk has free space again.
    FreeDiskSpace(BrokerId),
    /// All nodes reach each other again.
    HealNetwork,
    Fault,
    /// These nodes lose power, and stay down for seconds.
    Outage(Vec<BrokerId>),
    /// These nodes fail at once, while records are only cached.
    Strike(Vec<(BrokerId, Fate)>),
    /// A request arrives at the bucket.
    Bucket {
        node: BrokerId,
        incarnation: u64,
        task: TierTask,
        request: BucketRequest,
    },
    /// An upload completes after it was reported as failed.
    LatePut(String, Content),
}

impl Event {
    /// The node whose process handles the event. The event waits while that process is paused.
    fn process(&self) -> Option<BrokerId> {
        match self {
            Self::Request(node, ..)
            | Self::Job { node, .. }
            | Self::Tick(node)
            | Self::Deliver { to: node, .. }
            | Self::Heartbeat { to: node, .. }
            | Self::Busy { to: node, .. }
            | Self::Control { to: node, .. }
            | Self::ConnectionReset { at: node, .. }
            | Self::Start(node)
            | Self::Bucket { node, .. } => Some(*node),
            Self::ClientStep(_)
            | Self::Response(..)
            | Self::TimedOut(..)
            | Self::FreeDiskSpace(_)
            | Self::HealNetwork
            | Self::Fault
            | Self::StandIn { .. }
            | Self::Outage(_)
            | Self::Strike(_)
            | Self::LatePut(..) => None,
        }
    }
}

/// A request whose client has not received the response yet.
#[derive(Debug)]
struct PendingCall {
    client: ClientId,
    node: BrokerId,
    /// A response that waits for those of earlier requests, because a connection preserves order.
    response: Option<Reply>,
}

/// The whole state of one run.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) swarm: Swarm,
    pub(crate) schedule: Schedule<Event>,
    pub(crate) nodes: Vec<SimNode>,
    pub(crate) catalog: Catalog,
    pub(crate) oracle: Oracle,
    pub(crate) trace: Trace,
    pub(crate) recorder: Recorder,
    pub(crate) random: Random,
    pub(crate) healed: bool,
    /// All nodes have been members of the cluster.
    pub(crate) has_formed: bool,
    pub(crate) network: Network,
    /// The node that was last isolated for being a leader.
    pub(crate) isolated_leader: Option<BrokerId>,
    /// The node and incarnation that led each partition in each epoch.
    pub(crate) leaders: BTreeMap<(TopicPartition, LeaderEpoch), (BrokerId, u64)>,
    pub(crate) clients: BTreeMap<ClientId, Box<dyn Client>>,
    /// When each client runs next. An earlier wake-up replaces a later one.
    next_steps: BTreeMap<ClientId, Tick>,
    /// The requests in flight.
    calls: BTreeMap<CallId, PendingCall>,
    next_call: u64,
    pub(crate) ending: bool,
    /// When each client's latest request arrives at each node, to preserve the order on a
    /// connection.
    arrivals: BTreeMap<(ClientId, BrokerId), u64>,
    pub(crate) events: u64,
    pub(crate) crashes: u64,
    pub(crate) restores: u64,
    pub(crate) grants: Grants,
    pub(crate) restore: Option<Restore>,
    /// The bypassed nodes that the operator has given up. Once has to be enough.
    pub(crate) bypassed_given_up: BTreeSet<BrokerId>,
    /// A disk was lost, and the metadata quorum has not been seen complete since.
    pub(crate) is_quorum_incomplete: bool,
    pub(crate) flips: u64,
    pub(crate) elections: Elections,
    /// Records were lost, because no node that a restored one reached could know of the restore.
    pub(crate) has_unwitnessed_loss: bool,
    /// The lost records were in the metadata log, on which every other guarantee depends.
    pub(crate) has_lost_metadata: bool,
    /// When each paused process resumes.
    pub(crate) paused: BTreeMap<BrokerId, Tick>,
    /// When each hung disk resumes.
    pub(crate) hung: BTreeMap<BrokerId, Tick>,
    pub(crate) bucket: Bucket,
    pub(crate) isr: IsrHistories,
    pub(crate) balancing: Balancing,
    pub(crate) caches: Caches,
}

impl World {
    pub(crate) fn new(swarm: Swarm, mut random: Random, trace: Trace) -> Self {
        let nodes = (1..)
            .map(BrokerId)
            .take(usize::try_from(swarm.nodes).unwrap_or(1))
            .map(|id| SimNode::new(id, random.split(), &swarm))
            .collect();

        let network = swarm.network.clone();
        let is_multi_node = swarm.nodes > 1;
        Self {
            swarm,
            schedule: Schedule::new(),
            nodes,
            catalog: Catalog::default(),
            oracle: Oracle::default(),
            trace,
            recorder: Recorder::new(is_multi_node),
            random,
            healed: false,
            has_formed: false,
            network,
            isolated_leader: None,
            leaders: BTreeMap::new(),
            clients: BTreeMap::new(),
            next_steps: BTreeMap::new(),
            calls: BTreeMap::new(),
            next_call: 0,
            ending: false,
            arrivals: BTreeMap::new(),
            events: 0,
            crashes: 0,
            restores: 0,
            grants: Grants::default(),
            restore: None,
            bypassed_given_up: BTreeSet::new(),
            is_quorum_incomplete: false,
            flips: 0,
            elections: Elections::default(),
            has_unwitnessed_loss: false,
            has_lost_metadata: false,
            paused: BTreeMap::new(),
            hung: BTreeMap::new(),
            bucket: Bucket::default(),
            isr: IsrHistories::new(),
            balancing: Balancing::default(),
            caches: Caches::default(),
        }
    }

    pub(crate) fn node(&mut self, id: BrokerId) -> &mut SimNode {
        &mut self.nodes[Self::index(id)]
    }

    /// The position of a node in [`Self::nodes`].
    pub(crate) fn index(id: BrokerId) -> usize {
        usize::try_from(id.0 - 1).expect("nodes are numbered from 1")
    }

    /// Adds a client, which begins at once.
    pub(crate) fn add_client(&mut self, client: Box<dyn Client>) -> ClientId {
        let id = ClientId(self.clients.len());
        self.clients.insert(id, client);
        self.wake(id, 0);
        id
    }

    /// Schedules the first start and tick of every node.
    pub(crate) fn schedule_starts(&mut self) {
        for node in 0..self.nodes.len() {
            let id = self.nodes[node].id;
            self.schedule.after(0, Event::Start(id));
            self.schedule.after(0, Event::Tick(id));
        }
    }

    /// Runs the workload with faults, and then the final checks.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        self.schedule_starts();
        self.schedule.after(self.swarm.fault_every_us, Event::Fault);
        self.run_until(self.swarm.work_us)?;
        self.run_final_checks()?;
        self.recorder.check()?;
        self.lose_rack()
    }

    pub(crate) fn run_until(&mut self, end_us: u64) -> Result<(), Violation> {
        while self.schedule.now().0 < end_us {
            self.step()?;
        }
        Ok(())
    }

    /// Schedules a client's next step, unless an earlier one is scheduled.
    pub(crate) fn wake(&mut self, client: ClientId, after_us: u64) {
        let at = Tick(self.schedule.now().0 + after_us);
        if self
            .next_steps
            .get(&client)
            .is_none_or(|planned| at < *planned)
        {
            self.next_steps.insert(client, at);
            self.schedule.at(at, Event::ClientStep(client));
        }
    }

    pub(crate) fn step(&mut self) -> Result<(), Violation> {
        if self.has_lost_metadata {
            let detail = "a restored node had no witness".to_owned();
            return Err(Violation::new("the metadata log keeps its records", detail));
        }
        let Some(event) = self.schedule.next() else {
            let detail = "nothing is planned".to_owned();
            return Err(Violation::new("the simulation goes on", detail));
        };

        self.events += 1;
        let now = self.schedule.now();
        let paused = event.process().and_then(|node| self.paused.get(&node));
        if let Some(&until) = paused.filter(|until| now < **until) {
            self.schedule.at(until, event);
            return Ok(());
        }

        match event {
            Event::Deliver { from, to, .. }
            | Event::Heartbeat { from, to, .. }
            | Event::Control {
                from,
                to,
                message: ControlMessage::Status(_) | ControlMessage::EndsRequest(..),
            } if self.are_strangers(from, to) => Ok(()),
            // A node without a metadata log may request to join any cluster.
            Event::Control {
                from,
                to,
                message: ControlMessage::Ask { .. },
            } if self.are_strangers(from, to) && self.node(from).founding_id().is_some() => Ok(()),
            Event::ClientStep(client) => {
                if self.next_steps.get(&client) != Some(&now) {
                    return Ok(()); // An earlier wake-up replaced this one.
                }
                self.next_steps.remove(&client);
                self.step_client(client, None)
            }
            Event::Response(client, call, reply) => {
                let Some(pending) = self.calls.get_mut(&call) else {
                    return Ok(()); // The request has timed out.
                };
                pending.response = Some(reply);
                let node = pending.node;
                self.deliver_responses(client, node)
            }
            Event::TimedOut(client, call) => {
                if !self.calls.contains_key(&call) {
                    return Ok(());
                }
                self.disconnect(client)
            }
            Event::Request(node, client, call, request) => {
                self.on_request(node, client, call, request)
            }
            Event::Job {
                node,
                incarnation,
                job,
            } => {
                if self.node(node).incarnation != incarnation {
                    return Ok(());
                }
                if let Some(&until) = self.hung.get(&node).filter(|until| now < **until)
                    && !self.node(node).is_caching_job(job)
                {
                    let retry = until.min(Tick(now.0 + 5 * TICK_US));
                    self.schedule.at(
                        retry,
                        Event::Job {
                            node,
                            incarnation,
                            job,
                        },
                    );
                    return Ok(());
                }
                self.trace.note(now, || format!("{node} job {job}"));
                let ends = self
                    .trace
                    .is_enabled()
                    .then(|| self.node(node).end_offsets());
                self.node(node).perform(job, now);
                // The broker may delay a group commit, to gather more for it.
                let percent = self.swarm.early_checkpoints_percent;
                if percent > 0 && self.random.percent(percent) {
                    let erases = self.swarm.erases;
                    self.node(node).checkpoint(erases);
                }
                self.process_outputs(node)?;
                if let Some(ends) = ends {
                    self.nodes[Self::index(node)].mark_truncations(&ends, &mut self.trace, now);
                }
                Ok(())
            }
            Event::Tick(node) => {
                self.schedule.after(TICK_US, Event::Tick(node));
                if !self.elections.salvageable.is_empty() {
                    let leaderless = self.awaiting_election();
                    self.node(node).set_leaderless(leaderless);
                } else if self.swarm.is_drill {
                    let leaderless = self.damaged_without_leader(node);
                    self.node(node).set_leaderless(leaderless);
                }
                self.review_if_due(node);
                self.node(node).tick(now);
                if self.swarm.balances {
                    self.run_balancer(node);
                }
                if let Some(start) = self
                    .nodes
                    .iter()
                    .map(SimNode::confirmed_snapshot)
                    .min()
                    .flatten()
                {
                    self.node(node).trim_metadata(start);
                }
                self.process_outputs(node)?;
                self.check_leaders(node)?;
                if self.swarm.production {
                    self.continue_restore(node);
                    self.handle_damage(node);
                    self.elect_unclean(node);
                    self.resume_partitions()?;
                    self.check_bucket(node)?;
                    self.check_isr(node)?;
                    self.give_up_if_bypassed(node);
                }
                self.complete_reassignments(node)
            }
            Event::Deliver {
                from,
                to: node,
                partition,
                message,
            } => {
                self.trace
                    .note(now, || format!("{node} <- {partition} {}", message.brief()));
                self.node(node).receive(from, partition, message, now);
                self.process_outputs(node)
            }
            Event::Heartbeat {
                from,
                to,
                incarnation,
            } => {
                self.node(to).on_heartbeat(from, incarnation, now);
                self.process_outputs(to)
            }
            Event::StandIn { node, until } => {
                self.stand_in(node, until);
                Ok(())
            }
            Event::Busy { from, to } => {
                self.node(to).on_peer_busy(from);
                Ok(())
            }
            Event::Control { from, to, message } => {
                if !matches!(message, ControlMessage::Status(_)) {
                    self.trace
                        .note(now, || format!("{to} <- {from}: {message:?}"));
                }
                self.node(to).on_control_message(from, message, now);
                self.process_outputs(to)
            }
            Event::ConnectionReset { at, peer: of } => {
                self.trace
                    .note(now, || format!("{at} has no connection to {of}"));
                self.node(at).on_connection_reset(of, now);
                self.process_outputs(at)
            }
            Event::Start(node) => self.start(node),
            Event::FreeDiskSpace(node) => {
                self.node(node).free_disk_space(now);
                Ok(())
            }
            Event::HealNetwork => {
                self.network.reconnect_all();
                Ok(())
            }
            Event::Fault => self.inject_fault(),
            Event::Outage(nodes) => {
                self.black_out(&nodes);
                Ok(())
            }
            Event::Strike(fates) => {
                self.strike(&fates);
                Ok(())
            }
            Event::Bucket {
                node,
                incarnation,
                task,
                request,
            } => {
                let response = self.serve_bucket(request);
                if self.node(node).incarnation != incarnation {
                    return Ok(());
                }
                self.node(node).on_bucket_response(task, response, now);
                self.process_outputs(node)
            }
            Event::LatePut(name, content) => {
                self.bucket.put(name, content);
                Ok(())
            }
        }
    }

    fn on_request(
        &mut self,
        node: BrokerId,
        client: ClientId,
        call: CallId,
        request: Request,
    ) -> Result<(), Violation> {
        let now = self.schedule.now();
        self.trace.note(now, || {
            format!("{node} <- {client:?} {call:?} {}", request.summary())
        });
        if !self.node(node).is_up() {
            let response = Event::Response(client, call, Reply::Unreachable);
            self.schedule.after(1_000, response);
            return Ok(());
        }
        self.node(node).serve(client, call, request, now);
        self.process_outputs(node)
    }

    fn check_leaders(&mut self, node: BrokerId) -> Result<(), Violation> {
        for (partition, epoch) in self.node(node).led_partitions() {
            if self.swarm.is_drill && partition == METADATA_PARTITION {
                continue; // A recovered log begins its epochs anew.
            }
            let leader = (node, self.node(node).incarnation);
            let before = self.leaders.insert((partition, epoch), leader);
            if before != Some(leader) {
                self.allow_unwitnessed_loss(node, partition);
            }
            let (first, _) = before.unwrap_or(leader);
            // A partition whose only replica went back to a backup repeats its epochs.
            if first != node && !self.catalog.lost.contains(&partition) {
                let detail = format!("{partition}: {first} and {node} in epoch {epoch}");
                return Err(Violation::new("an epoch has one leader", detail));
            }
        }
        Ok(())
    }

    /// Completes the reassignments whose target voters this node reports as leader.
    fn complete_reassignments(&mut self, node: BrokerId) -> Result<(), Violation> {
        if self.has_metadata_log() {
            return Ok(()); // Leaders report to the controller instead.
        }
        let mut changed = false;
        for (partition, voters) in self.node(node).voters_led() {
            if self.catalog.complete_reassignment(partition, &voters) {
                let now = self.schedule.now();
                self.trace
                    .note(now, || format!("{partition} has the voters {voters:?}"));
                changed = true;
            }
        }
        if !changed {
            return Ok(());
        }
        self.broadcast_metadata()?;
        self.maybe_crash_after_reassignment(node)
    }

    /// Runs one step of a client, or hands it a response.
    fn step_client(
        &mut self,
        id: ClientId,
        response: Option<(CallId, Reply)>,
    ) -> Result<(), Violation> {
        let now = self.schedule.now();
        if let Some((call, reply)) = &response {
            self.recorder.record_reply(*call, reply, now);
            self.trace
                .note(now, || format!("{id:?} {call:?} {}", reply.summary()));
        }

        let version = self.catalog.version;
        let mut cx = Context {
            random: &mut self.random,
            oracle: &mut self.oracle,
            catalog: &mut self.catalog,
            ending: self.ending,
            next_call: &mut self.next_call,
            calls: Vec::new(),
            wake_us: None,
        };

        let client = self
            .clients
            .get_mut(&id)
            .expect("events name clients that exist");
        match response {
            Some((call, reply)) => client.on_reply(call, reply, &mut cx)?,
            None => client.step(&mut cx)?,
        }

        let Context { calls, wake_us, .. } = cx;
        if let Some(wake) = wake_us {
            self.wake(id, wake);
        }
        for (node, call, request) in calls {
            self.send(id, node, call, request);
        }
        if self.catalog.version != version {
            self.broadcast_metadata()?;
        }

        Ok(())
    }

    fn send(&mut self, client: ClientId, node: BrokerId, call: CallId, request: Request) {
        let now = self.schedule.now();
        let delay = self.random.between(50, self.swarm.net_us_max);
        let last = self.arrivals.entry((client, node)).or_default();
        *last = (*last).max(now.0 + delay);
        let at = Tick(*last);

        self.recorder.record_request(client, call, &request, now);
        let response = None;
        self.calls.insert(
            call,
            PendingCall {
                client,
                node,
                response,
            },
        );

        let arrival = if self.is_call_lost() {
            Event::TimedOut(client, call)
        } else {
            Event::Request(node, client, call, request)
        };
        self.schedule.at(at, arrival);
        let timeout = self.swarm.call_timeout_us;
        self.schedule.after(timeout, Event::TimedOut(client, call));
    }

    /// Closes a client's connections after a lost or late message, as real clients do. The outcome
    /// of all its requests in flight is unknown.
    fn disconnect(&mut self, client: ClientId) -> Result<(), Violation> {
        for call in self.calls_of(client, None) {
            self.calls.remove(&call);
            self.step_client(client, Some((call, Reply::Unknown)))?;
        }
        Ok(())
    }

    /// Delivers a node's responses in request order, up to the first that is missing.
    fn deliver_responses(&mut self, client: ClientId, node: BrokerId) -> Result<(), Violation> {
        for call in self.calls_of(client, Some(node)) {
            let Some(response) = self
                .calls
                .get_mut(&call)
                .and_then(|pending| pending.response.take())
            else {
                break;
            };
            self.calls.remove(&call);
            self.step_client(client, Some((call, response)))?;
        }
        Ok(())
    }

    /// A client's requests in flight, in order, to one node or to all.
    fn calls_of(&self, client: ClientId, node: Option<BrokerId>) -> Vec<CallId> {
        let calls = self.calls.iter().filter(|(_, pending)| {
            pending.client == client && node.is_none_or(|node| pending.node == node)
        });
        calls.map(|(&call, _)| call).collect()
    }

    /// Decides at random whether a client's request or response is lost.
    fn is_call_lost(&mut self) -> bool {
        !self.healed && self.random.percent(self.swarm.calls_lost_percent)
    }

    /// Applies the current metadata on all running nodes at once.
    pub(crate) fn broadcast_metadata(&mut self) -> Result<(), Violation> {
        let now = self.schedule.now();
        for at in 0..self.nodes.len() {
            let id = self.nodes[at].id;
            let specs = self.catalog.specs_of(id);
            self.nodes[at].apply_specs(&specs, &self.catalog, now);
            self.process_outputs(id)?;
        }
        Ok(())
    }

    fn start(&mut self, id: BrokerId) -> Result<(), Violation> {
        let now = self.schedule.now();
        self.node(id).is_start_scheduled = false;
        if self.node(id).is_up() {
            return Ok(());
        }

        let led_alone = self.node(id).replica_states().sole_voter_of;
        let start = self.nodes[Self::index(id)].start(&self.catalog, now)?;
        self.trace.note(now, || format!("{id} starts: {start:?}"));
        self.nodes[Self::index(id)].mark_damaged_replicas(&mut self.trace, now);
        self.lose_flipped_sole_voters(id, led_alone);
        match start {
            Start::Up => self.process_outputs(id),
            Start::Interrupted => {
                self.crash_and_restart(id, Crash::PowerLoss);
                Ok(())
            }
            Start::NeedsNewDisk => {
                self.restore = None;
                self.catalog.lose_reassigning_from(id);
                self.lose_disk(id)
            }
        }
    }

    /// Collects a node's outputs and schedules the resulting events.
    pub(crate) fn process_outputs(&mut self, id: BrokerId) -> Result<(), Violation> {
        let now = self.schedule.now();
        let outputs = self.node(id).take_outputs(now);

        if self.node(id).disk().is_off() {
            self.crash_and_restart(id, Crash::PowerLoss);
            return Ok(());
        }
        if let Some(reason) = self.node(id).failure() {
            let detail = format!("node {id}: {reason}");
            return Err(Violation::new(
                "a healthy disk does not fail a node",
                detail,
            ));
        }

        self.check_caches(id)?;
        let incarnation = self.node(id).incarnation;
        let mut dies = false;
        for output in outputs {
            match output {
                Output::JobStarted(job) => {
                    let speedup = if self.node(id).is_caching_job(job) {
                        8
                    } else {
                        1
                    };
                    let delay = self.disk_delay() / speedup;
                    let node = id;
                    self.schedule.after(
                        delay,
                        Event::Job {
                            node,
                            incarnation,
                            job,
                        },
                    );
                }
                Output::Send {
                    to,
                    partition,
                    message,
                } => {
                    self.check_quiescence(id, to, partition, &message)?;
                    dies |= self.swarm.crashes_after_vote
                        && !self.healed
                        && message.grants_vote()
                        && self.random.percent(50);
                    for delay in self.network.delivery_delays(id, to, &mut self.random) {
                        let message = message.clone();
                        let from = id;
                        let arrival = Event::Deliver {
                            from,
                            to,
                            partition,
                            message,
                        };
                        self.schedule.after(delay, arrival);
                    }
                }
                Output::Heartbeat { .. }
                | Output::Control {
                    message: ControlMessage::Status(_),
                    ..
                } if now < self.network.drops_heartbeats_until => {}
                Output::Heartbeat { to, incarnation } => {
                    for delay in self.network.delivery_delays(id, to, &mut self.random) {
                        let from = id;
                        self.schedule.after(
                            delay,
                            Event::Heartbeat {
                                from,
                                to,
                                incarnation,
                            },
                        );
                    }
                }
                Output::LeaderChanged => self.check_leaders(id)?,
                Output::Control { to, message } if to == id => {
                    self.schedule.after(
                        0,
                        Event::Control {
                            from: id,
                            to,
                            message,
                        },
                    );
                }
                Output::Control { to, message } => {
                    self.maybe_repeat_join(id, to, &message);
                    // A connection does not duplicate messages.
                    let arrivals = self.network.delivery_delays(id, to, &mut self.random);
                    if let Some(&delay) = arrivals.first() {
                        let from = id;
                        self.schedule
                            .after(delay, Event::Control { from, to, message });
                    }
                }
                // The catalog cannot follow metadata that goes back.
                Output::ImageChanged if self.swarm.is_drill => {}
                Output::ImageChanged => self.on_image_changed(id)?,
                Output::Placed(placed) => self.check_placement(&placed)?,
                Output::Granted(grant) => self.note_grant(grant),
                Output::Salvage(job) => self.salvage(id, *job),
                Output::ProbeVoters => self.probe_voters(id),
                Output::PollMetadataEnds => self.poll_metadata_ends(id),
                Output::Restart(cause) => {
                    self.trace
                        .note(now, || format!("{id} restarts itself: {cause}"));
                    dies = true;
                }
                Output::Notice(text) => {
                    self.trace.note(now, || format!("{id} notes: {text}"));
                    if !self.node(id).has_injected_damage() {
                        crate::corruption::check_warning(&text)?;
                    }
                    self.check_divergence(id, &text)?;
                }
                Output::Response {
                    client,
                    call,
                    reply,
                } => self.respond(client, call, reply),
                Output::RemoteFetch(client, call, fetch) => {
                    let reply = self.bucket.fetch(&fetch);
                    self.respond(client, call, reply);
                }
                Output::Bucket(task, request) => self.send_bucket_request(id, task, request)?,
                Output::Uploaded(partition, end) => {
                    self.bucket.note_uploaded(partition, end, now);
                    if is_volatile(partition.topic) {
                        self.oracle.record_delete_request(partition, end.value());
                    }
                }
            }
        }

        if dies {
            self.crash_and_restart(id, Crash::Kill);
        }

        Ok(())
    }

    fn respond(&mut self, client: ClientId, call: CallId, reply: Reply) {
        let delay = self.random.between(50, self.swarm.net_us_max);
        let response = if self.is_call_lost() {
            Event::TimedOut(client, call)
        } else {
            Event::Response(client, call, reply)
        };
        self.schedule.after(delay, response);
    }

    fn disk_delay(&mut self) -> u64 {
        let delay = self.random.between(20, self.swarm.disk_us_max);
        if self.random.below(1000) < self.swarm.stalls_per_mille {
            delay * 100
        } else {
            delay
        }
    }
}
