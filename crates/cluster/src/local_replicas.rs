//! Creates and removes a node's replicas to match the metadata image.

use std::collections::BTreeSet;
use std::ops::Range;

use thalweg_log::disk::Disk;
use thalweg_log::{GroupId, LogConfig};
use thalweg_metadata::controller::ReassignmentCompleted;
use thalweg_metadata::image::{MetadataImage, PartitionImage, SoleVoter, TopicImage};
use thalweg_metadata::record::Replica;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, Now, PartitionIndex, ReplicaId, Term, TopicPartition, Uuid};
use thalweg_replica::{PartitionSpec, Shard, UncleanElection};

use crate::metadata_log::METADATA_PARTITION;

/// Where a partition is, seen from one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionLocation {
    /// This node has a replica, which may lead.
    Here(GroupId),
    /// This node has no replica. This is the first other broker in the assignment.
    At(BrokerId),
}

impl PartitionLocation {
    /// The group of the local replica, if there is one.
    #[must_use]
    pub fn local_group(self) -> Option<GroupId> {
        match self {
            Self::Here(group) => Some(group),
            Self::At(_) => None,
        }
    }
}

/// The log settings that a topic's configs define.
#[derive(Clone, Debug)]
pub struct LogSettings {
    /// Settings of each log.
    pub config: LogConfig,
    /// The topic's `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

/// A node's replicas of one topic.
#[derive(Debug, Default)]
pub struct TopicReplicas {
    /// Where each partition is.
    pub places: Vec<PartitionLocation>,
    /// Local replicas that are no longer assigned. A new replica of the same partition is created
    /// only after the old one is removed.
    pub obsolete: Vec<GroupId>,
}

/// The part of a topic that is reconciled in one step.
#[derive(Debug)]
pub struct Slice {
    /// The indexes of its partitions.
    pub partitions: Range<usize>,
    /// How many more replicas may be created.
    pub creations_left: usize,
    /// The first partition whose replica was left for a later step.
    pub first_deferred: Option<usize>,
}

impl Slice {
    /// A slice in which at most `creations_max` replicas are created.
    #[must_use]
    pub fn new(partitions: Range<usize>, creations_max: usize) -> Self {
        Self {
            partitions,
            creations_left: creations_max,
            first_deferred: None,
        }
    }

