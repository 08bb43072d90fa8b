//! Gives a statement with PostgreSQL's semantics the functions, operators and casts of queries.
//!
//! The dialect compiles each call from its [text](super::spelling). The engine's own operators come
//! first where they agree, because they are faster and the planner finds keys and limits in them.

use flow_expr::clock::Course;
use flow_expr::dialect::Compiled;
use flow_expr::{Expr, numeric, source_types};
use flow_model::dialect::{FunctionKind, LOST_SCALE};
use flow_model::{DataType, SourceType, Zone, decimal};

use super::bind::Scope;
use super::flink_functions::Usage;
use super::null_tests::null_test;
use super::scales::{self, has_variable_scale};
use super::{Planner, spelling};
use crate::ast::{Term, TermKind, VERBATIM};
use crate::parse::is_only_in_streams;
use crate::{At, Result, documents};

pub(super) const COMPARISONS: [&str; 6] = ["=", "<>", "<", "<=", ">", ">="];
/// They evaluate an operand only if it is needed.
const LAZY: [&str; 7] = ["CASE", "COALESCE", "IFNULL", "NVL", "NVL2", "AND", "OR"];
/// Their result is one of their operands.
const CHOOSING: [&str; 7] = [
    "CASE", "COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST", "ARRAY",
];
const RETURNING_ROWS: [&str; 2] = ["UNNEST", "GENERATE_SERIES"];

/// A bound expression, which the dialect may have to compute again as a part of a larger one.
#[derive(Clone)]
pub(super) struct Operand {
    pub(super) expr: Expr,
    /// Its template and its own operands.
    form: Option<(String, Vec<Operand>)>,
    /// Whether its type in a job may have lost digits or the scale of each value, or it is a row,
    /// which is compared member by member.
    is_lossy: bool,
    /// Whether not even the dialect can tell the scale of each value.
    has_lost_scale: bool,
    /// How it follows the current time, if it does.
    pub(super) course: Option<Course>,
}

impl From<Expr> for Operand {
    fn from(expr: Expr) -> Self {
        Self {
            has_lost_scale: has_variable_scale(&expr.data_type),
            expr,
            form: None,
            is_lossy: false,
            course: None,
        }
    }
}

/// Returns the dialect's name of a type whose quoted literals only the dialect can read.
fn temporal_name(data_type: &DataType) -> Option<&'static str> {
    match (data_type, SourceType::of(data_type)) {
        (DataType::Date, _) => Some("date"),
        (DataType::Timestamp(..=6), _) => Some("timestamp"),
        (DataType::TimestampLtz(..=6), _) => Some("timestamptz"),
        (_, Some(SourceType::Time)) => Some("time"),
        (_, Some(SourceType::Interval)) => Some("interval"),
        _ => None,
    }
}

/// Returns the [name](temporal_name) of the type to which the others convert. The names of dates and
/// timestamps sort in that order.
fn widest_temporal<'a>(exprs: impl Iterator<Item = &'a Expr>) -> Option<&'static str> {
    exprs.filter_map(|it| temporal_name(&it.data_type)).max()
}

/// Whether the engine has the operation, but with another result than PostgreSQL.
fn differs_in_engine(term: &Term, args: &[Expr]) -> bool {
    match (&term.kind, args) {
        // PostgreSQL keeps 6 or 15 digits.
        (TermKind::Cast(to, false), [value]) => {
            value.data_type.is_approximate() && matches!(to.data_type, DataType::Decimal(..))
        }
        // Its result has the type in which the two are compared.
        (_, [a, b]) if term.function() == "NULLIF" => match &b.data_type {
            DataType::Decimal(..) => a.data_type.is_integer(),
            DataType::String => matches!(SourceType::of(&a.data_type), Some(SourceType::Padded(_))),
            other => other.is_approximate() && a.data_type.digits().is_some(),
        },
        _ => false,
    }
}

/// Whether a computed decimal is compared with zero. A job's type would round `1e-12 * 1e-12` to that,
/// and its readers would get a notice in place of the right result.
fn tests_lossy_sign(name: &str, args: &[Operand]) -> bool {
    let is_zero = |it: &Operand| {
        let number = it.expr.as_literal().filter(|it| !it.is_null());
        it.expr.data_type.digits().is_some() && number.is_some_and(|it| it.as_digits() == 0)
    };
    let is_rounded = |it: &Operand| {
        it.form.is_some() && it.course.is_none() && numeric::may_be_rounded(&it.expr.data_type)
    };
    COMPARISONS.contains(&name) && args.iter().any(is_zero) && args.iter().any(is_rounded)
}

