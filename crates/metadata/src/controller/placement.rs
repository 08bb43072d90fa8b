//! Rack-aware replica placement.

use std::collections::BTreeMap;

use thalweg_model::{BrokerId, ErrorCode, ReplicaId, Uuid};

use super::{Controller, Refusal};
use crate::image::MetadataImage;
use crate::record::{Replica, Text};

/// Hands out replicas so that leaders and followers are spread over brokers, and replicas of a
/// partition over racks.
pub(super) struct Placement {
    /// All brokers; neighbours are in different racks as far as possible.
    brokers: Vec<BrokerId>,
    /// Nearly full brokers, then unreachable ones. They are used in this order when there are too
    /// few others or their racks are needed, and never as leader.
    fallbacks: [Vec<BrokerId>; 2],
    /// The number of each broker's rack.
    racks: BTreeMap<BrokerId, usize>,
    start: usize,
}

impl Placement {
    /// `seed` decides where the first partition goes, so that topics do not all begin at the same
    /// broker.
    pub(super) fn new(controller: &Controller<'_>, seed: Uuid) -> Self {
        let among = |is_eligible: &dyn Fn(BrokerId) -> bool| {
            Self::among(controller.image, seed, is_eligible)
        };
        let is_down = |broker| controller.down.contains(&broker);
        let is_full = |broker| controller.full.contains(&broker) && !is_down(broker);
        let healthy = among(&|broker| !is_down(broker) && !is_full(broker));
        let (full, down) = (among(&is_full), among(&is_down));

        if !healthy.brokers.is_empty() {
            Self {
                fallbacks: [full.brokers, down.brokers],
                ..healthy
            }
        } else if !full.brokers.is_empty() {
            Self {
                fallbacks: [Vec::new(), down.brokers],
                ..full
            }
        } else {
            down
        }
    }

    /// Like [`Self::new`], restricted to the eligible brokers.
    pub(super) fn among(
        image: &MetadataImage,
        seed: Uuid,
        is_eligible: impl Fn(BrokerId) -> bool,
    ) -> Self {
        let mut racks: BTreeMap<Option<&Text>, Vec<BrokerId>> = BTreeMap::new();
        for broker in image.brokers() {
            racks
                .entry(broker.rack.as_ref())
                .or_default()
                .push(broker.id);
        }
        let numbered = racks.values().enumerate();
        let numbers =
            numbered.flat_map(|(number, rack)| rack.iter().map(move |&other| (other, number)));
        let numbers = numbers.collect();

        for rack in racks.values_mut() {
            rack.retain(|&broker| !image.is_cordoned(broker) && is_eligible(broker));
        }
        let longest = racks.values().map(Vec::len).max().unwrap_or(0);
        let rounds = (0..longest).flat_map(|round| {
            let racks = racks.values();
            racks.filter_map(move |rack| rack.get(round).copied())
        });
        Self {
            brokers: rounds.collect(),
            fallbacks: Default::default(),
            racks: numbers,
            start: usize::from(seed.as_bytes()[0]),
        }
    }

    pub(super) fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    /// The brokers for the partition at `position`, leader first.
    ///
    /// Leaders are assigned round-robin. Followers shift by one each round, so that a failed
    /// broker's partitions fail over to different brokers.
    pub(super) fn brokers_of(&self, position: usize, replicas: usize) -> Vec<BrokerId> {
        self.fill_replicas(Vec::new(), position, replicas)
    }

