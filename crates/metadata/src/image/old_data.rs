//! The records of data format 6, as they are stored before that format.
//!
//! | record | old form |
//! |---|---|
//! | [`PinsSet`] | the feature level `thalweg.pinned.TOPIC_ID.N`, whose bits are the 15 partitions from 15 N on |
//! | [`IntentSet`] | a feature level such as `thalweg.balancer.drain.NODE`, which is 0 once the intent is removed |
//! | [`NodeGivenUp`] | the feature level `thalweg.given.up.NODE` |
//! | [`ViewOwnerSet`] | the config `view.owner` of the topic `/TOPIC_ID`, with the host and the principal |
//! | [`FactorWanted`] | the feature level `thalweg.factor.TOPIC_ID` |
//! | [`TableEntrySet`] | a config of the topic `NAME/TOPIC_ID`, which is no legal name |
//!
//! Both forms change the same fields of the image, so the later record wins in a log that has both.
//! A cluster writes the old form while a member may run 0.6.0 (ADR 0022).

use std::collections::BTreeMap;

use thalweg_model::{BrokerId, PartitionIndex, TopicPartition, Uuid};

use super::{Intent, MetadataImage};
use crate::config::ConfigResource;
use crate::record::{
    ConfigRemoved, ConfigSet, FactorWanted, FeatureLevelSet, IntentSet, MetadataRecord as R,
    NodeGivenUp, PinsSet, TableEntry, TableEntrySet, Text, ViewOwnerSet,
};

const VIEW_OWNER: &str = "view.owner";

/// The bits of a positive level.
const PINS_PER_LEVEL: i32 = 15;

/// The records that a record in the old form stands for, or `None` for any other record.
pub(super) fn read(record: &R) -> Option<Vec<R>> {
    if let R::FeatureLevelSet(feature) = record {
        read_level(&feature.name, feature.level)
    } else if let R::ConfigSet(set) = record {
        read_config(&set.resource, &set.key, &set.value)
    } else if let R::ConfigRemoved(removed) = record {
        read_config(&removed.resource, &removed.key, "")
    } else {
        None
    }
}

fn read_config(resource: &ConfigResource, key: &str, value: &str) -> Option<Vec<R>> {
    let ConfigResource::Topic(name) = resource else {
        return None;
    };
    let topic = name.split_once('/')?.1.parse().ok()?;
    if key == VIEW_OWNER {
        let (host, principal) = value.split_once(' ')?;
        let (host, principal) = (host.into(), principal.into());
        return Some(vec![R::ViewOwnerSet(ViewOwnerSet {
            topic,
            principal,
            host,
        })]);
    }
    Some(vec![R::TableEntrySet(TableEntrySet {
        topic,
        entry: TableEntry::named(key)?,
        value: value.into(),
    })])
}

fn read_level(name: &str, level: i16) -> Option<Vec<R>> {
    let node = |id: &str| id.parse().ok().map(BrokerId);
    let partition = |topic: &str, index: &str| {
        Some(TopicPartition {
            topic: topic.parse().ok()?,
            partition: PartitionIndex(index.parse().ok()?),
        })
    };
    let is_stored = level != 0;
    let intent = match Vec::from_iter(name.strip_prefix("thalweg.")?.split('.'))[..] {
        ["pinned", topic, number] => {
            let topic = topic.parse().ok()?;
            let first = number.parse::<i32>().ok()?.checked_mul(PINS_PER_LEVEL)?;
            // A level has the state of all its partitions, so a bit that is not set unpins one.
            let pins = [true, false].map(|is_pinned| {
                let bits = (0..PINS_PER_LEVEL).filter(|bit| (level & (1 << bit) != 0) == is_pinned);
                let indexes = bits.filter_map(|bit| first.checked_add(bit));
                R::PinsSet(PinsSet {
                    topic,
                    partitions: indexes.map(PartitionIndex).collect(),
                    is_pinned,
                })
            });
            return Some(pins.into());
        }
        ["given", "up", id] => {
            let (node, is_given_up) = (node(id)?, is_stored);
            return Some(vec![R::NodeGivenUp(NodeGivenUp { node, is_given_up })]);
        }
        ["factor", topic] => {
            let (topic, factor) = (topic.parse().ok()?, level);
            return Some(vec![R::FactorWanted(FactorWanted { topic, factor })]);
        }
        ["balancer", "repair"] => Intent::RepairByDefault,
        ["balancer", "rebalance"] => Intent::Rebalance {
            replicas_min: level,
        },
        ["balancer", "drain", id] => Intent::Drain {
            node: node(id)?,
            may_shrink: level == 2,
        },
        ["balancer", "maintenance", id] => Intent::Maintenance {
            node: node(id)?,
            until_restart: level == 2,
        },
        ["balancer", "move", topic, index] => Intent::Move {
            partition: partition(topic, index)?,
            stamp: level,
        },
        ["balancer", "replicas", topic, index] => Intent::AddReplicas {
            partition: partition(topic, index)?,
            stamp: level,
        },
        _ => return None,
    };
    Some(vec![R::IntentSet(IntentSet { intent, is_stored })])
}

