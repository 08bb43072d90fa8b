//! Fetch: reads record batches.
//!
//! Versions: 4-18
//! Behaviour: returns whole batches, starting with the one that contains the fetch offset. The
//! first batch of a response is returned even if it exceeds the limits (KIP-74). Below `min_bytes`,
//! the fetch waits for more data, a leader change or `max_wait_ms`. It reads up to the high
//! watermark; `read_committed` reads up to the last stable offset and lists the aborted
//! transactions in the response. With write caching, it first waits for the sync of the records that
//! are already acknowledged. The topic of a table has only committed records for every client.
//! - 7: sessions (KIP-227).
//! - 9: leader epochs (KIP-320).
//! - 11: a client that names its rack is redirected to a replica there if `replica.selector.class`
//!   enables it, and followers serve any client that names a rack (KIP-392).
//! - 12: `last_fetched_epoch` detects log divergence (KIP-595).
//! - 13: topic ids. A session that changes between names and ids is refused.
//! - 16: current leader hints (KIP-951).
//!
//! The HTTP API requests zero bytes to wait for records without receiving them. With the tagged
//! field `OnlyRemovals`, the worker gets what compaction has removed instead of records (ADR 0079).
//! With `EveryBatch`, a link also gets the open and aborted transactions of a table.
//!
//! Not done: a replica id is ignored, so that no client sees more than a consumer.

mod idle;
mod read;
mod requested;
pub(crate) mod session;
mod views;

use std::rc::Rc;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_model::{ErrorCode, Offset, Tick, TopicPartition};
use thalweg_replica::Isolation;
use thalweg_wire::fetch::{Fetched, FetchedPartition, FetchedTopic, Piece};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_response::{LeaderIdAndEpoch, NodeEndpoint};
use thalweg_wire::{ApiKey, Message};

use self::idle::IdlePartitions;
use self::read::{Limits, PartitionRead, Pass};
use self::requested::{LAST_PLACE, RequestedPartition};
use self::session::{FetchContext, FetchKind};
use super::new_leader::{NewLeaders, await_leaders, moved_partition};
use crate::kafka::KafkaApi;
use crate::kafka::api::permission::Rights;
use crate::kafka::api::{Api, HTTP_CLIENT_ID};
use crate::kafka::call::{Call, Client, Outcome, Reply, cannot_encode};
use crate::kafka::decode::Body;
use crate::limits::FETCH_WAIT_MAX;
use crate::net::messages::Payload;
use crate::net::piece::{self, FileExtent};
use crate::partition::wait::WaitCondition;
use crate::security::QuotaType;
use crate::tiered::TierReadRequest;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::Fetch, 4, 18, handle);

/// First version with current leader hints (KIP-951).
const NEW_LEADER_FROM: i16 = 16;

/// An in-flight fetch.
struct Fetch {
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    header: RequestHeader,
    kind: FetchKind,
    requested: Vec<RequestedPartition>,
    /// The other partitions of the session.
    idle: Option<IdlePartitions>,
    limits: Limits,
    bytes_min: usize,
    started: Tick,
    deadline: Tick,
}

