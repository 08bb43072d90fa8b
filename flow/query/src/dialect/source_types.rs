//! Compares captured enums, `citext` and other types that stay text as their database does, or
//! refuses to. Arrow has no types for them, so the rule follows their values through the plan.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, NullEquality};
use datafusion::config::ConfigOptions;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Operator, Projection, Subquery, lit};
use datafusion::optimizer::AnalyzerRule;
use flow_model::SourceType;
use flow_model::dialect::{check_unpadded, check_uuid};

use super::arrays::QUANTIFIED;
use super::call::{Call, INT, Overload, overload};
use super::datum::Datum;
use super::distinct_values::SORTED;
use super::duplicates::{expressions, show_original_keys};
use super::invalid;
use super::planner::{call, literal_text, wrap};
use super::type_rules::{Class, element_type};
use crate::Error;
use crate::error::code;
use crate::provider::Provider;

/// Gives the position of its first argument among the others.
const POSITION: &str = "dialect_label_position";
/// Gives its argument, unless that ends with a blank.
const UNPADDED: &str = "dialect_unpadded";
pub(super) const OVERLOADS: &[Overload] = &[
    overload(POSITION, &[Class::Text], INT, |a| position(&a[0], &a[1..])).variadic(),
    overload(
        UNPADDED,
        &[Class::Other],
        |it| it.types[0].clone(),
        unpadded,
    ),
];
/// The functions whose result consists of their arguments. An array has the source type of its elements.
const CHOOSING: &str = "coalesce nvl min max any_value first_value last_value nth_value lag lead array_element array_slice array_agg make_array dialect_sorted dialect_ascending dialect_descending";
/// The functions that ignore the case of a `citext`, besides those with patterns.
const SEARCHING: [&str; 4] = ["strpos", "replace", "split_part", "translate"];

/// Returns the position of a value among the labels of its enum.
pub(super) fn position(value: &Datum, labels: &[Datum]) -> crate::Result<Datum> {
    if value.is_null() {
        return Ok(Datum::Null);
    }
    let label = value.text()?;
    let found = labels
        .iter()
        .position(|it| it.text().is_ok_and(|it| it == label));
    found
        .map(|it| Datum::Int(it as i128))
        .ok_or_else(|| invalid(format!("'{label:.100}' is not a known label of its enum")))
}

fn unpadded(arguments: &[Datum]) -> crate::Result<Datum> {
    match &arguments[0] {
        text @ Datum::Text(_) => check_unpadded(text.text()?).map_err(invalid)?,
        array @ Datum::Other(_) => {
            for element in array.elements()? {
                unpadded(&[element])?;
            }
        }
        _ => {}
    }
    Ok(arguments[0].clone())
}

/// Checks the constants of an operand that is compared with a `uuid`.
fn check_uuids(operand: &Expr, is_array: bool) -> Result<()> {
    match operand {
        Expr::Literal(value, _) => Ok(check_uuid(&value.to_string(), is_array).map_err(invalid)?),
        Expr::ScalarFunction(it)
            if it.name() == "make_array" || Call::target_of(operand).is_some() =>
        {
            it.args.iter().try_for_each(|it| check_uuids(it, is_array))
        }
        _ => Ok(()),
    }
}

fn refuse<T>(source: &SourceType, operation: &str) -> Result<T> {
    Err(Error::new(code::UNSUPPORTED, source.refusal(operation)).into())
}

/// Replaces a value by one that is equal, and if it `orders` also sorts, as the source type does.
fn make_key(expr: &mut Expr, source: &SourceType, orders: bool) -> Result<()> {
    match source {
        SourceType::Caseless => wrap("lower", expr),
        SourceType::Ambiguous if !orders => return refuse(source, "comparing or grouping"),
        _ if !orders => {
            if let Some(Err(refusal)) = literal_text(expr).map(|it| source.check_constant(it)) {
                return Err(Error::new(code::UNSUPPORTED, refusal).into());
            }
        }
        SourceType::Enum(labels) => {
            let labels = labels.iter().map(|it| lit(it.as_str()));
            *expr = call(
                POSITION,
                [std::mem::take(expr)].into_iter().chain(labels).collect(),
            );
        }
        _ => return refuse(source, "ordering"),
    }
    Ok(())
}

