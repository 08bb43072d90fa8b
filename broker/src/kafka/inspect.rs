//! The part of Produce that runs on a network thread: checksums, decompression and the walk over
//! the records.
//!
//! It decides nothing. The shard thread applies the topic's current rules to the summaries, and
//! validates a batch itself if its summary is missing or shows a fault. Only topics that the shard
//! thread has recently let this connection write to are inspected, so a client without permission
//! cannot make the node decompress.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use thalweg_wire::produce::{Produce, TopicRef};

use super::KafkaApi;
use crate::limits::INSPECTED_TOPICS_MAX;
use crate::records::write::{InspectionRules, Summaries};

/// The topics of one connection whose batches are inspected.
#[derive(Debug, Default)]
pub(crate) struct Inspector(Mutex<Topics>);

/// Inspection rules in two maps: by topic name, and by the bytes of the topic id.
#[derive(Debug, Default)]
struct Topics([RulesByTopic; 2]);

type RulesByTopic = BTreeMap<Box<[u8]>, InspectionRules>;

impl Topics {
    fn map_for<'a>(&mut self, topic: &'a TopicRef) -> (&mut RulesByTopic, &'a [u8]) {
        match topic {
            TopicRef::Name(name) => (&mut self.0[0], name.as_bytes()),
            TopicRef::Id(id) => (&mut self.0[1], id.as_bytes()),
        }
    }
}

impl Inspector {
    fn lock(&self) -> MutexGuard<'_, Topics> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn rules(&self, topic: &TopicRef) -> Option<InspectionRules> {
        let mut topics = self.lock();
        let (known, key) = topics.map_for(topic);
        known.get(key).copied()
    }

    fn set_rules(&self, topic: &TopicRef, rules: Option<InspectionRules>) {
        let mut topics = self.lock();
        let (known, key) = topics.map_for(topic);
        match rules {
            None => drop(known.remove(key)),
            Some(rules) if known.get(key) == Some(&rules) => {}
            Some(rules) => {
                if known.len() >= INSPECTED_TOPICS_MAX {
                    known.clear();
                }
                known.insert(key.into(), rules);
            }
        }
    }

    /// Records the shard thread's current rules and authorization for a request's topics.
    /// `is_allowed` takes a topic's index.
    pub(super) fn update_rules(
        &self,
        kafka: &KafkaApi,
        request: &Produce,
        is_allowed: impl Fn(usize) -> bool,
    ) {
        for (index, topic) in request.topics.iter().enumerate() {
            let route = kafka
                .writer
                .route(&topic.topic)
                .filter(|_| is_allowed(index));
            let rules = route.map(|route| InspectionRules::of(&route.rules));
            self.set_rules(&topic.topic, rules);
        }
    }

    /// Summarizes the batches of the topics that have rules.
    pub(super) fn inspect(&self, request: &Produce) -> Summaries {
        let mut summaries = Summaries::new();
        for (topic_index, topic) in request.topics.iter().enumerate() {
            let Some(rules) = self.rules(&topic.topic) else {
                continue;
            };
            let partitions = topic.partitions.iter().enumerate();
            summaries.extend(partitions.filter_map(|(index, partition)| {
                let summary = rules.summarize(partition.records.as_deref()?)?;
                Some(((topic_index, index), summary))
            }));
        }
        summaries
    }
}
