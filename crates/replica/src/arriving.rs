//! How many partitions get new replicas at a time. What those lack goes through the journals of their nodes, and what clients write to other
//! partitions waits there behind it: of many large partitions at once it would wait for seconds.

use crate::limits::{ARRIVING_BYTES_MAX, ARRIVING_PARTITION_BYTES_MAX, ARRIVING_TICKS_MAX};

/// What is on its way to new replicas of the partitions that a shard leads.
#[derive(Debug, Default)]
pub(crate) struct Arriving {
    /// Bytes at the last tick, with those that were added since.
    known: u64,
    /// Bytes of the partitions that were looked at in this tick.
    seen: u64,
    /// Ticks since another partition began.
    ticks: u32,
}

impl Arriving {
    /// All partitions are looked at again.
    pub(crate) fn next_tick(&mut self) {
        self.known = std::mem::take(&mut self.seen);
        self.ticks = self.ticks.saturating_add(1);
    }

    /// A partition of this size has new replicas that lack something.
    pub(crate) fn go_on(&mut self, bytes: u64) {
        self.seen += bytes.min(ARRIVING_PARTITION_BYTES_MAX);
    }

    /// Whether a partition of this size may get new replicas now; then they are on their way.
    pub(crate) fn may_begin(&mut self, bytes: u64) -> bool {
        let bytes = bytes.min(ARRIVING_PARTITION_BYTES_MAX);
        let has_room = self.known == 0 || self.known + bytes <= ARRIVING_BYTES_MAX;
        // One that does not get on is not waited for for ever.
        let may = has_room || self.ticks >= ARRIVING_TICKS_MAX;
        if may {
            self.known += bytes;
            self.seen += bytes;
            self.ticks = 0;
        }
        may
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_partitions_come_one_after_the_other_and_small_ones_beside_them() {
        let mut arriving = Arriving::default();
        assert!(arriving.may_begin(1 << 30));
        assert!(!arriving.may_begin(1 << 30));
        assert!(arriving.may_begin(1 << 10));
        for _ in 1..ARRIVING_TICKS_MAX {
            arriving.next_tick();
            arriving.go_on(1 << 30);
            assert!(!arriving.may_begin(1 << 30));
        }
        arriving.next_tick();
        arriving.go_on(1 << 30);
        assert!(arriving.may_begin(1 << 30), "the first one may be stuck");
        arriving.next_tick();
        arriving.next_tick();
        assert!(arriving.may_begin(1 << 30), "all have arrived");
    }
}
