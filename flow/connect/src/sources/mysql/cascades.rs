//! Foreign keys that change rows. MariaDB, and MySQL before 9.6, log only the change of the parent.

use std::collections::{BTreeMap, BTreeSet};

use super::schema::CONSTRAINTS;
use super::session::Session;
use super::table_map::{Operation, Rows, Stored};
use super::tokens::{Token, Words};
use crate::capture::{Names, Request};
use crate::{Error, Result};

/// A change of a table that can reach a captured one, directly or through others.
#[derive(Clone)]
pub(super) struct Cascade {
    pub(super) parent: Names,
    pub(super) captured: Names,
    trigger: Trigger,
}

#[derive(Clone, Copy)]
enum Trigger {
    Delete,
    /// Of the column with this index, or of any if that is unknown.
    Update(Option<usize>),
}

/// A change that matters, by the name of its column.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Delete,
    Update(String),
}

impl Cascade {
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

/// Follows the present foreign keys of a table upwards.
pub(super) async fn find(
    session: &mut Session,
    captured: &Names,
    request: &Request,
) -> Result<Vec<Cascade>> {
    if session.variable("innodb_native_foreign_keys") == "OFF" {
        return Ok(Vec::new());
    }

    let own = definition(session, captured).await?;
    let mut pending = causes(&own, captured, &|cause| match cause {
        Cause::Delete => true,
        Cause::Update(column) => request.uses(column),
    });
    let (mut cascades, mut seen, mut definitions) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    while let Some((parent, cause)) = pending.pop() {
        let parent = session.normalize(parent);
        if !seen.insert((parent.clone(), cause.clone())) {
            continue;
        } else if !definitions.contains_key(&parent) {
            definitions.insert(parent.clone(), definition(session, &parent).await?);
        }

        let definition = &definitions[&parent];
        pending.extend(causes(definition, &parent, &|other| *other == cause));
        let trigger = match &cause {
            Cause::Delete => Trigger::Delete,
            Cause::Update(name) => {
                let mut columns = parts(definition).filter(|it| !it.starts_with(&CONSTRAINTS));
                Trigger::Update(columns.position(|mut column| column.name() == Some(name.as_str())))
            }
        };
        cascades.push(Cascade {
            parent,
            captured: captured.clone(),
            trigger,
        });
    }
    Ok(cascades)
}

/// Empty for a table that is gone or that the user may not see.
async fn definition(session: &mut Session, table: &Names) -> Result<Vec<Token>> {
    match session.definition(table).await {
        Err(Error::Failed(_)) => Ok(Vec::new()),
        other => other,
    }
}

fn parts(definition: &[Token]) -> impl Iterator<Item = Words<'_>> {
    Words(definition).group().unwrap_or_default().items()
}

/// The changes of its parents that lead to a change of a table that `matters`.
fn causes(
    definition: &[Token],
    table: &Names,
    matters: &dyn Fn(&Cause) -> bool,
) -> Vec<(Names, Cause)> {
    let mut causes = Vec::new();
    for key in parts(definition) {
        let mut target = key.after("REFERENCES").unwrap_or_default();
        let Some(parent) = target.table(&table[0]) else {
            continue;
        };

        let updates = |words: Words<'_>| words.columns().into_iter().flatten().map(Cause::Update);
        let is_used = updates(key).any(|update| matters(&update));
        if key.has("ON DELETE CASCADE") && matters(&Cause::Delete)
            || key.has("ON DELETE SET") && is_used
        {
            causes.push((parent.clone(), Cause::Delete));
        }
        if is_used && (key.has("ON UPDATE CASCADE") || key.has("ON UPDATE SET")) {
            causes.extend(updates(target).map(|update| (parent.clone(), update)));
        }
    }
    causes
}
