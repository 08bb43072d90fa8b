//! Continues a cluster from the disks that survived: `thalweg recover`, and the recovery that a
//! node does when it restarts (ADR 0036).

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use thalweg_cli::{Cell, Listing, RepairOptions};
use thalweg_cluster::recovery::{self, Survivor, succeeds};
use thalweg_cluster::remains::{self, Inspection, Report};
use thalweg_cluster::unclean::{self, Survival};
use thalweg_cluster::{Follower, committed, damage, metadata_log, rollback};
use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::controller::UncleanChoice;
use thalweg_metadata::record::Role;
use thalweg_metadata::{Controller, MetadataImage};
use thalweg_model::{BrokerId, LeaderEpoch, Now, Offset, TopicPartition};
use thalweg_replica::{LogEnd, ReplicaGauges, Shard};

use crate::clock::Clock;
use crate::random::random_uuid;
use crate::repair::{replace_metadata_log, shard_config};
use crate::storage::data_dir::{DataDir, open_existing};
use crate::storage::history;
use crate::storage::marker::Marker;

struct StoppedNode {
    survivor: Survivor,
    data: DataDir,
    shard: Shard<RealDisk>,
    group: GroupId,
    end: LogEnd,
    /// How far the node knew its metadata log to be committed. A crash can lose that.
    committed: u64,
    /// The image of the whole metadata log, including uncommitted records.
    image: MetadataImage,
}

fn gauges(shard: &Shard<RealDisk>, group: GroupId) -> Result<ReplicaGauges> {
    let gauges = shard.replica_gauges(group);
    gauges.context("the metadata log is gone")
}

impl StoppedNode {
    /// The leader epoch of the metadata record at this offset, which must be in the log.
    fn epoch_at(&mut self, offset: u64) -> Result<Option<LeaderEpoch>> {
        let from = Offset::new(offset.try_into()?);
        let batches = committed::next(&mut self.shard, self.group, from)?;
        Ok(batches.first().and_then(|batch| batch.header().epoch()))
    }

    /// Whether this node has metadata records that were committed, and that `newest` lacks. If
    /// `newest` was rolled back, any record may have been committed.
    fn has_diverged_from(&mut self, newest: &mut Self) -> Result<bool> {
        let own = gauges(&self.shard, self.group)?;
        let other = gauges(&newest.shard, newest.group)?;
        let histories = history::read(&newest.data.path).zip(history::read(&self.data.path));
        let is_rolled_back = histories
            .is_some_and(|(stored, witness)| stored.shows_rollback(newest.survivor.node, &witness));
        let end = if is_rolled_back {
            own.log_end
        } else {
            self.committed
        };

        let is_comparable = end > own.log_start.max(other.log_start)
            && self.image.quorum().founding_id() == newest.image.quorum().founding_id();
        Ok(is_comparable
            && (end > other.log_end || self.epoch_at(end - 1)? != newest.epoch_at(end - 1)?))
    }
}

fn open(path: &Path, now: Now) -> Result<StoppedNode> {
    let (node, data) = open_existing(path)?;
    let mut shard = damage::open(RealDisk::default(), shard_config(&data), now)?;
    let (group, spec) =
        metadata_log::find(&shard).context("it has no usable metadata log: leave it out")?;
    let committed = gauges(&shard, group)?.high_watermark;
    shard.assume_committed(group);

    let mut follower = Follower::new(node, random_uuid());
    follower.follow(&mut shard, group)?;
    let image = follower.image().clone();
    ensure!(
        image.cluster_id().is_some(),
        "its metadata log is empty or has lost its beginning: leave it out, or see `thalweg repair`"
    );

    Ok(StoppedNode {
        survivor: Survivor {
            node,
            directory: data.id,
            replica: spec.replica,
        },
        group,
        end: shard.log_end(group).context("the metadata log is gone")?,
        committed,
        data,
        shard,
        image,
    })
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
    let node = open(path, now)?;
    let mut records = recovery::quorum_records(&node.image, &[node.survivor], now.wall);
    let is_lost = |node: BrokerId| given_up.split(' ').any(|id| id.parse() == Ok(node.0));
    records.extend(recovery::given_up_records(&node.image, is_lost));
    let (image, _) = node.image.apply(&records)?;
    install(node, &image, now)?;
    Marker::Recover.remove(path)?;
    tracing::warn!(
        "recovered the metadata quorum from this node's log; the other nodes must rejoin"
    );
    Ok(())
}

/// Returns the directory, which stays locked.
fn install(node: StoppedNode, image: &MetadataImage, now: Now) -> Result<DataDir> {
    let quorum = image.quorum();
    let mut voters: Vec<_> = quorum.voting_replicas().collect();
    if voters.is_empty() {
        voters.push(node.survivor.replica);
    }
    replace_metadata_log(&node.data, node.shard, &image.to_records(), &voters, now)?;
    if let Some((id, founding)) = image.cluster_id().zip(quorum.founding_id()) {
        node.data.set_cluster(id, founding)?;
    }
    Ok(node.data)
}

/// The node with the newest metadata log. One that an interrupted run has written is newer than any
/// other.
fn newest(nodes: &[StoppedNode]) -> Result<&StoppedNode> {
    let founding = |node: &StoppedNode| node.image.quorum().founding_id().unwrap_or_default();
    let mut best = nodes.first().context("no data directory is given")?;
    let mut seen = BTreeSet::new();
    for node in nodes {
        let (id, own, other) = (node.survivor.node, founding(node), founding(best));
        ensure!(seen.insert(id), "two directories belong to node {id}");
        ensure!(
            own == other || succeeds(own, other) || succeeds(other, own),
            "the directories belong to different clusters"
        );
        if succeeds(own, other) || own == other && node.end.last > best.end.last {
            best = node;
        }
    }
    Ok(best)
}

