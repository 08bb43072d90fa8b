//! What users have in Kafka: access rules, what is kept of their passwords, and quotas.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataRecord;
use thalweg_metadata::acl::Acl;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::controller::{AlterQuotas, AlterUsers, Controller, Refusal};
use thalweg_metadata::image::MetadataImage;
use thalweg_metadata::record::ScramSet;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_model::{BrokerId, Uuid};
use thalweg_wire::messages::{
    AccessControlEntryRecord, ClientQuotaRecord, RemoveAccessControlEntryRecord,
    RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use thalweg_wire::record::RecordError;
use thalweg_wire::{Message, MetadataValue};

/// Whom a quota is for: kinds, each with a name, or with none for all others.
type Entity = Vec<(String, Option<String>)>;

/// All that is valid.
#[derive(Debug, Default)]
pub(super) struct Rights {
    acls: BTreeMap<Uuid, AccessControlEntryRecord>,
    /// By user and mechanism.
    passwords: BTreeMap<(String, i8), UserScramCredentialRecord>,
    /// By what they bound.
    quotas: BTreeMap<(Entity, String), f64>,
}

/// What of it can be had here.
#[derive(Debug)]
pub(super) struct Taken {
    pub(super) records: Vec<MetadataRecord>,
    /// What comes along, and what does not.
    pub(super) notices: Vec<String>,
    /// ACLs that cannot be imported and whose omission could widen access.
    pub(super) blocking_acls: Vec<String>,
}

impl Rights {
    /// Applies a record if it is about any of this.
    pub(super) fn replay(
        &mut self,
        kind: i16,
        (version, body): (i16, &bytes::Bytes),
    ) -> Result<(), RecordError> {
        match kind {
            AccessControlEntryRecord::TYPE => {
                let acl = AccessControlEntryRecord::from_bytes(body, version)?;
                self.acls.insert(acl.id, acl);
            }
            RemoveAccessControlEntryRecord::TYPE => {
                let removed = RemoveAccessControlEntryRecord::from_bytes(body, version)?;
                self.acls.remove(&removed.id);
            }
            UserScramCredentialRecord::TYPE => {
                let user = UserScramCredentialRecord::from_bytes(body, version)?;
                let key = (user.name.as_str().to_owned(), user.mechanism);
                self.passwords.insert(key, user);
            }
            RemoveUserScramCredentialRecord::TYPE => {
                let user = RemoveUserScramCredentialRecord::from_bytes(body, version)?;
                let key = (user.name.as_str().to_owned(), user.mechanism);
                self.passwords.remove(&key);
            }
            ClientQuotaRecord::TYPE => {
                let quota = ClientQuotaRecord::from_bytes(body, version)?;
                let entity = quota.entity.into_iter().map(|part| {
                    let name = part.entity_name.map(String::from);
                    (String::from(part.entity_type), name)
                });
                let mut entity: Entity = entity.collect();
                entity.sort();
                let key = (entity, String::from(quota.key));
                if quota.remove {
                    self.quotas.remove(&key);
                } else {
                    self.quotas.insert(key, quota.value);
                }
            }
            // Brokers, features and the like are this node's own affair.
            _ => {}
        }
        Ok(())
    }

    /// Everything that a node would let somebody set, as records.
    pub(super) fn take(&self, node: BrokerId) -> Taken {
        let (image, start) = (MetadataImage::default(), StaticConfigs::default());
        let controller = Controller::new(&image, node, &start);
        let mut taken = Taken {
            records: Vec::new(),
            notices: Vec::new(),
            blocking_acls: Vec::new(),
        };
        let (mut protected, mut omitted) = (BTreeSet::new(), Vec::new());
        let acls = self.acls.values().map(|acl| {
            let what = format!("ACL of {} for {}", acl.principal, acl.resource_name);
            let known = acl_of(acl).ok_or_else(|| "a later version of Kafka created it".to_owned());
            let records = known.and_then(|known| {
                let made = controller.create_acls(&[known], || acl.id);
                good(made.reply).map(|()| made.records)
            });
            let pattern = (
                acl.resource_type,
                acl.pattern_type,
                acl.resource_name.as_str(),
            );
            match &records {
                Ok(_) => {
                    protected.insert(pattern);
                }
                Err(why) => omitted.push((acl, pattern, format!("{what}: {why}"))),
            }
            (what, records)
        });
        let acls = taken.add(acls);
        for (acl, pattern, reason) in omitted {
            let is_allow = Permission::numbered(acl.permission_type) == Some(Permission::Allow);
            // With allow.everyone.if.no.acl.found, a resource that loses its last ACL is open to all.
            let is_unprotected = ResourceType::numbered(acl.resource_type).is_some()
                && !protected.contains(&pattern);
            if !is_allow || is_unprotected {
                taken.blocking_acls.push(reason);
            }
        }
        let passwords = self.passwords.values().map(|password| {
            let what = format!("password of user {}", password.name);
            let command = AlterUsers {
                removed: Vec::new(),
                set: vec![scram_of(password)],
            };
            let made = controller.alter_users(command);
            let records = good(made.reply.into_values()).map(|()| made.records);
            (what, records)
        });
        let passwords = taken.add(passwords);
        let quotas = self.quotas.iter().map(|((entity, key), value)| {
            let names = entity.iter().map(|(kind, name)| {
                let name = name.as_deref().unwrap_or("all others");
                format!("{kind} {name}")
            });
            let what = format!("quota of {}", names.collect::<Vec<_>>().join(", "));
            let change = AlterQuotas {
                entity: entity.clone(),
                changes: vec![(key.clone(), Some(*value))],
            };
            let made = controller.alter_quotas(&[change], false);
            (what, good(made.reply).map(|()| made.records))
        });
        let quotas = taken.add(quotas);
        if acls + passwords + quotas > 0 {
            taken.notices.push(format!(
                "ACLs: {acls}, SCRAM credentials: {passwords}, quotas: {quotas}"
            ));
        }
        if acls > 0 {
            let why = "ACLs are enforced only with authorizer.class.name and super.users; without them every request is allowed";
            taken.notices.push(why.to_owned());
        }
        taken
    }
}

impl Taken {
    /// Adds what can be had; how many that are.
    fn add(
        &mut self,
        all: impl Iterator<Item = (String, Result<Vec<MetadataRecord>, String>)>,
    ) -> usize {
        let mut count = 0;
        for (what, records) in all {
            match records {
                Ok(records) => {
                    self.records.extend(records);
                    count += 1;
                }
                Err(why) => self.notices.push(format!("{what} is not imported: {why}")),
            }
        }
        count
    }
}

/// Whether nothing was refused, else the first reason.
fn good(reply: impl IntoIterator<Item = Result<(), Refusal>>) -> Result<(), String> {
    let all: Result<(), Refusal> = reply.into_iter().collect();
    all.map_err(|refusal| refusal.message.unwrap_or_else(|| refusal.code.to_string()))
}

fn acl_of(record: &AccessControlEntryRecord) -> Option<Acl> {
    Some(Acl {
        resource: ResourceType::numbered(record.resource_type)?,
        pattern: PatternType::numbered(record.pattern_type)?,
        name: record.resource_name.as_str().into(),
        principal: record.principal.as_str().into(),
        host: record.host.as_str().into(),
        operation: Operation::numbered(record.operation)?,
        permission: Permission::numbered(record.permission_type)?,
    })
}

fn scram_of(record: &UserScramCredentialRecord) -> ScramSet {
    ScramSet {
        user: record.name.as_str().into(),
        mechanism: record.mechanism,
        salt: record.salt.clone(),
        stored_key: record.stored_key.clone(),
        server_key: record.server_key.clone(),
        iterations: record.iterations,
    }
}
