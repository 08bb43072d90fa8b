//! `GROUP BY` and `DISTINCT`.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{AGGREGATES, Aggregate, Keyed, Position, Reducer, Role};

use super::Planner;
use super::bind::{Scope, UNGROUPED};
use super::graph::{Named, forget_time, plain};
use super::rewrite::{all_of, null, renumber};
use crate::ast::{Order, Select, Term, TermKind, Window};
use crate::{At, Result, fail};

const GROUP_WINDOWS: &[&str] = &["TUMBLE", "HOP", "SESSION"];

pub(super) fn reducer(term: &Term) -> Option<Reducer> {
    AGGREGATES
        .iter()
        .find(|(name, _)| *name == term.function())
        .map(|(_, reducer)| *reducer)
}

/// The window function of `TUMBLE_START` and its siblings, and which of start, end and time it reads.
fn window_bound(term: &Term) -> Option<(&str, usize)> {
    let (function, bound) = term
        .function()
        .split_once('_')
        .filter(|(function, _)| GROUP_WINDOWS.contains(function))?;
    Some((
        function,
        ["START", "END", "ROWTIME", "PROCTIME"]
            .iter()
            .position(|known| *known == bound)?
            .min(2),
    ))
}

/// Finds the calls that the grouping computes.
fn collect<'t>(term: &'t Term, found: &mut Vec<&'t Term>) {
    if let TermKind::Call(call) = &term.kind {
        match &call.over {
            None if reducer(term).is_some_and(|reducer| reducer != Reducer::Lag)
                || window_bound(term).is_some() =>
            {
                return found.push(term);
            }
            Some(Window::Inline {
                partition, order, ..
            }) => partition
                .iter()
                .chain(order.iter().map(|order| &order.term))
                .for_each(|term| collect(term, found)),
            _ => {}
        }
    }
    term.args.iter().for_each(|arg| collect(arg, found));
}

