//! `GROUP BY` and `DISTINCT`.

use flow_expr::Expr;
use flow_model::{DataType, SourceType};
use flow_plan::{AGGREGATES, Aggregate, Clock, Keyed, Operator, Position, Reducer, Role};

use super::Planner;
use super::bind::{OUTER, Scope, UNGROUPED};
use super::graph::{Named, forget_time, plain};
use super::grouping_sets::{check_sets, grouping, number};
use super::open_windows::keys_without_one_bound;
use super::rewrite::{all_of, as_column, null, parts, renumber, truth};
use super::subquery::correlation_keys;
use crate::ast::{Call, Order, Select, Term, TermKind, Window};
use crate::{At, Result, fail};

const GROUP_WINDOWS: &[&str] = &["TUMBLE", "HOP", "SESSION"];
const GROUPINGS: &[&str] = &["GROUPING", "GROUPING_ID", "GROUP_ID"];

pub(super) fn reducer(term: &Term) -> Option<Reducer> {
    AGGREGATES
        .iter()
        .find(|(name, _)| *name == term.function())
        .map(|(_, reducer)| *reducer)
}

/// The window function of `TUMBLE_START` and its siblings, and which of start, end and time it
/// reads.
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

/// The arguments of `JSON_ARRAYAGG` as an element's text, and those of `JSON_OBJECTAGG` as a key
/// and a member's text. The text is NULL if it is left out.
fn json_arguments(args: &[Expr]) -> Result<Vec<Expr>, String> {
    let text = |text: &str| Expr::literal(text.into(), DataType::String);
    let json = |value: &Expr| match parts(value).0 {
        "JSON_OBJECT" | "JSON_ARRAY" => Ok(value.clone()),
        _ => flow_expr::call("JSON_STRING", vec![value.clone()]),
    };
    let [on_null, keys @ .., value] = args else {
        return Ok(Vec::new());
    };
    let mut member = json(value)?;
    if *on_null == text("NULL") {
        member = flow_expr::call("COALESCE", vec![member, text("null")])?;
    }
    if let [key] = keys {
        member = flow_expr::call("CONCAT", vec![json(key)?, text(":"), member])?;
    }
    Ok([keys, &[member]].concat())
}

