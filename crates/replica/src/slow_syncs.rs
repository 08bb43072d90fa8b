//! Decides whether journal blocks overlap, from the time that recent ones have taken.
//!
//! With syncs of 4 ms and one block at a time, an append waits 2 ms for the block in flight and 4 ms
//! for its own. A network volume works on several writes at once, so a block that starts at once
//! saves the first wait. A device that writes them one after the other would only get a longer
//! queue. That shows in the time of the overlapping blocks, and ends the overlap.

use std::time::Duration;

use thalweg_model::Tick;

use crate::limits::{OVERLAP_RETRY_MS, SLOW_SYNC, SYNC_SAMPLES, TRANSFER_BYTES_PER_MICROSECOND};

/// A journal block that has been written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedBlock {
    pub(crate) bytes: usize,
    pub(crate) elapsed: Duration,
    /// Another block was in flight when it started.
    pub(crate) has_overlapped: bool,
}

/// What the device does with journal blocks.
#[derive(Debug, Default)]
pub(crate) struct SlowSyncs {
    alone: Samples,
    overlapping: Samples,
    /// The median of the last samples of blocks that started alone.
    sync_time: Duration,
    /// Blocks do not overlap before this time.
    retry_from: Tick,
}

#[derive(Debug, Default)]
struct Samples(Vec<Duration>);

impl Samples {
    /// Adds a sample. If that makes enough, returns their median and starts again.
    fn add(&mut self, sample: Duration) -> Option<Duration> {
        self.0.push(sample);
        if self.0.len() < SYNC_SAMPLES {
            return None;
        }
        self.0.sort_unstable();
        let median = self.0[SYNC_SAMPLES / 2];
        self.0.clear();
        Some(median)
    }
}

impl SlowSyncs {
    /// Whether a block should start although others are in flight, however small it is.
    pub(crate) fn wants_overlap(&self, now: Tick) -> bool {
        self.sync_time >= SLOW_SYNC && now >= self.retry_from
    }

    pub(crate) fn record(&mut self, block: TimedBlock, now: Tick) {
        let transfer = Duration::from_micros(block.bytes as u64 / TRANSFER_BYTES_PER_MICROSECOND);
        let sync_time = block.elapsed.saturating_sub(transfer);
        if !block.has_overlapped {
            self.sync_time = self.alone.add(sync_time).unwrap_or(self.sync_time);
        } else if self.wants_overlap(now)
            && let Some(median) = self.overlapping.add(sync_time)
        {
            if median > self.sync_time * 3 / 2 {
                // Waiting for the block in flight would have cost less.
                self.retry_from = now.after_ms(OVERLAP_RETRY_MS);
            } else {
                // Under a steady load no block starts alone, and the device may have become fast.
                self.sync_time = self.sync_time.min(median.max(self.sync_time / 2));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Tick = Tick(0);

    fn record(syncs: &mut SlowSyncs, has_overlapped: bool, bytes: usize, micros: &[u64]) {
        for &micros in micros.iter().cycle().take(SYNC_SAMPLES) {
            let elapsed = Duration::from_micros(micros);
            syncs.record(
                TimedBlock {
                    bytes,
                    elapsed,
                    has_overlapped,
                },
                NOW,
            );
        }
    }

    #[test]
    fn only_slow_syncs_make_blocks_overlap() {
        let mut syncs = SlowSyncs::default();
        for (bytes, micros, overlaps) in [
            (4_096, &[1_000][..], false),
            (4_096, &[200, 200, 50_000], false),
            (1 << 20, &[8_000], false),
            (16 << 10, &[4_000], true),
            (16 << 10, &[300], false),
        ] {
            record(&mut syncs, false, bytes, micros);
            assert_eq!(syncs.wants_overlap(NOW), overlaps, "{bytes} {micros:?}");
        }
    }

    #[test]
    fn a_device_that_writes_one_block_at_a_time_gets_one_at_a_time() {
        let mut syncs = SlowSyncs::default();
        record(&mut syncs, false, 4_096, &[4_000]);
        record(&mut syncs, true, 4_096, &[4_500]);
        assert!(syncs.wants_overlap(NOW));
        record(&mut syncs, true, 4_096, &[7_000, 12_000, 16_000]);
        assert!(!syncs.wants_overlap(NOW.after_ms(OVERLAP_RETRY_MS - 1)));
        assert!(syncs.wants_overlap(NOW.after_ms(OVERLAP_RETRY_MS)));
    }

    #[test]
    fn the_overlap_ends_when_the_device_becomes_fast() {
        let mut syncs = SlowSyncs::default();
        record(&mut syncs, false, 4_096, &[4_000]);
        for _ in 0..2 {
            record(&mut syncs, true, 4_096, &[200]);
        }
        assert!(!syncs.wants_overlap(NOW));
    }
}
