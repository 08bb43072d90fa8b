//! Decides which records a drill may lose, by the three conditions of ADR 0047. It reads the logs,
//! and does not rely on what a node's guard believes.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_model::{BrokerId, TopicPartition};

use super::Drill;
use crate::node::{Crash, Numbers, SimNode};
use crate::violation::Violation;

type Record = (TopicPartition, u64);

/// The records of a drill, and where they are.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The records that a client could read at some time.
    pub(super) acknowledged: BTreeSet<Record>,
    /// Those of them that meet no condition for a loss. Every leader must have them.
    pub(super) protected: BTreeSet<Record>,
    /// What each node has, including its hidden folders. Only a fault takes a record from here, so
    /// a wrong truncation excuses nothing.
    copies: BTreeMap<BrokerId, Numbers>,
    /// The records that each restored node has lacked since its restore.
    forgotten: BTreeMap<BrokerId, BTreeSet<Record>>,
    /// The records that each node has lacked since a power loss took them from its write cache.
    unsynced: BTreeMap<BrokerId, BTreeSet<Record>>,
    /// The nodes with folders that have vanished, and have not returned.
    pub(super) hidden: BTreeSet<BrokerId>,
    /// The last number before each caching node was killed. Nothing syncs that record while its
    /// folder is hidden.
    left_in_cache: BTreeMap<BrokerId, u64>,
    /// Those of them whose nodes have lost power meanwhile.
    lost_while_hidden: BTreeMap<BrokerId, u64>,
    /// The records of topics that a sole voter has acknowledged, each with the number of a metadata
    /// record that follows the grant.
    written_alone: BTreeMap<Record, u64>,
    /// The first number that was written after each current sole voter had taken over.
    alone_from: BTreeMap<TopicPartition, u64>,
}

fn has(numbers: &Numbers, (partition, number): &Record) -> bool {
    numbers.get(partition).is_some_and(|it| it.contains(number))
}

impl Ledger {
    /// Keeps only the records protected that one of the selected replicas has. This is the first
    /// condition after a fault, and the third after an operator's decision.
    pub(super) fn rely_on(&mut self, is_selected: impl Fn(BrokerId, TopicPartition) -> bool) {
        self.protected.retain(|record| {
            let mut copies = self.copies.iter();
            copies.any(|(&node, numbers)| has(numbers, record) && is_selected(node, record.0))
        });
    }

    pub(super) fn may_lose_metadata(&self) -> bool {
        let mut unprotected = self.acknowledged.difference(&self.protected);
        unprotected.any(|&(partition, _)| partition == METADATA_PARTITION)
    }

    /// The records of a sole voter whose grant may be lost with the metadata of that time. The grant
    /// is safe while a later record of the metadata is protected.
    pub(super) fn without_grant(&self) -> Vec<Record> {
        let at_risk = self.written_alone.iter().filter(|&(_, &later)| {
            self.may_lose_metadata() && !self.protected.contains(&(METADATA_PARTITION, later))
        });
        at_risk.map(|(&record, _)| record).collect()
    }

    /// Applies the conditions to records whose remaining copies are out of reach.
    fn check_reach(&mut self, nodes: &[SimNode], logs: &BTreeMap<BrokerId, Numbers>) {
        let holders = |record: Record| {
            let copies = &self.copies;
            let holds = move |id| copies.get(&id).is_some_and(|it| has(it, &record));
            nodes.iter().filter(move |node| holds(node.id))
        };
        // The second condition: a controller without the grant lets the partner take over.
        for record in self.without_grant() {
            if holders(record).all(|node| node.replica_end(record.0).is_none()) {
                self.protected.remove(&record);
            }
        }
        // The first condition: each replica with the record has lost its cache or its files.
        for &record in self.unsynced.values().flatten() {
            let is_damaged = |node: &SimNode| {
                self.hidden.contains(&node.id)
                    && logs.get(&node.id).is_some_and(|it| !has(it, &record))
            };
            if holders(record).all(is_damaged) {
                self.protected.remove(&record);
            }
        }
    }

