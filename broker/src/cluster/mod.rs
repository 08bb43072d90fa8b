//! This node's view of the cluster: the metadata image, the partition leaders and the topic routes.
//! All changes go through the controller.

mod balancing;
pub(crate) mod boot;
mod clock_skew;
mod commands;
mod controller_address;
mod controller_requests;
mod corruption;
mod cut_links;
mod damage;
mod discovery;
mod give_up;
mod hooks;
pub(crate) mod initial_topics;
pub(crate) mod initial_users;
mod leader_append;
mod leaders;
mod lending;
mod maintenance;
mod metadata_replay;
mod native_steps;
mod node_ids;
mod offline_partitions;
mod peer_nodes;
mod preferred_leader;
pub(crate) mod principals;
mod problems;
mod quarantine;
mod quorum_loss;
mod range_repair;
mod readiness;
mod reassignment_throttle;
mod reassignments;
mod recovery;
mod replica_backlog;
mod replica_maintenance;
mod resignations;
mod rollback_guard;
mod routes;
mod salvage;
mod saturation;
mod shutdown;
mod snapshots;
mod unclean_election;
mod unreachable;
mod usage;
mod voters;
mod waiting;
mod ways_out;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use thalweg_cluster::clock_skew::ClockSkewMonitor;
use thalweg_cluster::majority_time::{MajorityTime, Verdict};
use thalweg_cluster::reassignment::Obsolete;
use thalweg_cluster::{Follower, LeaderAndIsr, Leaders};
use thalweg_log::GroupId;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::StaticConfigs;
use thalweg_model::{BrokerId, Offset, Tick, TopicPartition, Uuid};
use tokio::sync::futures::Notified;
use tokio::sync::{Mutex, Notify};

pub(crate) use self::hooks::Hooks;
pub(crate) use self::leaders::PartitionState;

use self::routes::Routes;
pub(crate) use self::routes::{TopicRoute, TopicRules};
use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::lifecycle::Lifecycle;
use crate::metrics::Metrics;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::saturation::Saturation;

/// This node's view of the cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    clock: Clock,
    config: Rc<BrokerConfig>,
    metrics: Rc<Metrics>,
    lifecycle: Rc<Lifecycle>,
    saturation: Rc<Saturation>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    broker: BrokerId,
    /// A random id that is new at every start.
    incarnation: Uuid,
    /// Settings that the broker was started with.
    static_configs: StaticConfigs,
    follower: RefCell<Follower>,
    routes: RefCell<Routes>,
    metadata_group: Cell<Option<GroupId>>,
    /// Held by the controller command in progress.
    command_lock: Arc<Mutex<()>>,
    /// The other nodes of the cluster.
    peer_ids: RefCell<BTreeSet<BrokerId>>,
    /// The announced partition leaders.
    leaders: RefCell<Leaders>,
    relayed: RefCell<cut_links::Relayed>,
    /// Local replicas that are no longer assigned to this node.
    obsolete: RefCell<Obsolete>,
    backlog: replica_backlog::ReplicaBacklog,
    hooks: OnceCell<Weak<dyn Hooks>>,
    /// Notified when the image changes.
    image_changed: Notify,
    /// Notified when a partition gains or loses a leader on any node.
    leaders_changed: Notify,
    /// The clock skew of the other nodes.
    clocks: RefCell<ClockSkewMonitor>,
    majority_time: RefCell<MajorityTime>,
    /// When this node last lost a leadership, or began to serve.
    last_step_down: Cell<Tick>,
    /// Partitions that this node has stopped leading and whose resignation is not announced yet.
    stepped_down: RefCell<BTreeMap<TopicPartition, LeaderAndIsr>>,
    /// The nodes to which an announcement of a leadership could not be sent.
    missed_leaderships: RefCell<BTreeSet<BrokerId>>,
    /// Whether this node discarded its replica of the metadata log at this start.
    has_rejoined: Cell<bool>,
    /// Whether a readiness check has found all replicas of this node in sync.
    has_caught_up: Cell<bool>,
    guard_state: rollback_guard::GuardState,
    recovery: recovery::RecoveryDriver,
    waiting: waiting::WaitingState,
    outage: ways_out::Outage,
    balancing: balancing::Balancing,
    inspections: salvage::Inspections,
    lenders: lending::Lenders,
    quarantined: quarantine::Quarantined,
}

