//! Turns syntax for which DataFusion has fixed semantics into calls that the planner resolves.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CeilFloorKind, DateTimeField, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident,
    Interval, LimitClause, NamedWindowExpr, ObjectName, OrderByExpr, Query, Select, SelectItem,
    SetExpr, Statement, TableAlias, TableAliasColumnDef, TableFactor, UnaryOperator, Value, Values,
    VisitorMut, WindowFrameBound, WindowSpec, WindowType,
};

use super::aggregates::{OF_ONE, OF_TWO};
use super::arrays::QUANTIFIED;
use super::cast::Target;
use super::functions::check_name;
use super::json_functions;
use super::names::{
    can_repeat, check_case_of_tables, check_single_use, choose_sides, merge_shared, resolve_order,
    resolve_select,
};
use super::planner::{CAST, LIKE_OTHERS, UNIFY};
use super::series::{self, SERIES};
use super::type_rules::Class;
use super::{input, intervals, row_comparisons, unsupported, varchar};
use crate::syntax::parts;
use crate::system::PG_CATALOG;
use crate::walk::{visit_expressions, visit_relations, walk_mut};
use crate::{Error, Result};

pub(crate) fn translate(statement: &mut Statement) -> Result<()> {
    varchar::check(statement)?;

    let mut names = BTreeSet::new();
    let _ = visit_expressions(statement, |expr| {
        names.extend(match expr {
            Expr::Identifier(name) => Some(name.value.clone()),
            Expr::CompoundIdentifier(parts) => parts.last().map(|it| it.value.clone()),
            _ => None,
        });
        ControlFlow::<()>::Continue(())
    });
    walk_mut(statement, &mut Translator { names })
        .break_value()
        .map_or(Ok(()), Err)
}

/// The visitor that replaces syntax by calls.
struct Translator {
    /// The names of the columns that the statement mentions.
    names: BTreeSet<String>,
}

fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

impl VisitorMut for Translator {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(check_single_use(query).and_then(|()| check_case_of_tables(query)))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        fetch_as_limit(query);
        resolve_order(query);
        translate_body(&mut query.body);
        let with = query.with.iter_mut().filter(|it| it.recursive);
        for table in with.flat_map(|it| &mut it.cte_tables) {
            let uses = visit_relations(&table.query, |it| match parts(it)[..] {
                [name] if name == table.alias.name.value => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            });
            if uses.is_break() {
                free_scales(&mut table.query.body);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        select
            .selection
            .iter_mut()
            .for_each(row_comparisons::keep_long_lists);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        flow(resolve_select(select))
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        flow(self.translate_table(table))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        quote_fields(expr);
        bind_minus(expr);
        keep_least_bigint(expr);
        flow(row_comparisons::expand(expr))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(translate_expr(expr))
    }
}

impl Translator {
    fn translate_table(&self, table: &mut TableFactor) -> Result<()> {
        let (name, arguments, alias) = match table {
            TableFactor::Table {
                sample: Some(_), ..
            }
            | TableFactor::Derived {
                sample: Some(_), ..
            } => {
                return Err(unsupported("TABLESAMPLE"));
            }
            TableFactor::Table {
                with_ordinality: true,
                ..
            }
            | TableFactor::Function {
                with_ordinality: true,
                ..
            } => {
                return Err(unsupported("WITH ORDINALITY"));
            }
            TableFactor::Table {
                name,
                args: Some(args),
                alias,
                ..
            } => (name, &mut args.args, alias),
            TableFactor::Function {
                name, args, alias, ..
            } => (name, args, alias),
            TableFactor::NestedJoin {
                table_with_joins,
                alias: Some(_),
            } => {
                merge_shared(table_with_joins);
                return Ok(());
            }
            TableFactor::UNNEST { array_exprs, .. } => {
                array_exprs.iter_mut().for_each(series_as_array);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let lower = name.to_string().to_lowercase();
        match lower.split('.').collect::<Vec<_>>()[..] {
            [SERIES] | [PG_CATALOG, SERIES] => {
                *name = name_of(SERIES);
                self.name_series(alias.get_or_insert_with(|| TableAlias {
                    explicit: true,
                    name: Ident::new(SERIES),
                    columns: Vec::new(),
                    at: None,
                }));
            }
            ["range"] => {
                unnamed(arguments).for_each(|it| *it = call("dialect_widened", [take(it)]))
            }
            _ => {}
        }
        Ok(())
    }

    /// The column is named after the table, unless the query uses only DataFusion's name for it.
    fn name_series(&self, alias: &mut TableAlias) {
        let keeps_name =
            self.names.contains(series::COLUMN) && !self.names.contains(&alias.name.value);
        if alias.columns.is_empty() && !keeps_name {
            alias.columns.push(TableAliasColumnDef {
                name: alias.name.clone(),
                data_type: None,
            });
        }
    }
}

pub(super) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

pub(super) fn text(text: impl Into<String>) -> Expr {
    Expr::value(Value::SingleQuotedString(text.into()))
}

fn name_of(name: &str) -> ObjectName {
    ObjectName::from(vec![Ident::new(name)])
}

pub(super) fn call(name: &str, arguments: impl IntoIterator<Item = Expr>) -> Expr {
    let unnamed = |it| FunctionArg::Unnamed(FunctionArgExpr::Expr(it));
    Expr::Function(Function {
        name: name_of(name),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: arguments.into_iter().map(unnamed).collect(),
            clauses: Vec::new(),
        }),
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    })
}

fn cast(expr: Expr, type_name: &str) -> Expr {
    call(CAST, [expr, text(type_name)])
}

fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Value(it) => matches!(it.value, Value::Number(..)),
        Expr::UnaryOp { expr, .. } | Expr::Nested(expr) => is_number(expr),
        _ => false,
    }
}

