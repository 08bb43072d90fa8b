//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use bytes::Bytes;
use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Now, Offset, Tick, Timestamp, TopicPartition, Uuid};
use thalweg_replica::{AppendError, Appended, Shard};

use crate::append_outcome::AppendOutcome;
use crate::clock_skew::ClockSkewMonitor;
use crate::discovery::{Discovery, ProbeResult};
use crate::message::Answer;
use crate::peer::{Identity, Mismatch, Outgoing};
use crate::reassignment::Obsolete;
use crate::rollback::{Guard, Status};

impl AppendOutcome {
    #[doc(hidden)]
    pub fn of_taken(result: Result<Appended, AppendError>) -> Self {
        Self::from_completion(result)
    }
}

impl ClockSkewMonitor {
    #[doc(hidden)]
    pub fn hear(&mut self, node: BrokerId, peer_time: Timestamp, now: Now) -> Option<String> {
        self.observe(node, peer_time, now)
    }
}

impl Discovery {
    #[doc(hidden)]
    pub fn hear(&mut self, address: &str, probe: ProbeResult) {
        self.record(address, probe);
    }
}

impl Answer {
    #[doc(hidden)]
    pub fn of_controller(&self) -> Option<Offset> {
        self.controller_offset()
    }
}

impl Outgoing {
    #[doc(hidden)]
    pub fn answering(id: u64, payload: Option<Bytes>) -> Self {
        Self::response(id, payload)
    }
}

impl Identity {
    #[doc(hidden)]
    pub fn may_talk_to(&self, other: &Self) -> Result<(), Mismatch> {
        self.check_compatible(other)
    }
}

impl Obsolete {
    #[doc(hidden)]
    pub fn drop_of<D: Disk>(&mut self, shard: &mut Shard<D>, topic: Uuid) -> Vec<TopicPartition> {
        self.drop_topic(shard, topic)
    }
}

impl Guard {
    #[doc(hidden)]
    pub fn hear<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        from: BrokerId,
        status: Status,
        now: Tick,
    ) -> bool {
        self.on_status(shard, from, status, now)
    }
}
