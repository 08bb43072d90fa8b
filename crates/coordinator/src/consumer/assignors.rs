//! The server-side partition assignors, `uniform` and `range`.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::rc::Rc;

use thalweg_model::Uuid;

use super::Partitions;
use crate::MemberId;

/// The assignor names. The first is the default.
pub(crate) const ASSIGNORS: [&str; 2] = ["uniform", "range"];

/// An assignor's input for one member.
#[derive(Clone, Debug)]
pub(crate) struct Subscriber {
    /// Members with the same subscription should share this, because the cost grows with the copies.
    pub(crate) topics: Rc<BTreeSet<Uuid>>,
    /// The previous target assignment.
    pub(crate) target: Partitions,
}

/// Computes every member's target assignment. Topics without subscribers stay unassigned.
pub(crate) fn assign(
    assignor: &str,
    members: &BTreeMap<MemberId, Subscriber>,
    counts: &BTreeMap<Uuid, i32>,
) -> BTreeMap<MemberId, Partitions> {
    let subscribers: Vec<_> = members.values().collect();
    let loads = Loads::new(&subscribers);
    let targets = if assignor == "range" {
        range(&loads, counts)
    } else {
        uniform(&subscribers, loads, counts)
    };
    members.keys().cloned().zip(targets).collect()
}

/// Assigns contiguous ranges per topic, so that topics with equal partition counts are
/// co-partitioned.
fn range(loads: &Loads, counts: &BTreeMap<Uuid, i32>) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); loads.members.len()];
    for (&topic, &count) in counts {
        let total: usize = loads.subscribers(topic).map(BTreeSet::len).sum();
        let total = i32::try_from(total).unwrap_or(i32::MAX);
        // Only the first `count` subscribers get anything.
        let first = loads
            .subscribers(topic)
            .flat_map(|class| class.iter().zip(0..count));
        let first: BTreeSet<usize> = first.map(|(&(_, member), _)| member).collect();
        let mut from = 0;
        for (index, member) in (0..count).zip(first) {
            let to = from + count / total + i32::from(index < count % total);
            targets[member].insert(topic, (from..to).collect());
            from = to;
        }
    }
    targets
}

/// The partitions of one topic, by the index of their member.
type Owners = BTreeMap<usize, BTreeSet<i32>>;

/// Spreads partitions as evenly as possible, with as few moves as possible.
fn uniform(
    members: &[&Subscriber],
    mut loads: Loads,
    counts: &BTreeMap<Uuid, i32>,
) -> Vec<Partitions> {
    let mut owners: BTreeMap<Uuid, Owners> = BTreeMap::new();
    let mut taken: BTreeSet<(Uuid, i32)> = BTreeSet::new();
    for (index, member) in members.iter().enumerate() {
        for (topic, partitions) in &member.target {
            let count = counts.get(topic).copied().unwrap_or(0);
            let is_subscribed = member.topics.contains(topic);
            for &partition in partitions {
                if is_subscribed && partition < count && taken.insert((*topic, partition)) {
                    loads.give(owners.entry(*topic).or_default(), index, partition);
                }
            }
        }
    }

    for (&topic, &count) in counts {
        for partition in 0..count {
            if !taken.contains(&(topic, partition))
                && let Some((_, least)) = loads.least_loaded(topic)
            {
                loads.give(owners.entry(topic).or_default(), least, partition);
            }
        }
    }

    let mut is_moving = true;
    while is_moving {
        is_moving = false;
        for (&topic, owners) in &mut owners {
            is_moving |= loads.balance(topic, owners);
        }
    }

    let mut targets = vec![Partitions::new(); members.len()];
    for (topic, owners) in owners {
        for (member, partitions) in owners.into_iter().filter(|(_, it)| !it.is_empty()) {
            targets[member].insert(topic, partitions);
        }
    }
    targets
}

/// The members with one subscription, as pairs of their partition count and their index.
type Class = BTreeSet<(usize, usize)>;

/// The number of partitions that each member has so far.
#[derive(Default)]
struct Loads {
    /// The class and the partition count of each member.
    members: Vec<(usize, usize)>,
    classes: Vec<Class>,
    classes_by_topic: BTreeMap<Uuid, Vec<usize>>,
}

impl Loads {
    fn new(members: &[&Subscriber]) -> Self {
        let (mut loads, mut known) = (Self::default(), BTreeMap::new());
        for (index, member) in members.iter().enumerate() {
            let class = *known
                .entry(Rc::as_ptr(&member.topics))
                .or_insert(loads.classes.len());
            if class == loads.classes.len() {
                loads.classes.push(Class::new());
                for &topic in &*member.topics {
                    loads.classes_by_topic.entry(topic).or_default().push(class);
                }
            }
            loads.classes[class].insert((0, index));
            loads.members.push((class, 0));
        }
        loads
    }

    fn subscribers(&self, topic: Uuid) -> impl Iterator<Item = &Class> {
        let classes = self.classes_by_topic.get(&topic).into_iter().flatten();
        classes.map(|&class| &self.classes[class])
    }

    fn least_loaded(&self, topic: Uuid) -> Option<(usize, usize)> {
        self.subscribers(topic)
            .filter_map(Class::first)
            .min()
            .copied()
    }

