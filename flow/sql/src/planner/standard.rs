//! Applies PostgreSQL's semantics to a statement that reads only undeclared tables, so that a job
//! and a query give the same results. If that is not possible, it reports the cause.

use flow_expr::{Expr, numeric, source_types, standard};
use flow_model::{DataType, Scale, SourceType, Value};
use flow_plan::{Aggregate, Reducer};

use super::Planner;
use super::cluster::Rules;
use crate::ast::{Declared, Object, Select, Statement, Term, TermKind};
use crate::length::PLAIN_NUMERIC;
use crate::parse::is_only_in_streams;

pub(super) const CLOCKS: [&str; 4] = ["NOW", "CURRENT_TIMESTAMP", "CURRENT_DATE", "LOCALTIMESTAMP"];

fn types_of(args: &[Expr]) -> String {
    Vec::from_iter(args.iter().map(|arg| arg.data_type.to_string())).join(", ")
}

fn convert(expr: &mut Expr, to: &DataType) -> Result<(), String> {
    *expr = flow_expr::cast(expr.clone(), to, None, false)?;
    Ok(())
}

/// `GROUP BY` may give a result column by its number, or by an alias that is no column of the
/// input.
pub(super) fn with_named_groups(select: &Select, is_column: impl Fn(&str) -> bool) -> Select {
    let mut resolved = select.clone();
    let mut keys = Vec::from_iter(resolved.group.iter_mut().flatten());
    while let Some(key) = keys.pop() {
        if ["ROLLUP", "CUBE", "GROUPING SETS", "ROW"].contains(&key.function()) {
            keys.extend(&mut key.args);
            continue;
        }
        let mut items = select.items.iter();
        let item = match (&key.kind, key.constant(&DataType::Int)) {
            (_, Some(number)) => usize::try_from(number - 1)
                .ok()
                .and_then(|at| items.nth(at)),
            (TermKind::Name(name), _) if !is_column(name) => {
                items.find(|(_, alias)| alias.as_ref().is_some_and(|it| it.text == *name))
            }
            _ => None,
        };
        if let Some((term, _)) = item {
            *key = term.clone();
        }
    }
    resolved
}

/// Returns the result without an alias that a name in `ORDER BY` means, because PostgreSQL names a
/// `CASE` after its `ELSE`.
pub(super) fn named_choice<'a>(select: &'a Select, key: &Term) -> Option<&'a Term> {
    fn core(term: &Term) -> Option<&String> {
        match &term.kind {
            TermKind::Name(name) | TermKind::Member(name) => Some(name),
            TermKind::Cast(..) => core(term.args.first()?),
            _ => core(term.args.last().filter(|_| term.function() == "CASE")?),
        }
    }
    let TermKind::Name(name) = &key.kind else {
        return None;
    };
    let mut items = select.items.iter();
    Some(
        &items
            .find(|it| it.1.is_none() && core(&it.0) == Some(name))?
            .0,
    )
}

/// A name that a schema can have, for a result column without an alias.
pub(super) fn column_name(term: &Term, index: usize) -> String {
    let function = term.function();
    match (&term.kind, term.args.first()) {
        (TermKind::Name(name) | TermKind::Member(name), _) => name.clone(),
        (TermKind::Cast(..), Some(operand)) => column_name(operand, index),
        (_, Some(operand)) if function == crate::ast::OTHER_CAST => column_name(operand, index),
        _ if !function.is_empty()
            && function.chars().all(|c| c.is_ascii_uppercase() || c == '_') =>
        {
            function.to_lowercase()
        }
        _ => format!("column{}", index + 1),
    }
}

