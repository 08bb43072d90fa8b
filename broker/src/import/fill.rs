//! Filling a new data directory: the partitions, then the metadata log that names them, then the manifest.

use std::fs;
use std::path::Path;

use thalweg_cli::ImportFailure;
use thalweg_cluster::metadata_log;
use thalweg_log::LogConfig;
use thalweg_log::adopted::{Adoption, ForeignSegment};
use thalweg_log::disk::RealDisk;
use thalweg_log::partition::LogState;
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_metadata::record::{PartitionPlaced, ProducerIdsAllocated, Replica, TopicCreated};
use thalweg_model::{BrokerId, LeaderEpoch, Offset, ProducerId, ReplicaId, Uuid};
use thalweg_replica::{AdoptedPartition, PartitionSpec, adopt};

use super::catalog::{Catalog, TOPIC};
use super::copy::would_share;
use super::partition::{PartitionError, Taken};
use super::plan::{Plan, PlannedPartition, PlannedTopic};
use super::source::Source;
use super::{cannot_write, failure, settings};
use crate::clock::Clock;
use crate::random::random_uuid;
use crate::storage::filling::Filling;

/// The one replica that each partition has.
const REPLICA: ReplicaId = ReplicaId(1);

/// Records of the metadata log that go into one batch: some 100 KiB.
const RECORDS_PER_BATCH: usize = 1000;

/// Room beside the records: the journal, indexes, and what the first minutes bring.
const ROOM_BYTES: u64 = 256 << 20;

/// What a new directory gets.
struct Content {
    node: BrokerId,
    directory: Uuid,
    partitions: Vec<AdoptedPartition>,
    records: Vec<MetadataRecord>,
}

