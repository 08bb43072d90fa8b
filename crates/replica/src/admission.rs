//! What clients' records need on each way into a log: enough replicas in sync, disk space, and
//! memory for their producers.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::ProducerId;

use crate::partition::Replica;
use crate::{Acks, AppendError, Shard};

impl<D: Disk> Shard<D> {
    /// Checks that a partition takes records of these producers now. Every append of clients'
    /// records does that, so a caller needs it only to avoid work on records that would be refused.
    ///
    /// The caller answers duplicates first, and keeps a producer's later batches from overtaking a
    /// refused one. A partition that is not served here passes, because its append is refused.
    ///
    /// # Errors
    /// The error that a client's append would get.
    pub fn admit(
        &mut self,
        group: GroupId,
        acks: Acks,
        producers: impl IntoIterator<Item = ProducerId>,
    ) -> Result<(), AppendError> {
        let served = self
            .replicas
            .get(&group)
            .filter(|it| it.serving().is_some());
        let Some(replica) = served else {
            return Ok(());
        };
        replica.check_in_sync(acks)?;
        self.check_space(group)?;

        let limit = &mut self.producer_limit;
        let is_new = |id| replica.log.producers().current(id).is_none();
        if producers.into_iter().any(is_new)
            && limit.is_full(replica, self.disk.thresholds(), self.replicas.len())
        {
            limit.totals.refused += 1;
            return Err(AppendError::Overloaded);
        }
        Ok(())
    }

    pub(crate) fn check_space(&self, group: GroupId) -> Result<(), AppendError> {
        if self.rejects_producers(group) {
            return Err(AppendError::Write("the disk is full".to_owned()));
        }
        Ok(())
    }
}

impl<D: Disk> Replica<D> {
    /// Checks that this replica leads, with enough others in sync for an append with these `acks`.
    pub(crate) fn check_in_sync(&self, acks: Acks) -> Result<(), AppendError> {
        let leader = self.serving().ok_or(AppendError::NotLeader)?;
        // A sole replica does not track an ISR.
        let in_sync = leader.in_sync.replicas.len().max(1);
        if acks == Acks::All && in_sync < self.spec.min_insync_replicas {
            return Err(AppendError::NotEnoughReplicas);
        }
        Ok(())
    }
}
