//! The latest claims of a changelog: each run of a job claims the changelog when it starts. They
//! show whether a local store holds a prefix of the changelog.
//!
//! Offsets alone do not: after the brokers are restored from a backup, the same offsets are written
//! again with other records.

use serde::{Deserialize, Serialize};

/// A store whose last run is more starts ago is rebuilt.
const CLAIMS_MAX: usize = 64;

/// The id and the end offset of each claim, oldest first.
#[derive(Default, Serialize, Deserialize)]
pub struct Claims(Vec<(u64, i64)>);

impl Claims {
    /// Records a new claim, and forgets the oldest if there are too many.
    pub fn push(&mut self, id: u64, end_offset: i64) {
        self.0.push((id, end_offset));
        self.0.drain(..self.0.len().saturating_sub(CLAIMS_MAX));
    }

    /// Whether the changelog still has everything that the run of claim `id` saw before
    /// `next_offset`.
    pub(crate) fn include(&self, id: u64, next_offset: i64) -> bool {
        let mut from_claim = self.0.iter().skip_while(|claim| claim.0 != id);
        // After a truncation, a later claim can end before the next one.
        from_claim.next().is_some() && from_claim.all(|later| next_offset < later.1)
    }

    /// The id and the end offset of the last claim.
    pub fn latest(&self) -> Option<(u64, i64)> {
        self.0.last().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_included_up_to_the_next_claim_until_it_is_forgotten() {
        let mut claims = Claims::default();
        for (id, end_offset) in [(7, 1), (8, 101), (9, 900)] {
            claims.push(id, end_offset);
        }
        let included = [(7, 100), (7, 500), (8, 500), (6, 50)]
            .map(|(id, next_offset)| claims.include(id, next_offset));
        assert_eq!(included, [true, false, true, false]);
        (10..72).for_each(|id| claims.push(id, 1000));
        assert!(!claims.include(7, 100) && claims.include(8, 500));
    }

    #[test]
    fn the_latest_run_is_included_and_a_truncation_cuts_all_earlier_ones() {
        let claims = Claims(vec![(7, 1), (8, 500), (9, 301)]);
        assert!(claims.include(9, 2000) && claims.include(7, 300));
        assert!(!claims.include(7, 450));
    }
}
