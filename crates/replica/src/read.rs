//! The read path: serves fetches from memory or as file extents, and looks up offsets.

use std::path::PathBuf;

use bytes::Bytes;
use thalweg_consensus::Role as RaftRole;
use thalweg_log::disk::cached_only::may_wait;
use thalweg_log::disk::{Disk, DiskFile};
use thalweg_log::limits::COPIED_READ_BYTES_MAX;
use thalweg_log::partition::{Extent, ReadError as LogReadError, TimestampedOffset};
use thalweg_log::producers::ProducerStates;
use thalweg_log::{AbortedTxn, GroupId, PartitionLog};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};

use crate::Shard;
use crate::limits::REBUILDS_PER_READ_MAX;
use crate::partition::Replica;

/// The isolation level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Everything committed by the group: up to the high watermark.
    Uncommitted,
    /// Up to the first open transaction: up to the last stable offset.
    Committed,
}

/// One partition of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The partition.
    pub group: GroupId,
    /// Offset of the first record wanted.
    pub from: Offset,
    /// Most bytes to return.
    pub bytes_max: usize,
    /// Return the first batch even if it is larger than that (KIP-74).
    pub at_least_one: bool,
    /// The isolation level.
    pub isolation: Isolation,
    /// The epoch that the reader believes to be current.
    pub epoch: Option<LeaderEpoch>,
    /// Return file extents instead of cached bytes, because a slow reader would keep those from
    /// being freed.
    pub from_files: bool,
}

/// A part of a read, in order.
#[derive(Clone, Debug)]
pub enum Piece<D: Disk> {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a segment file.
    Extent(Extent<D::File>),
}

/// The offsets that every response about a partition carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The log start offset.
    pub log_start: Offset,
    /// The first offset on this node. It is above the log start if older records are only in the
    /// remote tier.
    pub local_start: Offset,
    /// Offset after the last committed record.
    pub high_watermark: Offset,
    /// Offset of the first record of an open transaction, else the high watermark.
    pub last_stable: Offset,
}

/// The result of a read.
#[derive(Debug)]
pub struct Read<D: Disk> {
    /// Whole batches, the first of which contains the requested offset.
    pub pieces: Vec<Piece<D>>,
    /// For `read_committed`: the aborted transactions with a record in these batches, in the order
    /// of their markers. The consumer skips their records.
    pub aborted: Vec<AbortedTxn>,
    /// The partition's offsets.
    pub marks: Marks,
    /// More records are readable, but they did not fit or are in another file.
    pub has_more: bool,
}

/// Why a partition cannot be accessed on this shard.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// This shard holds no such partition.
    #[error("this node has no replica of the partition")]
    UnknownPartition,
    /// Another replica leads.
    #[error("this replica does not lead the partition")]
    NotLeader,
    /// The reader's leader epoch is older than the current one.
    #[error("the leader epoch is fenced; the current one is {current}")]
    FencedEpoch {
        /// The current epoch.
        current: LeaderEpoch,
    },
    /// The reader's leader epoch is newer than this replica's.
    #[error("the leader epoch is not known here yet; the current one is {current}")]
    UnknownEpoch {
        /// The current epoch.
        current: LeaderEpoch,
    },
    /// The offset is not in the log.
    #[error("the offset is outside the log")]
    OutOfRange(Marks),
    /// The offset is only in the remote tier.
    #[error("the offset is in tiered storage")]
    Elsewhere(Marks),
    /// Stored bytes could not be read.
    #[error(transparent)]
    Log(#[from] LogReadError),
}

/// The offset that a ListOffsets request looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetTarget {
    /// The log start offset.
    Earliest,
    /// The first offset whose record is on this node.
    EarliestHere,
    /// The last offset in the remote tier.
    LatestElsewhere,
    /// The first offset that is not yet uploaded to the remote tier.
    NextElsewhere,
    /// The high watermark or the last stable offset, by isolation level.
    Latest,
    /// The record with the highest timestamp.
    MaxTimestamp,
    /// The first record with this timestamp or a later one.
    Timestamp(Timestamp),
}

impl<D: Disk> Shard<D> {
    /// The aborted transactions with a record in `from..up_to`, for a caller that kept the batches
    /// of an earlier read.
    ///
    /// # Errors
    /// The partition is not led here, or its index cannot be read.
    pub fn aborted(
        &self,
        group: GroupId,
        from: Offset,
        up_to: Offset,
    ) -> Result<Vec<AbortedTxn>, AccessError> {
        let replica = self.leader(group, None)?;
        let aborted = replica.log.aborted_transactions(from, up_to);
        Ok(aborted.map_err(LogReadError::from)?)
    }

