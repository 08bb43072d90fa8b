//! The options that select the resource of an ACL.

use clap::Args;
use thalweg_model::acl::{PatternType, ResourceType};

/// Kafka's name for the cluster resource.
pub(crate) const CLUSTER: &str = "kafka-cluster";

/// Mutually exclusive options that name one resource or prefix.
#[derive(Args, Debug)]
#[group(multiple = false)]
pub(super) struct ResourceName {
    /// A topic; * for all
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// A consumer group; * for all
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// A transactional id; * for all
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// The cluster resource
    #[arg(long)]
    cluster: bool,
}

/// The resource pattern of an ACL.
#[derive(Args, Debug)]
pub(super) struct ResourceArgs {
    #[command(flatten)]
    one: ResourceName,
    /// Treat the resource name as a prefix
    #[arg(long)]
    prefix: bool,
}

impl ResourceArgs {
    /// The resource type and name, or `None` if no option names a resource.
    pub(super) fn resource(&self) -> Option<(ResourceType, String)> {
        let selected = &self.one;
        let named = [
            (ResourceType::Topic, &selected.topic),
            (ResourceType::Group, &selected.group),
            (ResourceType::TransactionalId, &selected.transactional_id),
        ];
        let mut named = named
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name.clone()?)));
        let cluster = || {
            selected
                .cluster
                .then(|| (ResourceType::Cluster, CLUSTER.to_owned()))
        };
        named.next().or_else(cluster)
    }

    pub(super) fn pattern(&self) -> PatternType {
        if self.prefix {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        }
    }
}
