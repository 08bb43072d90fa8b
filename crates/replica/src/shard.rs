//! The shard: one state machine for all partition replicas that share a journal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use thalweg_consensus::{Group, GroupConfig, GroupState, Membership};
use thalweg_log::adopted::salvage::seal;
use thalweg_log::disk::Disk;
use thalweg_log::journal::{Journal, JournalOptions};
use thalweg_log::manifest::Manifest;
use thalweg_log::partition::LogRemoval;
use thalweg_log::{FileCache, GroupId, LogConfig, PartitionFiles, PartitionLog};
use thalweg_model::{LeaderEpoch, Now, ReplicaId, Term, Tick, Timestamp, TopicPartition, Uuid};

use crate::bulk::BulkWrites;
use crate::catch_up_limit::CatchUpLimiter;
use crate::checkpoint::Checkpoints;
use crate::compact::CompactionState;
use crate::damaged::DamagedReplica;
use crate::delayed_fetch::Waiters;
use crate::directories::{Directories, RemovedLog};
use crate::disk_health::DiskHealth;
use crate::early_messages::EarlyMessages;
use crate::group_commit::GroupCommit;
use crate::limits::{EFFECTS_RESERVED_MAX, LAG_MS_MAX, WAITERS_MAX};
use crate::liveness::Links;
use crate::many_partitions::BufferLimits;
use crate::membership::ChangeLease;
use crate::pacing::Pacing;
use crate::partition::{PartitionSpec, Replica, Role, Unwritten};
use crate::partition_groups::PartitionGroups;
use crate::producer_limit::ProducerLimit;
use crate::replicas::Replicas;
use crate::rollback::Holds;
use crate::schedule::RaftSchedule;
use crate::segment_copy::staging_name;
use crate::tail::TailBudget;
use crate::throttle::ReassignmentThrottle;
use crate::write_behind::WriteBehind;
use crate::write_caching::WriteCaching;
use crate::{Effect, Isolation, SalvageJob, WaiterId, WatchId, Watches};

/// The fixed configuration of a shard.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// Where its journal and its partitions live.
    pub dir: PathBuf,
    /// Id of that directory, so that another directory's journal is not mistaken for this one's.
    pub directory: Uuid,
    /// Seed of all its random choices.
    pub seed: u64,
    /// The journal's sizes. The shard overrides the number of blocks in flight.
    pub journal: JournalOptions,
    /// Size below which its manifest is only appended to, in bytes.
    pub manifest_bytes_min: u64,
}

/// Many partition replicas over one journal. It never waits: the shell collects the work to perform
/// with [`Shard::take_effects`].
#[derive(Debug)]
pub struct Shard<D: Disk> {
    pub(crate) config: ShardConfig,
    pub(crate) disk: D,
    pub(crate) files: FileCache<D>,
    pub(crate) journal: Journal<D>,
    pub(crate) manifest: Manifest<D>,
    pub(crate) replicas: Replicas<D>,
    pub(crate) by_partition: PartitionGroups,
    pub(crate) next_group: GroupId,
    pub(crate) damaged: BTreeMap<(TopicPartition, ReplicaId), DamagedReplica>,
    pub(crate) schedule: RaftSchedule,
    pub(crate) pacing: Pacing,
    /// The nodes on which the other members are.
    pub(crate) links: Links,
    /// Messages for partitions that are not known yet.
    pub(crate) early_messages: EarlyMessages,
    /// How long a follower may lag and stay in the ISR.
    pub(crate) lag_max_ms: u64,
    pub(crate) change_lease: ChangeLease,
    pub(crate) holds: Holds,
    /// Replicas in which damage was found.
    pub(crate) corrupt: BTreeSet<GroupId>,
    /// When the derived files that could not be rebuilt are tried again.
    pub(crate) rebuild_retry_at: Tick,
    pub(crate) health: DiskHealth,
    pub(crate) producer_limit: ProducerLimit,
    pub(crate) catch_up_limiter: CatchUpLimiter,
    pub(crate) throttle: ReassignmentThrottle<D>,
    /// The most recent time passed to the shard.
    pub(crate) latest: Now,
    pub(crate) directories: Directories<D>,
    pub(crate) group_commit: GroupCommit,
    pub(crate) waiters: Waiters,
    pub(crate) tail_budget: TailBudget,
    pub(crate) write_behind: WriteBehind,
    pub(crate) buffer_limits: BufferLimits,
    pub(crate) bulk: BulkWrites<D>,
    pub(crate) caching: WriteCaching<D>,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) compaction: CompactionState,
    /// The jobs that [`Self::take_salvage_job`] hands out.
    pub(crate) salvage_jobs: Vec<SalvageJob<D>>,
    pub(crate) effects: Vec<Effect<D>>,
    pub(crate) failed: Option<String>,
}

