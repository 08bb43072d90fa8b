//! One simulated node: a shard, its disk, and a stand-in for the broker code that drives the shard.

mod backup;
mod balancer;
mod coordinator;
mod damage;
mod history_file;
mod io;
mod marks;
mod membership;
mod metadata;
mod numbers;
mod offline;
mod recovery;
mod scan;
pub(crate) mod serve;
mod shutdown;
mod tiered;
mod trust;
mod write_caching;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use thalweg_cluster::metadata_log;
use thalweg_log::disk::sim::PowerCut;
use thalweg_log::disk::{Disk, SimDisk, Thresholds};
use thalweg_log::journal::JournalOptions;
use thalweg_log::{GroupId, LogConfig};
use thalweg_metadata::record::Role;
use thalweg_model::{
    BrokerId, LeaderEpoch, LogIndex, Now, Offset, ReplicaId, Term, Tick, Timestamp, TopicPartition,
    Uuid,
};
use thalweg_replica::limits::WRITE_BEHIND_BYTES_MAX;
use thalweg_replica::{
    Effect, OpenError, PartitionSpec, PeerMessage, ReplicaGauges, SalvageJob, Shard, ShardConfig,
    Ticket, WaiterId,
};

use self::backup::Backup;
pub(crate) use self::backup::ReplicaStates;
use self::damage::{Flipped, is_journal_corrupt};
use self::history_file::PendingSave;
pub(crate) use self::history_file::SaveFaults;
pub(crate) use self::numbers::Numbers;
use self::recovery::RecoveryDriver;
use self::trust::Contacts;
use crate::Random;
use crate::bucket::{BucketRequest, RemoteFetch};
use crate::catalog::Catalog;
use crate::control_message::ControlMessage;
use crate::grants::Grant;
use crate::racks::Placement;
use crate::request::{CallId, ClientId, Reply};
use crate::swarm::Swarm;
use crate::violation::Violation;
use coordinator::Coordinator;
use io::Job;
pub(crate) use membership::OFFSETS_TOPIC;
use membership::{Member, NodeProfile};
use metadata::{Metadata, random_uuid};
use serve::{AppendCall, FetchCall};
use tiered::Tiering;
pub(crate) use tiered::{TierSettings, TierTask};
pub(crate) use write_caching::LeaderOffsets;

/// The data directory id of nodes in runs without a metadata log.
const DIRECTORY: Uuid = Uuid::from_bytes([9; 16]);

/// This moves a drill into 2027, because terms follow the clock only from 2026 on.
const DRILL_CLOCK_MS: i64 = 100_000_000_000;

/// An action that a node requests from the simulation, or an event that it reports.
#[derive(Debug)]
pub(crate) enum Output {
    /// An I/O job was submitted. It completes after a disk delay.
    JobStarted(u64),
    /// A message for a replica on another node.
    Send {
        to: BrokerId,
        partition: TopicPartition,
        message: PeerMessage,
    },
    /// A liveness heartbeat for another node.
    Heartbeat { to: BrokerId, incarnation: u64 },
    /// The node began or ceased to lead a partition.
    LeaderChanged,
    /// A control message for another node, or for this one.
    Control {
        to: BrokerId,
        message: ControlMessage,
    },
    /// The node has read more of the metadata log.
    ImageChanged,
    /// The controller has placed a new partition.
    Placed(Placement),
    /// The controller lets one of two replicas continue alone.
    Granted(Grant),
    /// The process restarts itself, for this cause.
    Restart(String),
    /// Its recovery needs to know which voters are empty or recovered.
    ProbeVoters,
    /// Its recovery needs the ends of the other metadata logs.
    PollMetadataEnds,
    /// An elected replica collects what is left of its partition.
    Salvage(Box<SalvageJob<SimDisk>>),
    /// A log message.
    Notice(String),
    /// A request for the bucket.
    Bucket(TierTask, BucketRequest),
    /// A segment list that ends at this offset was proposed.
    Uploaded(TopicPartition, Offset),
    /// A client's fetch that the bucket has to serve.
    RemoteFetch(ClientId, CallId, RemoteFetch),
    /// A response for a client.
    Response {
        client: ClientId,
        call: CallId,
        reply: Reply,
    },
}

/// How a node goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The process dies. Its writes survive, synced or not.
    Kill,
    /// The machine loses power. An arbitrary part of the unsynced writes survives.
    PowerLoss,
}

