//! Plans comparisons with the current time. Each row is copied for the [periods](flow_expr::clock)
//! in which they are constant, and an operator shows each copy during its period.

use flow_expr::Expr;
use flow_expr::clock::{self, Course};
use flow_model::{DataType, SourceType, Zone};
use flow_plan::{Keyed, Node, Operator};

use super::Planner;
use super::dialect::{COMPARISONS, Operand};
use super::rewrite::{all_of, conjuncts};
use crate::ast::Term;

const REFUSAL: &str = "a view can use the current time only in a comparison that changes once, such as made > now() - interval '1 hour', and not in the ON of an outer join or across a subquery; compute anything else from it in the query that reads the view";

/// Fails for a value that would change all the time.
pub(super) fn check_settled(operand: &Operand) -> Result<(), &'static str> {
    if operand.course.is_some() {
        Err(REFUSAL)
    } else {
        Ok(())
    }
}

/// Whether a result only rises or only falls with the argument `at`, of the type `from`.
fn is_monotonic(name: &str, term: &Term, (at, from): (usize, &DataType), to: &DataType) -> bool {
    match name {
        "+" | "-" | "*" | "NEGATE" | "DATE" | "COALESCE" | "GREATEST" | "LEAST" => true,
        "/" | "FLOOR" | "CEIL" | "ROUND" | "TRUNC" | "TO_TIMESTAMP" | "TO_UNIXTIME" => at == 0,
        "DATE_TRUNC" | "DATE_BIN" | "TIMEZONE" => at == 1,
        "CAST" => to.is_timestamp() || to.is_numeric() || *to == DataType::Date,
        "EXTRACT" | "DATE_PART" => match term.text_at(0).to_uppercase().as_str() {
            "DAY" | "DAYS" => SourceType::of(from) == Some(SourceType::Interval),
            unit => ["EPOCH", "YEAR"].contains(&unit),
        },
        _ => false,
    }
}

