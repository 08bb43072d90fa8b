//! Older records that are kept elsewhere, too. The leader's shell copies them and says so here; an entry that takes no offset tells every
//! replica, and what is committed is the truth: whoever leads next goes on from there, and no replica gives a file up before.

use bytes::{Buf, BufMut};
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{ReadError, Tier, TierCopy, TierList};
use thalweg_model::{LeaderEpoch, Offset, TopicPartition};

use crate::partition::Replica;
use crate::{AccessError, Marks, Shard};

/// What changes of that which is kept elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierChange {
    /// It is this from here on.
    Is(Tier),
    /// Nothing that this list names is part of the log any more, which begins with what the replicas have.
    Ended(TierList),
}

/// A partition of which older records are or are to be kept elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierStatus {
    /// The topic's name.
    pub topic_name: String,
    /// Which partition.
    pub partition: TopicPartition,
    /// What is kept elsewhere.
    pub tier: Option<Tier>,
    /// The partition's marks.
    pub marks: Marks,
    /// The epoch in which this replica leads and serves, if it does.
    pub leads_in: Option<LeaderEpoch>,
    /// Whether more is to be copied.
    pub is_copied: bool,
    /// Bytes of those that are only here.
    pub waiting_bytes: u64,
}

impl TierChange {
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        match self {
            Self::Is(tier) => {
                out.put_u8(1);
                tier.encode(out);
            }
            Self::Ended(list) => {
                out.put_u8(0);
                out.put_i32(list.epoch.value());
                out.put_u32(list.number);
            }
        }
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        match bytes.try_get_u8().ok()? {
            0 => Some(Self::Ended(TierList {
                epoch: LeaderEpoch::from_wire(bytes.try_get_i32().ok()?)?,
                number: bytes.try_get_u32().ok()?,
            })),
            1 => Tier::decode(&mut bytes).map(Self::Is),
            _unknown => None,
        }
    }
}

impl<D: Disk> Shard<D> {
    /// The partitions of which something is kept elsewhere, or is to be. Those whose settings are not known are left out.
    pub fn tiered(&self) -> impl Iterator<Item = GroupId> {
        let replicas = self.replicas.values().filter(|of| of.is_configured);
        let tiered = replicas.filter(|replica| {
            replica.log.config().tiering.is_some() || replica.log.tier().is_some()
        });
        tiered.map(|replica| replica.id)
    }

    /// What is kept elsewhere of a partition, as this replica knows it; none if the partition is not here.
    ///
    /// # Panics
    /// A leader serves before it has applied the entries of earlier epochs. Its sweep would delete live objects.
    #[must_use]
    pub fn tier(&self, group: GroupId) -> Option<TierStatus> {
        let replica = self.replicas.get(&group)?;
        let log = &replica.log;
        if let (Some(leader), Some(told)) = (replica.serving(), replica.told.front()) {
            assert!(
                told.index >= leader.first_entry,
                "a serving leader has applied all entries of earlier epochs"
            );
        }
        Some(TierStatus {
            topic_name: replica.spec.topic_name.clone(),
            partition: replica.spec.topic_partition(),
            tier: log.tier().copied(),
            marks: replica.marks(),
            leads_in: replica.serving().map(|leader| leader.epoch),
            is_copied: log.config().tiering.is_some(),
            waiting_bytes: replica.bytes_to_tier(),
        })
    }

    /// Bytes that are to be copied elsewhere and are only here.
    #[must_use]
    pub fn bytes_to_tier(&self) -> u64 {
        let replicas = self.replicas.values();
        let copied = replicas.filter(|replica| replica.log.config().tiering.is_some());
        copied.map(Replica::bytes_to_tier).sum()
    }

    /// The next records of a partition that are to be copied elsewhere; see [`PartitionLog::next_to_tier`].
    ///
    /// [`PartitionLog::next_to_tier`]: thalweg_log::PartitionLog::next_to_tier
    ///
    /// # Errors
    /// The partition is not led here in this epoch, or the disk failed.
    ///
    /// # Panics
    /// Never: a partition that has marks exists.
    pub fn next_to_tier(
        &mut self,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<Option<TierCopy<D::File>>, AccessError> {
        let stable = self.marks(group, Some(epoch))?.last_stable;
        let replica = self.replicas.get_mut(&group);
        let replica = replica.expect("its marks were just read");
        Ok(replica.log.next_to_tier(stable)?)
    }

    /// Proposes what is kept elsewhere from here on, and the log's start with it. It holds when [`Self::tier`] says so, and never if another
    /// replica leads before.
    ///
    /// # Errors
    /// The partition is not led here in this epoch.
    ///
    /// # Panics
    /// Never: a partition that has marks exists.
    pub fn change_tier(
        &mut self,
        group: GroupId,
        epoch: LeaderEpoch,
        (change, log_start): (TierChange, Offset),
    ) -> Result<(), AccessError> {
        self.marks(group, Some(epoch))?;
        let replica = self.replicas.get_mut(&group);
        let replica = replica.expect("its marks were just read");
        let told = replica.tell(log_start, Some(change));
        told.ok_or(AccessError::NotLeader)?;
        self.awaken(group);
        self.work(group);
        Ok(())
    }
}

impl<D: Disk> Replica<D> {
    fn bytes_to_tier(&self) -> u64 {
        let copied = self.log.tier().map_or(Offset::ZERO, |tier| tier.end);
        let segments = self.log.segments();
        let waiting = segments.filter(|segment| segment.next_offset > copied);
        waiting.map(|segment| segment.bytes).sum()
    }

    /// Applies committed changes in order. Skipping an `Ended` would leave a gap between the next list and the local log.
    pub(crate) fn follow_tier(
        &mut self,
        changes: &[(TierChange, Offset)],
    ) -> Result<(), ReadError> {
        for &(change, log_start) in changes {
            let known = self.log.tier().map(|tier| tier.list);
            match change {
                TierChange::Is(tier) => self.log.set_tier(Some(tier), log_start)?,
                TierChange::Ended(list) if known.is_some_and(|known| known <= list) => {
                    self.log.set_tier(None, log_start)?;
                }
                TierChange::Ended(_) => {}
            }
        }
        Ok(())
    }
}