    /// Whether the partition's replica may be created now. Coordinators and unclean elections rely
    /// on the replicas that the image assigns, so theirs never wait.
    fn admits(&mut self, topic: &TopicImage, position: usize) -> bool {
        let is_urgent = topic.is_internal() || topic.partitions[position].unclean.is_some();
        if self.creations_left == 0 && !is_urgent {
            self.first_deferred.get_or_insert(position);
            return false;
        }
        self.creations_left = self.creations_left.saturating_sub(1);
        true
    }
}

/// Creates or configures the replicas in a slice of a topic that the image assigns to the node, and
/// gives them their peers.
///
/// A replica from a lost directory is not recreated: being empty, it could vote twice and help to
/// lose acknowledged records. Existing replicas are always configured.
/// A partition whose replica has to wait is reported as being elsewhere.
pub fn reconcile_slice<D: Disk>(
    shard: &mut Shard<D>,
    (node, directories): (BrokerId, &[Uuid]),
    topic: &TopicImage,
    slice: &mut Slice,
    settings: &LogSettings,
    now: Now,
) -> TopicReplicas {
    let mut held = TopicReplicas::default();
    let partitions = topic.indexed().skip(slice.partitions.start);
    for (position, (index, partition)) in slice.partitions.clone().zip(partitions) {
        let id = TopicPartition {
            topic: topic.id,
            partition: index,
        };

        let known = shard.local_replica(id);
        let mut replicas = partition.replicas.iter();
        let own = replicas.find(|candidate| match known {
            Some((_, known)) => {
                candidate.id == known
                    && is_on(candidate, (node, directories))
                    && !candidate.is_marked_lost()
            }
            None => {
                let is_usable = directories.contains(&candidate.directory)
                    && !shard.is_damaged(id, candidate.id);
                candidate.broker == node
                    && (is_usable || defect::is_on(Defect::LostReplicaVotesAgain))
            }
        });
        let own = own.filter(|_| known.is_some() || slice.admits(topic, position));

        let location = if let Some(own) = own {
            if let Some((group, _)) = known {
                let other = partition
                    .sole_voter
                    .filter(|candidate| candidate.replica != own.id);
                let other = other.filter(|_| partition.target_replicas().len() > 1);
                // A reassignment may have removed a replica that never used its grant.
                let other = other.filter(|grant| {
                    let mut replicas = partition.replicas.iter();
                    grant.replica == SoleVoter::NONE || replicas.any(|it| it.id == grant.replica)
                });
                shard.supersede(group, other.map(|candidate| candidate.term));
            }
            let spec = spec_of(topic, index, partition, own, settings);
            let outgrown = outgrown_in(partition, own, known.is_some());
            let is_successor = shard.held_successors().contains(&id);
            let group = add_replica(shard, spec, outgrown, now);
            apply_reassignment(shard, group, partition);
            if let Some(elected) = partition.unclean {
                let election = UncleanElection {
                    replica: elected.replica,
                    term: elected.term,
                    first_new: elected.first_new,
                    is_pending: elected.is_pending,
                };
                shard.elected_unclean(group, election);
                if is_successor {
                    shard.backdate_election(group);
                }
            }
            PartitionLocation::Here(group)
        } else {
            if let Some((group, known)) = known {
                if partition
                    .replicas
                    .iter()
                    .any(|candidate| candidate.id == known)
                {
                    // It was dropped because of damage, or is from a discarded history. It may hold
                    // records that no other replica can read.
                    shard.preserve(group);
                }
                bequeath(shard, (group, known), (node, directories), partition);
                held.obsolete.push(group);
                if partition.brokers().any(|broker| broker == node) {
                    shard.hold_successor(id);
                }
            }
            let mut others = partition.brokers().filter(|&broker| broker != node);
            PartitionLocation::At(others.next().unwrap_or(node))
        };

        held.places.push(location);
    }
    held
}

/// Whether the metadata places a replica on this node. Its id does not show that: a node that was
/// given up may have the same id from metadata that has been discarded.
pub(crate) fn is_on(replica: &Replica, (node, directories): (BrokerId, &[Uuid])) -> bool {
    replica.broker == node || directories.contains(&replica.directory)
}

pub(crate) fn directories_of(image: &MetadataImage, node: BrokerId) -> &[Uuid] {
    image.broker(node).map_or(&[], |broker| &broker.directories)
}

/// Whether the node has yet to create a replica that its start has to hold.
pub(crate) fn awaits_successor<D: Disk>(
    shard: &Shard<D>,
    image: &MetadataImage,
    node: BrokerId,
) -> bool {
    let directories = directories_of(image, node);
    let partitions = shard.held_successors().iter();
    let partitions = partitions.filter_map(|&id| image.partition(id));
    let mut replicas = partitions.flat_map(|it| &it.replicas);
    replicas.any(|it| it.broker == node && directories.contains(&it.directory))
}

/// Whether a partition counts on the replica that a node has under this id.
pub(crate) fn is_assigned(
    image: &MetadataImage,
    node: BrokerId,
    (id, own): (TopicPartition, ReplicaId),
) -> bool {
    let directories = directories_of(image, node);
    let mut replicas = image.partition(id).into_iter().flat_map(|it| &it.replicas);
    replicas.any(|it| it.id == own && is_on(it, (node, directories)) && !image.is_lost(it))
}

/// Decides what becomes of the log of a replica that an unclean election has discarded.
fn bequeath<D: Disk>(
    shard: &mut Shard<D>,
    (group, discarded): (GroupId, ReplicaId),
    (node, directories): (BrokerId, &[Uuid]),
    partition: &PartitionImage,
) {
    let election = partition.unclean.filter(|election| {
        election.is_pending && discarded < election.first_new && discarded != election.replica
    });
    let heir = election.and_then(|election| {
        if election.replica >= election.first_new {
            // The leader starts empty or with salvaged records. It shares no entry with this log,
            // which may have records that it lacks.
            shard.preserve(group);
            return None;
        }
        let heir = partition.replicas.iter().find(|candidate| {
            candidate.broker == node && directories.contains(&candidate.directory)
        })?;
        (heir.id != election.replica).then_some((heir.id, election.term))
    });
    shard.set_heir(group, heir);
}

/// The last term in which a log that makes this replica the only voter must be from a stale disk,
/// because the partition has had more voters since. During a reassignment, a replica that is on the
/// disk may rightly be alone again.
fn outgrown_in(partition: &PartitionImage, own: &Replica, is_on_disk: bool) -> Option<Term> {
    let is_elected = partition
        .unclean
        .is_some_and(|candidate| candidate.is_pending);
    if partition.settled_replicas().len() < 2
        || is_elected
        || is_on_disk && partition.active_reassignment().is_some()
    {
        return None;
    }
    let grant = partition
        .sole_voter
        .filter(|candidate| candidate.replica == own.id);
    Some(grant.map_or(Term(u64::MAX), |candidate| {
        Term(candidate.term.0.saturating_sub(1))
    }))
}

/// Gives a replica its partition's target replicas, if the partition was reassigned or a voter was
/// demoted.
fn apply_reassignment<D: Disk>(shard: &mut Shard<D>, group: GroupId, partition: &PartitionImage) {
    if partition.moves.is_some() || partition.sole_voter.is_some() {
        let wanted: Vec<_> = partition
            .target_replicas()
            .iter()
            .map(|candidate| candidate.id)
            .collect();
        let locations: Vec<_> = partition
            .replicas
            .iter()
            .map(|candidate| (candidate.id, candidate.broker))
            .collect();
        shard.reassign(group, &wanted, &locations);
    }
}

/// The reassignments of locally led partitions whose voters now equal the target replicas.
#[must_use]
pub fn completed_reassignments<D: Disk>(
    shard: &Shard<D>,
    image: &MetadataImage,
) -> Vec<ReassignmentCompleted> {
    let moving = image.reassigning().iter();
    let settled = moving.filter_map(|&id| {
        let partition = image.partition(id)?;
        let (group, _) = shard.local_replica(id)?;
        let mut voters = shard.voters(group)?;
        let mut wanted: Vec<_> = partition
            .target_replicas()
            .iter()
            .map(|candidate| candidate.id)
            .collect();
        voters.sort_unstable();
        wanted.sort_unstable();
        let number = partition.active_reassignment()?;
        (voters == wanted).then_some(ReassignmentCompleted {
            partition: id,
            number,
        })
    });
    settled.collect()
}

fn add_replica<D: Disk>(
    shard: &mut Shard<D>,
    spec: PartitionSpec,
    outgrown: Option<Term>,
    now: Now,
) -> GroupId {
    let partition = spec.topic_partition();
    let is_first = spec.voters.first().map(|&(replica, _)| replica) == Some(spec.replica);
    let is_alone = spec.voters.len() == 1;
    let is_new = !shard.has_replica(partition);
    let group = shard.add_outgrown(spec, outgrown, now);
    if is_new && is_first && !is_alone {
        // The new partition has no leader, and an election timeout would take a second.
        shard.campaign(group);
    }
    group
}

fn spec_of(
    topic: &TopicImage,
    index: PartitionIndex,
    partition: &PartitionImage,
    own: &Replica,
    settings: &LogSettings,
) -> PartitionSpec {
    let founders = partition.initial_voters().iter();
    let replicas = partition.replication_factor();
    PartitionSpec {
        topic: topic.id,
        topic_name: topic.name.to_string(),
        partition: index,
        replica: own.id,
        voters: founders
            .map(|candidate| (candidate.id, candidate.broker))
            .collect(),
        config: settings.config.clone(),
        // A partition with fewer replicas requires all of them.
        min_insync_replicas: settings.min_insync_replicas.min(replicas),
    }
}

/// Removes the replicas of topics that were deleted while this node was down, and replaced replicas
/// whose removal a crash has undone. Returns the remaining replicas of unknown topics, which are
/// kept: only a deletion record removes data.
pub fn drop_removed<D: Disk>(
    shard: &mut Shard<D>,
    image: &MetadataImage,
    removed: &BTreeSet<Uuid>,
) -> Vec<TopicPartition> {
    let mut gone = Vec::new();
    let mut replaced = Vec::new();
    let mut unknown = Vec::new();
    for (group, spec) in shard.partitions() {
        let partition = spec.topic_partition();
        if partition == METADATA_PARTITION {
            continue;
        }
        if image.topic_by_id(spec.topic).is_some() {
            let newest = shard.local_replica(partition);
            if newest.is_some_and(|(newest, _)| newest != group) {
                replaced.push(group);
            }
        } else if removed.contains(&spec.topic) || defect::is_on(Defect::UnknownReplicaRemoved) {
            gone.push(group);
        } else {
            unknown.push(partition);
        }
    }
    for group in replaced {
        // The node has forgotten whether the first removal was to keep the files.
        shard.preserve(group);
        shard.remove(group);
    }
    for group in gone {
        shard.remove(group);
    }
    unknown
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use thalweg_log::disk::SimDisk;
    use thalweg_log::journal::JournalOptions;
    use thalweg_log::limits::MANIFEST_BYTES_MIN;
    use thalweg_metadata::MetadataRecord;
    use thalweg_metadata::image::{ReassignmentState, UncleanLeader};
    use thalweg_metadata::record::{BrokerRegistered, PartitionPlaced, TopicCreated};
    use thalweg_model::{LeaderEpoch, Tick, Timestamp};
    use thalweg_replica::{Effect, ShardConfig};

    use super::*;
    use crate::Follower;

    fn reconcile_topic<D: Disk>(
        shard: &mut Shard<D>,
        local_node: (BrokerId, &[Uuid]),
        topic: &TopicImage,
        settings: &LogSettings,
        now: Now,
    ) -> TopicReplicas {
        let mut all = Slice::new(0..topic.partitions.len(), usize::MAX);
        reconcile_slice(shard, local_node, topic, &mut all, settings, now)
    }
    use crate::rollback::{Guard, HoldCause, StoredHistory};

    const DIRECTORY: Uuid = Uuid::from_bytes([9; 16]);
    const INCARNATION: Uuid = Uuid::from_bytes([7; 16]);
    const LOCAL_NODE: (BrokerId, &[Uuid]) = (BrokerId(1), &[DIRECTORY]);
    const NOW: Now = Now {
        tick: Tick(0),
        wall: Timestamp(0),
    };

    fn shard() -> Shard<SimDisk> {
        open(SimDisk::new(1))
    }

    fn open(disk: SimDisk) -> Shard<SimDisk> {
        let config = ShardConfig {
            dir: "/data".into(),
            directory: DIRECTORY,
            seed: 1,
            journal: JournalOptions::default(),
            manifest_bytes_min: MANIFEST_BYTES_MIN,
        };
        Shard::open(disk, config, NOW).unwrap()
    }

    /// Makes the journal durable, but completes no checkpoint.
    fn write_journal(shard: &mut Shard<SimDisk>) {
        loop {
            shard.flush(NOW);
            let effects = shard.take_effects(Vec::new());
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                if let Effect::WriteBlock(write) = effect {
                    shard.block_written(write.perform());
                } else if let Effect::Grow(job) = effect {
                    shard.journal_grown(job.perform());
                }
            }
        }
    }