pub(super) fn is_row(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_row(inner),
        Expr::Function(it) => it.name.to_string().eq_ignore_ascii_case("row"),
        other => matches!(other, Expr::Tuple(_)),
    }
}

fn is_name(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

/// Where only an array will do, a series is DataFusion's array rather than rows.
fn series_as_array(expr: &mut Expr) {
    if let Expr::Function(unnest) = expr
        && unnest.name == name_of("unnest")
        && let [series] = &mut arguments(unnest)[..]
        && matches!(series, Expr::Function(it) if it.name.to_string().eq_ignore_ascii_case(SERIES))
    {
        *expr = take(series);
    }
}

/// The expressions that become the columns of a query.
fn columns(body: &mut SetExpr) -> Vec<&mut Expr> {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            columns(left).into_iter().chain(columns(right)).collect()
        }
        SetExpr::Query(query) => columns(&mut query.body),
        SetExpr::Values(values) => values
            .rows
            .iter_mut()
            .flat_map(|row| row.iter_mut())
            .collect(),
        SetExpr::Select(select) => {
            let items = select.projection.iter_mut();
            let exprs = items.filter_map(|item| match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    Some(expr)
                }
                _ => None,
            });
            exprs.collect()
        }
        _ => Vec::new(),
    }
}

/// Gives the integer literals that become columns their types.
fn translate_body(body: &mut SetExpr) {
    match body {
        SetExpr::SetOperation {
            left,
            right,
            set_quantifier,
            ..
        } => {
            translate_body(left);
            translate_body(right);
            // DataFusion looks for the common types of this form before `common_types` can.
            if set_quantifier.to_string().ends_with("BY NAME") {
                for column in columns(body).into_iter().filter(|it| !is_name(it)) {
                    *column = call("dialect_fixed_scale", [take(column)]);
                }
            }
        }
        SetExpr::Select(select) => {
            choose_sides(select);
            for window in &mut select.named_window {
                if let NamedWindowExpr::WindowSpec(spec) = &mut window.1 {
                    restore_bounds(spec);
                }
            }
        }
        SetExpr::Values(values) => unify_computed_cells(values),
        _ => {}
    }
    for column in columns(body).into_iter().filter(|it| is_number(it)) {
        *column = call(UNIFY, [take(column)]);
    }
}

/// DataFusion looks for the common type of a column before `common_types` can, and finds none for
/// the forms of the dialect. Each cell is given all the others, so only short lists are covered.
fn unify_computed_cells(values: &mut Values) {
    const ROWS_MAX: usize = 32;
    let count = values.rows.first().map_or(0, |row| row.len());
    if !(2..=ROWS_MAX).contains(&values.rows.len()) {
        return;
    }
    for at in 0..count {
        let cells = Vec::from_iter(values.rows.iter().filter_map(|row| row.get(at).cloned()));
        if cells.iter().all(can_repeat) && !cells.iter().all(|it| matches!(it, Expr::Value(_))) {
            for cell in values.rows.iter_mut().filter_map(|row| row.get_mut(at)) {
                *cell = call(LIKE_OTHERS, [take(cell)].into_iter().chain(cells.clone()));
            }
        }
    }
}

