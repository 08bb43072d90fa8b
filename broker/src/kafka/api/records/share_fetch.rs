//! ShareFetch: acquires and acknowledges records for a share group (KIP-932).
//!
//! Versions: 1-2
//! Behaviour: each record is locked to one member for `share.record.lock.duration.ms`.
//! Acknowledgements are stored before the response is sent. With no records available, the fetch
//! waits for new or released records, up to `max_wait_ms`. A session ends with its connection,
//! which releases the member's records.
//! - 2: members may renew acquisition locks, and make `max_records` a strict limit.
//!
//! Not done: `min_bytes` is ignored.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use thalweg_coordinator::share::{AcquireRequest, Acquired, ShareKey};
use thalweg_coordinator::{GroupId, MemberId};
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, Tick};
use thalweg_wire::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use thalweg_wire::messages::{ShareFetchRequest, ShareFetchResponse};
use thalweg_wire::{ApiKey, Str};

use super::acknowledgements::{AckBatches, TopicIdPartition, acknowledge_all};
use super::new_leader::NewLeaders;
use crate::config::shares::ShareSettings;
use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::api::permission::Rights;
use crate::kafka::call::{Call, Caller, Reply};
use crate::limits::FETCH_WAIT_MAX;
use crate::partition::wait::WaitCondition;
use crate::security::QuotaType;
use crate::shares::{Acquirer, Acquisition, SessionKey, SessionRequest};
use crate::task::pause;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ShareFetch, 1, 2, handle);

/// The acquire mode that never exceeds `max_records`.
const RECORD_LIMIT_MODE: i8 = 1;

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

fn error_response(error: ErrorCode) -> ShareFetchResponse {
    ShareFetchResponse {
        error_code: error.code(),
        ..ShareFetchResponse::default()
    }
}

async fn serve(mut request: ShareFetchRequest, caller: Caller) -> ShareFetchResponse {
    let kafka = &caller.kafka;
    let names = (request.group_id.as_deref(), request.member_id.as_deref());
    let (Some(group), Some(member)) = names else {
        return error_response(ErrorCode::InvalidRequest);
    };

    let key = (GroupId::from(group), MemberId::from(member));
    let (session_request, acks) = split_request(&mut request);
    let epoch = session_request.epoch;
    if epoch == 0 && !acks.is_empty() {
        return error_response(ErrorCode::InvalidRequest);
    }

    let requested = match kafka
        .shares
        .open_share_session(&key, session_request, caller.peer.id)
    {
        Ok(requested) => requested,
        Err(error) => return error_response(error),
    };
    let fetch = ShareFetch {
        settings: kafka.shares.share_settings(key.0.as_str()),
        rights: caller.rights(),
        kafka: Rc::clone(kafka),
        key,
        records_max: u64::try_from(request.max_records).unwrap_or(0),
        batch_size: u64::try_from(request.batch_size).unwrap_or(0),
        is_strict: request.share_acquire_mode == RECORD_LIMIT_MODE,
        bytes_max: usize::try_from(request.max_bytes).unwrap_or(0),
    };

    let mut found: Vec<(TopicIdPartition, PartitionData)> = Vec::new();
    let (acks, denied): (Vec<_>, Vec<_>) = acks
        .into_iter()
        .partition(|(partition, _)| fetch.may_read(*partition));
    let results = acknowledge_all(
        kafka,
        &fetch.key,
        fetch.settings,
        request.is_renew_ack,
        acks,
    )
    .await;
    let denied = denied.into_iter();
    let denied = denied.map(|(partition, _)| (partition, ErrorCode::TopicAuthorizationFailed));
    for (partition, error) in results.into_iter().chain(denied) {
        let mut data = empty_partition(partition);
        data.acknowledge_error_code = error.code();
        found.push((partition, data));
    }

    if epoch < 0 {
        kafka.shares.end_share_session(fetch.key.clone()).await;
    } else if !request.is_renew_ack {
        let wait = u64::try_from(request.max_wait_ms).unwrap_or(0);
        let wait = Duration::from_millis(wait).min(FETCH_WAIT_MAX);
        // Do not delay the results of acknowledgements.
        let wait = if found.is_empty() {
            wait
        } else {
            Duration::ZERO
        };
        let results = fetch
            .acquire(&requested, kafka.clock.tick().after(wait))
            .await;
        if epoch == 0 {
            // The first response of a session lists all its partitions.
            found.extend(requested.iter().map(|&id| (id, empty_partition(id))));
        }
        add_acquisitions(&mut found, results);
    }

    build_response(found, &fetch, &caller)
}

