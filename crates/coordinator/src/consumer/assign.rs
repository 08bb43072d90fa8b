//! Who is to have what.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::Uuid;

use super::Partitions;
use crate::MemberId;

/// Those who can assign, the usual one first.
pub(crate) const ASSIGNORS: [&str; 2] = ["uniform", "range"];

/// A member, as assignors see it.
#[derive(Clone, Debug)]
pub(crate) struct Subscriber {
    pub(crate) topics: BTreeSet<Uuid>,
    /// What it was to have before.
    pub(crate) target: Partitions,
}

/// The targets of all members. Partitions of a topic that nobody reads have no place.
pub(crate) fn assign(
    assignor: &str,
    members: &BTreeMap<MemberId, Subscriber>,
    counts: &BTreeMap<Uuid, i32>,
) -> BTreeMap<MemberId, Partitions> {
    if assignor == "range" {
        range(members, counts)
    } else {
        uniform(members, counts)
    }
}

/// Neighbouring partitions of each topic go together: with the same number of them, the same of all topics.
fn range(
    members: &BTreeMap<MemberId, Subscriber>,
    counts: &BTreeMap<Uuid, i32>,
) -> BTreeMap<MemberId, Partitions> {
    let mut targets: BTreeMap<MemberId, Partitions> = members
        .keys()
        .map(|id| (id.clone(), Partitions::new()))
        .collect();
    for (topic, &count) in counts {
        let readers = members.iter().filter(|(_, of)| of.topics.contains(topic));
        let readers: Vec<&MemberId> = readers.map(|(id, _)| id).collect();
        let Ok(all) = i32::try_from(readers.len()) else {
            continue;
        };
        let mut from = 0;
        for (at, id) in (0..all).zip(readers) {
            let to = from + count / all + i32::from(at < count % all);
            if to > from
                && let Some(target) = targets.get_mut(id)
            {
                target.insert(*topic, (from..to).collect());
            }
            from = to;
        }
    }
    targets
}

/// As many for each as can be, and as few moves as that takes.
fn uniform(
    members: &BTreeMap<MemberId, Subscriber>,
    counts: &BTreeMap<Uuid, i32>,
) -> BTreeMap<MemberId, Partitions> {
    let mut load = Load::default();
    let mut taken: BTreeSet<(Uuid, i32)> = BTreeSet::new();
    for (id, member) in members {
        load.add_member(id);
        for (topic, partitions) in &member.target {
            let count = counts.get(topic).copied().unwrap_or(0);
            let reads = member.topics.contains(topic);
            for &partition in partitions {
                if reads && partition < count && taken.insert((*topic, partition)) {
                    load.give(id, (*topic, partition));
                }
            }
        }
    }
    let readers = |topic: &Uuid| -> Vec<&MemberId> {
        let readers = members.iter().filter(|(_, of)| of.topics.contains(topic));
        readers.map(|(id, _)| id).collect()
    };
    for (topic, &count) in counts {
        let readers = readers(topic);
        for partition in 0..count {
            if !taken.contains(&(*topic, partition))
                && let Some(least) = load.least(&readers)
            {
                load.give(&least, (*topic, partition));
            }
        }
    }
    // From those who have most, as long as somebody who reads the same has two fewer.
    let mut is_moving = true;
    while is_moving {
        is_moving = false;
        for topic in counts.keys() {
            let readers = readers(topic);
            while let Some((from, to, partition)) = load.move_of(*topic, &readers) {
                load.take(&from, partition);
                load.give(&to, partition);
                is_moving = true;
            }
        }
    }
    load.targets()
}

/// What each has so far.
#[derive(Default)]
struct Load(BTreeMap<MemberId, BTreeSet<(Uuid, i32)>>);

impl Load {
    fn add_member(&mut self, id: &MemberId) {
        self.0.insert(id.clone(), BTreeSet::new());
    }

    fn len(&self, id: &MemberId) -> usize {
        self.0.get(id).map_or(0, BTreeSet::len)
    }

    fn give(&mut self, id: &MemberId, partition: (Uuid, i32)) {
        self.0.entry(id.clone()).or_default().insert(partition);
    }

    fn take(&mut self, id: &MemberId, partition: (Uuid, i32)) {
        if let Some(has) = self.0.get_mut(id) {
            has.remove(&partition);
        }
    }

    fn least(&self, readers: &[&MemberId]) -> Option<MemberId> {
        let least = readers.iter().min_by_key(|id| self.len(id));
        least.map(|id| (*id).clone())
    }

