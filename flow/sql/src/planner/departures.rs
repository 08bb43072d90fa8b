//! Notes where a job that keeps the rules of release 0.5.0 can give other results than its query.
//!
//! Each rule that changes a result calls [`Planner::note_departure`] beside its switch. Comparing the
//! plans of both rules would not do, because they differ for nearly all statements, also where both
//! are right. What depends on the source types or on the whole plan is left to the runtime.

use flow_expr::{Expr, common_type, numeric};
use flow_model::dialect::is_built_row;
use flow_model::{DataType, Value};
use flow_plan::{Keyed, Node, Operator, Position, Reducer};

use super::Planner;
use super::bind::{Scope, fields};
use super::cluster::Rules;
use crate::ast::{Term, TermKind};

/// What the statements with those rules have shown so far.
#[derive(Clone, Default)]
pub(super) struct Departures {
    /// Whether a result can differ.
    pub(super) are_found: bool,
    /// Whether a total appears only with the first row of its input.
    pub(super) has_late_total: bool,
    /// The sinks of those statements.
    pub(super) sinks: Vec<usize>,
    /// Whether a quotient or an average is a double, and a `numeric` in PostgreSQL.
    has_quotient: bool,
    /// The places of those that divide by a whole number once, so that their whole part is right.
    simple_quotients: Vec<Position>,
}

fn is_whole(number: &Expr) -> bool {
    let unit = 10_i128.pow(number.data_type.scale().into());
    let constant = number.as_literal();
    unit == 1 || constant.is_some_and(|it| it.as_digits() % unit == 0)
}

fn may_be_nan(value: &Expr) -> bool {
    match value.as_literal() {
        Some(it) => it.as_double().is_nan() || it.as_str().eq_ignore_ascii_case("nan"),
        None => value.data_type.is_approximate(),
    }
}

fn type_of_all(exprs: &[Expr]) -> Option<DataType> {
    let mut types = exprs.iter().map(|it| &it.data_type);
    types.try_fold(DataType::Null, |all, it| common_type(&all, it))
}

/// Returns the type that PostgreSQL gives to values of which one becomes a result.
fn united_type(exprs: &[Expr]) -> Option<DataType> {
    let mut united = exprs.to_vec();
    numeric::unify(&mut united).ok()?;
    type_of_all(&united)
}

/// Whether the common type of such values is another one in PostgreSQL.
pub(super) fn unite_otherwise(exprs: &[Expr]) -> bool {
    united_type(exprs) != type_of_all(exprs)
}

/// Whether a `real` meets an integer that it may not hold. PostgreSQL compares them as doubles.
pub(super) fn compare_otherwise(exprs: &[Expr]) -> bool {
    let has = |wanted: DataType| exprs.iter().any(|it| it.data_type == wanted);
    has(DataType::Float) && (has(DataType::Int) || has(DataType::BigInt))
}

/// Whether uniting from the left makes an exact number a `real` before it becomes a double.
fn passes_through_real(exprs: &[Expr]) -> bool {
    let double = exprs.iter().position(|it| it.data_type == DataType::Double);
    let before = &exprs[..double.unwrap_or(0)];
    before.iter().any(|it| it.data_type == DataType::Float)
        && before.iter().any(|it| it.data_type.digits().is_some())
}

/// Whether the default of `LAG` or `LEAD` needs another type than the value has.
fn widens(value: &Expr, default: &Expr) -> bool {
    let own = &value.data_type;
    let is_small_constant = default.as_literal().is_some() && default.data_type == DataType::Int;
    !(is_small_constant && own.is_numeric())
        && united_type(&[value.clone(), default.clone()]).is_some_and(|it| it != *own)
}

fn is_outer_join(node: &Node) -> bool {
    matches!(
        &node.operator,
        Operator::Keyed { logic: Keyed::Join(join), .. } if join.kind.keeps(0) || join.kind.keeps(1)
    )
}