/// The result of starting a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Up,
    /// The power failed during recovery, or the disk was full.
    Interrupted,
    /// The journal is damaged, so the node sets its files aside and continues with none.
    NeedsNewDisk,
}

#[derive(Debug)]
pub(crate) struct SimNode {
    pub(crate) id: BrokerId,
    /// Incremented at every start and crash. Events of earlier incarnations are ignored.
    pub(crate) incarnation: u64,
    /// The seed of the running shard, which its heartbeats carry.
    shard_seed: u64,
    /// The node is down, and its restart is already arranged.
    pub(crate) is_start_scheduled: bool,
    /// A folder was deleted or a bit has flipped: only then may a start find a replica damaged.
    may_start_damaged: bool,
    flipped: Flipped,
    /// A bit of the journal has flipped since the node last ran.
    has_flipped_journal: bool,
    /// The partitions of which it may have a folder with gaps, because the journal no longer protects
    /// that folder's unsynced writes. Such folders can stay as long as the disk.
    pub(crate) with_gaps: BTreeSet<TopicPartition>,
    disk: SimDisk,
    backup: Option<Backup>,
    /// The state of its replicas when it last went down.
    last_replica_states: ReplicaStates,
    random: Random,
    journal: JournalOptions,
    thresholds: Thresholds,
    tail_bytes_max: usize,
    /// See [`Swarm::serves_only_from_leaders`].
    serves_only_from_leaders: bool,
    /// The skew of its wall clock. The next field is the speed of its clocks, in thousandths.
    clock_offset_ms: i64,
    clock_per_mille: u64,
    /// Its wall clock jumps by days or months across a restart.
    has_jumping_clock: bool,
    /// Set if the cluster has a metadata log.
    profile: Option<NodeProfile>,
    /// The entries of [`Self::trusted_after`] from earlier incarnations, since the disk was last
    /// restored.
    trusted_before: BTreeMap<TopicPartition, BTreeSet<BrokerId>>,
    /// See [`Self::has_bypassed`]; for earlier incarnations, also before a restore.
    contacts_before: Contacts,
    /// The part of [`Self::bulk_bytes`] from earlier incarnations.
    bulk_bytes_before: u64,
    /// Whether some of its starts have slow syncs.
    may_sync_slowly: bool,
    /// Journal blocks that were written while more than two were in flight.
    pub(crate) crowded_blocks: u64,
    /// Journal blocks that were written while the bulk threshold was lowered.
    pub(crate) lowered_blocks: u64,
    running: Option<Running>,
}

/// The in-memory state of a running process.
#[derive(Debug)]
struct Running {
    id: BrokerId,
    random: Random,
    shard: Shard<SimDisk>,
    groups: BTreeMap<TopicPartition, GroupId>,
    jobs: BTreeMap<u64, Job>,
    next_job: u64,
    tickets: BTreeMap<Ticket, AppendCall>,
    deletions: BTreeMap<Ticket, AppendCall>,
    next_ticket: u64,
    fetches: BTreeMap<WaiterId, FetchCall>,
    /// Reads of this size prefer extents. It is small in the runs whose bulk writes are.
    extent_bytes_min: u64,
    /// The offsets partitions with a local replica. Those that this node leads have a coordinator.
    offsets_partitions: BTreeSet<GroupId>,
    coordinators: BTreeMap<GroupId, Coordinator>,
    /// This and the next three fields are used only if the cluster has a metadata log.
    member: Option<Member>,
    metadata: Option<Metadata>,
    recovery: Option<RecoveryDriver>,
    save: Option<PendingSave>,
    tiering: Tiering,
    /// Partitions that have damaged replicas and no leader.
    leaderless: Vec<TopicPartition>,
    outputs: Vec<Output>,
    failed: Option<String>,
}

