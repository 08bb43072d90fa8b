//! The part of a cluster that a file owns. `--prune` deletes nothing outside of it, because
//! applications and other files create topics, users, ACLs and quotas too.

use std::collections::BTreeSet;

use serde::Deserialize;
use thalweg_link::settings::Patterns;

use super::Kind;
use super::file::File;
use super::state::State;
use crate::commands::quota;
use crate::failure::Failure;

/// Names, in which `*` stands for any text.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Scope {
    topics: Option<Vec<String>>,
    users: Option<Vec<String>>,
    /// By their users.
    acls: Option<Vec<String>>,
    /// By all names of their entities.
    quotas: Option<Vec<String>>,
}

/// The scope of one kind.
pub(super) struct Owned(Patterns);

impl Owned {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.matches(name)
    }

    pub(super) fn has_entity(&self, entity: &[quota::Component]) -> bool {
        (entity.iter()).all(|it| self.has(it.name.as_deref().unwrap_or(quota::DEFAULT)))
    }
}

impl Scope {
    /// The configs that a file owns are those of the topics that it lists.
    fn names(&self, kind: Kind) -> Option<&Vec<String>> {
        match kind {
            Kind::Topics => self.topics.as_ref(),
            Kind::Users => self.users.as_ref(),
            Kind::Acls => self.acls.as_ref(),
            Kind::Quotas => self.quotas.as_ref(),
            Kind::Configs => None,
        }
    }

    pub(super) fn of(&self, kind: Kind) -> Owned {
        Owned(Patterns::new(self.names(kind).cloned().unwrap_or_default()))
    }
}

/// Refuses to prune a kind for which the file has no list or no scope.
pub(super) fn check(file: &File, prune: &[Kind]) -> Result<(), Failure> {
    for (kind, section, is_listed) in [
        (Kind::Topics, "topics", file.topics.is_some()),
        (Kind::Users, "users", file.users.is_some()),
        (Kind::Acls, "acls", file.acls.is_some()),
        (Kind::Quotas, "quotas", file.quotas.is_some()),
    ] {
        if !prune.contains(&kind) {
            continue;
        }
        if !is_listed {
            return Err(
                Failure::new(format!("the file has no {section} to compare with"))
                    .fix(format!("to delete all in its scope, write `{section}: []`")),
            );
        }
        if file.scope.names(kind).is_none() {
            return Err(Failure::new(format!("the file does not say which {section} it owns"))
                .why("applications and other files may have created some")
                .fix(format!("add their names, in which * is any text: `scope: {{{section}: [\"shop-*\"]}}`")));
        }
    }
    Ok(())
}

/// Removes from the state the topics that the file neither lists nor owns.
pub(super) fn forget_other_topics(file: &File, state: &mut State) {
    let owned = file.scope.of(Kind::Topics);
    let listed = BTreeSet::from_iter(file.topics.iter().flatten().map(|it| &it.value.name));
    state
        .topics
        .retain(|name, _| listed.contains(name) || owned.has(name));
}