    fn leader(
        &self,
        group: GroupId,
        epoch: Option<LeaderEpoch>,
    ) -> Result<&Replica<D>, AccessError> {
        let replica = self
            .replicas
            .get(&group)
            .ok_or(AccessError::UnknownPartition)?;
        let leader = replica.serving().ok_or(AccessError::NotLeader)?;
        check_epoch(epoch, leader.epoch)?;
        Ok(replica)
    }

    /// The leader replica, mutable because a read may need records that are not yet in its file.
    fn leader_mut(
        &mut self,
        group: GroupId,
        epoch: Option<LeaderEpoch>,
    ) -> Result<&mut Replica<D>, AccessError> {
        self.leader(group, epoch)?;
        Ok(self.replicas.get_mut(&group).expect("it was just found"))
    }

    /// Reads whole batches, starting with the one that contains the offset.
    ///
    /// # Errors
    /// The partition is not led here in the request's epoch, or the offset is outside the log.
    pub fn read(&mut self, request: &ReadRequest) -> Result<Read<D>, AccessError> {
        self.leader(request.group, request.epoch)?;
        self.read_at_replica(request)
    }

    /// Like [`Self::read`], but on a leader or a follower, up to the replica's own high watermark.
    /// The epoch is not checked.
    ///
    /// # Errors
    /// The partition is not here, the offset is outside this replica's log, or that log may have
    /// records that an unclean election has discarded.
    pub fn read_at_replica(&mut self, request: &ReadRequest) -> Result<Read<D>, AccessError> {
        let replica = self.replicas.get_mut(&request.group);
        let replica = replica.ok_or(AccessError::UnknownPartition)?;
        if replica.may_have_discarded_records() {
            return Err(AccessError::NotLeader);
        }

        let mut read = replica.read_committed(request);
        let mut retries = 0..REBUILDS_PER_READ_MAX;
        while retries.next().is_some()
            && self.rebuild_files_of(request.group)
            && matches!(read, Err(AccessError::Log(_)))
            && let Some(replica) = self.replicas.get_mut(&request.group)
        {
            read = replica.read_committed(request);
        }
        if let Err(AccessError::Log(error)) = &read {
            self.note_read_error(request.group, error);
        }
        read
    }

    /// Replaces the batches that a read has just taken from the tail cache with file extents, as
    /// far as they are in the page cache, if that is at least `bytes_min`. A caller that uses
    /// `sendfile` then copies none of them. The bytes stay the same, and nothing is written.
    pub fn prefer_extents(&mut self, request: &ReadRequest, read: &mut Read<D>, bytes_min: u64) {
        if let Some(replica) = self.replicas.get_mut(&request.group)
            && !self.disk.is_short_of_files()
            && let Some((batches, extents)) =
                replica.cached_extents(request.from, &read.pieces, bytes_min)
        {
            read.pieces
                .splice(..batches, extents.into_iter().map(Piece::Extent));
        }
    }

