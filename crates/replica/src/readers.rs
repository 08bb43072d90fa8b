//! Tracks whether a replica has consumers, so that its new records stay in the page cache (ADR
//! 0055).

use thalweg_log::partition::Caching;
use thalweg_model::{Offset, Tick};

use crate::limits::CACHED_AFTER_READ_MS;

/// When a replica was last read.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// It was read since the last write. A read does not know the time, and a write does.
    has_read: bool,
    expected_until: Tick,
    /// Records before this offset may have been written past the page cache.
    uncached_end: Option<Offset>,
}

impl Readers {
    /// Notes a read, also one that finds nothing.
    pub(crate) fn on_read(&mut self) {
        self.has_read = true;
    }

    /// Whether a write of records before `log_end` should stay in the page cache.
    pub(crate) fn caching(&mut self, now: Tick, log_end: Offset) -> Caching {
        if std::mem::take(&mut self.has_read) {
            self.expected_until = now.after_ms(CACHED_AFTER_READ_MS);
        }
        if now < self.expected_until {
            Caching::Keep
        } else {
            self.uncached_end = Some(log_end);
            Caching::Skip
        }
    }

    /// Whether this process has written no record from this offset on past the page cache.
    pub(crate) fn is_cached(&self, from: Offset) -> bool {
        self.uncached_end.is_none_or(|end| end <= from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_cached_after_a_read_until_the_timeout() {
        let (mut readers, start) = (Readers::default(), Tick(5));
        assert_eq!(readers.caching(start, Offset::ZERO), Caching::Skip);
        readers.on_read();
        assert_eq!(readers.caching(start, Offset::ZERO), Caching::Keep);
        let end = start.after_ms(CACHED_AFTER_READ_MS);
        assert_eq!(
            readers.caching(Tick(end.0 - 1), Offset::ZERO),
            Caching::Keep
        );
        assert_eq!(readers.caching(end, Offset::ZERO), Caching::Skip);
        readers.on_read();
        assert_eq!(readers.caching(end, Offset::ZERO), Caching::Keep);
    }
}
