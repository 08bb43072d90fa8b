//! Rebuilds the metadata from the replicas on disk and the surviving end of the metadata log.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataRecord as R;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::image::{MetadataDelta, MetadataImage, ReplayError};
use thalweg_metadata::record::{
    ConfigSet, LinkSet, MirrorSet, MirrorState, PartitionPlaced, Replica, ReplicasSettled,
    TopicCreated,
};
use thalweg_model::{
    AUDIT_TOPIC, METRICS_TOPIC, PartitionIndex, ReplicaId, Timestamp, Uuid, is_internal_topic,
};
use thalweg_replica::PartitionSpec;

/// A replica on a node's disk.
#[derive(Debug)]
pub struct FoundReplica {
    /// Its partition.
    pub spec: PartitionSpec,
    /// Its id, broker and directory.
    pub replica: Replica,
    /// Whether it has records in a bucket.
    pub is_tiered: bool,
    /// Whether it is the mirror of a link, and not promoted.
    pub is_mirror: bool,
}

/// The image with every topic that has a replica and was not deleted. `notes` gets what the
/// operator must know.
///
/// # Errors
/// The replicas contradict the surviving records.
pub fn image(
    surviving: &[R],
    found: &[FoundReplica],
    notes: &mut Vec<String>,
) -> Result<MetadataImage, ReplayError> {
    let mut topics: BTreeMap<Uuid, Vec<&FoundReplica>> = BTreeMap::new();
    for replica in found {
        topics.entry(replica.spec.topic).or_default().push(replica);
    }

    let mut delta = MetadataDelta::new(&MetadataImage::default());
    let mut acls = BTreeMap::new();
    for record in surviving {
        if let R::TopicRemoved(removed) = record {
            topics.remove(&removed.id);
        }
        if let R::AclSet(set) = record {
            // A lost DENY may have restricted it.
            acls.insert(set.id, &set.acl);
        } else if let R::AclRemoved(removed) = record {
            acls.remove(&removed.id);
        } else if delta.replay(record).is_err() {
            notes.push(format!("skipped a record about a lost object: {record:?}"));
        }
    }
    notes.extend(acls.values().map(|acl| format!("dropped {acl:?}")));
    let (image, _) = delta.finish();
    let mut names: BTreeSet<_> = image.topics().map(|item| item.name.to_string()).collect();

    let mut records = Vec::new();
    for (id, replicas) in topics {
        if image.topic_by_id(id).is_some() {
            continue;
        }
        let mut name = replicas[0].spec.topic_name.clone();
        if !names.insert(name.clone()) {
            let renamed = format!("recovered-{id}-{name:.200}");
            notes.push(format!(
                "topic {name} was created again; the lost one is now {renamed}"
            ));
            name = renamed;
        }

        records.push(R::TopicCreated(TopicCreated {
            name: name.as_str().into(),
            id,
        }));

        let last = replicas
            .iter()
            .map(|item| item.spec.partition.0)
            .max()
            .unwrap_or(0);
        for partition in (0..=last).map(PartitionIndex) {
            let on_disk: Vec<_> = replicas
                .iter()
                .copied()
                .filter(|item| item.spec.partition == partition)
                .collect();
            if on_disk.is_empty() {
                notes.push(format!(
                    "no replica of {name}-{partition} is left: it starts empty"
                ));
                records.push(R::PartitionPlaced(PartitionPlaced {
                    topic: id,
                    partition,
                    replicas: vec![replicas[0].replica],
                }));
            } else {
                place(&on_disk, &mut records);
            }
        }

        let is_compacted = is_internal_topic(&name)
            && !["__share_group_state", AUDIT_TOPIC, METRICS_TOPIC].contains(&&*name);
        let mut configs = vec![
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
            (
                "cleanup.policy",
                if is_compacted { "compact" } else { "delete" },
            ),
        ];
        if replicas.iter().any(|item| item.is_tiered) {
            configs.push(("remote.storage.enable", "true"));
        }
        records.extend(configs.into_iter().map(|(key, value)| {
            R::ConfigSet(ConfigSet {
                resource: ConfigResource::Topic(name.as_str().into()),
                key: key.into(),
                value: value.into(),
            })
        }));
    }

    let (image, _) = image.apply(&records)?;
    Ok(image.apply(&lost_mirrors(&image, found, notes))?.0)
}

/// The link that takes the mirror topics whose own link is lost. It has no source.
const LOST_LINK: &str = "recovered";