/// Returns the column that a bare `pi` names. The parser has read it as Flink's constant.
fn column_pi(scope: &Scope, term: &Term) -> Option<Term> {
    if !matches!(&term.kind, TermKind::Call(call) if call.name == "PI" && call.written.is_none()) {
        return None;
    }
    let mut columns = scope
        .bindings
        .iter()
        .chain(scope.outer.iter().flat_map(|it| &it.bindings));
    let column = columns.find(|it| it.name.eq_ignore_ascii_case("pi"))?;
    Some(Term {
        kind: TermKind::Name(column.name.clone()),
        ..term.clone()
    })
}

/// Returns a literal with an exponent as the `numeric` that it is in a query, if a column can hold it.
fn exact_literal(expr: &Expr) -> Option<Expr> {
    let value = expr
        .as_literal()
        .filter(|_| expr.data_type == DataType::Double)?;
    let text = value.as_double().to_string();
    let digits = text.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.len() > 19 || fraction.len() > 17 {
        return None;
    }
    let scale = u8::try_from(fraction.len()).ok()?;
    let precision = u8::try_from(whole.len()).ok()? + scale;
    let exact = decimal::parse(&text, (precision, scale))??;
    Some(Expr::literal(
        exact.into(),
        DataType::Decimal(precision, scale),
    ))
}

/// Returns a source type that the dialect takes for text.
pub(super) fn hidden_type(expr: &Expr) -> Option<SourceType> {
    SourceType::within(&expr.data_type).filter(|it| {
        matches!(
            it,
            SourceType::Enum(_)
                | SourceType::Caseless
                | SourceType::Label
                | SourceType::Inet
                | SourceType::Opaque
                | SourceType::Ambiguous
        )
    })
}

pub(super) fn returns_rows(term: &Term) -> bool {
    RETURNING_ROWS.contains(&term.function())
        || documents::RETURNING_ROWS.contains(&term.function())
}

impl Operand {
    fn sql(&self, is_guarded: bool, columns: &mut Vec<Expr>) -> String {
        match &self.form {
            Some((template, args))
                if is_guarded || self.is_lossy || self.expr.as_literal().is_some() =>
            {
                write(template, args, is_guarded, columns)
            }
            _ => {
                columns.push(self.expr.clone());
                format!("c{}", columns.len() - 1)
            }
        }
    }
}

/// Fills a template, and adds the expressions that it reads to `columns`.
pub(super) fn write(
    template: &str,
    args: &[Operand],
    is_guarded: bool,
    columns: &mut Vec<Expr>,
) -> String {
    let is_lazy = LAZY.iter().any(|it| {
        template
            .split([' ', '('])
            .any(|word| word.eq_ignore_ascii_case(it))
    });
    let texts = args
        .iter()
        .enumerate()
        .map(|(at, it)| it.sql(is_guarded || (is_lazy && at > 0), columns));
    spelling::fill(template, &Vec::from_iter(texts))
}