fn handle(call: Call) -> Reply {
    let Call {
        kafka,
        peer,
        header,
        body,
        decoded,
        ..
    } = call;
    let request = match decoded.map(|it| it.body) {
        Some(Body::Fetch(request)) => request.map(|it| *it),
        Some(Body::Produce(..)) | None => FetchRequest::from_bytes(&body.freeze(), header.version),
    };
    let mut request = match request {
        Ok(request) => request,
        Err(error) => {
            return Reply::Now(Outcome::Close(format!("malformed Fetch request: {error}")));
        }
    };

    let now = kafka.clock.tick();
    let opened = kafka.fetch_sessions.borrow_mut().open(
        &mut request,
        header.version,
        now,
        kafka.config.fetch_sessions_max(),
        &peer.login.principal(),
    );
    let opened = match opened {
        Ok(opened) => opened,
        Err(error) => {
            let requests = &kafka.metrics.requests;
            requests.record_error(ApiKey::Fetch, error.code());
            return Reply::Now(error_response(error, &header));
        }
    };

    let wait = u64::try_from(request.max_wait_ms).unwrap_or(0);
    let wait = Duration::from_millis(wait).min(FETCH_WAIT_MAX);
    let mut limits = Limits::new(&request, &kafka, header.version);
    limits.has_sendfile = peer.has_sendfile;
    limits.rights = Rights::enforced(
        &kafka,
        &peer,
        "Fetch",
        header.version,
        header.client_id.as_deref(),
    );
    let new_idle = || {
        (opened.kind != FetchKind::Sessionless)
            .then(|| IdlePartitions::new(&kafka, &request, header.version))
    };
    let mut fetch = Fetch {
        idle: opened.idle.or_else(new_idle),
        limits,
        bytes_min: usize::try_from(request.min_bytes).unwrap_or(0),
        started: now,
        deadline: now.after(wait),
        kind: opened.kind,
        requested: opened.requested,
        header,
        peer,
        kafka,
    };

    if !request.only_removals && fetch.has_views() {
        // The readers of views refer to their partitions by position, so all stay active.
        if let Some(mut idle) = fetch.idle.take() {
            idle.wake_all(&mut fetch.requested);
        }
        for requested in &mut fetch.requested {
            requested.place = LAST_PLACE;
        }
        return Reply::later(async move {
            if fetch.kafka.partitions.has_caching() {
                fetch.include_acknowledged(Pass::begin(&fetch)).await;
            }
            fetch.serve_views().await
        });
    }

    let pass = Pass::begin(&fetch);
    let read = fetch.kafka.clock.tick();
    let elapsed = read.0 - now.0;
    fetch.kafka.metrics.fetch.read.record(elapsed);

    if pass.interruption.is_some() || !fetch.unsynced_ends(&pass).is_empty() {
        return Reply::later(fetch.resume(pass));
    }
    match fetch.assess(pass.found) {
        Ok(found)
            if found.iter().any(PartitionRead::needs_preparation)
                || !fetch.moved_partitions(&found).is_empty() =>
        {
            Reply::later(fetch.verify_and_finish(found))
        }
        Ok(found) => Reply::Now(fetch.finish(found)),
        Err(shortfall) => Reply::later(fetch.wait(shortfall, read)),
    }
}

fn error_response(error: ErrorCode, header: &RequestHeader) -> Outcome {
    let response: Fetched<FileExtent> = Fetched {
        throttle_time_ms: 0,
        error_code: error.code(),
        session_id: 0,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    };
    encode(response, header)
}

/// Leaves the encoding to the thread that sends the response.
fn encode(response: Fetched<FileExtent>, header: &RequestHeader) -> Outcome {
    /// A partition takes about this much without its records, in memory and on the wire.
    const PARTITION_BYTES: usize = 64;
    let (mut memory, mut length) = (PARTITION_BYTES, PARTITION_BYTES);
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        memory += PARTITION_BYTES + partition.records.iter().map(piece::memory).sum::<usize>();
        length += PARTITION_BYTES + partition.records.iter().map(piece::length).sum::<usize>();
    }
    let (version, id) = (header.version, header.correlation_id);
    let encode = Box::new(move || {
        let frame = response.encode(version, id).map_err(cannot_encode)?;
        Ok(frame.pieces)
    });
    Outcome::Frame(Payload::Unencoded {
        encode,
        memory,
        length,
    })
}

/// A read that found fewer than `min_bytes`, and the sources to wait on for more.
struct Shortfall {
    groups: Vec<GroupId>,
    bytes_missing: usize,
    isolation: Isolation,
    /// Records to download from the remote tier during the wait.
    downloads: Vec<TierReadRequest>,
    /// When to respond even without enough data.
    deadline: Tick,
}

impl Fetch {
    /// The partitions in which a reader of committed records has missed acknowledged ones.
    fn unsynced_ends(&self, pass: &Pass) -> Vec<(GroupId, Offset)> {
        let found = pass.found.iter().filter(|it| it.is_committed);
        found
            .filter_map(|it| it.unsynced_end(&self.kafka))
            .collect()
    }

    /// Completes the first pass. If it has missed acknowledged records, this waits for their sync
    /// and begins another.
    async fn include_acknowledged(&self, pass: Pass) -> Pass {
        let pass = pass.complete(self).await;
        let ends = self.unsynced_ends(&pass);
        if ends.is_empty() {
            return pass;
        }
        drop(pass);
        // If a disk hangs, the consumer still gets the other partitions, and fetches again.
        self.kafka.partitions.await_synced(ends).await;
        Pass::begin(self)
    }

    /// Continues a first pass that could not respond at once.
    async fn resume(self, pass: Pass) -> Outcome {
        let pass = self.include_acknowledged(pass).await;
        match self.read(pass).await {
            Ok(found) => self.verify_and_finish(found).await,
            Err(shortfall) => {
                let since = self.kafka.clock.tick();
                self.wait(shortfall, since).await
            }
        }
    }