impl SimNode {
    pub(crate) fn new(id: BrokerId, mut random: Random, swarm: &Swarm) -> Self {
        let offset = swarm.clock_offset_ms_max;
        let drift = swarm.clock_drift_per_mille_max;
        let ahead = i64::try_from(random.below(2 * offset + 1)).unwrap_or(0);
        let later_ms = if swarm.is_drill { DRILL_CLOCK_MS } else { 0 };
        Self {
            has_jumping_clock: swarm.operators > 0 && !swarm.is_drill,
            clock_offset_ms: later_ms + ahead - i64::try_from(offset).unwrap_or(0),
            clock_per_mille: (1000 - drift + random.below(2 * drift + 1)) * swarm.clock_speedup,
            trusted_before: BTreeMap::new(),
            contacts_before: Contacts::default(),
            profile: (swarm.operators > 0).then(|| NodeProfile {
                directory: random_uuid(&mut random),
                cluster: None,
                nodes: swarm.nodes_without(Role::Broker),
                role: swarm.role(id),
                rack: swarm.rack(id),
                log: LogConfig {
                    compaction: None,
                    ..swarm.log.clone()
                },
                offsets_partitions: swarm.offsets_partitions,
                tiering: swarm.tiering,
                throttle: swarm.throttle,
                cache_limits: swarm.cache_limits,
                lag_ms_max: swarm.production.then_some(crate::isr::LAG_MS_MAX),
                was_restored: false,
                discarded_replica: None,
                history: None,
                has_stored_proof: false,
                save_faults: SaveFaults::default(),
                recovers_without: None,
            }),
            id,
            incarnation: 0,
            shard_seed: 0,
            is_start_scheduled: true,
            may_start_damaged: false,
            flipped: Flipped::new(),
            has_flipped_journal: false,
            with_gaps: BTreeSet::new(),
            backup: None,
            last_replica_states: ReplicaStates::default(),
            disk: SimDisk::new(random.roll()),
            random,
            journal: swarm.journal,
            thresholds: swarm.thresholds,
            tail_bytes_max: swarm.tail_bytes_max,
            serves_only_from_leaders: swarm.serves_only_from_leaders,
            bulk_bytes_before: 0,
            may_sync_slowly: swarm.slow_syncs,
            crowded_blocks: 0,
            lowered_blocks: 0,
            running: None,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.running.is_some()
    }

    /// The shard of the running process.
    pub(crate) fn shard(&self) -> Option<&Shard<SimDisk>> {
        Some(&self.running.as_ref()?.shard)
    }

    pub(crate) fn disk(&self) -> &SimDisk {
        &self.disk
    }

    /// The node's monotonic and wall clocks at a simulation time.
    pub(crate) fn clock(&self, at: Tick) -> Now {
        const START_MS: i64 = 1_700_000_000_000;
        let tick = Tick(at.0 * self.clock_per_mille / 1000);
        let millis = i64::try_from(tick.0 / 1000).expect("simulated time is short");
        Now {
            tick,
            wall: Timestamp(START_MS + self.clock_offset_ms + millis),
        }
    }

    /// Starts the process, which must recover after any crash.
    pub(crate) fn start(&mut self, catalog: &Catalog, at: Tick) -> Result<Start, Violation> {
        if self.has_jumping_clock && self.incarnation > 0 {
            let days = self.random.clone().pick(&[0, 8, 32, 400]).copied();
            self.clock_offset_ms += days.unwrap_or(0) * 86_400_000;
        }

        self.resume_recovery(at).map_err(|error| {
            Violation::new(
                "a node recovers the quorum",
                format!("node {}: {error}", self.id),
            )
        })?;
        let now = self.clock(at);
        let seed = self.random.roll();
        self.shard_seed = seed;
        let opened = self.open(&self.disk, seed, now);
        let shard = match opened {
            Ok(shard) => shard,
            Err(_) if self.disk.is_off() || self.disk.may_be_full() => {
                return Ok(Start::Interrupted);
            }
            Err(error) if self.has_flipped_journal && is_journal_corrupt(&error) => {
                return Ok(Start::NeedsNewDisk);
            }
            Err(error) => {
                let detail = format!("node {}: {error}", self.id);
                return Err(Violation::new("a node starts after any crash", detail));
            }
        };

        if let Some(damaged) = shard.damaged().next().filter(|_| !self.may_start_damaged) {
            let detail = format!("node {}: {}", self.id, damaged.cause);
            return Err(Violation::new("a node starts after any crash", detail));
        }

        if self.has_flipped_journal {
            self.with_gaps
                .extend(shard.damaged().map(|damaged| damaged.partition));
        }
        self.incarnation += 1;
        self.has_flipped_journal = false;
        let profile = self.profile.clone();
        let member =
            profile.map(|profile| Member::new(self.id, profile, random_uuid(&mut self.random)));
        self.running = Some(Running {
            id: self.id,
            random: self.random.clone().split(),
            shard,
            groups: BTreeMap::new(),
            jobs: BTreeMap::new(),
            next_job: 0,
            tickets: BTreeMap::new(),
            deletions: BTreeMap::new(),
            next_ticket: 0,
            fetches: BTreeMap::new(),
            extent_bytes_min: self.journal.bulk_bytes_min.unwrap_or(usize::MAX) as u64,
            offsets_partitions: BTreeSet::new(),
            coordinators: BTreeMap::new(),
            member,
            metadata: None,
            recovery: None,
            save: None,
            tiering: Tiering::default(),
            leaderless: Vec::new(),
            outputs: Vec::new(),
            failed: None,
        });

        if let Some(running) = self
            .running
            .as_mut()
            .filter(|process| process.member.is_some())
        {
            running.start_member(now);
        }
        self.apply_specs(&catalog.specs_of(self.id), catalog, at);
        Ok(Start::Up)
    }

    fn open(&self, disk: &SimDisk, seed: u64, now: Now) -> Result<Shard<SimDisk>, OpenError> {
        let config = ShardConfig {
            dir: "/data".into(),
            directory: self.directory().unwrap_or(DIRECTORY),
            seed,
            journal: self.journal,
            manifest_bytes_min: 100_000,
        };
        let disk = disk.with_thresholds(self.thresholds);
        let mut shard = thalweg_cluster::damage::open(disk, config, now)?;
        shard.limit_tail(self.tail_bytes_max);
        if self.thresholds.write_behind_divisor > 1 {
            shard.limit_campaigns(1 + self.thresholds.write_behind_divisor % 3);
        }
        if self.serves_only_from_leaders {
            shard.serve_only_from_leaders();
        }
        if self.id.0 % 2 == 0 {
            // The node behaves as if it had 6,000 replicas.
            shard.allow_write_behind(12 * WRITE_BEHIND_BYTES_MAX);
            shard.set_buffer_per_replica(usize::MAX);
        } else if self.id.0 % 4 == 3 {
            // Each of its busy partitions counts as 25.
            shard.allow_write_behind(4 * WRITE_BEHIND_BYTES_MAX);
            shard.set_buffer_per_busy_replica(WRITE_BEHIND_BYTES_MAX);
        }
        Ok(shard)
    }

    /// Adds and removes local replicas to match `specs`, in clusters without a metadata log.
    pub(crate) fn apply_specs(&mut self, specs: &[PartitionSpec], catalog: &Catalog, at: Tick) {
        let now = self.clock(at);
        let Some(running) = self
            .running
            .as_mut()
            .filter(|process| process.member.is_none())
        else {
            return;
        };

        let removed: Vec<_> = running
            .shard
            .partitions()
            .filter(|(_, spec)| {
                let key = (spec.topic_partition(), spec.replica);
                let is_same = |spec: &PartitionSpec| (spec.topic_partition(), spec.replica) == key;
                !specs.iter().any(is_same)
            })
            .map(|(group, spec)| (group, spec.topic_partition()))
            .collect();

        for (group, partition) in removed {
            running.unload(group, now);
            running.offsets_partitions.remove(&group);
            running.shard.remove(group);
            running.groups.remove(&partition);
        }

        for spec in specs {
            let partition = spec.topic_partition();
            let group = running.shard.add(spec.clone(), now);
            let (target, current) = (
                catalog.target_replicas(partition),
                catalog.current_replicas(partition),
            );
            running.shard.reassign(group, &target, &current);
            running.groups.insert(partition, group);
            if catalog.is_offsets_partition(partition) {
                running.offsets_partitions.insert(group);
            }
        }
    }

    /// Handles a replication message from another node.
    pub(crate) fn receive(
        &mut self,
        from: BrokerId,
        partition: TopicPartition,
        message: PeerMessage,
        at: Tick,
    ) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            if running.member.is_some() {
                metadata_log::receive(&mut running.shard, from, partition, message, now);
            } else {
                running.shard.receive(from, partition, message, now);
            }
        }
    }

    pub(crate) fn on_heartbeat(&mut self, from: BrokerId, incarnation: u64, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.shard.on_heartbeat(from, incarnation, now);
        }
    }

    /// The receivers of this node's heartbeats, each with the incarnation in them.
    pub(crate) fn heartbeats(&self) -> Vec<(BrokerId, u64)> {
        let linked = self
            .running
            .iter()
            .flat_map(|running| running.shard.linked_nodes());
        linked.map(|node| (node, self.shard_seed)).collect()
    }

    pub(crate) fn on_peer_busy(&mut self, other: BrokerId) {
        if let Some(running) = &mut self.running {
            running.shard.on_peer_busy(other);
        }
    }

    pub(crate) fn on_connection_reset(&mut self, other: BrokerId, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.shard.on_connection_lost(other, now);
        }
    }

    /// The partitions that the node leads and serves, with their epochs.
    pub(crate) fn led_partitions(&self) -> Vec<(TopicPartition, LeaderEpoch)> {
        let Some(running) = &self.running else {
            return Vec::new();
        };
        let led = running.groups.iter().filter_map(|(&partition, &group)| {
            Some((partition, running.shard.leader_epoch(group)?))
        });
        led.collect()
    }

    /// The voters of the partitions that the node leads, except during a membership change.
    pub(crate) fn voters_led(&self) -> Vec<(TopicPartition, Vec<ReplicaId>)> {
        let Some(running) = &self.running else {
            return Vec::new();
        };
        let led = running.groups.iter();
        led.filter_map(|(&partition, &group)| Some((partition, running.shard.voters(group)?)))
            .collect()
    }

    pub(crate) fn considers_alive(&self, other: BrokerId) -> bool {
        let running = self.running.as_ref();
        running.is_some_and(|running| running.shard.is_node_live(other))
    }

    /// A replica's offsets, if the node is up and hosts it.
    pub(crate) fn gauges(
        &self,
        partition: TopicPartition,
        replica: ReplicaId,
    ) -> Option<ReplicaGauges> {
        let shard = &self.running.as_ref()?.shard;
        let (group, _) = shard
            .local_replica(partition)
            .filter(|(_, id)| *id == replica)?;
        shard.replica_gauges(group)
    }

    /// The high watermark of the node's replica of a partition.
    pub(crate) fn high_watermark(&self, partition: TopicPartition) -> Option<u64> {
        Some(self.served_gauges(partition)?.high_watermark)
    }

    /// The end offset and the last entry of the node's replica of a partition.
    pub(crate) fn log_end(&self, partition: TopicPartition) -> Option<(u64, (Term, LogIndex))> {
        let shard = &self.running.as_ref()?.shard;
        let (group, _) = shard.local_replica(partition)?;
        Some((
            self.served_gauges(partition)?.log_end,
            shard.log_end(group)?.last,
        ))
    }

    pub(crate) fn served_gauges(&self, partition: TopicPartition) -> Option<ReplicaGauges> {
        let running = self.running.as_ref()?;
        (running.shard).replica_gauges(*running.groups.get(&partition)?)
    }

    /// The ISR of a partition that the node leads.
    pub(crate) fn isr(&self, partition: TopicPartition) -> Vec<ReplicaId> {
        let running = self.running.as_ref();
        let isr =
            running.and_then(|process| process.shard.in_sync(*process.groups.get(&partition)?));
        isr.unwrap_or_default().to_vec()
    }

    /// Describes the node's replica of a partition, for violation reports.
    pub(crate) fn describe(&self, partition: TopicPartition) -> String {
        let id = self.id;
        let Some(running) = &self.running else {
            return format!("{id} is down");
        };
        let Some((group, replica)) = running.shard.local_replica(partition) else {
            return format!("{id} has none");
        };
        let members = running.shard.members(group);
        let epoch = running.shard.leader_epoch(group);
        let is_served = running.groups.get(&partition) == Some(&group);
        format!("{id} has {replica:?} of {members:?}, leads in {epoch:?}, serves it: {is_served}")
    }

    /// Gives the node, which is down, an empty disk.
    pub(crate) fn lose_disk(&mut self) {
        self.disk = SimDisk::new(self.random.roll());
        self.backup = None;
        self.flipped.clear();
        self.with_gaps.clear();
        self.has_flipped_journal = false;
        if let Some(profile) = &mut self.profile {
            profile.directory = random_uuid(&mut self.random);
            profile.cluster = None;
            profile.history = None;
            (profile.discarded_replica, profile.recovers_without) = (None, None);
        }
    }

    /// The folders of a topic's partitions are deleted while the node is down.
    pub(crate) fn lose_folders(&mut self, topic: &str) -> std::io::Result<()> {
        let (data, prefix) = (Path::new("/data"), format!("{topic}-"));
        for name in self.disk.list(data)? {
            if name.to_string_lossy().starts_with(&prefix) {
                self.may_start_damaged = true;
                self.disk.remove_dir_all(&data.join(name))?;
            }
        }
        self.disk.sync_dir(data)
    }

    pub(crate) fn crash(&mut self, crash: Crash) {
        self.incarnation += 1;
        self.last_replica_states = self.replica_states();
        self.retain_trusted();
        self.interrupt_save();
        self.bulk_bytes_before = self.bulk_bytes();

        // Each job in flight is performed fully, partly or not at all.
        let running = self.running.take();
        let jobs = running.map(|running| running.jobs).unwrap_or_default();
        let mut jobs: Vec<_> = jobs.into_values().collect();
        while !jobs.is_empty() {
            let count = u64::try_from(jobs.len()).expect("a length fits 64 bits");
            let at = usize::try_from(self.random.below(count)).expect("it is below a length");
            let job = jobs.swap_remove(at);
            match (self.random.below(3), crash) {
                (0, _) => {}
                (1, _) | (_, Crash::Kill) => job.perform_detached(),
                (_, Crash::PowerLoss) => {
                    self.disk.cut_power_after(self.random.below(3));
                    job.perform_detached();
                }
            }
        }

        match crash {
            Crash::Kill if !self.disk.is_off() => self.disk.restart(PowerCut::KeepsUnsynced),
            Crash::Kill | Crash::PowerLoss => {
                self.disk.crash(self.random.roll());
                if let Some(history) = self
                    .profile
                    .as_mut()
                    .and_then(|profile| profile.history.as_mut())
                {
                    history.has_stayed_mounted = false;
                }
            }
        }
    }

    /// Flushes the shard and turns its effects into outputs. If the power failed meanwhile, no
    /// output leaves the node.
    pub(crate) fn take_outputs(&mut self, at: Tick) -> Vec<Output> {
        let now = self.clock(at);
        let Some(running) = &mut self.running else {
            return Vec::new();
        };
        running.shard.flush(now);
        loop {
            let effects = running.shard.take_effects(Vec::new());
            if effects.is_empty() {
                break;
            }
            for effect in effects {
                running.apply_effect(effect, now);
            }
        }
        if self.disk.is_off() {
            return Vec::new();
        }
        std::mem::take(&mut running.outputs)
    }

    /// The process's fatal error, if it had one.
    pub(crate) fn failure(&self) -> Option<String> {
        self.running.as_ref()?.failed.clone()
    }
}

