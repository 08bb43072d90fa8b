//! Syncs topics, ACLs and quotas from a link's source cluster. Replies list what could not be
//! synced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_model::{Timestamp, Uuid};

use super::transforms::{DEAD_LETTERS, PRODUCE};
use super::{
    AlterQuotas, Controller, NewTopic, Outcome, PartitionIncrease, Refusal, ReplicationFactor,
};
use crate::acl::Acl;
use crate::config::{ConfigResource, check_topic};
use crate::image::{ConfigMap, TopicImage};
use crate::limits::PARTITIONS_PER_REQUEST_MAX;
use crate::record::{
    AclRemoved, ConfigRemoved, ConfigSet, LinkSet, MetadataRecord, MirrorSet, MirrorState,
    QuotaSet, Text,
};

/// A topic's state at the link's source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowedTopic {
    /// Its name.
    pub name: Text,
    /// Its id there.
    pub id: Uuid,
    /// Its partition count.
    pub partitions: i32,
    /// Its replication factor.
    pub replicas: i16,
    /// The configs to set.
    pub configs: ConfigMap,
    /// The configs to reset to their defaults.
    pub defaults: Vec<Text>,
}

impl Acl {
    /// Whether it names one of these topics, or denies access to one. Removing a DENY while an
    /// ALLOW stays would widen access.
    fn is_needed_by(&self, topics: &BTreeSet<&str>) -> bool {
        let (name, denies) = (&*self.name, self.permission == Permission::Deny);
        self.resource == ResourceType::Topic
            && if self.pattern == PatternType::Prefixed {
                let next = topics.range(name..).next();
                denies && next.is_some_and(|topic| topic.starts_with(name))
            } else {
                topics.contains(name) || (denies && name == "*" && !topics.is_empty())
            }
    }

    /// Whether the ACL denies topic writes to all users, which is how producers are stopped at the
    /// source for a cutover.
    #[must_use]
    pub fn is_write_fence(&self) -> bool {
        (
            self.resource,
            self.operation,
            self.permission,
            &*self.principal,
        ) == (
            ResourceType::Topic,
            Operation::Write,
            Permission::Deny,
            "User:*",
        )
    }
}

impl LinkSet {
    /// The id prefix of the ACLs that this link has copied.
    pub(super) fn acl_prefix(&self) -> &[u8] {
        &self.id.as_bytes()[..8]
    }
}

