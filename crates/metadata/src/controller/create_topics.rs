//! Handles `CreateTopics`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{BrokerId, ErrorCode, PartitionIndex, Uuid};

use super::audit::check_not_audit;
use super::internal_topics::internal_topic;
use super::placement::Placement;
use super::{Controller, Outcome, Refusal};
use crate::config::{ConfigResource, DescribedConfig, check_tiering_change, check_topic};
use crate::image::{ConfigMap, TopicImage};
use crate::limits::{CONFIG_VALUE_BYTES_MAX, PARTITIONS_PER_REQUEST_MAX};
use crate::record::{ConfigSet, FactorWanted, MetadataRecord, PartitionPlaced, Text, TopicCreated};

/// How many replicas a new topic's partitions have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationFactor {
    /// `default.replication.factor`, or without that setting at most three.
    Default,
    /// This many, or the topic is refused.
    Exactly(i16),
    /// This many, or as many as there are brokers. The topic grows once there are enough.
    AtMost(i16),
}

/// A manual replica assignment for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The partition.
    pub partition: PartitionIndex,
    /// Its brokers, the preferred leader first.
    pub brokers: Vec<BrokerId>,
}

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// How many partitions; `None` is `num.partitions`.
    pub partitions: Option<i32>,
    /// How many replicas each.
    pub replication: ReplicationFactor,
    /// Manual assignments. If given, `partitions` and `replication` must be left at their defaults.
    pub assignments: Vec<Assignment>,
    /// Config overrides. For a duplicate key, the last value wins.
    pub configs: Vec<(String, Option<String>)>,
}

/// A request to create topics, each independently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTopics {
    /// The topics.
    pub topics: Vec<NewTopic>,
    /// Validate without applying.
    pub validate_only: bool,
}

/// A topic that was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its id.
    pub id: Uuid,
    /// How many partitions it has.
    pub partitions: i32,
    /// How many replicas each.
    pub replication_factor: i16,
    /// All its settings.
    pub configs: Vec<DescribedConfig>,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicReply<T> {
    /// Its name.
    pub name: String,
    /// The value, or why the request was refused.
    pub result: Result<T, Refusal>,
}

/// With three replicas, a partition loses neither records nor its leader with any one node.
const FACTOR_DEFAULT: i16 = 3;

/// The name of the metadata log, which no topic may use.
const CLUSTER_METADATA: &str = "__cluster_metadata";

impl CreateTopics {
    /// Divides the command into some of about `partitions_max` partitions. It stays whole if it has a
    /// fault that only the whole shows.
    #[must_use]
    pub fn into_slices(self, default_partitions: i64, partitions_max: usize) -> Vec<Self> {
        let (unique, duplicates) = split_duplicates(&self.topics);
        let total = requested_partitions(&unique, default_partitions);
        if !duplicates.is_empty() || !(partitions_max..=PARTITIONS_PER_REQUEST_MAX).contains(&total)
        {
            return vec![self];
        }

        let (mut slices, mut partitions) = (Vec::<Self>::new(), 0);
        for topic in self.topics {
            let own = requested_partitions(&[&topic], default_partitions);
            partitions += own;
            match slices.last_mut() {
                Some(last) if partitions <= partitions_max => last.topics.push(topic),
                Some(_) | None => {
                    partitions = own;
                    slices.push(Self {
                        topics: vec![topic],
                        validate_only: self.validate_only,
                    });
                }
            }
        }
        slices
    }
}

