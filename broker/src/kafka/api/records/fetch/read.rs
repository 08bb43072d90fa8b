//! Reads the partitions of a fetch once, without waiting for new records.

use std::rc::Rc;

use thalweg_log::disk::cached_only::{Attempts, Miss};
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use thalweg_replica::{AccessError, Isolation, Marks};
use thalweg_wire::Str;
use thalweg_wire::fetch::{FetchedPartition, Piece};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_response::{AbortedTransaction, EpochEndOffset, Removals};

use super::Fetch;
use super::requested::{RequestedPartition, TopicKey};
use crate::cluster::TopicRoute;
use crate::errors;
use crate::kafka::KafkaApi;
use crate::kafka::api::permission::Rights;
use crate::limits::PARTITIONS_FROM_FILES_MAX;
use crate::metrics::Traffic;
use crate::net::piece::{FileExtent, from_read, into_read, memory};
use crate::partition::lookups::load;
use crate::records::read::fetch::{FetchOutcome, PartitionFetch};
use crate::records::read::is_private;
use crate::scheduler::turns::is_turn_over;
use crate::task::pause;
use crate::tiered::TierReadRequest;

/// First version that names topics by id.
const TOPIC_ID_FROM: i16 = 13;

/// A pass looks at the clock once for this many partitions.
const PARTITIONS_PER_STEP: usize = 64;

/// The limits and options of a fetch.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    pub(super) bytes_max: usize,
    /// The level that the client has asked for.
    pub(super) isolation: Isolation,
    /// The client copies the log, so that level also applies to a table.
    every_batch: bool,
    by_id: bool,
    /// The client wants to know what compaction has removed, and no records.
    only_removals: bool,
    /// The client's rack, if given, which allows a follower to serve the fetch.
    rack: Option<Str>,
    /// The client's permissions, or `None` if it is unrestricted.
    pub(super) rights: Option<Rights>,
    /// The connection sends file ranges without copying them.
    pub(super) has_sendfile: bool,
}

impl Limits {
    pub(super) fn new(request: &FetchRequest, kafka: &KafkaApi, version: i16) -> Self {
        let requested = usize::try_from(request.max_bytes).unwrap_or(0);
        let isolation = if request.isolation_level == 1 {
            Isolation::Committed
        } else {
            Isolation::Uncommitted
        };
        let bytes_max = requested.min(kafka.config.fetch_max_bytes());
        Self {
            bytes_max,
            isolation,
            every_batch: request.every_batch,
            by_id: version >= TOPIC_ID_FROM,
            only_removals: request.only_removals,
            rack: (!request.rack_id.is_empty()).then(|| request.rack_id.clone()),
            rights: None,
            has_sendfile: false,
        }
    }

    /// Returns the level at which the fetch reads a topic.
    pub(super) fn isolation_of(&self, kafka: &KafkaApi, route: &TopicRoute) -> Isolation {
        match self.every_batch {
            true => self.isolation,
            false => kafka.reader.isolation(route, self.isolation),
        }
    }
}

/// Looks up a partition's topic by id or name.
pub(super) fn route(
    kafka: &KafkaApi,
    requested: &RequestedPartition,
    limits: &Limits,
) -> Option<Rc<TopicRoute>> {
    if limits.by_id {
        kafka.cluster.route_by_id(requested.topic.id)
    } else {
        kafka.cluster.route(&requested.topic.name)
    }
}

/// The result of reading one partition.
#[derive(Debug)]
pub(super) struct PartitionRead {
    /// The partition, if it is one that can be waited for.
    pub(super) group: Option<GroupId>,
    pub(super) partition: FetchedPartition<FileExtent>,
    /// More records are readable than the response holds.
    has_more: bool,
    /// Records that must first be downloaded from the remote tier.
    pub(super) download: Option<TierReadRequest>,
    /// The topic's traffic counters, if the topic exists.
    pub(super) traffic: Option<Rc<Traffic>>,
    /// Whether it ends at the last stable offset.
    pub(super) is_committed: bool,
    /// The aborted transactions that the client would not skip by itself.
    withheld: Vec<AbortedTxn>,
}

impl PartitionRead {
    fn failed(partition: i32, error: ErrorCode) -> Self {
        Self {
            group: None,
            partition: FetchedPartition::failed(partition, error.code()),
            has_more: false,
            download: None,
            traffic: None,
            is_committed: false,
            withheld: Vec::new(),
        }
    }

