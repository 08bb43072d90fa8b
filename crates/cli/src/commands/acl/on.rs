//! What rules are about.

use clap::Args;
use thalweg_model::acl::{PatternType, ResourceType};

/// The name of the cluster among resources.
const CLUSTER: &str = "kafka-cluster";

/// Options that name one thing, or all whose names begin alike.
#[derive(Args, Debug)]
#[group(multiple = false)]
pub(super) struct One {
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

/// What rules are about.
#[derive(Args, Debug)]
pub(super) struct On {
    #[command(flatten)]
    one: One,
    /// Treat the resource name as a prefix
    #[arg(long)]
    prefix: bool,
}

impl On {
    /// Kind and name; none if nothing was said.
    pub(super) fn resource(&self) -> Option<(ResourceType, String)> {
        let one = &self.one;
        let named = [
            (ResourceType::Topic, &one.topic),
            (ResourceType::Group, &one.group),
            (ResourceType::TransactionalId, &one.transactional_id),
        ];
        let mut named = named
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name.clone()?)));
        let cluster = || {
            one.cluster
                .then(|| (ResourceType::Cluster, CLUSTER.to_owned()))
        };
        named.next().or_else(cluster)
    }

    /// How it is named.
    pub(super) fn pattern(&self) -> PatternType {
        if self.prefix {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        }
    }
}
