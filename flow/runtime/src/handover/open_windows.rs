//! Finds the oldest records of the windows that are still open.

use flow_kafka::table::history::{Extent, History};
use flow_model::{Row, Zone};
use flow_plan::{Clock, WindowedInput};
use flow_state::Result;

use super::Doubts;

/// The search goes back by so many offsets at a time, so a few late rows cannot end it.
const BLOCK_OFFSETS: i64 = 100_000;

/// The windows of an aggregate that end after `last_end`, which is a local time.
pub(crate) struct OpenWindows<'a> {
    pub(crate) input: &'a WindowedInput,
    pub(crate) last_end: i64,
    pub(crate) zone: Zone,
}

impl OpenWindows<'_> {
    /// An offset up to `end` before which the partition has no row of these windows.
    pub(crate) async fn start(
        &self,
        history: &History,
        extent: &Extent,
        mut end: i64,
        doubts: &mut Doubts,
    ) -> Result<i64> {
        let (mut start, mut is_complete) = (end, !extent.is_truncated);
        let mut context = flow_expr::Context::new(self.zone, 0);
        while end > extent.start.offset {
            let block = (end - BLOCK_OFFSETS).max(extent.start.offset)..end;
            end = block.start;

            let (mut old, mut recent) = (0, 0);
            let mut visit = |offset: i64, row: &Row| {
                let [Some(time), Some(watermark)] =
                    [&self.input.time, &self.input.watermark].map(|expr| {
                        let value = expr.eval(&row.values, &mut context).ok()?;
                        (!value.is_null()).then(|| value.as_timestamp().millis)
                    })
                else {
                    return;
                };
                if self.may_hold(time) {
                    start = start.min(offset);
                }
                // An earlier record is at most the watermark's delay newer than this one.
                match self.may_hold(time.saturating_add(time.saturating_sub(watermark))) {
                    true => recent += 1,
                    false => old += 1,
                }
            };
            history.read(&extent.partition, block, &mut visit).await?;

            is_complete |= old > 0;
            if old > 0 && recent == 0 {
                break;
            }
        }

        if !is_complete {
            doubts.add_truncation(extent);
        }
        Ok(start)
    }

    fn may_hold(&self, time: i64) -> bool {
        let shift = match self.input.clock {
            Clock::Event => 0,
            Clock::EventInstant | Clock::Processing => self.zone.offset_ms(time),
        };
        time.saturating_add(shift) > self.last_end.saturating_sub(self.input.size_ms)
    }
}
