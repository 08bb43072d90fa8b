//! ShareFetch: acquires and acknowledges records for a share group (KIP-932).
//!
//! Versions: 1-2
//! Behaviour: each record goes to one member, for `share.record.lock.duration.ms`. What members say of records is stored before
//! the answer. With nothing to give, the answer waits for more, for records that come back, or for `max_wait_ms`. Sessions end with
//! their connection, and what a member had is for others then.
//! - 2: members may renew their time for a record, and ask for not one record more than they want.
//!
//! Not done: `min_bytes` is ignored.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use thalweg_coordinator::share::{Acquire, Acquired, ShareKey};
use thalweg_coordinator::{GroupId, MemberId};
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, Tick};
use thalweg_wire::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use thalweg_wire::messages::{ShareFetchRequest, ShareFetchResponse};
use thalweg_wire::{ApiKey, Str};

use super::new_leader::NewLeaders;
use super::share_words::{Named, Said, take_all};
use crate::config::shares::ShareSettings;
use crate::kafka::KafkaApi;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::kafka::api::permission::Rights;
use crate::limits::FETCH_WAIT_MAX;
use crate::partition::wait::Awaited;
use crate::security::Flow;
use crate::shares::{Acquirer, Acquisition, SessionKey, SessionRequest};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ShareFetch, 1, 2, handle);

/// The way of asking that takes no more records than were asked for.
const STRICTLY: i8 = 1;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

fn refuse(error: ErrorCode) -> ShareFetchResponse {
    ShareFetchResponse {
        error_code: error.code(),
        ..ShareFetchResponse::default()
    }
}

async fn answer(mut request: ShareFetchRequest, caller: Caller) -> ShareFetchResponse {
    let kafka = &caller.kafka;
    let names = (request.group_id.as_deref(), request.member_id.as_deref());
    let (Some(group), Some(member)) = names else {
        return refuse(ErrorCode::InvalidRequest);
    };
    let key = (GroupId::from(group), MemberId::from(member));
    let (wish, said) = wish(&mut request);
    let epoch = wish.epoch;
    if epoch == 0 && !said.is_empty() {
        return refuse(ErrorCode::InvalidRequest);
    }
    let wanted = match kafka.shares.open_share_session(&key, wish, caller.peer.id) {
        Ok(wanted) => wanted,
        Err(error) => return refuse(error),
    };
    let fetch = ShareFetch {
        settings: kafka.shares.share_settings(key.0.as_str()),
        rights: caller.rights(),
        kafka: Rc::clone(kafka),
        key,
        records_max: u64::try_from(request.max_records).unwrap_or(0),
        batch_size: u64::try_from(request.batch_size).unwrap_or(0),
        is_strict: request.share_acquire_mode == STRICTLY,
        bytes_max: usize::try_from(request.max_bytes).unwrap_or(0),
    };
    let mut found: Vec<(Named, PartitionData)> = Vec::new();
    let (said, refused): (Vec<_>, Vec<_>) = said
        .into_iter()
        .partition(|(partition, _)| fetch.may_read(*partition));
    let renewal = (fetch.settings, request.is_renew_ack);
    let taken = take_all(kafka, &fetch.key, renewal, said).await;
    let refused = refused.into_iter();
    let refused = refused.map(|(partition, _)| (partition, ErrorCode::TopicAuthorizationFailed));
    for (partition, error) in taken.into_iter().chain(refused) {
        let mut told = nothing(partition);
        told.acknowledge_error_code = error.code();
        found.push((partition, told));
    }
    if epoch < 0 {
        kafka.shares.end_share_session(fetch.key.clone()).await;
    } else if !request.is_renew_ack {
        let wait = u64::try_from(request.max_wait_ms).unwrap_or(0);
        let wait = Duration::from_millis(wait).min(FETCH_WAIT_MAX);
        // What was said has to be answered soon.
        let wait = if found.is_empty() {
            wait
        } else {
            Duration::ZERO
        };
        let taken = fetch.take(&wanted, kafka.clock.tick().after(wait)).await;
        if epoch == 0 {
            // The first response of a session lists all its partitions.
            found.extend(wanted.iter().map(|&of| (of, nothing(of))));
        }
        for (partition, got) in taken {
            put(&mut found, partition, got);
        }
    }
    respond(found, &fetch, &caller)
}

/// Splits a request into what it is about and what it says of records.
fn wish(request: &mut ShareFetchRequest) -> (SessionRequest, Vec<(Named, Said)>) {
    let (mut named, mut said) = (Vec::new(), Vec::new());
    for topic in std::mem::take(&mut request.topics) {
        for of in topic.partitions {
            let partition = (topic.topic_id, of.partition_index);
            named.push(partition);
            let batches = of.acknowledgement_batches.into_iter();
            let batches: Said = batches
                .map(|batch| {
                    (
                        batch.first_offset,
                        batch.last_offset,
                        batch.acknowledge_types,
                    )
                })
                .collect();
            if !batches.is_empty() {
                said.push((partition, batches));
            }
        }
    }
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|&partition| (topic.topic_id, partition))
    });
    let wish = SessionRequest {
        epoch: request.share_session_epoch,
        named,
        forgotten: forgotten.collect(),
    };
    (wish, said)
}

