//! Access rules (ACLs): who may do what to which topics, groups and ids, in Kafka's terms and with Kafka's numbers.

mod filter;
mod rules;

use core::net::IpAddr;

use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

use crate::record::Text;

pub use filter::{AclFilter, PatternFilter};
pub use rules::{Acls, Asker};

/// The name that stands for all of a kind, for everybody, and for everywhere.
pub const ALL: &str = "*";

/// What the cluster itself is called among resources.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// A rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// What it is about.
    pub resource: ResourceType,
    /// How that is named.
    pub pattern: PatternType,
    /// Its name, or what its name begins with.
    pub name: Text,
    /// For whom, as `User:alice`; `User:*` is everybody.
    pub principal: Text,
    /// From where: an address, a range as `10.0.0.0/8`, or `*`.
    pub host: Text,
    /// What.
    pub operation: Operation,
    /// Whether it may be done.
    pub permission: Permission,
}

impl Acl {
    /// Whether it is about this one of its kind.
    fn covers(&self, name: &str) -> bool {
        match self.pattern {
            PatternType::Literal => &*self.name == ALL || &*self.name == name,
            PatternType::Prefixed => name.starts_with(&*self.name),
        }
    }

    /// Whether it speaks of this one doing this. Who may change something may see it, too; who may not see it may still change it.
    fn concerns(&self, asker: &Asker<'_>, operation: Operation) -> bool {
        let implied = match (self.permission, operation) {
            (Permission::Allow, Operation::Describe) => &[
                Operation::Read,
                Operation::Write,
                Operation::Delete,
                Operation::Alter,
            ][..],
            (Permission::Allow, Operation::DescribeConfigs) => &[Operation::AlterConfigs],
            _ => &[],
        };
        let is_meant = self.operation == Operation::All
            || self.operation == operation
            || implied.contains(&self.operation);
        let is_asker = &*self.principal == asker.principal || &*self.principal == "User:*";
        is_meant && is_asker && (&*self.host == ALL || is_from(&self.host, asker.address))
    }
}

/// Whether an address is this one, or in this range.
fn is_from(host: &str, address: IpAddr) -> bool {
    let Some((network, length)) = host.split_once('/') else {
        return host.parse::<IpAddr>().is_ok_and(|host| host == address);
    };
    let Ok(length) = length.parse::<u32>() else {
        return false;
    };
    match (network.parse(), address) {
        (Ok(IpAddr::V4(network)), IpAddr::V4(address)) if length <= 32 => {
            let differ = network.to_bits() ^ address.to_bits();
            differ.checked_shr(32 - length).unwrap_or(0) == 0
        }
        (Ok(IpAddr::V6(network)), IpAddr::V6(address)) if length <= 128 => {
            let differ = network.to_bits() ^ address.to_bits();
            differ.checked_shr(128 - length).unwrap_or(0) == 0
        }
        _ => false,
    }
}
