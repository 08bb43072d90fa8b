//! Plans the aggregates of queries that the engine lacks.
//!
//! One that follows from sums or extremes is made of those, so a change costs the same in any group.
//! For any other, the engine keeps the arguments, and the dialect computes each changed group again.

use flow_expr::dialect::{Arrangement, packed};
use flow_expr::{Expr, ExprKind, source_types};
use flow_model::dialect::FunctionKind;
use flow_model::{DataType, SourceType};
use flow_plan::{Aggregate, Reducer};

use super::bind::Scope;
use super::dialect::{Operand, hidden_type, write};
use super::graph::Named;
use super::group::reducer;
use super::{Planner, Rules, spelling};
use crate::ast::{Call, Term, TermKind};
use crate::{At, Result};

/// The months, the days and the microseconds of an interval.
const INTERVAL_PARTS: [&str; 3] = [
    "extract(year FROM {0}) * 12 + extract(month FROM {0})",
    "extract(day FROM {0})",
    "(extract(hour FROM {0}) * 60 + extract(minute FROM {0})) * 60000000 + extract(microseconds FROM {0})",
];
const INTERVAL_OF_PARTS: &str =
    "CAST({0} || ' months ' || {1} || ' days ' || {2} || ' microseconds' AS interval)";

/// The engine's calls for one aggregate, each with its argument.
#[derive(Default)]
struct Parts(Vec<(Reducer, Expr, DataType)>);

impl Parts {
    /// Adds a call, and returns its result.
    fn add(&mut self, reducer: Reducer, argument: Expr) -> Expr {
        let data_type = match reducer {
            Reducer::VarPop => Some(DataType::String),
            _ => reducer.result_type(std::slice::from_ref(&argument.data_type)),
        };
        let data_type = data_type.expect("the argument was checked");
        self.0.push((reducer, argument, data_type.clone()));
        Expr::column(self.0.len() - 1, data_type)
    }
}