/// Splits a request into its session update and its acknowledgements.
fn split_request(
    request: &mut ShareFetchRequest,
) -> (SessionRequest, Vec<(TopicIdPartition, AckBatches)>) {
    let (mut requested, mut acks) = (Vec::new(), Vec::new());
    for topic in std::mem::take(&mut request.topics) {
        for entry in topic.partitions {
            let partition = (topic.topic_id, entry.partition_index);
            requested.push(partition);
            let batches = entry.acknowledgement_batches.into_iter();
            let batches: AckBatches = batches
                .map(|batch| {
                    (
                        batch.first_offset,
                        batch.last_offset,
                        batch.acknowledge_types,
                    )
                })
                .collect();
            if !batches.is_empty() {
                acks.push((partition, batches));
            }
        }
    }

    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|&partition| (topic.topic_id, partition))
    });
    let session_request = SessionRequest {
        epoch: request.share_session_epoch,
        named: requested,
        forgotten: forgotten.collect(),
    };
    (session_request, acks)
}

/// An in-flight share fetch of one member.
struct ShareFetch {
    kafka: Rc<KafkaApi>,
    key: SessionKey,
    settings: ShareSettings,
    rights: Option<Rights>,
    records_max: u64,
    batch_size: u64,
    is_strict: bool,
    bytes_max: usize,
}

impl ShareFetch {
    fn may_read(&self, (topic, _): TopicIdPartition) -> bool {
        let rights = self.rights.as_ref();
        rights.is_none_or(|rights| {
            rights.topic_by_name_or_id(Operation::Read, &Str::default(), topic)
        })
    }

    /// Acquires records, waiting until the deadline if none are available.
    async fn acquire(
        &self,
        requested: &[TopicIdPartition],
        deadline: Tick,
    ) -> Vec<(TopicIdPartition, Result<Acquisition, ErrorCode>)> {
        loop {
            let mut changed = pin!(self.kafka.shares.changed());
            changed.as_mut().enable();
            let found = self.try_acquire(requested).await;
            let is_enough = found.iter().any(|(_, acquisition)| match acquisition {
                Ok(acquisition) => !acquisition.acquired.is_empty(),
                Err(error) => *error != ErrorCode::TopicAuthorizationFailed,
            });
            if is_enough || self.kafka.clock.tick() >= deadline {
                return found;
            }
            let acquisition: Vec<&Acquisition> = found
                .iter()
                .filter_map(|(_, acquisition)| acquisition.as_ref().ok())
                .collect();
            let awaited: Vec<_> = acquisition
                .iter()
                .filter_map(|acquisition| acquisition.awaited)
                .collect();
            let mut has_more = awaited.iter().map(|&(log, from, isolation)| {
                self.kafka.shares.has_more_to_share(log, from, isolation)
            });
            if has_more.any(|has_more| has_more) {
                continue;
            }
            let unlocks = acquisition
                .iter()
                .filter_map(|acquisition| acquisition.unlock);
            let awaited = WaitCondition {
                groups: awaited.into_iter().map(|it| it.0).collect(),
                bytes: 1,
                isolation: self.settings.isolation,
                deadline: unlocks.chain([deadline]).min().unwrap_or(deadline),
            };
            tokio::select! {
                may_wait = self.kafka.partitions.wait_for_more(awaited) => {
                    if !may_wait {
                        return found;
                    }
                }
                () = changed => {}
            }
        }
    }