impl Planner<'_> {
    /// Binds `now()` or one of its siblings, if the term is one.
    pub(super) fn current_time(&self, term: &Term) -> Result<Option<Expr>, String> {
        let cast = |template| self.computed(template, &[clock::now()?.into()]).map(Some);
        match term.function() {
            _ if !self.cluster.is_timeless_job() || !term.args.is_empty() => Ok(None),
            "NOW" | "CURRENT_TIMESTAMP" => clock::now().map(Some),
            "CURRENT_DATE" | "TODAY" => cast("CAST({0} AS date)"),
            "LOCALTIMESTAMP" => cast("CAST({0} AS timestamp)"),
            _ => Ok(None),
        }
    }

    pub(super) fn course_of_now(&self) -> Course {
        match self.plan.settings.zone {
            Zone::Fixed(_) => Course::Steady,
            Zone::Region(_) => Course::Calendar,
        }
    }

    /// Returns how the result of an operation follows the clock, if one of its arguments does.
    pub(super) fn course(&self, name: &str, args: &[Operand]) -> Option<Course> {
        let course = args.iter().filter_map(|it| it.course).max()?;
        let may_have_months = |it: &Operand| {
            let test = || {
                self.computed(
                    "extract(year FROM {0}) = 0 AND extract(month FROM {0}) = 0",
                    std::slice::from_ref(it),
                )
            };
            let data_type = &it.expr.data_type;
            (matches!(data_type, DataType::IntervalMonths | DataType::String)
                || *data_type == SourceType::Interval.data_type())
                && !test().is_ok_and(|it| it.as_literal().is_some_and(flow_model::Value::is_true))
        };
        let steps_back =
            name == "TIMEZONE" || (["+", "-"].contains(&name) && args.iter().any(may_have_months));
        Some(if steps_back { Course::Calendar } else { course })
    }

    /// Returns a number that follows the clock in a type that it fits at all times, since it is
    /// computed for distant ones too.
    fn widened(&self, name: &str, expr: &Expr, args: &[Operand]) -> Result<Option<Expr>, String> {
        let to = match expr.data_type {
            DataType::TinyInt | DataType::SmallInt | DataType::Int => "bigint".to_owned(),
            DataType::Decimal(..30, scale) if name == "CAST" => format!("numeric(38, {scale})"),
            _ => return Ok(None),
        };
        let value = if name == "CAST" {
            args[0].clone()
        } else {
            expr.clone().into()
        };
        self.computed(&format!("CAST({{0}} AS {to})"), &[value])
            .map(Some)
    }

    /// Checks an operation whose argument follows the clock, and returns what replaces it.
    pub(super) fn with_clock(
        &self,
        (name, course): (&str, Course),
        term: &Term,
        expr: &Expr,
        args: &[Operand],
    ) -> Result<Option<Operand>, String> {
        let mut timed = args
            .iter()
            .enumerate()
            .filter(|it| clock::is_read(&it.1.expr));
        let (Some((at, only)), None) = (timed.next(), timed.next()) else {
            return Err(REFUSAL.to_owned());
        };
        let tests = match name {
            "=" | "<>" => {
                let test = |name: &str| {
                    let own = self.built_in(name, args.iter().map(|it| it.expr.clone()).collect());
                    own.or_else(|_| self.computed(&format!("{{0}} {name} {{1}}"), args))
                };
                vec![test("<")?, test(">")?]
            }
            _ if COMPARISONS.contains(&name) => vec![expr.clone()],
            _ if is_monotonic(name, term, (at, &only.expr.data_type), &expr.data_type) => {
                let mut wide = self.widened(name, expr, args)?.map(Operand::from);
                if let Some(wide) = &mut wide {
                    wide.course = Some(course);
                }
                return Ok(wide);
            }
            _ => return Err(REFUSAL.to_owned()),
        };
        Ok(Some(clock::timed(expr.clone(), tests, course)?.into()))
    }

    /// Adds a filter or a projection if it reads the clock.
    pub(super) fn add_timed(&mut self, node: &Node) -> Option<usize> {
        let mut input = *node.inputs.first()?;
        let width = self.width(input);
        match &node.operator {
            Operator::Filter(condition) if clock::is_read(condition) => {
                let (timed, plain): (Vec<_>, Vec<_>) =
                    conjuncts(condition).into_iter().partition(clock::is_read);
                input = self.filter(input, plain);
                let shown = self.during(input, &timed, all_of(timed.clone()));
                Some(self.truncate(shown, width))
            }
            Operator::Project(exprs) if exprs.iter().any(clock::is_read) => {
                let shown = self.during(input, exprs, None);
                let names = node.columns.iter().map(|it| it.name.clone());
                Some(
                    self.project(
                        shown,
                        names
                            .zip(exprs.iter().map(|it| clock::at(it, width)))
                            .collect(),
                    ),
                )
            }
            _ => None,
        }
    }

    /// Appends the current period of `exprs` to each row, and keeps it while `condition` holds.
    fn during(&mut self, input: usize, exprs: &[Expr], condition: Option<Expr>) -> usize {
        let (width, periods) = (
            self.width(input),
            clock::periods(exprs, self.plan.settings.zone),
        );
        let copies = periods
            .and_then(|it| self.unnest(input, it, false, false))
            .expect("the periods are an array");
        let kept = self.filter(
            copies,
            condition.iter().map(|it| clock::at(it, width)).collect(),
        );
        let start = flow_plan::Time {
            column: width,
            clock: flow_plan::Clock::Processing,
        };
        let mut node = self.keyed(&[kept], vec![vec![width, width + 1]], Keyed::During(start));
        node.updates = true;
        node.unique_keys.clone_from(&self.node(input).unique_keys);
        self.add(node)
    }

    /// Fails if an operator before `result` reads the clock, and cannot follow it.
    pub(super) fn check_clock(&self, result: usize) -> Result<(), &'static str> {
        let feeding = self
            .plan
            .nodes
            .iter()
            .zip(self.plan.reachable(|it| it == result));
        let is_left = feeding
            .filter(|it| it.1)
            .any(|(node, _)| match &node.operator {
                Operator::Keyed {
                    logic: Keyed::Join(join),
                    ..
                } => join.condition.iter().any(clock::is_read),
                Operator::Unnest(array, _) => clock::is_read(array),
                _ => false,
            });
        if is_left { Err(REFUSAL) } else { Ok(()) }
    }
}