impl Planner<'_> {
    /// Finds the calls that the grouping computes.
    fn collect<'t>(&self, term: &'t Term, found: &mut Vec<&'t Term>) -> Result {
        if let TermKind::Call(call) = &term.kind {
            match &call.over {
                None if (self.is_aggregate(term)
                    && !reducer(term).is_some_and(Reducer::needs_over))
                    || GROUPINGS.contains(&term.function())
                    || window_bound(term).is_some()
                    || self.user_aggregate(term)?.is_some() =>
                {
                    found.push(term);
                    return Ok(());
                }
                Some(window) => self.collect_in(window, found)?,
                _ => {}
            }
        }
        let mut args = term.args.iter();
        args.try_for_each(|arg| self.collect(arg, found))
    }

    fn collect_in<'t>(&self, window: &'t Window, found: &mut Vec<&'t Term>) -> Result {
        let Window::Inline {
            partition, order, ..
        } = window
        else {
            return Ok(());
        };
        partition
            .iter()
            .chain(order.iter().map(|it| &it.term))
            .try_for_each(|term| self.collect(term, found))
    }

    /// If the query aggregates, makes the groups the scope's rows.
    pub(super) fn group(
        &mut self,
        scope: &mut Scope,
        select: &Select,
        order: &[Order],
        position: Position,
    ) -> Result {
        let mut terms = Vec::new();
        let mut outputs = select
            .items
            .iter()
            .map(|(term, _)| term)
            .chain(&select.having)
            .chain(&select.qualify)
            .chain(&select.distinct_on)
            .chain(order.iter().map(|order| &order.term));
        outputs.try_for_each(|term| self.collect(term, &mut terms))?;
        for (_, window) in select.windows.iter().filter(|_| self.cluster.is_exact()) {
            self.collect_in(window, &mut terms)?;
        }
        if terms.is_empty() && select.group.is_none() && select.having.is_none() {
            return Ok(());
        }
        for term in select.group.iter().flatten().chain(terms.iter().copied()) {
            self.join_ahead(scope, term)?;
        }
        let mut input = scope.rows(position)?;
        scope.node = None;
        let written = select.group.iter().flatten().flat_map(|key| {
            if key.function() == "ROW" {
                &key.args[..]
            } else {
                std::slice::from_ref(key)
            }
        });
        let (windows, written): (Vec<_>, Vec<_>) = written
            .cloned()
            .partition(|key| GROUP_WINDOWS.contains(&key.function()));
        let (written, mut items) = (Term::call("ROW", written, position), Vec::new());
        if let [.., window] = &windows[..] {
            let mut partition = Vec::new();
            self.sets(scope, &written, input, &mut partition)?;
            let partition = partition.into_iter().map(|(_, key)| key);
            let partition = partition
                .chain(correlation_keys(&scope.correlation, position)?)
                .collect();
            let (time, intervals) = window
                .args
                .split_first()
                .filter(|_| windows.len() == 1)
                .ok_or("GROUP BY takes one window, with a time attribute")
                .at(window.position)?;
            let time = self.bind(scope, time)?;
            if let Some(column) = as_column(&time)
                && let Role::FormerTime(clock) = self.node(input).columns[column].role
            {
                let mut restored = self.projection(input, self.identity(input));
                restored.columns[column].role = Role::Time(clock);
                input = self.add(restored);
            }
            input = self
                .windows(input, window.function(), partition, time, intervals)
                .at(window.position)?;
            items = self.identity(input).split_off(self.width(input) - 3);
        }
        let is_total = items.is_empty() && written.args.is_empty();
        for key in correlation_keys(&scope.correlation, position)? {
            self.place(input, &mut items, key);
        }
        let common = (0..items.len()).collect();
        let sets = self.sets(scope, &written, input, &mut items)?;
        if sets.len() > 1 && self.cluster.is_exact() {
            check_sets(scope, &sets, &items).at(position)?;
        }
        let sets = self.arranged(sets.iter().map(|set| set | &common).collect());
        let keys = items.clone();
        if sets.len() > 1 {
            // Arguments must not share the columns of keys, which some sets leave out.
            items = vec![(String::new(), Expr::column(UNGROUPED, DataType::Null)); keys.len() + 1];
        }
        let (key_count, mut calls, mut results) = (items.len(), Vec::new(), Vec::new());
        for term in &terms {
            results.push(match window_bound(term) {
                Some((function, bound))
                    if windows.iter().any(|window| window.function() == function) =>
                {
                    Expr::column(bound, keys[bound].1.data_type.clone())
                }
                Some((function, _)) => {
                    return fail(
                        term.position,
                        format!("{} needs {function} in GROUP BY", term.function()),
                    );
                }
                None if GROUPINGS.contains(&term.function()) => {
                    let arguments = self.bind_all(scope, &term.args)?;
                    let index = |argument| keys.iter().position(|(_, key)| key == argument);
                    let arguments: Option<Vec<_>> = arguments.iter().map(index).collect();
                    let arguments = arguments
                        .ok_or("GROUPING takes expressions of GROUP BY")
                        .at(term.position)?;
                    grouping(
                        &sets,
                        &Expr::column(keys.len(), DataType::BigInt),
                        &arguments,
                    )
                    // PostgreSQL's type, whose sum is an integer too.
                    .and_then(
                        |bits| match self.cluster.is_exact() && arguments.len() < 32 {
                            true => flow_expr::cast(bits, &DataType::Int, None, false),
                            false => Ok(bits),
                        },
                    )
                    .at(term.position)?
                }
                None => {
                    let (own, result) = self.aggregate_calls(scope, term, input, &mut items)?;
                    let places = Vec::from_iter(own.into_iter().map(|call| {
                        calls
                            .iter()
                            .position(|other| *other == call)
                            .unwrap_or_else(|| {
                                calls.push(call);
                                calls.len() - 1
                            })
                    }));
                    renumber(&result, |at| key_count + places[at])
                }
            });
        }
        let ttl_ms = if let [only] = &select.from[..] {
            only.ttl_ms
        } else {
            None
        };
        let input = if sets.len() > 1 {
            let copies = self.copy_into_sets(input, &sets, &keys, &items[key_count..], &written)?;
            let totals = sets.iter().take_while(|it| it.is_empty()).count();
            if totals > 0 && self.has_row_without_input(&calls) {
                let known = Vec::from_iter((0..totals).map(|set| Some((keys.len(), number(set)))));
                self.with_ignored_rows(copies, self.identity(copies), &mut calls, &known)
                    .at(position)?
            } else {
                copies
            }
        } else if keys.is_empty()
            && (self.plan.settings.batch || self.has_row_without_input(&calls))
        {
            self.with_ignored_rows(input, items, &mut calls, &[None])
                .at(position)?
        } else if ttl_ms.is_none()
            && let Some((panes, merged)) = self
                .by_pane(input, (&items, key_count), &calls)
                .at(position)?
        {
            calls = merged;
            panes
        } else {
            self.project(input, items)
        };
        let mut node = self
            .aggregate(input, key_count, calls, ttl_ms)
            .at(position)?;
        node = self
            .fire_early_or_late(node, windows.first())
            .at(position)?;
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
            .map(|(term, result)| ((term.position, term.function().to_owned()), result))
            .collect();
        let ungrouped = |expr: &Expr| {
            renumber(expr, |column| {
                if column < OUTER {
                    UNGROUPED + column
                } else {
                    column
                }
            })
        };
        scope
            .bindings
            .iter_mut()
            .for_each(|binding| binding.expr = ungrouped(&binding.expr));
        scope
            .subqueries
            .values_mut()
            .for_each(|it| *it = ungrouped(it));
        scope.keys = keys.iter().map(|(_, key)| ungrouped(key)).collect();
        scope.correlation = scope
            .correlation
            .iter()
            .map(|condition| scope.grouped(&ungrouped(condition), position))
            .collect::<Result<_>>()?;
        scope.order.clear();
        (scope.node, scope.total) = (Some(node), is_total.then_some(node));
        Ok(())
    }

    /// The aggregate `node` as `table.exec.emit.early-fire.enabled` and `late-fire.enabled` want it.
    /// `call` is its group window.
    fn fire_early_or_late(&mut self, node: usize, call: Option<&Term>) -> Result<usize, String> {
        let (settings, mut early) = (&self.plan.settings, self.node(node).clone());
        let Operator::Keyed { logic, .. } = &mut early.operator else {
            return Ok(node);
        };
        let Keyed::Aggregate(calls, Some(window)) = logic.clone() else {
            return Ok(node);
        };
        let delay_ms = settings.early_fire_ms.filter(|_| !settings.batch);
        let late = (settings.late_firing()).filter(|_| window.clock != Clock::Processing);
        let when = match (delay_ms, late) {
            (None, None) => return Ok(node),
            (Some(_), _) => "early",
            (None, Some(_)) => "late",
        };
        if call.is_none_or(|call| call.function() == "SESSION") {
            return Err(format!(
                "'table.exec.emit.{when}-fire.enabled' applies only to GROUP BY TUMBLE(…) and GROUP BY HOP(…), as in Flink"
            ));
        } else if late.is_some_and(|late| late.lateness_ms <= 0) {
            return Err("'table.exec.emit.late-fire.enabled' needs a positive 'table.exec.emit.allow-lateness'".to_owned());
        }

        *logic = Keyed::EarlyAggregate(calls, window, delay_ms.unwrap_or(i64::MAX));
        early.updates = true;
        Ok(self.add(early))
    }

    /// An aggregate without keys has a result even without input, so it gets a row that every call
    /// filters out. There is one for each of `known`, which may give a column a value other than NULL.
    fn with_ignored_rows(
        &mut self,
        input: usize,
        mut items: Vec<Named>,
        calls: &mut [Aggregate],
        known: &[Option<(usize, Expr)>],
    ) -> Result<usize, String> {
        let is_real = self.place(input, &mut items, truth(true));
        calls
            .iter_mut()
            .for_each(|call| _ = call.filter.get_or_insert(is_real));
        let single = self.single_row(Vec::new());
        let nulls = Vec::from_iter(
            items
                .iter()
                .map(|(name, expr)| (name.clone(), null(&expr.data_type))),
        );
        let mut inputs = vec![self.project(input, items)];
        for known in known {
            let mut row = nulls.clone();
            if let Some((column, value)) = known {
                row[*column].1 = value.clone();
            }
            inputs.push(self.project(single, row));
        }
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
        let commutes = matches!(
            reducer(term),
            Some(Reducer::Count | Reducer::Sum | Reducer::Avg | Reducer::Min | Reducer::Max)
        );
        if matches!(&term.kind, TermKind::Call(call) if !call.order.is_empty() && !commutes) {
            return fail(
                term.position,
                format!("{} cannot take its rows in an order here", term.function()),
            );
        }
        if let (TermKind::Call(call), Some(function)) = (&term.kind, self.user_aggregate(term)?) {
            let args = self.bind_all(scope, &term.args)?;
            let plain = self.call_user_aggregate(&function, args, input, items);
            let plain = plain.at(term.position)?;
            let filter = self.bind_filter(scope, call)?;
            return Ok(Aggregate {
                distinct: call.distinct,
                filter: filter.map(|filter| self.place(input, items, filter)),
                ..plain
            });
        }
        let (TermKind::Call(call), Some(reducer)) = (&term.kind, reducer(term)) else {
            return fail(
                term.position,
                format!("{} is not supported with OVER", term.function()),
            );
        };
        let is_table = |it: &Term| matches!(it.kind, TermKind::Star) && !it.args.is_empty();
        if self.cluster.is_exact() && term.args.iter().any(is_table) {
            return fail(
                term.position,
                "a job cannot aggregate table.*; name a column of that table",
            );
        }
        let mut args = self.bind_all(
            scope,
            term.args
                .iter()
                .filter(|arg| !matches!((reducer, &arg.kind), (Reducer::Count, TermKind::Star))),
        )?;
        if let (Reducer::Count, true, [value]) = (reducer, call.distinct, &mut args[..]) {
            *value = self.key(value.clone(), false).at(term.position)?;
        }
        let widened = self
            .widen((&call.name, reducer), &mut args)
            .at(term.position)?;
        if matches!(reducer, Reducer::JsonArrayAgg | Reducer::JsonObjectAgg) {
            args = json_arguments(&args).at(term.position)?;
        }
        if let (Reducer::Lag | Reducer::Lead, [value, _, default]) = (reducer, &mut args[..]) {
            *default =
                flow_expr::cast(default.clone(), &value.data_type, None, false).at(term.position)?;
        }
        if let (Reducer::Percentile, [value, fractions, ..]) = (reducer, &mut args[..])
            && value.data_type.is_numeric()
        {
            let result = match fractions.data_type {
                DataType::Array(_) => DataType::array(DataType::Double),
                _ => DataType::Double,
            };
            for (arg, to) in [(value, DataType::Double), (fractions, result)] {
                *arg = flow_expr::cast(arg.clone(), &to, None, false).at(term.position)?;
            }
        }
        let is_unknown = args.iter().any(|arg| self.is_unknown(arg));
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
        let filter = self.bind_filter(scope, call)?;
        Ok(Aggregate {
            reducer,
            arguments: args
                .into_iter()
                .map(|arg| self.place(input, items, arg))
                .collect(),
            distinct: call.distinct,
            filter: filter.map(|filter| self.place(input, items, filter)),
            scale: types.first().map_or(0, DataType::scale),
            data_type: widened
                .or_else(|| reducer.result_type(&types))
                .or(is_unknown.then_some(DataType::Null))
                .ok_or_else(mismatch)
                .at(term.position)?,
        })
    }

    pub(super) fn bind_filter(&mut self, scope: &mut Scope, call: &Call) -> Result<Option<Expr>> {
        let conditions = (call.filter.as_ref()).map(|filter| self.bind_condition(scope, filter));
        Ok(conditions.transpose()?.and_then(all_of))
    }

    /// Groups by the first `key_count` columns. If equal keys can be spelled differently, a group
    /// shows the least of its spellings.
    pub(super) fn aggregate(
        &mut self,
        input: usize,
        key_count: usize,
        mut calls: Vec<Aggregate>,
        hint_ms: Option<i64>,
    ) -> Result<usize, String> {
        let (mut items, width) = (self.identity(input), key_count + calls.len());
        let mut spelled = Vec::new();
        for at in 0..key_count {
            let (original, moved) = (items[at].clone(), items.len());
            items[at].1 = self.key(original.1.clone(), false)?;
            let data_type = original.1.data_type.clone();
            if items[at].1 != original.1 && SourceType::within(&data_type).is_some() {
                let arguments = calls.iter_mut().flat_map(|call| &mut call.arguments);
                arguments.filter(|it| **it == at).for_each(|it| *it = moved);
                calls.push(Aggregate::new(Reducer::Min, vec![moved], data_type));
                items.push(original);
                spelled.push(at);
            }
        }
        let input = if items == self.identity(input) {
            input
        } else {
            self.project(input, items)
        };
        let groups = self.aggregate_by_encoding(input, key_count, calls, hint_ms);
        if spelled.is_empty() {
            return Ok(groups);
        }
        let mut items = self.identity(groups);
        for (at, (_, spelling)) in spelled.into_iter().zip(items.split_off(width)) {
            items[at].1 = spelling;
        }
        Ok(self.project(groups, items))
    }

    pub(super) fn aggregate_by_encoding(
        &mut self,
        input: usize,
        key_count: usize,
        calls: Vec<Aggregate>,
        hint_ms: Option<i64>,
    ) -> usize {
        let keys: Vec<_> = (0..key_count).collect();
        let window = self.window_of(input, &keys);
        let results: Vec<_> = calls
            .iter()
            .map(|call| {
                let mut result = plain(call.label(), call.data_type.clone());
                if matches!(call.reducer, Reducer::Min | Reducer::Max) {
                    result.length = self.node(input).columns[call.arguments[0]].length;
                }
                result
            })
            .collect();
        let mut node = self.keyed(
            &[input],
            vec![keys.clone()],
            Keyed::Aggregate(calls, window),
        );
        node.columns.splice(key_count.., results);
        let shorter = keys_without_one_bound(&node.columns[..key_count]);
        (node.updates, node.unique_keys) = (window.is_none(), [vec![keys], shorter].concat());
        if let (None, Operator::Keyed { ttl_ms, .. }) = (window, &mut node.operator) {
            *ttl_ms = self.hinted(hint_ms);
            forget_time(&mut node);
        }
        self.add(node)
    }

    pub(super) fn distinct(&mut self, input: usize) -> Result<usize, String> {
        self.aggregate(input, self.width(input), Vec::new(), None)
    }
}
