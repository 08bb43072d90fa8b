//! Timers of all keys, in the order of time. They cannot be cancelled: operators ignore stale ones.

use std::collections::BTreeSet;

use flow_model::codec;

use super::{Backing, Census, Changes, Eviction, Name, Purpose, concat, ints};

/// How many timers are read from the store at once.
const PAGE: usize = 4_096;
/// Memory of a timer beyond its key, with the slack of its tree.
const TIMER_BYTES: usize = 88;
/// Timers leave the cache before any key that is in use, since reading them again is sequential.
const RANK: u8 = 0;

/// A time and a key.
type Timer = (i64, Name);

/// A queue of timers, which reads the stored ones page by page.
pub(crate) struct Timers {
    backing: Backing,
    /// Set in this epoch. The store has none of them below `unread`.
    new: BTreeSet<Timer>,
    stored: BTreeSet<Timer>,
    /// Stored timers that have fired in this epoch.
    fired: Vec<Timer>,
    /// Stored timers from this one on are not cached yet.
    unread: Option<Timer>,
    pub(crate) bytes: usize,
}

impl Timers {
    pub(crate) fn new(backing: Backing) -> Self {
        Self {
            unread: (!backing.all_cached).then(|| (i64::MIN, Name::new(&[]))),
            backing,
            new: BTreeSet::new(),
            stored: BTreeSet::new(),
            fired: Vec::new(),
            bytes: 0,
        }
    }

    pub(crate) fn set(&mut self, time: i64, key: &[u8]) {
        let timer = (time, Name::new(key));
        if !self.stored.contains(&timer) && self.new.insert(timer) {
            self.bytes += TIMER_BYTES + key.len();
        }
    }

    /// Whether it is known to have no timer.
    pub(crate) fn is_empty(&self) -> bool {
        self.unread.is_none() && self.first().is_none()
    }

    /// The first cached timer, and whether it is stored.
    fn first(&self) -> Option<(&Timer, bool)> {
        let new = self.new.first().map(|timer| (timer, false));
        new.into_iter()
            .chain(self.stored.first().map(|timer| (timer, true)))
            .min()
    }

    /// The first timer, if it is due. `owns` selects this shard's keys.
    pub(crate) fn peek(
        &mut self,
        now: i64,
        owns: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<&Timer>, String> {
        while let Some(unread) = &self.unread
            && self.first().is_none_or(|(first, _)| first >= unread)
        {
            self.read_page(&concat(&[&ints(&[unread.0]), &unread.1]), &owns)?;
        }
        Ok(self
            .first()
            .map(|(timer, _)| timer)
            .filter(|(time, _)| *time <= now))
    }

    /// Returns the first time up to `highest` by which more than about `count` timers may be due.
    pub(crate) fn time_behind(&self, count: usize, highest: i64) -> Option<i64> {
        let behind = |timers: &BTreeSet<Timer>| {
            let times = timers.iter().map(|(time, _)| *time);
            let mut due = times.take_while(|time| *time <= highest);
            (timers.len() > count / 2).then(|| due.nth(count / 2))?
        };
        let unread = self.unread.as_ref().map(|(time, _)| *time);
        let times = [behind(&self.new), behind(&self.stored), unread];
        times.into_iter().flatten().min()
    }

    /// Removes the timer that [`Self::peek`] has just returned.
    pub(crate) fn pop_peeked(&mut self) -> Timer {
        let timer = match self.first() {
            Some((_, true)) => self
                .stored
                .pop_first()
                .inspect(|timer| self.fired.push(timer.clone())),
            _ => self.new.pop_first(),
        };
        let timer = timer.expect("a timer was peeked");
        self.bytes -= TIMER_BYTES + timer.1.len();
        timer
    }

    /// Removes the first timer if it is due.
    pub(crate) fn pop(
        &mut self,
        now: i64,
        owns: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Timer>, String> {
        let is_due = self.peek(now, owns)?.is_some();
        Ok(is_due.then(|| self.pop_peeked()))
    }

    fn read_page(&mut self, from: &[u8], owns: impl Fn(&[u8]) -> bool) -> Result<(), String> {
        let mut count = 0;
        self.unread = None;
        self.backing.scan(from, &[], |mut key, _| {
            let time = codec::take_int(&mut key).expect("a timer starts with its time");
            let timer = (time, Name::new(key));
            count += 1;
            if count > PAGE {
                self.unread = Some(timer);
            } else if owns(key) {
                let was_new = self.new.remove(&timer);
                if self.stored.insert(timer) && !was_new {
                    self.bytes += TIMER_BYTES + key.len();
                }
            }
            count <= PAGE
        })
    }

    pub(crate) fn drain(&mut self, changes: &mut Changes) {
        for (time, key) in std::mem::take(&mut self.fired) {
            changes.push(&[&self.backing.prefix, &ints(&[time]), &key], None);
        }
        for (time, key) in std::mem::take(&mut self.new) {
            changes.push(&[&self.backing.prefix, &ints(&[time]), &key], Some(&[]));
            self.stored.insert((time, key));
        }
    }

    pub(crate) fn count(&self, census: &mut Census) {
        if census.purpose == Purpose::Drop {
            census.add(RANK, self.bytes);
        }
    }

    /// Drops the latest timers.
    pub(crate) fn evict(&mut self, eviction: &mut Eviction) {
        assert!(
            self.new.is_empty() && self.fired.is_empty(),
            "caches are evicted between epochs"
        );
        if eviction.filter.is_none() {
            return;
        }
        let mut census = Census::default();
        self.count(&mut census);
        eviction.enter(&census);

        let mut first = None;
        for timer in self.stored.iter().rev() {
            let bytes = TIMER_BYTES + timer.1.len();
            if !eviction.drops(RANK, || bytes) {
                break;
            }
            self.bytes -= bytes;
            first = Some(timer);
        }
        if let Some(first) = first.cloned() {
            let dropped = self.stored.split_off(&first);
            eviction.garbage.push(Box::new(dropped));
            // Reading on from there skips the tombstones of the timers that have fired.
            self.unread = self.unread.take().into_iter().chain([first]).min();
        }
    }
}
