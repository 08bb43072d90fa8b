//! One pass over a fetch's partitions.

use std::rc::Rc;

use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use thalweg_replica::{AccessError, Isolation, Marks, ReadRequest};
use thalweg_wire::Str;
use thalweg_wire::fetch::{FetchedPartition, Piece};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_request::FetchPartition;
use thalweg_wire::messages::fetch_response::{AbortedTransaction, EpochEndOffset};
use tokio::task::spawn_blocking;

use super::session::{TopicKey, Wanted};
use crate::api::permission::May;
use crate::cluster::TopicRoute;
use crate::errors;
use crate::limits::ANSWER_BYTES_MAX;
use crate::net::piece::{FileExtent, from_read};
use crate::node::Node;
use crate::observe::metrics::Traffic;
use crate::tiered::Wish;

/// First version that names topics by id.
const TOPIC_ID_FROM: i16 = 13;

/// What bounds an answer.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    pub(super) bytes_max: usize,
    pub(super) isolation: Isolation,
    by_id: bool,
    /// Where the client is, if it says so: then a replica near it may answer.
    rack: Option<Str>,
    /// What it may do, if that is not everything.
    pub(super) may: Option<May>,
}

impl Limits {
    pub(super) fn of(request: &FetchRequest, node: &Node, version: i16) -> Self {
        let asked = usize::try_from(request.max_bytes).unwrap_or(0);
        let isolation = if request.isolation_level == 1 {
            Isolation::Committed
        } else {
            Isolation::Uncommitted
        };
        let bytes_max = asked.min(node.config.fetch_max_bytes());
        Self {
            bytes_max,
            isolation,
            by_id: version >= TOPIC_ID_FROM,
            rack: (!request.rack_id.is_empty()).then(|| request.rack_id.clone()),
            may: None,
        }
    }
}

/// Where a partition's topic goes.
pub(super) fn route(node: &Node, wanted: &Wanted, limits: &Limits) -> Option<Rc<TopicRoute>> {
    if limits.by_id {
        node.cluster.route_by_id(wanted.topic.id)
    } else {
        node.cluster.route(&wanted.topic.name)
    }
}

/// What was found for one partition.
#[derive(Debug)]
pub(super) struct Found {
    /// The partition, if it is one that can be waited for.
    pub(super) group: Option<GroupId>,
    pub(super) partition: FetchedPartition<FileExtent>,
    /// The client may see more of it than this answer holds.
    has_more: bool,
    /// Records that have to be fetched from elsewhere first.
    pub(super) awaited: Option<Wish>,
    /// Where it is counted, if there is such a topic.
    pub(super) traffic: Option<Rc<Traffic>>,
}

impl Found {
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

    /// Whether it holds stored records that nobody looked at since the start.
    pub(super) fn is_unverified(&self) -> bool {
        self.unverified().next().is_some()
    }

    /// Looks at them, on a thread that may wait for the disk. Damaged ones are not served: the client
    /// gets an error in their place.
    pub(super) async fn verify(&mut self) {
        let extents: Vec<_> = self.unverified().cloned().collect();
        if extents.is_empty() {
            return;
        }
        let verified =
            spawn_blocking(move || extents.iter().try_for_each(|extent| extent.0.verify()));
        match verified.await {
            Ok(Ok(())) => return,
            Ok(Err(damage)) if damage.is_news => {
                tracing::error!(%damage, "stored records are not served");
            }
            Ok(Err(_told_before)) => {}
            Err(error) => tracing::error!(%error, "stored records were not looked at"),
        }
        let (index, code) = (self.partition.index, ErrorCode::KafkaStorageError.code());
        self.partition = FetchedPartition::failed(index, code);
    }

    /// Tells the client to come again if its records could not be fetched. While they are on their way it gets none and no error.
    pub(super) fn give_up(&mut self, node: &Node) {
        let failure = self.awaited.and_then(|wish| node.tier_failure(wish.group));
        if let Some(code) = failure {
            self.partition = FetchedPartition::failed(self.partition.index, code.code());
        }
    }

    /// Whether the client is sent to another replica.
    pub(super) fn is_nearer_elsewhere(&self) -> bool {
        self.partition.preferred_read_replica.is_some()
    }

    /// Whether the client may not read it: it would ask again without a pause if that were answered at once.
    pub(super) fn is_forbidden(&self) -> bool {
        self.partition.error_code == ErrorCode::TopicAuthorizationFailed.code()
    }

