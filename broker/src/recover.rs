//! Continues a cluster from the disks that survived: `thalweg recover`, and the recovery that a
//! node does when it restarts (ADR 0036).

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use thalweg_cli::{Cell, Listing, RepairOptions};
use thalweg_cluster::survivors::{self, RecoveryPlan};
use thalweg_cluster::unclean::Survival;
use thalweg_cluster::{damage, metadata_log};
use thalweg_log::disk::RealDisk;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, Now};

use crate::clock::Clock;
use crate::random::random_uuid;
use crate::repair::{replace_metadata_log, shard_config};
use crate::storage::data_dir::{DataDir, open_existing};
use crate::storage::history;
use crate::storage::marker::Marker;

type StoppedNode = survivors::StoppedNode<RealDisk>;

fn open(path: &Path, now: Now) -> Result<(StoppedNode, DataDir)> {
    let (node, data) = open_existing(path)?;
    let shard = damage::open(RealDisk::default(), shard_config(&data), now)?;
    let (ids, history) = ((node, data.id, random_uuid()), history::read(&data.path));
    Ok((StoppedNode::read(shard, ids, history)?, data))
}

/// Completes the recovery that a node has restarted for, if it has.
pub(crate) fn resume(path: &Path) -> Result<()> {
    ensure!(
        Marker::RecoveryUnfinished.read(path).is_none(),
        "a recovery of {} was interrupted: stop all nodes and run `thalweg recover` again",
        path.display()
    );
    let Some(given_up) = Marker::Recover.read(path) else {
        return Ok(());
    };
    let now = Clock::start().now();
    let (node, data) = open(path, now)?;
    let is_lost = |node: BrokerId| given_up.split(' ').any(|id| id.parse() == Ok(node.0));
    let image = node.recovered_image(&[node.survivor], is_lost, now.wall)?;
    install(node, &data, &image, now)?;
    Marker::Recover.remove(path)?;
    tracing::warn!(
        "recovered the metadata quorum from this node's log; the other nodes must rejoin"
    );
    Ok(())
}

fn install(node: StoppedNode, data: &DataDir, image: &MetadataImage, now: Now) -> Result<()> {
    let voters = node.voters_in(image);
    replace_metadata_log(data, node.shard, &image.to_records(), &voters, now)?;
    if let Some((id, founding)) = image.cluster_id().zip(image.quorum().founding_id()) {
        data.set_cluster(id, founding)?;
    }
    Ok(())
}

/// A row of the report for each unclean election.
fn rows(plan: &RecoveryPlan) -> Vec<Vec<Cell>> {
    let rows = plan.elections.iter().filter_map(|(choice, survival)| {
        let loss = match (survival, choice.replica) {
            (Survival::Minority, None) => "its damaged and its last records may be lost",
            (Survival::Minority, Some(_)) => "its last records may be lost",
            (Survival::Nothing, _) => "all records are lost",
            (Survival::Quorum, _) => return None,
        };
        Some(vec![
            Cell::from(&*plan.image.topic_by_id(choice.partition.topic)?.name),
            Cell::number(choice.partition.partition.0),
            Cell::number(choice.broker.0),
            Cell::from(loss),
        ])
    });
    rows.collect()
}

fn notices(image: &MetadataImage, best: BrokerId, nodes: &[StoppedNode]) -> Vec<String> {
    let mut notices = vec![format!(
        "topics, settings, ACLs and users are those of node {best}; changes that had not reached it are lost"
    )];

    let quorum = image.quorum();
    let lost = image.nodes().map(|node| node.id);
    let lost = lost.filter(|&node| nodes.iter().all(|stopped| stopped.survivor.node != node));
    let lost: Vec<_> = lost.map(|node| node.to_string()).collect();
    if !lost.is_empty() {
        notices.push(format!(
            "these nodes count as lost: {}. Start them with their data, or with empty directories if it is gone, or drain and remove them; until then min.insync.replicas may reject writes",
            lost.join(", ")
        ));
    }

    if let Some(voter) = quorum
        .voters()
        .iter()
        .find(|&&node| quorum.role(node) == Role::Broker)
    {
        notices.insert(1, format!(
            "no controller survived: start node {voter} with process.roles=broker,controller, and name it in the quorum settings of all nodes before you start any"
        ));
    }

    let held = nodes.iter().flat_map(|stopped| stopped.shard.partitions());
    let unknown = held.filter(|(_, spec)| {
        spec.topic_partition() != metadata_log::METADATA_PARTITION
            && image.topic_by_id(spec.topic).is_none()
    });
    let unknown: BTreeSet<_> = unknown.map(|(_, spec)| &spec.topic_name).collect();
    notices.extend(unknown.into_iter().map(|name| {
        format!(
            "a replica of {name} is on disk, but that topic is not in the metadata; its files stay"
        )
    }));

    notices
}

/// Makes a cluster of the given directories, and lists the partitions that may have lost records.
pub(crate) fn recover(options: &RepairOptions) -> Result<Listing> {
    let now = Clock::start().now();
    let nodes = options
        .data
        .iter()
        .map(|path| open(path, now).with_context(|| format!("cannot open {}", path.display())));
    let (nodes, directories) = nodes.collect::<Result<(Vec<_>, Vec<_>)>>()?;
    let plan = survivors::plan(&nodes, now.wall)?;

    let notices = notices(&plan.image, plan.source, &nodes);
    if !options.dry_run {
        for data in &directories {
            Marker::RecoveryUnfinished.write(&data.path, "")?;
        }
        // The newest log goes first: a repeated run starts from the first that was written.
        let mut nodes: Vec<_> = nodes.into_iter().zip(&directories).collect();
        nodes.sort_by_key(|(stopped, _)| stopped.survivor.node != plan.source);
        for (node, data) in nodes {
            install(node, data, &plan.image, now)
                .context("the recovery is unfinished: run it again")?;
        }
        for data in &directories {
            for marker in [
                Marker::Recover,
                Marker::Rejoin,
                Marker::HadOtherVoters,
                Marker::RecoveryUnfinished,
            ] {
                marker.remove(&data.path)?;
            }
        }
    }

    Ok(Listing {
        heads: &["TOPIC", "PARTITION", "LEADER", "LOSS"],
        rows: rows(&plan),
        notices,
    })
}
