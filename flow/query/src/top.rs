//! Tells a table that a query needs only its first rows in the order of a column.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::Top;
use crate::provider::Provider;

/// Matches `ORDER BY column LIMIT count` over filters and projections of a table. All of them stay
/// in the plan.
#[derive(Debug)]
pub(crate) struct PushDownTop;

impl OptimizerRule for PushDownTop {
    fn name(&self) -> &str {
        "push_down_top"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        mut plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if let LogicalPlan::Sort(sort) = &mut plan
            && let (Some(first), Some(count)) = (sort.expr.first(), sort.fetch)
            && !first.expr.is_volatile()
        {
            let wanted = Wanted {
                key: first.expr.clone(),
                is_descending: !first.asc,
                count,
                filters: Vec::new(),
            };
            if let Some(input) = wanted.restrict(&sort.input) {
                sort.input = Arc::new(input);
                return Ok(Transformed::yes(plan));
            }
        }
        Ok(Transformed::no(plan))
    }
}

/// The rows that a sort keeps, in terms of the columns of a plan below it.
struct Wanted {
    key: Expr,
    is_descending: bool,
    count: usize,
    /// All that lie between that plan and the sort.
    filters: Vec<Expr>,
}

impl Wanted {
    fn restrict(mut self, plan: &LogicalPlan) -> Option<LogicalPlan> {
        let mut plan = plan.clone();
        let (input, below) = match &mut plan {
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() && scan.skip.is_none() => {
                let provider = source_as_provider(&scan.source).ok()?;
                let provider = (&*provider as &dyn std::any::Any).downcast_ref::<Provider>()?;
                let top = Top {
                    column: provider.column(&self.key)?,
                    is_descending: self.is_descending,
                    count: self.count,
                };
                scan.source = provider_as_source(Arc::new(provider.with_top(top, self.filters)?));
                return Some(plan);
            }
            LogicalPlan::Filter(filter) => {
                self.filters.push(filter.predicate.clone());
                (&mut filter.input, self)
            }
            LogicalPlan::SubqueryAlias(alias) => {
                let columns = alias.input.schema().columns().into_iter();
                let columns = Vec::from_iter(columns.map(Expr::Column));
                (&mut alias.input, self.expand(&alias.schema, &columns)?)
            }
            LogicalPlan::Projection(projection) => {
                let below = self.expand(&projection.schema, &projection.expr)?;
                (&mut projection.input, below)
            }
            _ => return None,
        };
        *input = Arc::new(below.restrict(input)?);
        Some(plan)
    }

    /// Replaces each column of `schema` by its definition.
    fn expand(self, schema: &DFSchema, definitions: &[Expr]) -> Option<Self> {
        let definition = |expr: Expr| -> Result<_> {
            let Expr::Column(column) = &expr else {
                return Ok(Transformed::no(expr));
            };
            let index = schema.index_of_column(column)?;
            Ok(Transformed::yes(definitions[index].clone().unalias()))
        };
        let expand = |expr: Expr| expr.transform_up(definition).data().ok();
        let filters = self.filters.into_iter().map(expand);
        Some(Self {
            key: expand(self.key)?,
            filters: filters.collect::<Option<_>>()?,
            ..self
        })
    }
}