impl Planner<'_> {
    /// If the query aggregates, makes the groups the scope's rows.
    pub(super) fn group(
        &mut self,
        scope: &mut Scope,
        select: &Select,
        order: &[Order],
        position: Position,
    ) -> Result {
        let mut terms = Vec::new();
        let outputs = select
            .items
            .iter()
            .map(|(term, _)| term)
            .chain(&select.having)
            .chain(&select.qualify)
            .chain(order.iter().map(|order| &order.term));
        outputs.for_each(|term| collect(term, &mut terms));
        if terms.is_empty() && select.group.is_none() && select.having.is_none() {
            return Ok(());
        }
        let mut input = scope.rows(position)?;
        scope.node = None;
        let keys = select.group.iter().flatten().flat_map(|key| {
            if key.function() == "ROW" {
                &key.args[..]
            } else {
                std::slice::from_ref(key)
            }
        });
        let (windows, keys): (Vec<_>, Vec<_>) =
            keys.partition(|key| GROUP_WINDOWS.contains(&key.function()));
        let mut keys = self.bind_all(scope, keys)?;
        if let [.., window] = windows[..] {
            let (time, intervals) = window
                .args
                .split_first()
                .filter(|_| windows.len() == 1)
                .ok_or("GROUP BY takes one window, with a time attribute")
                .at(window.position)?;
            let time = self.bind(scope, time)?;
            input = self
                .windows(input, window.function(), keys.clone(), time, intervals)
                .at(window.position)?;
            keys.splice(
                ..0,
                (self.width(input) - 3..self.width(input)).map(|column| self.column(input, column)),
            );
        }
        let (mut items, mut calls, mut results) = (Vec::new(), Vec::new(), Vec::new());
        keys.into_iter()
            .for_each(|key| _ = self.place(input, &mut items, key));
        let keys: Vec<_> = items
            .iter()
            .map(|(_, key)| renumber(key, |column| UNGROUPED + column))
            .collect();
        for term in &terms {
            results.push(match window_bound(term) {
                Some((function, bound))
                    if windows.iter().any(|window| window.function() == function) =>
                {
                    bound
                }
                Some((function, _)) => {
                    return fail(
                        term.position,
                        format!("{} needs {function} in GROUP BY", term.function()),
                    );
                }
                None => {
                    let call = self.aggregate_call(scope, term, input, &mut items)?;
                    keys.len()
                        + calls
                            .iter()
                            .position(|other| *other == call)
                            .unwrap_or_else(|| {
                                calls.push(call);
                                calls.len() - 1
                            })
                }
            });
        }
        let input = if keys.is_empty() && self.plan.settings.batch {
            self.with_ignored_row(input, items, &mut calls)
                .at(position)?
        } else {
            self.project(input, items)
        };
        let mut node = self.aggregate(input, keys.len(), calls);
        if !windows.is_empty() {
            // In Flink the bounds of a group window are ordinary timestamps.
            let mut bounds = self.projection(node, self.identity(node));
            bounds.columns[..2]
                .iter_mut()
                .for_each(|column| column.role = Role::Plain);
            node = self.add(bounds);
        }
        scope.computed = terms
            .iter()
            .zip(results)
            .map(|(term, column)| {
                (
                    (term.position, term.function().to_owned()),
                    self.column(node, column),
                )
            })
            .collect();
        scope.bindings.iter_mut().for_each(|binding| {
            binding.expr = renumber(&binding.expr, |column| UNGROUPED + column)
        });
        (scope.node, scope.keys) = (Some(node), keys);
        Ok(())
    }

    /// A batch aggregate without keys has a result even without input, so it gets a row that every call filters out.
    fn with_ignored_row(
        &mut self,
        input: usize,
        mut items: Vec<Named>,
        calls: &mut [Aggregate],
    ) -> Result<usize, String> {
        let is_real = self.place(
            input,
            &mut items,
            Expr::literal(true.into(), DataType::Boolean),
        );
        calls
            .iter_mut()
            .for_each(|call| _ = call.filter.get_or_insert(is_real));
        let (single, nulls) = (
            self.single_row(Vec::new()),
            items
                .iter()
                .map(|(name, expr)| (name.clone(), null(&expr.data_type)))
                .collect(),
        );
        let inputs = [self.project(input, items), self.project(single, nulls)];
        self.union(&inputs)
    }

    /// Adds the call's arguments to `items`, a projection of `input`.
    pub(super) fn aggregate_call(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        input: usize,
        items: &mut Vec<Named>,
    ) -> Result<Aggregate> {
        let (TermKind::Call(call), Some(reducer)) = (&term.kind, reducer(term)) else {
            return fail(
                term.position,
                format!("{} is not supported with OVER", term.function()),
            );
        };
        let mut args = self.bind_all(
            scope,
            term.args
                .iter()
                .filter(|arg| !matches!((reducer, &arg.kind), (Reducer::Count, TermKind::Star))),
        )?;
        if let (Reducer::Lag, [value, _, default]) = (reducer, &mut args[..]) {
            *default =
                flow_expr::cast(default.clone(), &value.data_type, None, false).at(term.position)?;
        }
        let types: Vec<_> = args.iter().map(|arg| arg.data_type.clone()).collect();
        let mismatch = || {
            format!(
                "{} does not take ({})",
                call.name,
                types
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(", ")
            )
        };
        let filter = call
            .filter
            .as_ref()
            .map(|filter| self.bind_condition(scope, filter))
            .transpose()?
            .and_then(all_of);
        Ok(Aggregate {
            reducer,
            arguments: args
                .into_iter()
                .map(|arg| self.place(input, items, arg))
                .collect(),
            distinct: call.distinct,
            filter: filter.map(|filter| self.place(input, items, filter)),
            scale: types.first().map_or(0, DataType::scale),
            data_type: reducer
                .result_type(&types)
                .ok_or_else(mismatch)
                .at(term.position)?,
        })
    }

    /// Groups by the first `key_count` columns.
    fn aggregate(&mut self, input: usize, key_count: usize, calls: Vec<Aggregate>) -> usize {
        let keys: Vec<_> = (0..key_count).collect();
        let window = self.window_of(input, &keys);
        let results: Vec<_> = calls
            .iter()
            .map(|call| plain(format!("{:?}", call.reducer), call.data_type.clone()))
            .collect();
        let mut node = self.keyed(
            &[input],
            vec![keys.clone()],
            Keyed::Aggregate(calls, window),
        );
        node.columns.splice(key_count.., results);
        (node.updates, node.unique_keys) = (window.is_none(), vec![keys]);
        if node.updates {
            forget_time(&mut node);
        }
        self.add(node)
    }

    pub(super) fn distinct(&mut self, input: usize) -> usize {
        self.aggregate(input, self.width(input), Vec::new())
    }
}
