//! Answers a burst of equal Metadata requests with one snapshot of the partitions.
//!
//! A request gets only a snapshot that was taken after it arrived, so no response is older than its
//! request, and nothing has to invalidate a snapshot. If 1,000 clients ask at once, the first one
//! takes a snapshot for all that wait behind it. Each is still authorized by itself: the topics
//! that it may see are part of the key.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_model::{BrokerId, Offset};
use thalweg_wire::frame::LENGTH_BYTES;
use thalweg_wire::messages::MetadataResponse;
use thalweg_wire::{ApiKey, Response};
use tokio::time::{Instant, sleep};

use super::layout;
use crate::kafka::call::{Caller, Outcome, encode};
use crate::net::messages::Payload;
use crate::net::piece::Piece;
use crate::task::spawn_local;

/// A smaller response is built about as quickly as it is looked up.
const PARTITIONS_MIN: usize = 100;

/// Enough for the versions and the sets of topics of a few applications that start together.
const SNAPSHOTS_MAX: usize = 8;

/// Snapshots are dropped after at most this time, to free their memory.
const RETENTION: Duration = Duration::from_secs(1);

/// The start of a frame that each response has for itself. It includes the correlation id, and the
/// throttle time that a quota may raise.
const HEAD_BYTES: usize = 16;

/// The recent snapshots, oldest first.
#[derive(Debug, Default)]
pub(in crate::kafka) struct SharedResponses(RefCell<VecDeque<Snapshot>>);

#[derive(Debug)]
struct Snapshot {
    key: Key,
    taken_at: Instant,
    frame: Bytes,
    error_codes: Vec<i16>,
    /// Whether every partition has a leader.
    is_complete: bool,
}

/// What must be equal for two requests to get the same bytes.
#[derive(Debug, PartialEq)]
struct Key {
    version: i16,
    listener: Rc<str>,
    advertised: Option<(String, u16)>,
    /// A request may have created topics, or found that a node is down, since it arrived.
    applied: Offset,
    available: Vec<BrokerId>,
    outline: MetadataResponse,
}

/// Completes and encodes a response. `asked_at` is the earliest state that it may show.
pub(super) fn respond(
    caller: &Caller,
    mut response: MetadataResponse,
    correlation_id: i32,
    asked_at: Instant,
) -> Outcome {
    let (kafka, version) = (&caller.kafka, caller.version);
    caller.settle_denials(&response, false);
    let image = kafka.cluster.image();
    let topics = response.topics.iter();
    let known = topics.filter_map(|topic| image.topic_by_id(topic.topic_id));
    if known.map(|topic| topic.partitions.len()).sum::<usize>() < PARTITIONS_MIN {
        layout::complete(caller, &mut response);
        return Outcome::response_with_version(kafka, &response, version, correlation_id);
    }

    let brokers = image.brokers().map(|broker| broker.id);
    let key = Key {
        version,
        listener: Rc::clone(&caller.peer.listener),
        advertised: caller.peer.advertised.clone(),
        applied: kafka.cluster.applied(),
        available: brokers
            .filter(|id| kafka.cluster.is_available(*id))
            .collect(),
        outline: response,
    };
    let mut snapshots = kafka.metadata_responses.0.borrow_mut();
    // A request that has waited for an election must see its winner.
    let is_electing = kafka.cluster.is_electing();
    let fits = |it: &&Snapshot| {
        it.taken_at > asked_at && (it.is_complete || !is_electing) && it.key == key
    };
    if let Some(snapshot) = snapshots.iter().find(fits) {
        return snapshot.outcome(caller, correlation_id);
    }

    if snapshots.is_empty() {
        let kafka = Rc::clone(kafka);
        spawn_local(async move {
            sleep(RETENTION).await;
            kafka.metadata_responses.0.take();
        });
    }
    snapshots.retain(|older| older.key != key);
    match Snapshot::take(caller, key) {
        Ok(snapshot) => {
            let outcome = snapshot.outcome(caller, correlation_id);
            if snapshots.len() == SNAPSHOTS_MAX {
                snapshots.pop_front();
            }
            snapshots.push_back(snapshot);
            outcome
        }
        Err(reason) => Outcome::Close(reason),
    }
}

impl Snapshot {
    fn take(caller: &Caller, key: Key) -> Result<Self, String> {
        let taken_at = Instant::now();
        let mut response = key.outline.clone();
        layout::complete(caller, &mut response);
        let mut error_codes = Vec::new();
        response.error_codes(&mut |code| error_codes.extend((code != 0).then_some(code)));
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(Self {
            is_complete: partitions.all(|partition| partition.error_code == 0),
            frame: encode(&response, key.version, 0)?,
            key,
            taken_at,
            error_codes,
        })
    }

    fn outcome(&self, caller: &Caller, correlation_id: i32) -> Outcome {
        for &code in &self.error_codes {
            let requests = &caller.kafka.metrics.requests;
            requests.record_error(ApiKey::Metadata, code);
        }
        let mut head = BytesMut::from(&self.frame[..HEAD_BYTES]);
        head[LENGTH_BYTES..][..4].copy_from_slice(&correlation_id.to_be_bytes());
        let pieces = [head.freeze(), self.frame.slice(HEAD_BYTES..)];
        Outcome::Frame(Payload::Encoded(pieces.map(Piece::Bytes).into()))
    }
}
