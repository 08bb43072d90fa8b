//! Messages for partitions of which this node has not read yet: another node was faster, and an election would take a
//! second longer if its first votes were lost.

use std::collections::VecDeque;

use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Now, Tick, TopicPartition};

use crate::Shard;
use crate::limits::{EARLY_MESSAGES_MAX, EARLY_MS_MAX};
use crate::message::PeerMessage;

/// Those of the last second, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Early(VecDeque<(Tick, BrokerId, TopicPartition, PeerMessage)>);

impl Early {
    /// Keeps a message for a while. Records and files come again by themselves.
    pub(crate) fn keep(
        &mut self,
        from: BrokerId,
        partition: TopicPartition,
        message: PeerMessage,
        now: Now,
    ) {
        self.forget_old(now);
        if !message.is_bulk() && self.0.len() < EARLY_MESSAGES_MAX {
            self.0.push_back((now.tick, from, partition, message));
        }
    }

    fn forget_old(&mut self, now: Now) {
        while let Some((came, ..)) = self.0.front()
            && came.after_ms(EARLY_MS_MAX) < now.tick
        {
            self.0.pop_front();
        }
    }

    fn take(&mut self, partition: TopicPartition) -> Vec<(BrokerId, PeerMessage)> {
        let (for_it, rest) = std::mem::take(&mut self.0)
            .into_iter()
            .partition::<VecDeque<_>, _>(|(_, _, of, _)| *of == partition);
        self.0 = rest;
        let messages = for_it.into_iter();
        messages
            .map(|(_, from, _, message)| (from, message))
            .collect()
    }
}

impl<D: Disk> Shard<D> {
    /// A partition is here now: what was said to it before comes.
    pub(crate) fn receive_early(&mut self, partition: TopicPartition, now: Now) {
        self.early.forget_old(now);
        if self.early.0.is_empty() {
            return;
        }
        for (from, message) in self.early.take(partition) {
            self.receive(from, partition, message, now);
        }
    }
}