    /// A partition of a topic that makes the loads more even when it moves.
    fn move_of(
        &self,
        topic: Uuid,
        readers: &[&MemberId],
    ) -> Option<(MemberId, MemberId, (Uuid, i32))> {
        let to = self.least(readers)?;
        let least = self.len(&to);
        let own = |id: &MemberId| {
            let has = self.0.get(id)?;
            has.range((topic, 0)..=(topic, i32::MAX))
                .next_back()
                .copied()
        };
        let candidates = readers.iter().filter(|id| self.len(id) > least + 1);
        let from = candidates
            .filter_map(|id| Some((self.len(id), *id, own(id)?)))
            .max_by_key(|(len, _, _)| *len)?;
        Some((from.1.clone(), to, from.2))
    }

    fn targets(self) -> BTreeMap<MemberId, Partitions> {
        let targets = self.0.into_iter().map(|(id, has)| {
            let mut target = Partitions::new();
            for (topic, partition) in has {
                target.entry(topic).or_default().insert(partition);
            }
            (id, target)
        });
        targets.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> Uuid {
        Uuid::from_bytes([number; 16])
    }

    fn member(topics: &[u8], has: &[(u8, &[i32])]) -> Subscriber {
        Subscriber {
            topics: topics.iter().copied().map(id).collect(),
            target: has
                .iter()
                .map(|(topic, partitions)| (id(*topic), partitions.iter().copied().collect()))
                .collect(),
        }
    }

    fn shown(targets: &BTreeMap<MemberId, Partitions>) -> Vec<Vec<(u8, Vec<i32>)>> {
        let one = |(topic, partitions): (&Uuid, &BTreeSet<i32>)| {
            (topic.as_bytes()[0], partitions.iter().copied().collect())
        };
        targets
            .values()
            .map(|of| of.iter().map(one).collect())
            .collect()
    }

    #[test]
    fn what_stands_well_stays() {
        let counts = BTreeMap::from([(id(1), 6)]);
        let mut members = BTreeMap::from([("a".into(), member(&[1], &[(1, &[0, 1, 2, 3, 4, 5])]))]);
        members.insert("b".into(), member(&[1], &[]));
        let targets = assign("uniform", &members, &counts);
        assert_eq!(
            shown(&targets),
            [[(1, vec![0, 1, 2])], [(1, vec![3, 4, 5])]]
        );
        members.insert("c".into(), member(&[1], &[]));
        for (id, target) in targets {
            members.get_mut(&id).unwrap().target = target;
        }
        let targets = assign("uniform", &members, &counts);
        let expected = [[(1, vec![0, 1])], [(1, vec![3, 4])], [(1, vec![2, 5])]];
        assert_eq!(shown(&targets), expected);
    }

    #[test]
    fn ranges_of_all_topics_go_together() {
        let counts = BTreeMap::from([(id(1), 5), (id(2), 5), (id(3), 1)]);
        let members = BTreeMap::from([
            ("a".into(), member(&[1, 2], &[])),
            ("b".into(), member(&[1, 2, 3], &[])),
        ]);
        let targets = assign("range", &members, &counts);
        let expected = [
            vec![(1, vec![0, 1, 2]), (2, vec![0, 1, 2])],
            vec![(1, vec![3, 4]), (2, vec![3, 4]), (3, vec![0])],
        ];
        assert_eq!(shown(&targets), expected);
    }

    /// Every partition that somebody reads has one place, with somebody who reads it, and no move would make it more even.
    #[test]
    fn any_group_is_served_evenly() {
        let mut seed = 3_u64;
        let mut roll = |sides: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).unwrap() % sides
        };
        for _ in 0..500 {
            let counts: BTreeMap<Uuid, i32> = (1..=4)
                .map(|topic| (id(topic), i32::try_from(roll(7)).unwrap()))
                .collect();
            let mut members: BTreeMap<MemberId, Subscriber> = BTreeMap::new();
            for name in 0..=roll(6) {
                let topics: Vec<u8> = (1..=4).filter(|_| roll(3) > 0).collect();
                members.insert(name.to_string().into(), member(&topics, &[(1, &[0, 3])]));
            }
            for assignor in ASSIGNORS {
                let targets = assign(assignor, &members, &counts);
                let len = |id: &MemberId| targets[id].values().map(BTreeSet::len).sum::<usize>();
                for (topic, count) in &counts {
                    let readers: Vec<_> = members
                        .iter()
                        .filter(|(_, of)| of.topics.contains(topic))
                        .map(|(id, _)| id)
                        .collect();
                    for partition in 0..*count {
                        let has = |id: &&MemberId| {
                            let of = targets[*id].get(topic);
                            of.is_some_and(|of| of.contains(&partition))
                        };
                        let owners: Vec<_> = targets.keys().filter(has).collect();
                        assert_eq!(owners.len(), usize::from(!readers.is_empty()));
                        assert!(owners.iter().all(|owner| readers.contains(owner)));
                        if assignor == "uniform" {
                            let least = readers.iter().map(|id| len(id)).min().unwrap_or(0);
                            assert!(owners.iter().all(|owner| len(owner) <= least + 1));
                        }
                    }
                }
            }
        }
    }
}
