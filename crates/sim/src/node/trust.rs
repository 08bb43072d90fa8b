//! Records when a node lets a replica vote without a complete survey, which the check of the second
//! condition of ADR 0047 needs.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;

use thalweg_cluster::metadata_log::{METADATA_PARTITION, node_of};
use thalweg_model::{BrokerId, TopicPartition};

use super::{Running, SimNode};

/// The nodes that were in contact at each of some votes without a complete survey. It is `None` before
/// the first one.
#[derive(Debug, Default)]
pub(super) struct Contacts(Option<BTreeSet<BrokerId>>);

impl Contacts {
    fn add_vote(&mut self, present: &BTreeSet<BrokerId>) {
        let always = self.0.get_or_insert_with(|| present.clone());
        always.retain(|node| present.contains(node));
    }

    fn has_missed(&self, node: BrokerId) -> bool {
        self.0.as_ref().is_some_and(|it| !it.contains(&node))
    }
}

impl SimNode {
    /// The nodes that this node had reached when it let a replica vote, assuming that the replica
    /// was not rolled back. `None` if it made no such assumption.
    pub(crate) fn trusted_after(&self, partition: TopicPartition) -> Option<&BTreeSet<BrokerId>> {
        let driver = self
            .running
            .as_ref()
            .and_then(|process| process.recovery.as_ref());
        let current = driver.and_then(|state| Some(&state.trusted.get(&partition)?.0));
        self.trusted_before.get(&partition).or(current)
    }

    /// Whether any replica has ever voted without `node`. The partition does not matter, because a
    /// bypassed node keeps the conflicts of all its replicas, and its backups remember that.
    pub(crate) fn has_bypassed(&self, node: BrokerId) -> bool {
        let driver = self.running.as_ref().and_then(|it| it.recovery.as_ref());
        self.contacts_before.has_missed(node)
            || driver.is_some_and(|it| it.contacts.has_missed(node))
    }

    /// Whether the metadata quorum still counts a replica that this node has replaced, as it does
    /// after a restore to before it had joined. That voter is as lost as a wiped disk.
    pub(crate) fn replaces_own_voter(&self) -> bool {
        self.replica_end(METADATA_PARTITION).is_some_and(|end| {
            let is_own = |&voter| node_of(voter, BrokerId(-1)) == self.id;
            end.is_learner && end.voters.iter().any(is_own)
        })
    }

    pub(crate) fn was_restored(&self) -> bool {
        self.profile.as_ref().is_some_and(|it| it.was_restored)
    }

    /// Forgets earlier assumptions, because they do not apply to the next rollback.
    pub(super) fn forget_trusted(&mut self) {
        self.trusted_before.clear();
        if let Some(driver) = self
            .running
            .as_mut()
            .and_then(|process| process.recovery.as_mut())
        {
            driver.trusted.clear();
        }
    }

    /// Keeps an assumption across a crash if the replica has since stored an entry of a newer term,
    /// because that entry can win elections after the restart too.
    pub(super) fn retain_trusted(&mut self) {
        let Some(Running {
            shard,
            recovery: Some(driver),
            ..
        }) = &self.running
        else {
            return;
        };

        for (&partition, (reached, last_term)) in &driver.trusted {
            let end = shard
                .local_replica(partition)
                .and_then(|(group, _)| shard.log_end(group));
            if end.map(|end| end.last.0) > *last_term {
                let kept = self.trusted_before.entry(partition);
                kept.or_insert_with(|| reached.clone());
            }
        }
        // The history file names the bypassed nodes, whatever the replica has stored.
        if let Some(present) = &driver.contacts.0 {
            self.contacts_before.add_vote(present);
        }
    }
}

impl Running {
    pub(super) fn note_trusted(&mut self) {
        let Some(driver) = &mut self.recovery else {
            return;
        };
        // A backup from before the metadata had other voters lets the node lead it without them.
        let metadata = self.shard.local_replica(METADATA_PARTITION);
        if driver.has_proof
            && let Some(end) = metadata.and_then(|(group, _)| self.shard.log_end(group))
            && end.voters == [end.replica]
        {
            driver.contacts.add_vote(&BTreeSet::new());
        }
        for group in driver.machine.guard().trusted() {
            if let Some(partition) = self.shard.partition_of(group)
                && let Entry::Vacant(entry) = driver.trusted.entry(partition)
            {
                let last_term = self.shard.log_end(group).map(|end| end.last.0);
                entry.insert((driver.reached.clone(), last_term));
                // After a proven rollback, the guard also bypasses a node that has gone silent again.
                let mut live = driver.reached.clone();
                live.retain(|&node| self.shard.is_node_live(node));
                driver.contacts.add_vote(&live);
            }
        }
    }
}
