//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Now, TopicPartition};

use crate::Shard;
use crate::message::PeerMessage;
use crate::write_behind::RangesWritten;

impl<D: Disk> Shard<D> {
    #[doc(hidden)]
    pub fn vouch(&mut self) {
        self.write_successor_block();
    }

    #[doc(hidden)]
    pub fn hand_over_all(&mut self, now: Now) -> usize {
        self.transfer_all_leaderships(now)
    }

    #[doc(hidden)]
    pub fn handing_over(&self) -> usize {
        self.leader_transfer_count()
    }

    #[doc(hidden)]
    pub fn is_heard_of(&self, node: BrokerId) -> bool {
        self.is_node_live(node)
    }

    #[doc(hidden)]
    pub fn not_sent(&mut self, partition: TopicPartition, message: &PeerMessage) {
        self.on_send_failed(partition, message);
    }

    #[doc(hidden)]
    pub fn set_pace(&mut self, rate: Option<u64>) {
        self.set_throttle_rate(rate);
    }

    #[doc(hidden)]
    pub fn keep_pace(&mut self, group: GroupId, is_throttled: bool) {
        self.set_throttled(group, is_throttled);
    }

    #[doc(hidden)]
    pub fn stretches_written(&mut self, done: RangesWritten) {
        self.ranges_written(done);
    }
}