    /// Reads the available records. A shortfall is current, so a wait for it misses nothing.
    async fn read(&self, mut pass: Pass) -> Result<Vec<PartitionRead>, Shortfall> {
        loop {
            pass = pass.complete(self).await;
            let is_outdated = pass.is_outdated(&self.kafka);
            match self.assess(pass.found) {
                Err(_) if is_outdated => pass = Pass::begin(self),
                assessed => return assessed,
            }
        }
    }

    /// Returns a shortfall if the fetch should wait for more.
    fn assess(&self, found: Vec<PartitionRead>) -> Result<Vec<PartitionRead>, Shortfall> {
        let bytes: usize = found.iter().map(PartitionRead::bytes).sum();
        let enough = bytes >= self.bytes_min
            || found.iter().any(PartitionRead::cannot_wait)
            || self.kafka.clock.tick() >= self.deadline_of(&found)
            || (found.iter().all(PartitionRead::is_refused)
                && self.idle.as_ref().is_none_or(IdlePartitions::is_empty));
        let awaited = found.iter().filter_map(|found| found.download);
        if enough {
            // Start the downloads now, so that the client's next fetch finds the records.
            awaited.for_each(|download| self.kafka.reader.prefetch(download));
            return Ok(found);
        }

        let awaited = awaited.collect();
        let deadline = self.deadline_of(&found);
        let groups = found.iter().filter_map(|found| found.group).collect();
        Err(Shortfall {
            downloads: awaited,
            deadline,
            groups,
            bytes_missing: self.bytes_min - bytes,
            isolation: self.awaited_isolation(&found),
        })
    }

    /// The level at which new records end the wait. Idle partitions have their own watch.
    fn awaited_isolation(&self, found: &[PartitionRead]) -> Isolation {
        match !found.is_empty() && found.iter().all(|it| it.is_committed) {
            true => Isolation::Committed,
            false => self.limits.isolation,
        }
    }

    /// The end of the wait. Remote tier reads get `remote.fetch.max.wait.ms`, even if the client's
    /// wait is shorter.
    fn deadline_of(&self, found: &[PartitionRead]) -> Tick {
        if found.iter().all(|found| found.download.is_none()) {
            return self.deadline;
        }
        let timeout = self.kafka.config.tier_wait_max(&self.kafka.cluster.image());
        self.deadline.max(self.started.after(timeout))
    }

    /// Adds the idle partitions that have changed to the next read, and returns whether there are any.
    fn wake_changed(&mut self) -> bool {
        self.idle
            .as_mut()
            .is_some_and(|it| it.wake_changed(&mut self.requested))
    }

    async fn wait(mut self, mut shortfall: Shortfall, since: Tick) -> Outcome {
        loop {
            if !self.wake_changed() && !self.wait_for(shortfall).await {
                let found = Pass::begin(&self).complete(&self).await.found;
                return self.verify_and_finish(found).await;
            }
            self.wake_changed();
            match self.read(Pass::begin(&self)).await {
                Ok(found) => {
                    let waited = self.kafka.clock.tick().0 - since.0;
                    self.kafka.metrics.fetch.wait.record(waited);
                    return self.verify_and_finish(found).await;
                }
                Err(remaining) => shortfall = remaining,
            }
        }
    }

    /// The partitions that failed because this node is not their leader.
    fn moved_partitions(&self, found: &[PartitionRead]) -> Vec<TopicPartition> {
        let all = self.requested.iter().zip(found);
        let moved = all.filter_map(|(requested, found)| {
            let partition = &found.partition;
            if partition.error_code == 0 {
                return None;
            }
            let route = read::route(&self.kafka, requested, &self.limits);
            moved_partition(partition.error_code, route.as_deref(), partition.index)
        });
        moved.collect()
    }

    /// Responds, after the work that cannot be done at once.
    async fn verify_and_finish(self, mut found: Vec<PartitionRead>) -> Outcome {
        let pieces = found.iter().flat_map(|found| &found.partition.records);
        let mut charge = self.kafka.network.response_charge();
        charge.set(pieces.map(piece::memory).sum());
        if let Some(redirect) = await_leaders(&self.kafka, &self.moved_partitions(&found)).await {
            return redirect;
        }
        for found in &mut found {
            found.prepare(&self.kafka).await;
        }
        self.finish(found)
    }

    async fn wait_for(&self, shortfall: Shortfall) -> bool {
        let awaited = WaitCondition {
            groups: shortfall.groups,
            bytes: shortfall.bytes_missing,
            isolation: shortfall.isolation,
            deadline: shortfall.deadline,
        };
        let watch = self.idle.as_ref().map(|it| it.watch);
        self.kafka
            .reader
            .wait(awaited, watch, shortfall.downloads)
            .await
    }

