//! A query's filters, in a form that a table can apply before it has read all columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::Session;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::conjunction;
use datafusion::physical_plan::PhysicalExpr;
use flow_model::{Field, Value};

use crate::columns;

/// A query needs no row that this rejects.
#[derive(Clone, Debug)]
pub struct RowFilter {
    columns: Vec<usize>,
    /// Reads a batch of those columns.
    test: Arc<dyn PhysicalExpr>,
}

/// Whether its value depends on the row alone, so that the query finds the same.
fn is_repeatable(filter: &Expr) -> bool {
    let has_subquery = filter.exists(|expr| {
        Ok(matches!(
            expr,
            Expr::ScalarSubquery(_)
                | Expr::Exists(_)
                | Expr::InSubquery(_)
                | Expr::SetComparison(_)
        ))
    });
    !filter.is_volatile() && !filter.contains_outer() && matches!(has_subquery, Ok(false))
}

impl RowFilter {
    /// Prepares filters. Returns `None` without any, or if one can only be applied by the query
    /// itself.
    pub(crate) fn new(filters: &[Expr], schema: &Schema, session: &dyn Session) -> Option<Self> {
        let filter = conjunction(filters.iter().cloned()).filter(is_repeatable)?;
        let used = filter.column_refs().into_iter();
        let used: Option<BTreeSet<_>> = used.map(|it| schema.index_of(&it.name).ok()).collect();
        let columns = Vec::from_iter(used?);

        let schema = DFSchema::try_from(schema.project(&columns).ok()?).ok()?;
        let test = session.create_physical_expr(unnormalize_col(filter), &schema);
        Some(Self {
            columns,
            test: test.ok()?,
        })
    }

    /// The columns that it reads.
    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Drops the rows that it rejects, and returns how many are known to pass. If it fails, as by a
    /// division by zero, it keeps all of them and leaves the error to the query.
    pub fn apply(&self, fields: &[Field], rows: &mut Vec<Vec<Value>>) -> usize {
        let batch = columns::project(fields, &self.columns, rows).ok();
        let results = batch.and_then(|batch| self.test.evaluate(&batch).ok());
        let results = results.and_then(|results| results.into_array(rows.len()).ok());
        let Some(results) = results.as_ref().and_then(|it| it.as_boolean_opt()) else {
            return 0;
        };
        let mut results = results.iter();
        rows.retain(|_| results.next() == Some(Some(true)));
        rows.len()
    }
}
