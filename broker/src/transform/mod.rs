//! Runs SmartModules: the transform threads, the compiled modules, the topics' chains and the cache
//! of view output.
//!
//! A node that uses no module starts no thread here and never initializes WebAssembly.

mod chains;
pub(crate) mod compiler;
pub(crate) mod dry_run;
pub(crate) mod library;
#[cfg(feature = "http-api")]
mod registry;
mod schemas;
pub(crate) mod status;
mod step_check;
pub(crate) mod threads;
pub(crate) mod topic;
pub(crate) mod view_cache;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_model::Uuid;

use self::library::Library;
use self::schemas::Registry;
use self::status::Counters;
use self::threads::{ShareId, Threads};
use self::topic::{ProduceChain, TopicTransforms};
use self::view_cache::ViewCache;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::partition::Partitions;
use crate::peers::Peers;

/// Modules, chains and the threads that run them.
#[derive(Debug)]
pub(crate) struct Transforms {
    clock: Clock,
    config: Rc<BrokerConfig>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    threads: Threads,
    library: Library,
    view_cache: RefCell<ViewCache>,
    shares: Cell<u64>,
    /// `view.transforms` of each view, by topic id.
    views: RefCell<BTreeMap<Uuid, Rc<TopicTransforms>>>,
    /// `produce.transforms` of the topics that have some, by topic id.
    produce: RefCell<BTreeMap<Uuid, ProduceChain>>,
    /// The counters of the chains that Fluvio clients have sent, by topic id.
    of_clients: RefCell<BTreeMap<Uuid, Counters>>,
    /// The edge build and a dedicated controller have none.
    pub(crate) registry: OnceCell<Box<dyn Registry>>,
}

impl Transforms {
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
            threads: Threads::default(),
            library: Library::default(),
            view_cache: RefCell::default(),
            shares: Cell::default(),
            views: RefCell::default(),
            produce: RefCell::default(),
            of_clients: RefCell::default(),
            registry: OnceCell::new(),
        })
    }

    /// Starts serving modules and trials of steps to other nodes.
    pub(crate) fn start(self: &Rc<Self>) {
        library::listen(self);
        step_check::listen(self);
    }

    pub(crate) fn threads(&self) -> &Threads {
        &self.threads
    }

    /// The cached output of views.
    pub(crate) fn view_cache(&self) -> &RefCell<ViewCache> {
        &self.view_cache
    }

    /// Allocates an id for a fair share of the transform threads.
    pub(crate) fn new_share(&self) -> ShareId {
        // Number 0 is the compiler's.
        self.shares.set(self.shares.get() + 1);
        ShareId(self.shares.get())
    }
}
