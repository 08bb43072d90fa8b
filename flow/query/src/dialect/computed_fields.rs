//! Finds the fields on whose types the result of a query depends.

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::call::Call;
use super::type_rules::Class;

/// What a plan does with columns and their fields. It does not tell equal names in two tables apart.
#[derive(Default)]
struct Uses {
    /// The names of those that it does more with than pass on.
    computed: Vec<String>,
    /// Each old name with its new one, from the plan's result down to its tables.
    renamed: Vec<(String, String)>,
}

/// Returns the name of a column, or of a field such as `geo.alt`.
fn name_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Column(it) | Expr::OuterReferenceColumn(_, it) => Some(it.name.clone()),
        Expr::ScalarFunction(call) if call.name() == "get_field" => {
            let mut members = call.args[1..].iter();
            members.try_fold(name_of(&call.args[0])?, |row, member| {
                Some(format!("{row}.{}", member.as_literal()?.try_as_str()??))
            })
        }
        _ => None,
    }
}

/// Returns the class to which an expression casts a column or a field.
fn cast_to(expr: &Expr) -> Option<Class> {
    let Expr::ScalarFunction(call) = expr else {
        return None;
    };
    let target = Call::target_of(expr)?;
    name_of(&call.args[0]).map(|_| Class::of(&target.data_type))
}

/// Whether it gives the same for a number as for its text, like `a IS NULL` and `CAST(a AS BIGINT)`.
fn ignores_type(expr: &Expr) -> bool {
    match expr {
        Expr::IsNull(operand) | Expr::IsNotNull(operand) => name_of(operand).is_some(),
        _ => matches!(
            cast_to(expr),
            Some(Class::Int | Class::Float | Class::Numeric)
        ),
    }
}

/// Returns the rest of a field's name within a column or another field, such as `.alt` in `geo`.
fn within<'a>(field: &'a str, outer: &str) -> Option<&'a str> {
    (field.strip_prefix(outer)).filter(|it| it.is_empty() || it.starts_with('.'))
}

fn columns(plan: &LogicalPlan) -> impl Iterator<Item = String> {
    plan.schema().fields().iter().map(|it| it.name().clone())
}

impl Uses {
    fn note_plan(&mut self, plan: &LogicalPlan) -> Result<TreeNodeRecursion> {
        plan.apply_with_subqueries(|node| {
            match node {
                LogicalPlan::Projection(projection) => {
                    for (item, new) in projection.expr.iter().zip(columns(node)) {
                        self.note_item(&item.clone().unalias_nested().data, new)?;
                    }
                    return Ok(TreeNodeRecursion::Continue);
                }
                LogicalPlan::TableScan(scan) if let Some(view) = scan.source.get_logical_plan() => {
                    self.note_plan(&view)?;
                }
                LogicalPlan::Union(_) | LogicalPlan::SubqueryAlias(_) => {
                    for input in node.inputs() {
                        self.renamed.extend(columns(input).zip(columns(node)));
                    }
                }
                LogicalPlan::Subquery(_) | LogicalPlan::Distinct(_) => {
                    self.computed.extend(columns(node));
                }
                LogicalPlan::RecursiveQuery(_) => {
                    (self.computed).extend(node.inputs().into_iter().flat_map(columns));
                }
                _ => {}
            }
            node.apply_expressions(|it| self.note_computed(it))
        })
    }

    /// Notes an item of a select list. Elsewhere, the planner itself may have added a cast to text.
    fn note_item(&mut self, item: &Expr, new: String) -> Result<()> {
        match name_of(item) {
            Some(old) => self.renamed.push((old, new)),
            None if cast_to(item) == Some(Class::Text) => {}
            None => drop(self.note_computed(item)?),
        }
        Ok(())
    }

    fn note_computed(&mut self, expr: &Expr) -> Result<TreeNodeRecursion> {
        expr.apply(|part| {
            let name = name_of(part);
            let is_done = name.is_some() || ignores_type(part);
            self.computed.extend(name);
            Ok(match is_done {
                true => TreeNodeRecursion::Jump,
                false => TreeNodeRecursion::Continue,
            })
        })
    }

    fn computes_with(&self, field: &str) -> bool {
        let mut names = std::collections::BTreeSet::from([field.to_owned()]);
        for (old, new) in self.renamed.iter().rev() {
            let rests = names.iter().filter_map(|it| within(it, old));
            names.extend(Vec::from_iter(rests.map(|rest| format!("{new}{rest}"))));
        }
        let mut computed = self.computed.iter();
        computed.any(|outer| names.iter().any(|it| within(it, outer).is_some()))
    }
}

/// Returns the first of these fields of its tables that a plan does more with than return.
pub(crate) fn first_computed(plan: &LogicalPlan, fields: Vec<String>) -> Result<Option<String>> {
    let mut uses = Uses::default();
    uses.note_plan(plan)?;
    Ok(fields.into_iter().find(|it| uses.computes_with(it)))
}
