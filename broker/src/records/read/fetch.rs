//! A consumer's read of one partition, without waiting.

use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_model::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use thalweg_replica::{AccessError, Isolation, Marks, Read, ReadRequest};

use super::{Reader, remote_read};
use crate::cluster::TopicRoute;
use crate::tiered::TierReadRequest;

/// A consumer's fetch parameters for one partition.
#[derive(Debug)]
pub(crate) struct PartitionFetch<'a> {
    pub(crate) route: &'a TopicRoute,
    pub(crate) partition: PartitionIndex,
    pub(crate) group: GroupId,
    /// `None` if the client sent a negative offset.
    pub(crate) from: Option<Offset>,
    pub(crate) bytes_max: usize,
    /// Return the first batch even if it exceeds `bytes_max`.
    pub(crate) at_least_one: bool,
    pub(crate) isolation: Isolation,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
    /// The consumer's rack. With one, a follower may serve the read.
    pub(crate) rack: Option<&'a str>,
    /// Response memory is exhausted: return file ranges only.
    pub(crate) from_files: bool,
    /// The connection sends file ranges without copying them.
    pub(crate) has_sendfile: bool,
}

/// The result of a [`PartitionFetch`].
#[derive(Debug)]
pub(crate) enum FetchOutcome {
    /// The available records, possibly none.
    Records(Read<RealDisk>),
    /// The records have to be downloaded from tiered storage first.
    Download(Marks, TierReadRequest),
    /// The consumer should read from this replica in its rack.
    PreferredReplica(Marks, BrokerId),
    /// The consumer's log diverges after this epoch and end offset.
    Diverged(Marks, LeaderEpoch, Offset),
}

impl Reader {
    /// Reads what is available now. For a view it returns only the offsets; [`Self::open_view`]
    /// returns the records.
    pub(crate) fn fetch(&self, fetch: &PartitionFetch<'_>) -> Result<FetchOutcome, AccessError> {
        let (group, epoch, is_view) = (fetch.group, fetch.leader_epoch, fetch.route.is_view());
        // A view is computed on the leader of its source.
        let rack = fetch.rack.filter(|_| !is_view);
        let (marks, is_leader) = match self.partitions.marks(group, epoch) {
            Err(AccessError::NotLeader) if rack.is_some() => {
                (self.partitions.follower_marks(group, epoch)?, false)
            }
            marks => (marks?, true),
        };

        let from = fetch.from.ok_or(AccessError::OutOfRange(marks))?;
        let partition = TopicPartition {
            topic: fetch.route.id,
            partition: fetch.partition,
        };
        if let Some(rack) = rack.filter(|_| is_leader && from >= marks.log_start)
            && let Some(broker) = self.preferred_read_replica(partition, group, rack, from)
        {
            return Ok(FetchOutcome::PreferredReplica(marks, broker));
        }

        if let Some(last) = fetch.last_fetched_epoch {
            // An epoch that this log never had leaves no offset to go back to.
            let (found, end) = self
                .partitions
                .end_of_epoch(group, last, epoch)?
                .ok_or(AccessError::OutOfRange(marks))?;
            if found < last || end < from {
                return Ok(FetchOutcome::Diverged(marks, found, end));
            }
        }

        let request = ReadRequest {
            group,
            from,
            bytes_max: if is_view { 0 } else { fetch.bytes_max },
            at_least_one: fetch.at_least_one && !is_view,
            isolation: fetch.isolation,
            epoch,
            from_files: fetch.from_files,
        };
        let read = if is_leader {
            self.partitions.read(&request)
        } else {
            self.partitions.read_at_replica(&request)
        };

        let mut read = match read {
            // Downloaded batches would stay in memory until the client takes them.
            Err(AccessError::Elsewhere(_)) if request.bytes_max == 0 || request.from_files => {
                remote_read(&request, marks, Vec::new(), Vec::new())
            }
            Err(AccessError::Elsewhere(_)) => {
                let download = TierReadRequest::from_read(&request);
                let Some(cached) = self.tiered.read_cached(download) else {
                    return Ok(FetchOutcome::Download(marks, download));
                };
                remote_read(&request, marks, cached.batches, cached.aborted)
            }
            Ok(mut read) if fetch.has_sendfile => {
                self.partitions.prefer_extents(&request, &mut read);
                read
            }
            read => read?,
        };

        read.has_more &= !is_view;
        Ok(FetchOutcome::Records(read))
    }
}
