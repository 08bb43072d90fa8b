//! Draws the thresholds at which storage takes another code path.
//!
//! A run has a few producers and a few megabytes, so it stays below most of the broker's thresholds.
//! Each one is therefore either kept, or lowered so far that the run crosses it.

use thalweg_log::LogConfig;
use thalweg_log::disk::Thresholds;

use crate::Random;

/// Returns `usual` in a third of the draws, and otherwise a value from `low` to `high`.
fn lowered<T: TryFrom<u64> + Copy>(random: &mut Random, usual: T, low: u64, high: u64) -> T {
    let drawn = T::try_from(random.between(low, high)).unwrap_or(usual);
    if random.percent(33) { usual } else { drawn }
}

/// Draws the thresholds that are constants in the broker.
pub(crate) fn draw_storage(random: &mut Random) -> Thresholds {
    let usual = Thresholds::DEFAULT;
    let drawn = Thresholds {
        files_max: lowered(random, usual.files_max, 8, 48),
        inline_producers_max: lowered(random, usual.inline_producers_max, 0, 1),
        snapshot_interval_bytes: lowered(random, usual.snapshot_interval_bytes, 0, 1_000),
        unsaved_entries_max: lowered(random, usual.unsaved_entries_max, 0, 8),
        unsaved_index_entries_max: lowered(random, usual.unsaved_index_entries_max, 0, 4),
        write_behind_divisor: lowered(random, usual.write_behind_divisor, 64, 4_096),
        ..usual
    };
    Thresholds {
        busy_producers_max: usual.busy_producers_max / drawn.write_behind_divisor,
        ..drawn
    }
}

/// Draws the thresholds that are settings of a topic.
pub(crate) fn draw_log(random: &mut Random, usual: &LogConfig) -> LogConfig {
    LogConfig {
        index_interval_bytes: lowered(random, usual.index_interval_bytes, 0, 1_000),
        segment_index_bytes: lowered(random, usual.segment_index_bytes, 100, 2_000),
        ..usual.clone()
    }
}

/// Whether a run erases the journal at its checkpoints, where the broker waits for minutes. The
/// seeds that tests and the bug bank have recorded are lower, and so keep their runs.
pub(crate) fn erases_journal(seed: u64) -> bool {
    seed >= 5_000_000 && seed % 5 < 3
}
