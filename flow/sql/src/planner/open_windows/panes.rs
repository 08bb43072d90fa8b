//! Aggregates of overlapping windows and of sessions, in two steps.
//!
//! The first step groups the rows by *pane*, a span of time whose rows all have the same windows. Only
//! the changed panes of a commit then get their bounds, and the second step adds up their results. With
//! `HOP` by 1 minute over 60, a thousand rows of one minute so cost 1,060 updates in place of 60,000.

use flow_expr::{Expr, windows};
use flow_plan::{Aggregate, Operator, Reducer, Windows};

use super::{OpenWindows, Shape};
use crate::planner::Planner;
use crate::planner::graph::Named;
use crate::planner::rewrite::{as_column, columns_of, renumber};

/// Returns the call that adds up the results of `call` in a column, if that gives exactly its own result.
fn merging(call: &Aggregate, column: usize) -> Option<Aggregate> {
    let reducer = match call.reducer {
        _ if call.distinct => return None,
        Reducer::Count | Reducer::Sum if !call.data_type.is_approximate() => Reducer::Sum,
        Reducer::Min | Reducer::Max => call.reducer,
        _ => return None,
    };
    Some(Aggregate {
        scale: call.data_type.scale(),
        ..Aggregate::new(reducer, vec![column], call.data_type.clone())
    })
}

fn greatest_divisor(a: i64, b: i64) -> i64 {
    if b == 0 {
        a
    } else {
        greatest_divisor(b, a % b)
    }
}

impl Planner<'_> {
    /// Returns the windows that a node has, and the condition by which it then filters them.
    fn windows_of(&self, rows: usize) -> Option<(OpenWindows, Option<Expr>)> {
        let (rows, condition) = match &self.node(rows).operator {
            Operator::Filter(condition) => (self.node(rows).inputs[0], Some(condition.clone())),
            _ => (rows, None),
        };
        let found = self
            .cluster
            .open_windows
            .iter()
            .find(|it| it.node == rows)?;
        Some((found.clone(), condition))
    }

    /// Returns the length and the offset of the panes for a group with these `keys` besides the bounds.
    fn panes_of(&self, shape: &Shape, keys: &[Named], is_filtered: bool) -> Option<(i64, i64)> {
        match shape {
            Shape::Fixed(Windows {
                size, step, offset, ..
            }) => (size > step).then(|| (greatest_divisor(*size, *step), *offset)),
            // Rows that a filter removes still join sessions. And the panes of a partition must not overlap.
            Shape::Sessions(partition, gap) => {
                let is_plain = |it: &Expr| self.key(it.clone(), false).is_ok_and(|key| key == *it);
                let columns = Vec::from_iter(
                    keys.iter()
                        .map(|it| as_column(&it.1).filter(|_| is_plain(&it.1))),
                );
                let is_partition = columns
                    .iter()
                    .all(|it| it.is_some_and(|at| partition.contains(&at)))
                    && partition.iter().all(|at| columns.contains(&Some(*at)));
                (is_partition && !is_filtered).then_some((*gap, 0))
            }
        }
    }

    /// If `rows` have windows whose `calls` can be computed by pane, returns the input of the second step
    /// and its calls. The first `key_count` of the `items` are the keys, and the calls refer to them all.
    pub(in crate::planner) fn by_pane(
        &mut self,
        rows: usize,
        (items, key_count): (&[Named], usize),
        calls: &[Aggregate],
    ) -> Result<Option<(usize, Vec<Aggregate>)>, String> {
        // Only a view holds the changes of a pane back until its commit.
        let Some((open, condition)) = self
            .windows_of(rows)
            .filter(|_| self.cluster.retracts_errors)
        else {
            return Ok(None);
        };
        let width = self.width(open.input);
        let is_of_row = |expr: &Expr| columns_of(expr).iter().all(|at| *at < width);
        let is_of_window = |expr: &Expr| columns_of(expr).iter().all(|at| *at >= width);
        let (keys, bounds): (Vec<_>, Vec<_>) = items[..key_count]
            .iter()
            .cloned()
            .partition(|it| is_of_row(&it.1));
        let arguments = calls
            .iter()
            .flat_map(|it| it.arguments.iter().chain(&it.filter));
        let is_separable = arguments
            .map(|at| &items[*at].1)
            .chain(&condition)
            .all(is_of_row)
            && bounds.iter().all(|it| is_of_window(&it.1));
        let merged = (key_count..).zip(calls).map(|(at, call)| merging(call, at));
        let merged = merged.collect::<Option<Vec<_>>>().filter(|_| is_separable);
        let Some((merged, (length, offset))) =
            merged.zip(self.panes_of(&open.shape, &keys, condition.is_some()))
        else {
            return Ok(None);
        };

        let input = self.filter(open.input, Vec::from_iter(condition));
        let (pane, mut lower) = (keys.len(), keys.clone());
        lower.push((
            "pane".to_owned(),
            windows::start(open.time.clone(), length, offset)?,
        ));
        let mut partial = calls.to_vec();
        for at in partial
            .iter_mut()
            .flat_map(|it| it.arguments.iter_mut().chain(&mut it.filter))
        {
            *at = self.place(input, &mut lower, items[*at].1.clone());
        }
        let (shape, times) = match open.shape {
            Shape::Sessions(_, gap) => {
                let (time, first) = (
                    self.place(input, &mut lower, open.time),
                    pane + 1 + calls.len(),
                );
                partial.extend(
                    [Reducer::Min, Reducer::Max]
                        .map(|it| Aggregate::new(it, vec![time], windows::BOUND)),
                );
                (
                    Shape::Sessions((0..pane).collect(), gap),
                    [first, first + 1],
                )
            }
            fixed @ Shape::Fixed(_) => (fixed, [pane, pane]),
        };
        let lower = self.project(input, lower);
        let panes = self.aggregate_by_encoding(lower, pane + 1, partial, None);
        let times = times.map(|at| self.column(panes, at));
        let bounded = self.with_bounds(panes, times, &open.time_type, &shape)?;

        let mut upper = Vec::new();
        for (name, key) in &items[..key_count] {
            let moved = match keys.iter().position(|it| it.1 == *key) {
                Some(at) => self.column(bounded, at),
                None => renumber(key, |at| at - width + self.width(panes)),
            };
            upper.push((name.clone(), moved));
        }
        for (at, call) in (pane + 1..).zip(calls) {
            upper.push((
                call.label(),
                match call.reducer {
                    // That is an error if the sum of a pane is out of range.
                    Reducer::Sum => self.aggregate_result(call, at)?,
                    _ => self.column(bounded, at),
                },
            ));
        }
        Ok(Some((self.project(bounded, upper), merged)))
    }
}
