//! Finds ACLs that can match no request. The brokers accept them, as Kafka's do, but our own tools do
//! not, because such a DENY only seems to protect.

use core::net::IpAddr;

use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_model::check_topic_name;

use super::{ALL, Acl, host_matches};
use crate::record::Text;

/// Why an ACL would match nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclFlaw {
    /// The resource's name is meant as a pattern.
    #[error(
        "the name '{0}' would match nothing, because * is a wildcard only as a whole name that is no prefix; for all names that begin alike, give their beginning as a prefix"
    )]
    Wildcard(Text),
    /// No resource has such a name.
    #[error("the name '{0}' would match nothing; give one name, without spaces around it")]
    Name(Text),
    /// No client has such a principal.
    #[error(
        "the principal '{0}' would match nobody; write User:NAME with one name and without spaces around it, or User:* for all"
    )]
    Principal(Text),
    /// The host is no address.
    #[error(
        "the host '{0}' would match no client; give one IP address, a range such as 10.0.0.0/8, or *"
    )]
    Host(Text),
    /// No request needs the operation on this type of resource.
    #[error(
        "no request needs {0} on a resource of the type {1}, so this would deny nothing; deny it on a topic, or deny ALL"
    )]
    Operation(&'static str, &'static str),
}

impl Acl {
    /// Checks that some request could match this ACL.
    ///
    /// # Errors
    /// The variants name the causes.
    pub fn check_can_match(&self) -> Result<(), AclFlaw> {
        let (name, is_prefix) = (&*self.name, self.pattern == PatternType::Prefixed);
        let is_all = name == ALL && !is_prefix;
        if !is_all && self.resource != ResourceType::User && name.contains('*') {
            return Err(AclFlaw::Wildcard(Text::clone(&self.name)));
        }
        // A prefix may be `.`, which is no name.
        let is_topic =
            || check_topic_name(name).is_ok() || (is_prefix && matches!(name, "." | ".."));
        if name.is_empty()
            || name.trim() != name
            || (self.resource == ResourceType::Topic && !is_all && !is_topic())
        {
            return Err(AclFlaw::Name(Text::clone(&self.name)));
        }
        if !is_principal(&self.principal) {
            return Err(AclFlaw::Principal(Text::clone(&self.principal)));
        }
        if !is_host(&self.host) {
            return Err(AclFlaw::Host(Text::clone(&self.host)));
        }
        let is_unused = matches!(
            (self.resource, self.operation),
            (ResourceType::Cluster, Operation::Read | Operation::Write)
                | (ResourceType::Group, Operation::Write)
                | (ResourceType::TransactionalId, Operation::Read)
        );
        if is_unused && self.permission == Permission::Deny {
            return Err(AclFlaw::Operation(
                self.operation.name(),
                self.resource.name(),
            ));
        }
        Ok(())
    }
}

fn is_principal(principal: &str) -> bool {
    principal.strip_prefix("User:").is_some_and(|name| {
        // The distinguished name of a certificate has commas, and may have a wildcard.
        let is_one_name = name == ALL || name.contains('=') || !name.contains(['*', ',']);
        is_one_name
            && !name.is_empty()
            && name.trim() == name
            && !name.to_lowercase().starts_with("user:")
    })
}

/// A host matches at least its own address. That of a client is never IPv4 in the form of IPv6.
fn is_host(host: &str) -> bool {
    let (address, _) = host.split_once('/').unwrap_or((host, ""));
    host == ALL
        || address
            .parse::<IpAddr>()
            .is_ok_and(|it| host_matches(host, it.to_canonical()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_acl_that_can_match_is_accepted() {
        use PatternType::{Literal, Prefixed};
        use ResourceType::{Cluster, Group, Topic};
        for (resource, pattern, name, principal, host, flaw) in [
            (Topic, Literal, "*", "User:*", "*", ""),
            (Topic, Prefixed, "pii.", "User:ann", "10.0.0.0/8", ""),
            (
                Group,
                Literal,
                "a, b",
                "User:CN=*.example.com,O=x",
                "::1",
                "",
            ),
            (Topic, Literal, "pii.*", "User:ann", "*", "as a prefix"),
            (Group, Literal, "app-*", "User:ann", "*", "as a prefix"),
            (Topic, Prefixed, "*", "User:ann", "*", "as a prefix"),
            (Topic, Literal, "a,b", "User:ann", "*", "one name"),
            (Group, Literal, "g ", "User:ann", "*", "one name"),
            (Topic, Literal, "t", "User:ann ", "*", "nobody"),
            (Topic, Literal, "t", "User: ann", "*", "nobody"),
            (Topic, Literal, "t", "user:ann", "*", "nobody"),
            (Topic, Literal, "t", "User:user:ann", "*", "nobody"),
            (Topic, Literal, "t", "User:svc-*", "*", "nobody"),
            (Topic, Literal, "t", "User:ann,bob", "*", "nobody"),
            (Topic, Literal, "t", "Group:admins", "*", "nobody"),
            (Topic, Literal, "t", "User:ann", "localhost", "no client"),
            (Topic, Literal, "t", "User:ann", "10.0.0.*", "no client"),
            (Topic, Literal, "t", "User:ann", "10.0.0.0/33", "no client"),
            (
                Topic,
                Literal,
                "t",
                "User:ann",
                "::ffff:10.0.0.1",
                "no client",
            ),
            (
                Cluster,
                Literal,
                "kafka-cluster",
                "User:ann",
                "*",
                "deny nothing",
            ),
        ] {
            let acl = Acl {
                resource,
                pattern,
                name: name.into(),
                principal: principal.into(),
                host: host.into(),
                operation: Operation::Read,
                permission: Permission::Deny,
            };
            let found = acl
                .check_can_match()
                .err()
                .map(|it| it.to_string())
                .unwrap_or_default();
            assert!(
                found.contains(flaw) && found.is_empty() == flaw.is_empty(),
                "{acl:?}: {found}"
            );
        }
    }
}
