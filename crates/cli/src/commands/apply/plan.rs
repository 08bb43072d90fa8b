//! Compares a file with a cluster's state.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde_saphyr::Spanned;
use thalweg_client::providers;
use thalweg_metadata::config::topic_keys;
use thalweg_model::acl::Permission;

use super::Kind;
use super::acls::Acl;
use super::change::{Change, ConfigChange, NewTopic, Step};
use super::file::{DEAD_LETTER_TOPIC, File, TOPIC_REFERENCES, Topic, invalid};
use super::state::{State, is_managed, is_throttle};
use crate::commands::quantity::in_unit_of;
use crate::commands::quota::{self, EntityArgs};
use crate::failure::Failure;
use crate::output::Output;

struct Planner<'a> {
    file: &'a File,
    state: &'a State,
    prune: &'a [Kind],
    steps: Vec<Step>,
}

pub(super) fn plan(
    file: &File,
    state: &State,
    prune: &[Kind],
    out: &mut Output,
) -> Result<Vec<Step>, Failure> {
    let mut planner = Planner {
        file,
        state,
        prune,
        steps: Vec::new(),
    };
    planner.topics(out)?;
    planner.users()?;
    planner.quotas()?;
    planner.acls()?;
    // What names a new topic follows all ordinary topics. Deletions come last, and no principal has
    // more rights in between than before or after.
    planner.steps.sort_by_key(|step| match &step.change {
        Change::CreateTopic(_) | Change::SetConfigs(..) if step.awaits_topic => 1,
        Change::CreateAcl(acl) if acl.permission == Permission::Allow => 1,
        Change::CreateTopic(_)
        | Change::AddPartitions { .. }
        | Change::SetConfigs(..)
        | Change::SetPassword(..)
        | Change::CreateAcl(_)
        | Change::SetQuota { .. } => 0,
        Change::DeleteTopics(_) | Change::DeleteUser(_) => 2,
        Change::DeleteAcl(acl) => 3 + u8::from(acl.permission == Permission::Deny),
    });
    Ok(planner.steps)
}

fn count<T: FromStr + PartialOrd + Default>(
    text: Option<&Spanned<String>>,
) -> Result<Option<T>, Failure> {
    let parse = |text: &Spanned<String>| {
        let number = text
            .value
            .trim()
            .parse()
            .ok()
            .filter(|it| *it > T::default());
        number.ok_or_else(|| invalid(text, "expected a whole number above 0"))
    };
    text.map(parse).transpose()
}

/// Whether two values of a topic config mean the same, as `0` and `0.0` do.
fn is_same(key: &str, one: &str, other: &str) -> bool {
    one == other
        || topic_keys()
            .get(key)
            .is_some_and(|it| it.normal_form(one) == it.normal_form(other))
}