/// Lets the numerics of a recursive query outgrow the type of its first row.
fn free_scales(body: &mut SetExpr) {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            free_scales(left);
            return free_scales(right);
        }
        SetExpr::Query(query) => return free_scales(&mut query.body),
        SetExpr::Select(select) => {
            let mut names = BTreeSet::new();
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) = item
                    && is_name(expr)
                {
                    let name = expr.to_string().replace('"', "");
                    let last = name.rsplit('.').next().unwrap_or_default();
                    let alias = if names.insert(last.to_owned()) {
                        last
                    } else {
                        &name
                    };
                    *item = SelectItem::ExprWithAlias {
                        alias: Ident::with_quote('"', alias),
                        expr: take(expr),
                    };
                }
            }
        }
        _ => {}
    }
    for column in columns(body) {
        *column = call("dialect_any_scale", [take(column)]);
    }
}

/// DataFusion takes only literals as the bounds of a frame.
fn restore_bounds(window: &mut WindowSpec) {
    let frames = window.window_frame.iter_mut();
    for bound in frames.flat_map(|it| [Some(&mut it.start_bound), it.end_bound.as_mut()]) {
        if let Some(WindowFrameBound::Preceding(Some(by)) | WindowFrameBound::Following(Some(by))) =
            bound
            && let Expr::Function(function) = &mut **by
            && function.name == name_of(CAST)
            && let [Expr::Value(value), to] = &arguments(function)[..]
            && let Some(value) = value.value.clone().into_string()
        {
            let is_interval = to.to_string().eq_ignore_ascii_case("'interval'");
            let interval = input::interval(&value, "second").filter(|_| is_interval);
            **by = Expr::Interval(Interval {
                value: Box::new(text(interval.map_or(value, intervals::plain_text))),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            });
        }
    }
}

fn quantified(value: &mut Expr, operator: &BinaryOperator, is_all: bool, array: &mut Expr) -> Expr {
    let (operator, is_all) = (
        text(operator.to_string()),
        Expr::value(Value::Boolean(is_all)),
    );
    call(QUANTIFIED, [operator, is_all, take(value), take(array)])
}

/// DataFusion takes the field of `(row).field` only as a string.
fn quote_fields(expr: &mut Expr) {
    if let Expr::CompoundFieldAccess { root, access_chain } = expr
        && matches!(**root, Expr::Nested(_))
    {
        for access in access_chain {
            if let AccessExpr::Dot(Expr::Identifier(field)) = access {
                *access = AccessExpr::Dot(text(field.value.clone()));
            }
        }
    }
}

/// In PostgreSQL a sign binds more tightly than `^`.
fn bind_minus(expr: &mut Expr) {
    let Expr::UnaryOp {
        op: UnaryOperator::Minus,
        expr: operand,
    } = expr
    else {
        return;
    };
    let Expr::BinaryOp {
        left,
        op: BinaryOperator::PGExp,
        ..
    } = &mut **operand
    else {
        return;
    };
    **left = Expr::UnaryOp {
        op: UnaryOperator::Minus,
        expr: Box::new(take(left)),
    };
    *expr = take(operand);
}

/// Without its sign, it would be a `numeric`.
fn keep_least_bigint(expr: &mut Expr) {
    if let Expr::UnaryOp {
        op: UnaryOperator::Minus,
        expr: operand,
    } = expr
        && matches!(&**operand, Expr::Value(it) if it.to_string() == i64::MIN.unsigned_abs().to_string())
    {
        *expr = cast(text(i64::MIN.to_string()), "bigint");
    }
}

