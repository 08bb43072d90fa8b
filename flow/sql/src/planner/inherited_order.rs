//! In PostgreSQL, a query that reads only a sorted subquery gets its rows in that order. A job's rows
//! have none, so a `LIMIT`, an aggregate or a row number without an order of its own takes those keys.

use flow_expr::Expr;
use flow_plan::SortKey;

use super::bind::Scope;
use super::{Planner, Rules};

/// The result of a query that has an order.
#[derive(Clone)]
pub(super) struct Sorted {
    /// Its first columns are the result, and the others include the keys that it does not show.
    pub(super) node: usize,
    pub(super) width: usize,
    pub(super) keys: Vec<SortKey>,
}

impl Planner<'_> {
    /// Returns the scope of `node`, the table that was planned last, with its order if it has one.
    pub(super) fn sorted_scope(&mut self, node: usize) -> Scope {
        let mut scope = self.scope_of(node);
        if let Some(sorted) = self.sorted.take()
            && sorted.width == self.width(node)
            && self.cluster.rules == Rules::Query
        {
            (scope.node, scope.order) = (Some(sorted.node), sorted.keys);
        }
        scope
    }

    /// Returns the values by which the scope's rows, those of `rows`, are sorted.
    pub(super) fn inherited_keys(&self, scope: &Scope, rows: usize) -> Vec<Expr> {
        Vec::from_iter(scope.order.iter().map(|it| self.column(rows, it.column)))
    }
}