    /// Acquires the records that are available now.
    async fn try_acquire(
        &self,
        requested: &[TopicIdPartition],
    ) -> Vec<(TopicIdPartition, Result<Acquisition, ErrorCode>)> {
        let mut found = Vec::with_capacity(requested.len());
        let (mut records_left, mut bytes_left) = (self.records_max, self.bytes_max);
        bytes_left = bytes_left.min(self.kafka.network.room_for_records());
        for &(topic, partition) in requested {
            pause().await;
            if records_left == 0 || bytes_left == 0 {
                break;
            }
            if !self.may_read((topic, partition)) {
                let denied = Err(ErrorCode::TopicAuthorizationFailed);
                found.push(((topic, partition), denied));
                continue;
            }

            let key = ShareKey {
                group: self.key.0.clone(),
                topic,
                partition,
            };
            let acquirer = Acquirer {
                settings: &self.settings,
                want: AcquireRequest {
                    member: &self.key.1,
                    records_max: records_left,
                    is_strict: self.is_strict,
                    batch_size: self.batch_size,
                },
                bytes_max: bytes_left,
                session: &self.key,
            };
            let acquisition = match self.kafka.shares.acquire_shared(&key, &acquirer).await {
                // Clients do not expect these errors here. An empty result makes them fetch again.
                Err(
                    ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress,
                ) => Ok(Acquisition::default()),
                acquisition => acquisition,
            };

            if let Ok(acquisition) = &acquisition {
                let count = |range: &Acquired| (range.last - range.first + 1).unsigned_abs();
                let acquired_count: u64 = acquisition.acquired.iter().map(count).sum();
                records_left = records_left.saturating_sub(acquired_count);
                bytes_left = bytes_left.saturating_sub(acquisition.records.len());
            }
            found.push(((topic, partition), acquisition));
        }
        found
    }
}

fn empty_partition((_, partition_index): TopicIdPartition) -> PartitionData {
    PartitionData {
        partition_index,
        ..PartitionData::default()
    }
}

/// Adds acquired records, or an error, to each partition's first entry in the response.
fn add_acquisitions(
    found: &mut Vec<(TopicIdPartition, PartitionData)>,
    results: Vec<(TopicIdPartition, Result<Acquisition, ErrorCode>)>,
) {
    let entries = found.iter().enumerate().rev();
    let mut places: BTreeMap<_, _> = entries.map(|(at, (id, _))| (*id, at)).collect();
    for (partition, acquisition) in results {
        if matches!(&acquisition, Ok(acquisition) if acquisition.acquired.is_empty()) {
            continue;
        }
        let at = *places.entry(partition).or_insert_with(|| {
            found.push((partition, empty_partition(partition)));
            found.len() - 1
        });
        set_acquisition(&mut found[at].1, acquisition);
    }
}

fn set_acquisition(data: &mut PartitionData, acquisition: Result<Acquisition, ErrorCode>) {
    match acquisition {
        Ok(acquisition) => {
            data.records = acquisition.records;
            let acquired = acquisition.acquired.iter();
            data.acquired_records = acquired
                .map(|range| AcquiredRecords {
                    first_offset: range.first,
                    last_offset: range.last,
                    delivery_count: range.count,
                })
                .collect();
        }
        Err(error) => data.error_code = error.code(),
    }
}

fn build_response(
    mut found: Vec<(TopicIdPartition, PartitionData)>,
    fetch: &ShareFetch,
    caller: &Caller,
) -> ShareFetchResponse {
    let kafka = &caller.kafka;
    let mut leaders = NewLeaders::new(kafka, &caller.peer);
    let mut bytes = 0;
    for ((topic, partition), data) in &mut found {
        bytes += data.records.len();
        let route = kafka.cluster.route_by_id(*topic);
        let leader = [data.error_code, data.acknowledge_error_code]
            .into_iter()
            .find_map(|error| leaders.hint(error, route.as_deref(), *partition));
        if let Some((leader_id, leader_epoch)) = leader {
            data.current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            };
        }
        if let Some(route) = route.filter(|_| !data.records.is_empty()) {
            route
                .traffic
                .record_fetch(data.records.len(), data.error_code);
        }
    }

    found.sort_by_key(|(partition, _)| *partition);
    let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
    for ((topic_id, _), data) in found {
        match responses
            .last_mut()
            .filter(|last| last.topic_id == topic_id)
        {
            Some(topic) => topic.partitions.push(data),
            None => responses.push(ShareFetchableTopicResponse {
                topic_id,
                partitions: vec![data],
            }),
        }
    }

    let endpoints = leaders.endpoints().map(|endpoint| NodeEndpoint {
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port,
        rack: endpoint.rack,
    });
    let client = caller.client_id.as_deref().unwrap_or_default();
    ShareFetchResponse {
        throttle_time_ms: caller.peer.charge(kafka, client, QuotaType::Fetch, bytes),
        acquisition_lock_timeout_ms: i32::try_from(fetch.settings.rules.lock_ms)
            .unwrap_or(i32::MAX),
        responses,
        node_endpoints: endpoints.collect(),
        ..ShareFetchResponse::default()
    }
}
