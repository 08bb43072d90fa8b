//! `thalweg repair`: gives the stopped nodes of a cluster a new metadata log
//! (docs/reference/upgrade-notes.md).

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use thalweg_cli::{Cell, Listing, RepairOptions};
use thalweg_cluster::rebuild::{self, FoundReplica};
use thalweg_cluster::{committed, metadata_log, snapshot};
use thalweg_log::{GroupId, disk::RealDisk, journal::JournalOptions, limits::MANIFEST_BYTES_MIN};
use thalweg_metadata::MetadataRecord as R;
use thalweg_metadata::acl::Acl;
use thalweg_metadata::limits::VOTERS_MAX;
use thalweg_metadata::record::{
    AclSet, BrokerRegistered, ClusterFounded, ClusterIdSet, NodeJoined, ProducerIdsAllocated,
    Replica, VotersChosen,
};
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_model::{BrokerId, Now, Offset, ProducerId, ReplicaId};
use thalweg_platform::platform;
use thalweg_replica::{PartitionSpec, Shard, ShardConfig};

use crate::clock::Clock;
use crate::import::write_metadata_log;
use crate::random::random_uuid;
use crate::storage::data_dir::{DataDir, open_existing};

/// Marks a repaired directory until the operator has recreated the ACLs.
pub(crate) const ACLS_LOST: &str = "acls.lost";

/// Marks every directory until all have the new log, so that logs of different runs are never
/// mixed.
pub(crate) const UNFINISHED: &str = "repair.unfinished";

const LOST: &str = "not restored: ACLs; users, delegation tokens, quotas, views, SmartModule names and configs (masks and other transforms too) from before the loss; records that were already deleted. Rebuilt topics keep all records until you set their retention";

struct StoppedNode {
    id: BrokerId,
    data: DataDir,
    shard: Shard<RealDisk>,
    group: GroupId,
    spec: PartitionSpec,
    records: Vec<R>,
    recency: Recency,
}

/// Orders metadata logs: the newest wins, and an intact one only breaks a tie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Recency {
    end: i128,
    is_intact: bool,
}

impl Recency {
    /// A log that lost all its records ends where it starts.
    fn new(log_start: i128, read_to: Offset, is_damaged: bool) -> Self {
        Self {
            end: log_start.max(read_to.value().into()),
            is_intact: !is_damaged,
        }
    }
}

/// Recovers the partitions of a stopped node.
pub(crate) fn open_shard(data: &DataDir, now: Now) -> Result<Shard<RealDisk>> {
    Ok(Shard::open(RealDisk::default(), shard_config(data), now)?)
}

pub(crate) fn shard_config(data: &DataDir) -> ShardConfig {
    ShardConfig {
        dir: data.path.clone(),
        directory: data.id,
        seed: 0,
        journal: JournalOptions::default(),
        manifest_bytes_min: MANIFEST_BYTES_MIN,
    }
}

/// Gives a stopped node a metadata log with these records and voters. The old log's files stay.
pub(crate) fn replace_metadata_log(
    data: &DataDir,
    shard: Shard<RealDisk>,
    records: &[R],
    voters: &[ReplicaId],
    now: Now,
) -> Result<()> {
    let (group, spec) = metadata_log::find(&shard).context("the directory has no metadata log")?;
    let name = format!("{}.{}", spec.directory(), random_uuid());
    let log = write_metadata_log(records, &data.path.join(&name), now.wall)
        .map_err(|failure| anyhow!("{}: {}", failure.what, failure.why.unwrap_or_default()))?;
    platform().sync_file_system(&data.path)?;
    Ok(shard.replace_log(group, (name, log), voters.to_vec())?)
}

fn open(path: &Path, now: Now) -> Result<StoppedNode> {
    let (id, data) = open_existing(path)?;
    let mut shard = open_shard(&data, now)?;
    let (group, spec) = metadata_log::find(&shard).context("a directory has no metadata log")?;
    let log_start = shard
        .replica_gauges(group)
        .map_or(0, |log| i128::from(log.log_start));

    let mut is_damaged = log_start > 0;
    let (mut records, mut end) = (Vec::new(), Offset::ZERO);
    loop {
        let batches = committed::next(&mut shard, group, end)?;
        if batches.is_empty() {
            return Ok(StoppedNode {
                id,
                data,
                shard,
                group,
                spec,
                records,
                recency: Recency::new(log_start, end, is_damaged),
            });
        }
        for batch in batches {
            end = batch.header().next_offset();
            let batch = R::from_batch(&batch)?;
            match snapshot::content(&batch) {
                Some(content) => (records, is_damaged) = (content.to_vec(), false),
                None => records.extend(batch),
            }
        }
    }
}

/// The records that say which cluster this is and which nodes it has.
fn cluster_records(nodes: &[StoppedNode], now: Now) -> Vec<R> {
    let first = &nodes[0];
    // The allocated producer ids are not known; no cluster has used a thousand per millisecond.
    let mut records = vec![R::ProducerIdsAllocated(ProducerIdsAllocated {
        broker: first.id,
        next: ProducerId(now.wall.0 * 1_000),
    })];
    records.extend(
        first
            .data
            .cluster_id
            .as_deref()
            .map(|id| R::ClusterIdSet(ClusterIdSet { id: id.into() })),
    );

    if let Some((id, &(_, founder))) = first.data.founding_id.zip(first.spec.voters.first()) {
        records.push(R::ClusterFounded(ClusterFounded { id, founder }));
        for node in nodes {
            records.push(R::NodeJoined(NodeJoined {
                node: node.id,
                replica: node.spec.replica,
                directory: node.data.id,
                address: "".into(),
            }));
            records.push(R::BrokerRegistered(BrokerRegistered {
                id: node.id,
                incarnation: random_uuid(),
                endpoints: Vec::new(),
                rack: None,
                directories: vec![node.data.id],
            }));
        }
        records.push(R::VotersChosen(VotersChosen {
            nodes: nodes.iter().take(VOTERS_MAX).map(|node| node.id).collect(),
        }));
    }

    records
}

