//! Lowers the bulk threshold while the device's bandwidth is the limit, and not while its IOPS are.
//!
//! A lower threshold writes fewer bytes with more syncs. A volume does not tell which of its limits
//! it has reached, so the shard tries:
//!
//! 1. The journal was busy with large, slow blocks for a whole period, and took records at some rate.
//! 2. The threshold is lowered, and stays so while the rate is a tenth above that one. So it returns
//!    if the syncs cost more than they save, and also if the load no longer needs it.
//! 3. After a trial that has gained nothing, the next one waits four times as long.

use std::time::Duration;

use thalweg_model::Tick;

use crate::limits::{
    AMPLE_BYTES_PER_MICROSECOND, BULK_PERIOD_MS, BULK_PERIODS_MAX, BULK_THRESHOLD_DIVISOR,
};
use crate::slow_syncs::TimedBlock;

/// Chooses between the configured bulk threshold and a lower one.
#[derive(Debug, Default)]
pub(crate) struct BulkThreshold {
    period: Period,
    /// The rate with the configured threshold in bytes per second, while the lower one applies.
    rate_to_beat: Option<u64>,
    /// The periods since the last change. With the configured threshold, only saturated ones count.
    periods: u32,
    /// The saturated periods to skip before the next trial.
    pause: u32,
}

/// The journal's work since `start`.
#[derive(Debug, Default)]
struct Period {
    start: Tick,
    /// The bytes that the shard had appended to its logs by then.
    appended_before: u64,
    blocks: u64,
    block_bytes: u64,
    busy: Duration,
}

impl Period {
    /// Whether the journal has waited for the device most of the time, with blocks that were a
    /// quarter full on average. Smaller ones wait for syncs, and not for bandwidth.
    fn is_saturated(&self, elapsed: Duration, block_bytes_target: usize) -> bool {
        let ample_bytes = self.busy.as_micros() * u128::from(AMPLE_BYTES_PER_MICROSECOND);
        self.busy >= elapsed * 3 / 4
            && self.block_bytes >= self.blocks * block_bytes_target as u64 / 4
            && u128::from(self.block_bytes) < ample_bytes
    }
}

impl BulkThreshold {
    pub(crate) fn is_lowered(&self) -> bool {
        self.rate_to_beat.is_some()
    }

    /// The threshold that applies now instead of the configured one.
    pub(crate) fn apply(&self, configured: usize) -> usize {
        if self.is_lowered() {
            configured / BULK_THRESHOLD_DIVISOR
        } else {
            configured
        }
    }

    pub(crate) fn record(&mut self, block: TimedBlock) {
        self.period.blocks += 1;
        self.period.block_bytes += block.bytes as u64;
        self.period.busy += block.elapsed;
    }

    /// Ends the period if it is over. The shard has appended `appended` bytes since it was opened.
    pub(crate) fn advance(&mut self, appended: u64, block_bytes_target: usize, now: Tick) {
        if now < self.period.start.after_ms(BULK_PERIOD_MS) {
            return;
        }
        let next = Period {
            start: now,
            appended_before: appended,
            ..Period::default()
        };
        let period = std::mem::replace(&mut self.period, next);
        let elapsed = now.since(period.start);
        let rate = (appended - period.appended_before) * 1_000 / ((now.0 - period.start.0) / 1_000);

        if let Some(rate_to_beat) = self.rate_to_beat {
            self.periods += 1;
            let gains = rate > rate_to_beat + rate_to_beat / 10;
            self.pause = if gains || self.periods > 1 {
                0
            } else {
                (4 * self.pause).clamp(1, BULK_PERIODS_MAX)
            };
            // The rate to beat is measured again from time to time, as a volume's limits change.
            if !gains || self.periods >= BULK_PERIODS_MAX {
                (self.rate_to_beat, self.periods) = (None, 0);
            }
        } else if period.is_saturated(elapsed, block_bytes_target) {
            self.periods += 1;
            if self.periods > self.pause {
                (self.rate_to_beat, self.periods) = (Some(rate), 0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Runs for 300 seconds, in each of which the journal writes so many blocks of this size and
    /// time. The node takes `rates` MB/s with the usual and with the lower threshold. Returns the
    /// seconds with the lower one.
    fn lowered_seconds((blocks, bytes, millis): (u32, usize, u64), rates: [u64; 2]) -> usize {
        let (mut threshold, mut appended) = (BulkThreshold::default(), 0);
        let block = TimedBlock {
            bytes,
            elapsed: Duration::from_millis(millis),
            has_overlapped: false,
        };
        let is_lowered = |&second: &u64| {
            let is_lowered = threshold.apply(192 << 10) == 32 << 10;
            (0..blocks).for_each(|_| threshold.record(block));
            appended += rates[usize::from(is_lowered)] * 1_000_000;
            threshold.advance(appended, MIB, Tick(0).after_ms(second * 1_000));
            is_lowered
        };
        (1..=300).filter(is_lowered).count()
    }

    #[test]
    fn the_threshold_stays_low_while_bandwidth_is_the_limit() {
        assert_eq!(lowered_seconds((250, MIB, 4), [250, 310]), 295);
    }

    #[test]
    fn trials_become_rare_while_iops_are_the_limit() {
        assert_eq!(lowered_seconds((250, MIB, 4), [250, 140]), 8);
    }

    #[test]
    fn a_device_that_is_idle_or_fast_or_waits_for_syncs_gets_no_trial() {
        for journal in [(100, MIB, 4), (1_000, MIB, 1), (250, 64 << 10, 4)] {
            assert_eq!(lowered_seconds(journal, [100, 200]), 0, "{journal:?}");
        }
    }
}
