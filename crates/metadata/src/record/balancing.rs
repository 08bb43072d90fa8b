//! The records that guide the balancer: pinned partitions, and intents.

use thalweg_model::{BrokerId, PartitionIndex, TopicPartition, Uuid};
use thalweg_wire::codec::{Decoder, Encoder};

use super::RecordError;
use super::codec::{Body, Read};
use crate::image::Intent;

/// See [`super::MetadataRecord::PinsSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinsSet {
    /// The topic.
    pub topic: Uuid,
    /// Some of its partitions. The others stay as they are.
    pub partitions: Vec<PartitionIndex>,
    /// Whether they are pinned from now on.
    pub is_pinned: bool,
}

/// See [`super::MetadataRecord::IntentSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IntentSet {
    /// It replaces the intent of the same kind about the same node or partition.
    pub intent: Intent,
    /// If this is false, nothing takes the place of the replaced intent.
    pub is_stored: bool,
}

impl Body for PinsSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            topic: d.uuid()?,
            partitions: d.array(0)?.into_iter().map(PartitionIndex).collect(),
            is_pinned: d.bool()?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        e.array(&Vec::from_iter(self.partitions.iter().map(|it| it.0)), 0);
        e.bool(self.is_pinned);
    }
}

fn partition(d: &mut Decoder<'_>) -> Read<TopicPartition> {
    Ok(TopicPartition {
        topic: d.uuid()?,
        partition: PartitionIndex(d.i32()?),
    })
}

impl Body for IntentSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        let intent = match d.i8()? {
            0 => Intent::Drain {
                node: BrokerId(d.i32()?),
                may_shrink: d.bool()?,
            },
            1 => Intent::Maintenance {
                node: BrokerId(d.i32()?),
                until_restart: d.bool()?,
            },
            2 => Intent::Move {
                partition: partition(d)?,
                stamp: d.i16()?,
            },
            3 => Intent::Rebalance {
                replicas_min: d.i16()?,
            },
            4 => Intent::RepairByDefault,
            5 => Intent::AddReplicas {
                partition: partition(d)?,
                stamp: d.i16()?,
            },
            code => return Err(RecordError::Code("an intent", code)),
        };
        let is_stored = d.bool()?;
        Ok(Self { intent, is_stored })
    }

    fn write(&self, e: &mut Encoder) {
        e.i8(self.intent.subject().kind);
        match self.intent {
            Intent::RepairByDefault => {}
            Intent::Rebalance { replicas_min } => e.i16(replicas_min),
            Intent::Drain {
                node,
                may_shrink: flag,
            }
            | Intent::Maintenance {
                node,
                until_restart: flag,
            } => {
                e.i32(node.0);
                e.bool(flag);
            }
            Intent::Move { partition, stamp } | Intent::AddReplicas { partition, stamp } => {
                e.uuid(partition.topic);
                e.i32(partition.partition.0);
                e.i16(stamp);
            }
        }
        e.bool(self.is_stored);
    }
}
