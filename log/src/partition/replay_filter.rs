//! Finds superseded journal entries, which must not be replayed.

use thalweg_model::LogIndex;

/// Tracks which of a log's journal entries were superseded by later ones.
///
/// Feed it the entries in reverse order. A superseded entry does not affect the final log, and the
/// segment may hold a later entry's bytes in its place.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplayFilter {
    lowest: Option<LogIndex>,
}

impl ReplayFilter {
    /// Records an append at `index` and returns whether a later entry superseded it.
    pub fn supersedes_append(&mut self, index: LogIndex) -> bool {
        let superseded = self.lowest.is_some_and(|lowest| lowest <= index);
        self.lower_to(index);
        superseded
    }

    /// Records a truncation to `index` and returns whether a later entry truncated further.
    pub fn supersedes_truncation(&mut self, index: LogIndex) -> bool {
        let superseded = self.lowest.is_some_and(|lowest| lowest <= index);
        self.lower_to(index.next());
        superseded
    }

    /// Records a snapshot, which supersedes everything before it, and returns whether a later
    /// snapshot superseded it.
    pub fn supersedes_snapshot(&mut self) -> bool {
        let superseded = self.lowest == Some(LogIndex(0));
        self.lower_to(LogIndex(0));
        superseded
    }

    fn lower_to(&mut self, index: LogIndex) {
        self.lowest = Some(self.lowest.map_or(index, |lowest| lowest.min(index)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn superseded_entries_are_filtered_out() {
        let mut filter = ReplayFilter::default();
        let index = LogIndex;
        // The journal in reverse: 4, 3, truncate to 2, 3, 2, truncate to 3, 4, 1.
        assert!(!filter.supersedes_append(index(4)));
        assert!(!filter.supersedes_append(index(3)));
        assert!(!filter.supersedes_truncation(index(2)));
        assert!(filter.supersedes_append(index(3)));
        assert!(!filter.supersedes_append(index(2)));
        assert!(filter.supersedes_truncation(index(3)));
        assert!(filter.supersedes_append(index(4)));
        assert!(!filter.supersedes_append(index(1)));
        // An earlier snapshot supersedes everything before it.
        assert!(!filter.supersedes_snapshot());
        assert!(filter.supersedes_append(index(9)));
        assert!(filter.supersedes_truncation(index(1)));
        assert!(filter.supersedes_snapshot());
    }
}
