//! `OVER`: running aggregates and ranks, and `ROW_NUMBER` as top-N or deduplication.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{
    Aggregate, Clock, Frame, Keyed, Operator, Rank, Reducer, Role, SortKey, SortedOver,
};

use super::Planner;
use super::bind::Scope;
use super::graph::{forget_time, plain};
use super::rewrite::{as_column, as_int, difference_bounds, parts, renumber};
use crate::ast::{Name, Order, Term, Window};
use crate::{At, Result, fail};

const ORDER_SENSITIVE: [&str; 5] = [
    "ARRAY_AGG",
    "STRING_AGG",
    "FIRST_VALUE",
    "LAST_VALUE",
    "NTH_VALUE",
];

pub(super) fn sort_keys(order: &[Order], columns: &[usize]) -> Vec<SortKey> {
    order
        .iter()
        .zip(columns)
        .map(|(order, column)| SortKey {
            column: *column,
            descending: order.descending,
            nulls_first: order.nulls_first,
        })
        .collect()
}

/// The column that a condition bounds from above, the bound, and whether it says no more than that
/// of a row number.
fn upper_bound(condition: &Expr) -> Option<(usize, usize, bool)> {
    let (operator, [a, b]) = parts(condition) else {
        return None;
    };
    let [lower, upper] = difference_bounds(operator)?;
    let (column, limit) = match as_column(a) {
        Some(column) => (column, as_int(b)?.checked_add(upper?)?),
        None => (as_column(b)?, as_int(a)?.checked_sub(lower?)?),
    };
    Some((
        column,
        usize::try_from(limit).ok().filter(|limit| *limit > 0)?,
        operator != "=" || limit == 1,
    ))
}

/// Returns a window with the clauses of the one that it names.
pub(super) fn defined(window: &Window, known: &[(Name, Window)]) -> Option<Window> {
    let find = |name: &Name| {
        let at = known.iter().position(|it| it.0.text == name.text)?;
        defined(&known[at].1, &known[..at])
    };
    let mut window = window.clone();
    match &mut window {
        Window::Named(name) => return find(name),
        Window::Inline {
            partition,
            order,
            base,
            ..
        } => {
            if let Some(base) = base.take()
                && let Window::Inline {
                    partition: keys,
                    order: sorted,
                    ..
                } = find(&base)?
            {
                partition.extend(keys);
                order.extend(sorted);
            }
        }
    }
    Some(window)
}