    /// Notes what a crash has left on a node's disk. `cached` is the number of the last write, if
    /// the node has lost its write cache.
    pub(super) fn on_stopped(&mut self, node: &mut SimNode, cached: Option<u64>) {
        let numbers = node.numbers();
        let topics = numbers.keys().filter(|&&id| id != METADATA_PARTITION);
        let last = topics.filter_map(|&id| Some((id, cached?)));
        let lost = last.filter(|record| !has(&numbers, record));
        self.unsynced.entry(node.id).or_default().extend(lost);
        self.copies.entry(node.id).or_default().extend(numbers);
        self.rely_on(|_, _| true);
    }

    /// Follows what the write cache of a crashed node keeps for replicas that it cannot open.
    pub(super) fn track_cache(&mut self, node: BrokerId, crash: Crash, last_number: u64) {
        let is_hidden = self.hidden.contains(&node);
        if matches!(crash, Crash::PowerLoss) {
            let lost = self.left_in_cache.remove(&node).filter(|_| is_hidden);
            self.lost_while_hidden
                .extend(lost.map(|number| (node, number)));
        } else if !is_hidden {
            self.left_in_cache.insert(node, last_number);
        }
    }

    /// Only now can the ledger read what a power loss has cost the replicas of a stopped node.
    pub(super) fn on_folders_returned(&mut self, node: &mut SimNode) {
        self.hidden.remove(&node.id);
        if let Some(number) = self.lost_while_hidden.remove(&node.id) {
            self.on_stopped(node, Some(number));
        }
    }

    pub(super) fn on_wiped(&mut self, node: BrokerId) {
        self.copies.remove(&node);
        self.hidden.remove(&node);
        self.forgotten.remove(&node);
        self.rely_on(|_, _| true);
    }

    pub(super) fn on_restored(&mut self, node: &mut SimNode) {
        self.copies.insert(node.id, node.numbers());
        self.forgotten.insert(node.id, self.protected.clone());
        self.rely_on(|_, _| true);
    }

    /// Notes a running node's records. If it votes although no witness has proven its restore, those
    /// that it has forgotten meet the second condition.
    fn observe(&mut self, node: &SimNode, numbers: &Numbers) {
        let copies = self.copies.entry(node.id).or_default();
        for (&partition, numbers) in numbers {
            copies.entry(partition).or_default().extend(numbers);
        }
        if let Some(unsynced) = self.unsynced.get_mut(&node.id) {
            unsynced.retain(|record| !has(numbers, record));
        }
        let Some(forgotten) = self.forgotten.get_mut(&node.id) else {
            return;
        };
        forgotten.retain(|record| !has(numbers, record));
        let votes = |id| node.replica_end(id).is_some_and(|end| !end.is_restrained);
        if !node.has_proof() {
            (self.protected).retain(|record| !(forgotten.contains(record) && votes(record.0)));
        }
    }
}

impl Drill {
    /// Checks that each partition's leader has the protected records, and notes the new ones.
    pub(super) fn audit(&mut self) -> Result<(), Violation> {
        let mut logs = BTreeMap::new();
        for node in self.world.nodes.iter_mut().filter(|node| node.is_up()) {
            let numbers = node.numbers();
            self.ledger.observe(node, &numbers);
            logs.insert(node.id, numbers);
        }

        self.ledger.check_reach(&self.world.nodes, &logs);

        let serving = self.serving();
        for &partition in &self.partitions {
            let alone_from = self.ledger.alone_from.remove(&partition);
            let Some(leader) = self.world.leader_among(&serving, partition) else {
                continue;
            };
            let mut protected = self.ledger.protected.iter().filter(|it| it.0 == partition);
            if let Some((_, number)) = protected.find(|record| !has(&logs[&leader], record)) {
                let rule = "a record is lost only under the three conditions";
                let detail = format!("{leader} leads {partition} without record {number}");
                return Err(Violation::new(rule, detail));
            }
            let end = self.world.node(leader).replica_end(partition);
            let is_alone =
                partition != METADATA_PARTITION && end.is_some_and(|it| it.voters.len() == 1);
            // A sole voter also commits the records that were pending before its grant.
            let alone_from = is_alone.then(|| alone_from.unwrap_or(self.last_number + 1));
            (self.ledger.alone_from).extend(alone_from.map(|first| (partition, first)));
            for number in self.world.node(leader).readable_numbers(partition) {
                if self.ledger.acknowledged.insert((partition, number)) {
                    self.ledger.protected.insert((partition, number));
                    let alone = alone_from.map(|first| ((partition, number), number.max(first)));
                    self.ledger.written_alone.extend(alone);
                }
            }
        }
        Ok(())
    }
}