impl Controller<'_> {
    /// Creates topics. `new_id` generates a random id, and is called again on a collision.
    ///
    /// Replies are in request order, with duplicate names at the end, as in Kafka.
    pub fn create_topics(
        &self,
        command: &CreateTopics,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Outcome<Vec<TopicReply<CreatedTopic>>> {
        let (unique, duplicates) = split_duplicates(&command.topics);
        let mut records = Vec::new();
        let mut replies = Vec::new();
        let default_partitions = self.layers.broker_integer("num.partitions");
        let too_many =
            requested_partitions(&unique, default_partitions) > PARTITIONS_PER_REQUEST_MAX;
        let mut taken = BTreeSet::new();

        for topic in unique {
            let result = if too_many {
                Err(Refusal::too_many_partitions())
            } else {
                let id = self.unused_id(&mut taken, &mut new_id);
                self.create_topic(topic, id).map(|(new_records, created)| {
                    records.extend(new_records);
                    created
                })
            };
            let name = topic.name.clone();
            replies.push(TopicReply { name, result });
        }

        replies.extend(duplicates.into_iter().map(|name| TopicReply {
            name,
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

    pub(super) fn unused_id(
        &self,
        taken: &mut BTreeSet<Uuid>,
        new_id: &mut dyn FnMut() -> Uuid,
    ) -> Uuid {
        loop {
            let id = new_id();
            let free = !id.is_nil() && self.image.topic_by_id(id).is_none();
            if free && taken.insert(id) {
                return id;
            }
        }
    }

    pub(super) fn create_topic(
        &self,
        topic: &NewTopic,
        id: Uuid,
    ) -> Result<(Vec<MetadataRecord>, CreatedTopic), Refusal> {
        if topic.name == CLUSTER_METADATA {
            return Err(Refusal::invalid_request(format!(
                "Creation of internal topic {CLUSTER_METADATA} is prohibited."
            )));
        }
        self.check_new_name(&topic.name)?;
        let is_internal = internal_topic(&topic.name, &self.layers).as_ref() == Some(topic);
        if !is_internal {
            check_not_audit(&topic.name)?;
        }

        let configs = config_overrides(&topic.configs)?;
        check_topic(&configs, &self.layers)?;
        check_tiering_change(&ConfigMap::new(), &configs, &self.layers)?;

        let source = self.view_source(&topic.name, &configs)?;
        let placed = match source {
            Some(source) => view_placement(topic, source)?,
            None if topic.assignments.is_empty() => self.place(topic, id)?,
            None => self.manual_placement(topic)?,
        };
        let created = CreatedTopic {
            id,
            partitions: count(placed.brokers.len()),
            replication_factor: i16::try_from(placed.factor).unwrap_or(i16::MAX),
            configs: self.layers.describe_new_topic(&configs),
        };

        let name = Text::from(topic.name.as_str());
        let mut records = vec![MetadataRecord::TopicCreated(TopicCreated {
            name: Arc::clone(&name),
            id,
        })];
        match source {
            Some(source) => records.extend(self.view_records(id, source, &configs)?),
            None => records.extend(self.produce_records(id, &name, &configs)?),
        }

        let stored = source.map_or(placed.brokers.as_slice(), |_| &[]);
        for (index, brokers) in (0..).zip(stored) {
            records.push(MetadataRecord::PartitionPlaced(PartitionPlaced {
                topic: id,
                partition: PartitionIndex(index),
                replicas: self.replicas_on(brokers),
            }));
        }
        if !topic.assignments.is_empty() {
            records.extend(self.image.pin_created(&records));
        }
        // An internal topic grows to the factor in today's settings.
        if let Some(factor) = placed.wanted.filter(|_| !is_internal) {
            let wanted = FactorWanted { topic: id, factor };
            records.push(MetadataRecord::FactorWanted(wanted));
        }

        for (key, value) in configs {
            let resource = ConfigResource::Topic(Arc::clone(&name));
            records.push(MetadataRecord::ConfigSet(ConfigSet {
                resource,
                key,
                value,
            }));
        }

        Ok((records, created))
    }

    /// Chooses brokers for all partitions.
    fn place(&self, topic: &NewTopic, id: Uuid) -> Result<TopicPlacement, Refusal> {
        let (factor, wanted) = self.factor_of(topic)?;
        let partitions = match topic.partitions {
            Some(given) => i64::from(given),
            None => self.layers.broker_integer("num.partitions"),
        };
        let partitions = usize::try_from(partitions).unwrap_or(0);
        if partitions == 0 {
            return Err(Refusal::new(
                ErrorCode::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            ));
        }

        let factor = self.check_factor(factor)?;
        let placement = Placement::new(self, id);
        let brokers = (0..partitions).map(|position| placement.brokers_of(position, factor));
        Ok(TopicPlacement {
            brokers: brokers.collect(),
            factor,
            wanted,
        })
    }

    /// The topic's factor, and the higher one to which it is to grow.
    fn factor_of(&self, topic: &NewTopic) -> Result<(i16, Option<i16>), Refusal> {
        // Replicas on nodes that will not return could leave the topic without a majority for ever.
        let is_gone = |id| self.image.was_given_up(id) && self.down.contains(&id);
        let brokers = self.image.uncordoned_brokers().filter(|it| !is_gone(it.id));
        let brokers = i16::try_from(brokers.count()).unwrap_or(i16::MAX);
        let (factor, may_grow) = match (topic.replication, self.layers.given_factor()) {
            (ReplicationFactor::Exactly(factor), _)
            | (ReplicationFactor::Default, Some(factor)) => (factor, false),
            (ReplicationFactor::Default, None) => (FACTOR_DEFAULT, true),
            (ReplicationFactor::AtMost(factor), _) => (factor, true),
        };
        if may_grow && (1..factor).contains(&brokers) {
            return Ok((brokers, Some(factor)));
        }

        if factor <= 0 {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ));
        }
        Ok((factor, None))
    }

    /// Validates and uses the request's manual assignments.
    fn manual_placement(&self, topic: &NewTopic) -> Result<TopicPlacement, Refusal> {
        let conflict = |field: &str| {
            Refusal::invalid_request(format!(
                "A manual partition assignment was specified, but {field} was not set to -1."
            ))
        };
        if topic.replication != ReplicationFactor::Default {
            return Err(conflict("replication factor"));
        }
        if topic.partitions.is_some() {
            return Err(conflict("numPartitions"));
        }

        let mut by_index = BTreeMap::new();
        let mut factor = None;
        for Assignment { partition, brokers } in &topic.assignments {
            if by_index.contains_key(partition) {
                return Err(Refusal::invalid_assignment(format!(
                    "Found multiple manual partition assignments for partition {partition}"
                )));
            }
            self.check_assignment(brokers, factor)?;
            factor = Some(brokers.len());
            by_index.insert(*partition, brokers.clone());
        }

        let consecutive = (0..).map(PartitionIndex).zip(by_index.keys());
        if consecutive
            .into_iter()
            .any(|(expected, given)| expected != *given)
        {
            return Err(Refusal::invalid_assignment(
                "partitions should be a consecutive 0-based integer sequence",
            ));
        }

        Ok(TopicPlacement {
            brokers: by_index.into_values().collect(),
            factor: factor.unwrap_or(0),
            wanted: None,
        })
    }
}

/// Brokers of every partition.
struct TopicPlacement {
    brokers: Vec<Vec<BrokerId>>,
    factor: usize,
    /// The factor that there are too few brokers for.
    wanted: Option<i16>,
}

/// A view has its source's partitions. Some clients must send a count, so the source's count and 1
/// (meaning "any") are both accepted.
fn view_placement(topic: &NewTopic, source: &TopicImage) -> Result<TopicPlacement, Refusal> {
    let partitions = source.partitions.len();
    let agrees = topic
        .partitions
        .is_none_or(|given| given == 1 || given == count(partitions));
    if !agrees || !topic.assignments.is_empty() {
        return Err(Refusal::new(
            ErrorCode::InvalidPartitions,
            format!(
                "A view has the partitions of its source '{}', which are {partitions}: leave their number out.",
                source.name
            ),
        ));
    }

    let brokers = source
        .partitions
        .iter()
        .map(|partition| partition.brokers().collect());
    let factor = source
        .partitions
        .first()
        .map_or(1, |first| first.target_replicas().len());
    Ok(TopicPlacement {
        brokers: brokers.collect(),
        factor,
        wanted: None,
    })
}

/// Topics whose name occurs once, and the names that occur more often.
fn split_duplicates(topics: &[NewTopic]) -> (Vec<&NewTopic>, BTreeSet<String>) {
    let mut seen = BTreeSet::new();
    let mut duplicates = BTreeSet::new();
    for topic in topics {
        if !seen.insert(topic.name.as_str()) {
            duplicates.insert(topic.name.clone());
        }
    }
    let unique = topics
        .iter()
        .filter(|topic| !duplicates.contains(&topic.name));
    (unique.collect(), duplicates)
}

fn requested_partitions(topics: &[&NewTopic], default_partitions: i64) -> usize {
    let counts = topics.iter().map(|topic| {
        let count = match topic.partitions {
            Some(given) => i64::from(given),
            None if topic.assignments.is_empty() => default_partitions,
            None => 0,
        };
        usize::try_from(count)
            .unwrap_or(1)
            .max(topic.assignments.len())
    });
    counts.fold(0, usize::saturating_add)
}

fn config_overrides(configs: &[(String, Option<String>)]) -> Result<ConfigMap, Refusal> {
    let mut overrides = ConfigMap::new();
    for (key, value) in configs {
        let Some(value) = value else {
            return Err(Refusal::new(
                ErrorCode::InvalidConfig,
                format!("Null value not supported for topic configs: {key}"),
            ));
        };
        check_length(value)?;
        overrides.insert(key.as_str().into(), value.as_str().into());
    }
    Ok(overrides)
}

/// Refuses a value that no record can hold.
pub(super) fn check_length(value: &str) -> Result<(), Refusal> {
    if value.len() > CONFIG_VALUE_BYTES_MAX {
        return Err(Refusal::new(
            ErrorCode::InvalidConfig,
            format!(
                "The configuration value cannot be added because it exceeds the maximum value size of \
                 {CONFIG_VALUE_BYTES_MAX} bytes."
            ),
        ));
    }
    Ok(())
}

fn count(partitions: usize) -> i32 {
    i32::try_from(partitions).expect("PARTITIONS_PER_REQUEST_MAX bounds the partitions")
}
