//! The rights of a connection's principal. Every listener authorizes with them.

use std::net::IpAddr;
use std::rc::Rc;

use thalweg_metadata::acl::{Asker, CLUSTER_NAME};
use thalweg_model::Uuid;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_wire::Str;

use super::KafkaApi;
use super::answer::Client;
use super::audit::denials::Witness;

/// What somebody may do where access is controlled.
#[derive(Clone, Debug)]
pub(crate) struct Rights {
    pub(super) kafka: Rc<KafkaApi>,
    principal: Rc<str>,
    address: IpAddr,
    pub(crate) version: i16,
    witness: Option<Witness>,
}

impl Rights {
    /// What a client may do; nothing if that is everything.
    pub(crate) fn of(kafka: &Rc<KafkaApi>, peer: &Client, version: i16) -> Option<Self> {
        let access = kafka.config.access()?;
        let principal = peer.login.principal();
        (!access.is_super_user(&principal)).then(|| Self {
            kafka: Rc::clone(kafka),
            principal,
            address: peer.address.ip().to_canonical(),
            version,
            witness: None,
        })
    }

    /// As [`Self::of`], for an API in which every failed check is a denial for the audit topic.
    pub(crate) fn enforced(
        (kafka, peer): (&Rc<KafkaApi>, &Client),
        (api, version): (&'static str, i16),
        client_id: Option<&str>,
    ) -> Option<Self> {
        let rights = Self::of(kafka, peer, version)?;
        let actor = || Rc::new(peer.actor().with_client_id(client_id));
        let audit = kafka.telemetry.audit.clone();
        Some(rights.witnessed(audit.map(|audit| Witness::Immediate(audit, actor(), api))))
    }

    pub(super) fn witnessed(self, witness: Option<Witness>) -> Self {
        Self { witness, ..self }
    }

    fn asker(&self) -> Asker<'_> {
        Asker {
            principal: &self.principal,
            address: self.address,
        }
    }

    fn on(&self, operation: Operation, resource: (ResourceType, &str)) -> bool {
        let is_allowed = self.probe(operation, resource);
        if !is_allowed && let Some(witness) = &self.witness {
            witness.note((operation, resource.0, resource.1));
        }
        is_allowed
    }

    /// A check that denies nothing.
    fn probe(&self, operation: Operation, resource: (ResourceType, &str)) -> bool {
        let image = self.kafka.cluster.image();
        let allows = |access: &crate::security::Access| {
            access.allows(image.acls(), &self.asker(), operation, resource)
        };
        let is_allowed = self.kafka.config.access().is_none_or(allows);
        if !is_allowed {
            let (kind, name) = resource;
            tracing::debug!(target: "thalweg::net::rights", principal = %self.principal, address = %self.address, ?operation, ?kind, name, "denied by ACLs");
        }
        is_allowed
    }

    /// Whether something may be done to a topic.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> bool {
        self.on(operation, (ResourceType::Topic, name))
    }

    pub(crate) fn group(&self, operation: Operation, name: &str) -> bool {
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
    pub(crate) fn some_topic(&self, operation: Operation) -> bool {
        let image = self.kafka.cluster.image();
        // A name that nobody has tells what holds for all.
        self.probe(operation, (ResourceType::Topic, "hardcode"))
            || image
                .acls()
                .allow_some(&self.asker(), operation, ResourceType::Topic)
    }

    /// The name behind a topic's id, or the name that was given; nothing if neither means anything.
    pub(crate) fn name(&self, given: &Str, id: Uuid) -> Option<Str> {
        if id.is_nil() {
            return (!given.is_empty()).then(|| given.clone());
        }
        let image = self.kafka.cluster.image();
        let topic = image.topic_by_id(id)?;
        Some(Str::from(&*topic.name))
    }

    /// Whether something may be done to a topic that may be named by its id. One that nobody has is for the handler to refuse.
    pub(crate) fn named(&self, operation: Operation, given: &Str, id: Uuid) -> bool {
        let name = self.name(given, id);
        name.is_none_or(|name| self.topic(operation, &name))
    }

    /// The bits of what may be done, as answers have them.
    pub(crate) fn operations(&self, all: i32, resource: (ResourceType, &str)) -> i32 {
        let known = Operation::ALL.iter().filter(|of| **of != Operation::All);
        let bits = known.map(|of| (1_i32 << of.number(), *of));
        let asked = bits.filter(|(bit, _)| all & bit != 0);
        let allowed = asked.filter(|(_, operation)| self.probe(*operation, resource));
        allowed.fold(0, |bits, (bit, _)| bits | bit)
    }
}