fn translate_expr(expr: &mut Expr) -> Result<()> {
    use datafusion::sql::sqlparser::ast::CastKind::{Cast, DoubleColon};
    const NO_FIELD: CeilFloorKind = CeilFloorKind::DateTimeField(DateTimeField::NoDateTime);

    *expr = match expr {
        Expr::Value(it) => match &it.value {
            Value::Number(digits, _)
                if digits.contains(['e', 'E'])
                    || (digits.len() > 18 && digits.parse::<i64>().is_err()) =>
            {
                cast(text(digits.replace('_', "")), "numeric")
            }
            _ => return Ok(()),
        },
        Expr::Cast {
            kind: Cast | DoubleColon,
            expr: value,
            data_type,
            format: None,
        } => match Target::parse(&data_type.to_string())? {
            Some(to) if is_row(value) && Class::of(&to.data_type) == Class::Text => {
                return Err(unsupported(
                    "the text of a row, rather than concat_ws(',', …) of its members,",
                ));
            }
            Some(_) => cast(take(value), &data_type.to_string()),
            None => return Ok(()),
        },
        Expr::TypedString(it) => match Target::parse(&it.data_type.to_string())? {
            Some(_) => cast(Expr::Value(it.value.clone()), &it.data_type.to_string()),
            None => return Ok(()),
        },
        Expr::Interval(it) => match intervals::value_of(it)? {
            Some(value) => cast(text(intervals::plain_text(value)), "interval"),
            None => return Ok(()),
        },
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr: operand,
        } if !matches!(**operand, Expr::Value(_)) => call("dialect_negate", [take(operand)]),
        Expr::AnyOp {
            left,
            compare_op,
            right,
            ..
        } if !matches!(**right, Expr::Subquery(_)) => quantified(left, compare_op, false, right),
        Expr::AllOp {
            left,
            compare_op,
            right,
        } if !matches!(**right, Expr::Subquery(_)) => quantified(left, compare_op, true, right),
        Expr::Like {
            pattern,
            escape_char,
            ..
        }
        | Expr::ILike {
            pattern,
            escape_char,
            ..
        } => {
            if let Some(escape) = escape_char.take_if(|it| **it != text("\\")) {
                **pattern = call("dialect_like", [take(pattern), *escape]);
            }
            call(UNIFY, [take(expr)])
        }
        Expr::Trim { .. }
        | Expr::Position { .. }
        | Expr::Case { .. }
        | Expr::InList { .. }
        | Expr::Between { .. }
        | Expr::IsDistinctFrom(..)
        | Expr::IsNotDistinctFrom(..) => call(UNIFY, [take(expr)]),
        Expr::SimilarTo {
            negated,
            expr: value,
            pattern,
            escape_char,
        } => Expr::BinaryOp {
            left: Box::new(take(value)),
            op: if *negated {
                BinaryOperator::PGRegexNotMatch
            } else {
                BinaryOperator::PGRegexMatch
            },
            right: Box::new(call(
                "dialect_similar",
                [
                    take(pattern),
                    escape_char.as_deref_mut().map_or(text("\\"), take),
                ],
            )),
        },
        Expr::Extract {
            field, expr: value, ..
        } => call(
            "dialect_extract",
            [text(field.to_string().replace('\'', "")), take(value)],
        ),
        Expr::AtTimeZone {
            timestamp,
            time_zone,
        } => call("timezone", [take(time_zone), take(timestamp)]),
        Expr::Ceil { expr: value, field } if *field == NO_FIELD => call("ceil", [take(value)]),
        Expr::Floor { expr: value, field } if *field == NO_FIELD => call("floor", [take(value)]),
        Expr::Substring {
            substring_from: Some(start),
            ..
        } if start.to_string().starts_with('\'') => {
            return Err(unsupported("substring with a pattern"));
        }
        Expr::Substring {
            expr: value,
            substring_from,
            substring_for,
            ..
        } => {
            let start = substring_from
                .as_deref_mut()
                .map_or(Expr::value(Value::Number("1".to_owned(), false)), take);
            call(
                "substr",
                [take(value), start]
                    .into_iter()
                    .chain(substring_for.as_deref_mut().map(take)),
            )
        }
        Expr::Overlay {
            expr: value,
            overlay_what,
            overlay_from,
            overlay_for,
        } => {
            let arguments = [value, overlay_what, overlay_from]
                .into_iter()
                .chain(overlay_for);
            call("overlay", arguments.map(|it| take(it)))
        }
        Expr::Function(function) => match translate_function(function) {
            Some(translated) => translated,
            None => return check_name(&parts(&function.name).join(".").to_lowercase()),
        },
        _ => return Ok(()),
    };
    Ok(())
}

fn unnamed(arguments: &mut [FunctionArg]) -> impl Iterator<Item = &mut Expr> {
    arguments.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    })
}

pub(super) fn arguments(function: &mut Function) -> Vec<&mut Expr> {
    match &mut function.args {
        FunctionArguments::List(list) => unnamed(&mut list.args).collect(),
        _ => Vec::new(),
    }
}

fn fetch_as_limit(query: &mut Query) {
    let Some(fetch) = query.fetch.take_if(|it| !it.with_ties && !it.percent) else {
        return;
    };
    let offset = match query.limit_clause.take() {
        Some(LimitClause::LimitOffset { offset, .. }) => offset,
        _ => None,
    };
    query.limit_clause = Some(LimitClause::LimitOffset {
        limit: fetch
            .quantity
            .or(Some(Expr::value(Value::Number("1".to_owned(), false)))),
        offset,
        limit_by: Vec::new(),
    });
}

pub(super) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let (left, right) = (Box::new(left), Box::new(right));
    Expr::Nested(Box::new(Expr::BinaryOp { left, op, right }))
}