    /// Notes the aborted transactions of a committed read, for a client that has `asked` for this level.
    pub(super) fn set_aborted(&mut self, transactions: Vec<AbortedTxn>, asked: Isolation) {
        match asked {
            Isolation::Committed => {
                self.partition.aborted_transactions = Some(aborted(&transactions));
            }
            Isolation::Uncommitted => self.withheld = transactions,
        }
    }

    /// Whether [`Self::prepare`] has anything to do.
    pub(super) fn needs_preparation(&self) -> bool {
        !self.withheld.is_empty() || self.unverified().next().is_some()
    }

    /// Makes the records ready to be sent.
    pub(super) async fn prepare(&mut self, kafka: &KafkaApi) {
        self.apply_download_failure(kafka);
        self.verify(kafka).await;
        if self.withheld.is_empty() {
            return;
        }
        let pieces = self.partition.records.drain(..).map(into_read).collect();
        let aborted = std::mem::take(&mut self.withheld);
        match kafka.reader.without_aborted(pieces, aborted).await {
            Ok(kept) => self.partition.records = kept.into_iter().map(from_read).collect(),
            Err(error) => {
                self.partition =
                    FetchedPartition::failed(self.partition.index, error.code().code());
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.partition.records.iter().map(Piece::byte_len).sum()
    }

    fn unverified(&self) -> impl Iterator<Item = &FileExtent> {
        let extents = self
            .partition
            .records
            .iter()
            .filter_map(|piece| match piece {
                Piece::Extent(extent) => Some(extent),
                Piece::Bytes(_) => None,
            });
        extents.filter(|extent| extent.0.is_unverified())
    }

    /// Verifies the stored records that have not been verified since startup, on a thread that may block on
    /// the disk. If any are corrupt, the client gets an error instead.
    async fn verify(&mut self, kafka: &KafkaApi) {
        let extents: Vec<_> = self.unverified().map(|extent| extent.0.clone()).collect();
        if extents.is_empty() || kafka.partitions.verify(self.group, extents).await {
            return;
        }
        let (index, code) = (self.partition.index, ErrorCode::KafkaStorageError.code());
        self.partition = FetchedPartition::failed(index, code);
    }

    /// Reports a failed download as an error, so that the client retries. While a download is in
    /// flight, the client gets no records and no error.
    fn apply_download_failure(&mut self, kafka: &KafkaApi) {
        let failure = self
            .download
            .and_then(|download| kafka.reader.download_failure(download));
        if let Some(code) = failure {
            self.partition = FetchedPartition::failed(self.partition.index, code.code());
        }
    }

    fn is_outdated(&self, kafka: &KafkaApi) -> bool {
        self.group.is_some_and(|group| {
            let marks = kafka.partitions.marks(group, None);
            let marks = marks.or_else(|_| kafka.partitions.follower_marks(group, None));
            !marks.is_ok_and(|marks| {
                marks.high_watermark.value() == self.partition.high_watermark
                    && marks.last_stable.value() == self.partition.last_stable_offset
            })
        })
    }

    /// Returns the partition, if another read at `offset` would find nothing until it changes.
    pub(super) fn idle_group(&self, kafka: &KafkaApi, offset: i64) -> Option<GroupId> {
        let is_idle = offset >= self.partition.last_stable_offset
            && self.partition.records.is_empty()
            && !self.cannot_wait()
            && !self.is_outdated(kafka)
            && self.unsynced_end(kafka).is_none();
        self.group.filter(|_| is_idle)
    }

    /// The end of the acknowledged records, if the read has stopped at those that are not synced yet.
    pub(super) fn unsynced_end(&self, kafka: &KafkaApi) -> Option<(GroupId, Offset)> {
        let has_unstable = self.partition.last_stable_offset < self.partition.high_watermark;
        let group = self.group.filter(|_| has_unstable && !self.has_more)?;
        Some((group, kafka.partitions.unsynced_end(group)?))
    }

    /// Whether the client is sent to another replica.
    pub(super) fn has_preferred_replica(&self) -> bool {
        self.partition.preferred_read_replica.is_some()
    }

    /// Whether the partition is unknown, or authorization denied the read. As in Kafka, the fetch
    /// still waits for the other partitions, because the client would retry in a tight loop.
    pub(super) fn is_refused(&self) -> bool {
        let codes = [
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::UnknownTopicId,
            ErrorCode::UnknownTopicOrPartition,
        ];
        codes
            .iter()
            .any(|it| it.code() == self.partition.error_code)
    }

    /// Whether the response must be sent immediately. If more records are already readable, waiting
    /// gains nothing: whole batches rarely fill a response exactly to the requested size.
    pub(super) fn cannot_wait(&self) -> bool {
        (self.partition.error_code != 0 && !self.is_refused())
            || self.partition.diverging_epoch.is_some()
            || self.has_preferred_replica()
            || self.has_more
    }
}

/// Why a pass has stopped before its last partition.
pub(super) enum Interruption {
    TurnOver,
    Uncached(Miss),
}

/// One read of the partitions, in order until the response is full.
pub(super) struct Pass {
    pub(super) found: Vec<PartitionRead>,
    bytes_left: usize,
    with_data: usize,
    /// The attempts at the next partition.
    attempts: Attempts,
    pub(super) interruption: Option<Interruption>,
    /// Whether other tasks have run since the first partition was read.
    has_waited: bool,
}

impl Pass {
    /// Reads as many partitions as it can without waiting.
    pub(super) fn begin(fetch: &Fetch) -> Self {
        let mut pass = Self {
            found: Vec::with_capacity(fetch.requested.len()),
            bytes_left: fetch.limits.bytes_max,
            with_data: 0,
            attempts: Attempts::default(),
            interruption: None,
            has_waited: false,
        };
        pass.interruption = pass.advance(fetch).err();
        pass
    }

    /// Reads the remaining partitions.
    pub(super) async fn complete(mut self, fetch: &Fetch) -> Self {
        let (mut charge, mut charged) = (None, 0);
        while let Some(interruption) = self.interruption.take() {
            let charge = charge.get_or_insert_with(|| fetch.kafka.network.response_charge());
            let pieces = self.found[charged..]
                .iter()
                .flat_map(|found| &found.partition.records);
            charge.set(charge.held() + pieces.map(memory).sum::<usize>());
            charged = self.found.len();
            self.has_waited = true;
            match interruption {
                Interruption::TurnOver => pause().await,
                Interruption::Uncached(miss) => load(miss).await,
            }
            self.interruption = self.advance(fetch).err();
        }
        self
    }

    /// Whether a partition has changed since it was read. A wait that begins now would miss that.
    pub(super) fn is_outdated(&self, kafka: &KafkaApi) -> bool {
        self.has_waited && self.found.iter().any(|it| it.is_outdated(kafka))
    }

    fn advance(&mut self, fetch: &Fetch) -> Result<(), Interruption> {
        let Fetch { kafka, limits, .. } = fetch;
        // Removals are offsets, like those of ListOffsets. A source that may only write asks for them.
        let operation = if limits.only_removals {
            Operation::Describe
        } else {
            Operation::Read
        };
        // A topic's partitions are adjacent, so they share one ACL check.
        let mut last_checked: Option<(&TopicKey, bool)> = None;
        for (count, requested) in (1_usize..).zip(&fetch.requested[self.found.len()..]) {
            if count.is_multiple_of(PARTITIONS_PER_STEP) && is_turn_over() {
                return Err(Interruption::TurnOver);
            }
            let topic = &requested.topic;
            let is_allowed = match (&limits.rights, last_checked) {
                (None, _) => true,
                (Some(_), Some((last, is_allowed))) if last == topic => is_allowed,
                (Some(rights), _) => rights.topic_by_name_or_id(operation, &topic.name, topic.id),
            };
            last_checked = Some((topic, is_allowed));
            if !is_allowed {
                self.found.push(denied(requested));
                continue;
            }

            let found =
                read_partition(kafka, requested, limits, self).map_err(Interruption::Uncached)?;
            self.attempts = Attempts::default();
            let bytes = found.bytes();
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            self.with_data += usize::from(bytes > 0);
            if self.with_data >= PARTITIONS_FROM_FILES_MAX && kafka.network.is_short_of_memory() {
                self.bytes_left = 0;
            }
            self.found.push(found);
        }
        Ok(())
    }
}

fn denied(requested: &RequestedPartition) -> PartitionRead {
    let mut found = PartitionRead::failed(
        requested.partition.partition,
        ErrorCode::TopicAuthorizationFailed,
    );
    found.partition.aborted_transactions = Some(Vec::new());
    found
}

fn read_partition(
    kafka: &Rc<KafkaApi>,
    requested: &RequestedPartition,
    limits: &Limits,
    pass: &mut Pass,
) -> Result<PartitionRead, Miss> {
    let request = &requested.partition;
    let route = route(kafka, requested, limits);
    let failed = |error: ErrorCode| PartitionRead {
        traffic: route.as_ref().map(|route| Rc::clone(&route.traffic)),
        ..PartitionRead::failed(request.partition, error)
    };
    let unknown = |error: ErrorCode| {
        let mut found = failed(error);
        // An empty list rather than null, for a partition that was never read.
        found.partition.aborted_transactions = Some(Vec::new());
        Ok(found)
    };

    let Some(route) = &route else {
        return unknown(if limits.by_id {
            ErrorCode::UnknownTopicId
        } else {
            ErrorCode::UnknownTopicOrPartition
        });
    };
    if is_private(route) {
        return Ok(denied(requested));
    }
    let group = match route.local_group(request.partition) {
        Ok(group) => group,
        Err(ErrorCode::UnknownTopicOrPartition) => {
            return unknown(ErrorCode::UnknownTopicOrPartition);
        }
        Err(error) => return Ok(failed(error)),
    };
    if limits.only_removals {
        let mut found = failed(ErrorCode::NotLeaderOrFollower);
        if let Some(removals) = removals(kafka, group) {
            (found.partition.error_code, found.partition.removals) = (0, Some(removals.into()));
        }
        return Ok(found);
    }

    let fetch = PartitionFetch {
        route,
        partition: PartitionIndex(request.partition),
        group,
        from: Offset::from_wire(request.fetch_offset),
        bytes_max: pass
            .bytes_left
            .min(usize::try_from(request.partition_max_bytes).unwrap_or(0)),
        at_least_one: pass.with_data == 0,
        isolation: limits.isolation_of(kafka, route),
        leader_epoch: LeaderEpoch::from_wire(request.current_leader_epoch),
        last_fetched_epoch: LeaderEpoch::from_wire(request.last_fetched_epoch),
        rack: limits.rack.as_deref(),
        from_files: kafka.network.is_short_of_memory(),
        has_sendfile: limits.has_sendfile,
    };

    Ok(match pass.attempts.run(|| kafka.reader.fetch(&fetch))? {
        Ok(outcome) => from_outcome(&fetch, outcome, limits.isolation),
        Err(error) => {
            if let AccessError::Log(cause) = &error {
                tracing::error!(topic = %route.name, partition = request.partition, %cause,
                    "stored records cannot be read");
            }
            failed(errors::access(&error))
        }
    })
}

/// What compaction has removed from a partition, if this node leads it.
fn removals(kafka: &KafkaApi, group: GroupId) -> Option<Removals> {
    let removals = kafka.partitions.removals(group)?;
    Some(Removals {
        leader_epoch: kafka.partitions.leader_epoch(group)?.value(),
        rewritten_until: removals.rewritten_until.value(),
        unknown_until: removals.unknown_until.value(),
        tombstones_until: removals.tombstones_until.value(),
        keyless_until: removals.keyless_until.value(),
    })
}

/// The result of a read in the form of the response.
fn from_outcome(
    fetch: &PartitionFetch<'_>,
    outcome: FetchOutcome,
    asked: Isolation,
) -> PartitionRead {
    let mut found = PartitionRead {
        group: Some(fetch.group),
        partition: FetchedPartition::failed(fetch.partition.0, 0),
        has_more: false,
        download: None,
        traffic: Some(Rc::clone(&fetch.route.traffic)),
        is_committed: fetch.isolation == Isolation::Committed,
        withheld: Vec::new(),
    };
    let watermarks = match outcome {
        FetchOutcome::Records(read) => {
            found.set_aborted(read.aborted, asked);
            found.partition.records = read.pieces.into_iter().map(from_read).collect();
            found.has_more = read.has_more;
            read.marks
        }
        FetchOutcome::Download(watermarks, pending) => {
            found.set_aborted(Vec::new(), asked);
            found.download = Some(pending);
            watermarks
        }
        FetchOutcome::PreferredReplica(watermarks, broker) => {
            found.partition.preferred_read_replica = Some(broker.0);
            watermarks
        }
        FetchOutcome::Diverged(watermarks, epoch, end) => {
            found.partition.diverging_epoch = Some(EpochEndOffset {
                epoch: epoch.value(),
                end_offset: end.value(),
            });
            watermarks
        }
    };
    set_watermarks(&mut found.partition, &watermarks);
    found
}

/// Converts aborted transactions for the response.
fn aborted(transactions: &[AbortedTxn]) -> Vec<AbortedTransaction> {
    let listed = transactions.iter().map(|txn| AbortedTransaction {
        producer_id: txn.producer.0,
        first_offset: txn.first.value(),
    });
    listed.collect()
}

fn set_watermarks(partition: &mut FetchedPartition<FileExtent>, watermarks: &Marks) {
    partition.high_watermark = watermarks.high_watermark.value();
    partition.last_stable_offset = watermarks.last_stable.value();
    partition.log_start_offset = watermarks.log_start.value();
}
