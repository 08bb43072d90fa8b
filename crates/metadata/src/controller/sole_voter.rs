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

#[cfg(test)]
mod tests {
    use thalweg_model::{BrokerId, PartitionIndex, ReplicaId, Uuid};

    use super::*;
    use crate::config::StaticConfigs;
    use crate::controller::UncleanChoice;
    use crate::record::{BrokerRegistered, PartitionPlaced, Replica, TopicCreated};

    const PARTITION: TopicPartition = TopicPartition {
        topic: Uuid::from_bytes([7; 16]),
        partition: PartitionIndex(0),
    };

    /// An image with the replicas 1 and 2, on the brokers with those ids.
    fn image_with_pair() -> MetadataImage {
        let replicas = [1, 2].map(|id: u8| Replica {
            id: ReplicaId(id.into()),
            broker: BrokerId(id.into()),
            directory: Uuid::from_bytes([id; 16]),
        });
        let register = |replica: Replica| {
            MetadataRecord::BrokerRegistered(BrokerRegistered {
                id: replica.broker,
                incarnation: replica.directory,
                endpoints: Vec::new(),
                rack: None,
                directories: vec![replica.directory],
            })
        };
        let created = TopicCreated {
            name: "orders".into(),
            id: PARTITION.topic,
        };
        let placed = PartitionPlaced {
            topic: PARTITION.topic,
            partition: PARTITION.partition,
            replicas: replicas.into(),
        };
        let mut records = Vec::from(replicas.map(register));
        records.push(MetadataRecord::TopicCreated(created));
        records.push(MetadataRecord::PartitionPlaced(placed));
        MetadataImage::default().apply(&records).unwrap().0
    }

    /// Otherwise the elected leader would resign after each election, in order to pass that term.
    #[test]
    fn discarded_replica_cannot_raise_the_term_of_a_grant() {
        let request = |replica, term| SoleVoterRequest {
            partition: PARTITION,
            wanted: SoleVoter { replica, term },
            durable_term: Term(1),
        };
        let (image, configs) = (image_with_pair(), StaticConfigs::default());
        let controller = Controller::new(&image, BrokerId(1), &configs);
        let granted = controller.choose_sole_voters(&[request(ReplicaId(1), Term(2))]);
        let image = image.apply(&granted.records).unwrap().0;
        let closing = request(SoleVoter::NONE, Term(1_000_000));
        assert!(closing.is_admissible(&image));

        let choice = UncleanChoice {
            partition: PARTITION,
            next_replica: image.partition(PARTITION).unwrap().next_replica(),
            broker: BrokerId(2),
            replica: Some(ReplicaId(2)),
            term: Term(2),
        };
        let controller = Controller::new(&image, BrokerId(1), &configs);
        let elected = controller.elect_unclean(&[choice], &|term| Term(term.0 + 10));
        assert_eq!(elected.reply, 1);
        let image = image.apply(&elected.records).unwrap().0;
        let grant = image.partition(PARTITION).unwrap().sole_voter.unwrap();
        assert_eq!(grant.replica, ReplicaId(1));
        assert!(!closing.is_admissible(&image));
    }
}