impl<D: Disk> Shard<D> {
    pub(crate) fn empty(
        disk: D,
        config: ShardConfig,
        files: FileCache<D>,
        journal: Journal<D>,
        manifest: Manifest<D>,
    ) -> Self {
        Self {
            caching: WriteCaching::new(disk.clone(), &config),
            config,
            disk,
            files,
            journal,
            manifest,
            replicas: Replicas::default(),
            by_partition: PartitionGroups::default(),
            next_group: GroupId(0),
            damaged: BTreeMap::new(),
            schedule: RaftSchedule::default(),
            pacing: Pacing::default(),
            links: Links::default(),
            early_messages: EarlyMessages::default(),
            lag_max_ms: LAG_MS_MAX,
            change_lease: ChangeLease::default(),
            holds: Holds::default(),
            corrupt: BTreeSet::new(),
            rebuild_retry_at: Tick(0),
            health: DiskHealth::default(),
            producer_limit: ProducerLimit::default(),
            catch_up_limiter: CatchUpLimiter::default(),
            throttle: ReassignmentThrottle::default(),
            latest: Now {
                tick: Tick(0),
                wall: Timestamp::NONE,
            },
            directories: Directories::default(),
            group_commit: GroupCommit::default(),
            waiters: Waiters::default(),
            tail_budget: TailBudget::default(),
            write_behind: WriteBehind::default(),
            buffer_limits: BufferLimits::default(),
            bulk: BulkWrites::default(),
            checkpoints: Checkpoints::default(),
            compaction: CompactionState::default(),
            salvage_jobs: Vec::new(),
            effects: Vec::new(),
            failed: None,
        }
    }

    /// Takes the effects for the shell to perform, in order. The next ones go into `spare`, which is
    /// the emptied result of an earlier call, so that a turn needs no allocation for them.
    #[must_use]
    pub fn take_effects(&mut self, mut spare: Vec<Effect<D>>) -> Vec<Effect<D>> {
        debug_assert!(spare.is_empty(), "no effect is performed twice");
        spare.shrink_to(EFFECTS_RESERVED_MAX);
        // Any call since the last one may have met a damaged index.
        self.rebuild_files();
        std::mem::replace(&mut self.effects, spare)
    }

    /// Adds a new partition, or configures a recovered one once its topic is known. Returns its
    /// group id on this node. A sole voter leads at once.
    pub fn add(&mut self, spec: PartitionSpec, now: Now) -> GroupId {
        self.add_outgrown(spec, None, now)
    }

    /// As [`Self::add`]. If the replica is the only voter by a log that ends in or before `term`,
    /// it waits for another leader.
    pub fn add_outgrown(&mut self, spec: PartitionSpec, term: Option<Term>, now: Now) -> GroupId {
        let spec_partition = spec.topic_partition();
        let known = self.by_partition.get(&spec_partition).copied();
        let group = known.unwrap_or_else(|| self.create(spec.clone()));
        self.schedule.postpone_tick(now.tick);
        self.configure(group, spec.config, spec.min_insync_replicas);
        if let Some((replica, term)) = self.replicas.get_mut(&group).zip(term) {
            replica.group.outgrow(term);
        }
        self.elect_early(group, known.is_none(), now);
        self.queue(group);
        if known.is_none() {
            self.receive_early(spec_partition, now);
        }
        group
    }

