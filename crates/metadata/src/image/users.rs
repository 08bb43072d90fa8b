//! Users in the image: with what they prove who they are, and what they may do.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::MetadataImage;
use crate::acl::Acls;
use crate::quota::{QuotaEntity, Rate};
use crate::record::{AclSet, DelegationTokenSet, MetadataRecord, QuotaSet, ScramSet, Text};

impl MetadataImage {
    /// What is kept of a user's password for a mechanism, by Kafka's number of it.
    #[must_use]
    pub fn scram(&self, user: &str, mechanism: i8) -> Option<&Arc<ScramSet>> {
        self.scram.get(&(Text::from(user), mechanism))
    }

    /// Everything that is kept of passwords, in the order of the users' names.
    pub fn scram_of_all(&self) -> impl ExactSizeIterator<Item = &Arc<ScramSet>> {
        self.scram.values()
    }

    /// The delegation token of this name.
    #[must_use]
    pub fn delegation_token(&self, id: &str) -> Option<&Arc<DelegationTokenSet>> {
        self.tokens.get(id)
    }

    /// All delegation tokens, also those that are over.
    pub fn delegation_tokens(&self) -> impl ExactSizeIterator<Item = &Arc<DelegationTokenSet>> {
        self.tokens.values()
    }

    /// What users may do.
    #[must_use]
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// Whether anybody has a quota.
    #[must_use]
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// Whether any entity has a `request_percentage`, for which every request must be timed.
    #[must_use]
    pub fn has_request_quotas(&self) -> bool {
        self.request_quotas > 0
    }

    /// How much of something an entity may have, if that is bounded.
    #[must_use]
    pub fn quota(&self, entity: &QuotaEntity, key: &str) -> Option<Rate> {
        self.quotas.get(entity)?.get(key).copied()
    }

    /// All quotas.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<Text, Rate>)> {
        self.quotas.iter()
    }

    /// What a snapshot needs of it.
    pub(super) fn push_users(&self, records: &mut Vec<MetadataRecord>) {
        for (entity, quotas) in self.quotas() {
            records.extend(quotas.iter().map(|(key, value)| {
                MetadataRecord::QuotaSet(QuotaSet {
                    entity: entity.clone(),
                    key: Text::clone(key),
                    value: Some(*value),
                })
            }));
        }
        let acls = self.acls.iter().map(|(id, acl)| AclSet {
            id,
            acl: (**acl).clone(),
        });
        records.extend(acls.map(MetadataRecord::AclSet));
        let all = self.scram_of_all().map(|set| (**set).clone());
        records.extend(all.map(MetadataRecord::ScramSet));
        let all = self.delegation_tokens().map(|set| (**set).clone());
        records.extend(all.map(MetadataRecord::DelegationTokenSet));
    }
}
