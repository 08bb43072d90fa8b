//! Protects the records of a node that was *bypassed*: others have voted while it was absent,
//! although their disks may have been old (ADR 0047).
//!
//! The bypassed node is their witness. If it proves a rollback when it returns, they tell it, and
//! it keeps every record that their logs lack.

use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Tick};
use thalweg_replica::{Conflicts, Shard};

use super::give_up::RETURN_MS;
use super::{Guard, RESPONSE_TIMEOUT_MS, Status};

impl Guard {
    /// What the replicas do with records that their leaders lack. The caller passes it to the
    /// shard before each [`Self::act`].
    #[must_use]
    pub fn conflicts(&self, now: Tick) -> Conflicts {
        let is_undecided = self
            .bypassed_by
            .values()
            .any(|at| now < at.after_ms(RESPONSE_TIMEOUT_MS));
        if self.history.keeps_conflicts {
            Conflicts::Keep
        } else if self.awaits_responders(now) || is_undecided {
            Conflicts::Postpone
        } else {
            Conflicts::Truncate
        }
    }

    /// The nodes that have bypassed this one, and still await its report as a witness.
    pub(crate) fn awaiting_report(&self) -> impl Iterator<Item = BrokerId> {
        self.bypassed_by.keys().copied()
    }

    /// Whether a node has sent its log ends, and has yet to send its status.
    pub(super) fn awaits_responders(&self, now: Tick) -> bool {
        self.responders.iter().any(|(node, since)| {
            !self.has_status_from(*node) && now < since.after_ms(RESPONSE_TIMEOUT_MS)
        })
    }

    /// Notes that a replica votes without the absent nodes.
    pub(super) fn bypass_absent<D: Disk>(&mut self, shard: &Shard<D>) {
        let is_proven = self.history.is_rolled_back();
        for node in self.history.known_nodes() {
            if !self.has_status_from(node) || is_proven && !shard.is_node_live(node) {
                *self.history.bypassed.entry(node.0).or_default() |= is_proven;
            }
        }
    }

    /// Whether the next start will keep conflicting records too.
    pub(super) fn has_saved_keeping(&self) -> bool {
        let durable = self.saving.as_ref().filter(|_| !self.is_saving);
        durable.is_some_and(|(saved, _)| saved.keeps_conflicts)
    }

    pub(super) fn compare_bypass(&mut self, from: BrokerId, status: &Status, now: Tick) {
        if status.keeps_conflicts {
            self.history.bypassed.remove(&from.0);
        }
        self.bypassed_by.remove(&from);
        match status.bypass {
            Some(true) => {
                self.history.keeps_conflicts = true;
                self.return_ends = now.after_ms(RETURN_MS);
            }
            Some(false) => self.bypassed_by.extend([(from, now)]),
            None => {}
        }
    }
}
