//! Builds one long listing of each API at a time.
//!
//! A listing is built over many turns, and the budget for responses counts it only once it is
//! encoded. The configs of 10,000 topics take about 70 MB until then, for each client that asks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_wire::ApiKey;
use tokio::sync::Mutex;

use super::call::{Call, Reply};
use crate::limits::INLINE_REQUEST_BYTES_MAX;

/// A DescribeConfigs request of this size names a few dozen topics.
const FEW_CONFIGS_BYTES_MAX: usize = 1 << 10;

/// These requests can ask for everything in a few bytes.
const OF_EVERYTHING: &[ApiKey] = &[
    ApiKey::DescribeAcls,
    ApiKey::DescribeLogDirs,
    ApiKey::DescribeProducers,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
];

/// The responses to these grow with the names in the request.
const BY_NAME: &[ApiKey] = &[
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeGroups,
    ApiKey::DescribeShareGroupOffsets,
    ApiKey::DescribeTransactions,
    ApiKey::FindCoordinator,
    ApiKey::OffsetFetch,
    ApiKey::ShareGroupDescribe,
    ApiKey::StreamsGroupDescribe,
];

pub(super) fn may_be_long(call: &Call) -> bool {
    let (key, bytes) = (call.header.key, call.body.len());
    OF_EVERYTHING.contains(&key)
        || bytes > FEW_CONFIGS_BYTES_MAX && key == ApiKey::DescribeConfigs
        || bytes > INLINE_REQUEST_BYTES_MAX && BY_NAME.contains(&key)
}

/// Each API has its own queue, so that a burst of one or a hung disk does not delay the others.
#[derive(Debug, Default)]
pub(super) struct Queues(RefCell<BTreeMap<ApiKey, Rc<Mutex<()>>>>);

/// Decodes and handles the request after the earlier listings of its API.
pub(super) fn enqueue(call: Call, handle: fn(Call) -> Reply) -> Reply {
    let Queues(queues) = &call.kafka.listings;
    let queue = Rc::clone(queues.borrow_mut().entry(call.header.key).or_default());
    Reply::later(async move {
        let _first = queue.lock().await;
        handle(call).outcome().await
    })
}
