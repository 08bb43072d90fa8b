//! The views that a cluster stores. Their names mean the cluster's tables, whatever a script declares.

use std::mem::take;

use super::Planner;
use crate::ast::{Name, Object, Statement};
use crate::{Result, fail, parse};

/// How many views may be on top of each other.
const DEPTH_MAX: usize = 16;
/// A view that fails is tried again with its names in lower case, which doubles the work at each level.
pub(super) const FOLDED_DEPTH_MAX: usize = 6;

impl Planner<'_> {
    /// Plans the view that was imported under a name, if that name means one.
    pub(super) fn stored_view(&mut self, name: &Name) -> Option<Result<usize>> {
        let text = self.cluster.views.get(&self.namespaces.path(name));
        let text = text.filter(|_| self.lookup(name).is_err())?.clone();
        let names = (
            take(&mut self.catalog),
            take(&mut self.with),
            take(&mut self.namespaces),
            take(&mut self.cluster.known_columns),
        );
        self.cluster.view_depth += 1;
        let planned = self
            .check_view_keeps_meaning(name, &text)
            .and_then(|()| self.plan_view(name, &text));
        self.cluster.view_depth -= 1;
        (
            self.catalog,
            self.with,
            self.namespaces,
            self.cluster.known_columns,
        ) = names;
        Some(planned.map_err(|it| it.in_view(name.position, &format!("view `{}`", name.text))))
    }

    pub(super) fn plan_view(&mut self, name: &Name, text: &str) -> Result<usize> {
        let mut parsers = parse::statements(text)?;
        let mut parser = parsers.pop().unwrap_or_default();
        self.cluster.known_columns = parsers
            .iter_mut()
            .map(parse::Parser::known_columns)
            .collect::<Result<_>>()?;
        if self.cluster.view_depth > DEPTH_MAX {
            return fail(
                name.position,
                format!("views are nested more than {DEPTH_MAX} deep"),
            );
        } else if parser.ambiguous_comment.is_some() {
            return fail(name.position, "jobs do not have its operator # or //");
        }
        self.cluster.note_metadata(&parser);
        self.cluster.divides |= parser.divides() && !self.cluster.retracts_errors;
        self.rows_of_declaration(name, parser.lenient())
            .or_else(|error| match self.cluster.view_depth <= FOLDED_DEPTH_MAX {
                true => self
                    .rows_of_declaration(name, parser.folded())
                    .ok()
                    .filter(|_| self.may_fold_all(&parser))
                    .ok_or(error),
                false => Err(error),
            })
    }

    /// Hides the columns that a table has gained since the view that reads it was created.
    pub(super) fn without_later_columns(&mut self, table: &Name, rows: usize) -> usize {
        let known = self.cluster.known_columns.get(&table.text.to_lowercase());
        let Some(known) = known.filter(|_| self.lookup(table).is_err()) else {
            return rows;
        };
        let mut items = self.identity(rows);
        items.retain(|it| known.contains(&it.0));
        if items.len() == self.width(rows) {
            rows
        } else {
            self.project(rows, items)
        }
    }

    fn rows_of_declaration(&mut self, name: &Name, mut parser: parse::Parser) -> Result<usize> {
        self.with.clear();
        let Statement::Create {
            object: Object::View(columns, mut query),
            ..
        } = parser.statement()?
        else {
            return fail(name.position, "expected CREATE VIEW");
        };
        let node = self.unordered(&mut query)?;
        self.rename(node, &columns)
    }
}
