//! Checks that the [merge](super::Merge) by timestamps puts a `TRUNCATE` in its place among the
//! changes of other partitions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The timestamps of the changes that a consumer has had.
#[derive(Default, Serialize, Deserialize)]
pub struct TruncationOrder {
    newest: BTreeMap<i32, i64>,
    /// The partition and the timestamp of the last `TRUNCATE`.
    truncation: Option<(i32, i64)>,
}

impl TruncationOrder {
    /// Whether a change follows all those that it must follow.
    pub fn fits(&self, partition: i32, time: i64, is_truncation: bool) -> bool {
        let follows = |(other, earlier): (i32, i64)| partition == other || time > earlier;
        match is_truncation {
            true => self.newest.iter().all(|(at, it)| follows((*at, *it))),
            false => self.truncation.is_none_or(follows),
        }
    }

    /// Notes a change, and returns whether to apply it. A `TRUNCATE` that does not fit could delete
    /// later rows.
    pub fn note(&mut self, partition: i32, time: i64, is_truncation: bool) -> bool {
        let fits = self.fits(partition, time, is_truncation);
        if is_truncation || !fits {
            self.truncation = fits.then_some((partition, time));
        }
        if !is_truncation {
            let newest = self.newest.entry(partition).or_insert(time);
            *newest = time.max(*newest);
        }
        fits || !is_truncation
    }

    /// Whether another partition has had a newer change.
    pub fn is_late(&self, partition: i32, time: i64) -> bool {
        let mut others = self.newest.iter().filter(|it| *it.0 != partition);
        others.any(|(_, newest)| *newest > time)
    }
}