    /// Extends `chosen` to `replicas` brokers. Each added broker is the next in round-robin order
    /// from a rack with the fewest replicas of the partition.
    ///
    /// As in Kafka, a rack gets its replica even while it is down. But a partition needs a majority
    /// to elect a leader, so racks never give half of the replicas to fallbacks.
    pub(super) fn fill_replicas(
        &self,
        mut chosen: Vec<BrokerId>,
        position: usize,
        replicas: usize,
    ) -> Vec<BrokerId> {
        let count = self.brokers.len();
        let leader = self.start + position;
        let others = count.saturating_sub(1).max(1);
        let shift = leader / count.max(1);
        let followers = (0..count).map(|follower| leader + 1 + (shift + follower) % others);
        let slots = std::iter::once(leader).chain(followers).take(count);
        let round_robin: Vec<_> = slots.map(|slot| self.brokers[slot % count]).collect();

        let fallbacks = self.fallbacks.iter().map(|fallback| {
            let mut fallback = fallback.clone();
            let first = leader % fallback.len().max(1);
            fallback.rotate_left(first);
            fallback
        });
        let healthy = round_robin.into_iter().map(|broker| (broker, false));
        let fallbacks = fallbacks.flatten().map(|broker| (broker, true));
        let candidates: Vec<_> = healthy.chain(fallbacks).collect();

        let mut fallbacks_used = 0;
        while chosen.len() < replicas {
            let free = candidates.iter().filter(|(it, _)| !chosen.contains(it));
            let best = free.min_by_key(|(broker, is_fallback)| {
                let rack = self.racks.get(broker);
                let in_same_rack = chosen.iter().filter(|it| self.racks.get(it) == rack);
                let costs_majority = *is_fallback && 2 * (fallbacks_used + 1) >= replicas;
                (costs_majority, in_same_rack.count())
            });
            let Some(&(next, is_fallback)) = best else {
                break;
            };
            fallbacks_used += usize::from(is_fallback);
            chosen.push(next);
        }
        chosen
    }
}