    /// Whether the client must hear of it at once. Where it can read on, waiting for more brings nothing: whole batches
    /// rarely fill an answer to the last of the bytes that it asks for.
    pub(super) fn cannot_wait(&self) -> bool {
        (self.partition.error_code != 0 && !self.is_forbidden())
            || self.partition.diverging_epoch.is_some()
            || self.is_nearer_elsewhere()
            || self.has_more
    }
}

/// Reads the partitions in order until the answer is full.
pub(super) fn all(node: &Rc<Node>, wanted: &[Wanted], limits: &Limits) -> Vec<Found> {
    let mut left = limits.bytes_max;
    let mut has_data = false;
    // Partitions of a topic stand beside each other, and are asked for together.
    let mut asked: Option<(&TopicKey, bool)> = None;
    wanted
        .iter()
        .map(|wanted| {
            let topic = &wanted.topic;
            let is_allowed = match (&limits.may, asked) {
                (None, _) => true,
                (Some(_), Some((last, is_allowed))) if last == topic => is_allowed,
                (Some(may), _) => may.named(Operation::Read, &topic.name, topic.id),
            };
            asked = Some((topic, is_allowed));
            if !is_allowed {
                let code = ErrorCode::TopicAuthorizationFailed.code();
                let mut partition = FetchedPartition::failed(wanted.partition.partition, code);
                partition.aborted_transactions = Some(Vec::new());
                return Found {
                    group: None,
                    partition,
                    has_more: false,
                    awaited: None,
                    traffic: None,
                };
            }
            let found = one(node, wanted, limits, (left, !has_data));
            let bytes = found.bytes();
            left = left.saturating_sub(bytes);
            has_data |= bytes > 0;
            found
        })
        .collect()
}

fn one(node: &Rc<Node>, wanted: &Wanted, limits: &Limits, (left, first): (usize, bool)) -> Found {
    let asked = &wanted.partition;
    let route = route(node, wanted, limits);
    let failed = |error: ErrorCode| Found {
        group: None,
        partition: FetchedPartition::failed(asked.partition, error.code()),
        has_more: false,
        awaited: None,
        traffic: route.as_ref().map(|route| Rc::clone(&route.traffic)),
    };
    let unknown = |error: ErrorCode| {
        let mut found = failed(error);
        // An empty list and not null, for a partition that was never looked at.
        found.partition.aborted_transactions = Some(Vec::new());
        found
    };
    let Some(route) = &route else {
        return unknown(if limits.by_id {
            ErrorCode::UnknownTopicId
        } else {
            ErrorCode::UnknownTopicOrPartition
        });
    };
    let group = match route.asked(asked.partition) {
        Ok(group) => group,
        Err(ErrorCode::UnknownTopicOrPartition) => {
            return unknown(ErrorCode::UnknownTopicOrPartition);
        }
        Err(error) => return failed(error),
    };
    // A view's records are not its source's: only the marks are.
    let room = if route.is_view() {
        (0, false)
    } else {
        (left, first)
    };
    match read(node, (route, group), asked, limits, room) {
        Ok((partition, more)) => Found {
            group: Some(group),
            partition,
            has_more: matches!(more, More::Here) && !route.is_view(),
            awaited: more.awaited(),
            traffic: Some(Rc::clone(&route.traffic)),
        },
        Err(error) => {
            if let AccessError::Log(cause) = &error {
                tracing::error!(topic = %route.name, partition = asked.partition, %cause,
                    "stored records cannot be read");
            }
            failed(errors::access(&error))
        }
    }
}

/// What the client may see of a partition beyond an answer.
#[derive(Clone, Copy, Debug)]
enum More {
    /// Nothing yet.
    Nothing,
    /// There is more.
    Here,
    /// There is, when it was fetched.
    Elsewhere(Wish),
}

impl More {
    fn of(has_more: bool) -> Self {
        if has_more { Self::Here } else { Self::Nothing }
    }

    fn awaited(self) -> Option<Wish> {
        match self {
            Self::Elsewhere(wish) => Some(wish),
            Self::Nothing | Self::Here => None,
        }
    }
}

