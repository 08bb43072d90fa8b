//! `TUMBLE`, `HOP`, `CUMULATE` and `SESSION`.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Attribute, Keyed, Operator, Plan, Position, Role, Windows};

use super::Planner;
use super::graph::plain;
use super::open_windows::Shape;
use crate::ast::Term;

/// Unless the windows merge partial results, a row is copied into each: enough for a day that
/// slides by the minute.
pub(super) const WINDOWS_PER_ROW_MAX: i64 = 1_440;

/// Runs after windows were merged.
pub(super) fn check_overlap(plan: &Plan, positions: &[(Windows, Position)]) -> crate::Result {
    for (windows, position) in positions {
        let count = windows.size / windows.step;
        let is_copied = |node: &flow_plan::Node| matches!(&node.operator, Operator::Windows(_, other) if other == windows);
        if count > WINDOWS_PER_ROW_MAX && plan.nodes.iter().any(is_copied) {
            return crate::fail(
                *position,
                format!(
                    "a row would be copied into {count} windows; more than {WINDOWS_PER_ROW_MAX} need a GROUP BY on the window, and HOP then takes only COUNT, SUM, AVG, MIN and MAX, and no floating-point sum beside a DISTINCT"
                ),
            );
        }
    }
    Ok(())
}

impl Planner<'_> {
    /// Appends `window_start`, `window_end` and `window_time`.
    pub(super) fn windows(
        &mut self,
        input: usize,
        function: &str,
        mut partition: Vec<Expr>,
        time: Expr,
        intervals: &[Term],
    ) -> Result<usize, String> {
        let (time_type, position) = (
            time.data_type.clone(),
            intervals
                .first()
                .map(|term| term.position)
                .unwrap_or_default(),
        );
        partition.push(time);
        let (input, mut keys) = self.extend(input, partition);
        let column = keys.pop().expect("the time was pushed");
        let time = match self.time(input, column) {
            Err(_) if self.has_open_windows() => None,
            time => Some(time?),
        };
        let millis = |term: &Term| {
            term.constant(&DataType::IntervalMillis)
                .or_else(|| term.constant(&DataType::Time(0)))
        };
        let intervals = intervals
            .iter()
            .map(millis)
            .collect::<Option<Vec<_>>>()
            .ok_or("the length of a window must be an interval literal of days or smaller units")?;
        let (step, size, offset) = match (function, &intervals[..]) {
            ("SESSION", [gap]) => (*gap, *gap, &[][..]),
            ("TUMBLE", [size, offset @ ..]) if offset.len() < 2 => (*size, *size, offset),
            ("HOP" | "CUMULATE", [step, size, offset @ ..]) if offset.len() < 2 => {
                (*step, *size, offset)
            }
            _ => return Err(format!("{function} has the wrong number of intervals")),
        };
        let cumulative = function == "CUMULATE";
        if step <= 0 || size <= 0 {
            return Err("the length of a window must be positive".to_owned());
        } else if cumulative && size % step != 0 {
            return Err("the size of CUMULATE must be a multiple of its step".to_owned());
        }
        let windows = Windows {
            size,
            step,
            offset: offset.iter().sum(),
            cumulative,
        };
        let Some(time) = time else {
            let shape = match function {
                "SESSION" => Shape::Sessions(keys, size),
                _ => Shape::Fixed(windows),
            };
            return self.open_windows(input, column, shape);
        };
        let mut node = match function {
            "SESSION" => self.keyed(&[input], vec![keys], Keyed::Sessions(time, size)),
            _ => {
                self.window_positions.push((windows, position));
                self.after(input, Operator::Windows(time, windows))
            }
        };
        node.unique_keys.clear();
        let bounds = [
            ("window_start", DataType::Timestamp(3), Role::WindowStart),
            (
                "window_end",
                DataType::Timestamp(3),
                Role::WindowEnd(time.clock),
            ),
            ("window_time", time_type, Role::Time(time.clock)),
        ];
        // Bounds of an earlier window say nothing about the new one.
        node.columns
            .iter_mut()
            .filter(|column| !matches!(column.role, Role::Time(_)))
            .for_each(|column| column.role = Role::Plain);
        node.columns
            .extend(bounds.map(|(name, data_type, role)| Attribute {
                role,
                ..plain(name, data_type)
            }));
        Ok(self.add(node))
    }
}
