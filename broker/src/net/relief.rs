//! Decides when connections leave a saturated shard thread on a machine with two cores (ADR 0045).

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{
    LIGHT_VISIT_TIME, RELIEF_BUSY_PERCENT, RELIEF_MEMORY, RELIEF_STEPS, RELIEF_WINDOW,
};
use crate::metrics::process::{CLOCK_TICK, idle_time, own_thread_cpu};

/// Measures the shard thread in short windows. Only that thread may call it.
#[derive(Debug, Default)]
pub(super) struct Relief {
    window: Cell<Option<Window>>,
    /// How many more connections may move in this window.
    moves: Cell<usize>,
    /// The requests of this window whose sockets are on the shard thread.
    requests: Cell<u32>,
}

/// How many connections the node has, and how many of them are on the network thread.
#[derive(Clone, Copy)]
pub(super) struct Connections {
    pub(super) open: usize,
    pub(super) moved: usize,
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
    /// Whether a connection whose request has just started may move now.
    pub(super) fn admits(
        &self,
        connections: Connections,
        network_cpu: impl FnOnce() -> Duration,
    ) -> bool {
        let (now, window) = (Instant::now(), self.window.get());
        if window.is_none_or(|window| now >= window.at + RELIEF_WINDOW) {
            let other_core = || OtherCore {
                network: network_cpu(),
                idle: idle_time(),
            };
            self.end_window(now, own_thread_cpu(), other_core, connections);
        }
        self.requests.update(|requests| requests + 1);
        let moves = self.moves.get();
        self.moves.set(moves.saturating_sub(1));
        moves > 0
    }

    /// A few connections move if the shard thread has had a core nearly all the time, the network
    /// thread has done less, and other programs have left enough of a core.
    ///
    /// The handoff adds about a third to the CPU time of light requests, so they need two thirds of a
    /// core. Heavy ones, such as those with zstd, need half. Their work goes with their sockets, so
    /// just over half of them move: with 13 of 16, the network thread would be the limit.
    fn end_window(
        &self,
        at: Instant,
        shard: Duration,
        other_core: impl FnOnce() -> OtherCore,
        Connections { open, moved }: Connections,
    ) {
        self.moves.set(0);
        let requests = self.requests.take();
        let saturated = self.window.get().filter(|start| {
            shard.saturating_sub(start.shard) * 100 >= (at - start.at) * RELIEF_BUSY_PERCENT
        });
        let saturation = saturated.map(|start| {
            let other = other_core();
            let before = start.saturation;
            let began = before.map_or_else(|| (at, other.available()), |before| before.began);
            let busy = shard.saturating_sub(start.shard);
            let does_less = before
                .is_some_and(|before| other.network.saturating_sub(before.network) < busy * 7 / 8);
            let (needed, moved_max) = match busy >= LIGHT_VISIT_TIME * requests {
                true => ((at - began.0) / 2, open / 2 + 1),
                false => ((at - began.0) * 2 / 3, open),
            };
            // The idle time is rounded to clock ticks.
            let available = other.available().saturating_sub(began.1 + CLOCK_TICK);
            if does_less && (other.idle.is_none() || available >= needed) {
                let step = open.div_ceil(RELIEF_STEPS);
                self.moves.set(step.min(moved_max.saturating_sub(moved)));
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
        moves_with(1000, windows)
    }

    /// The same with so many requests in each window.
    fn moves_with(requests: u32, windows: &[(u32, u32, u32)]) -> Vec<usize> {
        let mut connections = Connections {
            open: 100,
            moved: 0,
        };
        let (relief, mut at) = (Relief::default(), Instant::now());
        let [mut shard, mut network, mut idle] = [Duration::ZERO; 3];
        relief.end_window(
            at,
            shard,
            || unreachable!("nothing is saturated"),
            connections,
        );
        let after = windows.iter().map(|&(of_shard, of_network, of_others)| {
            at += RELIEF_WINDOW;
            shard += RELIEF_WINDOW * of_shard / 100;
            network += RELIEF_WINDOW * of_network / 100;
            idle += RELIEF_WINDOW * (200 - of_shard - of_network - of_others) / 100;
            let idle = Some(idle);
            relief.requests.set(requests);
            relief.end_window(at, shard, || OtherCore { network, idle }, connections);
            connections.moved += relief.moves.get();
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
        let moves = moves(&windows);
        assert_eq!(moves[..10_000], [0; 10_000]);
        assert_eq!(moves.iter().sum::<usize>(), 100);
    }

    #[test]
    fn half_of_the_heavy_connections_move_if_half_a_core_is_free() {
        let moved = |others| -> usize { moves_with(10, &[(95, 0, others); 50]).iter().sum() };
        assert_eq!([0, 45, 65].map(moved), [51, 51, 0]);
    }
}
