//! Windows that no watermark closes. Their bounds are ordinary columns, so such a window is a group like
//! any other: its row is updated, and no row is late for it.

mod panes;

use flow_expr::{Expr, windows};
use flow_model::DataType;
use flow_plan::{Aggregate, Attribute, Frame, Position, Reducer, Role, SortKey, Windows};

use super::Planner;
use super::cluster::Rules;
use super::rewrite::null;
use super::windows::WINDOWS_PER_ROW_MAX;
use crate::ast::Statement;

/// How a table of the cluster gets a watermark.
pub(super) const DECLARE_WATERMARK: &str = "declare one, as in CREATE TABLE timed (WATERMARK FOR _timestamp AS _timestamp - INTERVAL '5' SECOND) LIKE my_table, \
    which drops later rows";

/// Which windows hold a row.
#[derive(Clone)]
pub(super) enum Shape {
    Fixed(Windows),
    /// The columns of the partition, and the gap.
    Sessions(Vec<usize>, i64),
}

/// A node that appends the bounds of windows to the rows of another.
#[derive(Clone)]
pub(super) struct OpenWindows {
    node: usize,
    input: usize,
    /// The time of an input row, in the zone of the bounds.
    time: Expr,
    /// The type of `window_time`.
    time_type: DataType,
    shape: Shape,
}

/// Returns the keys of a group that lack a bound of its window, because the other bound tells that one.
pub(super) fn keys_without_one_bound(keys: &[Attribute]) -> Vec<Vec<usize>> {
    let start = keys.iter().enumerate().find_map(|(at, it)| match it.role {
        Role::OpenStart(size) => Some((at, size)),
        _ => None,
    });
    let bounds = start.and_then(|(start, size)| {
        let end = keys.iter().position(|it| it.role == Role::OpenEnd(size))?;
        Some([end, start])
    });
    let without = |bound| (0..keys.len()).filter(|at| *at != bound).collect();
    bounds.into_iter().flatten().map(without).collect()
}

