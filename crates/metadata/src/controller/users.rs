//! Alters SCRAM credentials. Keys are derived from passwords before the controller receives them.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::ErrorCode;

use super::{Controller, Outcome, Refusal};
use crate::record::{DelegationTokenRemoved, MetadataRecord, ScramRemoved, ScramSet, Text};

/// The allowed range of hash iterations, as in Kafka.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16384;

/// The wire codes of SCRAM-SHA-256 and SCRAM-SHA-512.
const MECHANISMS: std::ops::RangeInclusive<i8> = 1..=2;

/// Changes to SCRAM credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterUsers {
    /// The credentials to delete.
    pub removed: Vec<ScramRemoved>,
    /// The credentials to create or replace.
    pub set: Vec<ScramSet>,
}

impl Controller<'_> {
    /// Alters credentials and returns a result for each user, in name order. A refused user is left
    /// unchanged.
    #[must_use]
    pub fn alter_users(&self, command: AlterUsers) -> Outcome<BTreeMap<Text, Result<(), Refusal>>> {
        let mut reply: BTreeMap<Text, Result<(), Refusal>> = BTreeMap::new();
        let removed = command
            .removed
            .iter()
            .map(|credential| (&credential.user, self.check_removal(credential)));
        let set = command
            .set
            .iter()
            .map(|credential| (&credential.user, check_upsert(credential)));
        let mut seen = BTreeSet::new();
        for (user, checked) in removed.chain(set) {
            let checked = if seen.insert(user) {
                checked
            } else {
                let reason = "A user credential cannot be altered twice in the same request";
                Err(Refusal::new(ErrorCode::DuplicateResource, reason))
            };
            let result = reply.entry(user.clone()).or_insert(Ok(()));
            if checked.is_err() {
                *result = checked;
            }
        }

        let is_accepted = |user: &Text| reply.get(user).is_some_and(Result::is_ok);
        let removed = command
            .removed
            .into_iter()
            .filter(|credential| is_accepted(&credential.user));
        let set = command
            .set
            .into_iter()
            .filter(|credential| is_accepted(&credential.user));
        let records = removed
            .flat_map(|credential| self.removal_of(credential))
            .chain(set.map(MetadataRecord::ScramSet))
            .collect();

        Outcome { records, reply }
    }

    /// The user's delegation tokens go with the last credential, or they would still sign the user in.
    fn removal_of(&self, credential: ScramRemoved) -> Vec<MetadataRecord> {
        let mut others = MECHANISMS.filter(|mechanism| *mechanism != credential.mechanism);
        let is_last = others.all(|other| self.image.scram(&credential.user, other).is_none());
        let principal = format!("User:{}", credential.user);
        let tokens = self.image.delegation_tokens();
        let owned = tokens.filter(|token| is_last && *token.owner == principal);
        let removals = owned.map(|token| {
            let id = token.id.clone();
            MetadataRecord::DelegationTokenRemoved(DelegationTokenRemoved { id })
        });
        let removed = MetadataRecord::ScramRemoved(credential);
        removals.chain([removed]).collect()
    }

    fn check_removal(&self, credential: &ScramRemoved) -> Result<(), Refusal> {
        check_user_and_mechanism(&credential.user, credential.mechanism)?;
        if self
            .image
            .scram(&credential.user, credential.mechanism)
            .is_none()
        {
            let reason = "Attempt to delete a user credential that does not exist";
            return Err(Refusal::new(ErrorCode::ResourceNotFound, reason));
        }
        Ok(())
    }
}

fn check_upsert(credential: &ScramSet) -> Result<(), Refusal> {
    check_user_and_mechanism(&credential.user, credential.mechanism)?;
    let reason = if credential.iterations < *ITERATIONS.start() {
        "Too few iterations"
    } else if credential.iterations > *ITERATIONS.end() {
        "Too many iterations"
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::UnacceptableCredential, reason))
}

fn check_user_and_mechanism(user: &str, mechanism: i8) -> Result<(), Refusal> {
    if user.is_empty() {
        let reason = "Username must not be empty";
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, reason));
    }
    if !MECHANISMS.contains(&mechanism) {
        let reason = "Unknown SCRAM mechanism";
        return Err(Refusal::new(ErrorCode::UnsupportedSaslMechanism, reason));
    }
    Ok(())
}
