//! `TUMBLE`, `HOP`, `CUMULATE` and `SESSION`.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Attribute, Keyed, Operator, Role, Windows};

use super::Planner;
use crate::ast::Term;

/// A row is copied into each of its windows: enough for a day that slides by the minute.
const WINDOWS_PER_ROW_MAX: i64 = 1_440;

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
        let time_type = time.data_type.clone();
        partition.push(time);
        let (input, mut keys) = self.extend(input, partition);
        let time = self.time(input, keys.pop().expect("the time was pushed"))?;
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
        let mut node = match function {
            _ if step <= 0 || size <= 0 => {
                return Err("the length of a window must be positive".to_owned());
            }
            _ if cumulative && size % step != 0 => {
                return Err("the size of CUMULATE must be a multiple of its step".to_owned());
            }
            _ if size / step > WINDOWS_PER_ROW_MAX => {
                return Err(format!(
                    "a row would be in {} windows; the limit is {WINDOWS_PER_ROW_MAX}",
                    size / step
                ));
            }
            "SESSION" => self.keyed(&[input], vec![keys], Keyed::Sessions(time, size)),
            _ => self.after(
                input,
                Operator::Windows(
                    time,
                    Windows {
                        size,
                        step,
                        offset: offset.iter().sum(),
                        cumulative,
                    },
                ),
            ),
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
                name: name.to_owned(),
                data_type,
                role,
            }));
        Ok(self.add(node))
    }
}
