//! Which of a partition's two voters may continue without the other (ADR 0033).

use std::collections::BTreeSet;

use thalweg_model::{Term, TopicPartition};

use super::{Controller, Outcome};
use crate::image::{MetadataImage, SoleVoter};
use crate::record::{MetadataRecord, SoleVoterChosen};

/// A request to become a partition's sole voter, from a replica that is in every quorum. It can
/// also report that there is no sole voter any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SoleVoterRequest {
    /// The partition.
    pub partition: TopicPartition,
    /// The replica and the requested term.
    pub wanted: SoleVoter,
    /// The term of the replica's last durable entry.
    pub durable_term: Term,
}

impl SoleVoterRequest {
    /// Whether a controller with this image grants the request.
    #[must_use]
    pub fn is_admissible(&self, image: &MetadataImage) -> bool {
        let Some(partition) = image.partition(self.partition) else {
            return false;
        };
        if self.wanted.replica == SoleVoter::NONE {
            return partition.sole_voter.is_some_and(|previous| {
                // The terms of a history that an election has discarded may exceed the current ones.
                let is_discarded = partition.unclean.is_some_and(|it| previous.term < it.term)
                    && partition
                        .replicas
                        .iter()
                        .all(|it| it.id != previous.replica);
                previous.replica != SoleVoter::NONE
                    && self.wanted.term > previous.term
                    && !is_discarded
            });
        }
        let mut replicas = partition.replicas.iter();
        // An entry of a later term follows all that the previous sole voter did in its term, the
        // demotion included.
        let follows = |previous: SoleVoter| {
            self.wanted.term > previous.term
                && (self.wanted.replica == previous.replica || self.durable_term > previous.term)
        };
        replicas.any(|replica| replica.id == self.wanted.replica && !image.is_lost(replica))
            && partition.sole_voter.is_none_or(follows)
    }
}

impl Controller<'_> {
    /// Grants the admissible requests, at most one for each partition. Replicas learn the result
    /// from the metadata log.
    #[must_use]
    pub fn choose_sole_voters(&self, requests: &[SoleVoterRequest]) -> Outcome<()> {
        let mut chosen = BTreeSet::new();
        let granted = requests.iter().filter(|request| {
            request.is_admissible(self.image) && chosen.insert(request.partition)
        });
        let records = granted.map(|request| {
            MetadataRecord::SoleVoterChosen(SoleVoterChosen {
                topic: request.partition.topic,
                partition: request.partition.partition,
                replica: request.wanted.replica,
                term: request.wanted.term,
            })
        });
        Outcome {
            records: records.collect(),
            reply: (),
        }
    }
}
