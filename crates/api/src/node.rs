//! The API's interface to the broker that it runs in.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use thalweg_metadata::MetadataImage;
use thalweg_model::acl::{Operation, ResourceType};
use tokio::io::DuplexStream;

use crate::Audited;

/// The broker.
pub trait Node: Send + Sync {
    /// This node's id.
    fn id(&self) -> i32;
    /// The current metadata; none while the node does not serve.
    fn image(&self) -> Option<MetadataImage>;
    /// The metadata of a node whose start waits for other nodes. It may be out of date.
    fn image_while_waiting(&self) -> Option<MetadataImage>;
    /// Whether this node is in contact with another, which may be a dedicated controller.
    fn is_live(&self, node: i32) -> BoxFuture<'static, bool>;
    /// A topic's `min.insync.replicas`.
    fn min_in_sync(&self, image: &MetadataImage, topic: &str) -> usize;
    /// Whether Thalweg uses a setting of brokers, or a config of topics. It accepts all of Kafka's.
    fn has_effect(&self, name: &str, is_of_topic: bool) -> bool;
    /// Whether a listener's settings have a PLAIN user of this name.
    fn has_plain_user(&self, name: &str) -> bool;
    /// The memory that the process may use now. The budgets of the API are shares of it.
    fn memory_bytes(&self) -> usize;
    /// A Kafka connection to a broker, or to this one, that is authenticated as the caller.
    fn connect(&self, caller: &Identity, broker: Option<i32>) -> DuplexStream;
    /// Whether the ACLs allow the caller an operation.
    fn allows(
        &self,
        caller: &Identity,
        operation: Operation,
        resource: (ResourceType, &str),
    ) -> bool;
    /// Whether a permission on the cluster allows the caller to create this topic.
    fn cluster_allows_creating(&self, caller: &Identity, topic: &str) -> bool;
    /// How to allow requests without credentials, unless the node is meant to require them.
    fn anonymous_access_advice(&self) -> Option<&'static str>;
    /// Records an event in the audit topic, if there is one.
    fn audit(&self, caller: &Identity, event: Audited);
    /// Returns the principal of these credentials, or `None` after the usual delay if they are
    /// wrong. `has_certificate` says that the client has also presented a trusted certificate.
    fn authenticate(
        &self,
        credentials: Credentials,
        from: SocketAddr,
        has_certificate: bool,
    ) -> BoxFuture<'static, Option<Arc<str>>>;
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub struct Identity {
    /// As in `User:alice`; none for the broker itself, which has all rights.
    pub principal: Option<Arc<str>>,
    /// Where the request comes from.
    pub address: SocketAddr,
}

/// The credentials from an `Authorization` header or a session.
#[derive(Clone)]
pub enum Credentials {
    /// A PLAIN or SCRAM user and the password.
    Password(String, String),
    /// An OAuth bearer token.
    Token(String),
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// The connection that a request came over.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The client's address.
    pub address: SocketAddr,
    /// Whether the listener is bound to a loopback address.
    pub is_loopback: bool,
    /// Whether it has TLS.
    pub has_tls: bool,
    /// The principal of the client's certificate.
    pub principal: Option<Arc<str>>,
}

/// When the credentials in a request are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logins {
    /// On every listener.
    Always,
    /// Where requests without them are refused. The node has neither logins nor ACLs, and some
    /// clients send an `Authorization` header even without a user.
    OnlyIfNeeded,
    /// On listeners with TLS, as on all Kafka listeners. The others refuse them.
    OnlyWithTls,
}

/// The rules for requests with and without credentials.
#[derive(Clone, Debug)]
pub struct Policy {
    /// When credentials are checked.
    pub logins: Logins,
    /// Whether anonymous requests are allowed on listeners that are bound to a loopback address.
    pub anonymous_on_loopback: bool,
    /// Whether anonymous requests are allowed on all other listeners.
    pub anonymous_elsewhere: bool,
    /// Public host names under which browsers reach this node, in lower case.
    pub hosts: Vec<String>,
}