impl Planner<'_> {
    /// Returns the kind of the dialect's function that a term calls. Those of the script hide them.
    pub(super) fn function_kind(&self, term: &Term) -> Option<FunctionKind> {
        let kind = self
            .cluster
            .dialect()?
            .functions()
            .get(&term.function().to_lowercase());
        kind.copied().filter(|_| !self.is_of_script(term))
    }

    fn is_of_script(&self, term: &Term) -> bool {
        self.functions.contains_key(term.function())
            || self.flink_function(term, Usage::Scalar).is_some()
    }

    pub(super) fn compile(&self, sql: String, columns: &[Expr]) -> Result<Compiled, String> {
        let (dialect, zone) = (
            self.cluster
                .dialect()
                .ok_or("this is not supported in this job")?,
            self.plan.settings.zone,
        );
        let types = Vec::from_iter(columns.iter().map(|it| it.data_type.clone()));
        let (data_type, evaluate) = dialect.compile(&sql, &types, zone)?;
        let text = if zone == Zone::UTC {
            sql
        } else {
            format!("{sql} AT {zone:?}")
        };
        Ok(Compiled {
            text,
            data_type,
            evaluate,
        })
    }

    /// Binds a template of the dialect.
    pub(super) fn computed(&self, template: &str, args: &[Operand]) -> Result<Expr, String> {
        let mut columns = Vec::new();
        let sql = write(template, args, false, &mut columns);
        self.compile(sql, &columns)?.scalar(columns)
    }

    /// Resolves a term of a statement that has a dialect.
    pub(super) fn operand(&mut self, scope: &mut Scope, term: &Term) -> Result<Operand> {
        if let Some(test) = null_test(term) {
            return self.tested(scope, term, test);
        } else if let Some(column) = column_pi(scope, term) {
            return self.operand(scope, &column);
        }
        let is_plain = match &term.kind {
            TermKind::Call(call) => {
                let has_clauses = call.over.is_some()
                    || call.distinct
                    || call.filter.is_some()
                    || !call.order.is_empty();
                let is_streaming =
                    is_only_in_streams(&call.name) && self.function_kind(term).is_none();
                let is_computed = scope
                    .computed
                    .contains_key(&(term.position, call.name.clone()));
                !(has_clauses
                    || is_streaming
                    || is_computed
                    || self.is_aggregate(term)
                    || self.is_of_script(term))
            }
            _ => !self.plan.settings.has_legacy_casts,
        };
        let Some((_, args, _)) = spelling::operation(term).filter(|_| is_plain) else {
            let mut expr = self.resolve_without_dialect(scope, term)?;
            if matches!(term.kind, TermKind::Literal(_)) {
                expr = exact_literal(&expr).unwrap_or(expr);
            }
            // The default of these functions becomes a result.
            if ["LAG", "LEAD"].contains(&term.function()) && term.args.len() == 3 {
                self.cluster.mixed_scales.terms.push(term.position);
            }
            let text =
                spelling::literal(&expr).filter(|_| matches!(term.kind, TermKind::Literal(_)));
            return Ok(Operand {
                has_lost_scale: text.is_none()
                    && (has_variable_scale(&expr.data_type) || self.mixes_scales(term, &expr)),
                form: text.map(|it| (it, Vec::new())),
                ..expr.into()
            });
        };
        if let Some(now) = self.current_time(term).at(term.position)? {
            return Ok(Operand {
                course: Some(self.course_of_now()),
                ..now.into()
            });
        } else if returns_rows(term) {
            return self.selected_elements(scope, term).map(Operand::from);
        }

        let args = self.operands(scope, args)?;
        self.applied(scope, term, args)
    }

    /// Applies the operation of a call or a cast to its operands.
    pub(super) fn applied(
        &mut self,
        scope: &Scope,
        term: &Term,
        mut args: Vec<Operand>,
    ) -> Result<Operand> {
        let (name, _, template) =
            spelling::operation(term).expect("only an operation has operands");
        // `CASE (a, b) WHEN` compares rows as values, in which NULLs are equal.
        if name == "IN" && term.args[0].function() == "ROW" && term.position > term.args[0].position
        {
            args.iter_mut().for_each(|it| it.form = None);
        }
        self.cluster
            .plain_text
            .check(term, &mut args)
            .at(term.position)?;
        self.type_literals(name, term, &mut args)
            .at(term.position)?;
        let (expr, is_writable) = self
            .operation(scope, term, (name, &template), &args)
            .at(term.position)?;
        let course = self.course(name, &args);
        if let Some(course) = course
            && let Some(timed) = self
                .with_clock((name, course), term, &expr, &args)
                .at(term.position)?
        {
            return Ok(timed);
        }
        if CHOOSING.contains(&name)
            && name != "NULLIF"
            && scales::differ(args.iter().map(|it| &it.expr))
        {
            self.cluster.mixed_scales.terms.push(term.position);
        }

        let chooses_scale =
            CHOOSING.contains(&name) && args.iter().any(|it| it.expr.data_type.scale() > 0);
        let is_lossy = match &expr.data_type {
            DataType::Time(_) => true,
            DataType::Decimal(..) | DataType::Array(_) => {
                has_variable_scale(&expr.data_type)
                    || chooses_scale
                    || args.iter().any(|it| it.is_lossy)
            }
            _ => name == "ROW",
        };
        let is_writable = is_writable
            && !scope.keys.contains(&expr)
            && args.iter().all(|it| hidden_type(&it.expr).is_none());
        let inherits_loss = !scales::sets_scale(term) && args.iter().any(|it| it.has_lost_scale);
        let is_stored_lossy =
            !is_writable && (has_variable_scale(&expr.data_type) || self.mixes_scales(term, &expr));
        Ok(Operand {
            has_lost_scale: scales::element(&expr.data_type).scale() > 0
                && (inherits_loss || is_stored_lossy),
            expr,
            form: is_writable.then_some((template, args)),
            is_lossy,
            course,
        })
    }

    pub(super) fn operands(&mut self, scope: &mut Scope, terms: &[Term]) -> Result<Vec<Operand>> {
        terms.iter().map(|it| self.operand(scope, it)).collect()
    }

    /// Lets the dialect read the quoted literals that are compared with a time or an interval.
    fn type_literals(&self, name: &str, term: &Term, args: &mut [Operand]) -> Result<(), String> {
        let compares = COMPARISONS.contains(&name)
            || ["IN", "NULLIF", "IS DISTINCT FROM", "COALESCE", "CASE"].contains(&name);
        let mut exprs = args.iter().filter(|_| compares).map(|it| &it.expr);
        let to = match name {
            "IN" => exprs.find_map(|it| temporal_name(&it.data_type)),
            _ => widest_temporal(exprs),
        };
        for (arg, term) in args.iter_mut().zip(&term.args) {
            if let (Some(to), TermKind::Literal(_), DataType::String) =
                (to, &term.kind, &arg.expr.data_type)
            {
                arg.expr =
                    self.computed(&format!("CAST({{0}} AS {to})"), std::slice::from_ref(arg))?;
            }
        }
        Ok(())
    }

    /// Gives text the type of a date or a time beside it, and a `TIME` that of a computed time.
    pub(super) fn align_times(&self, exprs: &mut [Expr]) -> Result<(), String> {
        let to = widest_temporal(exprs.iter());
        if let (Some(to), Some(_)) = (to, self.cluster.dialect()) {
            for expr in exprs
                .iter_mut()
                .filter(|it| matches!(it.data_type, DataType::String | DataType::Time(_)))
            {
                *expr = self.computed(&format!("CAST({{0}} AS {to})"), &[expr.clone().into()])?;
            }
        }
        Ok(())
    }

    /// Binds a call or a cast. Also returns whether the dialect may be asked for it.
    fn operation(
        &mut self,
        scope: &Scope,
        term: &Term,
        (name, template): (&str, &str),
        args: &[Operand],
    ) -> Result<(Expr, bool), String> {
        let exprs = Vec::from_iter(args.iter().map(|it| it.expr.clone()));
        let is_opaque = exprs.iter().any(|it| self.is_unknown(it));
        let is_own_operator = match &term.kind {
            TermKind::Call(call) => {
                call.written.is_none() || CHOOSING.contains(&name) || name == "ROW"
            }
            TermKind::Cast(to, _) => {
                to.data_type.is_numeric()
                    && exprs[0].data_type.is_numeric()
                    && !has_variable_scale(&to.data_type)
            }
            TermKind::Literal(it) if matches!(it.data_type, DataType::Time(4..)) => false,
            _ => term
                .constant(&DataType::IntervalMillis)
                .or(term.constant(&DataType::IntervalMonths))
                .is_none(),
        };
        let is_lossy = exprs
            .iter()
            .any(|it| matches!(it.data_type, DataType::Time(_)));
        // Only the dialect compares rows member by member.
        let takes_rows = term
            .args
            .iter()
            .any(|it| it.function() == "ROW" && name != "ROW" && !CHOOSING.contains(&name));
        // Only the engine's own functions keep the time attributes that windows need.
        let keeps_time = !self.cluster.is_timeless_job()
            && (exprs.is_empty()
                || exprs.iter().any(|it| it.data_type.is_timestamp())
                || !matches!(term.kind, TermKind::Call(_)));
        let prefers_own = is_opaque
            || (!takes_rows
                && !tests_lossy_sign(name, args)
                && !differs_in_engine(term, &exprs)
                && (keeps_time
                    || !self.cluster.keeps_decimals()
                    || (is_own_operator && !is_lossy)));

        if self.needs_value_of_document(term, name, &exprs) {
            return Ok((self.apply_dialect(name, template, args)?, true));
        }
        let own = self.apply_own(scope, term, exprs);
        if prefers_own && own.is_ok() {
            return own.map(|it| (it, true));
        }
        match self.apply_dialect(name, template, args) {
            Ok(mut expr) => {
                if let TermKind::Cast(to, _) = &term.kind
                    && to.data_type.is_timestamp()
                {
                    expr.data_type = to.data_type.clone();
                }
                Ok((expr, true))
            }
            Err(cause) => own.map(|it| (it, false)).or(Err(cause)),
        }
    }

    /// Whether an operation gets a `jsonb` of a JSON topic, whose quotes the engine would take for text.
    fn needs_value_of_document(&self, term: &Term, name: &str, args: &[Expr]) -> bool {
        let takes_text = match &term.kind {
            TermKind::Cast(to, false) => {
                to.data_type.is_numeric() || to.data_type == DataType::Boolean
            }
            TermKind::Call(call) if call.written.is_some() => {
                !CHOOSING.contains(&name) && self.function_kind(term).is_some()
            }
            _ => ["LIKE", "SIMILAR", "LOWER"].contains(&name),
        };
        let mut tables = self.plan.sources.iter().map(|it| &it.table.options);
        takes_text
            && (args.iter()).any(|it| SourceType::of(&it.data_type) == Some(SourceType::Jsonb))
            && tables.any(|it| it.iter().any(|it| it.0 == documents::DOCUMENTS))
    }

    fn apply_dialect(&self, name: &str, template: &str, args: &[Operand]) -> Result<Expr, String> {
        let hidden = args.iter().find_map(|it| hidden_type(&it.expr));
        hidden
            .iter()
            .try_for_each(|it| source_types::check_as_text(name, it))?;
        let mut expr = self.computed(template, args)?;
        if let Some(source) = hidden
            .filter(|_| name == "[:]" || (name.starts_with("ARRAY") && name != "ARRAY_TO_STRING"))
        {
            expr.data_type = source.tagged(&expr.data_type);
        }

        let is_text = *scales::element(&SourceType::untagged(&expr.data_type)) == DataType::String
            && !matches!(
                SourceType::within(&expr.data_type),
                Some(SourceType::Interval | SourceType::Time)
            );
        if is_text && name != "ARROW_TYPEOF" && args.iter().any(|it| it.has_lost_scale) {
            return Err(LOST_SCALE.to_owned());
        } else if (name == VERBATIM || name == "CAST") && expr.children().is_empty() {
            expr.eval(
                &[],
                &mut flow_expr::Context::new(self.plan.settings.zone, 0),
            )?;
        }
        Ok(expr)
    }

    /// Returns the array of a function that [returns rows](returns_rows).
    pub(super) fn elements(&mut self, scope: &mut Scope, term: &Term) -> Result<Expr> {
        if let ("UNNEST", [array]) = (term.function(), &term.args[..]) {
            return self.bind(scope, array);
        }
        let args = self.operands(scope, &term.args)?;
        args.iter()
            .try_for_each(super::clock::check_settled)
            .at(term.position)?;
        let template = format!(
            "{}({})",
            term.function().to_lowercase(),
            spelling::list(0..args.len())
        );
        scope.grouped(
            &self.computed(&template, &args).at(term.position)?,
            term.position,
        )
    }

    /// Multiplies the scope's rows by those of a function in the select list.
    fn selected_elements(&mut self, scope: &mut Scope, term: &Term) -> Result<Expr> {
        let misplaced = || {
            format!(
                "a job cannot call {} here; call it in FROM",
                term.function().to_lowercase()
            )
        };
        std::mem::take(&mut scope.may_multiply)
            .then_some(())
            .ok_or_else(misplaced)
            .at(term.position)?;
        let (array, rows) = (self.elements(scope, term)?, scope.rows(term.position)?);
        let has_fields = matches!(SourceType::untagged(&array.data_type), DataType::Array(it) if matches!(*it, DataType::Row(_)));
        let node = self.unnest(rows, array, false, false).at(term.position)?;
        scope.node = Some(node);
        let is_single = !has_fields && self.width(node) == self.width(rows) + 1;
        is_single
            .then(|| self.column(node, self.width(rows)))
            .ok_or_else(misplaced)
            .at(term.position)
    }
}