/// One partition's share of the answer, and whether the client may see more of it.
fn read(
    node: &Rc<Node>,
    (route, group): (&TopicRoute, GroupId),
    asked: &FetchPartition,
    limits: &Limits,
    (left, first): (usize, bool),
) -> Result<(FetchedPartition<FileExtent>, More), AccessError> {
    let epoch = LeaderEpoch::from_wire(asked.current_leader_epoch);
    let mut partition = FetchedPartition::failed(asked.partition, 0);
    // What a view shows is made where its source is led.
    let rack = limits.rack.as_ref().filter(|_| !route.is_view());
    let (marks, is_led) = node.with_shard(|shard| match shard.marks(group, epoch) {
        Err(AccessError::NotLeader) if rack.is_some() => {
            Ok((shard.follower_marks(group, epoch)?, false))
        }
        marks => marks.map(|marks| (marks, true)),
    })?;
    set_marks(&mut partition, &marks);
    let Some(from) = Offset::from_wire(asked.fetch_offset) else {
        return Err(AccessError::OutOfRange(marks));
    };
    if let Some(rack) = rack.filter(|_| is_led && from >= marks.log_start) {
        let partition_id = TopicPartition {
            topic: route.id,
            partition: PartitionIndex(asked.partition),
        };
        let nearer = node.nearer_replica((partition_id, group), rack, from);
        if let Some(nearer) = nearer {
            partition.preferred_read_replica = Some(nearer.0);
            return Ok((partition, More::Nothing));
        }
    }
    if let Some(diverging) = diverging(node, group, asked, (from, marks))? {
        partition.diverging_epoch = Some(diverging);
        return Ok((partition, More::Nothing));
    }
    let partition_max = usize::try_from(asked.partition_max_bytes).unwrap_or(0);
    let request = ReadRequest {
        group,
        from,
        bytes_max: left.min(partition_max),
        at_least_one: first,
        isolation: limits.isolation,
        epoch,
        from_files: node.answer_bytes.get() >= ANSWER_BYTES_MAX,
    };
    let read = node.with_shard(|shard| {
        if is_led {
            shard.read(&request)
        } else {
            shard.read_at_replica(&request)
        }
    });
    let read = match read {
        Err(AccessError::Elsewhere(_)) if route.is_view() => return Ok((partition, More::Nothing)),
        Err(AccessError::Elsewhere(_)) => {
            let more = read_elsewhere(node, &request, &mut partition);
            return Ok((partition, more));
        }
        read => read?,
    };
    set_marks(&mut partition, &read.marks);
    if limits.isolation == Isolation::Committed {
        partition.aborted_transactions = Some(aborted(&read.aborted));
    }
    partition.records = read.pieces.into_iter().map(from_read).collect();
    Ok((partition, More::of(read.has_more)))
}

/// Records that are kept elsewhere, as far as they are at hand.
fn read_elsewhere(
    node: &Rc<Node>,
    request: &ReadRequest,
    partition: &mut FetchedPartition<FileExtent>,
) -> More {
    if request.isolation == Isolation::Committed {
        partition.aborted_transactions = Some(Vec::new());
    }
    // They would be in memory until the client takes them.
    if request.bytes_max == 0 || request.from_files {
        return More::Here;
    }
    let wish = Wish::of(request);
    let Some(read) = node.read_tier_now(wish) else {
        return More::Elsewhere(wish);
    };
    if request.isolation == Isolation::Committed {
        partition.aborted_transactions = Some(aborted(&read.aborted));
    }
    partition.records = read.batches.into_iter().map(Piece::Bytes).collect();
    More::Here
}

/// Aborted transactions, as the answer lists them.
pub(super) fn aborted(transactions: &[AbortedTxn]) -> Vec<AbortedTransaction> {
    let listed = transactions.iter().map(|txn| AbortedTransaction {
        producer_id: txn.producer.0,
        first_offset: txn.first.value(),
    });
    listed.collect()
}

/// Where the client's log left this one, if its last epoch ended here before its offset.
fn diverging(
    node: &Node,
    group: GroupId,
    asked: &FetchPartition,
    (from, marks): (Offset, Marks),
) -> Result<Option<EpochEndOffset>, AccessError> {
    let Some(last) = LeaderEpoch::from_wire(asked.last_fetched_epoch) else {
        return Ok(None);
    };
    let epoch = LeaderEpoch::from_wire(asked.current_leader_epoch);
    let end = node.with_shard(|shard| shard.end_of_epoch(group, last, epoch))?;
    Ok(match end {
        Some((found, end)) if found < last || end < from => Some(EpochEndOffset {
            epoch: found.value(),
            end_offset: end.value(),
        }),
        Some(_) => None,
        // An epoch that this log never had: there is no offset to go back to.
        None => return Err(AccessError::OutOfRange(marks)),
    })
}

fn set_marks(partition: &mut FetchedPartition<FileExtent>, marks: &Marks) {
    partition.high_watermark = marks.high_watermark.value();
    partition.last_stable_offset = marks.last_stable.value();
    partition.log_start_offset = marks.log_start.value();
}
