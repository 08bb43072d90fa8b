//! Decides when connections leave a saturated shard thread on a machine with two cores (ADR 0045).

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{RELIEF_BUSY_PERCENT, RELIEF_STEPS, RELIEF_WINDOW};
use crate::metrics::process::own_thread_cpu;

/// Measures the shard thread in short windows. Only that thread may call it.
#[derive(Debug, Default)]
pub(super) struct Relief {
    window: Cell<Option<Window>>,
    /// How many more connections may move in this window.
    moves: Cell<usize>,
}

/// The start of a window, with the CPU time that each thread had used by then.
#[derive(Clone, Copy, Debug)]
struct Window {
    at: Instant,
    shard: Duration,
    /// It is read only while the shard thread is saturated.
    network: Option<Duration>,
}

impl Relief {
    /// Whether one of `open` connections may move now.
    pub(super) fn admits(&self, open: usize, network_cpu: impl FnOnce() -> Duration) -> bool {
        let (now, window) = (Instant::now(), self.window.get());
        if window.is_none_or(|window| now >= window.at + RELIEF_WINDOW) {
            self.end_window(now, own_thread_cpu(), network_cpu, open);
        }
        let moves = self.moves.get();
        self.moves.set(moves.saturating_sub(1));
        moves > 0
    }

    /// A few connections move if the shard thread has had a core nearly all the time, and the network
    /// thread has done less. A thread that mostly waits for a core would gain nothing.
    fn end_window(
        &self,
        at: Instant,
        shard: Duration,
        network_cpu: impl FnOnce() -> Duration,
        open: usize,
    ) {
        let saturated = self.window.get().filter(|start| {
            shard.saturating_sub(start.shard) * 100 >= (at - start.at) * RELIEF_BUSY_PERCENT
        });
        let network = saturated.map(|_| network_cpu());
        let has_room = saturated.zip(network).is_some_and(|(start, network)| {
            let used = start.network.map(|before| network.saturating_sub(before));
            used.is_some_and(|used| used < shard.saturating_sub(start.shard) * 7 / 8)
        });
        (self.moves).set(if has_room {
            open.div_ceil(RELIEF_STEPS)
        } else {
            0
        });
        self.window.set(Some(Window { at, shard, network }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The moves after windows in which the shard and the network thread were this busy, in percent.
    fn moves(windows: &[(u32, u32)]) -> Vec<usize> {
        let (relief, mut at) = (Relief::default(), Instant::now());
        let (mut shard, mut network) = (Duration::ZERO, Duration::ZERO);
        relief.end_window(at, shard, || network, 100);
        let after = windows.iter().map(|&(shard_percent, network_percent)| {
            at += RELIEF_WINDOW;
            shard += RELIEF_WINDOW * shard_percent / 100;
            network += RELIEF_WINDOW * network_percent / 100;
            relief.end_window(at, shard, || network, 100);
            relief.moves.get()
        });
        after.collect()
    }

    #[test]
    fn connections_move_only_while_the_shard_is_saturated_and_the_other_thread_is_not() {
        assert_eq!(moves(&[(50, 0), (95, 0), (50, 0), (95, 0)]), [0; 4]);
        let lasting = [(95, 0), (95, 0), (95, 50), (95, 90), (60, 50)];
        assert_eq!(moves(&lasting), [0, 13, 13, 0, 0]);
    }
}
