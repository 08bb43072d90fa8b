//! Decides when connections leave a saturated shard thread on a machine with two cores (ADR 0045).

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{RELIEF_BUSY_PERCENT, RELIEF_MEMORY, RELIEF_STEPS, RELIEF_WINDOW};
use crate::metrics::process::{CLOCK_TICK, idle_time, own_thread_cpu};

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
    saturation: Option<Saturation>,
}

/// What is read only while the shard thread is saturated.
#[derive(Clone, Copy, Debug)]
struct Saturation {
    network: Duration,
    /// From when the [`OtherCore::available`] time is averaged, and its value then.
    began: (Instant, Duration),
}

/// The CPU time of the network thread, and the cores' idle time if the kernel reports it.
#[derive(Clone, Copy)]
struct OtherCore {
    network: Duration,
    idle: Option<Duration>,
}

impl OtherCore {
    /// The time that the network thread has used, or could have used.
    fn available(self) -> Duration {
        self.network + self.idle.unwrap_or_default()
    }
}

impl Relief {
    /// Whether one of `open` connections may move now.
    pub(super) fn admits(&self, open: usize, network_cpu: impl FnOnce() -> Duration) -> bool {
        let (now, window) = (Instant::now(), self.window.get());
        if window.is_none_or(|window| now >= window.at + RELIEF_WINDOW) {
            let other_core = || OtherCore {
                network: network_cpu(),
                idle: idle_time(),
            };
            self.end_window(now, own_thread_cpu(), other_core, open);
        }
        let moves = self.moves.get();
        self.moves.set(moves.saturating_sub(1));
        moves > 0
    }

    /// A few connections move if the shard thread has had a core nearly all the time, the network
    /// thread has done less, and other programs have left two thirds of a core. The handoff adds
    /// about a third to the CPU time of small requests, so with less they would only lose.
    fn end_window(
        &self,
        at: Instant,
        shard: Duration,
        other_core: impl FnOnce() -> OtherCore,
        open: usize,
    ) {
        self.moves.set(0);
        let saturated = self.window.get().filter(|start| {
            shard.saturating_sub(start.shard) * 100 >= (at - start.at) * RELIEF_BUSY_PERCENT
        });
        let saturation = saturated.map(|start| {
            let other = other_core();
            let before = start.saturation;
            let began = before.map_or_else(|| (at, other.available()), |before| before.began);
            let does_less = before.is_some_and(|before| {
                other.network.saturating_sub(before.network)
                    < shard.saturating_sub(start.shard) * 7 / 8
            });
            // The idle time is rounded to clock ticks.
            let available = other.available().saturating_sub(began.1 + CLOCK_TICK);
            if does_less && (other.idle.is_none() || available * 3 >= (at - began.0) * 2) {
                self.moves.set(open.div_ceil(RELIEF_STEPS));
            }
            Saturation {
                network: other.network,
                began: if at < began.0 + RELIEF_MEMORY {
                    began
                } else {
                    (at, other.available())
                },
            }
        });
        self.window.set(Some(Window {
            at,
            shard,
            saturation,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The moves after windows in which the shard thread, the network thread and other programs
    /// took these percentages of a core.
    fn moves(windows: &[(u32, u32, u32)]) -> Vec<usize> {
        let (relief, mut at) = (Relief::default(), Instant::now());
        let [mut shard, mut network, mut idle] = [Duration::ZERO; 3];
        relief.end_window(at, shard, || unreachable!("nothing is saturated"), 100);
        let after = windows.iter().map(|&(of_shard, of_network, of_others)| {
            at += RELIEF_WINDOW;
            shard += RELIEF_WINDOW * of_shard / 100;
            network += RELIEF_WINDOW * of_network / 100;
            idle += RELIEF_WINDOW * (200 - of_shard - of_network - of_others) / 100;
            let idle = Some(idle);
            relief.end_window(at, shard, || OtherCore { network, idle }, 100);
            relief.moves.get()
        });
        after.collect()
    }

    #[test]
    fn connections_move_only_while_the_shard_is_saturated_and_the_other_thread_is_not() {
        assert_eq!(moves(&[(50, 0, 0), (95, 0, 0)].repeat(2)), [0; 4]);
        let lasting = [0, 0, 0, 50, 90].map(|network| (95, network, 0));
        let windows = [&lasting[..], &[(60, 50, 0)]].concat();
        assert_eq!(moves(&windows), [0, 0, 13, 13, 0, 0]);
    }

    #[test]
    fn no_connection_moves_while_other_programs_take_half_of_the_second_core() {
        assert_eq!(moves(&[(95, 0, 45); 50]), [0; 50]);
        assert_eq!(moves(&[(95, 0, 25); 8]), [0, 0, 0, 0, 0, 13, 13, 13]);
    }

    #[test]
    fn connections_move_soon_after_other_programs_have_ended() {
        let windows = [vec![(95, 0, 100); 10_000], vec![(95, 0, 0); 100]].concat();
        assert_eq!(moves(&windows).last(), Some(&13));
    }
}