    fn set(&mut self, member: usize, load: usize) {
        let (class, before) = &mut self.members[member];
        self.classes[*class].remove(&(*before, member));
        self.classes[*class].insert((load, member));
        *before = load;
    }

    fn give(&mut self, owners: &mut Owners, member: usize, partition: i32) {
        owners.entry(member).or_default().insert(partition);
        self.set(member, self.members[member].1 + 1);
    }

    /// Moves a topic's partitions from the most loaded members while another subscriber has at least
    /// two fewer. Returns whether any moved.
    fn balance(&mut self, topic: Uuid, owners: &mut Owners) -> bool {
        // The entry of a member that receives becomes outdated, but that member has too few to give.
        let givers = owners
            .keys()
            .map(|&member| (self.members[member].1, member));
        let (mut givers, mut has_moved) = (BinaryHeap::from_iter(givers), false);
        while let Some((most, from)) = givers.pop()
            && let Some((least, to)) = self.least_loaded(topic)
            && most > least + 1
        {
            if let Some(partition) = owners.get_mut(&from).and_then(BTreeSet::pop_last) {
                self.set(from, most - 1);
                self.give(owners, to, partition);
                givers.push((most - 1, from));
                has_moved = true;
            }
        }
        has_moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> Uuid {
        Uuid::from_bytes([number; 16])
    }

    fn member(topics: &[u8], assigned: &[(u8, &[i32])]) -> Subscriber {
        Subscriber {
            topics: Rc::new(topics.iter().copied().map(id).collect()),
            target: assigned
                .iter()
                .map(|(topic, partitions)| (id(*topic), partitions.iter().copied().collect()))
                .collect(),
        }
    }

    fn to_lists(targets: &BTreeMap<MemberId, Partitions>) -> Vec<Vec<(u8, Vec<i32>)>> {
        let one = |(topic, partitions): (&Uuid, &BTreeSet<i32>)| {
            (topic.as_bytes()[0], partitions.iter().copied().collect())
        };
        targets
            .values()
            .map(|entry| entry.iter().map(one).collect())
            .collect()
    }

    #[test]
    fn uniform_assignor_is_sticky() {
        let counts = BTreeMap::from([(id(1), 6)]);
        let mut members = BTreeMap::from([("a".into(), member(&[1], &[(1, &[0, 1, 2, 3, 4, 5])]))]);
        members.insert("b".into(), member(&[1], &[]));
        let targets = assign("uniform", &members, &counts);
        assert_eq!(
            to_lists(&targets),
            [[(1, vec![0, 1, 2])], [(1, vec![3, 4, 5])]]
        );
        members.insert("c".into(), member(&[1], &[]));
        for (id, target) in targets {
            members.get_mut(&id).unwrap().target = target;
        }
        let targets = assign("uniform", &members, &counts);
        let expected = [[(1, vec![0, 1])], [(1, vec![3, 4])], [(1, vec![2, 5])]];
        assert_eq!(to_lists(&targets), expected);
    }

    #[test]
    fn range_assignor_co_partitions_topics() {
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
        assert_eq!(to_lists(&targets), expected);
    }

    /// Every subscribed partition has exactly one owner, which is a subscriber. With `uniform`, no
    /// move would improve the balance.
    #[test]
    fn random_groups_get_complete_and_balanced_assignments() {
        let mut seed = 3_u64;
        let mut random_below = |bound: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).unwrap() % bound
        };

        for _ in 0..500 {
            let counts: BTreeMap<Uuid, i32> = (1..=4)
                .map(|topic| (id(topic), i32::try_from(random_below(7)).unwrap()))
                .collect();
            let mut members: BTreeMap<MemberId, Subscriber> = BTreeMap::new();
            for name in 0..=random_below(6) {
                let topics: Vec<u8> = (1..=4).filter(|_| random_below(3) > 0).collect();
                members.insert(name.to_string().into(), member(&topics, &[(1, &[0, 3])]));
            }
            for assignor in ASSIGNORS {
                let targets = assign(assignor, &members, &counts);
                let mut sharing = members.clone();
                for member in sharing.values_mut() {
                    let equal = members.values().find(|it| it.topics == member.topics);
                    member.topics = Rc::clone(&equal.unwrap().topics);
                }
                assert_eq!(assign(assignor, &sharing, &counts), targets);
                let len = |id: &MemberId| targets[id].values().map(BTreeSet::len).sum::<usize>();
                for (topic, count) in &counts {
                    let subscribers: Vec<_> = members
                        .iter()
                        .filter(|(_, entry)| entry.topics.contains(topic))
                        .map(|(id, _)| id)
                        .collect();
                    for partition in 0..*count {
                        let assigned = |id: &&MemberId| {
                            let entry = targets[*id].get(topic);
                            entry.is_some_and(|entry| entry.contains(&partition))
                        };
                        let owners: Vec<_> = targets.keys().filter(assigned).collect();
                        assert_eq!(owners.len(), usize::from(!subscribers.is_empty()));
                        assert!(owners.iter().all(|owner| subscribers.contains(owner)));
                        if assignor == "uniform" {
                            let least = subscribers.iter().map(|id| len(id)).min().unwrap_or(0);
                            assert!(owners.iter().all(|owner| len(owner) <= least + 1));
                        }
                    }
                }
            }
        }
    }
}
