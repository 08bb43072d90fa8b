//! Unclean leader elections: one replica continues a partition that has lost its quorum (ADR 0036).

use thalweg_model::{BrokerId, ReplicaId, Term, TopicPartition};

use super::{Controller, Outcome};
use crate::image::PartitionImage;
use crate::record::{
    MetadataRecord, Replica, ReplicasSettled, ReplicasWanted, UncleanLeaderElected,
};

/// How far the new leader's term is ahead of the known ones. Clients ignore a leader whose epoch is below one that they have seen, and
/// the lost replicas may have held elections that no survivor heard of.
const TERM_GAP: u64 = 10_000;

/// Who is to lead a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncleanChoice {
    /// The partition.
    pub partition: TopicPartition,
    /// [`PartitionImage::next_replica`] when the choice was made. It is void if the replicas have changed since.
    pub next_replica: ReplicaId,
    /// The broker.
    pub broker: BrokerId,
    /// Its replica; none if it has none, and the partition starts empty.
    pub replica: Option<ReplicaId>,
    /// The highest term that is known.
    pub term: Term,
}

impl Controller<'_> {
    /// Discards all other replicas of each partition, and gives their brokers new ones. Returns how many choices were valid.
    #[must_use]
    pub fn elect_unclean(&self, choices: &[UncleanChoice]) -> Outcome<usize> {
        let elected = choices.iter().filter_map(|choice| {
            let partition = self.image.partition(choice.partition)?;
            (partition.next_replica() == choice.next_replica).then_some(())?;
            self.unclean_records(choice, partition)
        });
        let elected: Vec<_> = elected.collect();
        Outcome {
            reply: elected.len(),
            records: elected.into_iter().flatten().collect(),
        }
    }

    fn unclean_records(
        &self,
        choice: &UncleanChoice,
        before: &PartitionImage,
    ) -> Option<[MetadataRecord; 3]> {
        let mut next = choice.next_replica;
        let mut fresh = |broker| {
            next.0 += 1;
            self.replica_on(broker, ReplicaId(next.0 - 1))
        };
        let leader = match choice.replica {
            Some(id) => *before.replicas.iter().find(|of| of.id == id)?,
            None => fresh(choice.broker),
        };
        let mut brokers: Vec<_> = before.wanted().iter().map(|of| of.broker).collect();
        if choice.replica.is_none() && !brokers.contains(&leader.broker) {
            *brokers.first_mut()? = leader.broker;
        }
        let on = |broker| {
            if broker == leader.broker {
                leader
            } else {
                fresh(broker)
            }
        };
        let wanted: Vec<Replica> = brokers.into_iter().map(on).collect();
        let leaving = Vec::from_iter((!wanted.contains(&leader)).then_some(leader));
        let known = [
            before.sole_voter.map(|of| of.term),
            before.unclean.map(|of| of.term),
        ];
        let term = known.into_iter().flatten().fold(choice.term, Term::max);
        let term = Term(term.0.checked_add(TERM_GAP)?);
        // A term is also a leader epoch, and later elections need some too.
        i32::try_from(term.0.checked_add(TERM_GAP)?).ok()?;
        let TopicPartition { topic, partition } = choice.partition;
        let number = before.moves.as_ref().map_or(0, |moves| moves.number) + 1;
        Some([
            MetadataRecord::ReplicasSettled(ReplicasSettled {
                topic,
                partition,
                number,
                next,
                replicas: [&wanted[..], &leaving].concat(),
            }),
            MetadataRecord::ReplicasWanted(ReplicasWanted {
                topic,
                partition,
                number: number + 1,
                next,
                wanted,
                leaving,
            }),
            MetadataRecord::UncleanLeaderElected(UncleanLeaderElected {
                topic,
                partition,
                replica: leader.id,
                term,
                first_new: choice.next_replica,
            }),
        ])
    }
}
