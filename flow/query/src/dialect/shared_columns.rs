//! Plans the shared columns of joins with `USING` or `NATURAL`. DataFusion would take such a column
//! from either side, and `*` would leave it in its place instead of putting it first.

use datafusion::common::{Column, DFSchema, JoinConstraint, JoinType};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, ExprSchemable, Join, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{Ident, TableAlias, TableFactor, TableWithJoins};

use super::planner::{Purpose, unify};
use super::precisions::is_plain_numeric;
use super::type_rules::{Class, digits, has_variable_scale};
use super::unsupported;

const NATURAL: &str = "dialect_natural";
const USING: &str = "dialect_using";
const ARRANGED: &str = "dialect_arranged";

/// Makes joins one table that has each shared column once.
pub(super) fn merge(joins: &mut TableWithJoins, is_natural: bool) {
    mark(joins, if is_natural { NATURAL } else { USING });
}

/// Keeps all columns of the joins, but puts the side that an inner join shows before the other.
pub(super) fn arrange(joins: &mut TableWithJoins) {
    mark(joins, ARRANGED);
}

fn mark(joins: &mut TableWithJoins, name: &str) {
    joins.relation = TableFactor::NestedJoin {
        table_with_joins: Box::new(joins.clone()),
        alias: Some(TableAlias {
            explicit: true,
            name: Ident::new(name),
            columns: Vec::new(),
            at: None,
        }),
    };
    joins.joins.clear();
}

/// Whether an inner join shows the right of two equal numbers, if their scales can differ. PostgreSQL
/// prefers the side that is a `numeric` without a declared precision, and else the left.
fn shows_right(join: &Join, left: &Expr, right: &Expr) -> Result<Option<bool>> {
    let types = [
        left.get_type(join.left.schema())?,
        right.get_type(join.right.schema())?,
    ];
    let can_differ = join.join_type == JoinType::Inner
        && types
            .iter()
            .all(|it| Class::of(it).converts_to(Class::Numeric))
        && (types.iter().any(has_variable_scale) || digits(&types[0]).1 != digits(&types[1]).1);
    Ok(can_differ
        .then(|| is_plain_numeric(right, &join.right) && !is_plain_numeric(left, &join.left)))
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
                alias.take_if(|it| [NATURAL, USING, ARRANGED].contains(&&*it.name.value))
            }
            _ => None,
        };
        let Some(mark) = mark else {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        };
        let joins = context.plan(relation)?;
        let columns = columns(&joins, joins.schema(), mark.name.value == NATURAL)?;
        let plan = match (mark.name.value == ARRANGED, columns.arranged) {
            (true, Some(all)) if all == joins.schema().columns() => joins,
            (true, Some(all)) => LogicalPlanBuilder::from(joins).project(all.into_iter().map(Expr::Column))?.build()?,
            (true, None) => return Err(unsupported(
                "USING or NATURAL with numbers that take their scales from different sides, rather than ON,",
            ).into()),
            (false, _) => {
                let merged = columns.merged.into_iter();
                let merged = merged.map(|(name, value)| match value.try_as_col() {
                    Some(own) if *own == name => value,
                    _ => value.alias_qualified(name.relation, name.name),
                });
                LogicalPlanBuilder::from(joins).project(merged)?.build()?
            }
        };
        let planned = PlannedRelation::new(plan, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}

/// The columns of joins.
struct Columns {
    /// Their names and values, with each shared one once.
    merged: Vec<(Column, Expr)>,
    /// The columns of all tables in the order of [`arrange`], or `None` if a join shows both sides.
    arranged: Option<Vec<Column>>,
}

fn columns(plan: &LogicalPlan, schema: &DFSchema, is_natural: bool) -> Result<Columns> {
    use JoinType::{Full, Inner, Left, Right};
    let join = match plan {
        LogicalPlan::Join(join) if matches!(join.join_type, Inner | Left | Right | Full) => join,
        _ => {
            let own = plan.schema().columns();
            return Ok(Columns {
                merged: own
                    .iter()
                    .map(|it| (it.clone(), it.clone().into()))
                    .collect(),
                arranged: Some(own),
            });
        }
    };
    let Columns {
        merged: mut left,
        arranged: first,
    } = columns(&join.left, schema, is_natural)?;
    let Columns {
        merged: mut right,
        arranged: second,
    } = columns(&join.right, schema, is_natural)?;
    let keys = (join.on.iter()).filter(|_| join.join_constraint == JoinConstraint::Using);
    let mut names = Vec::from_iter(keys.filter_map(|(key, _)| Some(&key.try_as_col()?.name)));
    let place = |side: &[(Column, Expr)], name: &str| side.iter().position(|it| it.0.name == name);
    if is_natural {
        names.sort_by_key(|name| place(&left, name));
    }

    let (mut shared, mut preferences) = (Vec::new(), Vec::new());
    for name in names {
        let Some((in_left, in_right)) = place(&left, name).zip(place(&right, name)) else {
            continue;
        };
        let ((own_name, mut own), (_, mut other)) = (left.remove(in_left), right.remove(in_right));
        let prefers_right = shows_right(join, &own, &other)?;
        preferences.extend(prefers_right);
        unify(vec![&mut own, &mut other], Purpose::Choice, schema)?;
        shared.push(match join.join_type {
            Right => (Column::from_name(name), other),
            Full => (Column::from_name(name), coalesce(vec![own, other])),
            _ if prefers_right == Some(true) => (own_name, other),
            _ => (own_name, own),
        });
    }
    let sides = match (preferences.contains(&false), preferences.contains(&true)) {
        (true, true) => None,
        (false, true) => second.zip(first),
        (_, false) => first.zip(second),
    };
    Ok(Columns {
        merged: [shared, left, right].concat(),
        arranged: sides.map(|(first, second)| [first, second].concat()),
    })
}
