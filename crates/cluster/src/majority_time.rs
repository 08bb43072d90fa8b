//! Derives the time from the clocks of all nodes, so that one wrong clock deletes nothing (ADR
//! 0064).
//!
//! Each wall clock is represented by its *origin*: the time that it shows, in milliseconds, minus
//! this node's monotonic time. An origin changes only when its clock is set.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{BrokerId, Now, Tick, Timestamp};

use crate::clock_skew::{SKEW_MS_MAX, format_duration};

/// A peer's time, and a verdict, are void after this long. A longer silence may hide a suspension,
/// or a jump of the monotonic clock.
const VALID_MS: u64 = 20_000;

/// Delayed messages look like clocks that are behind. So a clock that was right is overruled only
/// after the peers have sent their times again.
const DISSENT_MS: u64 = 6_000;

/// After this long with a controller, the nodes that are down no longer count. Otherwise lost
/// brokers could stop retention for good.
const ABSENCE_MS: u64 = 15 * 60_000;

/// How a node reads its clock until the next verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The node has no peers, and uses its own clock.
    Alone,
    /// Too few clocks are known. Nothing expires.
    Unknown,
    /// A majority agrees on this origin, or was the last to do so.
    Agreed {
        /// The majority's origin.
        origin: i64,
        /// When the verdict becomes void.
        until: Tick,
    },
    /// No majority agrees. Data expires by the latest time that a majority has reached. It is
    /// stamped with the `latest` clock, so that it does not expire early whichever one is right.
    Disputed {
        /// The latest origin that a majority has reached.
        origin: i64,
        /// The origin of the latest clock.
        latest: i64,
        /// When the verdict becomes void.
        until: Tick,
    },
}

impl Verdict {
    /// Corrects a reading of the system's clock.
    #[must_use]
    pub fn correct(self, system: Now) -> Now {
        match self {
            Self::Agreed { origin, until }
            | Self::Disputed {
                latest: origin,
                until,
                ..
            } if system.tick <= until && !agree(origin, origin_of(system)) => {
                at(origin, system.tick)
            }
            Self::Alone | Self::Unknown | Self::Agreed { .. } | Self::Disputed { .. } => system,
        }
    }

    /// The time by which data may expire. It is the Unix epoch if nothing may.
    #[must_use]
    pub fn for_expiry(self, system: Now) -> Now {
        match self {
            Self::Alone => system,
            Self::Agreed { until, .. } if system.tick <= until => self.correct(system),
            Self::Disputed { origin, until, .. } if system.tick <= until => at(origin, system.tick),
            Self::Unknown | Self::Agreed { .. } | Self::Disputed { .. } => Now {
                wall: Timestamp(0),
                ..system
            },
        }
    }
}

fn millis(tick: Tick) -> i64 {
    (tick.0 / 1_000).cast_signed()
}

fn origin_of(now: Now) -> i64 {
    now.wall.0.saturating_sub(millis(now.tick))
}

fn at(origin: i64, tick: Tick) -> Now {
    let wall = Timestamp(origin.saturating_add(millis(tick)));
    Now { tick, wall }
}

fn agree(first: i64, second: i64) -> bool {
    first.abs_diff(second) <= SKEW_MS_MAX.unsigned_abs()
}

/// Whether the system's clock was set between two readings.
#[must_use]
pub fn has_jumped(before: Now, after: Now) -> bool {
    !agree(origin_of(before), origin_of(after))
}

/// One node's knowledge of the cluster's clocks.
#[derive(Debug)]
pub struct MajorityTime {
    /// The last time that each peer has sent, with the tick of its arrival.
    peers: BTreeMap<BrokerId, Now>,
    verdict: Verdict,
    /// Since when a majority has agreed on another time than this node uses.
    dissent_since: Option<Tick>,
    /// Since when the cluster has had a controller without a majority of its nodes.
    absent_since: Option<Tick>,
}

impl Default for MajorityTime {
    fn default() -> Self {
        Self {
            peers: BTreeMap::new(),
            verdict: Verdict::Unknown,
            dissent_since: None,
            absent_since: None,
        }
    }
}

impl MajorityTime {
    /// Records the time of a peer's system clock. Returns whether none was known.
    pub fn observe(&mut self, peer: BrokerId, wall: Timestamp, tick: Tick) -> bool {
        self.peers.insert(peer, Now { tick, wall }).is_none()
    }

