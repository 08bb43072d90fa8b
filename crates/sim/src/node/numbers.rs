//! Writes and finds the numbered records of a drill. In the metadata log, each is a feature level.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::committed;
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_log::GroupId;
use thalweg_log::disk::SimDisk;
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::record::FeatureLevelSet;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::{BrokerId, Offset, Tick, TopicPartition};
use thalweg_replica::{Acks, Origin, Shard};

use super::SimNode;
use super::metadata::Command;
use crate::oracle::batch_id;
use crate::request::AdminCall;

const FEATURE_PREFIX: &str = "drill.";

/// The numbers in each open replica of a node.
pub(crate) type Numbers = BTreeMap<TopicPartition, BTreeSet<u64>>;

impl SimNode {
    /// Creates a topic, if the node is the controller.
    pub(crate) fn create_topic(&mut self, name: &str, replicas: i16, at: Tick) {
        let call = AdminCall::Create {
            name: name.to_owned(),
            partitions: 1,
            replicas,
            is_tiered: false,
        };
        self.submit(Command::Administer(call), at);
    }

    /// Starts a reassignment, if the node is the controller.
    pub(crate) fn move_partition(&mut self, partition: TopicPartition, to: &[BrokerId], at: Tick) {
        let brokers = Some(to.to_vec());
        self.submit(
            Command::Administer(AdminCall::Move { partition, brokers }),
            at,
        );
    }

    /// Appends the number to every partition that the node leads, if it serves clients.
    pub(crate) fn write_number(&mut self, number: u64, at: Tick) {
        let (timestamp, serves) = (self.clock(at).wall, self.applied().is_some());
        let Some(running) = self.running.as_mut().filter(|_| serves) else {
            return;
        };
        let mut groups = running.groups.clone();
        groups.remove(&METADATA_PARTITION);
        for group in groups.into_values() {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.push(&NewRecord {
                timestamp,
                key: Some(&number.to_be_bytes()),
                value: None,
                headers: &[],
            });
            let batch = builder.finish().expect("a plain batch needs no codec");
            let ticket = running.ticket();
            // Only the numbers that become readable count.
            let _refused = (running.shard).append(group, batch, Origin::CLIENT, Acks::All, ticket);
        }
        let name = format!("{FEATURE_PREFIX}{number}").into();
        self.submit(Command::SetFeature(FeatureLevelSet { name, level: 1 }), at);
    }

    /// Deletes all committed records of a partition, if the node leads it.
    pub(crate) fn delete_numbers(&mut self, partition: TopicPartition) {
        if let Some(running) = &mut self.running
            && let Some(&group) = running.groups.get(&partition)
        {
            let ticket = running.ticket();
            let _refused = running.shard.delete_records(group, None, ticket);
        }
    }

    /// The numbers that a client can read here.
    pub(crate) fn readable_numbers(&mut self, partition: TopicPartition) -> BTreeSet<u64> {
        let found = self.running.as_mut().and_then(|running| {
            let group = *running.groups.get(&partition)?;
            Some(read(&mut running.shard, partition, group))
        });
        found.unwrap_or_default()
    }

    /// All numbers, committed or not. For a node that is down, they are those that a start finds.
    pub(crate) fn numbers(&mut self) -> Numbers {
        if let Some(running) = &mut self.running {
            return read_all(&mut running.shard);
        }
        let opened = self.open(&self.disk.fork(), 0, self.clock(Tick(0)));
        read_all(&mut opened.expect("a node starts after any crash"))
    }
}

fn read_all(shard: &mut Shard<SimDisk>) -> Numbers {
    let partitions = shard.partitions().map(|(_, spec)| spec.topic_partition());
    let all = Vec::from_iter(partitions).into_iter().filter_map(|id| {
        let (group, _) = shard.local_replica(id)?;
        Some((id, shard.with_whole_log(group, |it| read(it, id, group))))
    });
    all.collect()
}

fn read(shard: &mut Shard<SimDisk>, partition: TopicPartition, group: GroupId) -> BTreeSet<u64> {
    let (mut numbers, mut from) = (BTreeSet::new(), Offset::ZERO);
    while let Ok(batches) = committed::next(shard, group, from)
        && let Some(last) = batches.last()
    {
        from = last.header().next_offset();
        if partition != METADATA_PARTITION {
            numbers.extend(batches.iter().filter_map(batch_id).map(|id| id.0));
            continue;
        }
        for record in batches
            .iter()
            .flat_map(MetadataRecord::from_batch)
            .flatten()
        {
            if let MetadataRecord::FeatureLevelSet(feature) = record {
                let number = feature.name.strip_prefix(FEATURE_PREFIX);
                numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
            }
        }
    }
    numbers
}