impl Running {
    fn apply_effect(&mut self, effect: Effect<SimDisk>, now: Now) {
        match effect {
            Effect::WriteBlock(job) => self.start(Job::Block(job)),
            Effect::WriteBulk(job) => self.start(Job::Bulk(job)),
            Effect::WriteStretches(job) => self.start(Job::RangeWrite(job)),
            Effect::Checkpoint(job) => self.start(Job::Checkpoint(job)),
            Effect::Grow(job) => self.start(Job::Grow(job)),
            Effect::Copy(job) => self.start(Job::Copy(job)),
            Effect::Compact(job) => self.start(Job::Compact(job)),
            Effect::Remove(paths) => self.start(Job::Remove(paths)),
            Effect::RemoveLog(removal) => self.start(Job::RemoveLog(removal)),
            Effect::Complete { ticket, result } => self.on_append_completed(ticket, result, now),
            Effect::Wake(waiter) => self.resume_fetch(waiter, now),
            Effect::LeaderChanged(_) => self.outputs.push(Output::LeaderChanged),
            Effect::InSyncChanged(_) => {}
            Effect::Beat {
                to,
                life: incarnation,
            } => self.outputs.push(Output::Heartbeat { to, incarnation }),
            Effect::Notice(text) | Effect::Warning(text) => self.outputs.push(Output::Notice(text)),
            Effect::Send {
                to,
                partition,
                message,
            } => self.outputs.push(Output::Send {
                to,
                partition,
                message,
            }),
            Effect::Failed(reason) => self.failed = Some(reason),
        }
    }

    fn start(&mut self, job: Job) {
        self.next_job += 1;
        self.jobs.insert(self.next_job, job);
        self.outputs.push(Output::JobStarted(self.next_job));
    }
}

/// Applies the retention of all replicas.
pub(crate) fn retain_all(shard: &mut Shard<SimDisk>, now: Now) {
    let groups = Vec::from_iter(shard.partitions().map(|(group, _)| group));
    shard.retain(&groups, now);
}
