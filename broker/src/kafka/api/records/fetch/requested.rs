//! The partitions that a fetch reads, and how a request changes those of its session.

use std::collections::BTreeSet;

use thalweg_model::Uuid;
use thalweg_wire::Str;
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_request::FetchPartition;

/// The place of a partition that is new, or that has just returned records.
pub(super) const LAST_PLACE: u64 = u64::MAX;

/// A topic as the client names it: by id from version 13, by name before.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TopicKey {
    pub(super) id: Uuid,
    pub(super) name: Str,
}

/// A partition of a fetch, with the offsets last reported to the client.
#[derive(Clone, Debug)]
pub(super) struct RequestedPartition {
    pub(super) topic: TopicKey,
    pub(super) partition: FetchPartition,
    /// Orders the partitions of a session.
    pub(super) place: u64,
    /// High watermark and log start offset in the last response that included this partition.
    last_reported: Option<(i64, i64)>,
}

impl RequestedPartition {
    fn new(topic: TopicKey, partition: FetchPartition) -> Self {
        Self {
            topic,
            partition,
            place: LAST_PLACE,
            last_reported: None,
        }
    }

    /// Identifies the partition. The index comes first because it is cheapest to compare.
    fn sort_key(&self) -> (i32, &TopicKey) {
        (self.partition.partition, &self.topic)
    }

    /// Records the offsets being reported, and returns whether they changed.
    pub(super) fn update_reported(&mut self, high_watermark: i64, log_start: i64) -> bool {
        let offsets = (high_watermark, log_start);
        self.last_reported.replace(offsets) != Some(offsets)
    }
}

pub(super) fn take_partitions(request: &mut FetchRequest) -> Vec<RequestedPartition> {
    let topics = std::mem::take(&mut request.topics).into_iter();
    topics
        .flat_map(|topic| {
            // A session outlives the request, so the name must not pin the request's buffer.
            let key = TopicKey {
                id: topic.topic_id,
                name: topic.topic.detached(),
            };
            topic
                .partitions
                .into_iter()
                .map(move |partition| RequestedPartition::new(key.clone(), partition))
        })
        .collect()
}

/// Applies what an incremental fetch adds, changes and forgets.
pub(super) fn update(requested: &mut Vec<RequestedPartition>, request: &mut FetchRequest) {
    // If a partition is listed twice, the last entry wins.
    let mut updates: Vec<(usize, RequestedPartition)> =
        take_partitions(request).into_iter().enumerate().collect();
    updates.sort_by(|(a, one), (b, other)| one.sort_key().cmp(&other.sort_key()).then(b.cmp(a)));
    updates.dedup_by(|(_, earlier), (_, last)| earlier.sort_key() == last.sort_key());

    let mut are_known = vec![false; updates.len()];
    for known in requested.iter_mut() {
        let found = updates.binary_search_by(|(_, new)| new.sort_key().cmp(&known.sort_key()));
        if let Ok(index) = found {
            known.partition = updates[index].1.partition.clone();
            are_known[index] = true;
        }
    }

    let mut are_known = are_known.into_iter();
    updates.retain(|_| are_known.next() == Some(false));
    updates.sort_by_key(|(index, _)| *index);
    requested.extend(updates.into_iter().map(|(_, new)| new));

    let forgotten = std::mem::take(&mut request.forgotten_topics_data);
    let forgotten = forgotten.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|&partition| (topic.topic_id, topic.topic.as_str(), partition))
    });
    let forgotten: BTreeSet<_> = forgotten.collect();
    if !forgotten.is_empty() {
        requested.retain(|known| {
            !forgotten.contains(&(
                known.topic.id,
                known.topic.name.as_str(),
                known.partition.partition,
            ))
        });
    }
}
