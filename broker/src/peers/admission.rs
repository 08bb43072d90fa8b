//! Which process may act as a node: an authorized one, of this cluster and not of a copy, and one at a time.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;

use thalweg_cluster::peer::{Addresses, Hello, Identity, Lane, Mismatch, Purpose};
use thalweg_model::{BrokerId, Uuid};
use tokio::sync::Notify;

use super::{Peers, Remote};

/// What suggests that a principal is a certain node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// It connected to this node and says so.
    Calls,
    /// It listens at that node's address.
    Listens,
    /// It listens there, and its hello names that node and this cluster.
    Confirmed,
}

/// Decides whether a principal may act as a node; the error is shown on both sides.
pub(super) type Authorizer = Rc<dyn Fn(BrokerId, &Remote, Claim) -> Result<(), String>>;

/// The process that connected as a node.
#[derive(Debug)]
pub(super) struct Present {
    incarnation: Uuid,
    announced: Addresses,
    visits: Rc<Visits>,
}

/// The connections of one process.
#[derive(Debug, Default)]
pub(super) struct Visits {
    count: Cell<usize>,
    /// It made another connection for small things, and for the rest, or another process took its place: a node has one of each, whatever
    /// the network still thinks.
    urgent_again: Notify,
    bulk_again: Notify,
}

impl Visits {
    fn again(&self, lane: Lane) -> &Notify {
        match lane {
            Lane::Urgent => &self.urgent_again,
            Lane::Bulk => &self.bulk_again,
        }
    }

    /// Ends when a connection has to make room for another one.
    pub(super) async fn ended(&self, purpose: Purpose) {
        match purpose {
            Purpose::Lane(lane) => self.again(lane).notified().await,
            Purpose::Question => pending().await,
        }
    }
}

/// One of them, as long as it is there.
pub(super) struct Visit(pub(super) Rc<Visits>);

impl Drop for Visit {
    fn drop(&mut self) {
        self.0.count.set(self.0.count.get() - 1);
    }
}

impl Visit {
    fn new(visits: Rc<Visits>) -> Self {
        visits.count.set(visits.count.get() + 1);
        Self(visits)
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

    /// The addresses for this node's hello. Its own alone would prove nothing: that may change with every start.
    pub(super) fn announced(&self) -> Addresses {
        match &self.addresses.borrow()[..] {
            [_own] => Addresses::default(),
            all => Addresses::of(all.iter().map(String::as_str)),
        }
    }

    /// The addresses in the hello of a node that is connected to this one.
    pub(super) fn announced_by(&self, node: BrokerId) -> Option<Addresses> {
        let present = self.present.borrow();
        let connected = present.get(&node).filter(|of| of.visits.count.get() > 0);
        connected.map(|of| of.announced.clone())
    }

    /// Accepts an incoming connection, or says why not.
    pub(super) fn admit(
        &self,
        hello: &Hello,
        announced: Addresses,
        remote: Option<&Remote>,
    ) -> Result<Visit, String> {
        let (own, caller) = (self.identity(), &hello.identity);
        // A node that looks for its cluster also dials its own address.
        if own.cluster.is_some() || own != *caller {
            self.authorize(caller.node, remote, Claim::Calls)?;
        }
        let Purpose::Lane(lane) = hello.purpose else {
            own.may_talk_to(caller).map_err(|why| why.to_string())?;
            return Ok(Visit::new(Rc::default()));
        };
        own.is_peer_of(caller).map_err(|why| why.to_string())?;
        self.refuse_copy(caller, &announced)?;
        Ok(self.arrive(caller, announced, lane))
    }

    /// The process at a node's address is that node. While this node has no connection there, it accepts a process that shares
    /// an address with it, unless another one is connected under that id.
    fn refuse_copy(&self, caller: &Identity, announced: &Addresses) -> Result<(), String> {
        let node = caller.node;
        let at_address = self.link(node).and_then(|link| link.process());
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
        let is_other =
            |of: &Present| of.incarnation != caller.incarnation && of.visits.count.get() > 0;
        if at_address.is_some() || self.present.borrow().get(&node).is_some_and(is_other) {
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

    /// Makes a process the one that is connected as its node.
    fn arrive(&self, caller: &Identity, announced: Addresses, lane: Lane) -> Visit {
        let incarnation = caller.incarnation;
        let mut present = self.present.borrow_mut();
        let mut visits = Rc::<Visits>::default();
        match present.remove(&caller.node) {
            Some(same) if same.incarnation == incarnation => visits = same.visits,
            Some(other) => {
                for lane in Lane::ALL {
                    other.visits.again(lane).notify_waiters();
                }
            }
            None => {}
        }
        visits.again(lane).notify_waiters();
        let visit = Visit::new(Rc::clone(&visits));
        present.insert(
            caller.node,
            Present {
                incarnation,
                announced,
                visits,
            },
        );
        if let Some(link) = self.link(caller.node) {
            link.heard_of();
        }
        visit
    }
}