impl Planner<'_> {
    fn add<T>(&mut self, entry: &Spanned<T>, change: Change, awaits_topic: bool) {
        let line = Some(entry.referenced.line());
        self.steps.push(Step {
            change,
            line,
            awaits_topic,
        });
    }

    fn prune(&mut self, kind: Kind, changes: impl IntoIterator<Item = Change>) {
        let changes = changes.into_iter().filter(|_| self.prune.contains(&kind));
        self.steps.extend(changes.map(|change| Step {
            change,
            line: None,
            awaits_topic: false,
        }));
    }

    fn topics(&mut self, out: &mut Output) -> Result<(), Failure> {
        let (entries, existing) = (self.file.topics.iter().flatten(), &self.state.topics);
        let mut listed = BTreeSet::new();
        if let Some(entry) = entries.clone().find(|it| !listed.insert(&it.value.name)) {
            return Err(invalid(entry, "this topic is listed twice"));
        }
        for entry in entries {
            let mut named = TOPIC_REFERENCES
                .iter()
                .filter_map(|key| entry.value.configs.get(*key));
            let awaits_topic = named.any(|it| listed.contains(it) && !existing.contains_key(it));
            self.topic(entry, awaits_topic, out)?;
        }
        let others = existing
            .keys()
            .filter(|it| !listed.contains(it) && !is_managed(it));
        let others = Some(Vec::from_iter(others.cloned())).filter(|it| !it.is_empty());
        self.prune(Kind::Topics, others.map(Change::DeleteTopics));
        Ok(())
    }

    fn topic(
        &mut self,
        entry: &Spanned<Topic>,
        awaits_topic: bool,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let (wanted, name) = (&entry.value, entry.value.name.clone());
        let partitions: Option<i32> = count(wanted.partitions.as_ref())?;
        let replicas: Option<i16> = count(wanted.replicas.as_ref())?;
        let configs = wanted.configs.iter().map(|(key, value)| {
            (
                key.clone(),
                in_unit_of(key, value).unwrap_or_else(|| value.trim().to_owned()),
            )
        });
        let Some(present) = self.state.topics.get(&name) else {
            // Dead-letter topics can form a chain or a circle, so a new one is named in a later step.
            let is_deferred =
                |(key, _): &(String, String)| awaits_topic && key == DEAD_LETTER_TOPIC;
            let (deferred, configs): (Vec<_>, _) = configs.partition(is_deferred);
            let topic = NewTopic {
                name: name.clone(),
                partitions,
                replicas,
                configs,
            };
            self.add(
                entry,
                Change::CreateTopic(topic),
                awaits_topic && deferred.is_empty(),
            );
            for (key, value) in deferred {
                let change = ConfigChange {
                    key,
                    old: None,
                    new: Some(value),
                };
                self.add(entry, Change::SetConfigs(name.clone(), vec![change]), true);
            }
            return Ok(());
        };

        if replicas.is_some_and(|it| usize::try_from(it) != Ok(present.replicas)) {
            out.notice(format!(
                "warning: topic '{name}' keeps its {} replicas, because only a reassignment changes them",
                present.replicas
            ));
        }
        // The broker refuses fewer partitions when the step is validated.
        if let Some(count) = partitions.filter(|&it| usize::try_from(it) != Ok(present.partitions))
        {
            let change = Change::AddPartitions {
                topic: name.clone(),
                old: present.partitions,
                new: count,
            };
            self.add(entry, change, false);
        }
        let change = |key: String, new| {
            let inherited = || Some(format!("{} (default)", present.inherited.get(&key)?));
            let old = present.configs.get(&key).cloned().or_else(inherited);
            ConfigChange { key, old, new }
        };
        let changed = configs.filter(|(key, value)| {
            !present
                .configs
                .get(key)
                .is_some_and(|it| is_same(key, it, value))
        });
        let mut changes = Vec::from_iter(changed.map(|(key, value)| change(key, Some(value))));
        if self.prune.contains(&Kind::Configs) {
            let others = present
                .configs
                .keys()
                .filter(|key| !wanted.configs.contains_key(*key) && !is_throttle(key));
            changes.extend(others.map(|key| change(key.clone(), None)));
        }
        if !changes.is_empty() {
            self.add(entry, Change::SetConfigs(name, changes), awaits_topic);
        }
        Ok(())
    }

    fn users(&mut self) -> Result<(), Failure> {
        let mut listed = BTreeSet::new();
        for entry in self.file.users.iter().flatten() {
            let name = &entry.value.name;
            if name.is_empty() || !listed.insert(name.clone()) {
                return Err(invalid(entry, "this name is empty, or is listed twice"));
            }
            if let Some(reference) = &entry.value.password {
                let password =
                    password(&reference.value).map_err(|cause| invalid(reference, cause))?;
                self.add(entry, Change::SetPassword(name.clone(), password), false);
            } else if !self.state.users.contains(name) {
                return Err(invalid(
                    entry,
                    "a new user needs a password, such as ${env:NAME}",
                ));
            }
        }
        let owned = self.file.scope.of(Kind::Users);
        let others = self
            .state
            .users
            .difference(&listed)
            .filter(|it| owned.has(it));
        self.prune(Kind::Users, others.cloned().map(Change::DeleteUser));
        Ok(())
    }

    fn acls(&mut self) -> Result<(), Failure> {
        let mut listed = BTreeSet::new();
        for entry in self.file.acls.iter().flatten() {
            let acls = Acl::of_entry(&entry.value).map_err(|cause| invalid(entry, cause))?;
            let present = self.state.acls.as_ref();
            let present = present.ok_or_else(|| invalid(entry, "the cluster has no authorizer"))?;
            for acl in acls {
                if listed.insert(acl.clone()) && !present.contains(&acl) {
                    acl.check_can_match().map_err(|flaw| invalid(entry, flaw))?;
                    self.add(entry, Change::CreateAcl(acl), false);
                }
            }
        }
        let others = self.state.acls.iter().flat_map(|it| it.difference(&listed));
        let owned = self.file.scope.of(Kind::Acls);
        let others = others.filter(|it| owned.has(it.user()));
        self.prune(Kind::Acls, others.cloned().map(Change::DeleteAcl));
        Ok(())
    }

    fn quotas(&mut self) -> Result<(), Failure> {
        let (present, mut listed) = (&self.state.quotas, BTreeSet::new());
        for entry in self.file.quotas.iter().flatten() {
            let wanted = &entry.value;
            let entity =
                EntityArgs::named([&wanted.user, &wanted.client_id, &wanted.ip].map(Clone::clone));
            if entity.is_empty() {
                return Err(invalid(entry, "a quota needs a user, a client-id or an ip"));
            }
            for (key, value) in &wanted.limits {
                let limit = quota::limit(&format!("{key}={value}"));
                let (key, value) =
                    limit.map_err(|cause| invalid(entry, format!("{key}: {cause}")))?;
                let id = (entity.clone(), key);
                if !listed.insert(id.clone()) {
                    return Err(invalid(entry, "this quota is listed twice"));
                }
                let old = present.get(&id).copied();
                if old != Some(value) {
                    let ((entity, key), new) = (id, Some(value));
                    self.add(
                        entry,
                        Change::SetQuota {
                            entity,
                            key,
                            old,
                            new,
                        },
                        false,
                    );
                }
            }
        }
        let owned = self.file.scope.of(Kind::Quotas);
        let others = present
            .iter()
            .filter(|(id, _)| !listed.contains(id) && owned.has_entity(&id.0));
        self.prune(
            Kind::Quotas,
            others.map(|((entity, key), old)| Change::SetQuota {
                entity: entity.clone(),
                key: key.clone(),
                old: Some(*old),
                new: None,
            }),
        );
        Ok(())
    }
}

/// Resolves a reference. Other text may be a password, so no error quotes it.
fn password(reference: &str) -> Result<String, String> {
    let inner = reference
        .strip_prefix("${")
        .and_then(|it| it.strip_suffix('}'));
    let (provider, argument) = inner.and_then(|it| it.split_once(':')).ok_or(
        "a password must be a reference: ${env:NAME}, ${file:PATH:KEY} or ${dir:PATH:FILE}",
    )?;
    let found = providers::provide(provider, argument, &mut Vec::new());
    match found
        .map_err(|cause| format!("the password cannot be read: {cause}"))?
        .trim()
    {
        "" => Err("the password is empty".to_owned()),
        password => Ok(password.to_owned()),
    }
}