/// Makes those topics failed mirrors. They stay read-only, and can be promoted or deleted as usual.
fn lost_mirrors(image: &MetadataImage, found: &[FoundReplica], notes: &mut Vec<String>) -> Vec<R> {
    let is_bound = |item: &FoundReplica| image.edge_binding(item.spec.topic).is_some();
    let mirrors = found
        .iter()
        .filter(|item| item.is_mirror && !is_bound(item));
    let ids: BTreeSet<_> = mirrors.map(|item| item.spec.topic).collect();
    let links = image.links().keys();
    let known = links.flat_map(|link| image.mirrors_of(link));
    let known: BTreeSet<_> = known.map(|mirror| mirror.topic).collect();
    let lost = ids.difference(&known);
    let mut records = Vec::new();

    for topic in lost.filter_map(|id| image.topic_by_id(*id)) {
        if records.is_empty() && !image.links().contains_key(LOST_LINK) {
            records.push(R::LinkSet(LinkSet {
                name: LOST_LINK.into(),
                id: topic.id,
                source_cluster: "".into(),
                settings: BTreeMap::new(),
                is_paused: true,
            }));
        }
        notes.push(format!(
            "topic {} is a mirror whose link is lost, and stays read-only: delete it, or run `thalweg link promote {LOST_LINK} --force`",
            topic.name
        ));
        records.push(R::MirrorSet(MirrorSet {
            topic: topic.id,
            name: topic.name.clone(),
            link: LOST_LINK.into(),
            source: Uuid::NIL,
            created: Timestamp(0),
            state: MirrorState::Failed,
            cause: "its link was lost with the metadata log".into(),
        }));
    }

    records
}

/// Adds records that assign a partition to its initial replicas and then reassign it to the current
/// ones.
fn place(on_disk: &[&FoundReplica], records: &mut Vec<R>) {
    let spec = &on_disk[0].spec;
    let (topic, partition) = (spec.topic, spec.partition);
    let replicas: Vec<_> = on_disk.iter().map(|item| item.replica).collect();
    let initial: Vec<_> = spec
        .voters
        .iter()
        .map(|&(id, broker)| {
            replicas
                .iter()
                .copied()
                .find(|item| item.id == id)
                .unwrap_or(Replica {
                    id,
                    broker,
                    directory: Uuid::NIL,
                })
        })
        .collect();

    let was_reassigned =
        initial.len() != replicas.len() || replicas.iter().any(|item| !initial.contains(item));
    let highest = initial
        .iter()
        .chain(&replicas)
        .map(|item| item.id.0)
        .max()
        .unwrap_or(0);
    records.push(R::PartitionPlaced(PartitionPlaced {
        topic,
        partition,
        replicas: initial,
    }));

    if was_reassigned {
        // Cancelled reassignments used ids that no disk remembers.
        let next = ReplicaId(highest + 1_000);
        records.push(R::ReplicasSettled(ReplicasSettled {
            topic,
            partition,
            number: 1,
            next,
            replicas,
        }));
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata::acl::Acl;
    use thalweg_metadata::record::{AclRemoved, AclSet};
    use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

    use super::*;

    #[test]
    fn a_mirror_without_its_link_is_a_failed_mirror() {
        let id = |number| Uuid::from_random([number; 16]);
        let replica = Replica {
            id: ReplicaId(1),
            broker: thalweg_model::BrokerId(1),
            directory: id(9),
        };
        let found = [1, 2].map(|number| FoundReplica {
            spec: PartitionSpec {
                topic: id(number),
                topic_name: format!("t{number}"),
                partition: PartitionIndex(0),
                replica: replica.id,
                voters: vec![(replica.id, replica.broker)],
                config: thalweg_log::LogConfig::default(),
                min_insync_replicas: 1,
            },
            replica,
            is_tiered: false,
            is_mirror: number == 1,
        });

        let mut notes = Vec::new();
        let repaired = image(&[], &found, &mut notes).unwrap();
        assert_eq!(repaired.mirror(id(1)).unwrap().state, MirrorState::Failed);
        assert!(repaired.mirror(id(2)).is_none() && repaired.links()[LOST_LINK].is_paused);
        assert!(notes[0].starts_with("topic t1 is a mirror"), "{notes:?}");
        let again = image(&repaired.to_records(), &found, &mut notes).unwrap();
        assert_eq!((again, notes.len()), (repaired, 1));
    }

    #[test]
    fn a_revoked_acl_is_not_listed_for_recreation() {
        let id = |number| Uuid::from_random([number; 16]);
        let allow = |id, principal: &str| {
            let acl = Acl {
                resource: ResourceType::Topic,
                pattern: PatternType::Literal,
                name: "t".into(),
                principal: principal.into(),
                host: "*".into(),
                operation: Operation::Read,
                permission: Permission::Allow,
            };
            R::AclSet(AclSet { id, acl })
        };
        let records = [
            allow(id(1), "User:alice"),
            allow(id(2), "User:bob"),
            R::AclRemoved(AclRemoved { id: id(1) }),
        ];

        let mut notes = Vec::new();
        let image = image(&records, &[], &mut notes).unwrap();
        assert_eq!(image.acls().iter().count(), 0);
        assert_eq!(notes.len(), 1);
        assert!(notes[0].contains("User:bob"));
    }
}
