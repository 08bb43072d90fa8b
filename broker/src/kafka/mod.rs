//! The Kafka protocol: listeners, request ordering, authorization, quotas and one handler for each
//! API.

mod api;
mod audit;
mod call;
mod client;
mod connection_limits;
mod decode;
mod dispatch;
pub(crate) mod forward;
mod inspect;
mod internal_client;
mod lifetime;
pub(crate) mod listener;
mod listings;
pub(crate) mod local;
mod mutation_quota;
mod pipeline;
mod request_quota;
mod revocation;
pub(crate) mod rights;
mod session;
mod stage;
mod stalled_producer;
mod throttle_field;

use std::cell::RefCell;
use std::rc::Rc;

use tokio::sync::Notify;

use self::api::records::fetch::session::Sessions;
use self::api::telemetry::instances::Instances;
use self::api::topics::metadata::shared::SharedResponses;
use self::connection_limits::Connections;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::edge::Edges;
use crate::environment::Environment;
use crate::links::Links;
use crate::metrics::Metrics;
use crate::net::Network;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::records::read::Reader;
use crate::records::write::Writer;
use crate::security::Quotas;
use crate::security::kerberos::ReplayCache;
use crate::shares::Shares;
use crate::task::spawn_local;
use crate::telemetry::Telemetry;
use crate::transform::Transforms;

/// The services that the handlers call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backend<'a> {
    pub(crate) network: &'a Rc<Network>,
    pub(crate) peers: &'a Rc<Peers>,
    pub(crate) partitions: &'a Rc<Partitions>,
    pub(crate) cluster: &'a Rc<Cluster>,
    pub(crate) coordinators: &'a Rc<Coordinators>,
    pub(crate) transforms: &'a Rc<Transforms>,
    pub(crate) reader: &'a Rc<Reader>,
    pub(crate) writer: &'a Rc<Writer>,
    pub(crate) shares: &'a Rc<Shares>,
    pub(crate) links: &'a Rc<Links>,
    pub(crate) edges: &'a Rc<Edges>,
    pub(crate) telemetry: &'a Rc<Telemetry>,
}

/// The state shared by the handlers of all Kafka listeners.
#[derive(Debug)]
pub(crate) struct KafkaApi {
    clock: Clock,
    config: Rc<BrokerConfig>,
    metrics: Rc<Metrics>,
    network: Rc<Network>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    coordinators: Rc<Coordinators>,
    pub(crate) transforms: Rc<Transforms>,
    reader: Rc<Reader>,
    pub(crate) writer: Rc<Writer>,
    shares: Rc<Shares>,
    links: Rc<Links>,
    edges: Rc<Edges>,
    telemetry: Rc<Telemetry>,
    client_instances: RefCell<Instances>,
    fetch_sessions: RefCell<Sessions>,
    quotas: Quotas,
    connections: Connections,
    replays: RefCell<ReplayCache>,
    credentials_changed: Notify,
    awaited_commits: stalled_producer::AwaitedCommits,
    listings: listings::Queues,
    stage: Rc<stage::Stage>,
    metadata_responses: SharedResponses,
    /// `socket.request.max.bytes`, or what the memory limit allows.
    request_bytes_max: usize,
}

impl KafkaApi {
    pub(crate) fn new(env: &Environment, backend: Backend<'_>) -> Rc<Self> {
        let [clients, controller] = env.config.quota_windows();
        Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            metrics: Rc::clone(&env.metrics),
            network: Rc::clone(backend.network),
            peers: Rc::clone(backend.peers),
            partitions: Rc::clone(backend.partitions),
            cluster: Rc::clone(backend.cluster),
            coordinators: Rc::clone(backend.coordinators),
            transforms: Rc::clone(backend.transforms),
            reader: Rc::clone(backend.reader),
            writer: Rc::clone(backend.writer),
            shares: Rc::clone(backend.shares),
            links: Rc::clone(backend.links),
            edges: Rc::clone(backend.edges),
            telemetry: Rc::clone(backend.telemetry),
            client_instances: RefCell::default(),
            fetch_sessions: RefCell::default(),
            quotas: Quotas::new(clients, controller),
            connections: Connections::default(),
            replays: RefCell::default(),
            credentials_changed: Notify::new(),
            awaited_commits: stalled_producer::AwaitedCommits::default(),
            listings: listings::Queues::default(),
            stage: stage::Stage::start(backend.network, backend.partitions),
            metadata_responses: SharedResponses::default(),
            request_bytes_max: (env.config.socket_request_max_bytes())
                .min(env.config.memory().largest_request()),
        })
    }

    /// Starts serving the Kafka requests of other nodes.
    pub(crate) fn start(self: &Rc<Self>) {
        api::transactions::inter_broker::listen(self);
        local::listen(self);
        spawn_local(revocation::watch_credentials(Rc::clone(self)));
        spawn_local(connection_limits::follow_settings(Rc::clone(self)));
    }

    pub(crate) fn fetch_session_count(&self) -> usize {
        self.fetch_sessions.borrow().len()
    }
}
