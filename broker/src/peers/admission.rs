//! Decides which processes may connect as a node. A process must be authorized, belong to this
//! cluster rather than to a copy of it, and be the only one with its node id.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;

use thalweg_cluster::peer::{Addresses, ConnectionClass, Hello, Identity, Mismatch, Purpose};
use thalweg_model::{BrokerId, Uuid};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Peers, Remote};
use crate::limits::PEER_REDIAL_MAX;

/// The evidence that a principal is a certain node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// It has connected to this node, and its hello has that id.
    Connects,
    /// It listens at that node's address.
    Listens,
    /// It listens there, and its hello names that node and this cluster.
    Confirmed,
}

/// Decides whether a principal may act as a node; the error is shown on both sides.
pub(super) type Authorizer = Rc<dyn Fn(BrokerId, &Remote, Claim) -> Result<(), String>>;

/// The process that connected as a node.
#[derive(Debug)]
pub(super) struct ConnectedProcess {
    pub(super) incarnation: Uuid,
    announced: Addresses,
    connections: Rc<Connections>,
}

impl ConnectedProcess {
    /// Ends its connections.
    pub(super) fn close(&self) {
        for class in ConnectionClass::ALL {
            self.connections.replaced(class).notify_waiters();
        }
    }
}

/// The connections of one process.
#[derive(Debug, Default)]
pub(super) struct Connections {
    count: Cell<usize>,
    /// Notified when a newer connection replaces the urgent or the bulk one. A node has one of
    /// each, even if TCP has not yet noticed that the old one is dead.
    urgent_replaced: Notify,
    bulk_replaced: Notify,
}

impl Connections {
    fn replaced(&self, class: ConnectionClass) -> &Notify {
        match class {
            ConnectionClass::Urgent => &self.urgent_replaced,
            ConnectionClass::Bulk => &self.bulk_replaced,
        }
    }

    /// Completes when a newer connection replaces this one.
    pub(super) async fn ended(&self, purpose: Purpose) {
        match purpose {
            Purpose::Lane(class) => self.replaced(class).notified().await,
            Purpose::Question => pending().await,
        }
    }
}

/// Counts an inbound connection until it is dropped.
pub(super) struct ConnectionGuard(pub(super) Rc<Connections>);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.count.set(self.0.count.get() - 1);
    }
}

impl ConnectionGuard {
    fn new(connections: Rc<Connections>) -> Self {
        connections.count.set(connections.count.get() + 1);
        Self(connections)
    }
}

impl Peers {
    /// Sets this node's controller address and the addresses in its quorum settings.
    pub(crate) fn configure(&self, own: String, seeds: impl Iterator<Item = String>) {
        self.addresses
            .replace([own].into_iter().chain(seeds).collect());
    }

    /// Authorizes every authenticated connection from now on.
    pub(crate) fn authorize_with(
        &self,
        decide: impl Fn(BrokerId, &Remote, Claim) -> Result<(), String> + 'static,
    ) {
        self.authorizer.replace(Some(Rc::new(decide)));
    }

    pub(super) fn authorize(
        &self,
        node: BrokerId,
        remote: Option<&Remote>,
        claim: Claim,
    ) -> Result<(), String> {
        let authorizer = self.authorizer.borrow().clone();
        authorizer
            .zip(remote)
            .map_or(Ok(()), |(decide, remote)| decide(node, remote, claim))
    }

    /// The addresses for this node's hello. Its own alone would prove nothing: that may change with
    /// every start.
    pub(super) fn announced(&self) -> Addresses {
        match &self.addresses.borrow()[..] {
            [_own] => Addresses::default(),
            all => Addresses::of(all.iter().map(String::as_str)),
        }
    }

    /// The addresses in the hello of a node that is connected to this one.
    pub(super) fn announced_by(&self, node: BrokerId) -> Option<Addresses> {
        let connected = self.connected.borrow();
        let connected = connected
            .get(&node)
            .filter(|process| process.connections.count.get() > 0);
        connected.map(|process| process.announced.clone())
    }