    fn settings() -> LogSettings {
        LogSettings {
            config: LogConfig::default(),
            min_insync_replicas: 1,
        }
    }

    /// A topic with one replica of each partition, on these brokers.
    fn topic(name: &str, brokers: &[i32]) -> TopicImage {
        let partition = |broker| PartitionImage {
            replicas: vec![Replica {
                id: ReplicaId(1),
                broker,
                directory: DIRECTORY,
            }],
            leader: Some(broker),
            leader_epoch: LeaderEpoch::default(),
            in_sync: vec![broker],
            moves: None,
            sole_voter: None,
            unclean: None,
        };
        TopicImage {
            name: name.into(),
            id: Uuid::from_bytes([1; 16]),
            partitions: brokers.iter().map(|&id| partition(BrokerId(id))).collect(),
            view_of: None,
            modules: Vec::new().into(),
        }
    }

    /// Returns which partitions of the slice are local, and the first one that has to wait.
    fn reconcile(
        shard: &mut Shard<SimDisk>,
        topic: &TopicImage,
        mut slice: Slice,
    ) -> (Vec<usize>, Option<usize>) {
        let held = reconcile_slice(shard, LOCAL_NODE, topic, &mut slice, &settings(), NOW);
        assert_eq!(held.places.len(), slice.partitions.len());
        assert!(held.obsolete.is_empty());
        let places = slice.partitions.zip(held.places);
        let local = places.filter_map(|(position, place)| place.local_group().map(|_| position));
        (local.collect(), slice.first_deferred)
    }

