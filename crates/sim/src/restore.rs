//! Stale disks: a node is restarted from an older copy of its own.
//!
//! It has forgotten entries that it acknowledged. As the manual demands, it returns only once the other replicas have them. Until it
//! has caught up, no other disk is lost and no reassignment starts. The copy is never from a time as the metadata log's only voter.

use std::collections::BTreeMap;

use thalweg_model::{BrokerId, LeaderEpoch, LogIndex, Term, Tick, TopicPartition};

use crate::node::{Crash, SimNode};
use crate::world::{Event, World};

/// How long a node stays down for the others to catch up. After that it starts with its own disk.
const DOWN_US_MAX: u64 = 3_000_000;

/// A restore in progress.
#[derive(Debug)]
pub(crate) struct Restore {
    node: BrokerId,
    /// None once it has the older disk.
    down_until: Option<Tick>,
    /// The term that each of its replicas had reached. A leader of an earlier one may not know what the node has acknowledged.
    terms: BTreeMap<TopicPartition, LeaderEpoch>,
    /// The end offset and last entry of each of its partitions, from the first leader that was seen in this stage. The high watermark
    /// would leave out records whose acknowledgements are still on their way.
    goals: BTreeMap<TopicPartition, (u64, (Term, LogIndex))>,
}

impl World {
    /// Copies a node's disk, or begins to restore the copy.
    pub(crate) fn back_up_or_restore(&mut self, id: BrokerId) {
        if self.node(id).start_is_planned || self.restore.is_some() || !self.has_quorum_without(id)
        {
            return;
        }
        let now = self.schedule.now();
        if !self.node(id).has_backup() {
            self.down(id, Crash::Kill);
            self.trace.note(now, || format!("{id} is backed up"));
            return self.node(id).back_up();
        }
        if !self.may_lose_disk(id) {
            return;
        }
        let terms = self.node(id).terms();
        self.stop(id, Crash::Kill);
        self.restore = Some(Restore {
            node: id,
            terms,
            down_until: Some(Tick(now.0 + DOWN_US_MAX)),
            goals: BTreeMap::new(),
        });
    }

    pub(crate) fn is_being_restored(&self, id: BrokerId) -> bool {
        self.restore.as_ref().is_some_and(|of| of.node == id)
    }

    pub(crate) fn continue_restore(&mut self, id: BrokerId) {
        let Some(mut restore) = self.restore.take_if(|restore| restore.node == id) else {
            return;
        };
        let (now, is_reached) = (self.schedule.now(), self.reaches_goals(&mut restore));
        match restore.down_until {
            None if is_reached => return,
            Some(_) if is_reached => {
                self.trace.note(now, || format!("{id} is restored"));
                self.directory.lose_sole_replicas(id);
                self.node(id).restore();
                self.schedule.after(0, Event::Start(id));
                self.restores += 1;
                restore.down_until = None;
                restore.goals.clear();
            }
            Some(end) if now >= end => return self.schedule.after(0, Event::Start(id)),
            Some(_) | None => {}
        }
        self.restore = Some(restore);
    }

    /// Whether the other replicas of the node's partitions have caught up; after the restore, its own too.
    fn reaches_goals(&mut self, restore: &mut Restore) -> bool {
        let (id, is_down) = (restore.node, restore.down_until.is_some());
        let mut partitions = self.directory.partitions();
        partitions.extend(self.directory.metadata());
        let mut is_reached = is_down || self.node(id).applied().is_some();
        for partition in partitions {
            let mut nodes = self.directory.nodes_of(partition);
            if !nodes.contains(&id) || nodes == [id] {
                continue;
            }
            nodes.retain(|&node| !is_down || node != id);
            let leaders = self.nodes.iter().filter_map(|node| {
                let (epoch, _) = node.in_sync_of(partition)?;
                Some((epoch, node.log_end(partition)?))
            });
            let term = restore.terms.get(&partition).copied();
            let Some((_, end)) = leaders.max().filter(|&(epoch, _)| Some(epoch) >= term) else {
                is_reached = false;
                continue;
            };
            let (offset, entry) = *restore.goals.entry(partition).or_insert(end);
            let has_all = |node: &SimNode| {
                node.high_watermark(partition) >= Some(offset)
                    && (node.log_end(partition)).is_some_and(|(_, last)| last >= entry)
            };
            is_reached &= !self.directory.unsettled().contains(&partition)
                && nodes.into_iter().all(|node| has_all(self.node(node)));
        }
        is_reached
    }
}
