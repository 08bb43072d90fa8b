//! The term in which a restored replica continues.
//!
//! A term is also a leader epoch, and clients ignore a leader whose epoch is below one that they
//! have seen. A restored disk has forgotten its latest terms. Skipping a fixed number of them would
//! repeat the same terms when one backup is restored twice, so the new term comes from the clock.

use thalweg_metadata::controller::UncleanChoice;
use thalweg_model::{Term, Timestamp};

/// The start of 2026, in seconds since 1970.
const FIRST_SECOND: i64 = 1_767_225_600;

/// Half of all leader epochs. A clock that is far ahead must not use up the rest.
const CLOCK_TERM_MAX: u64 = 1 << 30;

/// The terms that are skipped if the clock is behind the stored term. An unclean election
/// skips as many.
const TERM_GAP: u64 = 10_000;

/// A term above those of all earlier restores: the seconds since the start of 2026.
fn term_of_clock(now: Timestamp) -> Term {
    let seconds = u64::try_from(now.0 / 1_000 - FIRST_SECOND).unwrap_or(0);
    Term(seconds.min(CLOCK_TERM_MAX))
}

/// A term above those that a replica may have forgotten since it stored `stored`.
#[must_use]
pub fn term_after_restore(stored: Term, now: Timestamp) -> Term {
    let by_clock = term_of_clock(now);
    if by_clock > stored {
        by_clock
    } else {
        Term(stored.0 + TERM_GAP)
    }
}

/// Makes unclean elections reach the clock's term, because a lost replica may have been restored.
#[must_use]
pub fn above_restores(choices: &[UncleanChoice], now: Timestamp) -> Vec<UncleanChoice> {
    let least = Term(term_of_clock(now).0.saturating_sub(TERM_GAP));
    let raise = |choice: &UncleanChoice| UncleanChoice {
        term: choice.term.max(least),
        ..*choice
    };
    choices.iter().map(raise).collect()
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
    fn a_wrong_clock_still_raises_the_term_and_leaves_room() {
        assert_eq!(term_after_restore(Term(4), Timestamp(0)), Term(10_004));
        let ahead = term_after_restore(Term(4), Timestamp(i64::MAX));
        assert_eq!(ahead, Term(CLOCK_TERM_MAX));
        assert!(term_after_restore(ahead, at(500_000)) > ahead);
    }
}