    #[test]
    fn a_slice_creates_a_limited_number_of_replicas() {
        let (mut shard, topic) = (shard(), topic("t", &[1, 2, 1, 2, 1, 1, 1]));
        let mut step = |partitions, creations_max| {
            let result = reconcile(&mut shard, &topic, Slice::new(partitions, creations_max));
            (result, shard.partitions().count())
        };
        assert_eq!(step(0..7, 2), ((vec![0, 2], Some(4)), 2));
        assert_eq!(step(0..7, 0), ((vec![0, 2], Some(4)), 2));
        assert_eq!(step(4..6, 2), ((vec![4, 5], None), 4));
        assert_eq!(step(0..7, 1), ((vec![0, 2, 4, 5, 6], None), 5));
    }

    #[test]
    fn a_replica_whose_id_belongs_to_another_node_is_obsolete() {
        let (mut shard, mut topic) = (shard(), topic("t", &[1]));
        let here = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
        let mut partition = topic.partitions[0].clone();
        partition.replicas[0].broker = BrokerId(2);
        partition.replicas[0].directory = Uuid::from_bytes([8; 16]);
        topic.partitions = [partition].into_iter().collect();

        let held = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
        assert_eq!(held.places[0].local_group(), None);
        assert_eq!(held.obsolete, [here.places[0].local_group().unwrap()]);
    }

