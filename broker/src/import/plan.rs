//! What is to be taken, and what cannot be, found without reading records.

use std::fs;
use std::io;

use thalweg_cli::ImportFailure;
use thalweg_metadata::MetadataRecord;
use thalweg_model::{LeaderEpoch, PartitionIndex, Uuid};

use super::catalog::{Catalog, Placed, TOPIC, Topic};
use super::failure;
use super::partition::{Files, PartitionError};
use super::source::Source;

/// Obstacles that a refusal names; a listing has all.
const OBSTACLES_SHOWN: usize = 10;

/// A partition to be taken.
#[derive(Debug)]
pub(super) struct PlannedPartition {
    pub(super) index: PartitionIndex,
    pub(super) files: Files,
    /// Epoch of its last leader, as the controllers know it.
    pub(super) epoch: LeaderEpoch,
}

/// A topic, and why it cannot be taken if so.
#[derive(Debug)]
pub(super) struct PlannedTopic {
    pub(super) id: Uuid,
    pub(super) name: String,
    /// How many it has in the cluster.
    pub(super) partition_count: usize,
    /// Those that are here.
    pub(super) partitions: Vec<PlannedPartition>,
    pub(super) obstacles: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl PlannedTopic {
    /// Bytes of its batches.
    pub(super) fn bytes(&self) -> u64 {
        self.partitions.iter().map(|of| of.files.bytes()).sum()
    }
}

/// All topics by name, and what is to be said beside them.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) topics: Vec<PlannedTopic>,
    /// What users have, as it is to be written.
    pub(super) rights: Vec<MetadataRecord>,
    pub(super) notices: Vec<String>,
}

impl Plan {
    pub(super) fn make(source: &Source, catalog: &Catalog) -> Result<Self, ImportFailure> {
        let mut topics = Vec::new();
        for (&id, topic) in &catalog.topics {
            let planned = plan_topic(source, catalog, (id, topic));
            topics.push(planned.map_err(|error| {
                failure(format!("topic {} cannot be read", topic.name)).because(error.to_string())
            })?);
        }
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        let mut notices = Vec::new();
        if !source.is_clean() {
            notices.push(
                "Kafka was not shut down cleanly: only complete batches at the end of each log are imported"
                    .to_owned(),
            );
        }
        let mut rights = catalog.rights.take(source.node);
        if !rights.blocking_acls.is_empty() {
            let what = "some ACLs cannot be imported, and omitting them could widen access";
            return Err(failure(what)
                .because(rights.blocking_acls.join("\n       "))
                .fix("replace or remove them in Kafka with kafka-acls.sh, then import again"));
        }
        notices.append(&mut rights.notices);
        Ok(Self {
            topics,
            rights: rights.records,
            notices,
        })
    }

    /// Topics that can be taken.
    pub(super) fn possible(&self) -> impl Iterator<Item = &PlannedTopic> {
        self.topics
            .iter()
            .filter(|topic| topic.obstacles.is_empty())
    }

    /// Fails if there is a topic that cannot be taken.
    pub(super) fn refuse_obstacles(&self) -> Result<(), ImportFailure> {
        let impossible = self.topics.iter().filter(|of| !of.obstacles.is_empty());
        let mut reasons: Vec<_> = impossible
            .map(|topic| format!("{}: {}", topic.name, topic.obstacles.join(", ")))
            .collect();
        if reasons.is_empty() {
            return Ok(());
        }
        let what = format!(
            "{} of {} topics cannot be imported, so nothing was imported",
            reasons.len(),
            self.topics.len()
        );
        if reasons.len() > OBSTACLES_SHOWN {
            reasons.truncate(OBSTACLES_SHOWN);
            reasons.push("and more, which --dry-run shows".to_owned());
        }
        Err(failure(what)
            .because(reasons.join("\n       "))
            .fix("fix the cause, or skip these topics with --partial"))
    }
}

fn plan_topic(
    source: &Source,
    catalog: &Catalog,
    (id, topic): (Uuid, &Topic),
) -> io::Result<PlannedTopic> {
    let mut planned = PlannedTopic {
        id,
        name: topic.name.clone(),
        partition_count: topic.partitions.len(),
        partitions: Vec::new(),
        obstacles: Vec::new(),
        notes: Vec::new(),
    };
    let configs = catalog.configs.get(&(TOPIC, topic.name.clone()));
    let tiered = configs.and_then(|configs| configs.get("remote.storage.enable"));
    if tiered.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
        let what = "its older records are in tiered storage";
        planned.obstacles.push(what.to_owned());
    }
    for (&index, placed) in &topic.partitions {
        match plan_partition(source, (id, topic), (PartitionIndex(index), placed))? {
            Ok(partition) => planned.partitions.push(partition),
            Err(obstacle) => planned
                .obstacles
                .push(format!("partition {index} {obstacle}")),
        }
    }
    // The ISR is empty after its last member has shut down.
    let is_behind = |placed: &&Placed| {
        placed.replicas.contains(&source.node.0)
            && !placed.isr.is_empty()
            && !placed.isr.contains(&source.node.0)
    };
    let behind = topic.partitions.values().filter(is_behind).count();
    if behind > 0 {
        planned.notes.push(format!(
            "node {} was not in the ISR of {behind} of its partitions and may lack acknowledged records: import the node that stopped last",
            source.node
        ));
    }
    let replicas = topic
        .partitions
        .values()
        .map(|placed| placed.replicas.len());
    if let Some(most) = replicas.max().filter(|&most| most > 1) {
        let note = format!(
            "of {most} replicas, the one on node {} is imported",
            source.node
        );
        planned.notes.push(note);
    }
    Ok(planned)
}

/// The partition, or why it cannot be taken.
fn plan_partition(
    source: &Source,
    (id, topic): (Uuid, &Topic),
    (index, placed): (PartitionIndex, &Placed),
) -> io::Result<Result<PlannedPartition, String>> {
    let Some(folder) = source.folder(&topic.name, index) else {
        if placed.replicas.contains(&source.node.0) {
            let what = "is in none of these directories: pass each of log.dirs with --log-dir";
            return Ok(Err(what.to_owned()));
        }
        return Ok(Err("is on other nodes only".to_owned()));
    };
    let owner = fs::read_to_string(folder.path.join("partition.metadata")).unwrap_or_default();
    let owner = owner
        .lines()
        .find_map(|line| line.strip_prefix("topic_id:"));
    if owner.is_some_and(|owner| owner.trim() != id.to_string()) {
        return Ok(Err(
            "belongs to an earlier topic of the same name".to_owned()
        ));
    }
    let files = match Files::list(folder) {
        Ok(files) => files,
        Err(PartitionError::Io(error)) => return Err(error),
        Err(error) => return Ok(Err(error.to_string())),
    };
    if let Some(format) = files.old_format()? {
        return Ok(Err(format!(
            "holds messages of the old format {format}, which no client writes any more: copy the topic with MirrorMaker 2"
        )));
    }
    Ok(Ok(PlannedPartition {
        index,
        files,
        epoch: LeaderEpoch::from_wire(placed.leader_epoch).unwrap_or_default(),
    }))
}
