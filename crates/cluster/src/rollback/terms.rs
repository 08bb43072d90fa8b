//! The term in which a restored replica continues.
//!
//! A term is also a leader epoch, and clients ignore a leader whose epoch is below one that they
//! have seen. A restored disk has forgotten its latest terms. Skipping a fixed number of them would
//! repeat the same terms when one backup is restored twice, so the new term comes from the clock.
//! That works as long as nothing else skips terms beyond the clock.

use thalweg_model::{Term, Timestamp};

/// The start of 2026, in seconds since 1970.
const FIRST_SECOND: i64 = 1_767_225_600;

/// Half of all leader epochs. A clock that is far ahead must not use up the rest.
const CLOCK_TERM_MAX: u64 = 1 << 30;

/// The fewest terms that are skipped.
struct Gap {
    with_clock: u64,
    without_clock: u64,
}

/// Without a clock, it exceeds the random number of terms that a forgotten start may have skipped.
const RESTORE_GAP: Gap = Gap {
    with_clock: 3,
    without_clock: 4_300,
};

/// It exceeds two restores, which replicas that the election cannot reach may have had.
const ELECTION_GAP: Gap = Gap {
    with_clock: 10,
    without_clock: 10_000,
};

/// How far an election is ahead of the clock, and so of a replica that is restored in that second.
const ELECTION_LEAD_MS: i64 = 5_000;

/// How far a burst of elections may take a term ahead of the clock. Beyond that, a clock was wrong.
const LEAD_MAX: u64 = 600;

/// A term that no earlier leader has exceeded: the seconds since the start of 2026.
#[must_use]
pub fn term_of_clock(now: Timestamp) -> Term {
    let seconds = u64::try_from(now.0 / 1_000 - FIRST_SECOND).unwrap_or(0);
    Term(seconds.min(CLOCK_TERM_MAX))
}

/// A term above those that a replica may have forgotten since it stored `stored`.
#[must_use]
pub fn term_after_restore(stored: Term, now: Timestamp) -> Term {
    term_after(stored, &RESTORE_GAP, now)
}

/// The term of a replica that votes without an absent node. It may have been reverted unnoticed, and
/// the absent node must then lose elections against the new history. Only the clock can order the two
/// histories. Without one, `random` terms are skipped, so that they at least share no term.
pub(super) fn term_after_bypass(known: Term, random: u64, now: Timestamp) -> Term {
    let skipped = Term(known.0 + random).min(term_after_restore(known, now));
    skipped.max(term_of_clock(now))
}

/// The term of an unclean election, above those that the absent replicas may have reached.
#[must_use]
pub fn term_of_election(known: Term, now: Timestamp) -> Term {
    term_after(
        known,
        &ELECTION_GAP,
        Timestamp(now.0.saturating_add(ELECTION_LEAD_MS)),
    )
}

fn term_after(Term(known): Term, gap: &Gap, now: Timestamp) -> Term {
    let Term(by_clock) = term_of_clock(now);
    let is_usable =
        (gap.without_clock..CLOCK_TERM_MAX).contains(&by_clock) && known < by_clock + LEAD_MAX;
    let gap = if is_usable {
        gap.with_clock
    } else {
        gap.without_clock
    };
    Term(by_clock.max(known.saturating_add(gap)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp((FIRST_SECOND + seconds) * 1_000)
    }

    #[test]
    fn a_second_restore_of_one_backup_gets_a_higher_term() {
        assert_eq!(term_after_restore(Term(4), at(500_000)), Term(500_000));
        assert_eq!(term_after_restore(Term(4), at(500_060)), Term(500_060));
    }

    #[test]
    fn a_later_bypass_gets_a_higher_term_whatever_its_random_number() {
        for (known, random, now, expected) in [
            (3, 4_000, at(500_000), 500_000),
            (3, 100, at(500_010), 500_010),
            (500_010, 100, at(500_011), 500_013),
            (3, 100, Timestamp(0), 103),
            (900_000, 100, at(500_000), 900_100),
        ] {
            assert_eq!(term_after_bypass(Term(known), random, now), Term(expected));
        }
    }

    #[test]
    fn terms_do_not_run_ahead_of_the_clock() {
        let first = term_after_restore(Term(4), at(500_000));
        let second = term_after_restore(Term(first.0 + 1), at(500_000));
        assert_eq!(second, Term(500_004));
        assert_eq!(term_after_restore(Term(4), at(500_005)), Term(500_005));
    }

    #[test]
    fn an_election_exceeds_the_terms_of_a_restored_replica_that_it_cannot_reach() {
        for (known, now) in [(1, Timestamp(0)), (1, at(500_000)), (500_000, at(500_000))] {
            let led_in = term_after_restore(Term(known), now).0 + 1;
            assert!(term_of_election(Term(known), now).0 > led_in + 1);
        }
    }

    #[test]
    fn a_wrong_clock_still_raises_the_term_and_leaves_room() {
        assert_eq!(term_after_restore(Term(4), Timestamp(0)), Term(4_304));
        let ahead = term_after_restore(Term(4), Timestamp(i64::MAX));
        assert_eq!(ahead, Term(CLOCK_TERM_MAX));
        assert!(term_after_restore(ahead, at(500_000)) > ahead);
    }
}
