//! Populates the new data directory: first the partitions, then the metadata log that lists them,
//! then the manifest.

use std::fs;
use std::path::Path;

use thalweg_cli::ImportFailure;
use thalweg_cluster::metadata_log;
use thalweg_log::LogConfig;
use thalweg_log::disk::RealDisk;
use thalweg_log::partition::LogState;
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_metadata::record::{PartitionPlaced, ProducerIdsAllocated, Replica, TopicCreated};
use thalweg_model::{BrokerId, ProducerId, ReplicaId, Uuid};
use thalweg_replica::{AdoptedPartition, PartitionSpec, adopt};

use super::catalog::{Catalog, TOPIC};
use super::copy::can_reflink;
use super::partition::{ImportedLog, PartitionError};
use super::plan::{Plan, PlannedPartition, PlannedTopic};
use super::source::Source;
use super::{cannot_write, failure, protections, settings};
use crate::clock::Clock;
use crate::random::random_uuid;
use crate::storage::staging::StagingDir;

/// The one replica that each partition has.
const REPLICA: ReplicaId = ReplicaId(1);

/// Space needed besides the records: for the journal, the indexes and the first minutes of traffic.
const HEADROOM_BYTES: u64 = 256 << 20;

/// The contents of the new directory.
struct Content {
    node: BrokerId,
    directory: Uuid,
    partitions: Vec<AdoptedPartition>,
    records: Vec<MetadataRecord>,
}