fn feature(name: &str, level: i16) -> R {
    let name = format!("thalweg.{name}").into();
    R::FeatureLevelSet(FeatureLevelSet { name, level })
}

fn write_intent(set: &IntentSet) -> R {
    let of = |kind, id: TopicPartition| format!("{kind}.{}.{}", id.topic, id.partition);
    let (name, level) = match set.intent {
        Intent::RepairByDefault => ("repair".to_owned(), 1),
        Intent::Rebalance { replicas_min } => ("rebalance".to_owned(), replicas_min),
        Intent::Drain { node, may_shrink } => (format!("drain.{node}"), 1 + i16::from(may_shrink)),
        Intent::Maintenance {
            node,
            until_restart,
        } => (format!("maintenance.{node}"), 1 + i16::from(until_restart)),
        Intent::Move { partition, stamp } => (of("move", partition), stamp),
        Intent::AddReplicas { partition, stamp } => (of("replicas", partition), stamp),
    };
    let level = if set.is_stored { level } else { 0 };
    feature(&format!("balancer.{name}"), level)
}

fn write_table_entry(set: &TableEntrySet, topic_name: &str) -> R {
    let resource = ConfigResource::Topic(format!("{topic_name}/{}", set.topic).into());
    let (key, value) = (set.entry.name().into(), Text::clone(&set.value));
    if value.is_empty() {
        return R::ConfigRemoved(ConfigRemoved { resource, key });
    }
    R::ConfigSet(ConfigSet {
        resource,
        key,
        value,
    })
}

impl R {
    /// Whether only nodes with data format 6 read this record, although it has an old form.
    #[must_use]
    pub fn has_old_form(&self) -> bool {
        matches!(
            self,
            R::PinsSet(_)
                | R::IntentSet(_)
                | R::NodeGivenUp(_)
                | R::TableEntrySet(_)
                | R::FactorWanted(_)
                | R::ViewOwnerSet(_)
        )
    }
}

impl MetadataImage {
    /// Records that change this image as `records` do, and that 0.6.0 reads.
    #[must_use]
    pub fn to_old_form(&self, records: Vec<R>) -> Vec<R> {
        let (mut written, mut levels) = (Vec::new(), BTreeMap::new());
        for record in records {
            if let R::PinsSet(set) = &record {
                for index in &set.partitions {
                    let (number, bit) = (index.0 / PINS_PER_LEVEL, index.0 % PINS_PER_LEVEL);
                    let level = levels.entry((set.topic, number));
                    let level = level.or_insert_with(|| self.pin_level(set.topic, number));
                    *level = (*level & !(1 << bit)) | (i16::from(set.is_pinned) << bit);
                }
            } else if let R::IntentSet(set) = &record {
                written.push(write_intent(set));
            } else if let R::NodeGivenUp(NodeGivenUp { node, is_given_up }) = record {
                written.push(feature(&format!("given.up.{node}"), is_given_up.into()));
            } else if let R::FactorWanted(FactorWanted { topic, factor }) = record {
                written.push(feature(&format!("factor.{topic}"), factor));
            } else if let R::ViewOwnerSet(set) = &record {
                written.push(R::ConfigSet(ConfigSet {
                    resource: ConfigResource::Topic(format!("/{}", set.topic).into()),
                    key: VIEW_OWNER.into(),
                    value: format!("{} {}", set.host, set.principal).into(),
                }));
            } else if let R::TableEntrySet(set) = &record {
                let topic = self.topic_by_id(set.topic);
                written.extend(topic.map(|it| write_table_entry(set, &it.name)));
            } else {
                written.push(record);
            }
        }
        for ((topic, number), level) in levels {
            written.push(feature(&format!("pinned.{topic}.{number}"), level));
        }
        written
    }

    fn pin_level(&self, topic: Uuid, number: i32) -> i16 {
        let is_pinned = |bit: &i32| {
            let partition = PartitionIndex(number * PINS_PER_LEVEL + bit);
            self.is_pinned(TopicPartition { topic, partition })
        };
        let bits = (0..PINS_PER_LEVEL).filter(is_pinned);
        bits.map(|bit| 1_i16 << bit).sum()
    }
}
