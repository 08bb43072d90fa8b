//! Records when a node lets a replica vote without a complete survey, which the check of the second
//! condition of ADR 0047 needs.

use std::collections::BTreeSet;

use thalweg_model::{BrokerId, TopicPartition};

use super::{Running, SimNode};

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

    /// The nodes that this node had reached, for each assumption since its disk was last restored.
    fn all_trusted(&self) -> impl Iterator<Item = &BTreeSet<BrokerId>> {
        let driver = self.running.as_ref().and_then(|it| it.recovery.as_ref());
        let current = driver.into_iter().flat_map(|it| it.trusted.values());
        current.map(|it| &it.0).chain(&self.all_trusted_before)
    }

    /// Remembers the current assumptions, because a backup stores the nodes that they have bypassed.
    pub(crate) fn note_trusted_in_backup(&mut self) {
        let trusted: Vec<_> = self.all_trusted().cloned().collect();
        self.trusted_in_backup = trusted;
    }

    /// Whether any replica has voted without `node`, since its restore or before its backup. The
    /// partition does not matter, because a bypassed node keeps the conflicts of all its replicas.
    pub(crate) fn has_bypassed(&self, node: BrokerId) -> bool {
        let mut votes = self.all_trusted().chain(&self.trusted_in_backup);
        votes.any(|it| !it.contains(&node))
    }

    /// Forgets earlier assumptions, because they do not apply to the next rollback.
    pub(super) fn forget_trusted(&mut self) {
        self.trusted_before.clear();
        self.all_trusted_before.clear();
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
                self.all_trusted_before.push(reached.clone());
            }
        }
    }
}

impl Running {
    pub(super) fn note_trusted(&mut self) {
        let Some(driver) = &mut self.recovery else {
            return;
        };
        for group in driver.machine.guard().trusted() {
            if let Some(partition) = self.shard.partition_of(group) {
                let last_term = self.shard.log_end(group).map(|end| end.last.0);
                let trusted = driver.trusted.entry(partition);
                trusted.or_insert_with(|| (driver.reached.clone(), last_term));
            }
        }
    }
}
