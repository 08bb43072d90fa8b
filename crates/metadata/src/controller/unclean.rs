//! Unclean leader elections: one replica continues a partition that has lost its quorum (ADR 0036).

use thalweg_model::{BrokerId, ReplicaId, Term, TopicPartition};

use super::{Controller, Outcome};
use crate::image::PartitionImage;
use crate::record::{
    MetadataRecord, Replica, ReplicasSettled, ReplicasWanted, UncleanLeaderElected,
};

/// How far the new leader's term is ahead of the known ones. Clients ignore a leader whose epoch is
/// below one that they have seen, and the lost replicas may have held elections that no survivor
/// knows of.
const TERM_GAP: u64 = 10_000;

/// The ids of an election's new replicas begin at this multiple of its term. Metadata that was lost or
/// discarded may have assigned the next ids, and the replicas that have them can return.
const IDS_PER_TERM: u64 = 1_000;

/// The leader chosen for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncleanChoice {
    /// The partition.
    pub partition: TopicPartition,
    /// [`PartitionImage::next_replica`] when the choice was made. It is void if the replicas have
    /// changed since.
    pub next_replica: ReplicaId,
    /// The broker.
    pub broker: BrokerId,
    /// Its replica; none if it has none, and the partition starts empty.
    pub replica: Option<ReplicaId>,
    /// The highest term that is known.
    pub term: Term,
}

impl Controller<'_> {
    /// Discards all other replicas of each partition, and gives their brokers new ones. Returns how
    /// many choices were valid. `term_after` derives each new term from the highest known one.
    #[must_use]
    pub fn elect_unclean(
        &self,
        choices: &[UncleanChoice],
        term_after: &dyn Fn(Term) -> Term,
    ) -> Outcome<usize> {
        let elected = choices.iter().filter_map(|choice| {
            let partition = self.image.partition(choice.partition)?;
            (partition.next_replica() == choice.next_replica).then_some(())?;
            self.unclean_records(choice, partition, term_after)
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
        term_after: &dyn Fn(Term) -> Term,
    ) -> Option<[MetadataRecord; 3]> {
        let known_terms = [
            before.sole_voter.map(|entry| entry.term),
            before.unclean.map(|entry| entry.term),
        ];
        let term = known_terms
            .into_iter()
            .flatten()
            .fold(choice.term, Term::max);
        let term = term_after(term);
        // A term is also a 32-bit leader epoch, and must leave room for later elections.
        i32::try_from(term.0.checked_add(TERM_GAP)?).ok()?;

        let first_new = choice.next_replica.max(ReplicaId(term.0 * IDS_PER_TERM));
        let mut next = first_new;
        let mut new_replica = |broker| {
            next.0 += 1;
            self.replica_on(broker, ReplicaId(next.0 - 1))
        };
        let leader = match choice.replica {
            Some(id) => *before.replicas.iter().find(|entry| entry.id == id)?,
            None => new_replica(choice.broker),
        };

        let mut brokers: Vec<_> = before
            .target_replicas()
            .iter()
            .map(|entry| entry.broker)
            .collect();
        if choice.replica.is_none() && !brokers.contains(&leader.broker) {
            *brokers.first_mut()? = leader.broker;
        }

        let replica_for = |broker| {
            if broker == leader.broker {
                leader
            } else {
                new_replica(broker)
            }
        };
        let wanted: Vec<Replica> = brokers.into_iter().map(replica_for).collect();
        let leaving = Vec::from_iter((!wanted.contains(&leader)).then_some(leader));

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
                first_new,
            }),
        ])
    }
}