impl Planner<'_> {
    /// Plans a statement. One with windows has event time only if one of its tables has a watermark,
    /// which the names in its views may hide until they are planned.
    pub(crate) fn execute(&mut self, statement: Statement, position: Position) -> crate::Result {
        if std::mem::take(&mut self.cluster.may_lack_event_time) {
            let mut timeless = self.clone();
            timeless.cluster.rules = Rules::Query;
            let planned = timeless.execute_with_record_columns(statement.clone(), position);
            if !timeless.cluster.reads_watermark {
                *self = timeless;
                return planned;
            }
        }
        self.execute_with_record_columns(statement, position)
    }

    /// Whether a column without a watermark can define a window, which Flink refuses.
    pub(super) fn has_open_windows(&self) -> bool {
        self.cluster.is_exact() && !self.cluster.has_earlier_meanings()
    }

    /// Appends `window_start`, `window_end` and `window_time` for the time in a column.
    pub(super) fn open_windows(
        &mut self,
        input: usize,
        column: usize,
        shape: Shape,
    ) -> Result<usize, String> {
        let time = self.column(input, column);
        let time_type = match &time.data_type {
            DataType::Date => windows::BOUND,
            own if own.is_timestamp() => own.clone(),
            other => {
                let name = &self.node(input).columns[column].name;
                return Err(format!(
                    "a window needs a timestamp, but `{name}` is {other}; convert it in a subquery or a view, as with CAST({name} AS TIMESTAMP)"
                ));
            }
        };
        // As in Flink, the bounds for an instant are in the session's zone.
        let time = flow_expr::cast(time, &windows::BOUND, None, false)?;
        let node = self.with_bounds(input, [time.clone(), time.clone()], &time_type, &shape)?;
        self.cluster.has_open_window = true;
        self.cluster.open_windows.push(OpenWindows {
            node,
            input,
            time,
            time_type,
            shape,
        });
        Ok(node)
    }

    /// Appends the bounds to rows that each stand for the `times` from a first to a last one. Those have the
    /// same windows.
    fn with_bounds(
        &mut self,
        input: usize,
        times: [Expr; 2],
        time_type: &DataType,
        shape: &Shape,
    ) -> Result<usize, String> {
        let width = self.width(input);
        let (rows, [start, end]) = match shape {
            Shape::Fixed(fixed) => self.fixed_bounds(input, times[0].clone(), fixed)?,
            Shape::Sessions(keys, gap) => self.session_bounds(input, times, keys, *gap)?,
        };
        let last = flow_expr::cast(windows::shifted(end.clone(), -1)?, time_type, None, false)?;
        let mut items = self.identity(rows)[..width].to_vec();
        let names = ["window_start", "window_end", "window_time"].map(str::to_owned);
        items.extend(names.into_iter().zip([start, end, last]));

        let mut node = self.projection(rows, items);
        // Bounds of an earlier window say nothing about the new one.
        for column in &mut node.columns {
            if !matches!(column.role, Role::Time(_)) {
                column.role = Role::Plain;
            }
        }
        if let Shape::Fixed(Windows {
            size,
            cumulative: false,
            ..
        }) = *shape
        {
            node.columns[width].role = Role::OpenStart(size);
            node.columns[width + 1].role = Role::OpenEnd(size);
        }
        Ok(self.add(node))
    }

    /// Returns a row for each window of each row, and the bounds as expressions over those.
    fn fixed_bounds(
        &mut self,
        input: usize,
        time: Expr,
        &Windows {
            size,
            step,
            offset,
            cumulative,
        }: &Windows,
    ) -> Result<(usize, [Expr; 2]), String> {
        let (count, width) = (size / step, self.width(input));
        if count > WINDOWS_PER_ROW_MAX {
            return Err(format!(
                "a row would be copied into {count} windows; more than {WINDOWS_PER_ROW_MAX} need a watermark: {DECLARE_WATERMARK}"
            ));
        } else if cumulative {
            let ends = windows::cumulating_ends(time.clone(), step, size, offset)?;
            let rows = self.unnest(input, ends, false, false)?;
            return Ok((
                rows,
                [
                    windows::start(time, size, offset)?,
                    self.column(rows, width),
                ],
            ));
        }
        let (rows, start) = if step == size {
            let (rows, at) = self.extend(input, vec![windows::start(time, size, offset)?]);
            (rows, at[0])
        } else {
            let starts = windows::hopping_starts(time, step, size, offset)?;
            (self.unnest(input, starts, false, false)?, width)
        };
        let start = self.column(rows, start);
        Ok((rows, [start.clone(), windows::shifted(start, size)?]))
    }

    /// With a gap of 5, the times 1, 4 and 12 are in the sessions from 1 to 9 and from 12 to 17:
    ///
    /// | time | previous | opens | start: the greatest so far | last: the greatest with that start |
    /// |---|---|---|---|---|
    /// | 1 | NULL | 1 | 1 | 4 |
    /// | 4 | 1 | NULL | 1 | 4 |
    /// | 12 | 4 | 12 | 12 | 12 |
    fn session_bounds(
        &mut self,
        input: usize,
        times: [Expr; 2],
        partition: &[usize],
        gap: i64,
    ) -> Result<(usize, [Expr; 2]), String> {
        let keys = partition
            .iter()
            .map(|at| self.key(self.column(input, *at), false));
        let exprs = keys.chain(times.map(Ok)).collect::<Result<_, _>>()?;
        let (rows, mut keys) = self.extend(input, exprs);
        let [column, last] = keys.split_off(partition.len())[..] else {
            unreachable!("the two times follow the keys")
        };
        let time = self.column(rows, column);
        let order = [SortKey {
            column,
            descending: false,
            nulls_first: true,
        }];
        let of = |reducer, column| Aggregate::new(reducer, vec![column], windows::BOUND);

        let lag = of(Reducer::Lag, last);
        let rows = self.running(rows, keys.clone(), &order, Frame::Rows(None), lag)?;
        let reach = windows::shifted(self.column(rows, self.width(rows) - 1), gap)?;
        let continues = flow_expr::call("<=", vec![time.clone(), reach])?;
        let opens = flow_expr::call("IF", vec![continues, null(&windows::BOUND), time])?;
        let (rows, opens) = self.extend(rows, vec![opens]);

        let latest = of(Reducer::Max, opens[0]);
        let rows = self.running(rows, keys.clone(), &order, Frame::Range(None), latest)?;
        let start = self.width(rows) - 1;
        keys.push(start);
        let rows = self.running(rows, keys, &[], Frame::Whole, of(Reducer::Max, last))?;
        let end = windows::shifted(self.column(rows, start + 1), gap)?;
        Ok((rows, [self.column(rows, start), end]))
    }
}
