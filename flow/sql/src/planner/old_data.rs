//! The meaning of names in the jobs that release 0.6.0 and earlier have stored, which must keep their plans.

use flow_plan::Position;

use super::Planner;
use crate::ast::{Name, Statement, TableDefinition};
use crate::{Access, At, ROW_PER_RECORD, Result, TYPED_SCHEMA, fail};

/// Whether a table shows the records of a topic, and those can have rows inside them.
pub(super) fn may_wrap_rows(table: &TableDefinition) -> bool {
    let mut names = table.columns.iter().map(|(name, _)| name.text.as_str());
    table.options.get(ROW_PER_RECORD).is_some() && names.any(|it| it == "payload" || it == "after")
}

impl Planner<'_> {
    /// Plans a statement. If that of such a job does not fit the columns of its topics' records, it is
    /// planned for the rows inside them.
    pub(super) fn execute_as_written(
        &mut self,
        statement: Statement,
        position: Position,
    ) -> Result {
        if !std::mem::take(&mut self.cluster.is_read) || !self.cluster.has_earlier_meanings() {
            return self.execute_once(statement, position);
        }
        self.cluster.has_bare_field = false;
        let mut typed = self.clone();
        let for_records = self.execute_once(statement.clone(), position);
        let may_differ = self.cluster.imported.values().any(|it| may_wrap_rows(it));
        if !may_differ || (for_records.is_ok() && !self.cluster.has_bare_field) {
            return for_records;
        }

        let imported = self.cluster.imported.clone();
        typed.cluster.imported.retain(|_, it| !may_wrap_rows(it));
        typed.cluster.prefers_typed = true;
        // A field without its ROW must not turn a stored view's events into rows.
        let needs_rows = for_records.is_ok() && !self.cluster.views.is_empty();
        match (typed.execute_once(statement, position), for_records) {
            (for_rows, _) if for_rows.is_ok() || needs_rows => {
                (typed.cluster.imported, typed.cluster.prefers_typed) = (imported, false);
                *self = typed;
                for_rows
            }
            (Err(mut for_rows), Err(for_records)) if for_rows.message != for_records.message => {
                for_rows.message += &format!(
                    " (with a row for each record of the topic: {})",
                    for_records.message
                );
                Err(for_rows)
            }
            (_, for_records) => for_records,
        }
    }

    /// Fails if a stored view would read the rows inside a topic's records, because this statement
    /// does, although a query of that view reads the records.
    pub(super) fn check_view_keeps_meaning(&self, name: &Name, text: &str) -> Result {
        let (Some(catalog), true) = (&self.cluster.catalog, self.cluster.prefers_typed) else {
            return Ok(());
        };
        let mut alone = self.clone();
        alone.cluster.imported.clear();
        (alone.cluster.prefers_typed, alone.cluster.has_bare_field) = (false, false);
        if alone.plan_view(name, text).is_err() || alone.cluster.has_bare_field {
            return Ok(());
        }
        for (path, definition) in &alone.cluster.imported {
            let topic = path.table();
            if may_wrap_rows(definition)
                && catalog
                    .table(Some(TYPED_SCHEMA), topic, Access::Read)
                    .at(name.position)?
                    .is_some()
            {
                return fail(
                    name.position,
                    format!(
                        "it reads the events of `{topic}`, but this statement needs rows; write {TYPED_SCHEMA}.\"{topic}\" in the view"
                    ),
                );
            }
        }
        Ok(())
    }
}
