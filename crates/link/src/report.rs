//! The progress reports that leaders of mirrored partitions send to the controller.

use std::collections::BTreeMap;

use prost::Message;
use thalweg_model::Uuid;

/// One partition, as its leader sees it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartitionReport {
    /// The id of the mirror topic.
    #[prost(bytes = "vec", tag = "1")]
    pub topic: Vec<u8>,
    /// The partition.
    #[prost(int32, tag = "2")]
    pub index: i32,
    /// The leader's epoch.
    #[prost(int32, tag = "3")]
    pub epoch: i32,
    /// The high watermark.
    #[prost(int64, tag = "4")]
    pub end: i64,
    /// The source's log start in the last response.
    #[prost(int64, optional, tag = "5")]
    pub source_start: Option<i64>,
    /// The source's high watermark in the last response.
    #[prost(int64, optional, tag = "6")]
    pub source_end: Option<i64>,
    /// The log agrees with the source's, begins where that does, and is committed to its end.
    #[prost(bool, tag = "7")]
    pub is_settled: bool,
    /// Transactions without a marker.
    #[prost(uint64, tag = "8")]
    pub open_transactions: u64,
    /// The highest producer id that the partition remembers.
    #[prost(int64, optional, tag = "9")]
    pub highest_producer: Option<i64>,
    /// The offset of the committed promotion.
    #[prost(int64, optional, tag = "10")]
    pub promoted_at: Option<i64>,
    /// Why it does not advance; empty if it does.
    #[prost(string, tag = "11")]
    pub problem: String,
    /// The problem is final.
    #[prost(bool, tag = "12")]
    pub has_failed: bool,
    /// Offsets that the source deleted before this node could copy them, since the node started.
    #[prost(uint64, tag = "13")]
    pub missed: u64,
}

/// A node's response, which it gives for any name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NodeReport {
    /// The partitions of the link that the node leads.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionReport>,
    /// Always [`FORMAT`]. A node of 0.6.0 ignores a report without it.
    #[prost(uint32, tag = "2")]
    pub format: u32,
}

/// The data format of mirrors and links.
pub const FORMAT: u32 = 4;

/// The reports of all nodes.
#[derive(Clone, Debug, Default)]
pub struct Reports(BTreeMap<(Uuid, i32), PartitionReport>);

impl Reports {
    /// Adds a node's reports. Of two leaders the later one counts.
    pub fn add(&mut self, node: NodeReport) {
        for report in node.partitions {
            let Ok(id) = report.topic[..].try_into() else {
                continue;
            };
            let key = (Uuid::from_bytes(id), report.index);
            if self
                .0
                .get(&key)
                .is_none_or(|known| known.epoch < report.epoch)
            {
                self.0.insert(key, report);
            }
        }
    }

    /// A partition, if it has a leader.
    #[must_use]
    pub fn get(&self, topic: Uuid, index: i32) -> Option<&PartitionReport> {
        self.0.get(&(topic, index))
    }

    /// The partitions of a topic that have leaders.
    pub fn of(&self, topic: Uuid) -> impl Iterator<Item = &PartitionReport> {
        self.0
            .range((topic, 0)..=(topic, i32::MAX))
            .map(|(_, report)| report)
    }
}

impl PartitionReport {
    /// Offsets that are still to be copied.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        Some((self.source_end? - self.end.max(self.source_start?)).max(0))
    }
}
