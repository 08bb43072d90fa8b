//! Shares one task's time between many connections, in rounds of bounded length.
//!
//! A connection is heavy if its last visit took long, and light otherwise. Each kind has its own
//! queue and its own part of a round. So a client that sends one small record waits for about one
//! large request, and not for those of 200 bulk producers.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::Instant;

use crate::limits::{HEAVY_ROUND_TIME, LIGHT_ROUND_TIME, LIGHT_VISIT_TIME};

/// The connections that have work, by their ids.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// The light and the heavy connections, each in the order in which they got work.
    queues: [VecDeque<usize>; 2],
    marks: Vec<Marks>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Marks {
    is_queued: bool,
    is_heavy: bool,
}

impl Rounds {
    /// Schedules a visit, unless the connection waits for one already.
    pub(crate) fn push(&mut self, id: usize) {
        if self.marks.len() <= id {
            self.marks.resize(id + 1, Marks::default());
        }
        let marks = &mut self.marks[id];
        if !std::mem::replace(&mut marks.is_queued, true) {
            self.queues[usize::from(marks.is_heavy)].push_back(id);
        }
    }

    /// Waits until a round has something to do, here or by `has_news`. If that is so at once, the
    /// thread first polls its sockets and runs its other tasks.
    pub(crate) async fn next(&self, has_news: impl Fn(&Context<'_>) -> bool) {
        let has_work = |context: &Context<'_>| {
            self.queues.iter().any(|queue| !queue.is_empty()) || has_news(context)
        };
        if poll_fn(|context| Poll::Ready(has_work(context))).await {
            return yield_now().await;
        }
        poll_fn(|context| match has_work(context) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }

    /// Runs a round. `visit` gets a connection and the time at which it should stop, and returns
    /// whether work is left.
    pub(crate) fn run(&mut self, visit: impl FnMut(usize, Instant) -> bool) {
        self.run_with(Instant::now, visit);
    }

    fn run_with(
        &mut self,
        clock: impl Fn() -> Instant,
        mut visit: impl FnMut(usize, Instant) -> bool,
    ) {
        let mut now = clock();
        let mut heavy_time = Duration::ZERO;
        // Connections that get work during this round wait for the next.
        let lengths = self.queues.each_ref().map(VecDeque::len);
        for (kind, time) in [(1, HEAVY_ROUND_TIME), (0, LIGHT_ROUND_TIME)] {
            // A visit cannot be interrupted. If heavy ones overrun, light ones get as much time.
            let (start, time) = (now, time.max(heavy_time));
            for _ in 0..lengths[kind] {
                let Some(id) = self.queues[kind].pop_front() else {
                    break;
                };
                let stop_at = now + LIGHT_VISIT_TIME;
                let has_more = visit(id, stop_at);
                now = clock();
                self.marks[id] = Marks {
                    is_queued: false,
                    is_heavy: now >= stop_at,
                };
                if has_more {
                    self.push(id);
                }
                if now - start >= time {
                    break;
                }
            }
            heavy_time = now - start;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Runs a round in which every connection has more work, and returns those that it visited.
    fn round(rounds: &mut Rounds, micros: impl Fn(usize) -> u64) -> Vec<usize> {
        let (now, mut visited) = (Cell::new(Instant::now()), Vec::new());
        let visit = |id, _| {
            now.set(now.get() + Duration::from_micros(micros(id)));
            visited.push(id);
            true
        };
        rounds.run_with(|| now.get(), visit);
        visited
    }

    #[test]
    fn a_light_connection_is_visited_in_every_round_while_heavy_ones_take_turns() {
        let micros = |id| if id == 0 { 5 } else { 10_000 };
        let mut rounds = Rounds::default();
        for id in [1, 2, 3, 3] {
            rounds.push(id);
        }
        while !rounds.queues[0].is_empty() {
            round(&mut rounds, micros);
        }
        rounds.push(0);
        let visited = [(); 4].map(|()| round(&mut rounds, micros));
        assert!(visited.iter().all(|it| it.len() == 2 && it[1] == 0));
        let mut heavy = visited.map(|it| it[0]);
        assert_eq!(heavy[0], heavy[3]);
        heavy[..3].sort_unstable();
        assert_eq!(heavy[..3], [1, 2, 3]);
    }

    #[test]
    fn a_round_ends_on_time_and_the_next_continues_behind_it() {
        let mut rounds = Rounds::default();
        (0..1_000).for_each(|id| rounds.push(id));
        assert_eq!(round(&mut rounds, |_| 10), Vec::from_iter(0..200));
        assert_eq!(round(&mut rounds, |_| 10), Vec::from_iter(200..400));
    }
}
