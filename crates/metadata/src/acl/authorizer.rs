//! The cluster's ACLs, indexed by resource pattern, and authorization against them.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::Uuid;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

use super::{ALL, Acl};
use crate::record::Text;

/// The client whose request is authorized.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The principal, such as `User:alice`.
    pub principal: &'a str,
    /// The client's address. An IPv4-mapped IPv6 address must be given as IPv4.
    pub address: IpAddr,
}

/// The types of a pattern and the length of its name. Lookups try only the prefixes whose lengths
/// occur.
type Shape = (ResourceType, PatternType, usize);

fn shape(acl: &Acl) -> Shape {
    (acl.resource, acl.pattern, acl.name.len())
}

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    by_id: BTreeMap<Uuid, Arc<Acl>>,
    /// Each list is sorted, which is by principal.
    by_pattern: BTreeMap<Shape, BTreeMap<Text, Vec<Arc<Acl>>>>,
}

impl Acls {
    /// Every ACL, with its id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Uuid, &Arc<Acl>)> {
        self.by_id.iter().map(|(id, acl)| (*id, acl))
    }

    /// Whether an identical ACL exists.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let entries = self.entries(acl.resource, acl.pattern, &acl.name);
        entries.is_some_and(|entries| entries.binary_search_by(|known| (**known).cmp(acl)).is_ok())
    }

    pub(crate) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        let names = self.by_pattern.entry(shape(&acl)).or_default();
        let entries = names.entry(Text::clone(&acl.name)).or_default();
        entries.insert(
            entries.partition_point(|known| *known < acl),
            Arc::clone(&acl),
        );
        self.by_id.insert(id, acl);
    }

    pub(crate) fn remove(&mut self, id: Uuid) {
        let Some(acl) = self.by_id.remove(&id) else {
            return;
        };

        let names = self.by_pattern.entry(shape(&acl)).or_default();
        let entries = names.entry(Text::clone(&acl.name)).or_default();
        if let Ok(index) = entries.binary_search(&acl) {
            entries.remove(index);
        }
        if entries.is_empty() {
            names.remove(&acl.name);
        }
        if names.is_empty() {
            self.by_pattern.remove(&shape(&acl));
        }
    }

    /// Authorizes an operation on a resource. Returns `None` if the resource has no ACL at all.
    #[must_use]
    pub fn authorize(
        &self,
        requester: &Requester<'_>,
        operation: Operation,
        (resource, name): (ResourceType, &str),
    ) -> Option<Permission> {
        let mut found = None;
        for entries in self.for_resource(resource, name) {
            let decision = found.get_or_insert(Permission::Deny);
            let own = [requester.principal, "User:*"]
                .into_iter()
                .flat_map(|principal| {
                    let first = entries.partition_point(|acl| &*acl.principal < principal);
                    entries[first..]
                        .iter()
                        .take_while(move |acl| &*acl.principal == principal)
                });
            for acl in own.filter(|acl| acl.applies_to(requester, operation)) {
                match acl.permission {
                    Permission::Deny => return Some(Permission::Deny),
                    Permission::Allow => *decision = Permission::Allow,
                }
            }
        }
        found
    }

    /// Whether the operation is allowed on at least one possible resource of this type.
    #[must_use]
    pub fn allows_any_resource(
        &self,
        requester: &Requester<'_>,
        operation: Operation,
        resource: ResourceType,
    ) -> bool {
        let applicable = |permission: Permission| {
            let all = self.by_id.values();
            all.filter(move |acl| {
                acl.permission == permission
                    && acl.resource == resource
                    && acl.applies_to(requester, operation)
            })
        };
        let denials: Vec<_> = applicable(Permission::Deny).collect();
        applicable(Permission::Allow).any(|allowed| {
            !denials
                .iter()
                .any(|denied| match (denied.pattern, allowed.pattern) {
                    (PatternType::Literal, PatternType::Prefixed) => &*denied.name == ALL,
                    (PatternType::Prefixed, PatternType::Literal) if &*allowed.name == ALL => false,
                    (PatternType::Literal | PatternType::Prefixed, _) => {
                        denied.covers(&allowed.name)
                    }
                })
        })
    }

    fn for_resource<'s>(
        &'s self,
        resource: ResourceType,
        name: &'s str,
    ) -> impl Iterator<Item = &'s Vec<Arc<Acl>>> {
        let prefix = |length| (resource, PatternType::Prefixed, length);
        let prefixed = self.by_pattern.range(prefix(0)..=prefix(name.len()));
        let prefixed = prefixed.filter_map(|((.., length), names)| names.get(name.get(..*length)?));
        let literal = [name, ALL]
            .into_iter()
            .take(if name == ALL { 1 } else { 2 });
        literal
            .filter_map(move |name| self.entries(resource, PatternType::Literal, name))
            .chain(prefixed)
    }

    fn entries(
        &self,
        resource: ResourceType,
        pattern: PatternType,
        name: &str,
    ) -> Option<&Vec<Arc<Acl>>> {
        self.by_pattern
            .get(&(resource, pattern, name.len()))?
            .get(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(text: &str) -> Acl {
        let words: Vec<&str> = text.split(' ').collect();
        let [permission, principal, operation, name] = words[..] else {
            panic!("{text}");
        };
        let (host, principal) = match principal.split_once('@') {
            Some((principal, host)) => (host, principal),
            None => (ALL, principal),
        };
        let (pattern, name) = match name.strip_suffix('…') {
            Some(prefix) => (PatternType::Prefixed, prefix),
            None => (PatternType::Literal, name),
        };

        let operation = Operation::ALL.iter().find(|of| of.name() == operation);
        Acl {
            resource: ResourceType::Topic,
            pattern,
            name: Text::from(name),
            principal: Text::from(format!("User:{principal}")),
            host: Text::from(host),
            operation: *operation.unwrap(),
            permission: if permission == "allow" {
                Permission::Allow
            } else {
                Permission::Deny
            },
        }
    }

    fn id(number: u8) -> Uuid {
        Uuid::from_bytes([number; 16])
    }

    fn rules(texts: &[&str]) -> Acls {
        let mut rules = Acls::default();
        for (index, text) in (1..).zip(texts) {
            rules.insert(id(index), acl(text));
        }
        rules
    }

    fn requester<'a>(principal: &'a str, address: &str) -> Requester<'a> {
        Requester {
            principal,
            address: address.parse().unwrap(),
        }
    }

    #[test]
    fn authorization_matches_kafka() {
        use Operation::{Create, Describe, DescribeConfigs, Read, Write};
        let (allow, deny) = (Some(Permission::Allow), Some(Permission::Deny));
        for (texts, operation, name, expected) in [
            (&[][..], Read, "t", None),
            (&["allow bob READ *"], Read, "t", deny),
            (&["allow alice READ t"], Read, "t", allow),
            (&["allow alice READ t"], Read, "tt", None),
            (&["allow alice READ t…"], Read, "tt", allow),
            (&["allow * READ t"], Read, "t", allow),
            (&["allow alice READ t", "deny * ALL t"], Read, "t", deny),
            (
                &["allow alice ALL *", "deny alice READ se…"],
                Read,
                "secret",
                deny,
            ),
            (&["allow alice WRITE t"], Describe, "t", allow),
            (&["allow alice CREATE t"], Describe, "t", deny),
            (
                &["allow alice ALTER_CONFIGS t"],
                DescribeConfigs,
                "t",
                allow,
            ),
            (
                &["allow alice ALL t", "deny alice READ t"],
                Describe,
                "t",
                allow,
            ),
            (
                &["allow alice ALL t", "deny alice DESCRIBE t"],
                Write,
                "t",
                allow,
            ),
            (&["allow alice ALL *…"], Read, "t", None),
            (&["allow alice ALL *…"], Create, "*t", allow),
            (&["allow alice@10.1.2.3 READ t"], Read, "t", allow),
            (&["allow alice@10.0.0.0/8 READ t"], Read, "t", allow),
            (&["allow alice@10.1.2.4/31 READ t"], Read, "t", deny),
            (&["allow alice@0.0.0.0/0 READ t"], Read, "t", allow),
            (&["allow alice@localhost READ t"], Read, "t", deny),
        ] {
            let found = rules(texts).authorize(
                &requester("User:alice", "10.1.2.3"),
                operation,
                (ResourceType::Topic, name),
            );
            assert_eq!(found, expected, "{texts:?} {operation:?} {name}");
        }
    }

    #[test]
    fn some_topic_may_be_written_unless_all_are_denied() {
        for (texts, expected) in [
            (&[][..], false),
            (&["allow alice WRITE t"], true),
            (&["allow alice READ t"], false),
            (&["allow alice WRITE t", "deny alice WRITE t"], false),
            (&["allow alice WRITE t…", "deny alice WRITE t"], true),
            (&["allow alice WRITE te…", "deny alice WRITE t…"], false),
            (&["allow alice WRITE *", "deny alice WRITE t…"], true),
            (&["allow alice WRITE t", "deny * ALL *"], false),
        ] {
            let requester = requester("User:alice", "::1");
            let found =
                rules(texts).allows_any_resource(&requester, Operation::Write, ResourceType::Topic);
            assert_eq!(found, expected, "{texts:?}");
        }
    }

    #[test]
    fn removing_an_acl_keeps_the_others() {
        let mut rules = rules(&["allow alice READ t…", "allow alice WRITE t…"]);
        let requester = requester("User:alice", "::1");
        let topic = (ResourceType::Topic, "tea");
        rules.remove(id(1));
        let authorize = |rules: &Acls, operation| rules.authorize(&requester, operation, topic);
        assert_eq!(authorize(&rules, Operation::Write), Some(Permission::Allow));
        assert_eq!(authorize(&rules, Operation::Read), Some(Permission::Deny));
        rules.remove(id(2));
        assert_eq!(rules, Acls::default());
    }

    /// Holds for any number and order of ACLs.
    #[test]
    fn index_agrees_with_a_linear_scan() {
        let mut seed = 7_u64;
        let mut random = |bound: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).unwrap() % bound
        };
        let names = ["*", "a", "ab", "abc", "b", "ä", "äb"];

        for _ in 0..2_000 {
            let mut texts = Vec::new();
            for _ in 0..random(6) {
                texts.push(format!(
                    "{} {} {} {}{}",
                    ["allow", "deny"][random(2)],
                    ["alice", "bob", "*"][random(3)],
                    ["READ", "WRITE", "ALL"][random(3)],
                    names[random(names.len())],
                    ["", "…"][random(2)],
                ));
            }

            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            let (name, requester) = (names[random(names.len())], requester("User:alice", "::1"));
            let all: Vec<Acl> = texts.iter().map(|text| acl(text)).collect();
            let matching: Vec<&Acl> = all.iter().filter(|acl| acl.covers(name)).collect();
            let has_permission = |permission| {
                let mut about = matching.iter();
                about.any(|acl| {
                    acl.permission == permission && acl.applies_to(&requester, Operation::Read)
                })
            };
            let expected = match (
                matching.is_empty(),
                has_permission(Permission::Deny),
                has_permission(Permission::Allow),
            ) {
                (true, ..) => None,
                (false, false, true) => Some(Permission::Allow),
                (false, ..) => Some(Permission::Deny),
            };

            let found =
                rules(&texts).authorize(&requester, Operation::Read, (ResourceType::Topic, name));
            assert_eq!(found, expected, "{texts:?} {name}");
        }
    }
}
