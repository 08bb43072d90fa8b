//! What a request asks leave for, before its handler sees it. Each request has its rule here, or there is no API.
//!
//! Leave comes before existence: of a name that somebody may not see, the answer is the same whether it is there or not. A topic's id
//! that nobody has is unknown first: ids are no secrets, the names behind them are.

mod cluster;
mod configs;
mod groups;
mod records;
mod shares;
mod topics;
mod transactions;

use std::net::IpAddr;
use std::rc::Rc;

use thalweg_metadata::acl::{Asker, CLUSTER_NAME};
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::{Request, Str};

use crate::net::answer::{Caller, Peer};
use crate::node::Node;

/// What somebody may do where access is controlled.
#[derive(Clone, Debug)]
pub(crate) struct May {
    node: Rc<Node>,
    principal: Rc<str>,
    address: IpAddr,
    version: i16,
}

/// What comes of a request.
pub(crate) enum Leave<R> {
    /// Its handler gets it as it is.
    Whole,
    /// Its handler gets what is left of it, and the answer is completed.
    Partly(Box<dyn FnOnce(&mut R)>),
    /// This is the answer.
    Refused(R),
}

/// A request whose sender needs leave.
pub(crate) trait Guarded: Request {
    /// Takes out of the request what its sender may not do.
    fn ask(&mut self, may: &May) -> Leave<Self::Response>;
}

/// Asks for a request's leave; all may do everything where access is not controlled.
pub(crate) fn ask<R: Guarded>(request: &mut R, caller: &Caller) -> Leave<R::Response> {
    match May::of(&caller.node, &caller.peer, caller.version) {
        Some(may) => request.ask(&may),
        None => Leave::Whole,
    }
}

impl May {
    /// What a client may do; nothing if that is everything.
    pub(crate) fn of(node: &Rc<Node>, peer: &Peer, version: i16) -> Option<Self> {
        let access = node.config.access()?;
        let principal = peer.login.principal();
        (!access.is_super_user(&principal)).then(|| Self {
            node: Rc::clone(node),
            principal,
            address: peer.address.ip().to_canonical(),
            version,
        })
    }

    fn asker(&self) -> Asker<'_> {
        Asker {
            principal: &self.principal,
            address: self.address,
        }
    }

    fn on(&self, operation: Operation, resource: (ResourceType, &str)) -> bool {
        let image = self.node.cluster.image();
        let allows = |access: &crate::security::Access| {
            access.allows(image.acls(), &self.asker(), operation, resource)
        };
        let is_allowed = self.node.config.access().is_none_or(allows);
        if !is_allowed {
            let (kind, name) = resource;
            tracing::debug!(principal = %self.principal, address = %self.address, ?operation, ?kind, name, "refused");
        }
        is_allowed
    }

    /// Whether something may be done to a topic.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> bool {
        self.on(operation, (ResourceType::Topic, name))
    }

    fn group(&self, operation: Operation, name: &str) -> bool {
        self.on(operation, (ResourceType::Group, name))
    }

    pub(crate) fn transaction(&self, operation: Operation, id: &str) -> bool {
        self.on(operation, (ResourceType::TransactionalId, id))
    }

    /// Whether something may be done to what somebody else has, by his principal.
    pub(crate) fn user(&self, operation: Operation, principal: &str) -> bool {
        self.on(operation, (ResourceType::User, principal))
    }

    pub(crate) fn delegation_token(&self, operation: Operation, id: &str) -> bool {
        self.on(operation, (ResourceType::DelegationToken, id))
    }

    pub(crate) fn cluster(&self, operation: Operation) -> bool {
        self.on(operation, (ResourceType::Cluster, CLUSTER_NAME))
    }

    /// Whether there may be some topic to which this may be done.
    fn some_topic(&self, operation: Operation) -> bool {
        let image = self.node.cluster.image();
        // A name that nobody has tells what holds for all.
        self.topic(operation, "hardcode")
            || image
                .acls()
                .allow_some(&self.asker(), operation, ResourceType::Topic)
    }

    /// The name behind a topic's id, or the name that was given; nothing if neither means anything.
    pub(crate) fn name(&self, given: &Str, id: Uuid) -> Option<Str> {
        if id.is_nil() {
            return (!given.is_empty()).then(|| given.clone());
        }
        let image = self.node.cluster.image();
        let topic = image.topic_by_id(id)?;
        Some(Str::from(&*topic.name))
    }

    /// Whether something may be done to a topic that may be named by its id. One that nobody has is for the handler to refuse.
    pub(crate) fn named(&self, operation: Operation, given: &Str, id: Uuid) -> bool {
        let name = self.name(given, id);
        name.is_none_or(|name| self.topic(operation, &name))
    }

    /// The bits of what may be done, as answers have them.
    fn operations(&self, all: i32, resource: (ResourceType, &str)) -> i32 {
        let known = Operation::ALL.iter().filter(|of| **of != Operation::All);
        let bits = known.map(|of| (1_i32 << of.number(), *of));
        let asked = bits.filter(|(bit, _)| all & bit != 0);
        let allowed = asked.filter(|(_, operation)| self.on(*operation, resource));
        allowed.fold(0, |bits, (bit, _)| bits | bit)
    }
}

/// The answer gets what is said of those that were taken out.
fn completed<R, T: 'static>(
    refused: Vec<T>,
    complete: impl FnOnce(&mut R, Vec<T>) + 'static,
) -> Leave<R> {
    if refused.is_empty() {
        return Leave::Whole;
    }
    Leave::Partly(Box::new(move |response| complete(response, refused)))
}

/// Takes out those that are not allowed.
fn take_out<T>(all: &mut Vec<T>, is_allowed: impl Fn(&T) -> bool) -> Vec<T> {
    all.extract_if(.., |one| !is_allowed(one)).collect()
}

/// All of a request is refused, or nothing.
fn all_or_nothing<R>(is_allowed: bool, refusal: impl FnOnce() -> R) -> Leave<R> {
    if is_allowed {
        Leave::Whole
    } else {
        Leave::Refused(refusal())
    }
}

/// Kafka's words for a refusal.
fn words(code: ErrorCode) -> Option<Str> {
    const WORDS: [(ErrorCode, &str); 4] = [
        (
            ErrorCode::TopicAuthorizationFailed,
            "Topic authorization failed.",
        ),
        (
            ErrorCode::GroupAuthorizationFailed,
            "Group authorization failed.",
        ),
        (
            ErrorCode::ClusterAuthorizationFailed,
            "Cluster authorization failed.",
        ),
        (
            ErrorCode::TransactionalIdAuthorizationFailed,
            "Transactional Id authorization failed.",
        ),
    ];
    let found = WORDS.iter().find(|(known, _)| *known == code);
    found.map(|(_, words)| Str::from(*words))
}
