//! The simulated network between nodes. It delays, drops and duplicates messages, and links can be
//! cut in one or both directions.

use std::collections::BTreeSet;

use thalweg_model::{BrokerId, Tick};

use crate::Random;

/// How many times longer a late message may take, so that a message of one election arrives during
/// the next.
const LATE_FACTOR: u64 = 10;

/// The network's fault rates and partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    pub(crate) loss_percent: u64,
    pub(crate) duplicate_percent: u64,
    /// Each message gets its own delay up to this, so messages are reordered.
    pub(crate) delay_us_max: u64,
    /// The share of messages that take up to [`LATE_FACTOR`] times the maximum delay.
    pub(crate) late_percent: u64,
    /// Heartbeats and statuses are dropped before this time, while other messages are delivered.
    pub(crate) drops_heartbeats_until: Tick,
    /// The (sender, receiver) pairs whose messages are dropped.
    pub(crate) cut_links: BTreeSet<(BrokerId, BrokerId)>,
}

impl Network {
    /// The delay of each delivered copy of a message. Empty if it is lost.
    pub(crate) fn delivery_delays(
        &self,
        from: BrokerId,
        to: BrokerId,
        random: &mut Random,
    ) -> Vec<u64> {
        let lost = random.percent(self.loss_percent);
        if lost || self.cut_links.contains(&(from, to)) {
            return Vec::new();
        }
        let copies = if random.percent(self.duplicate_percent) {
            2
        } else {
            1
        };
        (0..copies)
            .map(|_| {
                let is_late = self.late_percent > 0 && random.percent(self.late_percent);
                let factor = if is_late { LATE_FACTOR } else { 1 };
                random.between(50, self.delay_us_max.max(50) * factor)
            })
            .collect()
    }

    /// Cuts one direction.
    pub(crate) fn cut(&mut self, from: BrokerId, to: BrokerId) {
        self.cut_links.insert((from, to));
    }

    /// Cuts a node off from all others.
    pub(crate) fn isolate(&mut self, node: BrokerId, all: &[BrokerId]) {
        for &other in all.iter().filter(|&&other| other != node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Lets two halves of the nodes reach each other through one node only.
    pub(crate) fn bridge(&mut self, via: BrokerId, all: &[BrokerId]) {
        let others: Vec<_> = all.iter().copied().filter(|&id| id != via).collect();
        let (left, right) = others.split_at(others.len() / 2);
        for (&one, &other) in left
            .iter()
            .flat_map(|one| right.iter().map(move |other| (one, other)))
        {
            self.cut(one, other);
            self.cut(other, one);
        }
    }

    pub(crate) fn reconnect_all(&mut self) {
        self.cut_links.clear();
    }

    /// Ends all network faults.
    pub(crate) fn heal(&mut self) {
        self.reconnect_all();
        self.loss_percent = 0;
        self.duplicate_percent = 0;
        self.late_percent = 0;
    }
}
