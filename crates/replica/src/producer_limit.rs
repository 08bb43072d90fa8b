//! Limits the producer states of all partitions together. A producer has one state in each
//! partition that it has written to.
//!
//! With a limit of 200,000, for example:
//! - From 150,000 on, producers are evicted after [`PRODUCER_RECENT_MS`] without a write.
//! - From 200,000 on, leaders refuse new producers with a retriable error. Another 50,000 are
//!   divided among all partitions, so that those with few producers are not affected.
//! - At 300,000, leaders refuse them in those partitions too. The shares can add up to that, because
//!   a partition keeps its states when new partitions make its share smaller.
//! - A node does not refuse the states that it replicates. At 500,000, the leaders of its replicas
//!   refuse new producers for it.
//!
//! A running node evicts no recent producer, whose retry would be stored twice. Only a start that
//! finds more than 600,000 states on the disk keeps just the newest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, Thresholds};
use thalweg_log::producers::ProducerStates;
use thalweg_model::batch::ProducerStamp;
use thalweg_model::{BrokerId, ProducerId, Tick};

use crate::Shard;
use crate::partition::Replica;

/// How long a client may retry a batch: librdkafka's default delivery timeout. Java's is shorter.
const PRODUCER_RECENT_MS: u64 = 300_000;

/// One check looks for idle producers in further partitions until it has seen this many states.
const SWEPT_STATES_MAX: usize = 50_000;

/// For how many checks after a refusal later batches of that producer may still arrive.
const REFUSAL_CHECKS: u8 = 5;

/// Refusals that are remembered one by one.
const REFUSALS_MAX: usize = 50_000;

/// The producer states of a shard, for metrics and logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerTotals {
    /// The states at the last check, and those that leaders have added since.
    pub states: usize,
    /// States that were evicted after five idle minutes.
    pub evicted_idle: u64,
    /// States that did not fit at the start, and were evicted by their position in the log.
    pub evicted_oldest: u64,
    /// Batches of new producers that were refused.
    pub refused: u64,
    /// The partition with the most states at the last check.
    pub fullest: Option<GroupId>,
}

#[derive(Debug, Default)]
pub(crate) struct ProducerLimit {
    pub(crate) totals: ProducerTotals,
    /// The position among the replicas at which the search for idle producers goes on.
    sweep_from: usize,
    /// The first refused sequence of each producer, with its remaining checks. An entry without a
    /// producer has sequence 0, and stands for those beyond [`REFUSALS_MAX`].
    refusing: BTreeMap<(GroupId, Option<ProducerId>), (i32, u8)>,
    /// The nodes that have reported that they can replicate no further producers.
    crowded: BTreeSet<BrokerId>,
}

/// The states that each partition may have even when the node is at its limit.
fn reserve(thresholds: &Thresholds, partitions: usize) -> usize {
    thresholds.producers_max / 4 / partitions.max(1)
}

impl ProducerLimit {
    /// Whether a partition has no room for another producer. The shard has `partitions` replicas.
    pub(crate) fn is_full<D: Disk>(
        &self,
        replica: &Replica<D>,
        thresholds: &Thresholds,
        partitions: usize,
    ) -> bool {
        let (producers, reserve) = (replica.log.producers(), reserve(thresholds, partitions));
        // The last count visits every producer in flight, which a flood of refusals must not do.
        self.totals.states >= thresholds.producers_ceiling()
            || self.totals.states >= thresholds.producers_max
                && (producers.len() > reserve || producers.len_with_assigned() > reserve)
            || replica
                .peers
                .values()
                .any(|node| self.crowded.contains(node))
    }