    fn create(&mut self, spec: PartitionSpec) -> GroupId {
        let group = self.next_group;
        self.next_group = GroupId(group.0 + 1);

        let voters = spec.voters.iter().map(|&(replica, _)| replica).collect();
        let membership = Membership {
            voters,
            ..Membership::default()
        };
        let mut raft = Group::new(
            self.group_config(group, &spec),
            GroupState {
                membership,
                ..GroupState::default()
            },
        );
        self.holds
            .on_created(spec.topic_partition(), group, &mut raft);

        let dir = self.reserve_directory(&spec);
        let path = self.config.dir.join(&dir);
        let home = PartitionFiles::new(self.disk.clone(), path, spec.topic, &self.files);
        let mut log = PartitionLog::create(home, spec.config.clone());
        if self.defers_files() {
            log.defer_files();
        }
        self.by_partition.insert(spec.topic_partition(), group);
        let created = Unwritten::Created(spec.to_bytes(&dir, raft.stored_membership()));
        let inline_bytes_max = self.config.journal.inline_bytes_max;
        let mut replica = Replica::new(group, spec, dir, raft, log, inline_bytes_max);
        replica.unwritten.push_back(created);

        self.insert(replica);
        group
    }

    pub(crate) fn insert(&mut self, replica: Replica<D>) {
        let (group, is_alone) = (replica.id, replica.group.is_alone());
        self.replicas.insert(replica);
        if !is_alone {
            self.mark_replicated(group);
        }
    }

    /// Records that a group has other members: starts heartbeats to their nodes, and wakes the
    /// group.
    pub(crate) fn mark_replicated(&mut self, group: GroupId) {
        self.schedule.mark_replicated(group);
        if let Some(replica) = self.replicas.get(&group) {
            let own = replica.peers.get(&replica.spec.replica);
            let others = replica.peers.values().filter(|node| own != Some(*node));
            others.for_each(|&node| self.links.add(node));
        }
        self.wake_group(group);
    }

    /// Removes a partition whose topic is gone. Its files are deleted after the next checkpoint has
    /// dropped it from the manifest.
    pub fn remove(&mut self, group: GroupId) {
        let Some(mut replica) = self.replicas.remove(&group) else {
            return;
        };

        let partition = replica.spec.topic_partition();
        if self.by_partition.get(&partition) == Some(&group) {
            self.by_partition.remove(&partition);
        }
        self.schedule.remove(group);
        self.corrupt.remove(&group);
        self.set_write_caching(group, None);
        self.set_throttled(group, false);
        if let Role::Leader(leader) = replica.role {
            self.step_down(group, leader);
        }
        let woken = self.waiters.on_change(group);
        self.effects.extend(woken.into_iter().map(Effect::Wake));

        if let Some(copy) = replica.segment_copy {
            self.discard_copy(&copy);
        }
        for unwritten in replica.unwritten {
            // The journal may already refer to the snapshot, so its files stay while the manifest
            // has the group.
            if let Unwritten::Snapshot(snapshot) = unwritten {
                let dir = snapshot.dir;
                let staged = LogRemoval::new(self.disk.clone(), self.staging_path(&dir));
                self.directories.queue_removal(RemovedLog {
                    group: None,
                    dir: staging_name(&dir),
                    removal: Some(staged),
                });
                self.directories.queue_removal(RemovedLog {
                    group: None,
                    dir,
                    removal: None,
                });
            }
        }

        if replica.is_preserved && replica.log.size_bytes() > 0 {
            let path = self.config.dir.join(&replica.dir);
            if let Err(error) = seal(&self.disk, &path, &mut replica.log) {
                let warning = format!("cannot sync {}: {error}", path.display());
                self.effects.push(Effect::Warning(warning));
            }
            self.effects.push(Effect::Warning(format!("the folder {} is no longer used, and is kept in case other replicas lack its records", replica.dir)));
        }
        let removed = RemovedLog::replaced(replica.dir, replica.log);
        self.directories.queue_removal(RemovedLog {
            group: Some(group),
            dir: removed.dir,
            removal: removed.removal.filter(|_| !replica.is_preserved),
        });
    }

    pub(crate) fn group_config(&self, group: GroupId, spec: &PartitionSpec) -> GroupConfig {
        GroupConfig {
            replica: spec.replica,
            seed: self.config.seed ^ group.0,
        }
    }

    /// Campaigns without waiting for the election timeout. A sole voter and the preferred replica
    /// of a new group campaign at once; the others do later if no leader emerges.
    fn elect_early(&mut self, group: GroupId, is_new: bool, now: Now) {
        let replica = self.replicas.get_mut(&group).expect("the caller added it");
        let is_first_time = !std::mem::replace(&mut replica.is_configured, true);
        if replica.group.is_alone() {
            replica.group.campaign();
            self.process_ready(group);
        } else if is_new && replica.preference_order().next() == Some(replica.spec.replica) {
            self.schedule_campaign(group, 0, now);
            self.run_due_campaigns(now);
        } else if is_first_time {
            self.schedule_late_campaign(group, now);
        }
    }

