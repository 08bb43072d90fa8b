//! Creates and deletes ACLs, with Kafka's validation and error messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::acl::{PatternType, ResourceType};
use thalweg_model::{ErrorCode, Uuid};

use super::{Controller, Outcome, Refusal};
use crate::acl::{Acl, AclFilter, CLUSTER_NAME, PatternFilter};
use crate::record::{AclRemoved, AclSet, MetadataRecord};

impl Controller<'_> {
    /// Creates ACLs and returns a result for each. An existing ACL is not duplicated.
    #[must_use]
    pub fn create_acls(
        &self,
        acls: &[Acl],
        mut new_id: impl FnMut() -> Uuid,
    ) -> Outcome<Vec<Result<(), Refusal>>> {
        let (mut new, mut seen) = (Vec::new(), BTreeSet::new());
        let (mut copied, mut replaced) = (self.copied_acls(), Vec::new());

        let reply = acls.iter().map(|acl| {
            validate_acl(acl)?;
            // Under a new id, the ACL stays when the link's source removes it.
            let copy = copied.remove(acl);
            replaced.extend(copy.map(|id| MetadataRecord::AclRemoved(AclRemoved { id })));
            let is_missing = copy.is_some() || !self.image.acls().contains(acl);
            if is_missing && seen.insert(acl) {
                new.push(AclSet {
                    id: new_id(),
                    acl: acl.clone(),
                });
            }
            Ok(())
        });

        let reply = reply.collect();
        Outcome {
            records: (new.into_iter().map(MetadataRecord::AclSet))
                .chain(replaced)
                .collect(),
            reply,
        }
    }

    /// The ACLs that links have copied, with their ids.
    fn copied_acls(&self) -> BTreeMap<&Acl, Uuid> {
        let links = self.image.links().values();
        let copied = links.flat_map(|link| {
            let all = self.image.acls().iter();
            all.filter(|(id, _)| id.as_bytes().starts_with(link.acl_prefix()))
        });
        copied.map(|(id, acl)| (&**acl, id)).collect()
    }

    /// Deletes the ACLs that match any filter, and returns the matches of each filter.
    #[must_use]
    pub fn delete_acls(&self, filters: &[AclFilter]) -> Outcome<Vec<Vec<Arc<Acl>>>> {
        let mut removed = BTreeSet::new();
        // One pass finds the candidates of all filters that give the same fields.
        let mut named: BTreeMap<_, Vec<_>> = filters
            .iter()
            .map(|filter| (selector(filter), Vec::new()))
            .collect();
        let given = named.keys().map(|it| (it.0.is_some(), it.1.is_some()));
        for (has_name, has_principal) in BTreeSet::from_iter(given) {
            for (id, acl) in self.image.acls().iter() {
                let key = (
                    has_name.then_some(&*acl.name),
                    has_principal.then_some(&*acl.principal),
                );
                if let Some(candidates) = named.get_mut(&key) {
                    candidates.push((id, acl));
                }
            }
        }
        let reply = filters.iter().map(|filter| {
            let matching = named[&selector(filter)].iter().copied();
            let matching = matching.filter(|(_, acl)| filter.matches(acl));
            let matching = matching.map(|(id, acl)| {
                removed.insert(id);
                Arc::clone(acl)
            });
            matching.collect()
        });
        let reply = reply.collect();
        let records = removed.into_iter().map(|id| AclRemoved { id });
        Outcome {
            records: records.map(MetadataRecord::AclRemoved).collect(),
            reply,
        }
    }
}

fn validate_acl(acl: &Acl) -> Result<(), Refusal> {
    let reason = if acl.resource == ResourceType::Cluster
        && !(&*acl.name == CLUSTER_NAME && acl.pattern == PatternType::Literal)
    {
        format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")
    } else if acl.name.is_empty() {
        "Invalid empty resource name".to_owned()
    } else if !acl.principal.contains(':') {
        format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal name)",
            acl.principal
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidRequest, reason))
}

/// The resource name and the principal that every match of a filter has, as far as it says.
fn selector(filter: &AclFilter) -> (Option<&str>, Option<&str>) {
    let name = filter
        .name
        .as_deref()
        .filter(|_| filter.pattern != PatternFilter::Match);
    (name, filter.principal.as_deref())
}
