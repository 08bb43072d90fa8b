//! Expands `*` over joins with `NATURAL` or with different `USING` lists, whose columns only the
//! planner knows. DataFusion would take a shared column from either side, and would leave it in its
//! place instead of putting it first.

use datafusion::common::{Column, DFSchema, JoinConstraint, JoinType};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{Ident, TableAlias, TableFactor, TableWithJoins};

use super::planner::{Purpose, unify};
use super::type_rules::{Class, has_variable_scale};

const NATURAL: &str = "dialect_natural";
const USING: &str = "dialect_using";

/// Makes joins one table that has each shared column once.
pub(super) fn merge(joins: &mut TableWithJoins, is_natural: bool) {
    joins.relation = TableFactor::NestedJoin {
        table_with_joins: Box::new(joins.clone()),
        alias: Some(TableAlias {
            explicit: true,
            name: Ident::new(if is_natural { NATURAL } else { USING }),
            columns: Vec::new(),
            at: None,
        }),
    };
    joins.joins.clear();
}

/// Whether an inner join shows the right of two equal numbers, whose scales can differ. PostgreSQL
/// prefers the side that is a `numeric` without a declared precision, and else the left.
pub(super) fn shows_right(
    sides: [&Expr; 2],
    is_computed: [Option<bool>; 2],
    schema: &DFSchema,
) -> bool {
    let [left, right] = [0, 1].map(|at| {
        sides[at].get_type(schema).is_ok_and(|own| {
            Class::of(&own) == Class::Numeric && is_computed[at].unwrap_or(has_variable_scale(&own))
        })
    });
    right && !left && sides[0].get_type(schema).is_ok_and(|it| !it.is_floating())
}

/// Plans the joins whose common columns are merged.
#[derive(Debug)]
pub(super) struct MergePlanner;

impl RelationPlanner for MergePlanner {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let mark = match &mut relation {
            TableFactor::NestedJoin { alias, .. } => {
                alias.take_if(|it| [NATURAL, USING].contains(&&*it.name.value))
            }
            _ => None,
        };
        let Some(mark) = mark else {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        };
        let joins = context.plan(relation)?;
        let columns = columns(&joins, joins.schema(), mark.name.value == NATURAL)?.into_iter();
        let columns = columns.map(|(name, value)| match value.try_as_col() {
            Some(own) if *own == name => value,
            _ => value.alias_qualified(name.relation, name.name),
        });
        let merged = LogicalPlanBuilder::from(joins).project(columns)?.build()?;
        let planned = PlannedRelation::new(merged, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}

/// The names and the values of the columns.
fn columns(plan: &LogicalPlan, schema: &DFSchema, is_natural: bool) -> Result<Vec<(Column, Expr)>> {
    use JoinType::{Full, Inner, Left, Right};
    let join = match plan {
        LogicalPlan::Join(join) if matches!(join.join_type, Inner | Left | Right | Full) => join,
        _ => {
            let own = plan.schema().columns().into_iter();
            return Ok(own.map(|it| (it.clone(), it.into())).collect());
        }
    };
    let mut left = columns(&join.left, schema, is_natural)?;
    let mut right = columns(&join.right, schema, is_natural)?;
    let keys = (join.on.iter()).filter(|_| join.join_constraint == JoinConstraint::Using);
    let mut names = Vec::from_iter(keys.filter_map(|(key, _)| Some(&key.try_as_col()?.name)));
    let place = |side: &[(Column, Expr)], name: &str| side.iter().position(|it| it.0.name == name);
    if is_natural {
        names.sort_by_key(|name| place(&left, name));
    }

    let mut shared = Vec::new();
    for name in names {
        let Some((in_left, in_right)) = place(&left, name).zip(place(&right, name)) else {
            continue;
        };
        let ((own_name, mut own), (_, mut other)) = (left.remove(in_left), right.remove(in_right));
        let prefers_right = shows_right([&own, &other], [None; 2], schema);
        unify(vec![&mut own, &mut other], Purpose::Choice, schema)?;
        shared.push(match join.join_type {
            Right => (Column::from_name(name), other),
            Full => (Column::from_name(name), coalesce(vec![own, other])),
            Inner if prefers_right => (own_name, other),
            _ => (own_name, own),
        });
    }
    Ok([shared, left, right].concat())
}