impl Planner<'_> {
    /// `what` has no form that is known to agree with a query.
    fn allow_difference(&self, what: impl FnOnce() -> String) -> Result<(), String> {
        let start = match self.cluster.rules {
            Rules::Flink => return Ok(()),
            _ if self.cluster.is_interactive => "this query needs the engine for jobs, in which",
            _ => "this query cannot be a job:",
        };
        Err(format!(
            "{start} {} would not give the query's result; write it in another way, or declare the tables to get Flink's meaning",
            what()
        ))
    }

    /// Checks the type of a value by which rows are sorted.
    pub(super) fn check_order_of(&self, data_type: &DataType) -> Result<(), String> {
        if standard::has_same_order(data_type) {
            return Ok(());
        }
        self.allow_difference(|| format!("ordering values of the type {data_type}"))
    }

    /// Returns the value by which rows are grouped, or if it `orders`, sorted.
    pub(super) fn key(&self, expr: Expr, orders: bool) -> Result<Expr, String> {
        match self.cluster.is_exact() {
            true => source_types::key(expr, orders),
            false => Ok(expr),
        }
    }

    /// Returns the value by which rows are sorted, unless they would get another order than in a query.
    pub(super) fn sort_key(&self, expr: Expr) -> Result<Expr, String> {
        let key = self.key(expr, true)?;
        self.check_order_of(&key.data_type).map(|()| key)
    }

    /// Binds a call that the statement implies, such as the comparison of `USING` or `IN`.
    pub(super) fn implied(&self, name: &str, mut args: Vec<Expr>) -> Result<Expr, String> {
        self.align_times(&mut args)?;
        if self.cluster.is_exact() && name != "COALESCE" {
            self.cluster.plain_text.check_implied(&mut args)?;
        }
        if self.cluster.is_exact() && name == "COALESCE" {
            numeric::unify(&mut args)?;
        } else if self.cluster.is_exact()
            && args.iter().any(|it| it.data_type.is_approximate())
            && let Some(test) = standard::call(name, args.clone())?
        {
            return Ok(test);
        }
        source_types::call(name, args, &flow_expr::call)
    }

    pub(super) fn built_in(&self, name: &str, args: Vec<Expr>) -> Result<Expr, String> {
        source_types::call(name, args, &|name, args| self.plain_built_in(name, args))
    }

    fn plain_built_in(&self, name: &str, args: Vec<Expr>) -> Result<Expr, String> {
        if self.cluster.rules == Rules::Flink {
            return flow_expr::call(name, args);
        }
        if name == "IS DISTINCT FROM"
            && args.iter().any(|it| it.data_type.is_approximate())
            && let Some(test) = standard::distinguish_doubles(args.clone())?
        {
            return Ok(test);
        }
        let call = if self.cluster.keeps_decimals() {
            numeric::call
        } else {
            standard::call
        };
        if let Some(bound) = call(name, args.clone())? {
            return Ok(bound);
        }
        let types = types_of(&args);
        let bound = flow_expr::call(name, args)
            .map_err(|cause| cause.replace("is not supported", "is not supported in jobs"))?;
        // What a window drops as late depends on timing anyway, so its statement may read the
        // clock.
        let is_timed = self.cluster.rules == Rules::Stream && CLOCKS.contains(&name);
        let is_drawn = self.cluster.may_be_random && matches!(name, "RAND" | "UUID");
        if !is_timed && !is_drawn && !is_only_in_streams(name) {
            self.allow_difference(|| format!("{name}({types})"))?;
        }
        Ok(bound)
    }

    pub(super) fn cast(&self, value: Expr, to: &Declared, or_null: bool) -> Result<Expr, String> {
        let value = source_types::text(value)?;
        if self.cluster.rules != Rules::Flink {
            let agreed = standard::cast(value.clone(), &to.data_type, to.length)?;
            let drops_places = self.cluster.keeps_decimals()
                && numeric::may_be_rounded(&value.data_type)
                && to.data_type.digits().is_some()
                && to.data_type.scale() < value.data_type.scale();
            // PostgreSQL does not round for a `numeric` without a scale.
            let is_plain = self.cluster.keeps_decimals() && to.summary == PLAIN_NUMERIC;
            match agreed.filter(|_| !or_null) {
                Some(cast) if is_plain => return Ok(numeric::storing(cast)),
                Some(cast) if drops_places => return Ok(numeric::rounding(cast)),
                Some(cast) => return Ok(cast),
                None => self.allow_difference(|| {
                    let name = if or_null { "TRY_CAST" } else { "CAST" };
                    format!("{name} from {} to {}", value.data_type, to.summary)
                })?,
            }
        }
        flow_expr::cast(value, &to.data_type, to.length, or_null)
    }

    /// Widens the argument of an aggregate, so that a sum does not wrap around and an average keeps
    /// its fraction. Returns the result type, if it is not Flink's.
    pub(super) fn widen(
        &self,
        (name, reducer): (&str, Reducer),
        args: &mut [Expr],
    ) -> Result<Option<DataType>, String> {
        use Reducer as R;
        if matches!(reducer, R::Lag | R::Lead) {
            self.align_times(args)?;
            let is_fixed = |it: &Expr| matches!(it.as_literal(), Some(Value::Int(0..)));
            if self.cluster.is_exact() && !args.get(1).is_none_or(is_fixed) {
                return Err(format!(
                    "the offset of {name} must be a constant that is not negative; choose between calls of LAG or LEAD with CASE"
                ));
            }
        }
        match (reducer, &mut *args) {
            _ if self.cluster.rules == Rules::Flink => {}
            (R::Sum, [value])
                if [DataType::BigInt, standard::WHOLE_NUMBER].contains(&value.data_type) =>
            {
                convert(value, &standard::WHOLE_NUMBER)?;
                return Ok(Some(standard::WHOLE_NUMBER));
            }
            (R::Sum, [value]) if value.data_type.is_integer() => convert(value, &DataType::BigInt)?,
            (R::Avg, [value])
                if self.cluster.keeps_decimals()
                    && let Some((precision, scale)) = value.data_type.digits() =>
            {
                let result = numeric::average_type(&value.data_type);
                convert(value, &DataType::Decimal(precision, scale))?;
                return Ok(Some(result));
            }
            (R::Avg, [value]) if value.data_type.is_numeric() => convert(value, &DataType::Double)?,
            (R::Min | R::Max, [value]) if SourceType::of(&value.data_type).is_some() => {
                *value = source_types::ranked(value.clone())?;
            }
            (R::Sum | R::Avg, [value]) if let Some(source) = SourceType::of(&value.data_type) => {
                return Err(source.refusal(name));
            }
            (R::Lag | R::Lead, [value, _, default]) => {
                let mut both = [value.clone(), default.clone()];
                source_types::unify(both.iter_mut().collect())?;
                numeric::unify(&mut both)?;
                if let Some(common) = flow_expr::common_type(&both[0].data_type, &both[1].data_type)
                {
                    convert(&mut both[0], &common)?;
                }
                [*value, *default] = both;
            }
            (R::Min | R::Max, [value]) => {
                self.check_order_of(&value.data_type)?;
                if self.cluster.rules == Rules::Stream {
                    *value = standard::without_nan(value.clone())?;
                }
            }
            (R::Count, [] | [_]) | (R::Sum | R::Lag | R::Lead | R::Rank | R::DenseRank, _) => {}
            (_, args) => {
                for arg in args.iter_mut() {
                    *arg = source_types::text(arg.clone())?;
                }
                // No query has windows, so their aggregates have no other result to agree with.
                if self.cluster.rules == Rules::Query && !is_only_in_streams(name) {
                    self.allow_difference(|| format!("{name}({})", types_of(args)))?;
                }
                if let (R::VarPop | R::VarSamp | R::StddevPop | R::StddevSamp, [value]) =
                    (reducer, args)
                {
                    convert(value, &DataType::Double)?;
                }
            }
        }
        Ok(None)
    }

    /// Returns the value of an aggregate call whose operator puts its result into `column`.
    pub(super) fn aggregate_result(&self, call: &Aggregate, column: usize) -> Result<Expr, String> {
        let result = Expr::column(column, call.data_type.clone());
        match (call.reducer, &call.data_type) {
            (
                Reducer::Sum | Reducer::Avg,
                DataType::Decimal(38, _) | DataType::Float | DataType::Double,
            ) if self.cluster.is_exact() => numeric::in_range(result),
            _ => Ok(source_types::unranked(result)),
        }
    }

    /// Whether a statement is going to be a view, in which an error lasts only as long as its cause.
    pub(super) fn retracts_errors(&self, statement: &Statement) -> bool {
        matches!(
            statement,
            Statement::Create {
                object: Object::Table { .. },
                ..
            }
        ) && self.cluster.rules == Rules::Query
            && self.plan.settings.state_ttl_ms.is_none()
            && self.functions.is_empty()
    }

    /// Whether an aggregate without keys has a result before its first row, as in a query. A job
    /// always passes through that state, so a division by its count of zero would always stop it,
    /// unless it [retracts errors](Self::retracts_errors).
    pub(super) fn has_row_without_input(&self, calls: &[Aggregate]) -> bool {
        let counts = calls.iter().any(|call| call.reducer == Reducer::Count);
        self.cluster.rules != Rules::Flink && !(counts && self.cluster.divides)
    }

    /// Turns sums of integers, and what was computed from them, into BIGINT, as a query returns
    /// them. Values of source types become text. Both keep their meaning for the readers of a table.
    pub(super) fn with_result_types(&mut self, input: usize) -> Result<usize, String> {
        let is_whole = |it: &Expr| matches!(it.data_type, DataType::Decimal(31..=37, 0));
        let mut items = self.identity(input);
        self.cluster.result_types.clear();
        let is_stored = self.cluster.is_exact() && self.creates_table;
        for (name, expr) in &mut items {
            if let Some(source) = SourceType::within(&expr.data_type) {
                self.cluster.result_types.push((name.clone(), source));
                expr.data_type = SourceType::untagged(&expr.data_type);
            } else if is_stored && *super::scales::element(&expr.data_type) == DataType::String {
                let source = self.cluster.plain_text.type_of(name);
                self.cluster
                    .result_types
                    .extend(source.map(|it| (name.clone(), it)));
            } else if is_whole(expr) && is_stored {
                let whole = SourceType::Numeric(Scale::Whole);
                self.cluster.result_types.push((name.clone(), whole));
            } else if is_stored
                && self
                    .cluster
                    .mixed_scales
                    .are_hidden_in(name, &expr.data_type)
            {
                let mixed = SourceType::Numeric(Scale::Mixed);
                self.cluster.result_types.push((name.clone(), mixed));
            } else if expr.data_type == DataType::Null && is_stored && !self.is_unknown(expr) {
                expr.data_type = DataType::String;
            }
        }
        let changes = items != self.identity(input) || items.iter().any(|(_, it)| is_whole(it));
        if self.cluster.rules == Rules::Flink || !changes {
            return Ok(input);
        }
        for (_, expr) in items.iter_mut().filter(|(_, it)| is_whole(it)) {
            *expr = standard::cast(expr.clone(), &DataType::BigInt, None)?.unwrap_or(expr.clone());
        }
        // The cast keeps values apart.
        let mut node = self.projection(input, items);
        node.unique_keys.clone_from(&self.node(input).unique_keys);
        Ok(self.add(node))
    }
}
