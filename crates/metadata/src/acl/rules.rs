//! All rules of a cluster, and what they come to.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::Uuid;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

use super::{ALL, Acl};
use crate::record::Text;

/// Who wants to do something.
#[derive(Clone, Copy, Debug)]
pub struct Asker<'a> {
    /// Who it is, as `User:alice`.
    pub principal: &'a str,
    /// Where it connects from; an IPv4 address is one, however it came.
    pub address: IpAddr,
}

type Pattern = (ResourceType, PatternType, Text);

/// The rules of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    by_id: BTreeMap<Uuid, Arc<Acl>>,
    by_pattern: BTreeMap<Pattern, Vec<Arc<Acl>>>,
    /// Of prefixes, how many patterns have which length: names are looked up by these alone.
    prefixes: BTreeMap<(ResourceType, usize), usize>,
}

impl Acls {
    /// Every rule, with its id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Uuid, &Arc<Acl>)> {
        self.by_id.iter().map(|(id, acl)| (*id, acl))
    }

    /// Whether there is this rule already.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let same = (acl.resource, acl.pattern, Text::clone(&acl.name));
        let found = self.by_pattern.get(&same).into_iter().flatten();
        found.into_iter().any(|known| **known == *acl)
    }

    pub(crate) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        let pattern = (acl.resource, acl.pattern, Text::clone(&acl.name));
        let same = self.by_pattern.entry(pattern).or_default();
        if same.is_empty() && acl.pattern == PatternType::Prefixed {
            *self
                .prefixes
                .entry((acl.resource, acl.name.len()))
                .or_default() += 1;
        }
        same.push(Arc::clone(&acl));
        self.by_id.insert(id, acl);
    }

    pub(crate) fn remove(&mut self, id: Uuid) {
        let Some(acl) = self.by_id.remove(&id) else {
            return;
        };
        let pattern = (acl.resource, acl.pattern, Text::clone(&acl.name));
        let Some(same) = self.by_pattern.get_mut(&pattern) else {
            return;
        };
        if let Some(at) = same.iter().position(|known| Arc::ptr_eq(known, &acl)) {
            same.remove(at);
        }
        if !same.is_empty() {
            return;
        }
        self.by_pattern.remove(&pattern);
        let length = (acl.resource, acl.name.len());
        if acl.pattern == PatternType::Prefixed
            && let Some(count) = self.prefixes.get_mut(&length)
        {
            *count -= 1;
            if *count == 0 {
                self.prefixes.remove(&length);
            }
        }
    }

    /// What the rules say of somebody doing something; nothing if there is no rule for this resource at all.
    #[must_use]
    pub fn decide(
        &self,
        asker: &Asker<'_>,
        operation: Operation,
        (resource, name): (ResourceType, &str),
    ) -> Option<Permission> {
        let mut found = None;
        for acl in self.about(resource, name) {
            let is_allowed = found.get_or_insert(Permission::Deny);
            if acl.concerns(asker, operation) {
                match acl.permission {
                    Permission::Deny => return Some(Permission::Deny),
                    Permission::Allow => *is_allowed = Permission::Allow,
                }
            }
        }
        found
    }

    /// Whether there may be a resource of this kind to which somebody may do this.
    #[must_use]
    pub fn allow_some(
        &self,
        asker: &Asker<'_>,
        operation: Operation,
        resource: ResourceType,
    ) -> bool {
        let concerned = |permission: Permission| {
            let all = self.by_id.values();
            all.filter(move |acl| {
                acl.permission == permission
                    && acl.resource == resource
                    && acl.concerns(asker, operation)
            })
        };
        concerned(Permission::Allow).any(|allowed| {
            !concerned(Permission::Deny).any(|denied| match (denied.pattern, allowed.pattern) {
                (PatternType::Literal, PatternType::Prefixed) => &*denied.name == ALL,
                (PatternType::Prefixed, PatternType::Literal) if &*allowed.name == ALL => false,
                (PatternType::Literal | PatternType::Prefixed, _) => denied.covers(&allowed.name),
            })
        })
    }

    fn about<'s>(
        &'s self,
        resource: ResourceType,
        name: &'s str,
    ) -> impl Iterator<Item = &'s Arc<Acl>> {
        let lengths = self
            .prefixes
            .range((resource, 0)..=(resource, name.len()))
            .map(|((_, length), _)| *length);
        let prefixes = lengths.filter_map(|length| name.get(..length));
        let prefixed = prefixes.map(|prefix| (PatternType::Prefixed, prefix));
        let literal = [name, ALL]
            .into_iter()
            .take(if name == ALL { 1 } else { 2 });
        let literal = literal.map(|name| (PatternType::Literal, name));
        let patterns = literal.chain(prefixed);
        patterns
            .filter_map(move |(pattern, name)| {
                self.by_pattern.get(&(resource, pattern, Text::from(name)))
            })
            .flatten()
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
        for (at, text) in (1..).zip(texts) {
            rules.insert(id(at), acl(text));
        }
        rules
    }

    fn asker<'a>(principal: &'a str, address: &str) -> Asker<'a> {
        Asker {
            principal,
            address: address.parse().unwrap(),
        }
    }

    #[test]
    fn rules_come_to_what_they_come_to_in_kafka() {
        use Operation::{Create, Describe, DescribeConfigs, Read, Write};
        let (yes, no) = (Some(Permission::Allow), Some(Permission::Deny));
        for (texts, operation, name, expected) in [
            (&[][..], Read, "t", None),
            (&["allow bob READ *"], Read, "t", no),
            (&["allow alice READ t"], Read, "t", yes),
            (&["allow alice READ t"], Read, "tt", None),
            (&["allow alice READ t…"], Read, "tt", yes),
            (&["allow * READ t"], Read, "t", yes),
            (&["allow alice READ t", "deny * ALL t"], Read, "t", no),
            (
                &["allow alice ALL *", "deny alice READ se…"],
                Read,
                "secret",
                no,
            ),
            (&["allow alice WRITE t"], Describe, "t", yes),
            (&["allow alice CREATE t"], Describe, "t", no),
            (&["allow alice ALTER_CONFIGS t"], DescribeConfigs, "t", yes),
            (
                &["allow alice ALL t", "deny alice READ t"],
                Describe,
                "t",
                yes,
            ),
            (
                &["allow alice ALL t", "deny alice DESCRIBE t"],
                Write,
                "t",
                yes,
            ),
            (&["allow alice ALL *…"], Read, "t", None),
            (&["allow alice ALL *…"], Create, "*t", yes),
            (&["allow alice@10.1.2.3 READ t"], Read, "t", yes),
            (&["allow alice@10.0.0.0/8 READ t"], Read, "t", yes),
            (&["allow alice@10.1.2.4/31 READ t"], Read, "t", no),
            (&["allow alice@0.0.0.0/0 READ t"], Read, "t", yes),
            (&["allow alice@localhost READ t"], Read, "t", no),
        ] {
            let found = rules(texts).decide(
                &asker("User:alice", "10.1.2.3"),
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
            let asker = asker("User:alice", "::1");
            let found = rules(texts).allow_some(&asker, Operation::Write, ResourceType::Topic);
            assert_eq!(found, expected, "{texts:?}");
        }
    }

    #[test]
    fn a_rule_that_is_gone_leaves_the_others() {
        let mut rules = rules(&["allow alice READ t…", "allow alice WRITE t…"]);
        let asker = asker("User:alice", "::1");
        let topic = (ResourceType::Topic, "tea");
        rules.remove(id(1));
        let decide = |rules: &Acls, operation| rules.decide(&asker, operation, topic);
        assert_eq!(decide(&rules, Operation::Write), Some(Permission::Allow));
        assert_eq!(decide(&rules, Operation::Read), Some(Permission::Deny));
        rules.remove(id(2));
        assert_eq!(rules, Acls::default());
    }

    /// However many rules there are, and in whatever order: as a walk over all of them.
    #[test]
    fn the_index_finds_what_a_walk_finds() {
        let mut seed = 7_u64;
        let mut roll = |sides: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).unwrap() % sides
        };
        let names = ["*", "a", "ab", "abc", "b", "ä", "äb"];
        for _ in 0..2_000 {
            let mut texts = Vec::new();
            for _ in 0..roll(6) {
                texts.push(format!(
                    "{} {} {} {}{}",
                    ["allow", "deny"][roll(2)],
                    ["alice", "bob", "*"][roll(3)],
                    ["READ", "WRITE", "ALL"][roll(3)],
                    names[roll(names.len())],
                    ["", "…"][roll(2)],
                ));
            }
            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            let (name, asker) = (names[roll(names.len())], asker("User:alice", "::1"));
            let all: Vec<Acl> = texts.iter().map(|text| acl(text)).collect();
            let about: Vec<&Acl> = all.iter().filter(|acl| acl.covers(name)).collect();
            let says = |permission| {
                let mut about = about.iter();
                about.any(|acl| {
                    acl.permission == permission && acl.concerns(&asker, Operation::Read)
                })
            };
            let expected = match (
                about.is_empty(),
                says(Permission::Deny),
                says(Permission::Allow),
            ) {
                (true, ..) => None,
                (false, false, true) => Some(Permission::Allow),
                (false, ..) => Some(Permission::Deny),
            };
            let found = rules(&texts).decide(&asker, Operation::Read, (ResourceType::Topic, name));
            assert_eq!(found, expected, "{texts:?} {name}");
        }
    }
}