/// Returns the source type of each column of a plan.
fn column_types(plan: &LogicalPlan) -> Vec<Option<SourceType>> {
    let (columns, inputs) = (plan.schema().columns(), plan.inputs());
    let computed = |exprs: &[Expr]| {
        let scope = Scope::of(&inputs, &[]);
        exprs.iter().map(|it| scope.origin(it)).collect()
    };
    match plan {
        LogicalPlan::TableScan(scan) => {
            let provider = source_as_provider(&scan.source).ok();
            let own = |name: &str| {
                let any: &dyn std::any::Any = &**provider.as_ref()?;
                any.downcast_ref::<Provider>()?.source_type(name)
            };
            let fields = plan.schema().fields().iter();
            fields
                .map(|it| {
                    own(it.name()).filter(|own| {
                        *element_type(it.data_type()) == DataType::Utf8
                            || matches!(own, SourceType::Padded(_))
                    })
                })
                .collect()
        }
        LogicalPlan::Projection(it) => computed(&it.expr),
        LogicalPlan::Unnest(it) => {
            let below = column_types(&it.input);
            it.dependency_indices
                .iter()
                .map(|at| below[*at].clone())
                .collect()
        }
        LogicalPlan::Distinct(Distinct::On(it)) => computed(&it.select_expr),
        LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) | LogicalPlan::SubqueryAlias(_) => {
            let all = Vec::from_iter(inputs.iter().map(|it| column_types(it)));
            let first = |at: usize| all.iter().find_map(|it| it.get(at)?.clone());
            (0..columns.len()).map(first).collect()
        }
        _ => {
            let (scope, exprs) = (Scope::of(&inputs, &[]), expressions(plan));
            let own = |column: Column| {
                let mut exprs = exprs.iter().filter(|it| it.try_as_col().is_none());
                let made = exprs
                    .find(|it| column.relation.is_none() && it.qualified_name().1 == column.name);
                scope.origin(made.unwrap_or(&Expr::Column(column)))
            };
            columns.into_iter().map(own).collect()
        }
    }
}

fn needs_keys(source: &SourceType) -> bool {
    !source.is_plain_text() && !matches!(source, SourceType::Padded(_))
}

type Typed = (Column, Option<SourceType>);

/// The columns that the expressions of a node can read.
struct Scope<'a> {
    own: Vec<Typed>,
    /// Those of the enclosing queries, the innermost last.
    outer: &'a [Typed],
}

impl<'a> Scope<'a> {
    fn of(inputs: &[&LogicalPlan], outer: &'a [Typed]) -> Self {
        let own = inputs
            .iter()
            .flat_map(|it| it.schema().columns().into_iter().zip(column_types(it)));
        Self {
            own: own.collect(),
            outer,
        }
    }

    /// Returns the source type of a value that does not compare as its own type does.
    fn type_of(&self, expr: &Expr) -> Option<SourceType> {
        self.origin(expr).filter(needs_keys)
    }