/// Populates the directory and returns its id. With `partial`, a topic that turns out to be damaged
/// is skipped.
pub(super) fn populate(
    source: &Source,
    catalog: &Catalog,
    plan: &mut Plan,
    staging: &StagingDir,
    partial: bool,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Uuid, ImportFailure> {
    let total = plan.importable().map(PlannedTopic::bytes).sum();
    check_free_space(plan, staging.path(), total)?;
    let mut content = Content {
        node: source.node,
        directory: random_uuid(),
        partitions: Vec::new(),
        records: Vec::new(),
    };

    let mut done = 0;
    let mut on_progress = |bytes| {
        done += bytes;
        progress(done.min(total), total);
    };

    let is_importable = |topic: &&mut PlannedTopic| topic.blockers.is_empty();
    for topic in plan.topics.iter_mut().filter(is_importable) {
        match content.import_topic(staging.path(), topic, &mut on_progress) {
            Ok(()) => {}
            Err(error) if error.is_data_error() && partial => {
                topic.blockers.push(error.to_string());
            }
            Err(error) if error.is_data_error() => {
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

    content.import_configs(catalog, plan);
    protections::write(staging.path(), &plan.security).map_err(|error| cannot_write(&error))?;
    content.records.append(&mut plan.security);
    let ids = ProducerIdsAllocated {
        broker: source.node,
        next: ProducerId(catalog.next_producer),
    };
    let ids = MetadataRecord::ProducerIdsAllocated(ids);
    content.records.insert(0, ids);
    content.write(staging)?;
    Ok(content.directory)
}

impl Content {
    /// Imports all partitions of a topic, or none.
    fn import_topic(
        &mut self,
        root: &Path,
        topic: &mut PlannedTopic,
        on_progress: &mut dyn FnMut(u64),
    ) -> Result<(), PartitionError> {
        let before = self.partitions.len();
        let mut notes = Vec::new();
        for partition in &topic.partitions {
            match self.import_partition(root, &*topic, partition, on_progress) {
                Ok(note) => notes.extend(note),
                Err(error) => {
                    for imported in self.partitions.drain(before..) {
                        fs::remove_dir_all(root.join(imported.spec.directory()))?;
                    }
                    let incomplete = self.spec(topic, partition).directory();
                    fs::remove_dir_all(root.join(incomplete))?;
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
        let placements = topic.partitions.iter().map(|partition| {
            MetadataRecord::PartitionPlaced(PartitionPlaced {
                topic: topic.id,
                partition: partition.index,
                replicas: vec![replica],
            })
        });
        self.records.extend(placements);
        Ok(())
    }

    /// Imports a partition. Returns a note if its log ended in a torn write.
    fn import_partition(
        &mut self,
        root: &Path,
        topic: &PlannedTopic,
        partition: &PlannedPartition,
        on_progress: &mut dyn FnMut(u64),
    ) -> Result<Option<String>, PartitionError> {
        let spec = self.spec(topic, partition);
        let dir = root.join(spec.directory());
        // This fails if the file system ignores case, and another topic's name differs only in that.
        fs::create_dir(&dir)?;
        let ImportedLog { log, torn } =
            partition
                .files
                .import(&dir, topic.id, partition.epoch, on_progress)?;
        let note = torn.map(|(bytes, damage)| {
            let (index, end) = (partition.index, log.next_offset);
            format!(
                "partition {index} ends at offset {end}: {bytes} bytes after it were torn ({damage})"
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

    /// Imports the configs of the imported topics and of all other resources.
    fn import_configs(&mut self, catalog: &Catalog, plan: &mut Plan) {
        for ((kind, name), configs) in &catalog.configs {
            let Ok(resource) = ConfigResource::from_wire(*kind, name) else {
                continue; // Levels of loggers and the like.
            };
            let topic = if *kind == TOPIC {
                let at = plan
                    .topics
                    .binary_search_by(|topic| topic.name.as_str().cmp(name));
                let topic = at.ok().map(|at| &mut plan.topics[at]);
                match topic.filter(|topic| topic.blockers.is_empty()) {
                    Some(topic) => Some(topic),
                    None => continue,
                }
            } else {
                None
            };
            let (records, skipped) = settings::convert(&resource, configs, self.node);
            self.records.extend(records);
            match topic {
                Some(topic) => topic.notes.extend(skipped),
                None => plan.notices.extend(
                    skipped
                        .iter()
                        .map(|skipped| format!("{resource}: {skipped}")),
                ),
            }
        }
    }

    /// Writes the metadata log, and a manifest with all partitions.
    fn write(&mut self, staging: &StagingDir) -> Result<(), ImportFailure> {
        let spec = metadata_log::spec(FOUNDING_REPLICA, self.node);
        let log = write_metadata_log(
            &self.records,
            &staging.path().join(spec.directory()),
            Clock::start().now().wall,
        )?;
        self.partitions.insert(0, AdoptedPartition { spec, log });
        staging.sync().map_err(|error| cannot_write(&error))?;
        let partitions = std::mem::take(&mut self.partitions);
        adopt(&RealDisk::default(), staging.path(), partitions)
            .map_err(|error| cannot_write(&error))
    }
}

/// Writes a metadata log that holds these records.
pub(crate) fn write_metadata_log(
    records: &[MetadataRecord],
    dir: &Path,
    now: thalweg_model::Timestamp,
) -> Result<LogState, ImportFailure> {
    metadata_log::write(&RealDisk::default(), records, dir, now)
        .map_err(|error| cannot_write(&error))
}

/// Checks that the target has enough free space. Reflinked copies need none.
fn check_free_space(plan: &Plan, target: &Path, total: u64) -> Result<(), ImportFailure> {
    let partitions = || plan.importable().flat_map(|topic| &topic.partitions);
    let any = partitions().find_map(|partition| partition.files.any_file());
    if any.is_some_and(|file| can_reflink(&file, target)) {
        return Ok(());
    }

    let Ok(volume) = rustix::fs::statvfs(target) else {
        return Ok(()); // A full disk then fails the copy.
    };
    let free = volume.f_bavail.saturating_mul(volume.f_frsize);
    if free >= total.saturating_add(HEADROOM_BYTES) {
        return Ok(());
    }

    let megabytes = |bytes: u64| bytes / 1_000_000;
    Err(failure(format!(
        "{} has {} MB free, and {} MB are to be copied",
        target.display(),
        megabytes(free),
        megabytes(total + HEADROOM_BYTES)
    ))
    .fix("choose another directory with --data DIR, or delete records in Kafka first"))
}