impl Controller<'_> {
    fn is_following(&self, link: &LinkSet) -> bool {
        self.current_link(link).is_some_and(|link| !link.is_paused)
            && !self.image.is_link_finished(&link.name)
    }

    /// Creates the mirror topics that are missing, and gives the others the source's partitions and
    /// configs.
    pub fn follow_topics(
        &self,
        link: &LinkSet,
        topics: &[FollowedTopic],
        now: Timestamp,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Outcome<Vec<String>> {
        let (mut records, mut reply, mut taken) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mirrors: BTreeMap<_, _> = self
            .image
            .mirrors_of(&link.name)
            .map(|mirror| (&mirror.name, mirror))
            .collect();

        for topic in if self.is_following(link) { topics } else { &[] } {
            let followed = match (mirrors.get(&topic.name), self.image.topic(&topic.name)) {
                (Some(mirror), Some(local))
                    if mirror.state == MirrorState::Mirroring && mirror.source == topic.id =>
                {
                    self.follow_topic(local, topic)
                }
                (Some(_), _) => continue,
                (None, Some(_)) => Err(Refusal::invalid_request(
                    "this cluster already has a topic of that name",
                )),
                (None, None) => {
                    self.create_mirror(link, topic, self.unused_id(&mut taken, &mut new_id), now)
                }
            };
            match followed {
                Ok(new_records) => records.extend(new_records),
                Err(refusal) => {
                    let reason = refusal.message.unwrap_or_else(|| refusal.code.to_string());
                    reply.push(format!(
                        "topic '{}' does not follow the source: {reason}",
                        topic.name
                    ));
                }
            }
        }

        Outcome { records, reply }
    }

    fn create_mirror(
        &self,
        link: &LinkSet,
        topic: &FollowedTopic,
        id: Uuid,
        now: Timestamp,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        if usize::try_from(topic.partitions).is_ok_and(|count| count > PARTITIONS_PER_REQUEST_MAX) {
            return Err(Refusal::too_many_partitions());
        }

        let configs = self.usable_configs(topic);
        let new = NewTopic {
            name: topic.name.to_string(),
            partitions: Some(topic.partitions),
            replication: ReplicationFactor::AtMost(topic.replicas),
            assignments: Vec::new(),
            configs: configs
                .iter()
                .map(|(key, value)| (key.to_string(), Some(value.to_string())))
                .collect(),
        };

        let (mut records, _) = self.create_topic(&new, id)?;
        records.push(MetadataRecord::MirrorSet(MirrorSet {
            topic: id,
            name: Arc::clone(&topic.name),
            link: Arc::clone(&link.name),
            source: topic.id,
            created: now,
            state: MirrorState::Mirroring,
            cause: Text::default(),
        }));
        Ok(records)
    }

    fn follow_topic(
        &self,
        local: &TopicImage,
        topic: &FollowedTopic,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let mut records = Vec::new();
        if usize::try_from(topic.partitions).is_ok_and(|count| count > local.partitions.len()) {
            let increase = PartitionIncrease {
                topic: topic.name.to_string(),
                count: topic.partitions,
                assignments: None,
            };
            records = self.add_partitions(&increase, PARTITIONS_PER_REQUEST_MAX)?;
        }

        let resource = ConfigResource::Topic(Arc::clone(&topic.name));
        let mut configs = self.image.configs(&resource).clone();
        for key in topic
            .defaults
            .iter()
            .filter(|key| configs.remove(*key).is_some())
        {
            let (resource, key) = (resource.clone(), Arc::clone(key));
            records.push(MetadataRecord::ConfigRemoved(ConfigRemoved {
                resource,
                key,
            }));
        }

        for (key, value) in self.usable_configs(topic) {
            if configs
                .insert(Arc::clone(&key), Arc::clone(&value))
                .as_ref()
                != Some(&value)
            {
                let resource = resource.clone();
                records.push(MetadataRecord::ConfigSet(ConfigSet {
                    resource,
                    key,
                    value,
                }));
            }
        }

        check_topic(&configs, &self.layers)?;
        let before = self.image.configs(&resource);
        if before.get(PRODUCE) != configs.get(PRODUCE) {
            records.extend(self.changed_transforms(local, before, &configs)?);
        }
        Ok(records)
    }

    /// The source's configs. Until its dead-letter topic exists here, a mirror would reject the
    /// records that the source keeps there, and not skip them.
    fn usable_configs(&self, topic: &FollowedTopic) -> ConfigMap {
        let mut configs = topic.configs.clone();
        let dead_letters = configs.get(DEAD_LETTERS).filter(|name| !name.is_empty());
        if dead_letters.is_some_and(|name| self.image.topic(name).is_none()) {
            configs.retain(|key, _| !key.starts_with("produce.errors."));
        }
        configs
    }

    /// Adds the source's ACLs, and removes those that the link has added and the source no longer
    /// has, in one step.
    ///
    /// Those that promoted topics need are not removed. [Write fences](Acl::is_write_fence) are
    /// copied only when the link is created.
    pub fn follow_acls(
        &self,
        link: &LinkSet,
        acls: &BTreeSet<Acl>,
        is_first: bool,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Outcome<Vec<String>> {
        let mut outcome = Outcome {
            records: Vec::new(),
            reply: Vec::new(),
        };
        if !self.is_following(link) {
            return outcome;
        }

        let prefix = link.acl_prefix();
        let missing = acls
            .iter()
            .filter(|acl| !self.image.acls().contains(acl))
            .cloned();
        let (fences, missing): (Vec<_>, Vec<_>) =
            missing.partition(|acl| acl.is_write_fence() && !is_first);
        let created = self.create_acls(&missing, || {
            let mut id = *new_id().as_bytes();
            id[..prefix.len()].copy_from_slice(prefix);
            Uuid::from_bytes(id)
        });

        outcome.records = created.records;
        let refused = created.reply.into_iter().filter_map(Result::err);
        outcome
            .reply
            .extend(refused.map(|reason| format!("an ACL is not copied: {reason}")));
        outcome.reply.extend(fences.iter().map(|acl| {
            format!("the ACL that denies User:* to write to '{}' is not copied: it is taken for a cutover fence", acl.name)
        }));

        let copied = self
            .image
            .acls()
            .iter()
            .filter(|(id, _)| id.as_bytes().starts_with(prefix));
        let promoted = (self.image.mirrors_of(&link.name))
            .filter(|mirror| matches!(mirror.state, MirrorState::Promoting | MirrorState::Promoted))
            .map(|mirror| &*mirror.name)
            .collect();
        let revoked =
            copied.filter(|(_, acl)| !acls.contains(&***acl) && !acl.is_needed_by(&promoted));
        outcome
            .records
            .extend(revoked.map(|(id, _)| MetadataRecord::AclRemoved(AclRemoved { id })));

        outcome
    }

    /// Sets the quotas that differ from the source's. Removes those that the source has dropped
    /// since `before`, unless they were changed locally.
    #[must_use]
    pub fn follow_quotas(
        &self,
        link: &LinkSet,
        quotas: &[AlterQuotas],
        before: &[AlterQuotas],
    ) -> Outcome<Vec<String>> {
        let [quotas, before] =
            [quotas, before].map(|all| if self.is_following(link) { all } else { &[] });
        let Outcome { mut records, reply } = self.alter_quotas(quotas, false);

        let mut dropped = BTreeMap::new();
        for record in self.alter_quotas(before, false).records {
            if let MetadataRecord::QuotaSet(set) = record
                && self.image.quota(&set.entity, &set.key) == set.value
            {
                dropped.insert((set.entity.clone(), Arc::clone(&set.key)), set);
            }
        }
        for record in &records {
            if let MetadataRecord::QuotaSet(set) = record {
                dropped.remove(&(set.entity.clone(), Arc::clone(&set.key)));
            }
        }

        let removal = |set| MetadataRecord::QuotaSet(QuotaSet { value: None, ..set });
        records.extend(dropped.into_values().map(removal));
        records.retain(|record| {
            !matches!(record, MetadataRecord::QuotaSet(set) if self.image.quota(&set.entity, &set.key) == set.value)
        });

        let refused = reply.into_iter().filter_map(Result::err);
        let reply = refused
            .map(|reason| format!("a quota is not copied: {reason}"))
            .collect();
        Outcome { records, reply }
    }
}
