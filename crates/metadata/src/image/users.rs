//! Credentials, delegation tokens, ACLs and quotas in the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::MetadataImage;
use crate::acl::Acls;
use crate::quota::{QuotaEntity, Rate};
use crate::record::{AclSet, DelegationTokenSet, MetadataRecord, QuotaSet, ScramSet, Text};

impl MetadataImage {
    /// A user's SCRAM credential for a mechanism, given by its wire code.
    #[must_use]
    pub fn scram(&self, user: &str, mechanism: i8) -> Option<&Arc<ScramSet>> {
        self.scram.get(&(Text::from(user), mechanism))
    }

    /// All SCRAM credentials, ordered by user name.
    pub fn scram_credentials(&self) -> impl ExactSizeIterator<Item = &Arc<ScramSet>> {
        self.scram.values()
    }

    /// The delegation token with this id.
    #[must_use]
    pub fn delegation_token(&self, id: &str) -> Option<&Arc<DelegationTokenSet>> {
        self.tokens.get(id)
    }

    /// All delegation tokens, including expired ones.
    pub fn delegation_tokens(&self) -> impl ExactSizeIterator<Item = &Arc<DelegationTokenSet>> {
        self.tokens.values()
    }

    /// Whether no record about a credential or a token lies between an earlier image and this one.
    #[must_use]
    pub fn shares_credentials_with(&self, earlier: &Self) -> bool {
        Arc::ptr_eq(&self.scram, &earlier.scram) && Arc::ptr_eq(&self.tokens, &earlier.tokens)
    }

    /// The cluster's ACLs.
    #[must_use]
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// Whether any quota is set.
    #[must_use]
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// Whether any entity has a `request_percentage`, for which every request must be timed.
    #[must_use]
    pub fn has_request_quotas(&self) -> bool {
        self.request_quotas > 0
    }

    /// An entity's quota for `key`, if set.
    #[must_use]
    pub fn quota(&self, entity: &QuotaEntity, key: &str) -> Option<Rate> {
        self.quotas.get(entity)?.get(key).copied()
    }

    /// All quotas.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<Text, Rate>)> {
        self.quotas.iter()
    }

    /// Appends the snapshot records for quotas, ACLs, credentials and tokens.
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
        let all = self.scram_credentials().map(|set| (**set).clone());
        records.extend(all.map(MetadataRecord::ScramSet));
        let all = self.delegation_tokens().map(|set| (**set).clone());
        records.extend(all.map(MetadataRecord::DelegationTokenSet));
    }
}