    /// Compares the system's clock with those of `peers`, which are all other nodes of the cluster.
    pub fn decide(
        &mut self,
        system: Now,
        peers: &BTreeSet<BrokerId>,
        has_controller: bool,
    ) -> Verdict {
        let (tick, own) = (system.tick, origin_of(system));
        self.peers
            .retain(|peer, seen| peers.contains(peer) && tick <= seen.tick.after_ms(VALID_MS));
        let mut origins: Vec<_> = self
            .peers
            .values()
            .copied()
            .map(origin_of)
            .chain([own])
            .collect();
        origins.sort_unstable_by(|first, second| second.cmp(first));

        let mut nodes = peers.len() + 1;
        let lacks_majority = has_controller && 2 * origins.len() <= nodes;
        if has_lasted(&mut self.absent_since, lacks_majority, tick, ABSENCE_MS) {
            nodes = origins.len();
        }
        let has_majority = |&origin: &i64| {
            2 * origins
                .iter()
                .filter(|&&other| agree(origin, other))
                .count()
                > nodes
        };
        let reached = origins.get(nodes / 2).copied();
        let agreed = [own]
            .into_iter()
            .chain(origins.iter().rev().copied())
            .find(has_majority);

        let previous = match self.verdict {
            Verdict::Agreed { origin, until } => (tick <= until).then_some(origin),
            Verdict::Alone | Verdict::Unknown | Verdict::Disputed { .. } => None,
        };
        let dissents = agreed
            .zip(previous)
            .is_some_and(|(new, old)| new != own && !agree(new, old));
        let is_overruled = has_lasted(&mut self.dissent_since, dissents, tick, DISSENT_MS);
        let agreed = agreed.filter(|_| !dissents || is_overruled).or(previous);

        let until = tick.after_ms(VALID_MS);
        self.verdict = match (agreed, reached) {
            _ if peers.is_empty() => Verdict::Alone,
            (Some(origin), _) => Verdict::Agreed { origin, until },
            (None, Some(origin)) => Verdict::Disputed {
                origin,
                latest: origins[0],
                until,
            },
            (None, None) => Verdict::Unknown,
        };
        self.verdict
    }

    /// Describes what is wrong with the clock of this node, if anything is.
    #[must_use]
    pub fn problem(&self, node: BrokerId, system: Now) -> Option<String> {
        let own = origin_of(system);
        match self.verdict {
            Verdict::Agreed { origin, .. } if !agree(origin, own) => Some(format!(
                "the clock of node {node} is {} {} the majority's, whose time it uses instead: synchronize it",
                format_duration(own.abs_diff(origin)),
                if own > origin { "ahead of" } else { "behind" },
            )),
            Verdict::Disputed { .. } => Some(format!(
                "the clock of node {node} agrees with no majority, so its data may expire late: synchronize the clocks"
            )),
            Verdict::Alone | Verdict::Unknown | Verdict::Agreed { .. } => None,
        }
    }
}

/// Tracks since when a condition has held, and returns whether that is `millis` ago.
fn has_lasted(since: &mut Option<Tick>, holds: bool, now: Tick, millis: u64) -> bool {
    *since = holds.then(|| since.unwrap_or(now));
    since.is_some_and(|since| since.after_ms(millis) <= now)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: i64 = 20_000;
    const DAY_MS: i64 = 86_400_000;

    fn clock(day: i64, second: u64) -> Now {
        at(day * DAY_MS, Tick(second * 1_000_000))
    }

    /// The days of timestamps and of expiry in a cluster of three. The first clock is this node's.
    fn days(time: &mut MajorityTime, second: u64, clocks: &[i64]) -> (i64, i64) {
        let (system, peers) = (clock(clocks[0], second), [BrokerId(2), BrokerId(3)]);
        for (peer, &day) in peers.into_iter().zip(&clocks[1..]) {
            time.observe(peer, clock(day, second).wall, system.tick);
        }
        let verdict = time.decide(system, &peers.into(), true);
        (
            verdict.correct(system).wall.0 / DAY_MS,
            verdict.for_expiry(system).wall.0 / DAY_MS,
        )
    }

    #[test]
    fn a_starting_node_expires_only_what_a_majority_would() {
        let (early, late) = (TODAY - 30, TODAY + 30);
        for (clocks, expected) in [
            (&[late][..], (late, 0)),
            (&[late, TODAY], (late, TODAY)),
            (&[TODAY, early], (TODAY, early)),
            (&[early, TODAY], (TODAY, early)),
            (&[late, TODAY, TODAY], (TODAY, TODAY)),
            (&[early, TODAY, TODAY], (TODAY, TODAY)),
            (&[TODAY, late, TODAY], (TODAY, TODAY)),
            (&[late, early, TODAY], (late, TODAY)),
        ] {
            assert_eq!(
                days(&mut MajorityTime::default(), 1, clocks),
                expected,
                "{clocks:?}"
            );
        }
    }

    #[test]
    fn a_jump_takes_effect_only_when_a_majority_makes_it() {
        let (mut time, late) = (MajorityTime::default(), TODAY + 30);
        days(&mut time, 1, &[TODAY; 3]);
        assert_eq!(time.verdict.for_expiry(clock(late, 1)), clock(TODAY, 1));
        assert_eq!(time.verdict.for_expiry(clock(TODAY, 86_400)).wall.0, 0);
        for second in 2..100 {
            assert_eq!(days(&mut time, second, &[late]), (TODAY, TODAY));
        }
        let problem = time.problem(BrokerId(1), clock(late, 99)).unwrap();
        assert!(problem.contains("node 1 is 30 days ahead of"), "{problem}");
        assert_eq!(days(&mut time, 100, &[late, late]), (late, late));

        // These messages may merely be delayed.
        assert_eq!(days(&mut time, 101, &[late, TODAY, TODAY]), (late, late));
        assert_eq!(days(&mut time, 107, &[late, TODAY, TODAY]), (TODAY, TODAY));
    }

    #[test]
    fn nodes_that_stay_down_do_not_stop_expiry() {
        let mut time = MajorityTime::default();
        assert_eq!(days(&mut time, 1, &[TODAY]), (TODAY, 0));
        assert_eq!(days(&mut time, 900, &[TODAY]), (TODAY, 0));
        assert_eq!(days(&mut time, 901, &[TODAY]), (TODAY, TODAY));
    }
}
