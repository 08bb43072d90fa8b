//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_model::BrokerId;
use thalweg_model::acl::{Operation, ResourceType};

use crate::acl::{Acls, Requester};
use crate::controller::{Controller, MaintenanceCounts, Outcome, ReassignmentCompleted};
use crate::image::MetadataImage;
use crate::record::{DelegationTokenSet, ScramSet};
use crate::start::{Setting, Settings};

impl Acls {
    #[doc(hidden)]
    pub fn allow_some(
        &self,
        requester: &Requester<'_>,
        operation: Operation,
        resource: ResourceType,
    ) -> bool {
        self.allows_any_resource(requester, operation, resource)
    }
}

impl Controller<'_> {
    #[doc(hidden)]
    pub fn settle_partitions(&self, reports: &[ReassignmentCompleted]) -> Outcome<()> {
        self.complete_reassignments(reports)
    }

    #[doc(hidden)]
    pub fn look_after_replicas(&self, live: &BTreeSet<BrokerId>) -> Outcome<MaintenanceCounts> {
        self.maintain_replicas(live)
    }
}

impl MetadataImage {
    #[doc(hidden)]
    pub fn scram_of_all(&self) -> impl ExactSizeIterator<Item = &Arc<ScramSet>> {
        self.scram_credentials()
    }
}

impl DelegationTokenSet {
    #[doc(hidden)]
    pub fn is_of(&self, principal: &str) -> bool {
        self.is_owner_or_renewer(principal)
    }
}

impl Settings {
    #[doc(hidden)]
    pub fn sound_integer(&self, key: &str) -> Option<i64> {
        self.valid_integer(key)
    }

    #[doc(hidden)]
    pub fn given_by_people(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.explicit()
    }
}
