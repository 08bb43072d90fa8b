//! Imports Kafka's ACLs, SCRAM credentials and client quotas.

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

/// A quota entity: its types, each with a name, or with `None` for the default.
type Entity = Vec<(String, Option<String>)>;

/// The ACLs, credentials and quotas that are in effect.
#[derive(Debug, Default)]
pub(super) struct SecurityMetadata {
    acls: BTreeMap<Uuid, AccessControlEntryRecord>,
    /// By user and mechanism.
    credentials: BTreeMap<(String, i8), UserScramCredentialRecord>,
    /// By entity and quota key.
    quotas: BTreeMap<(Entity, String), f64>,
}

/// The result of converting them to Thalweg's metadata records.
#[derive(Debug)]
pub(super) struct Converted {
    pub(super) records: Vec<MetadataRecord>,
    /// Notices about what is imported and what is not.
    pub(super) notices: Vec<String>,
    /// ACLs that cannot be imported and whose omission could widen access.
    pub(super) blocking_acls: Vec<String>,
}

impl SecurityMetadata {
    /// Applies an ACL, SCRAM or quota record, and ignores all others.
    pub(super) fn replay(
        &mut self,
        kind: i16,
        version: i16,
        body: &bytes::Bytes,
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
                self.credentials.insert(key, user);
            }
            RemoveUserScramCredentialRecord::TYPE => {
                let user = RemoveUserScramCredentialRecord::from_bytes(body, version)?;
                let key = (user.name.as_str().to_owned(), user.mechanism);
                self.credentials.remove(&key);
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
            // Broker registrations, features and the like are not imported.
            _ => {}
        }
        Ok(())
    }

    /// Converts everything that the controller would accept from an admin client into records.
    pub(super) fn convert(&self, node: BrokerId) -> Converted {
        let (image, static_configs) = (MetadataImage::default(), StaticConfigs::default());
        let controller = Controller::new(&image, node, &static_configs);
        let mut converted = Converted {
            records: Vec::new(),
            notices: Vec::new(),
            blocking_acls: Vec::new(),
        };

        let (mut protected, mut omitted) = (BTreeSet::new(), Vec::new());
        let acls = self.acls.values().map(|acl| {
            let description = format!("ACL of {} for {}", acl.principal, acl.resource_name);
            let known = acl_of(acl).ok_or_else(|| "a later version of Kafka created it".to_owned());
            let records = known.and_then(|known| {
                let outcome = controller.create_acls(&[known], || acl.id);
                check_accepted(outcome.reply).map(|()| outcome.records)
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
                Err(reason) => omitted.push((acl, pattern, format!("{description}: {reason}"))),
            }
            (description, records)
        });
        let acls = converted.add(acls);

        for (acl, pattern, reason) in omitted {
            let is_allow = Permission::numbered(acl.permission_type) == Some(Permission::Allow);
            // With allow.everyone.if.no.acl.found, a resource that loses its last ACL is open to
            // all.
            let is_unprotected = ResourceType::numbered(acl.resource_type).is_some()
                && !protected.contains(&pattern);
            if !is_allow || is_unprotected {
                converted.blocking_acls.push(reason);
            }
        }

        let credentials = self.credentials.values().map(|credential| {
            let description = format!("password of user {}", credential.name);
            let command = AlterUsers {
                removed: Vec::new(),
                set: vec![scram_of(credential)],
            };
            let outcome = controller.alter_users(command);
            let records = check_accepted(outcome.reply.into_values()).map(|()| outcome.records);
            (description, records)
        });
        let credentials = converted.add(credentials);

        let quotas = self.quotas.iter().map(|((entity, key), value)| {
            let names = entity.iter().map(|(kind, name)| {
                let name = name.as_deref().unwrap_or("all others");
                format!("{kind} {name}")
            });
            let description = format!("quota of {}", names.collect::<Vec<_>>().join(", "));
            let change = AlterQuotas {
                entity: entity.clone(),
                changes: vec![(key.clone(), Some(*value))],
            };
            let outcome = controller.alter_quotas(&[change], false);
            (
                description,
                check_accepted(outcome.reply).map(|()| outcome.records),
            )
        });
        let quotas = converted.add(quotas);

        if acls + credentials + quotas > 0 {
            converted.notices.push(format!(
                "ACLs: {acls}, SCRAM credentials: {credentials}, quotas: {quotas}"
            ));
        }

        converted
    }
}

impl Converted {
    /// Adds the records of the accepted items, and returns how many items those are.
    fn add(
        &mut self,
        items: impl Iterator<Item = (String, Result<Vec<MetadataRecord>, String>)>,
    ) -> usize {
        let mut count = 0;
        for (description, records) in items {
            match records {
                Ok(records) => {
                    self.records.extend(records);
                    count += 1;
                }
                Err(reason) => self
                    .notices
                    .push(format!("{description} is not imported: {reason}")),
            }
        }
        count
    }
}

/// Fails with the first rejection, if there is one.
fn check_accepted(reply: impl IntoIterator<Item = Result<(), Refusal>>) -> Result<(), String> {
    let result: Result<(), Refusal> = reply.into_iter().collect();
    result.map_err(|refusal| refusal.message.unwrap_or_else(|| refusal.code.to_string()))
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
