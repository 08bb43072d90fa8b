//! The columns that `exclude-columns` keeps out of the topic. To the rest of the source, they look like
//! columns that the publication does not list.

use super::catalog::Description;
use super::pgoutput::Relation;
use crate::capture::{column_in, unknown_exclusion};

/// Entries of the form `[SCHEMA.]TABLE.COLUMN`.
#[derive(Clone, Copy, Default)]
pub(super) struct Exclusions<'a>(pub(super) &'a [String]);

impl Exclusions<'_> {
    /// Marks the columns of the tables, and of those that inherit from them. Fails if an entry names no
    /// column, because after a rename or a typing error the values would be in the topic.
    pub(super) fn apply(self, tables: &mut [Description]) -> Result<(), String> {
        let mut problems = Vec::new();
        for entry in self.0 {
            let named = tables
                .iter()
                .filter_map(|it| Some((it.oid, column_in(entry, &it.names)?)));
            let (mut unvisited, mut is_found) = (Vec::from_iter(named), false);
            while let Some((oid, name)) = unvisited.pop() {
                let Some(table) = tables.iter_mut().find(|it| it.oid == oid) else {
                    continue;
                };
                unvisited.extend(table.children.iter().map(|child| (*child, name)));
                if table.is_key(name) {
                    problems.push(format!("`exclude-columns` cannot leave out {entry}, which is in the key of table {}", table.label()));
                }
                for column in table.columns.iter_mut().filter(|it| it.name == name) {
                    (column.is_published, column.is_excluded, is_found) = (false, true, true);
                }
            }
            if !is_found {
                problems.push(unknown_exclusion(entry));
            }
        }
        match problems.is_empty() {
            true => Ok(()),
            false => Err(problems.join("\n")),
        }
    }

    /// Removes the columns from a table of the stream, and returns whether each has stayed. `now` is that
    /// table in the catalog. A column that it lacks may be an excluded one under its former name.
    pub(super) fn strip(self, relation: &mut Relation, now: Option<&Description>) -> Vec<bool> {
        let now = now.filter(|it| it.columns.iter().any(|it| it.is_excluded));
        let kept = Vec::from_iter(relation.columns.iter().map(|column| {
            let is_named = self
                .0
                .iter()
                .any(|it| column_in(it, &relation.names) == Some(&column.name));
            let is_known =
                now.is_none_or(|it| it.published_columns().any(|it| it.name == column.name));
            !is_named && (is_known || (column.is_identity && !relation.is_full))
        }));
        retain(&mut relation.columns, &kept);
        kept
    }
}

/// Keeps the values of a row that [`Exclusions::strip`] has kept of its table.
pub(super) fn retain<T>(values: &mut Vec<T>, kept: &[bool]) {
    let mut kept = kept.iter();
    values.retain(|_| kept.next() != Some(&false));
}