impl Cluster {
    pub(crate) fn new(
        env: &Environment,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
    ) -> Rc<Self> {
        let (broker, incarnation) = (env.config.node_id(), peers.identity().incarnation);
        let cluster = Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            metrics: Rc::clone(&env.metrics),
            lifecycle: Rc::clone(&env.lifecycle),
            saturation: Rc::clone(&env.saturation),
            peers: Rc::clone(peers),
            partitions: Rc::clone(partitions),
            broker,
            incarnation,
            static_configs: env.config.static_configs().clone(),
            follower: RefCell::new(Follower::new(broker, incarnation)),
            routes: RefCell::default(),
            metadata_group: Cell::default(),
            command_lock: Arc::default(),
            peer_ids: RefCell::default(),
            leaders: RefCell::default(),
            relayed: RefCell::default(),
            obsolete: RefCell::default(),
            backlog: replica_backlog::ReplicaBacklog::default(),
            hooks: OnceCell::new(),
            image_changed: Notify::new(),
            leaders_changed: Notify::new(),
            clocks: RefCell::default(),
            majority_time: RefCell::default(),
            last_step_down: Cell::default(),
            stepped_down: RefCell::default(),
            missed_leaderships: RefCell::default(),
            has_caught_up: Cell::default(),
            has_rejoined: Cell::default(),
            guard_state: rollback_guard::GuardState::default(),
            recovery: recovery::RecoveryDriver::default(),
            waiting: waiting::WaitingState::default(),
            outage: ways_out::Outage::default(),
            balancing: balancing::Balancing::default(),
            inspections: salvage::Inspections::default(),
            lenders: lending::Lenders::default(),
            quarantined: RefCell::default(),
        });

        if env.config.peer_listener().is_some() {
            env.clock.set_verdict(Verdict::Unknown);
        }
        partitions.set_leader_hook(Rc::<Self>::downgrade(&cluster));
        peer_nodes::listen(&cluster);
        controller_address::listen(&cluster);
        corruption::listen(&cluster);
        cut_links::listen(&cluster);
        give_up::listen(&cluster);
        lending::listen(&cluster);
        node_ids::listen(&cluster);
        problems::listen(&cluster);
        salvage::listen(&cluster);
        snapshots::listen(&cluster);
        unclean_election::listen(&cluster);

        cluster
    }

    /// This node's `node.id`.
    pub(crate) fn node_id(&self) -> BrokerId {
        self.broker
    }

    /// The settings that the broker was started with.
    pub(crate) fn static_configs(&self) -> &StaticConfigs {
        &self.static_configs
    }

    /// The newest image; cheap.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.follower.borrow().shared_image()
    }

    /// The offset after the last record in the image.
    pub(crate) fn applied(&self) -> Offset {
        self.follower.borrow().applied()
    }

    /// Whether any client quota exists. Called for every request that carries records.
    pub(crate) fn has_quotas(&self) -> bool {
        self.follower.borrow().image().has_quotas()
    }

    /// Looks up a topic's route by name.
    pub(crate) fn route(&self, name: &str) -> Option<Rc<TopicRoute>> {
        self.routes.borrow().by_name(name)
    }

    /// Looks up a topic's route by id.
    pub(crate) fn route_by_id(&self, id: Uuid) -> Option<Rc<TopicRoute>> {
        self.routes.borrow().by_id(id)
    }

    /// The group of the metadata log; none before this node has a replica of it.
    pub(crate) fn metadata_group(&self) -> Option<GroupId> {
        self.metadata_group.get()
    }

    /// Completes at the next leader change on any node.
    pub(crate) fn leaders_changed(&self) -> Notified<'_> {
        self.leaders_changed.notified()
    }

    /// Completes at the next change of the image.
    pub(crate) fn image_changed(&self) -> Notified<'_> {
        self.image_changed.notified()
    }
}
