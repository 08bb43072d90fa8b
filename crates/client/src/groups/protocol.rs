//! Subscriptions and assignments of classic consumer groups.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_wire::Message;
use thalweg_wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

/// The topics a member subscribes to; none if its bytes are not understood.
pub fn subscribed_topics(bytes: &Bytes) -> Option<Vec<String>> {
    let subscription: ConsumerProtocolSubscription = parse(bytes)?;
    Some(subscription.topics.into_iter().map(String::from).collect())
}

/// Decodes a member's assignment. Empty bytes are an empty assignment, and invalid ones give
/// `None`.
pub fn assigned_partitions(bytes: &Bytes) -> Option<BTreeMap<String, Vec<i32>>> {
    if bytes.is_empty() {
        return Some(BTreeMap::new());
    }
    let assignment: ConsumerProtocolAssignment = parse(bytes)?;
    let topics = assignment.assigned_partitions.into_iter();
    Some(
        topics
            .map(|topic| (topic.topic.into(), topic.partitions))
            .collect(),
    )
}

/// Later versions only add at the end.
fn parse<M: Message>(bytes: &Bytes) -> Option<M> {
    let version = bytes.first_chunk::<2>().map(|b| i16::from_be_bytes(*b))?;
    M::from_bytes(&bytes.slice(2..), version.min(M::MAX_VERSION)).ok()
}
