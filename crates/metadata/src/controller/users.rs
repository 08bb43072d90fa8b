//! Users who log in with SCRAM. Keys are made of passwords before the controller hears of them.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::ErrorCode;

use super::{Controller, Outcome, Refusal};
use crate::record::{MetadataRecord, ScramRemoved, ScramSet, Text};

/// Fewest and most times that a password may be hashed, as in Kafka.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16384;

/// Changes of what is kept of passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterUsers {
    /// What is to go.
    pub removed: Vec<ScramRemoved>,
    /// What is to be.
    pub set: Vec<ScramSet>,
}

impl Controller<'_> {
    /// Changes users; what became of each, in the order of their names. Of a user that is refused nothing changes.
    #[must_use]
    pub fn alter_users(&self, command: AlterUsers) -> Outcome<BTreeMap<Text, Result<(), Refusal>>> {
        let mut reply: BTreeMap<Text, Result<(), Refusal>> = BTreeMap::new();
        let removed = command
            .removed
            .iter()
            .map(|of| (&of.user, self.removable_user(of)));
        let set = command.set.iter().map(|of| (&of.user, settable(of)));
        let mut seen = BTreeSet::new();
        for (user, checked) in removed.chain(set) {
            let checked = if seen.insert(user) {
                checked
            } else {
                let why = "A user credential cannot be altered twice in the same request";
                Err(Refusal::new(ErrorCode::DuplicateResource, why))
            };
            let known = reply.entry(user.clone()).or_insert(Ok(()));
            if checked.is_err() {
                *known = checked;
            }
        }
        let is_good = |user: &Text| reply.get(user).is_some_and(Result::is_ok);
        let removed = command.removed.into_iter().filter(|of| is_good(&of.user));
        let set = command.set.into_iter().filter(|of| is_good(&of.user));
        let records = removed
            .map(MetadataRecord::ScramRemoved)
            .chain(set.map(MetadataRecord::ScramSet))
            .collect();
        Outcome { records, reply }
    }

    fn removable_user(&self, of: &ScramRemoved) -> Result<(), Refusal> {
        known(&of.user, of.mechanism)?;
        if self.image.scram(&of.user, of.mechanism).is_none() {
            let why = "Attempt to delete a user credential that does not exist";
            return Err(Refusal::new(ErrorCode::ResourceNotFound, why));
        }
        Ok(())
    }
}

fn settable(of: &ScramSet) -> Result<(), Refusal> {
    known(&of.user, of.mechanism)?;
    let why = if of.iterations < *ITERATIONS.start() {
        "Too few iterations"
    } else if of.iterations > *ITERATIONS.end() {
        "Too many iterations"
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::UnacceptableCredential, why))
}

fn known(user: &str, mechanism: i8) -> Result<(), Refusal> {
    if user.is_empty() {
        let why = "Username must not be empty";
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, why));
    }
    if !matches!(mechanism, 1 | 2) {
        let why = "Unknown SCRAM mechanism";
        return Err(Refusal::new(ErrorCode::UnsupportedSaslMechanism, why));
    }
    Ok(())
}
