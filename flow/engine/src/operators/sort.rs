//! `ORDER BY`. Entries `time, sort key, …` hold the waiting rows: as a list, or with retractions as
//! counted values. Under an order by time, the cell holds the last emitted time.

use std::cmp::Ordering;

use flow_model::{Kind, Row, Value, codec};
use flow_plan::{Clock, SortKey, Time};

use super::scope::time_of;
use super::{Logic, Result, Scope};
use crate::state::{decode_int, ints};

/// Appends bytes that sort as the row does.
pub(super) fn sort_key(mut out: Vec<u8>, order: &[SortKey], values: &[Value]) -> Vec<u8> {
    for key in order {
        out.push(u8::from(values[key.column].is_null() != key.nulls_first));
        let start = out.len();
        codec::put(&mut out, &values[key.column]);
        if key.descending {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }
    out
}

/// Compares two rows as their [`sort_key`]s do.
pub(super) fn compare(order: &[SortKey], a: &[Value], b: &[Value]) -> Ordering {
    for (index, key) in order.iter().enumerate() {
        let ascending = match (&a[key.column], &b[key.column]) {
            (Value::Int(a), Value::Int(b)) => a.cmp(b),
            (Value::Timestamp(a), Value::Timestamp(b)) => a.cmp(b),
            _ => {
                let [a, b] =
                    [a, b].map(|row| sort_key(Vec::with_capacity(48), &order[index..], row));
                return a.cmp(&b);
            }
        };
        if ascending.is_ne() {
            return if key.descending {
                ascending.reverse()
            } else {
                ascending
            };
        }
    }
    Ordering::Equal
}

/// Builds the [`sort_key`] of an encoded row.
pub(super) fn sort_key_of_encoded(mut out: Vec<u8>, order: &[SortKey], row: &[u8]) -> Vec<u8> {
    for key in order {
        let mut rest = row;
        let value = std::iter::from_fn(|| codec::take_encoded(&mut rest)).nth(key.column);
        let value = value.expect("a stored row has the columns of its order");
        out.push(u8::from(codec::is_null(value) != key.nulls_first));
        let mask = if key.descending { 0xff } else { 0 };
        out.extend(value.iter().map(|byte| byte ^ mask));
    }
    out
}

/// The operator of `ORDER BY`.
pub(super) struct Sort {
    pub(super) time: Option<Time>,
    pub(super) order: Vec<SortKey>,
    pub(super) retracts: bool,
    /// Whether a row with the time of the watermark is in order.
    pub(super) accepts_ties: bool,
}

impl Sort {
    /// `ORDER BY` on time takes a row behind the watermark unless it has emitted a later one.
    /// Deduplication does not.
    fn follows_output(&self) -> bool {
        self.time.is_some() && !self.order.is_empty()
    }
}

impl Logic for Sort {
    fn on_row(&self, scope: &mut Scope, _: usize, mut row: Row) -> Result {
        let time = self.time.map_or(Ok(i64::MAX), |time| {
            time_of(time, &row.values, &scope.context)
        })?;
        // As in Flink, deduplication takes a row at the watermark whatever its delay.
        let accepts_ties = self.time.is_some() && (self.accepts_ties || self.order.is_empty());
        let emitted = if self.follows_output() {
            scope.cell()?.map_or(i64::MIN, |last| last[0].as_int())
        } else {
            scope.context.watermark
        };
        if time < emitted || (time == emitted && !accepts_ties) {
            scope.late_rows += 1;
            return Ok(());
        }

        let is_due = accepts_ties && time == scope.context.watermark;
        if !is_due {
            scope.set_timer(
                Clock::Event,
                time.max(scope.context.watermark.saturating_add(1)),
            );
        }
        let mut name = sort_key(ints(&[time]), &self.order, &row.values);
        if !self.retracts {
            scope.append(name, &row.values)?;
            return if is_due {
                self.on_timer(scope, time)
            } else {
                Ok(())
            };
        }
        codec::put_all(&mut name, &row.values);
        let count = scope
            .get(&name)?
            .and_then(|mut values| values.pop())
            .unwrap_or_default()
            .as_int()
            + row.kind.weight();
        row.values.push(count.into());
        if count > 0 {
            scope.put(&name, &row.values)?
        } else {
            scope.remove(&name)?
        }
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let due = scope.take(&[], &ints(&[time]))?;
        if let Some((name, _)) = due.last().filter(|_| self.follows_output()) {
            scope.set_cell(&[decode_int(name).into()])?;
        }
        for (_, mut values) in due {
            let count = values
                .pop_if(|_| self.retracts)
                .map_or(1, |count| count.as_int() as usize);
            std::iter::repeat_n(values, count).for_each(|values| scope.emit(Kind::Insert, values));
        }
        Ok(())
    }
}
