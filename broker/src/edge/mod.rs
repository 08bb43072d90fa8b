//! Forwarding from edge nodes to a core cluster (ADR 0044). The rules are in
//! [`thalweg_link::edge`].
//!
//! An edge node pushes its partitions (`outbox`, `core_client`, `claim`, `forward`) and keeps them
//! within a budget (`budget`, `progress_file`). At the core, the controller binds topics (`bind`)
//! and the leaders append (`receive`). `describe` reports on both.

mod bind;
mod budget;
mod claim;
mod core_client;
mod describe;
mod forward;
mod outbox;
mod progress_file;
mod receive;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use thalweg_client::Client;
use thalweg_model::Uuid;
use tokio::sync::{Mutex, Semaphore};

pub(crate) use self::describe::EdgeTotals;
use self::outbox::Outbox;
use self::receive::Contact;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::environment::Environment;
use crate::limits::EDGE_CHECKS_AT_ONCE;
use crate::partition::Partitions;
use crate::records::read::Reader;
use crate::records::write::Writer;
use crate::task::spawn_local;
use crate::transform::Transforms;

/// This node as an edge, and as the core of others.
#[derive(Debug)]
pub(crate) struct Edges {
    clock: Clock,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    transforms: Rc<Transforms>,
    /// A client of this cluster with the broker's own permissions.
    local: OnceCell<Client>,
    /// By the id of the bound topic.
    contacts: RefCell<BTreeMap<Uuid, Contact>>,
    /// Limits how many threads validate pushed batches.
    checks: Semaphore,
    /// Set on an edge node.
    outbox: Option<Rc<Outbox>>,
}

impl Edges {
    /// # Errors
    /// The settings for the connection to the core are unusable.
    pub(crate) fn new(
        env: &Environment,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
        transforms: &Rc<Transforms>,
        reader: &Rc<Reader>,
    ) -> Result<Rc<Self>, String> {
        let settings = env.config.edge();
        settings.map(core_client::client).transpose()?;
        let outbox = |settings| Outbox::new(env, settings, partitions, cluster, reader);
        Ok(Rc::new(Self {
            clock: env.clock,
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),
            transforms: Rc::clone(transforms),
            local: OnceCell::new(),
            contacts: RefCell::default(),
            checks: Semaphore::new(EDGE_CHECKS_AT_ONCE),
            outbox: settings.map(outbox),
        }))
    }

    /// Starts the background tasks of an edge node.
    pub(crate) fn start(&self, local: Client, writer: &Rc<Writer>, data: &Path) {
        self.local.get_or_init(|| local);
        if let Some(outbox) = &self.outbox {
            let file = Rc::new(Mutex::new(progress_file::ProgressFile::open(data)));
            let budget =
                budget::enforce_loop(Rc::clone(outbox), Rc::clone(writer), Rc::clone(&file));
            spawn_local(budget);
            spawn_local(forward::forward_loop(Rc::clone(outbox), file));
        }
    }
}
