//! How long requests took of late. Counts only grow; what two looks at them differ by is what happened between.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::Tick;
use thalweg_wire::ApiKey;

use super::{Histogram, Requests};

/// Shortest time that is looked back over; the longest is twice that, or two pages.
const SPAN: Duration = Duration::from_secs(60);

/// Counts up to each bound, by API.
type Counts = BTreeMap<ApiKey, Vec<u64>>;

/// The counts at two earlier pages.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    newer_at: Cell<Tick>,
    older: RefCell<Counts>,
    newer: RefCell<Counts>,
}

impl Recent {
    /// Remembers where the counts are, if that is due.
    pub(crate) fn look(&self, requests: &Requests, now: Tick) {
        let since = now.0.saturating_sub(self.newer_at.get().0);
        if u128::from(since) < SPAN.as_micros() {
            return;
        }
        let seen = requests.seen();
        let newest = seen.map(|(api, of)| (api, counts(&of.duration)));
        self.older.replace(self.newer.replace(newest.collect()));
        self.newer_at.set(now);
    }

    /// The time in microseconds that so many of a thousand recent requests did not exceed; none if there were none.
    pub(crate) fn quantile(&self, api: ApiKey, all: &Histogram, of_thousand: u64) -> Option<u64> {
        let older = self.older.borrow();
        let before = older.get(&api).map_or(&[][..], Vec::as_slice);
        let recent: Vec<(Option<u64>, u64)> = all
            .cumulative()
            .enumerate()
            .map(|(at, (bound, count))| (bound, count - before.get(at).unwrap_or(&0)))
            .collect();
        let count = recent.last()?.1;
        let wanted = (count * of_thousand).div_ceil(1_000).max(1);
        let at = recent.iter().position(|(_, so_far)| *so_far >= wanted)?;
        let (lower, below) = match at.checked_sub(1).map(|at| recent[at]) {
            Some((bound, count)) => (bound?, count),
            None => (0, 0),
        };
        // Beyond the last bound nothing is known but that.
        let upper = recent[at].0.unwrap_or(lower);
        let (place, width) = (wanted - below, recent[at].1 - below);
        Some(lower + (upper - lower) * place / width)
    }
}

fn counts(histogram: &Histogram) -> Vec<u64> {
    histogram.cumulative().map(|(_, count)| count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(micros: impl IntoIterator<Item = u64>) -> Histogram {
        let histogram = Histogram::default();
        micros.into_iter().for_each(|time| histogram.record(time));
        histogram
    }

    #[test]
    fn quantiles_lie_between_the_bounds_around_them() {
        let recent = Recent::default();
        let of = |histogram: &Histogram, of_thousand| {
            recent.quantile(ApiKey::Produce, histogram, of_thousand)
        };
        assert_eq!(of(&requests([]), 500), None);
        let evenly = requests(1..=1024);
        assert_eq!(of(&evenly, 500), Some(512));
        assert_eq!(of(&evenly, 999), Some(1_023));
        assert_eq!(of(&requests([u64::MAX]), 500), Some(1 << 26));
    }

    #[test]
    fn what_is_long_ago_does_not_count() {
        let recent = Recent::default();
        let all = requests([1_000_000; 50]);
        let older = BTreeMap::from([(ApiKey::Produce, counts(&all))]);
        recent.older.replace(older);
        assert_eq!(recent.quantile(ApiKey::Produce, &all, 990), None);
        all.record(8);
        assert_eq!(recent.quantile(ApiKey::Produce, &all, 990), Some(8));
    }
}
