//! The record of an unclean leader election.

use thalweg_model::{PartitionIndex, ReplicaId, Term, Uuid};
use thalweg_wire::codec::{Decoder, Encoder};

use super::codec::{Body, Read};

/// See [`super::MetadataRecord::UncleanLeaderElected`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncleanLeaderElected {
    /// The topic.
    pub topic: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The replica whose log is the partition's from now on.
    pub replica: ReplicaId,
    /// The lowest term that it may lead in.
    pub term: Term,
    /// All other replicas with a lower id are discarded.
    pub first_new: ReplicaId,
}

impl Body for UncleanLeaderElected {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            topic: d.uuid()?,
            partition: PartitionIndex(d.i32()?),
            replica: ReplicaId(d.i64()?.cast_unsigned()),
            term: Term(d.i64()?.cast_unsigned()),
            first_new: ReplicaId(d.i64()?.cast_unsigned()),
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        e.i32(self.partition.0);
        for number in [self.replica.0, self.term.0, self.first_new.0] {
            e.i64(number.cast_signed());
        }
    }
}
