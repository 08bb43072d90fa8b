//! Unclean elections (ADR 0036): only records that the elected replica lacks are lost.
//!
//! The controller elects as it does with `unclean.leader.election.enable`. The discarded replicas
//! keep serving until their nodes have applied the election, so the partition is suspended for
//! clients meanwhile. Then the records that the elected replica's disk lacked are removed from the
//! oracle, and all checks apply again.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::remains;
use thalweg_cluster::unclean::Survival;
use thalweg_log::disk::SimDisk;
use thalweg_metadata::image::{MetadataImage, UncleanLeader};
use thalweg_model::{BrokerId, LeaderEpoch, Tick, TopicPartition};
use thalweg_replica::{LogEnd, SalvageJob, Shard};

use crate::node::SimNode;
use crate::oracle::ReplicaContents;
use crate::violation::Violation;
use crate::world::{Event, World};

/// How long a partition has no leader before the controller acts: `broker.session.timeout.ms`.
const OFFLINE_US: u64 = 600_000;

/// The maximum time for which the surviving replica is isolated before the others fail.
const LAG_US_MAX: u64 = 1_500_000;

/// The elections of a run.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// Since when controllers have seen partitions without a leader.
    offline: BTreeMap<(BrokerId, TopicPartition), Tick>,
    /// The last election of each partition.
    last: BTreeMap<TopicPartition, UncleanLeader>,
    /// When each partition was suspended, and the contents of every replica elected since.
    suspended: BTreeMap<TopicPartition, (Tick, Vec<ReplicaContents>)>,
    /// What a scenario has left readable in the damaged replica of each node.
    pub(crate) salvageable: BTreeMap<BrokerId, ReplicaContents>,
    /// The partitions whose election is to keep the records of a learner, and must lose none.
    for_learners: BTreeSet<TopicPartition>,
    pub(crate) count: u64,
    /// Acknowledged batches that elected replicas lacked.
    pub(crate) batches_lost: u64,
}

impl World {
    /// One replica of a partition falls behind, and then the nodes of all others fail.
    pub(crate) fn break_quorum(&mut self, all: &[BrokerId]) {
        let partition = self.random.pick(&self.catalog.partitions()).copied();
        let mut nodes = partition.map_or_else(Vec::new, |chosen| self.catalog.nodes_of(chosen));
        let Some(&survivor) = self.random.pick(&nodes) else {
            return;
        };
        nodes.retain(|&node| node != survivor);

        let now = self.schedule.now();
        self.trace.note(now, || format!("{survivor} is cut off"));
        self.network.isolate(survivor, all);
        let delay = self.random.below(LAG_US_MAX);
        self.schedule.after(delay, Event::Outage(nodes));
        self.schedule.after(delay, Event::HealNetwork);
    }

    /// A controller chooses leaders for the partitions that have had none for a while. Without the
    /// setting, it does so only where an operator has to ask for that.
    pub(crate) fn elect_unclean(&mut self, id: BrokerId) {
        let partitions = match self.swarm.unclean {
            true => self.catalog.user_partitions(),
            false => self.held_by_learners(),
        };
        if !self.swarm.unclean && partitions.is_empty() {
            return;
        }
        let now = self.schedule.now();
        let Some(image) = self.node(id).image_as_controller().cloned() else {
            self.elections
                .offline
                .retain(|&(broker, _), _| broker != id);
            return;
        };

        for partition in partitions {
            let Some(assignment) = image.partition(partition) else {
                continue;
            };
            let controller = self.node(id);
            let live = assignment
                .brokers()
                .filter(|&broker| broker == id || controller.considers_alive(broker));
            let live: Vec<_> = live.collect();
            let ends = live
                .iter()
                .map(|&broker| (broker, self.node(broker).replica_end(partition)));
            let ends: Vec<_> = ends.collect();
            if ends.iter().flat_map(|(_, end)| end).any(|end| end.leads) {
                self.elections.offline.remove(&(id, partition));
                continue;
            }

            let since = *self.elections.offline.entry((id, partition)).or_insert(now);
            if now.0 < since.0 + OFFLINE_US || !live.iter().all(|&broker| self.node(broker).is_up())
            {
                continue;
            }
            self.elections.offline.remove(&(id, partition));
            if !self.swarm.unclean {
                self.elections.for_learners.insert(partition);
            }
            self.hold_election(id, &image, partition, &ends);
        }
    }

