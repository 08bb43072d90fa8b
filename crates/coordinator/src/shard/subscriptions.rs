//! Resolves the subscriptions of a consumer group to topics. Equal subscriptions are resolved once.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use thalweg_model::Uuid;

use super::modern::topics_hash;
use crate::consumer::{ConsumerGroup, Subscriber, TopicNames};
use crate::messages::Topics;
use crate::{MemberId, TopicName};

/// The topics that match a pattern, and whether a member may describe each of them.
type Matches = Arc<BTreeMap<TopicName, bool>>;

/// The matches of each member with a pattern. Members with equal matches share them.
pub(super) type RegexMatches = BTreeMap<MemberId, Matches>;

/// A group's subscriptions, resolved to existing topics.
pub(super) struct ResolvedTopics {
    pub(super) topics: BTreeMap<TopicName, (Uuid, i32)>,
    pub(super) matches: RegexMatches,
    pub(super) hash: i64,
}

/// The id and partition count of each existing topic that one of the subscriptions names.
pub(super) fn find_named<'a>(
    subscriptions: impl Iterator<Item = &'a BTreeSet<TopicName>>,
    topics: &dyn Topics,
) -> BTreeMap<TopicName, (Uuid, i32)> {
    let mut seen = BTreeSet::new();
    let names: BTreeSet<_> = subscriptions
        .filter(|&names| seen.insert(names))
        .flatten()
        .collect();
    names
        .into_iter()
        .filter_map(|name| Some((name.clone(), topics.find(name)?)))
        .collect()
}

impl ResolvedTopics {
    /// Only the permissions of the request's `sender` are known. Other members keep theirs from
    /// `previous`, and are assumed to have the sender's on new topics. Their own heartbeat corrects
    /// that before it gives them an assignment.
    pub(super) fn resolve(
        group: &ConsumerGroup,
        topics: &dyn Topics,
        sender: &MemberId,
        previous: &RegexMatches,
    ) -> Self {
        let mut found = find_named(group.members.values().map(|it| &it.about.topics), topics);
        let mut of_sender: BTreeMap<&str, BTreeMap<TopicName, bool>> = BTreeMap::new();
        let mut hidden_from_sender = BTreeMap::new();
        let (mut derived, mut distinct) = (BTreeMap::new(), BTreeSet::<Matches>::new());
        let mut matches = RegexMatches::new();
        for (id, member) in &group.members {
            let Some(pattern) = member.about.pattern.as_deref() else {
                continue;
            };
            let of_sender = of_sender.entry(pattern).or_insert_with(|| {
                let names = topics.matching(pattern).into_iter().map(|name| {
                    let is_visible = topics.is_visible(&name);
                    if let Some(topic) = topics.find(&name) {
                        found.insert(name.clone(), topic);
                        hidden_from_sender.extend((!is_visible).then(|| (topic.0, name.clone())));
                    }
                    (name, is_visible)
                });
                names.collect()
            });

            let before = previous.get(id).filter(|_| id != sender);
            let known = |name: &TopicName| before.and_then(|before| before.get(name).copied());
            // After a load, only its target shows that a member may see more than the sender.
            let targets = member
                .target
                .keys()
                .filter_map(|topic| hidden_from_sender.get(topic));
            let targets: BTreeSet<TopicName> = targets
                .filter(|name| id != sender && known(name).is_none())
                .cloned()
                .collect();

            let key = (pattern, before.map(Arc::as_ptr), targets);
            let own = derived.entry(key).or_insert_with_key(|(_, _, targets)| {
                let mut own = of_sender.clone();
                for (name, is_visible) in &mut own {
                    *is_visible =
                        known(name).unwrap_or_else(|| *is_visible || targets.contains(name));
                }
                let own = distinct.take(&own).unwrap_or_else(|| Arc::new(own));
                distinct.insert(Arc::clone(&own));
                own
            });
            matches.insert(id.clone(), Arc::clone(own));
        }

        Self {
            hash: hash(&found, &matches),
            topics: found,
            matches,
        }
    }

    pub(super) fn names(&self) -> TopicNames {
        let topics = self.topics.iter();
        topics.map(|(name, (id, _))| (*id, name.clone())).collect()
    }

    /// The assignor's input.
    pub(super) fn subscribers(&self, group: &ConsumerGroup) -> BTreeMap<MemberId, Subscriber> {
        let mut distinct = BTreeMap::new();
        let members = group.members.iter().map(|(id, member)| {
            let matches = self.matches.get(id);
            let key = (matches.map(Arc::as_ptr), &member.about.topics);
            let topics = distinct.entry(key).or_insert_with(|| {
                let matches = matches.into_iter().flat_map(|names| names.iter());
                let visible = matches.filter_map(|(name, is_visible)| is_visible.then_some(name));
                let names = member.about.topics.iter().chain(visible);
                Rc::new(BTreeSet::from_iter(
                    names.filter_map(|name| Some(self.topics.get(name)?.0)),
                ))
            });
            let subscriber = Subscriber {
                topics: Rc::clone(topics),
                target: member.target.clone(),
            };
            (id.clone(), subscriber)
        });
        members.collect()
    }
}

/// A change in a member's permissions changes the hash, and so starts a new epoch.
fn hash(topics: &BTreeMap<TopicName, (Uuid, i32)>, matches: &RegexMatches) -> i64 {
    let mut digests = BTreeMap::new();
    let hidden = matches.values().zip(0..).filter_map(|(names, member)| {
        let digest = *digests.entry(Arc::as_ptr(names)).or_insert_with(|| {
            let hidden = names.iter().filter(|(_, is_visible)| !**is_visible);
            let mut hidden = hidden
                .filter_map(|(name, _)| topics.get(name).copied())
                .peekable();
            hidden.peek().is_some().then(|| topics_hash(hidden))
        });
        Some((Uuid::from_bytes(i128::from(digest?).to_be_bytes()), member))
    });
    topics_hash(topics.values().copied().chain(hidden))
}