impl Planner<'_> {
    pub(super) fn has_earlier_rules(&self) -> bool {
        self.cluster.rules != Rules::Flink && !self.cluster.is_exact()
    }

    /// Notes that the result `can_differ` if the statement has the rules of release 0.5.0.
    pub(super) fn note_departure(&mut self, can_differ: bool) {
        if can_differ && self.has_earlier_rules() {
            self.cluster.departures.are_found = true;
        }
    }

    /// Notes a total that `is_missing` while `input` has no rows. If those are never deleted, the
    /// running job can tell when that ends.
    pub(super) fn note_total(&mut self, input: usize, is_missing: bool) {
        if is_missing && self.cluster.rules == Rules::Query && self.has_earlier_rules() {
            self.note_departure(self.node(input).updates);
            self.cluster.departures.has_late_total = true;
        }
    }

    /// Looks at the rows of `VALUES`, or at the parts of a `UNION`, which `are_pairwise` united.
    pub(super) fn note_union(&mut self, rows: &[Vec<Expr>], are_pairwise: bool) {
        if !self.has_earlier_rules() {
            return;
        }
        for at in 0..rows.first().map_or(0, Vec::len) {
            let column = Vec::from_iter(rows.iter().filter_map(|it| it.get(at).cloned()));
            self.note_departure(
                unite_otherwise(&column) || (are_pairwise && passes_through_real(&column)),
            );
        }
    }

    fn note_quotient(&mut self, term: &Term, is_simple: bool) {
        let departures = &mut self.cluster.departures;
        departures.has_quotient = true;
        if is_simple {
            departures.simple_quotients.push(term.position);
        }
    }

    /// Looks at a scalar call or a cast.
    pub(super) fn note_operation(&mut self, scope: &Scope, term: &Term, args: &[Expr]) {
        if !self.has_earlier_rules() {
            return;
        }
        let types = || args.iter().map(|it| &it.data_type);
        if let ("/", [_, divisor]) = (term.function(), args) {
            // An operation has the place of its left operand, which may be a quotient too.
            let simple = &mut self.cluster.departures.simple_quotients;
            simple.retain(|it| *it != term.position);
            if types().all(|it| it.digits().is_some()) && !types().all(DataType::is_integer) {
                self.note_quotient(term, is_whole(divisor));
            }
        }
        // A double's half is rounded to the even integer, and that of a `numeric` away from zero.
        let may_be_quotient =
            |it: &Expr| self.cluster.departures.has_quotient && it.data_type == DataType::Double;

        let can_differ = match (&term.kind, term.function(), args) {
            // PostgreSQL keeps six digits of a `real`.
            (TermKind::Cast(to, _), _, [value]) => {
                (to.data_type.is_integer() && may_be_quotient(value))
                    || (value.data_type == DataType::Float
                        && matches!(to.data_type, DataType::Decimal(..)))
            }
            (_, "ROUND", [value]) => may_be_quotient(value),
            // As doubles, `0.3 / 0.1` is less than 3.
            (_, "FLOOR" | "CEIL" | "CEILING", [value]) => {
                let (inner, simple) = (&term.args[0], &self.cluster.departures.simple_quotients);
                may_be_quotient(value)
                    && !(["/", "AVG"].contains(&inner.function())
                        && simple.contains(&inner.position))
            }
            // The engine's own `IN` does not find NaN.
            (_, "IN", [value, list @ ..]) => {
                types().any(DataType::is_approximate)
                    && may_be_nan(value)
                    && list.iter().any(may_be_nan)
            }
            // The test that `IGNORE NULLS` implies precedes its value, and is about the row itself.
            (_, "IS NULL", [value]) if term.position >= term.args[0].position => {
                term.args[0].function() == "ROW"
                    || is_built_row(fields(value).iter().map(|it| it.0.as_str()))
            }
            // The result is no integer, so its quotients have fractions.
            (_, "NULLIF", [a, b]) => {
                a.data_type.is_integer() && b.data_type.is_numeric() && !b.data_type.is_integer()
            }
            // Flink's constant hides a column.
            (TermKind::Call(call), "PI", []) if call.written.is_none() => {
                let outer = scope.outer.iter().flat_map(|it| &it.bindings);
                let mut columns = scope.bindings.iter().chain(outer);
                columns.any(|it| it.name.eq_ignore_ascii_case("pi"))
            }
            _ => false,
        };
        self.note_departure(can_differ);
    }

    /// Looks at an aggregate or a window function, before its arguments are converted.
    pub(super) fn note_aggregate(&mut self, term: &Term, reducer: Reducer, args: &[Expr]) {
        if !self.has_earlier_rules() {
            return;
        }
        if let (Reducer::Avg, [value]) = (reducer, args)
            && value.data_type.digits().is_some()
        {
            self.note_quotient(term, is_whole(value));
        }
        if let (Reducer::Lag | Reducer::Lead, [value, offset, default @ ..]) = (reducer, args) {
            let is_fixed = matches!(offset.as_literal(), Some(Value::Int(0..)));
            self.note_departure(!is_fixed || default.iter().any(|it| widens(value, it)));
        }
    }

    /// Notes a `count(table.*)`, which also counts the rows that an outer join has filled with NULLs.
    pub(super) fn note_count_of_table(&mut self) {
        self.note_departure(self.plan.nodes.iter().any(is_outer_join));
    }
}
