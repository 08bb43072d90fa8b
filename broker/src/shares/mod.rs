//! Partitions as share groups read them, where they are led (KIP-932).
//!
//! [`Place`] holds what this node knows of one partition and one group; it is made when a member first asks, and made anew when
//! another leader was there in between. `sessions.rs` has what members asked for.

mod messages;
mod offsets;
mod place;
mod sessions;
pub(crate) mod stored;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_coordinator::GroupId;
use thalweg_coordinator::share::ShareKey;
use thalweg_model::Uuid;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use self::place::Place;
pub(crate) use self::place::{Got, Taker};
use self::sessions::Sessions;
pub(crate) use self::sessions::{SessionKey, Wish};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::environment::Environment;
use crate::net::ConnectionId;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::records::read::Reader;
use crate::task::spawn_local;

/// What this node knows of share groups as a leader of partitions.
#[derive(Debug)]
pub(crate) struct Shares {
    clock: Clock,
    config: Rc<BrokerConfig>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    coordinators: Rc<Coordinators>,
    reader: Rc<Reader>,

    places: RefCell<BTreeMap<ShareKey, Rc<Place>>>,
    sessions: RefCell<Sessions>,
    /// How many places were filled.
    lives: Cell<u64>,
    /// Records came back, or there is room for others.
    changed: Notify,
}

impl Shares {
    pub(crate) fn new(
        env: &Environment,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
        coordinators: &Rc<Coordinators>,
        reader: &Rc<Reader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            peers: Rc::clone(peers),
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),
            coordinators: Rc::clone(coordinators),
            reader: Rc::clone(reader),
            places: RefCell::default(),
            sessions: RefCell::default(),
            lives: Cell::default(),
            changed: Notify::new(),
        })
    }

    /// Starts serving share state to other nodes.
    pub(crate) fn start(self: &Rc<Self>) {
        stored::listen(self);
    }

    /// Completes when records are released or acknowledged.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    fn place(&self, key: &ShareKey) -> Rc<Place> {
        let mut places = self.places.borrow_mut();
        Rc::clone(places.entry(key.clone()).or_default())
    }

    /// A place that was made before.
    fn known_place(&self, key: &ShareKey) -> Option<Rc<Place>> {
        self.places.borrow().get(key).map(Rc::clone)
    }

    /// The places of a group.
    fn places_of(&self, group: &GroupId) -> Vec<ShareKey> {
        let first = ShareKey {
            group: group.clone(),
            topic: Uuid::NIL,
            partition: i32::MIN,
        };
        let places = self.places.borrow();
        let places = places.range(first..).map(|(key, _)| key);
        places
            .take_while(|key| key.group == *group)
            .cloned()
            .collect()
    }

    /// Lets go of a place that nobody reads any more: what it had is stored.
    fn give_up(&self, key: &ShareKey) {
        if !self.sessions.borrow().read(key) {
            let mut places = self.places.borrow_mut();
            let is_unused = |of: &Rc<Place>| Rc::strong_count(of) == 1 && !of.is_held();
            if places.get(key).is_some_and(is_unused) {
                places.remove(key);
            }
        }
    }

    /// A connection has ended: what its members had is for others at once.
    pub(crate) fn connection_closed(self: &Rc<Self>, connection: ConnectionId) {
        let ended = self.sessions.borrow_mut().end_of(connection);
        for key in ended {
            spawn_local(Rc::clone(self).release_shared(key));
        }
    }
}
