//! `OVER`: running aggregates, and `ROW_NUMBER` as top-N or deduplication.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Aggregate, Clock, Frame, Keyed, Operator, Rank, Reducer, SortKey};

use super::Planner;
use super::bind::Scope;
use super::graph::{forget_time, plain};
use super::rewrite::{as_column, as_int, difference_bounds, parts};
use crate::ast::{Order, Term, Window};
use crate::{At, Result, fail};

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

/// The column that a condition bounds from above, the bound, and whether it says no more than that of a row number.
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

impl Planner<'_> {
    /// Appends the call's result to the scope's rows.
    pub(super) fn over(&mut self, scope: &mut Scope, term: &Term, window: &Window) -> Result<Expr> {
        let window = match window {
            Window::Named(name) => scope
                .windows
                .iter()
                .find(|(other, _)| other.text == name.text)
                .map(|(_, window)| window),
            Window::Inline { .. } => Some(window),
        };
        let Some(Window::Inline {
            partition,
            order,
            frame,
        }) = window.cloned()
        else {
            return fail(term.position, "the window is not defined");
        };
        let input = scope.rows(term.position)?;
        scope.node = None;
        let exprs = self.bind_all(
            scope,
            partition
                .iter()
                .chain(order.iter().map(|order| &order.term)),
        )?;
        let mut items = self.identity(input);
        let mut keys: Vec<_> = exprs
            .into_iter()
            .map(|expr| self.place(input, &mut items, expr))
            .collect();
        let order = sort_keys(&order, &keys.split_off(partition.len()));
        let call = (term.function() != "ROW_NUMBER")
            .then(|| self.aggregate_call(scope, term, input, &mut items))
            .transpose()?;
        let input = self.project(input, items);
        let node = match call {
            None => self.rank(input, keys, order, None),
            Some(call) => {
                let frame = if call.reducer == Reducer::Lag {
                    Frame::Rows(None)
                } else {
                    frame.unwrap_or(Frame::Range(None))
                };
                self.running(input, keys, &order, frame, call)
                    .at(term.position)?
            }
        };
        scope.node = Some(node);
        Ok(self.column(node, self.width(node) - 1))
    }

    fn running(
        &mut self,
        input: usize,
        keys: Vec<usize>,
        order: &[SortKey],
        frame: Frame,
        call: Aggregate,
    ) -> Result<usize, String> {
        let [
            SortKey {
                column,
                descending: false,
                ..
            },
        ] = order
        else {
            return Err("OVER must be ordered by one ascending time attribute".to_owned());
        };
        if self.node(input).updates {
            return Err("OVER is not supported on input with updates".to_owned());
        }
        let result = plain(format!("{:?}", call.reducer), call.data_type.clone());
        let mut node = self.keyed(
            &[input],
            vec![keys],
            Keyed::Over(self.time(input, *column)?, frame, vec![call]),
        );
        node.columns.push(result);
        Ok(self.add(node))
    }

    /// Appends the row number. Without a limit, the node waits for [`Self::absorb_into_rank`].
    pub(super) fn rank(
        &mut self,
        mut input: usize,
        keys: Vec<usize>,
        mut order: Vec<SortKey>,
        limit: Option<usize>,
    ) -> usize {
        let (window, retracts) = (self.window_of(input, &keys), self.node(input).updates);
        let time = if let [only] = order[..] {
            self.time(input, only.column).ok()
        } else {
            None
        };
        let latest_first = time.is_some() && order[0].descending && limit == Some(1);
        match (time, limit) {
            (_, None) => {
                let count = Aggregate {
                    reducer: Reducer::Count,
                    arguments: Vec::new(),
                    distinct: false,
                    filter: None,
                    scale: 0,
                    data_type: DataType::BigInt,
                };
                if let Ok(node) =
                    self.running(input, keys.clone(), &order, Frame::Rows(None), count)
                {
                    self.row_numbers.insert(node, (input, keys, order));
                    return node;
                }
            }
            (Some(time), Some(1)) if time.clock == Clock::Processing => order.clear(),
            // The first row by event time is final once the watermark has passed it.
            (Some(time), Some(1)) if !latest_first && !retracts && window.is_none() => {
                input = self.sort(input, keys.clone(), Some(time), std::mem::take(&mut order))
            }
            _ => {}
        }
        let updates = window.is_none() && (retracts || latest_first || !order.is_empty());
        let mut node = self.keyed(
            &[input],
            vec![keys.clone()],
            Keyed::Rank(Rank {
                order: order.clone(),
                latest_first,
                limit,
                numbered: true,
                window,
            }),
        );
        node.unique_keys = vec![
            keys.iter()
                .copied()
                .chain((limit != Some(1)).then_some(node.columns.len()))
                .collect(),
        ];
        node.columns.push(plain("ROW_NUMBER", DataType::BigInt));
        node.updates = updates;
        if updates && (time.is_none() || limit != Some(1)) {
            forget_time(&mut node);
        }
        let node = self.add(node);
        if limit.is_none() {
            self.row_numbers.insert(node, (input, keys, order));
        }
        node
    }

    /// Limits the rank whose row number the condition bounds. Returns whether the condition is then redundant.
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
            return (column == self.width(input))
                .then(|| self.rank(input, keys, order, Some(limit)));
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