impl Planner<'_> {
    /// Appends the call's result to the scope's rows.
    pub(super) fn over(&mut self, scope: &mut Scope, term: &Term, window: &Window) -> Result<Expr> {
        let Some(Window::Inline {
            partition,
            order,
            frame,
            bounds,
            ..
        }) = defined(window, &scope.windows)
        else {
            return fail(term.position, "the window is not defined");
        };
        if !scope.correlation.is_empty() {
            return fail(
                term.position,
                "OVER is not supported in a correlated subquery",
            );
        }
        for term in partition
            .iter()
            .chain(order.iter().map(|it| &it.term))
            .chain([term])
        {
            self.join_ahead(scope, term)?;
        }
        if let Some(result) = self.derived_rank(scope, term, (&partition, &order))? {
            return Ok(result);
        }
        let is_row_number = term.function() == "ROW_NUMBER";
        let ignores_frame =
            is_row_number || super::group::reducer(term).is_some_and(Reducer::needs_over);
        let is_timeless =
            self.cluster.dialect().is_some() && self.cluster.rules == super::Rules::Query;
        match (bounds.filter(|_| !ignores_frame), frame) {
            (Some(bounds), None | Some(Frame::Range(Some(_)))) if is_timeless => {
                return self.over_frame(scope, term, (&partition, &order), &bounds);
            }
            (Some(_), None) => {
                return fail(
                    term.position,
                    "a frame of this statement must end at CURRENT ROW, or be unbounded on both sides",
                );
            }
            _ => {}
        }
        let input = scope.rows(term.position)?;
        scope.node = None;
        let mut exprs = self.bind_all(
            scope,
            partition
                .iter()
                .chain(order.iter().map(|order| &order.term)),
        )?;
        // Without an order all rows are peers, so only what counts or lists single rows sees theirs.
        let sees_order = !scope.order.is_empty() && ORDER_SENSITIVE.contains(&term.function());
        let inherits = order.is_empty()
            && (sees_order
                || ["ROW_NUMBER", "LAG", "LEAD"].contains(&term.function())
                || (!ignores_frame && matches!(frame, Some(Frame::Rows(_)))));
        if inherits {
            exprs.extend(self.inherited_keys(scope, input));
        }
        let exprs = exprs
            .into_iter()
            .enumerate()
            .map(|(at, it)| self.key(it, at >= partition.len()));
        let exprs = exprs.collect::<Result<Vec<_>, _>>().at(term.position)?;
        let mut items = self.identity(input);
        let mut keys: Vec<_> = exprs
            .into_iter()
            .map(|expr| self.place(input, &mut items, expr))
            .collect();
        let columns = keys.split_off(partition.len());
        let order = match inherits {
            true => Vec::from_iter(
                scope
                    .order
                    .iter()
                    .zip(columns)
                    .map(|(key, column)| SortKey { column, ..*key }),
            ),
            false => sort_keys(&order, &columns),
        };
        for key in &order {
            self.check_order_of(&items[key.column].1.data_type)
                .at(term.position)?;
        }
        let (calls, result) = if is_row_number {
            (
                vec![Aggregate::new(Reducer::Count, Vec::new(), DataType::BigInt)],
                Expr::column(0, DataType::BigInt),
            )
        } else {
            self.aggregate_calls(scope, term, input, &mut items)?
        };
        let frame = if ignores_frame {
            Frame::Rows(None)
        } else if inherits && !matches!(frame, Some(Frame::Rows(_))) {
            Frame::Whole
        } else {
            frame.unwrap_or(Frame::Range(None))
        };

        let input = self.project(input, items);
        let mut node = input;
        for mut call in calls {
            if matches!(call.reducer, Reducer::Rank | Reducer::DenseRank) {
                call.arguments = order.iter().map(|key| key.column).collect();
            }
            node = self
                .running(node, keys.clone(), &order, frame, call)
                .at(term.position)?;
        }
        if is_row_number {
            self.row_numbers.insert(node, (input, keys, order));
        }
        scope.node = Some(node);
        Ok(renumber(&result, |at| self.width(input) + at))
    }

    pub(super) fn running(
        &mut self,
        input: usize,
        keys: Vec<usize>,
        order: &[SortKey],
        frame: Frame,
        call: Aggregate,
    ) -> Result<usize, String> {
        let is_batch = self.plan.settings.batch;
        let time = match order {
            [SortKey { column, descending: false, .. }] if !self.node(input).updates => self.time(input, *column),
            _ => Err("a RANGE of an interval needs input without updates, ordered by one ascending time attribute".to_owned()),
        };
        let result = plain(call.label(), call.data_type.clone());
        let looks_ahead = frame == Frame::Whole || call.reducer == Reducer::Lead;
        let mut node = if matches!(frame, Frame::Range(Some(_)))
            || (time.is_ok() && !is_batch && !looks_ahead)
        {
            self.keyed(&[input], vec![keys], Keyed::Over(time?, frame, vec![call]))
        } else {
            let over = SortedOver {
                order: order.to_vec(),
                frame,
                call,
                is_batch,
            };
            let mut node = self.keyed(&[input], vec![keys], Keyed::SortedOver(over));
            node.updates = !is_batch;
            forget_time(&mut node);
            node
        };
        node.columns.push(result);
        Ok(self.add(node))
    }

    /// Keeps the first rows of each key, and appends the row number.
    pub(super) fn rank(
        &mut self,
        mut input: usize,
        keys: Vec<usize>,
        mut order: Vec<SortKey>,
        limit: usize,
    ) -> usize {
        let (window, retracts) = (self.window_of(input, &keys), self.node(input).updates);
        let time = if let [only] = order[..] {
            self.time(input, only.column).ok()
        } else {
            None
        };
        let latest_first = time.is_some() && order[0].descending && limit == 1;
        match (time, limit) {
            (Some(time), 1) if time.clock == Clock::Processing => order.clear(),
            // The first row by event time is final once the watermark has passed it.
            (Some(time), 1) if !latest_first && !retracts && window.is_none() => {
                order.clear();
                input = self.sort(input, keys.clone(), Some(time), Vec::new());
            }
            _ => {}
        }
        let updates = window.is_none() && (retracts || latest_first || !order.is_empty());
        let mut node = self.keyed(
            &[input],
            vec![keys.clone()],
            Keyed::Rank(Rank {
                order,
                latest_first,
                limit,
                numbered: true,
                window,
            }),
        );
        node.unique_keys = vec![
            keys.iter()
                .copied()
                .chain((limit != 1).then_some(node.columns.len()))
                .collect(),
        ];
        node.columns.push(plain("ROW_NUMBER", DataType::BigInt));
        node.updates = updates;
        // Flink keeps time attributes, so a window on the result ignores changes that come after
        // its end.
        for column in node.columns.iter_mut().filter(|column| {
            updates && matches!(column.role, Role::WindowStart | Role::WindowEnd(_))
        }) {
            column.role = Role::Plain;
        }
        self.add(node)
    }

    /// Limits the rank whose row number the condition bounds. Returns whether the condition is then
    /// redundant.
    pub(super) fn absorb_into_rank(&mut self, node: &mut usize, condition: &Expr) -> bool {
        let Some((column, limit, is_exact)) = upper_bound(condition) else {
            return false;
        };
        self.limited(*node, column, limit)
            .map(|limited| *node = limited)
            .is_some()
            && is_exact
    }

    fn limited(&mut self, node: usize, column: usize, limit: usize) -> Option<usize> {
        if let Some((input, keys, order)) = self.row_numbers.get(&node).cloned() {
            return (column == self.width(input)).then(|| self.rank(input, keys, order, limit));
        }
        let node = self.node(node).clone();
        match node.operator {
            Operator::Project(exprs) => {
                let input = self.limited(node.inputs[0], as_column(&exprs[column])?, limit)?;
                Some(
                    self.project(
                        input,
                        node.columns
                            .into_iter()
                            .map(|column| column.name)
                            .zip(exprs)
                            .collect(),
                    ),
                )
            }
            Operator::Filter(condition) => self
                .limited(node.inputs[0], column, limit)
                .map(|input| self.filter(input, vec![condition])),
            _ => None,
        }
    }
}