    /// The offsets of a partition that this replica leads.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn marks(&self, group: GroupId, epoch: Option<LeaderEpoch>) -> Result<Marks, AccessError> {
        Ok(self.leader(group, epoch)?.marks())
    }

    /// As [`Self::marks`], without the records that write caching has acknowledged and that a power
    /// loss could still remove.
    ///
    /// # Errors
    /// The partition is not led here.
    pub fn synced_marks(&self, group: GroupId) -> Result<Marks, AccessError> {
        Ok(self.leader(group, None)?.synced_marks())
    }

    /// The offsets of a partition as a follower knows them. [`Self::read_at_replica`] returns only
    /// committed records there, but may lack the newest.
    ///
    /// # Errors
    /// The partition is not here, this replica knows no leader, the reader's epoch differs, or the
    /// log may have records that an unclean election has discarded.
    pub fn follower_marks(
        &self,
        group: GroupId,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Marks, AccessError> {
        let replica = self.replicas.get(&group);
        let replica = replica.ok_or(AccessError::UnknownPartition)?;
        let RaftRole::Follower { leader: Some(_) } = replica.group.role() else {
            return Err(AccessError::NotLeader);
        };
        if replica.may_have_discarded_records() {
            return Err(AccessError::NotLeader);
        }
        check_epoch(epoch, LeaderEpoch::from(replica.group.term()))?;
        Ok(replica.marks())
    }

    /// Finds an offset; none if no record qualifies. The epoch is that of the record's batch, or
    /// the current one for the end.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn find_offset(
        &mut self,
        group: GroupId,
        target: OffsetTarget,
        isolation: Isolation,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<FoundOffset>, AccessError> {
        let replica = self.leader_mut(group, epoch)?;
        let marks = replica.marks();
        let up_to = match isolation {
            Isolation::Committed if !defect::is_on(Defect::TimeSearchSeesOpen) => marks.last_stable,
            Isolation::Uncommitted | Isolation::Committed => marks.high_watermark,
        };

        let end_epoch = replica.serving().map(|leader| leader.epoch);
        let log = &mut replica.log;
        let stamped = |found: TimestampedOffset| (found.timestamp, found.offset);
        let found = match target {
            OffsetTarget::Earliest => Some((Timestamp::NONE, marks.log_start)),
            OffsetTarget::EarliestHere => Some((Timestamp::NONE, marks.local_start)),
            OffsetTarget::LatestElsewhere => log
                .tier()
                .and_then(|tier| Offset::from_wire(tier.end.value() - 1))
                .map(|last| (Timestamp::NONE, last)),
            OffsetTarget::NextElsewhere => {
                let copied = log.tier().map(|tier| tier.end);
                let next = copied.or_else(|| log.config().tiering.map(|_| marks.local_start));
                next.map(|next| (Timestamp::NONE, next.max(marks.log_start)))
            }
            OffsetTarget::Latest => {
                return Ok(Some(FoundOffset {
                    timestamp: Timestamp::NONE,
                    offset: up_to,
                    epoch: end_epoch,
                }));
            }
            OffsetTarget::MaxTimestamp => log.max_timestamp(up_to)?.map(stamped),
            OffsetTarget::Timestamp(at) => log.offset_for_timestamp(at, up_to)?.map(stamped),
        };

        Ok(found.map(|(timestamp, offset)| FoundOffset::new(log, timestamp, offset)))
    }

    /// Bytes of a partition's batches on this node's disk.
    #[must_use]
    pub fn size_bytes(&self, group: GroupId) -> Option<u64> {
        self.replicas
            .get(&group)
            .map(|replica| replica.log.size_bytes())
    }

    /// A partition's directory.
    #[must_use]
    pub fn log_dir(&self, group: GroupId) -> Option<PathBuf> {
        let replica = self.replicas.get(&group)?;
        Some(self.config.dir.join(&replica.dir))
    }

    /// The idempotent producers that a partition remembers.
    ///
    /// # Errors
    /// The partition is not led here.
    ///
    /// # Panics
    /// Never: a partition that has marks exists.
    pub fn producers(&self, group: GroupId) -> Result<&ProducerStates, AccessError> {
        self.marks(group, None)?;
        let replica = self.replicas.get(&group).expect("its marks were just read");
        Ok(replica.log.producers())
    }

    /// Returns the largest epoch in this leader's log that is at most `requested`, and its end
    /// offset.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn end_of_epoch(
        &self,
        group: GroupId,
        requested: LeaderEpoch,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<(LeaderEpoch, Offset)>, AccessError> {
        let replica = self.leader(group, epoch)?;
        let current = replica.serving().map(|leader| leader.epoch);
        if current == Some(requested) {
            return Ok(Some((requested, replica.log.log_end())));
        }
        Ok(replica
            .log
            .end_of_epoch(requested)
            .map(|found| (found.epoch, found.end)))
    }
}

fn check_epoch(requested: Option<LeaderEpoch>, current: LeaderEpoch) -> Result<(), AccessError> {
    match requested {
        Some(epoch) if epoch < current => Err(AccessError::FencedEpoch { current }),
        Some(epoch) if epoch > current => Err(AccessError::UnknownEpoch { current }),
        Some(_) | None => Ok(()),
    }
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// The record's timestamp; none for the ends of the log.
    pub timestamp: Timestamp,
    /// The offset.
    pub offset: Offset,
    /// The epoch in which it was written.
    pub epoch: Option<LeaderEpoch>,
}

impl FoundOffset {
    fn new<D: Disk>(log: &PartitionLog<D>, timestamp: Timestamp, offset: Offset) -> Self {
        Self {
            timestamp,
            offset,
            epoch: log.epochs().at(offset),
        }
    }
}

impl<D: Disk> Replica<D> {
    /// The offsets that clients see. Only the high watermark counts records that are not synced yet.
    pub(crate) fn marks(&self) -> Marks {
        let marks = self.synced_marks();
        let cached = self.serving().map(|leader| leader.cached.end());
        Marks {
            high_watermark: marks.high_watermark.max(cached.unwrap_or_default()),
            ..marks
        }
    }

