//! Foreign keys that change rows. MariaDB, and MySQL before 9.6, log only the change of the parent.

use std::collections::BTreeSet;

use super::foreign_keys::{Action, Ancestry};
use super::table_map::{Operation, Rows, Stored};
use crate::capture::{Names, Notice, Request};

/// A change of a table that can reach a captured one, directly or through others.
#[derive(Clone)]
pub(super) struct Cascade {
    pub(super) parent: Names,
    pub(super) captured: Names,
    trigger: Trigger,
}

/// The change of a parent row that sets off a foreign key's action.
#[derive(Clone, Copy)]
enum Trigger {
    Delete,
    /// An update of the column with this index, or of any column if the index is unknown.
    Update(Option<usize>),
}

/// A change that matters, by the name of its column.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Delete,
    /// An update of the named column, or of any column if the name is unknown.
    Update(Option<String>),
}

impl Cascade {
    pub(super) fn notice(&self) -> Notice {
        Notice::UnsentWrite(format!(
            "may have been changed by a foreign key's cascade from table {}",
            self.parent.join(".")
        ))
    }

    pub(super) fn is_triggered_by(&self, mut rows: Rows<'_>, columns: Option<&[Stored]>) -> bool {
        match (self.trigger, rows.operation, columns) {
            _ if !rows.checks_foreign_keys => false,
            (Trigger::Update(Some(at)), Operation::Update, Some(columns)) if rows.is_full => {
                let (mut old, mut new) = (Vec::new(), Vec::new());
                while !rows.is_empty() {
                    let read = rows
                        .read(columns, &mut old)
                        .and(rows.read(columns, &mut new));
                    if read.is_none() || old.get(at) != new.get(at) {
                        return true;
                    }
                }
                false
            }
            (Trigger::Update(_), operation, _) => operation == Operation::Update,
            (Trigger::Delete, operation, _) => operation == Operation::Delete,
        }
    }
}

/// Follows the foreign keys of a table upwards.
pub(super) fn find(ancestry: &Ancestry, captured: &Names, request: &Request) -> Vec<Cascade> {
    let mut pending = causes(ancestry, captured, &|cause| match cause {
        Cause::Delete | Cause::Update(None) => true,
        // A request ignores the case of ASCII letters only.
        Cause::Update(Some(column)) => !column.is_ascii() || request.uses(column),
    });
    let (mut cascades, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some((parent, cause)) = pending.pop() {
        if !seen.insert((parent.clone(), cause.clone())) {
            continue;
        }

        let schema = ancestry.get(&parent).and_then(|it| it.schema.as_ref());
        let trigger = match &cause {
            Cause::Delete => Trigger::Delete,
            Cause::Update(name) => Trigger::Update(name.as_ref().and_then(|it| schema?.find(it))),
        };
        pending.extend(causes(ancestry, &parent, &|other| match trigger {
            Trigger::Update(None) => *other != Cause::Delete,
            Trigger::Update(Some(_)) | Trigger::Delete => *other == cause,
        }));
        cascades.push(Cascade {
            parent,
            captured: captured.clone(),
            trigger,
        });
    }
    cascades
}

/// The changes of its parents that lead to a change of a table that `matters`.
fn causes(
    ancestry: &Ancestry,
    table: &Names,
    matters: &dyn Fn(&Cause) -> bool,
) -> Vec<(Names, Cause)> {
    let update = |column: &String| Cause::Update(Some(column.clone()));
    let mut causes = Vec::new();
    for key in ancestry.get(table).into_iter().flat_map(|it| &it.keys) {
        let is_used = key.columns.iter().any(|column| matters(&update(column)));
        if key.on_delete == Some(Action::Cascade) && matters(&Cause::Delete)
            || key.on_delete == Some(Action::Set) && is_used
        {
            causes.push((key.parent.clone(), Cause::Delete));
        }
        if is_used && key.on_update.is_some() {
            let unknown = key.referenced.is_empty().then_some(Cause::Update(None));
            let updates = key.referenced.iter().map(update).chain(unknown);
            causes.extend(updates.map(|cause| (key.parent.clone(), cause)));
        }
    }
    causes
}