/// Refuses to choose between two histories of the metadata. The log of a restored controller that
/// has led again has the latest term, but lacks what was committed after its backup.
fn ensure_one_history(nodes: &mut [StoppedNode], source: BrokerId) -> Result<()> {
    let (mut newest, others): (Vec<_>, Vec<_>) = nodes
        .iter_mut()
        .partition(|stopped| stopped.survivor.node == source);
    let newest = newest.pop().context("no data directory is given")?;
    let mut diverged = Vec::new();
    for node in others {
        if node.has_diverged_from(newest)? {
            diverged.push(format!("node {}", node.survivor.node));
        }
    }
    ensure!(
        diverged.is_empty(),
        "a node was restored from an old copy, and the metadata of node {source} has diverged from \
         that of {0}. To keep the state of {0}, leave out node {source}. To keep the state of node \
         {source}, leave out {0}. Do not wipe the data that you leave out",
        diverged.join(", ")
    );
    Ok(())
}

/// Chooses leaders for the partitions that have no quorum among the survivors, and returns a report
/// row for each.
fn elections(
    image: &MetadataImage,
    nodes: &[StoppedNode],
) -> Result<(Vec<UncleanChoice>, Vec<Vec<Cell>>)> {
    let brokers: Vec<_> = nodes
        .iter()
        .filter(|stopped| image.broker(stopped.survivor.node).is_some())
        .collect();
    let (mut choices, mut rows) = (Vec::new(), Vec::new());
    for topic in image.topics().filter(|topic| topic.view_of.is_none()) {
        for (index, partition) in topic.indexed() {
            let id = TopicPartition {
                topic: topic.id,
                partition: index,
            };
            let ends = brokers.iter().map(|stopped| {
                let end = stopped
                    .shard
                    .local_replica(id)
                    .and_then(|(group, _)| stopped.shard.log_end(group));
                (stopped.survivor.node, end)
            });
            let empty_replica = || {
                let choice = UncleanChoice {
                    partition: id,
                    next_replica: partition.next_replica(),
                    broker: brokers
                        .get(choices.len().checked_rem(brokers.len())?)?
                        .survivor
                        .node,
                    replica: None,
                    term: thalweg_model::Term(0),
                };
                Some((choice, Survival::Nothing))
            };
            let ends: Vec<_> = ends.collect();
            let chosen = match unclean::choose((id, partition), &ends) {
                Some((_, Survival::Quorum)) => continue,
                Some(_) | None => {
                    remains::choose((id, partition), &ends, &inspect(image, &brokers, id)?)
                }
            };
            let (choice, loss) = match chosen.or_else(empty_replica) {
                Some((choice, Survival::Minority)) if choice.replica.is_none() => {
                    (choice, "its damaged and its last records may be lost")
                }
                Some((choice, Survival::Minority)) => (choice, "its last records may be lost"),
                Some((choice, Survival::Nothing)) => (choice, "all records are lost"),
                Some((_, Survival::Quorum)) | None => continue,
            };
            rows.push(vec![
                Cell::from(&*topic.name),
                Cell::number(index.0),
                Cell::number(choice.broker.0),
                Cell::from(loss),
            ]);
            choices.push(choice);
        }
    }

    Ok((choices, rows))
}

/// Reads what the nodes can salvage of a partition.
fn inspect(
    image: &MetadataImage,
    nodes: &[&StoppedNode],
    id: TopicPartition,
) -> Result<Vec<(BrokerId, Report)>> {
    let reports = nodes.iter().filter_map(|stopped| {
        let report = Inspection::of(&stopped.shard, image, id)?.perform();
        let report = report.with_context(|| format!("cannot read {}", stopped.data.path.display()));
        Some(report.map(|report| (stopped.survivor.node, report)))
    });
    reports.collect()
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
    let mut nodes = nodes.collect::<Result<Vec<_>>>()?;
    let source = newest(&nodes)?.survivor.node;
    ensure_one_history(&mut nodes, source)?;

    let best = newest(&nodes)?;
    let survivors: Vec<_> = nodes.iter().map(|stopped| stopped.survivor).collect();
    let mut records = recovery::quorum_records(&best.image, &survivors, now.wall);
    let is_lost = |node| survivors.iter().all(|survivor| survivor.node != node);
    records.extend(recovery::given_up_records(&best.image, is_lost));
    let (image, _) = best.image.apply(&records)?;
    let (choices, rows) = elections(&image, &nodes)?;
    let term_after = |known| rollback::term_of_election(known, now.wall);
    let elected = Controller::new(&image, source, &StaticConfigs::default())
        .elect_unclean_with(&choices, &term_after);
    let (image, _) = image.apply(&elected.records)?;

    let notices = notices(&image, source, &nodes);
    if !options.dry_run {
        for node in &nodes {
            Marker::RecoveryUnfinished.write(&node.data.path, "")?;
        }
        // The newest log goes first: a repeated run starts from the first that was written.
        nodes.sort_by_key(|stopped| stopped.survivor.node != source);
        let installed = nodes.into_iter().map(|node| install(node, &image, now));
        let locked = installed.collect::<Result<Vec<_>>>();
        for data in locked.context("the recovery is unfinished: run it again")? {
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
        rows,
        notices,
    })
}