    /// Whether a leader may append a client's batch. The shard has `partitions` replicas.
    pub(crate) fn admits<D: Disk>(
        &mut self,
        replica: &Replica<D>,
        batch: ProducerStamp,
        thresholds: &Thresholds,
        partitions: usize,
    ) -> bool {
        if replica.log.producers().current(batch.id).is_some() {
            return true;
        }
        let (group, is_full) = (replica.id, self.is_full(replica, thresholds, partitions));
        if is_full {
            let id = (self.refusing.len() < REFUSALS_MAX).then_some(batch.id);
            let sequence = id.map_or(0, |_| batch.base_sequence);
            let refused = self.refusing.entry((group, id)).or_insert((sequence, 0));
            *refused = (refused.0.min(sequence), REFUSAL_CHECKS);
        }
        // An unknown producer may begin with any sequence, so its second batch could overtake a
        // refused first one.
        let overtakes = |id| {
            let refused = self.refusing.get(&(group, id));
            refused.is_some_and(|&(first, _)| first < batch.base_sequence)
        };
        if is_full || overtakes(Some(batch.id)) || overtakes(None) {
            self.totals.refused += 1;
            return false;
        }
        true
    }

    /// Cuts the fullest partitions down to one size, at which all fit into memory together.
    pub(crate) fn evict_oldest<'a>(
        &mut self,
        partitions: impl Iterator<Item = &'a mut ProducerStates>,
        thresholds: &Thresholds,
    ) {
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_by_key(|producers| producers.len());
        let (mut kept, mut states) = (0, 0);
        for (remaining, producers) in (1..=partitions.len()).rev().zip(partitions) {
            let share = thresholds.producers_replicated_max().saturating_sub(kept) / remaining;
            self.totals.evicted_oldest += producers.keep_newest(share) as u64;
            kept += producers.len();
            states += producers.len_with_assigned();
        }
        self.totals.states = states;
    }
}

impl<D: Disk> Shard<D> {
    /// Counts the producer states, and evicts idle ones if there are too many. Returns the time until
    /// the next call, which grows with the partitions so that an idle node stays idle.
    pub fn limit_producers(&mut self, now: Tick) -> Duration {
        let (limit, thresholds) = (&mut self.producer_limit, self.disk.thresholds());
        let partitions = self.replicas.len();
        let reserve = reserve(thresholds, partitions);
        limit.refusing.retain(|_, (_, checks)| {
            *checks -= 1;
            *checks > 0
        });

        let is_crowded = limit.totals.states >= thresholds.producers_max / 4 * 3;
        let sweep_from = std::mem::take(&mut limit.sweep_from);
        let (mut states, mut swept, mut fullest) = (0, 0, None);
        for (at, replica) in self.replicas.values_mut().enumerate() {
            let producers = replica.log.producers_mut();
            let before = producers.len();
            if is_crowded && at >= sweep_from && swept < SWEPT_STATES_MAX && before > reserve {
                producers.expire(now, PRODUCER_RECENT_MS);
                limit.totals.evicted_idle += (before - producers.len()) as u64;
                swept += before;
                if swept >= SWEPT_STATES_MAX {
                    limit.sweep_from = at + 1;
                }
            }
            states += producers.len_with_assigned();
            fullest = fullest.max(Some((before, replica.id)));
        }
        limit.totals.states = states;
        limit.totals.fullest = fullest.map(|(_, group)| group);

        limit.crowded.retain(|&node| self.links.is_live(node));
        Duration::from_millis((partitions as u64 / 4).max(1_000))
    }

    /// Whether the leaders of this node's replicas must refuse new producers.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.producer_limit.totals.states >= self.disk.thresholds().producers_replicated_max()
    }

    /// Records another node's [`Self::is_crowded`].
    pub fn on_peer_crowded(&mut self, node: BrokerId, is_crowded: bool) {
        if is_crowded {
            self.producer_limit.crowded.insert(node);
        } else {
            self.producer_limit.crowded.remove(&node);
        }
    }

    /// The counts of producer states.
    #[must_use]
    pub fn producer_totals(&self) -> ProducerTotals {
        self.producer_limit.totals
    }
}