    pub(crate) fn synced_marks(&self) -> Marks {
        let early = defect::is_on(Defect::HighWatermarkTooEarly);
        let early = if early {
            self.durable_end
        } else {
            Offset::ZERO
        };
        Marks {
            log_start: self.log.log_start(),
            local_start: self.log.local_start(),
            high_watermark: self.high_watermark.max(early),
            last_stable: self.last_stable_offset().max(early),
        }
    }

    fn read_committed(&mut self, request: &ReadRequest) -> Result<Read<D>, AccessError> {
        let marks = self.marks();
        if request.from < marks.log_start || request.from > self.log.log_end() {
            return Err(AccessError::OutOfRange(marks));
        }
        if request.from < marks.local_start {
            return Err(AccessError::Elsewhere(marks));
        }

        let up_to = match request.isolation {
            Isolation::Uncommitted => marks.high_watermark,
            Isolation::Committed => marks.last_stable,
        };
        let up_to = if defect::is_on(Defect::ReadBeyondHighWatermark) {
            self.log.log_end()
        } else {
            up_to
        };
        if request.from >= up_to {
            return Ok(Read {
                pieces: Vec::new(),
                aborted: Vec::new(),
                marks,
                has_more: false,
            });
        }

        let (pieces, next) = self.read_pieces(request, up_to)?;
        let aborted = match request.isolation {
            Isolation::Uncommitted => Vec::new(),
            Isolation::Committed => {
                let aborted = self.log.aborted_transactions(request.from, next);
                aborted.map_err(LogReadError::from)?
            }
        };

        Ok(Read {
            pieces,
            aborted,
            marks,
            has_more: next < up_to,
        })
    }

    /// How many leading `pieces` are worth sending from the page cache, and their extents.
    fn cached_extents(
        &mut self,
        from: Offset,
        pieces: &[Piece<D>],
        bytes_min: u64,
    ) -> Option<(usize, Vec<Extent<D::File>>)> {
        let mut ends = pieces.iter().scan(0, |end, piece| match piece {
            Piece::Bytes(bytes) => {
                *end += bytes.len() as u64;
                Some(*end)
            }
            Piece::Extent(_) => None,
        });
        let bytes = ends.clone().last()?;
        let written_end = self
            .log
            .unwritten_from()
            .unwrap_or_else(|| self.log.log_end());
        if bytes < bytes_min || from >= written_end {
            return None;
        }

        // After an error, the copy in memory still serves the reader.
        let read = self.log.read(from, bytes, written_end, false).ok()?;
        let last = ends.position(|end| end == read.bytes)?;
        (read.bytes >= bytes_min).then_some((last + 1, read.extents))
    }

    /// The batches, and the offset after them.
    fn read_pieces(
        &mut self,
        request: &ReadRequest,
        up_to: Offset,
    ) -> Result<(Vec<Piece<D>>, Offset), AccessError> {
        let (from, at_least_one) = (request.from, request.at_least_one);
        if !request.from_files
            && let Some((pieces, next)) =
                self.tail.read(from, up_to, request.bytes_max, at_least_one)
        {
            return Ok((pieces.into_iter().map(Piece::Bytes).collect(), next));
        }

        // An extent keeps its file open until the client has received it.
        let must_copy = self.log.is_short_of_files();
        let mut bytes_max = u64::try_from(request.bytes_max).expect("a size in memory fits");
        if must_copy {
            if request.from_files && !at_least_one {
                return Ok((Vec::new(), from)); // Memory is short too.
            }
            bytes_max = bytes_max.min(COPIED_READ_BYTES_MAX);
        }

        let read = if request.from_files {
            self.log.read(from, bytes_max, up_to, at_least_one)?
        } else {
            (self.log).read_without_writing(from, bytes_max, up_to, at_least_one)?
        };
        let waiting = read.waiting.into_iter().map(Piece::Bytes);
        let stored = read.extents.into_iter().map(|extent| {
            let copy = must_copy.then(|| copy_of(&extent)).flatten();
            copy.map_or(Piece::Extent(extent), Piece::Bytes)
        });
        Ok((waiting.chain(stored).collect(), read.next))
    }
}

/// Reads and verifies an extent. After a failure the caller gets the extent, and reports its damage
/// as usual.
fn copy_of(extent: &Extent<impl DiskFile>) -> Option<Bytes> {
    let mut bytes = vec![0; usize::try_from(extent.length).ok()?];
    extent
        .file
        .read_exact_at(&mut bytes, extent.position)
        .ok()?;
    may_wait(|| extent.verify()).ok()?;
    Some(bytes.into())
}