/// Fills the directory; the id that it is to have. With `partial`, a topic that turns out to be damaged is left out.
pub(super) fn fill(
    (source, catalog): (&Source, &Catalog),
    plan: &mut Plan,
    (filling, partial): (&Filling, bool),
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Uuid, ImportFailure> {
    let total = plan.possible().map(PlannedTopic::bytes).sum();
    check_room(plan, filling.path(), total)?;
    let mut content = Content {
        node: source.node,
        directory: random_uuid(),
        partitions: Vec::new(),
        records: Vec::new(),
    };
    let mut done = 0;
    let mut pace = |bytes| {
        done += bytes;
        progress(done.min(total), total);
    };
    let possible = |topic: &&mut PlannedTopic| topic.obstacles.is_empty();
    for topic in plan.topics.iter_mut().filter(possible) {
        match content.take_topic(filling.path(), topic, &mut pace) {
            Ok(()) => {}
            Err(error) if error.is_of_data() && partial => topic.obstacles.push(error.to_string()),
            Err(error) if error.is_of_data() => {
                return Err(failure(format!(
                    "topic {} cannot be imported, so nothing was imported",
                    topic.name
                ))
                .because(error.to_string())
                .fix("skip it with --partial, or let Kafka restore it from another replica"));
            }
            Err(error) => {
                return Err(failure(format!("topic {} cannot be copied", topic.name))
                    .because(error.to_string()));
            }
        }
    }
    content.take_settings(catalog, plan);
    content.records.append(&mut plan.rights);
    let ids = ProducerIdsAllocated {
        broker: source.node,
        next: ProducerId(catalog.next_producer),
    };
    let ids = MetadataRecord::ProducerIdsAllocated(ids);
    content.records.insert(0, ids);
    content.write(filling)?;
    Ok(content.directory)
}

impl Content {
    /// Takes a topic with all its partitions, or nothing of it.
    fn take_topic(
        &mut self,
        root: &Path,
        topic: &mut PlannedTopic,
        pace: &mut dyn FnMut(u64),
    ) -> Result<(), PartitionError> {
        let before = self.partitions.len();
        let mut notes = Vec::new();
        for partition in &topic.partitions {
            match self.take_partition(root, (&*topic, partition), pace) {
                Ok(note) => notes.extend(note),
                Err(error) => {
                    for taken in self.partitions.drain(before..) {
                        fs::remove_dir_all(root.join(taken.spec.directory()))?;
                    }
                    let half = self.spec(topic, partition).directory();
                    fs::remove_dir_all(root.join(half))?;
                    return Err(error);
                }
            }
        }
        topic.notes.append(&mut notes);
        let created = TopicCreated {
            name: topic.name.as_str().into(),
            id: topic.id,
        };
        self.records.push(MetadataRecord::TopicCreated(created));
        let replica = Replica {
            id: REPLICA,
            broker: self.node,
            directory: self.directory,
        };
        let placed = topic.partitions.iter().map(|partition| {
            MetadataRecord::PartitionPlaced(PartitionPlaced {
                topic: topic.id,
                partition: partition.index,
                replicas: vec![replica],
            })
        });
        self.records.extend(placed);
        Ok(())
    }

    /// Takes a partition; what is to be said of it.
    fn take_partition(
        &mut self,
        root: &Path,
        (topic, partition): (&PlannedTopic, &PlannedPartition),
        pace: &mut dyn FnMut(u64),
    ) -> Result<Option<String>, PartitionError> {
        let spec = self.spec(topic, partition);
        let dir = root.join(spec.directory());
        let Taken { log, torn } = partition
            .files
            .take((&dir, topic.id), partition.epoch, pace)?;
        let note = torn.map(|(bytes, what)| {
            let (index, end) = (partition.index, log.next_offset);
            format!(
                "partition {index} ends at offset {end}: {bytes} bytes after it were torn ({what})"
            )
        });
        self.partitions.push(AdoptedPartition { spec, log });
        Ok(note)
    }

    fn spec(&self, topic: &PlannedTopic, partition: &PlannedPartition) -> PartitionSpec {
        PartitionSpec {
            topic: topic.id,
            topic_name: topic.name.clone(),
            partition: partition.index,
            replica: REPLICA,
            voters: vec![(REPLICA, self.node)],
            config: LogConfig::default(),
            min_insync_replicas: 1,
        }
    }

    /// Takes settings of topics that were taken, and of all that is no topic.
    fn take_settings(&mut self, catalog: &Catalog, plan: &mut Plan) {
        for ((kind, name), configs) in &catalog.configs {
            let Ok(resource) = ConfigResource::from_wire(*kind, name) else {
                continue; // Levels of loggers and the like.
            };
            let topic = if *kind == TOPIC {
                let at = plan
                    .topics
                    .binary_search_by(|of| of.name.as_str().cmp(name));
                let topic = at.ok().map(|at| &mut plan.topics[at]);
                match topic.filter(|topic| topic.obstacles.is_empty()) {
                    Some(topic) => Some(topic),
                    None => continue,
                }
            } else {
                None
            };
            let (records, left) = settings::take(&resource, configs, self.node);
            self.records.extend(records);
            match topic {
                Some(topic) => topic.notes.extend(left),
                None => plan
                    .notices
                    .extend(left.iter().map(|left| format!("{resource}: {left}"))),
            }
        }
    }

    /// Writes the metadata log and makes all of it the content of a shard.
    fn write(&mut self, filling: &Filling) -> Result<(), ImportFailure> {
        let spec = metadata_log::spec(FOUNDING_REPLICA, self.node);
        let log = write_metadata_log(
            &self.records,
            &filling.path().join(spec.directory()),
            Clock::start().now().wall,
        )?;
        self.partitions.insert(0, AdoptedPartition { spec, log });
        filling.sync().map_err(|error| cannot_write(&error))?;
        let partitions = std::mem::take(&mut self.partitions);
        adopt(&RealDisk::default(), filling.path(), partitions)
            .map_err(|error| cannot_write(&error))
    }
}

/// Writes a metadata log that holds these records.
pub(crate) fn write_metadata_log(
    records: &[MetadataRecord],
    dir: &Path,
    now: thalweg_model::Timestamp,
) -> Result<LogState, ImportFailure> {
    let topic = metadata_log::METADATA_PARTITION.topic;
    let (mut bytes, mut next) = (Vec::new(), Offset::ZERO);
    for records in records.chunks(RECORDS_PER_BATCH) {
        let batch = MetadataRecord::to_batch(records, now);
        let batch = batch.map_err(|error| cannot_write(&error))?;
        let batch = batch.assign(next, LeaderEpoch::ZERO);
        next = batch.header().next_offset();
        bytes.extend_from_slice(batch.bytes());
    }
    let written = || -> Result<LogState, thalweg_log::adopted::AdoptError> {
        let mut log = Adoption::begin(RealDisk::default(), (dir.to_path_buf(), topic), None, None)?;
        fs::write(log.log_path(Offset::ZERO), &bytes)?;
        let segment = ForeignSegment {
            base: Offset::ZERO,
            written: now,
            aborted: None,
        };
        log.take(&segment, None, &mut |_| ())?;
        Ok(log.finish(Offset::ZERO, LeaderEpoch::ZERO)?)
    };
    written().map_err(|error| cannot_write(&error))
}

/// Whether there is room for all that is to be copied. Where files can share their blocks it takes none.
fn check_room(plan: &Plan, target: &Path, total: u64) -> Result<(), ImportFailure> {
    let partitions = || plan.possible().flat_map(|topic| &topic.partitions);
    let any = partitions().find_map(|partition| partition.files.any_file());
    if any.is_some_and(|file| would_share(&file, target)) {
        return Ok(());
    }
    let Ok(room) = rustix::fs::statvfs(target) else {
        return Ok(()); // Then it shows when it is full.
    };
    let free = room.f_bavail.saturating_mul(room.f_frsize);
    if free >= total.saturating_add(ROOM_BYTES) {
        return Ok(());
    }
    let megabytes = |bytes: u64| bytes / 1_000_000;
    Err(failure(format!(
        "{} has {} MB free, and {} MB are to be copied",
        target.display(),
        megabytes(free),
        megabytes(total + ROOM_BYTES)
    ))
    .fix("choose another directory with --data DIR, or delete records in Kafka first"))
}
