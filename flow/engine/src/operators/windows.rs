//! Assigns rows to windows. Bounds are local times; timers and `window_time` are on the time
//! attribute's clock.

use flow_expr::Context;
use flow_model::{Kind, Row, Timestamp, Value, Zone};
use flow_plan::{Clock, Time, Windows};

use super::scope::time_of;
use super::{Logic, Result, Scope};
use crate::state::ints;

pub(super) fn local_time(
    time: Time,
    values: &[Value],
    context: &Context,
    zone: Zone,
) -> Result<i64> {
    let millis = time_of(time, values, context)?;
    if millis.unsigned_abs() > 1 << 61 {
        return Err(format!(
            "the event time {millis} ms is too large for a window"
        ));
    }
    Ok(if time.clock == Clock::Event {
        millis
    } else {
        millis + zone.offset_ms(millis)
    })
}

pub(super) fn closing_time(clock: Clock, end: i64, zone: Zone) -> i64 {
    if clock == Clock::Event {
        end - 1
    } else {
        zone.last_instant(end - 1)
    }
}

/// `window_time`. In an hour that is repeated, it is the first of the two instants, as in Flink.
pub(super) fn window_time(clock: Clock, end: i64, zone: Zone) -> i64 {
    if clock == Clock::Event {
        end - 1
    } else {
        zone.to_instant(Timestamp::from_millis(end - 1)).millis
    }
}

/// When the window of a row with a `window_end` closes.
pub(super) fn deadline(end: Time, values: &[Value], zone: Zone) -> i64 {
    closing_time(end.clock, values[end.column].as_timestamp().millis, zone)
}

#[inline]
fn with_window(mut row: Vec<Value>, start: i64, end: i64, clock: Clock, zone: Zone) -> Vec<Value> {
    row.reserve_exact(3);
    row.extend(
        [start, end, window_time(clock, end, zone)]
            .into_iter()
            .map(Value::millis),
    );
    row
}

pub(super) fn assign(
    time: Time,
    windows: &Windows,
    values: Vec<Value>,
    context: &Context,
    zone: Zone,
    mut emit: impl FnMut(Vec<Value>),
) -> Result {
    let at = local_time(time, &values, context, zone)?;
    let floor = |length: i64| at - (at - windows.offset).rem_euclid(length);
    if windows.step == windows.size {
        let start = floor(windows.size);
        emit(with_window(
            values,
            start,
            start + windows.size,
            time.clock,
            zone,
        ));
        return Ok(());
    }

    let mut window = |start, end| {
        let mut copy = Vec::with_capacity(values.len() + 3);
        copy.extend_from_slice(&values);
        emit(with_window(copy, start, end, time.clock, zone));
    };
    let step = windows.step as usize;
    if windows.cumulative {
        let start = floor(windows.size);
        (floor(windows.step) + windows.step..=start + windows.size)
            .step_by(step)
            .for_each(|end| window(start, end));
    } else {
        (at - windows.size + 1..=floor(windows.step))
            .rev()
            .step_by(step)
            .for_each(|start| window(start, start + windows.size));
    }
    Ok(())
}

/// Entries: `SESSIONS, end` holds start and end; `ROWS, time, number` holds whether a row adds,
/// after its values.
pub(super) struct Sessions {
    pub(super) time: Time,
    pub(super) gap: i64,
}

const SESSIONS: i64 = 0;
const ROWS: i64 = 1;

impl Sessions {
    /// The first session that ends at `from` or later.
    fn next(scope: &mut Scope, from: i64) -> Result<Option<(i64, i64)>> {
        Ok(scope
            .first(&ints(&[SESSIONS, from]), &ints(&[SESSIONS]))?
            .map(|(_, bounds)| (bounds[0].as_int(), bounds[1].as_int())))
    }
}

impl Logic for Sessions {
    fn on_row(&self, scope: &mut Scope, _: usize, mut row: Row) -> Result {
        let at = local_time(self.time, &row.values, &scope.context, scope.zone)?;
        let (mut start, mut end, mut is_new) = (at, at + self.gap, true);
        while let Some(other) = Self::next(scope, at)?.filter(|other| other.0 <= end) {
            scope.remove(&ints(&[SESSIONS, other.1]))?;
            (start, end, is_new) = (start.min(other.0), end.max(other.1), false);
            if other.1 == end {
                // Sessions do not touch, so the next one is out of reach.
                break;
            }
        }
        if is_new {
            let closes = closing_time(self.time.clock, end, scope.zone);
            if scope.drops_late(self.time.clock, closes) {
                return Ok(());
            }
            scope.set_timer(self.time.clock, closes);
        }
        scope.put(&ints(&[SESSIONS, end]), &[start.into(), end.into()])?;
        row.values.push(row.kind.adds().into());
        scope.append(ints(&[ROWS, at]), &row.values)
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        while let Some((start, end)) = Self::next(scope, i64::MIN)? {
            let closes = closing_time(self.time.clock, end, scope.zone);
            if closes > time {
                scope.set_timer(self.time.clock, closes);
                break;
            }
            scope.remove(&ints(&[SESSIONS, end]))?;
            for (_, mut values) in scope.take(&ints(&[ROWS]), &ints(&[ROWS, end]))? {
                let kind = if values.pop().is_some_and(|adds| adds.is_true()) {
                    Kind::Insert
                } else {
                    Kind::Delete
                };
                scope.emit(
                    kind,
                    with_window(values, start, end, self.time.clock, scope.zone),
                );
            }
        }
        Ok(())
    }
}