    /// The controller `id` elects a leader among the live brokers' `ends`, unless they are a quorum.
    pub(crate) fn hold_election(
        &mut self,
        id: BrokerId,
        image: &MetadataImage,
        partition: TopicPartition,
        ends: &[(BrokerId, Option<LogEnd>)],
    ) {
        let now = self.schedule.now();
        let reports = ends
            .iter()
            .map(|&(broker, _)| Some((broker, self.node(broker).inspect(image, partition)?)));
        if let Some(reports) = reports.collect::<Option<Vec<_>>>()
            && let Some(assignment) = image.partition(partition)
            && let Some((choice, survival)) =
                remains::choose((partition, assignment), ends, &reports)
            && survival != Survival::Quorum
        {
            self.trace
                .note(now, || format!("{id} chooses {choice:?} of {ends:?}"));
            self.node(id).elect_unclean(choice, now);
        }
    }

    /// Performs a node's salvage, with the records that the nodes which it reaches lend it.
    pub(crate) fn salvage(&mut self, id: BrokerId, job: SalvageJob<SimDisk>) {
        let (partition, mut live) = (job.partition(), Vec::from_iter(self.view_of(id).live));
        live.retain(|&node| node != id);
        let number_at = |node| {
            let image = self.nodes[Self::index(node)].image()?;
            Some(image.partition(partition)?.reassignment_number())
        };
        let salvaged = job.perform(&live, &|node, wanted| {
            // A broker refuses too, because it lends a replica only after that was discarded.
            if number_at(node).is_some_and(|number| Some(number) < number_at(id)) {
                return Err(std::io::Error::other("its metadata is behind"));
            }
            let lender = self.nodes[Self::index(node)].lender(partition);
            lender.map_or_else(|| Ok(Vec::new()), |lender| lender.lend(wanted))
        });
        self.oracle.note_salvage(partition);
        // A batch that a kept folder has lost, or that has a flipped bit there, is a gap too.
        let node = &self.nodes[Self::index(id)];
        if let Some(elected) = self.elections.last.get(&partition)
            && (node.with_gaps.contains(&partition) || node.has_flipped_folder(partition))
        {
            let epoch = LeaderEpoch::from(elected.term);
            self.oracle.allow_gaps_before(partition, epoch);
        }
        self.node(id).on_salvaged(salvaged);
    }

    /// Suspends the partitions that have a new unclean election in the newest metadata image.
    pub(crate) fn note_elections(&mut self) {
        let (now, image) = (self.schedule.now(), self.catalog.image.clone());
        for partition in self.catalog.user_partitions() {
            let assignment = image.partition(partition);
            let Some((assignment, elected)) =
                assignment.and_then(|assigned| Some((assigned, assigned.unclean?)))
            else {
                continue;
            };
            let before = self.elections.last.insert(partition, elected);
            if before.is_some_and(|before| before.term == elected.term) {
                continue;
            }

            self.elections.count += 1;
            self.trace
                .note(now, || format!("{partition} has elected {elected:?}"));
            self.forget_catch_up_target(partition);
            self.recorder.exclude(partition);
            let replica = assignment
                .replicas
                .iter()
                .find(|candidate| candidate.id == elected.replica);
            let contents = replica.and_then(|winner| {
                let salvageable = self.elections.salvageable.get(&winner.broker).cloned();
                salvageable.or_else(|| {
                    // What a flipped bit costs is unknown, also if its replica is salvaged.
                    let node = self.node(winner.broker);
                    let contents = node.durable_contents(partition, winner.id);
                    contents.filter(|_| !node.has_open_flip(partition))
                })
            });
            let Some(contents) = contents else {
                self.catalog.mark_lost(partition);
                continue;
            };

            self.catalog.suspend(partition);
            let (since, all) = self.elections.suspended.entry(partition).or_default();
            *since = now;
            all.push(contents);
        }
    }

