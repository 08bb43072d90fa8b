//! The commands that talk to brokers.

mod acl;
#[cfg(feature = "yaml")]
mod apply;
mod chain;
pub(crate) mod checks;
pub(crate) mod cluster;
mod config;
mod consequences;
pub(crate) mod consume;
mod edge;
pub(crate) mod group;
pub(crate) mod interrupt;
mod link;
pub(crate) mod produce;
mod quantity;
mod quota;
mod schema;
pub(crate) mod settings;
mod smartmodule;
mod topic;
mod transaction;
mod user;

use std::time::Duration;

use clap::Subcommand;

use crate::failure::Failure;
use crate::session::Session;

/// A command for brokers.
#[derive(Subcommand, Debug)]
pub(crate) enum Remote {
    /// Create, list, describe, alter and delete topics
    Topic(topic::TopicArgs),
    /// Produce records from an argument, or from lines, JSON or CSV in a file or standard input
    Produce(Box<produce::ProduceArgs>),
    /// Consume records from one or more topics
    Consume(Box<consume::ConsumeArgs>),
    /// Manage consumer groups: list, describe, show consumer lag, reset offsets, delete
    Group(group::GroupArgs),
    /// Check cluster health, reassign partitions and decommission brokers
    Cluster(cluster::ClusterArgs),
    /// Mirror another Kafka or Thalweg cluster with the same offsets, and cut over to this one
    Link(Box<link::LinkArgs>),
    /// Show how edge nodes forward to their core, and accept a replaced one
    Edge(edge::EdgeArgs),
    /// Describe and alter topic and broker configs
    Config(config::ConfigArgs),
    /// Manage the schemas of the schema registry
    Schema(schema::SchemaArgs),
    /// Manage SASL/SCRAM users
    User(user::UserArgs),
    /// Manage ACLs
    Acl(acl::AclArgs),
    /// Manage client quotas
    Quota(quota::QuotaArgs),
    /// Make topics, users, ACLs and quotas equal to a file
    #[cfg(feature = "yaml")]
    Apply(apply::ApplyArgs),
    /// Inspect and abort transactions
    #[command(visible_alias = "txn")]
    Transaction(transaction::TransactionArgs),
    /// Manage and test SmartModules, the WebAssembly record transforms
    #[command(name = "smartmodule", visible_alias = "sm")]
    SmartModule(smartmodule::SmartModuleArgs),
}

impl Remote {
    /// How long one request may take, given `--timeout`.
    pub(crate) fn request_timeout(&self, timeout: Duration) -> Duration {
        if let Self::Cluster(args) = self
            && args.polls_health()
        {
            return timeout.min(cluster::health_report::POLL_TIMEOUT);
        }
        timeout
    }
}

pub(crate) async fn execute(session: &mut Session, command: Remote) -> Result<(), Failure> {
    match command {
        Remote::Topic(args) => Box::pin(topic::execute(session, args)).await,
        Remote::Produce(args) => Box::pin(produce::execute(session, *args)).await,
        Remote::Consume(args) => Box::pin(consume::execute(session, *args)).await,
        Remote::Group(args) => Box::pin(group::execute(session, args)).await,
        Remote::Cluster(args) => Box::pin(cluster::execute(session, args)).await,
        Remote::Link(args) => Box::pin(link::execute(session, *args)).await,
        Remote::Edge(args) => Box::pin(edge::execute(session, args)).await,
        Remote::Config(args) => Box::pin(config::execute(session, args)).await,
        Remote::Schema(args) => Box::pin(schema::execute(session, args)).await,
        Remote::User(args) => Box::pin(user::execute(session, args)).await,
        Remote::Quota(args) => Box::pin(quota::execute(session, args)).await,
        #[cfg(feature = "yaml")]
        Remote::Apply(args) => Box::pin(apply::execute(session, args)).await,
        Remote::Transaction(args) => Box::pin(transaction::execute(session, args)).await,
        Remote::Acl(args) => Box::pin(acl::execute(session, args)).await,
        Remote::SmartModule(args) => Box::pin(smartmodule::execute(session, args)).await,
    }
}