/// Changes a call in place, or returns what replaces it.
fn translate_function(function: &mut Function) -> Option<Expr> {
    let name = function.name.to_string().to_lowercase();
    if let Some(WindowType::WindowSpec(window)) = &mut function.over {
        restore_bounds(window);
    }
    if let FunctionArguments::List(list) = &mut function.args {
        for clause in &mut list.clauses {
            // A number is a constant here. DataFusion takes it for an argument, so it may only break ties.
            if let FunctionArgumentClause::OrderBy(keys) = clause {
                let numbers = Vec::from_iter(keys.extract_if(.., |it| is_number(&it.expr)));
                keys.extend(numbers);
            }
        }
    }
    if name == "percentile_cont" || name == "quantile_cont" {
        return Some(percentile(function));
    }
    let statistic = match name.as_str() {
        "stddev" => "stddev_samp",
        "var" | "variance" | "var_sample" => "var_samp",
        "var_population" => "var_pop",
        "covar" => "covar_samp",
        other => other,
    };
    if OF_ONE.contains(&statistic) || OF_TWO.contains(&statistic) {
        function.name = name_of(&format!("dialect_{statistic}"));
        return None;
    }

    let mut original = function.clone();
    match (name.as_str(), &mut arguments(function)[..]) {
        ("sum", [value]) => {
            **value = call("dialect_sum", [take(value)]);
            function.name = name_of("dialect_total");
        }
        ("avg" | "mean", [value]) => {
            **value = call("dialect_sum", [take(value)]);
            (function.name, original.name) = (name_of("dialect_wide_total"), name_of("count"));
            return Some(call(
                "dialect_avg",
                [function.clone(), original].map(Expr::Function),
            ));
        }
        ("lag" | "lead", [value, _, default]) => {
            let both = [take(value), take(default)];
            **default = call(LIKE_OTHERS, both.iter().rev().cloned());
            **value = call(LIKE_OTHERS, both);
        }
        // A series is an array, unless it is a table.
        (SERIES, _) => return Some(call("unnest", [Expr::Function(original)])),
        _ if json_functions::RETURNING_ROWS.contains(&name.as_str()) => {
            original.name = name_of(&name);
            return Some(call("unnest", [Expr::Function(original)]));
        }
        ("json_agg" | "jsonb_agg", [_]) => {
            original.name = name_of("array_agg");
            let array = call(json_functions::COLLECTED, [Expr::Function(original)]);
            return Some(cast(array, name.trim_end_matches("_agg")));
        }
        (_, values)
            if let Some((to @ ("json" | "jsonb"), kind @ ("array" | "object"))) =
                name.split_once("_build_") =>
        {
            let (builder, empty) = match kind {
                "array" => (json_functions::ARRAY, "[]"),
                _ => (json_functions::OBJECT, "{}"),
            };
            let built = match values.is_empty() {
                true => text(empty),
                false => call(
                    builder,
                    values.iter_mut().map(|it| call("to_json", [take(it)])),
                ),
            };
            return Some(cast(built, to));
        }
        ("array_agg" | "array_prepend" | "array_repeat", _) => {}
        ("unnest" | "cardinality", [array]) => series_as_array(array),
        (_, [array, ..]) if name.starts_with("array_") => series_as_array(array),
        ("factorial", _) => return Some(cast(Expr::Function(original), "numeric")),
        ("every", _) => function.name = name_of("bool_and"),
        ("ntile", _) => return Some(cast(Expr::Function(original), "int")),
        ("ceiling", [value]) => return Some(call("ceil", [take(value)])),
        ("localtimestamp", []) => return Some(cast(call("now", []), "timestamp")),
        ("age", [value]) => return Some(call("age", [call("current_date", []), take(value)])),
        ("date", [value]) => return Some(cast(take(value), "date")),
        ("mod", [left, right]) => {
            let (left, right) = (Box::new(take(left)), Box::new(take(right)));
            return Some(Expr::BinaryOp {
                left,
                op: BinaryOperator::Modulo,
                right,
            });
        }
        _ => {}
    }
    None
}

/// Takes the value from `WITHIN GROUP`, or else from DataFusion's form with two arguments.
fn percentile(function: &mut Function) -> Expr {
    let order = function.within_group.pop();
    let is_descending = |order: &OrderByExpr| order.options.to_string().contains("DESC");
    let direction = if order.as_ref().is_some_and(is_descending) {
        "-1"
    } else {
        "1"
    };
    let given = arguments(function).into_iter().map(take);
    let all = order
        .map(|it| it.expr)
        .into_iter()
        .chain(given)
        .chain([text(direction)]);
    let mut translated = call("dialect_percentile", all.map(|it| cast(it, "float8")));
    if let Expr::Function(it) = &mut translated {
        (it.filter, it.over) = (function.filter.take(), function.over.take());
    }
    translated
}
