//! The rows of `INSERT … VALUES`, on their way to a table of `CREATE TABLE`.

use flow_connector_api::table::Sink;
use flow_model::{Row, Value};
use flow_plan::{Plan, Table};
use flow_query::Error;
use flow_state::Result;
use tokio::task::block_in_place;

use super::conflicts::Batches;
use super::modify::batches_of;
use super::{Change, Failure};

/// The rows of a statement, and the table for which it was planned.
pub(super) struct Proposed {
    table: Table,
    rows: Vec<Row>,
}

/// The error of a statement whose table is no longer the one that it was planned for.
pub(super) fn dropped(table: &str) -> Error {
    Error::conflict(format!(
        "table `{table}` was dropped during the statement, so nothing was changed"
    ))
}

impl Proposed {
    /// Returns the rows for the table as it is now. It may have gained columns since the statement
    /// was planned. Any other difference means that another table has taken its name.
    pub(super) fn rows_for(&self, table: &Table) -> Result<Vec<Vec<Value>>, Error> {
        let added = table.columns.strip_prefix(&self.table.columns[..]);
        if !added.is_some_and(|added| added.iter().all(|it| it.nullable))
            || table.primary_key != self.table.primary_key
        {
            return Err(dropped(&table.name));
        }
        let widened = |row: &Row| {
            let mut values = row.values.clone();
            values.resize(table.columns.len(), Value::Null);
            values
        };
        Ok(self.rows.iter().map(widened).collect())
    }
}

impl Change {
    /// Computes the rows of a statement's plan, and puts them after the `earlier` ones.
    pub(super) async fn compute_values(
        &self,
        plan: &Plan,
        earlier: Option<Proposed>,
    ) -> Result<Proposed, Failure> {
        let table = plan.sinks[0].table.clone();
        let mut rows = match earlier {
            Some(it) if it.table.columns == table.columns => it.rows,
            Some(it) => Vec::from_iter(it.rows_for(&table)?.into_iter().map(Row::insert)),
            None => Vec::new(),
        };
        self.compute(plan.clone(), |it| rows.extend(it)).await?;
        Ok(Proposed { table, rows })
    }

    /// Returns the records that add rows to a table.
    pub(super) fn records_of(&self, table: &Table, rows: Vec<Vec<Value>>) -> Result<Batches> {
        let mut sink = self.open_sink(table)?;
        block_in_place(|| sink.write(rows.into_iter().map(Row::insert).collect()))?;
        batches_of(sink)
    }
}
