//! The end of a run: faults stop, the cluster must recover, and all data is read and checked.

use std::collections::BTreeSet;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_model::{BrokerId, TopicPartition};

use crate::bucket::is_volatile;
use crate::catalog::Catalog;
use crate::clients::{CommittedOffsetReader, Consumer, Producer};
use crate::node::SimNode;
use crate::run::groups;
use crate::violation::Violation;
use crate::world::World;

/// The simulated time that the cluster has to recover after the last fault.
const SETTLE_US: u64 = 120_000_000;

impl World {
    /// Heals all faults, waits for recovery, and compares the state of all nodes.
    pub(crate) fn run_final_checks(&mut self) -> Result<(), Violation> {
        self.heal();
        self.scrub()?;

        self.ending = true;
        self.wake_all();
        let deadline_us = self.schedule.now().0 + SETTLE_US;
        self.run_until_idle(deadline_us, "producers come to an end when all is healed")?;
        if self.swarm.unclean {
            let rule = "an unclean election leads to a leader";
            self.run_until_none(deadline_us, rule, Self::awaiting_election)?;
            self.swarm.unclean = false;
        }

        if self.swarm.cache_limits.is_some() {
            let rule = "a partition continues from its best log when all is healed";
            self.run_until_none(deadline_us, rule, Self::awaiting_election)?;
        }
        self.await_recovery(deadline_us)?;
        if self.flips > 0 {
            self.scrub()?;
        }
        self.await_balance()?;
        self.await_reassignments(deadline_us)?;
        self.await_complete_pairs(deadline_us)?;
        // A deposed leader that was isolated keeps responding as leader until its quorum check
        // fails.
        self.run_until_none(
            deadline_us,
            "a partition has one leader when all is healed",
            Self::with_multiple_leaders,
        )?;

        if self.swarm.production {
            self.probe_partitions()?;
            self.await_bucket_cleanup()?;
        }

        self.drain(|_, _| vec![None])?;
        // A request that was queued in a paused node may have started another reassignment.
        self.await_reassignments(deadline_us)?;
        // The final high watermarks are now known, and every replica must reach them.
        self.drain(|catalog, partition| {
            let nodes = catalog.nodes_of(partition).into_iter();
            nodes.map(Some).collect()
        })?;
        // A replica whose node was given up during those reads may still be a learner.
        self.await_reassignments(deadline_us)?;
        self.compare_groups(deadline_us)?;
        self.compare_images(deadline_us)?;
        if self.swarm.racks.is_empty() {
            self.check_failover()?;
        }

        Ok(())
    }

    /// Waits until all nodes are healthy. A node counts as degraded for a while after its disk has
    /// recovered, and a damaged replica is replaced only when the others are complete.
    fn await_recovery(&mut self, deadline_us: u64) -> Result<(), Violation> {
        let is_recovering = |world: &Self, node: &SimNode| {
            let is_replaceable = |partition| world.catalog.nodes_of(partition).len() > 1;
            node.is_degraded() || node.damaged().into_iter().any(is_replaceable)
        };
        while let Some(id) = self
            .nodes
            .iter()
            .find(|node| is_recovering(self, node))
            .map(|node| node.id)
        {
            self.run_until(self.schedule.now().0 + 50_000)?;
            if self.schedule.now().0 > deadline_us + 10 * SETTLE_US {
                return Err(Violation::new(
                    "nodes recover when all is healed",
                    format!("node {id}"),
                ));
            }
        }

        Ok(())
    }

    /// Waits until the voters that the metadata names can vote. One that has lost its disk is a
    /// learner for as long as the new disk counts as slow.
    pub(crate) fn await_complete_quorum(&mut self) -> Result<(), Violation> {
        self.run_until_none(
            self.schedule.now().0 + SETTLE_US,
            "the metadata quorum has all its voters when all is healed",
            |world| {
                let is_incomplete = world.nodes.len() > 1 && !world.has_complete_quorum();
                Vec::from_iter(is_incomplete.then_some(METADATA_PARTITION))
            },
        )
    }

    /// Waits until either of two replicas could continue alone.
    pub(crate) fn await_complete_pairs(&mut self, deadline_us: u64) -> Result<(), Violation> {
        self.run_until_none(
            deadline_us + 10 * SETTLE_US,
            "both of two replicas are in the ISR when all is healed",
            Self::incomplete_pairs,
        )
    }

    fn await_reassignments(&mut self, deadline_us: u64) -> Result<(), Violation> {
        // A log may have thousands of small segments, which are copied one after the other.
        self.run_until_none(
            deadline_us + 10 * SETTLE_US,
            "replicas are where they are to be when all is healed",
            |world| world.catalog.reassigning(),
        )
    }

    /// Writes to every partition that has not lost its only replica.
    fn probe_partitions(&mut self) -> Result<(), Violation> {
        for (number, partition) in (100..).zip(self.catalog.partitions()) {
            self.add_client(Box::new(Producer::probe(number, partition)));
        }
        let end = self.schedule.now().0 + SETTLE_US;
        self.run_until_idle(end, "a partition with a complete replica becomes writable")
    }

    fn await_bucket_cleanup(&mut self) -> Result<(), Violation> {
        // Uploads that failed before may still complete.
        self.run_until(self.schedule.now().0 + 2_000_000)?;
        let began = self.schedule.now();
        while let Some(detail) = self.bucket_mismatch() {
            self.run_until(self.schedule.now().0 + 30_000)?;
            // Uploading thousands of segments is slow, so the timeout restarts with every upload.
            if self.schedule.now().0 > began.max(self.bucket.advanced_at).0 + SETTLE_US {
                return Err(Violation::new(
                    "uploads finish and no garbage stays",
                    detail,
                ));
            }
        }
        Ok(())
    }

