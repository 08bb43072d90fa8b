//! Buffers messages for partitions that this node has not yet seen in the metadata log. Another
//! node may see them first, and an election would take a second longer if its first vote requests
//! were lost.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Now, Tick, TopicPartition};

use crate::Shard;
use crate::limits::{EARLY_MESSAGES_MAX, EARLY_MS_MAX};
use crate::message::PeerMessage;

/// The messages of the last second.
#[derive(Debug, Default)]
pub(crate) struct EarlyMessages {
    by_arrival: BTreeMap<u64, (Tick, BrokerId, TopicPartition, PeerMessage)>,
    by_partition: BTreeSet<(TopicPartition, u64)>,
    arrivals: u64,
}

impl EarlyMessages {
    /// Buffers a message, unless it carries records or files: those are resent anyway.
    pub(crate) fn push(
        &mut self,
        from: BrokerId,
        partition: TopicPartition,
        message: PeerMessage,
        now: Now,
    ) {
        self.expire(now);
        if !message.is_bulk() && self.by_arrival.len() < EARLY_MESSAGES_MAX {
            self.arrivals += 1;
            self.by_partition.insert((partition, self.arrivals));
            self.by_arrival
                .insert(self.arrivals, (now.tick, from, partition, message));
        }
    }

    fn expire(&mut self, now: Now) {
        while let Some((&number, (received_at, ..))) = self.by_arrival.first_key_value()
            && received_at.after_ms(EARLY_MS_MAX) < now.tick
        {
            self.remove(number);
        }
    }

    fn remove(&mut self, number: u64) -> Option<(BrokerId, PeerMessage)> {
        let (_, from, partition, message) = self.by_arrival.remove(&number)?;
        self.by_partition.remove(&(partition, number));
        Some((from, message))
    }

    fn take(&mut self, partition: TopicPartition) -> Vec<(BrokerId, PeerMessage)> {
        let own = self
            .by_partition
            .range((partition, 0)..=(partition, u64::MAX));
        let numbers: Vec<_> = own.map(|&(_, number)| number).collect();
        numbers
            .into_iter()
            .filter_map(|number| self.remove(number))
            .collect()
    }
}

impl<D: Disk> Shard<D> {
    /// Delivers the buffered messages of a partition that was just created.
    pub(crate) fn receive_early(&mut self, partition: TopicPartition, now: Now) {
        self.early_messages.expire(now);
        for (from, message) in self.early_messages.take(partition) {
            self.receive(from, partition, message, now);
        }
    }
}