    #[test]
    fn the_successor_of_a_replica_that_a_start_finds_obsolete_is_held() {
        for is_starting in [true, false] {
            let (mut shard, mut topic) = (shard(), topic("t", &[1]));
            reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
            shard.hold_replicas();
            if !is_starting {
                shard.expect_new_replicas();
            }
            let mut partition = topic.partitions[0].clone();
            partition.replicas[0].id = ReplicaId(2);
            topic.partitions = [partition].into_iter().collect();
            let old = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW).obsolete;
            shard.expect_new_replicas();

            shard.remove(old[0]);
            assert_eq!(shard.held_successors().len(), usize::from(is_starting));
            let new = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
            let new = new.places[0].local_group().unwrap();
            assert_eq!(shard.is_held(new), is_starting);
            assert!(shard.held_successors().is_empty());
        }
    }

    /// The metadata of a registered node, with the only replica of `topic` on `broker` under a new id.
    fn follower_with_new_replica(topic: &TopicImage, broker: BrokerId) -> Follower {
        let registered = BrokerRegistered {
            id: LOCAL_NODE.0,
            incarnation: INCARNATION,
            endpoints: Vec::new(),
            rack: None,
            directories: vec![DIRECTORY],
        };
        let created = TopicCreated {
            name: topic.name.clone(),
            id: topic.id,
        };
        let placed = PartitionPlaced {
            topic: topic.id,
            partition: PartitionIndex(0),
            replicas: vec![Replica {
                id: ReplicaId(2),
                broker,
                directory: DIRECTORY,
            }],
        };
        let records = [
            MetadataRecord::BrokerRegistered(registered),
            MetadataRecord::TopicCreated(created),
            MetadataRecord::PartitionPlaced(placed),
        ];
        Follower::after(LOCAL_NODE.0, INCARNATION, &records)
    }

    /// No replica is held between the removal of a replica and the creation of its successor.
    #[test]
    fn the_guard_remembers_a_restore_while_a_successor_is_due() {
        let (mut shard, topic) = (shard(), topic("t", &[1]));
        reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
        let copy = StoredHistory {
            bytes: Vec::new(),
            is_copy: true,
            has_stayed_mounted: false,
        };
        let ids = (LOCAL_NODE.0, DIRECTORY, INCARNATION);
        let mut guard = Guard::start(&mut shard, ids, Some(&copy), NOW.tick);

        let follower = follower_with_new_replica(&topic, LOCAL_NODE.0);
        let replaced = follower.image().topic_by_id(topic.id).unwrap();
        let old = reconcile_topic(&mut shard, LOCAL_NODE, replaced, &settings(), NOW).obsolete;
        shard.expect_new_replicas();
        shard.remove(old[0]);
        assert!(shard.restrained().is_empty());
        guard.act(&mut shard, Some(&follower), NOW);
        assert_eq!(guard.cause(), HoldCause::Copied);

        // The successor is no longer due if the partition has left the node meanwhile.
        let moved = follower_with_new_replica(&topic, BrokerId(2));
        guard.act(&mut shard, Some(&moved), NOW);
        assert_eq!(guard.cause(), HoldCause::Crashed);
    }

    #[test]
    fn a_successor_that_has_won_an_unclean_election_leads_only_after_its_release() {
        let election = UncleanLeader {
            replica: ReplicaId(2),
            term: Term(100),
            first_new: ReplicaId(3),
            is_pending: true,
        };
        // Otherwise the election is from after the start, and a hold does not delay it.
        for is_successor in [true, false] {
            let (mut shard, mut topic) = (shard(), topic("t", &[1]));
            reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
            shard.hold_replicas();
            if !is_successor {
                shard.expect_new_replicas();
            }
            let mut partition = topic.partitions[0].clone();
            partition.replicas[0].id = election.replica;
            partition.unclean = Some(election);
            topic.partitions = [partition].into_iter().collect();
            let old = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW).obsolete;
            shard.expect_new_replicas();
            shard.remove(old[0]);
            let new = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
            let new = new.places[0].local_group().unwrap();
            shard.hold_replica(new);

            let mut now = NOW;
            let mut begins_term = |shard: &mut Shard<SimDisk>| {
                for _ in 0..10 {
                    now.tick = now.tick.after_ms(100);
                    shard.tick(now);
                    write_journal(shard);
                }
                shard.log_end(new).unwrap().term >= election.term
            };
            assert_eq!(begins_term(&mut shard), !is_successor);
            shard.release(new, Term(0), Default::default(), NOW);
            assert!(begins_term(&mut shard));
        }
    }

    #[test]
    fn only_the_grant_of_a_remaining_replica_keeps_a_sole_voter_from_leading() {
        for (granted, may_lead) in [(2, false), (0, false), (7, true)] {
            let (mut shard, mut topic) = (shard(), topic("t", &[1]));
            let held = reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
            let group = held.places[0].local_group().unwrap();
            shard.hold_replica(group);

            let mut partition = topic.partitions[0].clone();
            let added = Replica {
                id: ReplicaId(2),
                broker: BrokerId(2),
                directory: Uuid::from_bytes([8; 16]),
            };
            let settled = partition.replicas.clone();
            partition.replicas.push(added);
            partition.moves = Some(Arc::new(ReassignmentState {
                founders: settled.clone(),
                settled,
                wanted: 2,
                number: 2,
                next: ReplicaId(8),
                is_under_way: true,
            }));
            partition.sole_voter = Some(SoleVoter {
                replica: ReplicaId(granted),
                term: Term(4),
            });
            topic.partitions = [partition].into_iter().collect();
            reconcile_topic(&mut shard, LOCAL_NODE, &topic, &settings(), NOW);
            // A replica that may not lead with its log reports no voters.
            let voters = shard.log_end(group).unwrap().voters;
            assert_eq!(!voters.is_empty(), may_lead, "{granted}");
        }
    }

    /// The journal makes a creation durable, but a removal needs a checkpoint.
    #[test]
    fn a_replaced_replica_that_a_crash_brings_back_is_removed_again() {
        let (disk, topic) = (SimDisk::new(1), topic("t", &[1]));
        let create = |shard: &mut Shard<SimDisk>| {
            let held = reconcile_topic(shard, LOCAL_NODE, &topic, &settings(), NOW);
            write_journal(shard);
            held.places[0].local_group().unwrap()
        };
        let groups =
            |shard: &Shard<SimDisk>| Vec::from_iter(shard.partitions().map(|(group, _)| group));

        let mut shard = open(disk.clone());
        let old = create(&mut shard);
        shard.remove(old);
        let new = create(&mut shard);
        drop(shard);
        disk.crash(1);
        let mut shard = open(disk);
        assert_eq!(groups(&shard), [old, new]);

        let created = MetadataRecord::TopicCreated(TopicCreated {
            name: "t".into(),
            id: topic.id,
        });
        let (image, _) = MetadataImage::default().apply(&[created]).unwrap();
        assert!(drop_removed(&mut shard, &image, &BTreeSet::new()).is_empty());
        assert_eq!(groups(&shard), [new]);
        assert!(shard.has_pending_removals());
    }

    #[test]
    fn the_replicas_of_an_internal_topic_never_wait() {
        let topic = topic("__consumer_offsets", &[1, 1]);
        let result = reconcile(&mut shard(), &topic, Slice::new(0..2, 0));
        assert_eq!(result, (vec![0, 1], None));
    }
}