    fn record_metrics(&self, found: &PartitionRead) {
        let metrics = &self.kafka.metrics;
        let partition = &found.partition;
        metrics.fetch.partitions.increment();
        if let Some(traffic) = &found.traffic {
            traffic.record_fetch(found.bytes(), partition.error_code);
        }
        metrics
            .requests
            .record_error(ApiKey::Fetch, partition.error_code);
        for piece in &partition.records {
            let source = match piece {
                Piece::Bytes(_) => &metrics.fetch.memory_bytes,
                Piece::Extent(_) => &metrics.fetch.file_bytes,
            };
            source.add_len(piece.byte_len());
        }
    }

    /// Returns the partitions to the session in their new order. Each idle one comes with its group.
    fn close_session(&mut self, all: impl Iterator<Item = (RequestedPartition, Option<GroupId>)>) {
        let active = all.filter_map(|(mut requested, group)| {
            if let Some(idle) = &mut self.idle {
                idle.assign_place(&mut requested);
                if let Some(group) = group {
                    return idle.add(group, requested);
                }
            }
            Some(requested)
        });
        let context = FetchContext {
            kind: self.kind,
            requested: active.collect(),
            idle: self.idle.take(),
        };
        let now = self.kafka.clock.tick();
        self.kafka.fetch_sessions.borrow_mut().close(context, now);
    }

    fn finish(mut self, mut found: Vec<PartitionRead>) -> Outcome {
        let incremental = matches!(self.kind, FetchKind::Incremental(_));
        let client = self.header.client_id.as_deref().unwrap_or_default();
        if self.limits.bytes_max == 0 && client == HTTP_CLIENT_ID {
            for found in &mut found {
                found.partition.records.clear();
            }
        }

        let bytes = found.iter().map(PartitionRead::bytes).sum();
        let throttle_time_ms = self
            .peer
            .charge(&self.kafka, client, QuotaType::Fetch, bytes);
        let mut topics: Vec<FetchedTopic<FileExtent>> = Vec::new();
        let (mut without_data, mut with_data) = (Vec::new(), Vec::new());
        let (kafka, peer) = (Rc::clone(&self.kafka), Rc::clone(&self.peer));
        let mut leaders = NewLeaders::new(&kafka, &peer);
        for (mut requested, found) in std::mem::take(&mut self.requested).into_iter().zip(found) {
            self.record_metrics(&found);
            let offset = requested.partition.fetch_offset;
            let idle_group = self
                .idle
                .as_ref()
                .and_then(|_| found.idle_group(&kafka, offset));
            let mut partition = found.partition;
            if partition.error_code != 0 && self.header.version >= NEW_LEADER_FROM {
                let route = read::route(&kafka, &requested, &self.limits);
                let leader = leaders.hint(partition.error_code, route.as_deref(), partition.index);
                partition.current_leader =
                    leader.map(|(leader_id, leader_epoch)| LeaderIdAndEpoch {
                        leader_id,
                        leader_epoch,
                    });
            }
            let has_data = !partition.records.is_empty();
            let has_changed = requested
                .update_reported(partition.high_watermark, partition.log_start_offset)
                || has_data
                || partition.preferred_read_replica.is_some()
                || partition.error_code != 0
                || partition.diverging_epoch.is_some();
            if has_changed || !incremental {
                push(&mut topics, &requested, partition);
            }
            if has_data {
                requested.place = LAST_PLACE;
                with_data.push((requested, None));
            } else {
                without_data.push((requested, idle_group));
            }
        }
        self.close_session(without_data.into_iter().chain(with_data));
        let endpoints = leaders.endpoints().map(|endpoint| NodeEndpoint {
            node_id: endpoint.node_id,
            host: endpoint.host,
            port: endpoint.port,
            rack: endpoint.rack,
        });
        let response = Fetched {
            throttle_time_ms,
            error_code: 0,
            session_id: self.kind.id(),
            topics,
            node_endpoints: endpoints.collect(),
        };
        encode(response, &self.header)
    }
}

fn push(
    topics: &mut Vec<FetchedTopic<FileExtent>>,
    requested: &RequestedPartition,
    partition: FetchedPartition<FileExtent>,
) {
    let key = &requested.topic;
    match topics.last_mut() {
        Some(topic) if topic.id == key.id && topic.name == key.name => {
            topic.partitions.push(partition);
        }
        Some(_) | None => topics.push(FetchedTopic {
            name: key.name.clone(),
            id: key.id,
            partitions: vec![partition],
        }),
    }
}