    /// Notes that a node or its backup loses unsynced writes. A log that an election has discarded
    /// is not synced before its deletion, and the next election may salvage it.
    pub(crate) fn note_gaps_of_discarded_logs(&mut self, id: BrokerId) {
        let node = &mut self.nodes[Self::index(id)];
        if node.shard().is_none_or(Shard::has_pending_removals) {
            node.with_gaps.extend(self.elections.last.keys());
        }
    }

    /// The suspended partitions whose elected replica is on this node.
    pub(crate) fn elected_on(&self, id: BrokerId) -> Vec<TopicPartition> {
        let suspended = self.elections.suspended.keys().copied();
        let is_on_node = |partition: &TopicPartition| {
            let assignment = self.catalog.image.partition(*partition);
            assignment.is_some_and(|assignment| {
                let elected = assignment.unclean.map(|election| election.replica);
                let mut replicas = assignment.replicas.iter();
                replicas.any(|replica| Some(replica.id) == elected && replica.broker == id)
            })
        };
        suspended.filter(is_on_node).collect()
    }

    /// Resumes the suspended partitions that are now served only by their new replicas.
    pub(crate) fn resume_partitions(&mut self) -> Result<(), Violation> {
        let now = self.schedule.now();
        for (partition, (since, all)) in std::mem::take(&mut self.elections.suspended) {
            if !self.catalog.user_partitions().contains(&partition) {
                continue;
            }
            // By then every client has received its responses or timed out, and has run another
            // step.
            let is_quiet = now.0 > since.0 + self.swarm.call_timeout_us + 300_000;
            if !is_quiet || !self.has_new_replicas_only(partition) {
                self.elections.suspended.insert(partition, (since, all));
                continue;
            }

            let lost = all
                .iter()
                .map(|contents| self.oracle.keep_only(partition, contents));
            let lost: u64 = lost.sum();
            self.elections.batches_lost += lost;
            self.trace.note(now, || {
                format!("{partition} continues without {lost} acknowledged batches")
            });
            if lost > 0 && self.elections.for_learners.contains(&partition) {
                let rule = "the election of a restored voter's learner loses nothing";
                return Err(Violation::new(rule, format!("{partition}: {lost} batches")));
            }
            self.catalog.resume(partition);
        }
        Ok(())
    }

    fn has_new_replicas_only(&self, partition: TopicPartition) -> bool {
        let elected = self.elections.last[&partition];
        let knows = |node: &SimNode| {
            let assignment = node.image().and_then(|image| image.partition(partition));
            let known = assignment.and_then(|assigned| assigned.unclean);
            node.applied().is_none() || known.is_some_and(|election| election.term == elected.term)
        };
        let mut leaders = self
            .nodes
            .iter()
            .filter_map(|node| node.epoch_and_isr_size(partition));
        leaders.any(|(epoch, _)| epoch >= LeaderEpoch::from(elected.term))
            && self.nodes.iter().all(knows)
    }

    /// The partitions that are suspended, or may yet have an election.
    pub(crate) fn awaiting_election(&self) -> Vec<TopicPartition> {
        let mut partitions = self.catalog.user_partitions();
        partitions.retain(|&partition| {
            !self.catalog.exists(partition)
                || self
                    .nodes
                    .iter()
                    .all(|at| at.epoch_and_isr_size(partition).is_none())
        });
        partitions
    }
}