    /// A node that keeps dialling this one as a member of a cluster to which it does not belong.
    pub(crate) fn foreign_caller(&self) -> Option<BrokerId> {
        let (node, at) = self.foreign_caller.get()?;
        (at.elapsed() < 5 * PEER_REDIAL_MAX).then_some(node)
    }

    /// Accepts an inbound connection, or returns the reason for refusing it.
    pub(super) fn admit(
        &self,
        hello: &Hello,
        remote: Option<&Remote>,
    ) -> Result<ConnectionGuard, String> {
        let (own, caller) = (self.identity(), &hello.identity);
        // A node that looks for its cluster also dials its own address.
        if own.cluster.is_some() || own != *caller {
            self.authorize(caller.node, remote, Claim::Connects)?;
        }
        let Purpose::Lane(class) = hello.purpose else {
            own.check_compatible(caller)
                .map_err(|reason| reason.to_string())?;
            return Ok(ConnectionGuard::new(Rc::default()));
        };
        let is_foreign = matches!(own.check_compatible(caller), Err(Mismatch::Cluster { .. }));
        if is_foreign || own.cluster.is_none() && caller.cluster.is_some() {
            self.foreign_caller.set(Some((caller.node, Instant::now())));
        }
        own.is_peer_of(caller)
            .map_err(|reason| reason.to_string())?;
        self.refuse_copy(caller, &hello.addresses)?;
        Ok(self.register(caller, hello.addresses.clone(), class))
    }

    /// The process at a node's address is that node. While this node has no connection there, it
    /// accepts a process that shares an address with it, unless another one is connected under that
    /// id.
    fn refuse_copy(&self, caller: &Identity, announced: &Addresses) -> Result<(), String> {
        let node = caller.node;
        let at_address = self.link(node).and_then(|link| link.incarnation());
        if at_address == Some(caller.incarnation) {
            return Ok(());
        }

        if !announced.is_empty() && !self.knows_any(announced) {
            let own = self.identity.borrow().node;
            if self
                .link(node)
                .is_none_or(|link| link.location().stored.is_empty())
            {
                return Err(format!(
                    "node {own} does not know the address of node {node} yet"
                ));
            }
            return Err(format!(
                "the settings of node {node} have no address that node {own} knows, as in a restored copy of the cluster; \
                 if it is a member, give both the same controller.quorum.voters or controller.quorum.bootstrap.servers"
            ));
        }

        let is_other = |process: &ConnectedProcess| {
            process.incarnation != caller.incarnation && process.connections.count.get() > 0
        };
        if at_address.is_some() || self.connected.borrow().get(&node).is_some_and(is_other) {
            return Err(Mismatch::SameNode(node).to_string());
        }
        Ok(())
    }

    fn knows_any(&self, announced: &Addresses) -> bool {
        let is_announced = |address: &String| announced.contains(address);
        let links = self.links.borrow();
        self.addresses.borrow().iter().any(is_announced)
            || links
                .values()
                .any(|link| link.location().all().any(is_announced))
    }

    /// Records a process as the one that is connected for its node, and closes what it replaces.
    fn register(
        &self,
        caller: &Identity,
        announced: Addresses,
        class: ConnectionClass,
    ) -> ConnectionGuard {
        let incarnation = caller.incarnation;
        let mut connected = self.connected.borrow_mut();
        let mut connections = Rc::<Connections>::default();
        match connected.remove(&caller.node) {
            Some(same) if same.incarnation == incarnation => connections = same.connections,
            Some(other) => other.close(),
            None => {}
        }

        connections.replaced(class).notify_waiters();
        let guard = ConnectionGuard::new(Rc::clone(&connections));
        connected.insert(
            caller.node,
            ConnectedProcess {
                incarnation,
                announced,
                connections,
            },
        );

        if let Some(link) = self.link(caller.node) {
            link.redial();
        }
        guard
    }
}
