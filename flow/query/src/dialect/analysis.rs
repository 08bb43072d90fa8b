//! Corrects a whole plan, where DataFusion converts or compares values by itself.
//!
//! Equal intervals, equal `char(n)` and equal numerics of a variable scale can have different bits,
//! so each place that compares, sorts or groups them gets a form in which they do not.

use std::sync::Arc;

use chrono_tz::Tz;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::{get_field, r#struct};
use datafusion::logical_expr::expr::{Cast, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    AggregateUDF, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, Projection, Subquery,
    WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, when,
};
use datafusion::optimizer::AnalyzerRule;
use flow_model::dialect::is_built_row;

use super::aggregates::in_own_order;
use super::call::Call;
use super::cast::Target;
use super::correlation::with_keys_as_columns;
use super::distinct_values::compares_by_value;
use super::duplicates::{group_keys, show_original_keys};
use super::planner::{call, convert, wrap};
use super::representative::representative;
use super::type_rules::{
    Class, INTERVAL, contains, element_type, has_own_order, has_variable_scale, has_zone,
    is_encoded, is_jsonb, timestamp,
};
use super::unsupported;
use super::zone::zone_of;

/// DataFusion's functions that only move or rank their arguments.
const MOVE_VALUES: &str = "
    coalesce nvl nvl2 greatest least min max count any_value first_value last_value nth_value lag
    lead array_agg make_array array_element array_slice array_append array_prepend array_concat
    array_length cardinality struct named_struct get_field arrow_typeof grouping array_ndims
    array_position array_positions";

pub(super) fn moves_values(function: &str) -> bool {
    MOVE_VALUES.split_whitespace().any(|it| it == function)
}

/// Whether an aggregate with `DISTINCT` itself finds the equal values whose bits differ.
fn finds_equal_values(function: &str, argument: &DataType) -> bool {
    match function {
        "array_agg" => compares_by_value(argument),
        _ => function.starts_with("dialect_") && has_variable_scale(argument),
    }
}

/// Whether a bound of the frame is a distance from the value of the row.
pub(super) fn has_distance(frame: &WindowFrame) -> bool {
    use WindowFrameBound::{Following, Preceding};
    let mut bounds = [&frame.start_bound, &frame.end_bound].into_iter();
    frame.units == WindowFrameUnits::Range
        && bounds.any(|it| matches!(it, Preceding(by) | Following(by) if !by.is_null()))
}

/// The rule that corrects a plan after DataFusion has coerced its types.
#[derive(Debug)]
pub(super) struct AfterCoercion;

impl AnalyzerRule for AfterCoercion {
    fn name(&self) -> &'static str {
        "postgres_comparisons"
    }

    fn analyze(&self, plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |plan: LogicalPlan| {
            let mut schema = merge_schema(&plan.inputs());
            if let LogicalPlan::TableScan(scan) = &plan {
                schema.merge(&scan.projected_schema);
            }
            let (types, names) = (Types(&schema), NamePreserver::new(&plan));
            let corrected = plan.map_expressions(|expr| {
                let name = names.save(&expr);
                let expr = expr.transform_up(|it| types.correct(it, zone_of(options)))?;
                Ok(expr.update_data(|it| name.restore(it)))
            });
            types.correct_keys(corrected?.data).map(Transformed::yes)
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}

/// The columns that the expressions of a node read.
#[derive(Clone, Copy)]
struct Types<'a>(&'a DFSchema);

impl Types<'_> {
    fn of(self, expr: &Expr) -> DataType {
        expr.get_type(self.0).unwrap_or(DataType::Null)
    }

    /// Whether equal values of `expr` can have different bits.
    fn has_forms(self, expr: &Expr) -> Result<bool> {
        match self.of(expr) {
            own if matches!(Class::of(&own), Class::Interval | Class::Padded) => Ok(true),
            own if is_jsonb(&own) || has_variable_scale(element_type(&own)) => Ok(true),
            own if contains(&own, has_variable_scale) => Err(unsupported(
                "comparing rows or nested arrays of numerics whose scale varies, without round(…, digits),",
            )
            .into()),
            own if contains(&own, |it| Class::of(it) == Class::Padded || is_jsonb(it)) => {
                Err(unsupported("comparing arrays or rows of char(n) or jsonb").into())
            }
            _ => Ok(false),
        }
    }

    /// Corrects an operand of which only equality matters.
    fn equate(self, expr: &mut Expr) -> Result<()> {
        if self.has_forms(expr)? {
            wrap("dialect_comparable", expr);
        }
        Ok(())
    }

    /// As [`Self::equate`], but a row that the query builds is corrected member by member.
    fn equate_members(self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::ScalarFunction(row) if row.name() == "struct" => {
                row.args.iter_mut().try_for_each(|it| self.equate(it))
            }
            other => self.equate(other),
        }
    }

    /// Returns the members of a row that a query has built.
    fn members(self, row: &Expr) -> Option<Vec<Expr>> {
        let DataType::Struct(fields) = self.of(row) else {
            return None;
        };
        let names = fields.iter().map(|it| it.name().as_str());
        is_built_row(names.clone()).then(|| match row {
            Expr::ScalarFunction(it) if it.name() == "struct" => it.args.clone(),
            _ => names.map(|it| get_field(row.clone(), it)).collect(),
        })
    }

    fn check_order(self, expr: &Expr) -> Result<()> {
        match is_jsonb(&self.of(expr)) {
            true => Err(super::invalid(flow_model::SourceType::Jsonb.refusal("ordering")).into()),
            false => Ok(()),
        }
    }

    /// Corrects an operand of which only the order matters.
    fn order(self, expr: &mut Expr) -> Result<()> {
        if let Some(members) = self.members(expr) {
            // A NULL is the greatest member.
            let mut keys = Vec::new();
            for mut member in members {
                keys.push(member.clone().is_null());
                self.order(&mut member)?;
                keys.push(member);
            }
            *expr = when(expr.clone().is_not_null(), r#struct(keys)).end()?;
            return Ok(());
        }
        self.check_order(expr)?;
        self.equate(expr)?;
        match self.of(expr) {
            own @ DataType::List(_) if has_own_order(&own) => wrap("dialect_nulls_last", expr),
            _ => self.rank(expr),
        }
        Ok(())
    }

    /// Corrects a key in which -0 would differ from 0.
    fn unsign_zeros(self, key: &mut Expr) {
        if self.of(key).is_floating() {
            wrap("dialect_comparable", key);
        }
    }

    /// Corrects an operand that keeps its value. It fails at values whose order DataFusion gets
    /// wrong.
    fn rank(self, expr: &mut Expr) {
        match self.of(expr) {
            DataType::List(_) => wrap("dialect_ordered_array", expr),
            own if Class::of(&own) == Class::Interval => wrap("dialect_ordered", expr),
            _ => {}
        }
    }

    /// Corrects a group key that no aggregate can compute again. It keeps its name.
    fn group(self, key: &mut Expr) -> Result<()> {
        if self.has_forms(key)? {
            let (relation, name) = key.qualified_name();
            *key = representative(std::mem::take(key).unalias()).alias_qualified(relation, name);
        }
        Ok(())
    }

    fn correct_keys(self, mut plan: LogicalPlan) -> Result<LogicalPlan> {
        match &mut plan {
            LogicalPlan::Filter(filter) if filter.predicate.contains_outer() => {
                return with_keys_as_columns(filter.clone());
            }
            LogicalPlan::Sort(sort) => {
                (sort.expr.iter_mut()).try_for_each(|it| self.order(&mut it.expr))?;
                // After the last key, the order of equal rows is open.
                (sort.expr.iter_mut().rev().skip(1)).for_each(|it| self.unsign_zeros(&mut it.expr));
            }
            LogicalPlan::Join(join) => {
                for (left, right) in &mut join.on {
                    Types(join.left.schema()).equate(left)?;
                    Types(join.right.schema()).equate(right)?;
                }
            }
            LogicalPlan::Aggregate(aggregate) => {
                let keys = group_keys(&mut aggregate.group_expr).into_iter();
                (keys.filter(|it| it.is_volatile())).try_for_each(|it| self.group(it))?;
            }
            LogicalPlan::Distinct(Distinct::On(distinct)) => {
                // The order starts with the keys, and the rest of it chooses each key's row.
                for key in distinct.sort_expr.iter_mut().flatten() {
                    match distinct.on_expr.contains(&key.expr) {
                        true => self.equate(&mut key.expr)?,
                        false => self.order(&mut key.expr)?,
                    }
                }
                (distinct.on_expr.iter_mut()).try_for_each(|it| self.equate(it))?;
            }
            _ => {}
        }
        show_original_keys(plan, |key| {
            let has_forms = self.has_forms(key)?;
            Ok(has_forms.then(|| call("dialect_comparable", vec![key.clone()])))
        })
    }

    fn correct(self, mut expr: Expr, zone: Tz) -> Result<Transformed<Expr>> {
        use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
        let ranks = |name: &str| ["min", "max", "greatest", "least"].contains(&name);
        match &mut expr {
            Expr::Cast(cast) => self.correct_cast(cast, zone)?,
            Expr::TryCast(it) if is_encoded(&self.of(&it.expr)) => {
                let step = match Class::of(&self.of(&it.expr)) {
                    Class::Numeric => DataType::Float64,
                    _ => DataType::Utf8,
                };
                *it.expr = convert(std::mem::take(&mut *it.expr), step);
            }
            Expr::BinaryExpr(it) if matches!(it.op, Lt | LtEq | Gt | GtEq) => {
                self.order(&mut it.left).and(self.order(&mut it.right))?;
            }
            Expr::BinaryExpr(it)
                if matches!(it.op, Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom) =>
            {
                self.equate(&mut it.left).and(self.equate(&mut it.right))?;
            }
            Expr::InList(it) => {
                self.equate(&mut it.expr)?;
                it.list.iter_mut().try_for_each(|it| self.equate(it))?;
            }
            Expr::Between(it) => {
                let operands = [&mut it.expr, &mut it.low, &mut it.high];
                operands.into_iter().try_for_each(|it| self.order(it))?;
            }
            Expr::Case(case) if case.expr.is_some() => {
                let tests = case.when_then_expr.iter_mut().map(|(test, _)| test);
                for operand in case.expr.iter_mut().chain(tests) {
                    self.equate(operand)?;
                    self.unsign_zeros(operand);
                }
            }
            Expr::IsNull(row) if let Some(members) = self.members(row) => {
                let all = members.into_iter().map(Expr::is_null).reduce(Expr::and);
                expr = all.into_iter().fold(expr, Expr::or);
            }
            Expr::IsNotNull(row) if let Some(members) = self.members(row) => {
                expr = members
                    .into_iter()
                    .map(Expr::is_not_null)
                    .fold(expr, Expr::and);
            }
            Expr::InSubquery(it) => self.equate_subquery(&mut it.expr, &mut it.subquery)?,
            Expr::SetComparison(it) => self.equate_subquery(&mut it.expr, &mut it.subquery)?,
            Expr::ScalarFunction(it) if it.func.inner().is::<Call>() => {
                // A cast to the type that a column has would keep a condition from its table.
                if let [argument] = &mut it.args[..]
                    && it.func.name() == Target::from(self.of(argument)).call_name()
                {
                    return Ok(Transformed::yes(std::mem::take(argument)));
                }
            }
            Expr::ScalarFunction(it) => {
                self.check_scales(it.func.name(), &it.args)?;
                if ranks(it.func.name()) {
                    if it.args.iter().any(|it| self.members(it).is_some()) {
                        return Err(
                            unsupported("greatest or least of rows, rather than CASE,").into()
                        );
                    }
                    it.args.iter_mut().for_each(|it| self.rank(it));
                } else if it.func.name().starts_with("array_position")
                    && contains(&self.of(&it.args[0]), is_encoded)
                {
                    (it.args.iter_mut().take(2)).try_for_each(|it| self.equate(it))?;
                }
            }
            Expr::AggregateFunction(it) => {
                if let Some(own) = self.own_aggregate(it.func.name(), &it.params.args) {
                    it.func = own;
                }
                self.check_scales(it.func.name(), &it.params.args)?;
                for argument in &mut it.params.args {
                    if ranks(it.func.name()) {
                        self.check_order(argument)?;
                        self.rank(argument);
                    } else if it.params.distinct && it.func.name() == "count" {
                        self.equate_members(argument)?;
                        self.unsign_zeros(argument);
                    } else if it.params.distinct
                        && self.has_forms(argument)?
                        && !finds_equal_values(it.func.name(), &self.of(argument))
                    {
                        *argument = representative(std::mem::take(argument));
                    }
                }
                (it.params.order_by.iter_mut()).try_for_each(|it| self.order(&mut it.expr))?;
            }
            Expr::WindowFunction(it) => {
                if let Some(own) = self.own_aggregate(it.fun.name(), &it.params.args) {
                    it.fun = WindowFunctionDefinition::AggregateUDF(own);
                }
                self.correct_window(it)?;
                if ranks(it.fun.name()) {
                    it.params.args.iter_mut().for_each(|it| self.rank(it));
                }
            }
            _ => return Ok(Transformed::no(expr)),
        }
        Ok(Transformed::yes(expr))
    }

    fn own_aggregate(self, name: &str, arguments: &[Expr]) -> Option<Arc<AggregateUDF>> {
        let applies = |own: DataType| match own {
            DataType::List(_) => has_own_order(&own),
            other => other == INTERVAL,
        };
        in_own_order(name).filter(|_| arguments.iter().all(|it| applies(self.of(it))))
    }

    fn correct_cast(self, cast: &mut Cast, zone: Tz) -> Result<()> {
        let (from, to) = (self.of(&cast.expr), cast.field.data_type().clone());
        let classes = (Class::of(&from), Class::of(&to));
        if let (Class::Float, Class::Numeric | Class::Int) | (Class::Numeric, Class::Int) = classes
        {
            let conversion = format!("the implicit conversion of {} to {to}", cast.expr);
            return Err(unsupported(conversion).into());
        }

        // Arrow's cast then has nothing left to do but to change a unit.
        let crosses_zones = zone != Tz::UTC && has_zone(&from) != has_zone(&to);
        let step = match classes.1 {
            _ if from.is_null() => return Ok(()),
            Class::Timestamp if crosses_zones && classes.0 != Class::Int => {
                timestamp(has_zone(&to))
            }
            Class::Text | Class::Date | Class::Time if crosses_zones => classes.1.default_type(),
            Class::Text if is_encoded(&from) => DataType::Utf8,
            _ if contains(&from, is_encoded) || contains(&to, is_encoded) => to,
            _ => return Ok(()),
        };
        *cast.expr = convert(std::mem::take(&mut *cast.expr), step);
        Ok(())
    }

    fn check_scales(self, function: &str, arguments: &[Expr]) -> Result<()> {
        let is_safe = function.starts_with("dialect_") || moves_values(function);
        if !is_safe
            && arguments
                .iter()
                .any(|it| contains(&self.of(it), has_variable_scale))
        {
            let call =
                format!("{function} of a numeric whose scale varies, without round(…, digits),");
            return Err(unsupported(call).into());
        }
        Ok(())
    }

    fn correct_window(self, window: &mut WindowFunction) -> Result<()> {
        self.check_scales(window.fun.name(), &window.params.args)?;
        let params = &mut window.params;
        let has_distance = has_distance(&params.window_frame);

        (params.partition_by.iter_mut()).try_for_each(|it| self.equate(it))?;
        (params.partition_by.iter_mut()).for_each(|it| self.unsign_zeros(it));
        for key in params.order_by.iter_mut().map(|it| &mut it.expr) {
            self.unsign_zeros(key);
            match has_distance {
                true => self.rank(key),
                false => self.order(key)?,
            }
        }
        Ok(())
    }

    fn equate_subquery(self, value: &mut Expr, subquery: &mut Subquery) -> Result<()> {
        let rows = &mut subquery.subquery;
        match rows.schema().fields().len() {
            1 => self.equate(value)?,
            _ => self.equate_members(value)?,
        }
        let mut columns = Vec::from_iter(rows.schema().columns().into_iter().map(Expr::Column));
        (columns.iter_mut()).try_for_each(|it| Types(rows.schema()).equate(it))?;
        if columns.iter().any(|it| it.try_as_col().is_none()) {
            let projection = Projection::try_new(columns, Arc::clone(rows))?;
            *rows = Arc::new(LogicalPlan::Projection(projection));
        }
        Ok(())
    }
}
