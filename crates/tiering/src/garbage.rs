//! The deletion queue for objects that no committed segment list will refer to again. Each is
//! deleted after a delay, because followers may still read an older list.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_model::Tick;

#[derive(Debug)]
pub(crate) struct Garbage {
    delay: Duration,
    /// Names with the time at which they are due, earliest first.
    queue: VecDeque<(Tick, String)>,
    /// No deletion is tried before this time.
    paused_until: Tick,
}

impl Garbage {
    pub(crate) fn new(delay: Duration) -> Self {
        Self {
            delay,
            queue: VecDeque::new(),
            paused_until: Tick(0),
        }
    }

    pub(crate) fn add(&mut self, names: impl IntoIterator<Item = String>, now: Tick) {
        let due = now.after(self.delay);
        self.queue.extend(names.into_iter().map(|name| (due, name)));
    }

    /// Adds those that are not queued already.
    pub(crate) fn merge(&mut self, mut names: BTreeSet<String>, now: Tick) {
        for (_, name) in &self.queue {
            names.remove(name);
        }
        self.add(names, now);
    }

    pub(crate) fn take_due(&mut self, now: Tick) -> Option<String> {
        let is_due = |(due, _): &mut (Tick, String)| now >= self.paused_until.max(*due);
        self.queue.pop_front_if(is_due).map(|(_, name)| name)
    }

    /// Queues it last, so that one object does not block the others. The pause leaves time for
    /// uploads, which free the disk.
    pub(crate) fn retry(&mut self, name: String, now: Tick) {
        self.paused_until = now.after(self.delay);
        self.add([name], now);
    }
}
