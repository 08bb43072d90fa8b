//! The watermark and the open windows of a service.
//!
//! Its table has one entry: the watermark, the start of the last closed window or NULL, and the
//! starts of the open ones.

use std::collections::BTreeSet;

use flow_engine::{Changes, Progress, Table};
use flow_model::Value;

use crate::model::Window;

const KEY: &[u8] = &[0];
/// What JavaScript's numbers hold exactly.
const TIME_MAX: u64 = 1 << 53;

/// Tracks which windows of a service are open.
pub(super) struct Windows {
    shape: Window,
    table: Table,
    stored: Vec<Value>,
    pub(super) watermark: i64,
    pub(super) closed: Option<i64>,
    open: BTreeSet<i64>,
    /// The progress of the current batch.
    pub(super) progress: Progress,
    pub(super) late_rows: u64,
    /// The wall clock at the last input; none just after one.
    pub(super) quiet_since: Option<i64>,
}

impl Windows {
    pub(super) fn restore(shape: Window, mut table: Table) -> Result<Self, String> {
        let stored = table
            .get(KEY)?
            .unwrap_or_else(|| vec![i64::MIN.into(), Value::Null]);
        Ok(Self {
            shape,
            table,
            watermark: stored[0].as_int(),
            closed: (!stored[1].is_null()).then(|| stored[1].as_int()),
            open: stored[2..].iter().map(Value::as_int).collect(),
            stored,
            progress: Progress::default(),
            late_rows: 0,
            quiet_since: None,
        })
    }

    /// The start of the first open window that holds `time`, and the number of those. The watermark
    /// follows each record, so which ones are late does not depend on batches.
    pub(super) fn admit(&mut self, time: i64) -> Result<(i64, i64), String> {
        if time.unsigned_abs() > TIME_MAX {
            return Err(format!("{time} is not a time in milliseconds since 1970"));
        }
        let Window {
            size,
            slide,
            offset,
            grace,
            ..
        } = self.shape;
        let start_of = |time: i64| time - (time - offset).rem_euclid(slide);
        let first = start_of(time.max(self.watermark).min(time + size) - size) + slide;
        let count = ((start_of(time) - first) / slide + 1).max(0);
        self.late_rows += u64::from(count == 0);
        self.open
            .extend((0..count).map(|index| first + index * slide));
        self.progress.own = self.progress.own.max(time);
        let reached = self.progress.own.min(self.progress.others);
        self.watermark = self.watermark.max(reached.saturating_sub(grace));
        Ok((first, count))
    }

    /// After `idleness` without input, event time follows the wall clock until no window is open.
    pub(super) fn advance(&mut self, now_ms: i64, (reached, is_idle): (i64, bool)) {
        let Window {
            size,
            grace,
            idleness,
            ..
        } = self.shape;
        let quiet = now_ms - *self.quiet_since.get_or_insert(now_ms);
        let mut watermark = reached.saturating_sub(grace);
        if let (Some(last), true) = (
            self.open.last(),
            is_idle && idleness.is_some_and(|it| quiet >= it),
        ) {
            watermark = watermark.max(watermark.saturating_add(quiet).min(last + size));
        }
        self.watermark = self.watermark.max(watermark);
    }

    /// Removes the first window that the watermark has passed, and returns its start.
    pub(super) fn take_due(&mut self) -> Option<i64> {
        self.open
            .first()
            .filter(|start| *start + self.shape.size <= self.watermark)?;
        self.open.pop_first()
    }

    pub(super) fn drain(&mut self, changes: &mut Changes) -> Result<(), String> {
        let head = [self.watermark.into(), self.closed.into()].into_iter();
        let values: Vec<Value> = head
            .chain(self.open.iter().map(|start| Value::Int(*start)))
            .collect();
        if values != self.stored {
            self.table.set(KEY, Some(&values))?;
            self.table.drain(changes, |_, _| {});
            self.stored = values;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flow_engine::{EmptyStore, Store};

    use super::*;

    fn sliding(idleness: Option<i64>) -> Windows {
        let shape = Window {
            size: 10,
            slide: 4,
            offset: 1,
            grace: 3,
            idleness,
        };
        let store: Arc<dyn Store> = Arc::new(EmptyStore);
        let mut windows = Windows::restore(shape, Table::open(&store, [1; 4]).unwrap()).unwrap();
        windows.progress = Progress {
            own: i64::MIN,
            others: i64::MAX,
        };
        windows
    }

    #[test]
    fn a_record_joins_those_of_its_windows_that_are_open() {
        let mut windows = sliding(None);
        let admitted = [10, 14, 10, 22, 10].map(|time| windows.admit(time).unwrap());
        assert_eq!(admitted[..4], [(1, 3), (5, 3), (5, 2), (13, 3)]);
        assert_eq!((admitted[4].1, windows.late_rows), (0, 1));
        assert_eq!(
            Vec::from_iter(std::iter::from_fn(|| windows.take_due())),
            [1, 5, 9]
        );
    }

    #[test]
    fn idleness_closes_the_open_windows_and_goes_no_further() {
        let mut windows = sliding(Some(100));
        windows.admit(10).unwrap();
        for (now, is_idle, watermark) in [
            (0, true, 7),
            (99, true, 7),
            (500, false, 7),
            (500, true, 19),
        ] {
            windows.advance(now, (10, is_idle));
            assert_eq!(windows.watermark, watermark);
        }
    }
}
