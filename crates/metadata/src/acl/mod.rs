//! ACLs: the operations that principals may perform on resources, with Kafka's terms and wire
//! codes.

mod authorizer;
mod filter;
mod flaw;

use core::net::IpAddr;

use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

use crate::record::Text;

pub use authorizer::{Acls, Requester};
pub use filter::{AclFilter, PatternFilter};
pub use flaw::AclFlaw;

/// The wildcard for resource names, principals and hosts.
pub const ALL: &str = "*";

/// The name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// One access control entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The resource type.
    pub resource: ResourceType,
    /// Whether `name` is a literal or a prefix.
    pub pattern: PatternType,
    /// The resource name or prefix.
    pub name: Text,
    /// The principal, such as `User:alice`. `User:*` matches all principals.
    pub principal: Text,
    /// The client host: an address, a range such as `10.0.0.0/8`, or `*`.
    pub host: Text,
    /// The operation that is allowed or denied.
    pub operation: Operation,
    /// Allow or deny.
    pub permission: Permission,
}

impl Acl {
    /// Whether the ACL's pattern matches this resource name.
    fn covers(&self, name: &str) -> bool {
        match self.pattern {
            PatternType::Literal => &*self.name == ALL || &*self.name == name,
            PatternType::Prefixed => name.starts_with(&*self.name),
        }
    }

    /// Whether the ACL applies to this requester and operation. Allowing a read or a change implies
    /// allowing describe. A denial implies nothing about other operations.
    fn applies_to(&self, requester: &Requester<'_>, operation: Operation) -> bool {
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
        let operation_matches = self.operation == Operation::All
            || self.operation == operation
            || implied.contains(&self.operation);
        let principal_matches =
            &*self.principal == requester.principal || &*self.principal == "User:*";
        operation_matches
            && principal_matches
            && (&*self.host == ALL || host_matches(&self.host, requester.address))
    }
}

/// Whether `address` equals `host`, or is in the CIDR range `host`.
fn host_matches(host: &str, address: IpAddr) -> bool {
    let Some((network, length)) = host.split_once('/') else {
        return host.parse::<IpAddr>().is_ok_and(|host| host == address);
    };
    let Ok(length) = length.parse::<u32>() else {
        return false;
    };
    match (network.parse(), address) {
        (Ok(IpAddr::V4(network)), IpAddr::V4(address)) if length <= 32 => {
            let differing_bits = network.to_bits() ^ address.to_bits();
            differing_bits.checked_shr(32 - length).unwrap_or(0) == 0
        }
        (Ok(IpAddr::V6(network)), IpAddr::V6(address)) if length <= 128 => {
            let differing_bits = network.to_bits() ^ address.to_bits();
            differing_bits.checked_shr(128 - length).unwrap_or(0) == 0
        }
        _ => false,
    }
}