impl Controller<'_> {
    /// Checks that there are enough brokers for `factor` replicas.
    pub(super) fn check_factor(&self, factor: i16) -> Result<usize, Refusal> {
        let brokers = self.image.uncordoned_brokers().count();
        match usize::try_from(factor) {
            Ok(factor) if factor <= brokers => Ok(factor),
            Ok(_) | Err(_) => Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                format!(
                    "Unable to replicate the partition {factor} time(s): The target replication factor of {factor} \
                     cannot be reached because only {brokers} broker(s) are registered or some brokers have all their \
                     log directories cordoned."
                ),
            )),
        }
    }

    /// New replicas on these brokers. A broker with one directory can only use that; others choose
    /// later.
    pub(super) fn replicas_on(&self, brokers: &[BrokerId]) -> Vec<Replica> {
        let ids = (1..).map(ReplicaId);
        ids.zip(brokers)
            .map(|(id, &broker)| self.replica_on(broker, id))
            .collect()
    }

    pub(super) fn replica_on(&self, broker: BrokerId, id: ReplicaId) -> Replica {
        let known = self.image.broker(broker);
        let directory = match known.map(|broker| broker.directories.as_slice()) {
            Some([only]) => *only,
            Some(_) | None => Uuid::NIL,
        };
        Replica {
            id,
            broker,
            directory,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::config::StaticConfigs;
    use crate::record::{BrokerRegistered, MetadataRecord};

    /// An image with one broker per entry of `racks`, numbered from 0.
    fn cluster(racks: &[u8]) -> MetadataImage {
        let records = (0..).zip(racks).map(|(id, rack)| {
            MetadataRecord::BrokerRegistered(BrokerRegistered {
                id: BrokerId(id),
                incarnation: Uuid::NIL,
                endpoints: Vec::new(),
                rack: Some(rack.to_string().into()),
                directories: Vec::new(),
            })
        });
        let records: Vec<_> = records.collect();
        MetadataImage::default().apply(&records).unwrap().0
    }

    proptest! {
        #[test]
        fn replicas_are_spread_over_uneven_racks_and_leaders_over_brokers(
            racks in prop::collection::vec(0..5_u8, 1..13),
            factor in 1..6_usize,
            seed in any::<u8>(),
        ) {
            let placement = Placement::among(&cluster(&racks), Uuid::from_bytes([seed; 16]), |_| true);
            let (factor, rounds) = (factor.min(racks.len()), 4);
            let rack_of = |broker: &BrokerId| racks[usize::try_from(broker.0).unwrap()];

            let mut leads = BTreeMap::new();
            for position in 0..rounds * racks.len() {
                let brokers = placement.brokers_of(position, factor);
                prop_assert_eq!(BTreeSet::from_iter(&brokers).len(), factor);
                *leads.entry(brokers[0]).or_insert(0) += 1;

                // A rack has two replicas more than another only if that one has no broker left.
                let used = |rack| brokers.iter().filter(|other| rack_of(other) == rack).count();
                let max_used = racks.iter().map(|&rack| used(rack)).max().unwrap();
                for &rack in &racks {
                    let size = racks.iter().filter(|&&other| other == rack).count();
                    prop_assert!(used(rack) + 1 >= max_used || used(rack) == size, "{brokers:?}");
                }
            }
            prop_assert!(leads.values().all(|&count| count == rounds), "{leads:?}");
        }
    }

    #[test]
    fn a_rack_that_is_down_or_full_gets_its_replica_while_a_majority_can_write() {
        // Brokers 0 to 2 are in the first rack, and so on. The results count the replicas in the
        // racks that are out, and in the fullest rack.
        for (racks, racks_out, factor, expected) in [
            (3, 1, 3, (1, 1)),
            (4, 1, 3, (0, 1)),
            (4, 2, 3, (1, 1)),
            (3, 1, 2, (0, 1)),
            (5, 2, 5, (2, 1)),
            (3, 2, 3, (1, 2)),
            (2, 1, 3, (1, 2)),
            (2, 1, 2, (0, 2)),
            (2, 1, 1, (0, 1)),
        ] {
            let image = cluster(&Vec::from_iter((0..racks).flat_map(|rack| [rack; 3])));
            let out = Vec::from_iter((0..3 * racks_out).map(BrokerId));
            let start = StaticConfigs::default();
            let controller = Controller::new(&image, BrokerId(0), &start);
            for controller in [
                controller.with_brokers_down(&out),
                controller.with_brokers_full(&out),
            ] {
                let placement = Placement::new(&controller, Uuid::NIL);
                for position in 0..20 {
                    let brokers = placement.brokers_of(position, factor);
                    let in_rack = |rack: i32| brokers.iter().filter(|it| it.0 / 3 == rack).count();
                    let found = (
                        (0..racks_out).map(in_rack).sum::<usize>(),
                        (0..i32::from(racks)).map(in_rack).max().unwrap(),
                    );
                    assert_eq!(found, expected, "{brokers:?} without {out:?}");
                    assert!(!out.contains(&brokers[0]), "{brokers:?}");
                }
            }
        }
    }

    #[test]
    fn even_racks_give_every_broker_the_same_number_of_replicas() {
        let placement = Placement::among(&cluster(&[0, 1, 2, 0, 1, 2]), Uuid::NIL, |_| true);
        let all: Vec<_> = (0..30)
            .flat_map(|position| placement.brokers_of(position, 3))
            .collect();
        for broker in (0..6).map(BrokerId) {
            assert_eq!(all.iter().filter(|&&other| other == broker).count(), 15);
        }
    }

    #[test]
    fn full_broker_is_only_a_fallback() {
        let (image, start) = (cluster(&[0; 4]), StaticConfigs::new(BTreeMap::new()));
        let (full, down) = ([BrokerId(1)], [BrokerId(0)]);
        let controller = Controller::new(&image, BrokerId(2), &start)
            .with_brokers_down(&down)
            .with_brokers_full(&full);
        let placement = Placement::new(&controller, Uuid::NIL);
        for position in 0..8 {
            assert_eq!(placement.brokers_of(position, 4)[2..], [full[0], down[0]]);
        }
    }
}