    fn origin(&self, expr: &Expr) -> Option<SourceType> {
        if let Some(to) = Call::target_of(expr) {
            return match Class::of(element_type(&to.data_type)) {
                Class::Padded => Some(SourceType::Padded(None)),
                _ => to.is_varchar().then_some(SourceType::Varchar),
            };
        }
        let find = |all: &[Typed], column: &Column| {
            let by_name = || {
                all.iter()
                    .rfind(|it| column.relation.is_none() && it.0.name == column.name)
            };
            all.iter()
                .rfind(|it| it.0 == *column)
                .or_else(by_name)?
                .1
                .clone()
        };
        let (name, arguments) = match expr {
            Expr::Column(column) => return find(&self.own, column),
            Expr::OuterReferenceColumn(_, column) => return find(self.outer, column),
            Expr::Alias(it) => return self.origin(&it.expr),
            Expr::ScalarSubquery(it) => return column_types(&it.subquery).pop()?,
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|it| &it.1);
                return self.common_type(results.chain(&case.else_expr).map(|it| &**it));
            }
            Expr::ScalarFunction(it) => (it.name(), &it.args),
            Expr::AggregateFunction(it) => (it.func.name(), &it.params.args),
            Expr::WindowFunction(it) => (it.fun.name(), &it.params.args),
            _ => return None,
        };
        CHOOSING.split(' ').find(|it| *it == name)?;
        let has_subscripts = ["array_element", "array_slice"].contains(&name);
        self.common_type(
            arguments
                .iter()
                .take(if has_subscripts { 1 } else { usize::MAX }),
        )
    }

    /// Beside text, a `citext` is text.
    fn common_type<'e>(&self, exprs: impl Iterator<Item = &'e Expr>) -> Option<SourceType> {
        let typed = exprs.filter(|it| !matches!(it, Expr::Literal(..) | Expr::Placeholder(_)));
        let types = Vec::from_iter(typed.map(|it| self.origin(it)));
        let first = types
            .iter()
            .flatten()
            .min_by_key(|it| !needs_keys(it))
            .cloned();
        first.filter(|it| {
            *it != SourceType::Caseless
                || types.iter().all(|it| it.as_ref().is_some_and(needs_keys))
        })
    }

    fn is_caseless(&self, expr: &Expr) -> bool {
        self.type_of(expr) == Some(SourceType::Caseless)
    }

    /// Whether it is a `char(n)`, which the planner may have converted to text for a comparison.
    fn is_padded(&self, expr: &Expr) -> bool {
        matches!(self.origin(expr), Some(SourceType::Padded(_)))
            || matches!(expr, Expr::ScalarFunction(it) if Call::target_of(expr).is_some() && self.is_padded(&it.args[0]))
    }

    /// Refuses the comparisons in which a `uuid` or a `varchar` differs from text.
    fn check_plain_text(&self, operands: &mut [&mut Expr], has_array: bool) -> Result<()> {
        let has_uuid = operands
            .iter()
            .any(|it| self.origin(it) == Some(SourceType::Uuid));
        let has_padded = operands.iter().any(|it| self.is_padded(it));
        for operand in operands {
            if has_uuid {
                check_uuids(operand, has_array)?;
            }
            if has_padded && self.origin(operand) == Some(SourceType::Varchar) {
                wrap(UNPADDED, operand);
            }
        }
        Ok(())
    }

    /// Corrects operands that are compared with each other.
    fn compare(&self, mut operands: Vec<&mut Expr>, orders: bool) -> Result<()> {
        let Some(source) = self
            .common_type(operands.iter().map(|it| &**it))
            .filter(needs_keys)
        else {
            return match operands.len() {
                1 => Ok(()),
                _ => self.check_plain_text(&mut operands, false),
            };
        };

        operands
            .into_iter()
            .try_for_each(|it| make_key(it, &source, orders))
    }

    /// Corrects keys, each of which is compared with itself in other rows.
    fn keys<'e>(&self, keys: impl IntoIterator<Item = &'e mut Expr>, orders: bool) -> Result<()> {
        keys.into_iter()
            .try_for_each(|it| self.compare(vec![it], orders))
    }

    fn compare_with_rows(&self, value: &mut Expr, rows: &mut Subquery, orders: bool) -> Result<()> {
        let mut scope = Scope::of(&[&rows.subquery], &[]);
        let [(column, _)] = &scope.own[..] else {
            return Ok(());
        };
        // The value's own names could be taken for the subquery's column.
        let (mut column, stand_in) = (Expr::Column(column.clone()), Column::from_name(POSITION));
        scope.own.push((stand_in.clone(), self.origin(value)));
        let mut compared = if value.as_literal().is_some() {
            value.clone()
        } else {
            stand_in.into()
        };
        scope.compare(vec![&mut compared, &mut column], orders)?;
        if let Expr::ScalarFunction(key) = &mut compared {
            key.args[0] = std::mem::take(value);
            *value = compared;
        }
        if column.try_as_col().is_none() {
            let keys = Projection::try_new(vec![column], Arc::clone(&rows.subquery))?;
            rows.subquery = Arc::new(LogicalPlan::Projection(keys));
        }
        Ok(())
    }

    fn check_function(&self, function: &ScalarFunction) -> Result<()> {
        let Some(source) = function.args.iter().find_map(|it| self.type_of(it)) else {
            return Ok(());
        };
        let (name, is_caseless) = (function.name(), source == SourceType::Caseless);
        let has_spellings = is_caseless
            || matches!(
                source,
                SourceType::Inet | SourceType::Opaque | SourceType::Ambiguous
            );
        let searches = SEARCHING.contains(&name) || name.starts_with("regexp_");
        match name {
            "greatest" | "least" | "array_min" | "array_max" | "array_sort" => {
                refuse(&source, name)
            }
            "array_element" | "array_slice" | "array_length" | "array_to_string" => Ok(()),
            _ if has_spellings
                && (name.starts_with("array") || ["@>", "<@", "&&"].contains(&name)) =>
            {
                refuse(&source, name)
            }
            QUANTIFIED
                if has_spellings
                    || !matches!(literal_text(&function.args[0]), Some("=" | "<>")) =>
            {
                refuse(&source, "this comparison with an array")
            }
            _ if is_caseless && searches => refuse(&source, name),
            _ => Ok(()),
        }
    }

    fn correct_aggregate(&self, aggregate: &mut AggregateFunction) -> Result<()> {
        let (name, params) = (aggregate.func.name(), &mut aggregate.params);
        let source = params.args.first().and_then(|it| self.type_of(it));
        match (name, &source) {
            ("min" | "max", Some(_)) => {
                params.order_by = vec![params.args[0].clone().sort(name == "min", false)];
                (aggregate.func, params.distinct) = (first_value_udaf(), false);
            }
            ("count", _) if params.distinct => self.keys(&mut params.args, false)?,
            // DataFusion sorts distinct values only by themselves.
            (_, Some(source))
                if params.distinct
                    && !(source.has_one_spelling() && params.order_by.is_empty()) =>
            {
                return refuse(source, &format!("DISTINCT in {name}"));
            }
            _ => {}
        }
        self.keys(params.order_by.iter_mut().map(|it| &mut it.expr), true)
    }

    fn correct(&self, mut expr: Expr) -> Result<Transformed<Expr>> {
        use Operator as Op;
        let orders = |op| matches!(op, Op::Lt | Op::LtEq | Op::Gt | Op::GtEq);
        match &mut expr {
            Expr::BinaryExpr(it) => match it.op {
                Op::Eq | Op::NotEq | Op::IsDistinctFrom | Op::IsNotDistinctFrom => {
                    self.compare(vec![&mut it.left, &mut it.right], false)?;
                }
                op if orders(op) => self.compare(vec![&mut it.left, &mut it.right], true)?,
                _ if !self.is_caseless(&it.left) => {}
                Op::RegexMatch => it.op = Op::RegexIMatch,
                Op::RegexNotMatch => it.op = Op::RegexNotIMatch,
                Op::LikeMatch => it.op = Op::ILikeMatch,
                Op::NotLikeMatch => it.op = Op::NotILikeMatch,
                _ => {}
            },
            Expr::Like(it) | Expr::SimilarTo(it) => {
                it.case_insensitive |= self.is_caseless(&it.expr)
            }
            Expr::InList(it) => self.compare(
                [&mut *it.expr].into_iter().chain(&mut it.list).collect(),
                false,
            )?,
            Expr::Between(it) => {
                self.compare(vec![&mut it.expr, &mut it.low, &mut it.high], true)?
            }
            Expr::Case(case) if case.expr.is_some() => {
                let tests = case.when_then_expr.iter_mut().map(|it| &mut *it.0);
                self.compare(tests.chain(case.expr.as_deref_mut()).collect(), false)?;
            }
            Expr::InSubquery(it) => {
                self.compare_with_rows(&mut it.expr, &mut it.subquery, false)?
            }
            Expr::SetComparison(it) => {
                self.compare_with_rows(&mut it.expr, &mut it.subquery, orders(it.op))?
            }
            Expr::GroupingSet(sets)
                if sets.distinct_expr().iter().any(|it| self.is_caseless(it)) =>
            {
                return refuse(&SourceType::Caseless, "a grouping set");
            }
            Expr::ScalarFunction(it) if it.name() == SORTED => match self.type_of(&it.args[0]) {
                Some(SourceType::Enum(labels)) => {
                    it.args.extend(labels.iter().map(|it| lit(it.as_str())));
                }
                Some(source) if it.args[1] != lit("") => return refuse(&source, "ordering"),
                _ => {}
            },
            Expr::ScalarFunction(it) => {
                self.check_function(it)?;
                if [QUANTIFIED, "@>", "<@", "&&"].contains(&it.name()) {
                    self.check_plain_text(&mut Vec::from_iter(&mut it.args), true)?;
                }
            }
            Expr::AggregateFunction(it) => self.correct_aggregate(it)?,
            Expr::WindowFunction(it) => {
                if let ("min" | "max", [value]) = (it.fun.name(), &it.params.args[..])
                    && let Some(source) = self.type_of(value)
                {
                    return refuse(&source, "min or max with OVER");
                }
                self.keys(&mut it.params.partition_by, false)?;
                self.keys(it.params.order_by.iter_mut().map(|it| &mut it.expr), true)?;
            }
            _ => return Ok(Transformed::no(expr)),
        }
        Ok(Transformed::yes(expr))
    }

    /// Whether a node finds equal rows by the text of a type that has several for one value.
    fn has_ambiguous_key(&self, plan: &LogicalPlan) -> Result<bool> {
        let is_ambiguous = |it: &Expr| self.origin(it) == Some(SourceType::Ambiguous);
        let has_column = || {
            self.own
                .iter()
                .any(|it| it.1 == Some(SourceType::Ambiguous))
        };
        Ok(match plan {
            LogicalPlan::Aggregate(it) => grouping_set_to_exprlist(&it.group_expr)?
                .into_iter()
                .any(is_ambiguous),
            LogicalPlan::Join(it) => it
                .on
                .iter()
                .any(|(left, right)| is_ambiguous(left) || is_ambiguous(right)),
            LogicalPlan::Distinct(Distinct::All(_)) => has_column(),
            LogicalPlan::RecursiveQuery(it) => it.is_distinct && has_column(),
            _ => false,
        })
    }

    fn correct_keys(&self, mut plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.has_ambiguous_key(&plan)? {
            return refuse(&SourceType::Ambiguous, "comparing or grouping");
        }
        let groups_caseless = match &mut plan {
            LogicalPlan::Sort(sort) => {
                self.keys(sort.expr.iter_mut().map(|it| &mut it.expr), true)?;
                false
            }
            LogicalPlan::Distinct(Distinct::On(it)) => {
                let orders = it.sort_expr.is_some();
                let order = it.sort_expr.iter_mut().flatten().map(|it| &mut it.expr);
                self.keys(it.on_expr.iter_mut().chain(order), orders)?;
                false
            }
            LogicalPlan::Join(join) => {
                for (left, right) in &mut join.on {
                    if join.null_equality != NullEquality::NullEqualsNull {
                        self.compare(vec![left, right], false)?;
                    } else if self.is_caseless(left) {
                        return refuse(&SourceType::Caseless, "INTERSECT or EXCEPT");
                    }
                }
                false
            }
            LogicalPlan::Aggregate(it) => it
                .group_expr
                .iter()
                .any(|it| !it.is_volatile() && self.is_caseless(it)),
            LogicalPlan::Distinct(_) => {
                self.own.iter().any(|it| it.1 == Some(SourceType::Caseless))
            }
            _ => false,
        };
        if !groups_caseless {
            return Ok(plan);
        }
        show_original_keys(plan, |key| {
            Ok(self
                .is_caseless(key)
                .then(|| call("lower", vec![key.clone()])))
        })
    }
}

