//! Handles `CreatePartitions`.

use std::collections::BTreeSet;

use thalweg_model::{BrokerId, ErrorCode, PartitionIndex};

use super::audit::check_not_audit;
use super::create_topics::TopicReply;
use super::placement::Placement;
use super::{Controller, Outcome, Refusal};
use crate::image::TopicImage;
use crate::limits::PARTITIONS_PER_REQUEST_MAX;
use crate::record::{MetadataRecord, PartitionPlaced};

/// A new partition count for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionIncrease {
    /// Its name.
    pub topic: String,
    /// The new total number of partitions.
    pub count: i32,
    /// Brokers of each new partition, if the request names them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// A request to add partitions to topics, each independently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatePartitions {
    /// The topics.
    pub topics: Vec<PartitionIncrease>,
    /// Validate without applying.
    pub validate_only: bool,
}

impl Controller<'_> {
    /// Adds partitions to topics.
    #[must_use]
    pub fn create_partitions(&self, command: &CreatePartitions) -> Outcome<Vec<TopicReply<()>>> {
        let mut seen = BTreeSet::new();
        let mut duplicates = BTreeSet::new();
        for topic in &command.topics {
            if !seen.insert(topic.topic.as_str()) {
                duplicates.insert(topic.topic.as_str());
            }
        }

        let mut records = Vec::new();
        let mut replies = Vec::new();
        let mut budget = PARTITIONS_PER_REQUEST_MAX;
        for topic in &command.topics {
            if duplicates.contains(topic.topic.as_str()) {
                continue;
            }
            let added = self
                .check_not_mirror(&topic.topic)
                .and_then(|()| self.add_partitions(topic, budget));
            let result = added.map(|new_records| {
                budget -= new_records.len();
                let is_explicit = topic.assignments.is_some();
                let pins = is_explicit.then(|| self.image.pin_created(&new_records));
                records.extend(new_records);
                records.extend(pins.into_iter().flatten());
            });
            let name = topic.topic.clone();
            replies.push(TopicReply { name, result });
        }

        replies.extend(duplicates.into_iter().map(|name| TopicReply {
            name: name.to_owned(),
            result: Err(Refusal::invalid_request("Duplicate topic name.")),
        }));

        if command.validate_only {
            records.clear();
        }
        Outcome {
            records,
            reply: replies,
        }
    }

    fn check_not_mirror(&self, name: &str) -> Result<(), Refusal> {
        match self
            .image
            .topic(name)
            .and_then(|topic| self.image.mirror(topic.id))
        {
            Some(mirror) => Err(Refusal::invalid_request(format!(
                "Topic '{name}' is a mirror of link '{}'; add partitions at the source.",
                mirror.link
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn add_partitions(
        &self,
        increase: &PartitionIncrease,
        budget: usize,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        check_not_audit(&increase.topic)?;
        let Some(topic) = self.image.topic(&increase.topic) else {
            return Err(Refusal::from_code(ErrorCode::UnknownTopicOrPartition));
        };

        if let Some(source) = self.image.source_of(topic.id) {
            let message = format!(
                "Topic '{}' is a view: it gets more partitions with its source '{}'.",
                topic.name, source.name
            );
            return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
        }
        let current = topic.partitions.len();
        let added = partitions_to_add(topic, increase.count)?;
        if added > budget {
            return Err(Refusal::too_many_partitions());
        }

        let factor = topic
            .partitions
            .first()
            .map_or(1, |first| first.target_replicas().len());
        let brokers: Vec<Vec<BrokerId>> = match &increase.assignments {
            Some(given) if given.len() != added => {
                return Err(Refusal::invalid_assignment(format!(
                    "Attempted to add {added} additional partition(s), but only {} assignment(s) were specified.",
                    given.len()
                )));
            }
            Some(given) => {
                for brokers in given {
                    self.check_assignment(brokers, Some(factor))?;
                }
                given.clone()
            }
            None => {
                self.check_factor(i16::try_from(factor).unwrap_or(i16::MAX))?;
                let placement = Placement::new(self, topic.id);
                let positions = current..current + added;
                positions
                    .map(|position| placement.brokers_of(position, factor))
                    .collect()
            }
        };

        let first = i32::try_from(current).expect("replay bounds the partitions of a topic");
        let records = (first..).zip(&brokers).map(|(index, brokers)| {
            MetadataRecord::PartitionPlaced(PartitionPlaced {
                topic: topic.id,
                partition: PartitionIndex(index),
                replicas: self.replicas_on(brokers),
            })
        });
        Ok(records.collect())
    }
}

fn partitions_to_add(topic: &TopicImage, count: i32) -> Result<usize, Refusal> {
    let current = topic.partitions.len();
    let requested = usize::try_from(count).unwrap_or(0);
    let refuse = |message| Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    if requested == current {
        return refuse(format!("Topic already has {current} partition(s)."));
    }
    if requested < current {
        return refuse(format!(
            "The topic {} currently has {current} partition(s); {count} would not be an increase.",
            topic.name
        ));
    }
    Ok(requested - current)
}