impl Planner<'_> {
    /// Whether a term calls a built-in aggregate.
    pub(super) fn is_aggregate(&self, term: &Term) -> bool {
        reducer(term).is_some() || self.function_kind(term) == Some(FunctionKind::Aggregate)
    }

    /// Returns the engine's calls for an aggregate, and its value as an expression over their
    /// results. Adds their arguments to `items`, a projection of `input`.
    pub(super) fn aggregate_calls(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        input: usize,
        items: &mut Vec<Named>,
    ) -> Result<(Vec<Aggregate>, Expr)> {
        let call = match &term.kind {
            TermKind::Call(call) if self.needs_dialect(scope, term, call)? => call,
            _ => {
                let call = self.aggregate_call(scope, term, input, items)?;
                let result = self.aggregate_result(&call, 0).at(term.position)?;
                return Ok((vec![call], result));
            }
        };
        let mut args = Vec::new();
        for (at, term) in term.args.iter().enumerate() {
            let expr = self.bind(scope, term)?;
            let is_constant = expr.as_literal().is_some() && (at > 0 || call.is_within_group);
            args.push(if is_constant {
                self.operand(scope, term)?
            } else {
                expr.into()
            });
        }
        let keys = self.bind_all(scope, call.order.iter().map(|it| &it.term))?;
        let directions = call.order.iter().map(|it| (it.descending, it.nulls_first));
        let mut order = Vec::from_iter(keys.into_iter().zip(directions));
        if order.is_empty() && call.over.is_none() && !call.distinct {
            let directions = scope.order.iter().map(|it| (it.descending, it.nulls_first));
            order.extend(
                self.inherited_keys(scope, input)
                    .into_iter()
                    .zip(directions),
            );
        }

        let mut parts = Parts::default();
        let keeps_arrival = call.over.is_some() || (order.is_empty() && !self.node(input).updates);
        let result = match self.composed(call, &args, &mut parts).at(term.position)? {
            Some(result) => result,
            None => self
                .collected(call, args, order, |row| {
                    parts.add(
                        if keeps_arrival {
                            Reducer::ArrayAgg
                        } else {
                            Reducer::Collect
                        },
                        row,
                    )
                })
                .at(term.position)?,
        };
        let filter = self
            .bind_filter(scope, call)?
            .map(|it| self.place(input, items, it));
        let calls = parts
            .0
            .into_iter()
            .map(|(reducer, argument, data_type)| Aggregate {
                filter,
                scale: argument.data_type.scale(),
                ..Aggregate::new(reducer, vec![self.place(input, items, argument)], data_type)
            });
        Ok((calls.collect(), result))
    }

    fn needs_dialect(&mut self, scope: &mut Scope, term: &Term, call: &Call) -> Result<bool> {
        Ok(match (reducer(term), &term.args[..]) {
            _ if self.function_kind(term) != Some(FunctionKind::Aggregate) => false,
            (Some(Reducer::Count), _) => false,
            (Some(Reducer::Sum | Reducer::Avg), [value]) => {
                SourceType::of(&self.bind(scope, value)?.data_type) == Some(SourceType::Interval)
            }
            (Some(Reducer::Min | Reducer::Max), [value]) => {
                matches!(self.bind(scope, value)?.data_type, DataType::Array(_))
            }
            (own, _) => {
                own.is_none() || self.cluster.rules == Rules::Query || !call.order.is_empty()
            }
        })
    }

    /// Returns an aggregate that follows from those of the engine.
    fn composed(
        &self,
        call: &Call,
        args: &[Operand],
        parts: &mut Parts,
    ) -> Result<Option<Expr>, String> {
        let ([Operand { expr: value, .. }], false) = (args, call.distinct) else {
            return Ok(None);
        };
        let name = match call.name.as_str() {
            "STDDEV" => "STDDEV_SAMP",
            "VARIANCE" => "VAR_SAMP",
            other => other,
        };
        Ok(Some(match (name, &value.data_type) {
            ("BOOL_OR", DataType::Boolean) => parts.add(Reducer::Max, value.clone()),
            ("BOOL_AND" | "EVERY", DataType::Boolean) => parts.add(Reducer::Min, value.clone()),
            ("STDDEV_SAMP" | "STDDEV_POP" | "VAR_SAMP" | "VAR_POP", number)
                if number.is_numeric() =>
            {
                let to = if number.is_approximate() {
                    "float8"
                } else {
                    "numeric"
                };
                let template = format!(
                    "dialect_variance('{}', {{0}}, CAST({{1}} AS {to}))",
                    name.to_lowercase()
                );
                self.computed(
                    &template,
                    &[Reducer::Count, Reducer::VarPop]
                        .map(|it| parts.add(it, value.clone()).into()),
                )?
            }
            ("SUM" | "AVG", _) => {
                let mut results = Vec::new();
                for part in INTERVAL_PARTS {
                    let part = self.computed(&format!("CAST({part} AS numeric(20))"), args)?;
                    results.push(parts.add(Reducer::Sum, part).into());
                }
                results.push(parts.add(Reducer::Count, value.clone()).into());
                let divisor = if name == "AVG" { " / {3}" } else { "" };
                self.computed(&format!("{INTERVAL_OF_PARTS}{divisor}"), &results)?
            }
            ("FIRST_VALUE" | "LAST_VALUE", _) if call.over.is_some() && call.order.is_empty() => {
                let reducer = if name == "FIRST_VALUE" {
                    Reducer::FirstValue
                } else {
                    Reducer::LastValue
                };
                let row = parts.add(reducer, packed(vec![value.clone()])?);
                Expr {
                    kind: ExprKind::Field(Box::new(row), 0),
                    data_type: value.data_type.clone(),
                }
            }
            _ => return Ok(None),
        }))
    }

    /// Returns an aggregate that the dialect computes from the rows that `collect` has gathered.
    /// Each key of `order` comes with whether it descends, and whether NULL is first.
    fn collected(
        &self,
        call: &Call,
        mut args: Vec<Operand>,
        mut order: Vec<(Expr, (bool, bool))>,
        collect: impl FnOnce(Expr) -> Expr,
    ) -> Result<Expr, String> {
        let mut template = format!(
            "{}({})",
            call.name.to_lowercase(),
            spelling::list(0..args.len())
        );
        if let (true, [key]) = (call.is_within_group, &call.order[..]) {
            let direction = if key.descending { "DESC" } else { "ASC" };
            template += &format!(" WITHIN GROUP (ORDER BY {{{}}} {direction})", args.len());
            args.extend(order.pop().map(|it| Operand::from(it.0)));
        }
        let mut columns = Vec::new();
        let sql = write(&template, &args, false, &mut columns);
        let mut compiled = self.compile(sql, &columns)?;
        if let Some(source) = columns
            .first()
            .and_then(hidden_type)
            .filter(|_| call.name != "STRING_AGG")
        {
            source_types::check_as_text(&call.name, &source)?;
            compiled.data_type = source.tagged(&compiled.data_type);
        }

        let distinct = if call.distinct {
            columns.clone()
        } else {
            Vec::new()
        };
        let (mut order, mut directions): (Vec<_>, Vec<_>) = order.into_iter().unzip();
        // PostgreSQL finds the distinct values by sorting them.
        if let ([], [value]) = (&order[..], &distinct[..])
            && self.sort_key(value.clone()).is_ok()
        {
            (order, directions) = (distinct.clone(), vec![(false, false)]);
        }
        let arrangement = Arrangement {
            order: directions,
            distinct: distinct.len(),
        };
        let keys = order
            .into_iter()
            .map(|it| self.sort_key(it))
            .chain(distinct.into_iter().map(|it| self.key(it, false)));
        let row = packed(
            keys.chain(columns.into_iter().map(Ok))
                .collect::<Result<_, _>>()?,
        )?;
        compiled.aggregate(collect(row), arrangement)
    }
}