/// A member that asks for records.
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
    fn may_read(&self, (topic, _): Named) -> bool {
        let rights = self.rights.as_ref();
        rights.is_none_or(|rights| rights.named(Operation::Read, &Str::default(), topic))
    }

    /// Takes records, and waits for some until the deadline.
    async fn take(
        &self,
        wanted: &[Named],
        deadline: Tick,
    ) -> Vec<(Named, Result<Acquisition, ErrorCode>)> {
        loop {
            let mut changed = pin!(self.kafka.shares.changed());
            changed.as_mut().enable();
            let found = self.look(wanted).await;
            let is_enough = found.iter().any(|(_, got)| match got {
                Ok(got) => !got.acquired.is_empty(),
                Err(error) => *error != ErrorCode::TopicAuthorizationFailed,
            });
            if is_enough || self.kafka.clock.tick() >= deadline {
                return found;
            }
            let got: Vec<&Acquisition> = found
                .iter()
                .filter_map(|(_, got)| got.as_ref().ok())
                .collect();
            let isolation = self.settings.isolation;
            let awaited: Vec<_> = got.iter().filter_map(|got| got.awaited).collect();
            let mut has_more = awaited
                .iter()
                .map(|of| self.kafka.shares.has_more_to_share(*of, isolation));
            if has_more.any(|has_more| has_more) {
                continue;
            }
            let unlocks = got.iter().filter_map(|got| got.unlock);
            let awaited = Awaited {
                groups: awaited.into_iter().map(|(log, _)| log).collect(),
                bytes: 1,
                isolation,
                deadline: unlocks.chain([deadline]).min().unwrap_or(deadline),
            };
            tokio::select! {
                is_patient = self.kafka.partitions.wait_for_more(awaited) => {
                    if !is_patient {
                        return found;
                    }
                }
                () = changed => {}
            }
        }
    }

    /// Takes what there is now.
    async fn look(&self, wanted: &[Named]) -> Vec<(Named, Result<Acquisition, ErrorCode>)> {
        let mut found = Vec::with_capacity(wanted.len());
        let (mut records_left, mut bytes_left) = (self.records_max, self.bytes_max);
        for &(topic, partition) in wanted {
            if records_left == 0 || bytes_left == 0 {
                break;
            }
            if !self.may_read((topic, partition)) {
                let refused = Err(ErrorCode::TopicAuthorizationFailed);
                found.push(((topic, partition), refused));
                continue;
            }
            let key = ShareKey {
                group: self.key.0.clone(),
                topic,
                partition,
            };
            let taker = Acquirer {
                settings: &self.settings,
                want: Acquire {
                    member: &self.key.1,
                    records_max: records_left,
                    is_strict: self.is_strict,
                    batch_size: self.batch_size,
                },
                bytes_max: bytes_left,
                session: &self.key,
            };
            let got = match self.kafka.shares.acquire_shared(&key, &taker).await {
                // Clients know no such answer, and ask again.
                Err(
                    ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress,
                ) => Ok(Acquisition::default()),
                got => got,
            };
            if let Ok(got) = &got {
                let count = |of: &Acquired| (of.last - of.first + 1).unsigned_abs();
                let taken: u64 = got.acquired.iter().map(count).sum();
                records_left = records_left.saturating_sub(taken);
                bytes_left = bytes_left.saturating_sub(got.records.len());
            }
            found.push(((topic, partition), got));
        }
        found
    }
}

fn nothing((_, partition_index): Named) -> PartitionData {
    PartitionData {
        partition_index,
        ..PartitionData::default()
    }
}

/// Adds what was taken to what is said of a partition already.
fn put(
    found: &mut Vec<(Named, PartitionData)>,
    partition: Named,
    got: Result<Acquisition, ErrorCode>,
) {
    if matches!(&got, Ok(got) if got.acquired.is_empty()) {
        return;
    }
    let at = found.iter().position(|(of, _)| *of == partition);
    let at = at.unwrap_or_else(|| {
        found.push((partition, nothing(partition)));
        found.len() - 1
    });
    let told = &mut found[at].1;
    match got {
        Ok(got) => {
            told.records = got.records;
            let acquired = got.acquired.iter();
            told.acquired_records = acquired
                .map(|of| AcquiredRecords {
                    first_offset: of.first,
                    last_offset: of.last,
                    delivery_count: of.count,
                })
                .collect();
        }
        Err(error) => told.error_code = error.code(),
    }
}

fn respond(
    mut found: Vec<(Named, PartitionData)>,
    fetch: &ShareFetch,
    caller: &Caller,
) -> ShareFetchResponse {
    let kafka = &caller.kafka;
    let mut leaders = NewLeaders::new(kafka, &caller.peer);
    let mut bytes = 0;
    for ((topic, partition), told) in &mut found {
        bytes += told.records.len();
        let route = kafka.cluster.route_by_id(*topic);
        let leader = [told.error_code, told.acknowledge_error_code]
            .into_iter()
            .find_map(|error| leaders.of(error, route.as_deref(), *partition));
        if let Some((leader_id, leader_epoch)) = leader {
            told.current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            };
        }
        if let Some(route) = route.filter(|_| !told.records.is_empty()) {
            route.traffic.give(told.records.len(), told.error_code);
        }
    }
    found.sort_by_key(|(partition, _)| *partition);
    let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
    for ((topic_id, _), told) in found {
        match responses.last_mut().filter(|of| of.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(told),
            None => responses.push(ShareFetchableTopicResponse {
                topic_id,
                partitions: vec![told],
            }),
        }
    }
    let endpoints = leaders.endpoints().map(|of| NodeEndpoint {
        node_id: of.node_id,
        host: of.host,
        port: of.port,
        rack: of.rack,
    });
    let client = caller.client_id.as_deref().unwrap_or_default();
    ShareFetchResponse {
        throttle_time_ms: caller.peer.charge(kafka, client, Flow::Fetch, bytes),
        acquisition_lock_timeout_ms: i32::try_from(fetch.settings.rules.lock_ms)
            .unwrap_or(i32::MAX),
        responses,
        node_endpoints: endpoints.collect(),
        ..ShareFetchResponse::default()
    }
}