/// Gives every resource an ACL, so that `allow.everyone.if.no.acl.found` opens nothing on any node.
fn guard_acls() -> [R; 6] {
    [
        ResourceType::Topic,
        ResourceType::Group,
        ResourceType::Cluster,
        ResourceType::TransactionalId,
        ResourceType::DelegationToken,
        ResourceType::User,
    ]
    .map(|resource| {
        R::AclSet(AclSet {
            id: random_uuid(),
            acl: Acl {
                resource,
                pattern: PatternType::Literal,
                name: if resource == ResourceType::Cluster {
                    "kafka-cluster".into()
                } else {
                    "*".into()
                },
                principal: "User:thalweg-repair".into(),
                host: "*".into(),
                operation: Operation::All,
                permission: Permission::Deny,
            },
        })
    })
}

pub(crate) fn repair(options: &RepairOptions) -> Result<Listing> {
    let now = Clock::start().now();
    let nodes = options
        .data
        .iter()
        .map(|path| open(path, now).with_context(|| format!("cannot open {}", path.display())))
        .collect::<Result<Vec<_>>>()?;
    ensure!(
        nodes
            .iter()
            .any(|node| !node.recency.is_intact || node.data.path.join(UNFINISHED).exists()),
        "the metadata log is complete: there is nothing to repair"
    );

    let mut found = Vec::new();
    for node in &nodes {
        ensure!(
            node.data.founding_id == nodes[0].data.founding_id
                && (node.data.founding_id.is_some() || nodes.len() == 1),
            "the directories belong to different clusters"
        );
        for member in node.shard.members(node.group) {
            ensure!(
                nodes
                    .iter()
                    .filter(|other| other.spec.replica == member)
                    .count()
                    == 1,
                "pass the data directory of every node once, each with --data"
            );
        }
        found.extend(
            node.shard
                .partitions()
                .filter(|(group, _)| *group != node.group)
                .map(|(group, spec)| FoundReplica {
                    spec: spec.clone(),
                    replica: Replica {
                        id: spec.replica,
                        broker: node.id,
                        directory: node.data.id,
                    },
                    is_tiered: node
                        .shard
                        .tier(group)
                        .is_some_and(|status| status.tier.is_some()),
                    is_mirror: node.shard.is_mirror(group),
                }),
        );
    }

    let best = nodes
        .iter()
        .max_by_key(|node| node.recency)
        .context("no data directory is given")?;
    let mut notices = vec![LOST.to_owned()];
    let image = rebuild::image(
        &[best.records.clone(), cluster_records(&nodes, now)].concat(),
        &found,
        &mut notices,
    )?;
    let (image, _) = image.apply(&guard_acls())?;
    notices.push("the ACLs of User:thalweg-repair keep allow.everyone.if.no.acl.found from taking effect: delete them after you have recreated yours".to_owned());
    if !options.dry_run {
        replace_logs(nodes, &image.to_records(), &notices, now)
            .context("the repair is unfinished: run it again")?;
    }

    let rows = image
        .topics()
        .map(|topic| {
            vec![
                Cell::from(&*topic.name),
                Cell::count(topic.partitions.len()),
            ]
        })
        .collect();
    Ok(Listing {
        heads: &["TOPIC", "PARTITIONS"],
        rows,
        notices,
    })
}

fn replace_logs(
    mut nodes: Vec<StoppedNode>,
    records: &[R],
    notices: &[String],
    now: Now,
) -> Result<()> {
    let voters: Vec<_> = nodes
        .iter()
        .take(VOTERS_MAX)
        .map(|node| node.spec.replica)
        .collect();
    for node in &nodes {
        append(&node.data.path.join(UNFINISHED), "")?;
    }

    // The newest log goes last, or a repeated run could choose an outdated one.
    nodes.sort_by_key(|node| node.recency);
    let mut locked = Vec::new();
    for node in nodes {
        // Only the first run sees the ACLs that it drops.
        append(
            &node.data.path.join(ACLS_LOST),
            &(notices.join("\n") + "\n"),
        )?;
        replace_metadata_log(&node.data, node.shard, records, &voters, now)?;
        locked.push(node.data);
    }

    for data in &locked {
        fs::remove_file(data.path.join(UNFINISHED))?;
        File::open(&data.path)?.sync_all()?;
    }
    Ok(())
}

/// Appends to a file, and syncs its whole file system.
fn append(path: &Path, text: &str) -> Result<()> {
    let write = || -> Result<()> {
        let mut file = File::options().create(true).append(true).open(path)?;
        file.write_all(text.as_bytes())?;
        Ok(platform().sync_file_system(path)?)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_intact_log_wins_only_if_no_log_is_newer() {
        let intact = Recency::new(0, Offset::new(10), false);
        assert!(intact < Recency::new(8, Offset::new(11), true));
        assert!(intact < Recency::new(11, Offset::ZERO, true));
        assert!(intact > Recency::new(8, Offset::new(10), true));
    }
}