    /// Changes the settings of a partition's log.
    pub fn configure(&mut self, group: GroupId, config: LogConfig, min_insync_replicas: usize) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.spec.config = config.clone();
            replica.spec.min_insync_replicas = min_insync_replicas;
            replica.log.set_config(config);
            // Internal topics announce each commit at once, because nodes act on their followers'
            // logs.
            replica.group.send_sparingly(!replica.is_internal());
        }
    }

    /// Whether this replica leads the partition and serves it.
    #[must_use]
    pub fn is_serving(&self, group: GroupId) -> bool {
        self.replicas
            .get(&group)
            .is_some_and(|replica| replica.serving().is_some())
    }

    /// The epoch in which this replica serves the partition, if it does.
    #[must_use]
    pub fn leader_epoch(&self, group: GroupId) -> Option<LeaderEpoch> {
        let replica = self.replicas.get(&group)?;
        replica.serving().map(|leader| leader.epoch)
    }

    /// The partitions of this shard.
    pub fn partitions(&self) -> impl Iterator<Item = (GroupId, &PartitionSpec)> {
        self.partitions_from(GroupId(0))
    }

    /// The same, beginning at the group `first`.
    pub fn partitions_from(
        &self,
        first: GroupId,
    ) -> impl Iterator<Item = (GroupId, &PartitionSpec)> {
        self.replicas
            .values_from(first)
            .map(|replica| (replica.id, &replica.spec))
    }

    /// Whether no write is queued or in flight.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.group_commit.is_idle()
            && self.bulk.oldest_job().is_none()
            && self.write_behind.awaited_job().is_none()
    }

    /// Bytes accepted but not yet submitted to the journal.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.group_commit.pending_bytes()
    }

    /// Registers a fetch that found too few bytes. It is woken when its partitions together have
    /// `bytes_needed` more at its isolation level, when one of them changes leader, or at the
    /// deadline. Returns `None` if too many fetches wait; the caller should then respond at once.
    ///
    /// The bytes that the end of a transaction exposes are not counted, so a woken fetch may have
    /// to wait again.
    pub fn wait(
        &mut self,
        groups: Vec<GroupId>,
        bytes_needed: usize,
        isolation: Isolation,
        deadline: Tick,
    ) -> Option<WaiterId> {
        if self.waiters.len() >= WAITERS_MAX {
            return None;
        }
        let waiters = &mut self.waiters;
        Some(waiters.add(groups, bytes_needed, isolation, deadline))
    }

    /// Makes a waiting fetch count the partitions of a watch as its own.
    pub fn attach_watch(&mut self, waiter: WaiterId, watch: WatchId) {
        self.waiters.attach(waiter, watch);
    }

    /// The idle partitions of readers.
    pub fn watches(&mut self) -> &mut Watches {
        &mut self.waiters.watches
    }

    /// Forgets a waiting fetch whose connection is gone.
    pub fn forget(&mut self, waiter: WaiterId) {
        self.waiters.remove(waiter);
    }

    /// When [`Self::tick`] has something to do next.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let is_ticking = self.schedule.awake_count() > 0 || !self.links.is_empty();
        let raft = is_ticking.then_some(self.schedule.next_tick());
        let campaign = self.schedule.next_campaign();
        let waiters = self.waiters.next_deadline();
        let throttle = self.throttle.deadline();
        let deadlines = waiters.into_iter().chain(raft).chain(campaign);
        deadlines
            .chain(throttle)
            .chain(self.pacing.deadline())
            .chain(self.write_behind.deadline())
            .min()
    }

    /// Advances the time and runs the timers that are due.
    pub fn tick(&mut self, now: Now) {
        self.latest = now;
        let woken = self.waiters.on_tick(now.tick);
        self.effects.extend(woken.into_iter().map(Effect::Wake));
        self.run_due_campaigns(now);
        self.tick_groups(now);
        self.announce_due_commits(now);
        self.start_throttled_reads(now.tick);
        self.shrink_write_behind(now.tick);
    }
}
