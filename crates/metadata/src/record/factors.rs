//! The record that lets a topic grow with its cluster.

use thalweg_model::Uuid;
use thalweg_wire::codec::{Decoder, Encoder};

use super::codec::{Body, Read};

/// See [`super::MetadataRecord::FactorWanted`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FactorWanted {
    /// The topic.
    pub topic: Uuid,
    /// Its replication factor once there are that many brokers.
    pub factor: i16,
}

impl Body for FactorWanted {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            topic: d.uuid()?,
            factor: d.i16()?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        e.i16(self.factor);
    }
}
