//! The metadata columns of a cluster's tables other than topics. A table has them only for a
//! statement that fails without them, and `*` leaves them out.

use flow_plan::Position;

use super::Planner;
use super::bind::Scope;
use super::cluster::{IDLE_TIME, IDLE_TIMEOUT, definition_of};
use super::graph::Named;
use super::result_table::has_changes;
use crate::ast::{ColumnDefinition, Declared, Name, Select, Statement, TableDefinition, TableRef};
use crate::{Result, record_columns};

/// The event time of a table without a watermark, in a query of the records that exist, for which
/// none is late, and in a job of an earlier release.
const EVENT_TIME: &str =
    "CREATE TABLE t (WATERMARK FOR _timestamp AS _timestamp - INTERVAL '5' SECOND)";

impl Planner<'_> {
    /// Plans a statement, and if need be again with these columns.
    pub(super) fn execute_with_record_columns(
        &mut self,
        statement: Statement,
        position: Position,
    ) -> Result {
        let second = self
            .cluster
            .is_read
            .then(|| (self.clone(), statement.clone()));
        let planned = self.execute_in_any_case(statement, position);
        // A field of `after` without its ROW means a captured table's rows, as it does in a query.
        let may_need_them =
            planned.is_err() || (self.cluster.has_bare_field && self.cluster.is_exact());
        let Some((mut planner, statement)) =
            second.filter(|_| may_need_them && self.cluster.names_metadata)
        else {
            return planned;
        };
        planner.cluster.has_record_columns = true;
        if let Err(error) = planner.execute_in_any_case(statement, position) {
            return planned.or(Err(error));
        }
        planner.cluster.has_record_columns = false;
        *self = planner;
        Ok(())
    }

    /// Returns the columns that an imported table gets.
    fn added_columns(&self, table: &TableDefinition) -> Vec<flow_plan::Column> {
        let option = |key| table.options.iter().find(|it| it.0 == key).map(|it| it.1);
        let format = option("format")
            .or(option("value.format"))
            .unwrap_or_default();
        // Without a key, nothing tells which record a change retracts.
        let has_records =
            option("topic").is_some() && !(has_changes(format) && table.primary_key.is_empty());
        let all = record_columns()
            .into_iter()
            .filter(|_| self.cluster.has_record_columns && has_records);
        all.filter(|new| table.columns.iter().all(|it| it.0.text != new.name))
            .collect()
    }

    pub(super) fn add_record_columns(&self, table: &mut TableDefinition) -> Result {
        let position = table.position;
        for column in self.added_columns(table) {
            if column.data_type.is_timestamp()
                && table.watermark.is_none()
                && self.cluster.has_earlier_meanings()
            {
                table.watermark = definition_of(EVENT_TIME, position)?.watermark;
                table.options.set(IDLE_TIMEOUT, IDLE_TIME);
            }
            let name = Name {
                text: column.name,
                qualifiers: Vec::new(),
                position,
            };
            let declared = Declared::plain(column.data_type);
            table.columns.push((
                name,
                ColumnDefinition::Stored {
                    declared,
                    metadata: column.metadata,
                    is_virtual: true,
                },
            ));
        }
        let has_timestamp = table.columns.iter().any(|(name, column)| {
            name.text == "_timestamp"
                && matches!(
                    column,
                    ColumnDefinition::Stored {
                        metadata: Some(_),
                        ..
                    }
                )
        });
        if self.cluster.is_finite && has_timestamp && table.watermark.is_none() {
            table.watermark = definition_of(EVENT_TIME, position)?.watermark;
        }
        Ok(())
    }

    /// Returns the added columns of the tables that a `SELECT` reads.
    pub(super) fn hidden_columns(&self, select: &Select, scope: &Scope) -> Vec<Named> {
        let (mut items, mut hidden) = (Vec::from_iter(&select.from), Vec::new());
        while let Some(item) = items.pop() {
            let table = match &item.table {
                TableRef::Windows { input, .. } => &**input,
                other => other,
            };
            if let TableRef::Joins(inner) = table {
                items.extend(inner);
            } else if let TableRef::Named(name, _) = table
                && let Some(imported) = self.cluster_table(name)
            {
                let (added, alias) = (self.added_columns(imported), item.name().map(|it| &it.text));
                let own = scope.bindings.iter().filter(|it| {
                    it.table.as_ref() == alias && added.iter().any(|new| new.name == it.name)
                });
                hidden.extend(own.map(|it| (it.name.clone(), it.expr.clone())));
            }
        }
        hidden
    }
}