/// Corrects a node, after its subqueries and inputs. A correction keeps the types of all columns.
fn correct_plan(plan: LogicalPlan, outer: &[Typed]) -> Result<Transformed<LogicalPlan>> {
    let (scope, names) = (Scope::of(&plan.inputs(), outer), NamePreserver::new(&plan));
    // The right side of a lateral join reads the left one.
    let visible = [outer, &scope.own].concat();
    let is_join = matches!(plan, LogicalPlan::Join(_));
    let plan = plan.map_subqueries(|it| correct_plan(it, &visible))?.data;
    let plan = plan.map_children(|it| correct_plan(it, if is_join { &visible } else { outer }))?;
    let plan = plan.data.map_expressions(|expr| {
        let name = names.save(&expr);
        Ok(expr
            .transform_up(|it| scope.correct(it))?
            .update_data(|it| name.restore(it)))
    })?;
    scope.correct_keys(plan.data).map(Transformed::yes)
}

/// The rule that applies the source types of text columns.
#[derive(Debug)]
pub(super) struct SourceTypes;

impl AnalyzerRule for SourceTypes {
    fn name(&self) -> &'static str {
        "source_types"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut applies = false;
        plan.apply_with_subqueries(|it| {
            applies |= matches!(it, LogicalPlan::TableScan(_))
                && column_types(it).iter().any(Option::is_some);
            Ok(TreeNodeRecursion::Continue)
        })?;
        if applies {
            correct_plan(plan, &[]).data()
        } else {
            Ok(plan)
        }
    }
}
