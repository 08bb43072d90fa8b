//! Links: mirrors of another cluster's topics, with the same offsets (ADR 0042). The rules are in
//! [`thalweg_link`].
//!
//! Each leader fetches for its own partitions (`leaders`, `fetcher`). The controller copies
//! everything else (`syncer`), collects the leaders' reports (`reports`), and serves the requests
//! (`admin`, `promote`, `describe`).

mod admin;
mod describe;
mod epochs;
mod fetcher;
mod history;
mod leaders;
mod positions;
mod promote;
mod reports;
mod slot;
mod source;
mod stats;
mod syncer;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_client::Client;
use thalweg_model::Uuid;
use tokio::task::JoinSet;

use self::fetcher::MirrorFetcher;
use self::history::Histories;
pub(crate) use self::stats::{MirrorStats, STATES};
use self::syncer::LinkSyncer;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::task::spawn_local;

/// State, and the tasks that work on it until it is dropped.
#[derive(Debug)]
struct Running<T> {
    state: Rc<T>,
    _tasks: JoinSet<()>,
}

/// This node's part in all links.
#[derive(Debug)]
pub(crate) struct Links {
    clock: Clock,
    config: Rc<BrokerConfig>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    /// A client of this cluster with the broker's own permissions.
    local: OnceCell<Client>,
    /// By link id, for the links that are not paused.
    fetchers: RefCell<BTreeMap<Uuid, Running<MirrorFetcher>>>,
    histories: Histories,
    /// By link id, while this node is the controller.
    syncers: RefCell<BTreeMap<Uuid, Running<LinkSyncer>>>,
}

impl Links {
    pub(crate) fn new(
        env: &Environment,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
    ) -> Rc<Self> {
        Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            peers: Rc::clone(peers),
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),
            local: OnceCell::new(),
            fetchers: RefCell::default(),
            histories: Rc::default(),
            syncers: RefCell::default(),
        })
    }

    /// Starts the background tasks, which sleep while there is no link.
    pub(crate) fn start(self: &Rc<Self>, local: Client) {
        self.local.get_or_init(|| local);
        reports::listen(self);
        spawn_local(leaders::mirror_loop(Rc::clone(self)));
        spawn_local(syncer::supervise_loop(Rc::clone(self)));
    }
}