    /// Checks that all nodes converge on the same metadata, and that it matches the responses to
    /// operators.
    fn compare_images(&mut self, deadline_us: u64) -> Result<(), Violation> {
        while let Some(detail) = self.metadata_mismatch() {
            self.step()?;
            if self.schedule.now().0 > deadline_us + 3 * SETTLE_US {
                return Err(Violation::new("topics are what was made of them", detail));
            }
        }
        Ok(())
    }

    /// Reads the committed offsets once more, and checks each coordinator's state against the log
    /// of every replica.
    fn compare_groups(&mut self, deadline_us: u64) -> Result<(), Violation> {
        for group in groups(&self.swarm) {
            self.add_client(Box::new(CommittedOffsetReader::new(group)));
        }
        let read_deadline_us = self.schedule.now().0 + SETTLE_US;
        self.run_until_idle(
            read_deadline_us,
            "positions of groups can be read when all is healed",
        )?;
        let rule = "a coordinator has what its log says, as every replica has it";
        while let Some(detail) = self.group_state_mismatch() {
            self.step()?;
            if self.schedule.now().0 > deadline_us + 2 * SETTLE_US {
                return Err(Violation::new(rule, detail));
            }
        }
        Ok(())
    }

    fn group_state_mismatch(&mut self) -> Option<String> {
        for partition in self.catalog.offsets_partitions() {
            let nodes = self.nodes.iter();
            let mut coordinator =
                nodes.filter_map(|node| node.group_state_from_coordinator(partition));
            let Some(stored) = coordinator.next().cloned() else {
                return Some(format!("{partition} has no coordinator"));
            };
            let replicas = self.catalog.nodes_of(partition);
            for id in replicas {
                if self.node(id).group_state_from_log(partition).as_ref() != Some(&stored) {
                    return Some(format!("{partition}: {id} has other records"));
                }
            }
        }
        None
    }

    /// Reads every partition to its end from the nodes that `from` returns. `None` means the
    /// leader.
    fn drain(
        &mut self,
        from: fn(&Catalog, TopicPartition) -> Vec<Option<BrokerId>>,
    ) -> Result<(), Violation> {
        let mut readers = Vec::new();
        for partition in self.catalog.partitions() {
            for node in from(&self.catalog, partition) {
                let reader = self.add_client(Box::new(Consumer::draining(partition, node)));
                self.recorder.begin_final_read(reader, self.schedule.now());
                readers.push((reader, partition));
            }
        }

        let deadline_us = self.schedule.now().0 + SETTLE_US;
        self.run_until_idle(deadline_us, "everything can be read when all is healed")?;
        // An earlier request may have deleted a topic only now.
        readers.retain(|&(_, partition)| self.catalog.exists(partition));
        // Histories do not model retention; `Oracle` has checked these partitions.
        readers
            .retain(|(_, partition)| self.swarm.tiering.is_none() || !is_volatile(partition.topic));

        for (reader, partition) in readers {
            let now = self.schedule.now();
            self.recorder.end_final_read(reader, partition, now);
        }

        Ok(())
    }

    /// Runs until `remaining` returns no partition. Violates `rule` if that takes beyond `end_us`.
    fn run_until_none(
        &mut self,
        end_us: u64,
        rule: &'static str,
        remaining: impl Fn(&Self) -> Vec<TopicPartition>,
    ) -> Result<(), Violation> {
        while !remaining(self).is_empty() {
            self.step()?;
            if self.schedule.now().0 > end_us {
                let remaining = remaining(self).into_iter();
                let remaining = remaining.map(|partition| self.describe(partition));
                return Err(Violation::new(
                    rule,
                    remaining.collect::<Vec<_>>().join("; "),
                ));
            }
        }
        Ok(())
    }

    fn describe(&self, partition: TopicPartition) -> String {
        let nodes = self.nodes.iter().map(|node| node.describe(partition));
        format!("{partition}: {}", nodes.collect::<Vec<_>>().join(", "))
    }

    /// Partitions that several nodes claim to lead, in different epochs.
    fn with_multiple_leaders(&self) -> Vec<TopicPartition> {
        let mut led = BTreeSet::new();
        let all = self.nodes.iter().flat_map(SimNode::led_partitions);
        all.map(|(partition, _)| partition)
            .filter(|&partition| !led.insert(partition))
            .collect()
    }

    pub(crate) fn run_until_idle(
        &mut self,
        end_us: u64,
        rule: &'static str,
    ) -> Result<(), Violation> {
        while self
            .clients
            .values()
            .any(|client| client.pending_work().is_some())
        {
            self.step()?;
            if self.schedule.now().0 > end_us {
                let waiting = self
                    .clients
                    .values()
                    .filter_map(|client| client.pending_work());
                let partitions = self.catalog.partitions().into_iter();
                let detail = waiting.chain(partitions.map(|partition| self.describe(partition)));
                return Err(Violation::new(rule, detail.collect::<Vec<_>>().join("; ")));
            }
        }
        Ok(())
    }

    fn wake_all(&mut self) {
        for client in self.clients.keys().copied().collect::<Vec<_>>() {
            self.wake(client, 0);
        }
    }
}
