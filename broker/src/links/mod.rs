//! Links: mirrors of another cluster's topics, with the same offsets (ADR 0042). The rules are in [`thalweg_link`].
//!
//! Each leader fetches for its own partitions (`leaders`, `copier`). The controller copies everything else (`keeper`), collects the
//! leaders' reports (`reports`), and serves the requests (`admin`, `promote`, `describe`).

mod admin;
mod copier;
mod describe;
mod epochs;
mod figures;
mod history;
mod keeper;
mod leaders;
mod promote;
mod reports;
mod slot;
mod source;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_client::Client;
use thalweg_model::Uuid;
use tokio::task::JoinSet;

use self::copier::Copier;
pub(crate) use self::figures::{Figures, STATES};
use self::history::Histories;
use self::keeper::Keeper;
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
    /// A client of this cluster with the broker's own rights.
    local: OnceCell<Client>,
    /// By link id, for the links that are not paused.
    copiers: RefCell<BTreeMap<Uuid, Running<Copier>>>,
    histories: Histories,
    /// By link id, while this node is the controller.
    keepers: RefCell<BTreeMap<Uuid, Running<Keeper>>>,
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
            copiers: RefCell::default(),
            histories: Rc::default(),
            keepers: RefCell::default(),
        })
    }

    /// Starts the background tasks, which sleep while there is no link.
    pub(crate) fn start(self: &Rc<Self>, local: Client) {
        self.local.get_or_init(|| local);
        reports::listen(self);
        spawn_local(leaders::keep_copying(Rc::clone(self)));
        spawn_local(keeper::keep_links(Rc::clone(self)));
    }
}
