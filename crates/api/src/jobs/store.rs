//! The two compacted topics in which the commands and workers of a pool keep jobs.
//! `flow/worker/src/fleet/registry.rs` defines their records.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde_json::{Value, json};
use thalweg_client::{Client, Fetcher, FetcherConfig, Pool, Topic, TopicPartition};
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::limits::{
    JOB_CHANGES_MAX, JOB_COPIES_MAX, JOB_COPY_AGE_MS_MAX, JOB_COPY_BYTES_MAX, REQUEST_TIMEOUT,
};
use crate::records::{now_ms, send};

/// The key of the events that workers have seen.
pub(super) fn history_key(job: &str) -> String {
    format!("{job}/history")
}

/// Follows a job's name in the key of the reports of `thalweg-flow run`.
pub(super) const FOREGROUND_SUFFIX: &str = "/run";

/// Fails unless the caller has all these rights on a resource.
pub(super) fn require(
    caller: &Caller,
    verb: &str,
    operations: &[Operation],
    kind: ResourceType,
    name: &str,
) -> ApiResult<()> {
    if (operations.iter()).all(|operation| caller.is_authorized(*operation, (kind, name))) {
        return Ok(());
    }
    let operations = Vec::from_iter(operations.iter().map(|operation| operation.name()));
    let kind = kind.name().to_lowercase().replace('_', " ");
    let needs = operations.join(" and ");
    let message = format!("cannot {verb}: that needs {needs} on {kind} '{name}'");
    Err(ApiError::new(403, message))
}

pub(super) fn not_deployed(job: &str) -> ApiError {
    ApiError::not_found(format!("job '{job}' is not deployed"))
}

/// Visits the keys and values from `offset` to the end of the topic, and returns the next offset.
pub(super) async fn scan(
    client: &Arc<Client>,
    topic: &str,
    offset: i64,
    mut visit: impl FnMut(&str, Option<&[u8]>) -> ApiResult<()>,
) -> ApiResult<i64> {
    let mut fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
    fetcher.seek(TopicPartition::new(topic, 0), offset);
    loop {
        let stalled = |_| ApiError::new(503, format!("topic '{topic}' cannot be read"));
        let polled = tokio::time::timeout(REQUEST_TIMEOUT, fetcher.poll()).await;
        for fetched in polled.map_err(stalled)?? {
            fetched.for_each(|record| {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default());
                visit(&key, record.value)
            })?;
            if fetched.next_offset >= fetched.end_offset {
                return Ok(fetched.next_offset);
            }
        }
    }
}

/// Reads a job's whole record, with its script. A corrupt record is returned as null.
pub(super) async fn deployment(
    client: &Arc<Client>,
    pool: &Pool,
    job: &str,
) -> ApiResult<Option<Value>> {
    let (topic, mut latest) = (pool.jobs_topic(), None);
    if client.find_topic(&topic).await?.is_some() {
        scan(client, &topic, 0, |key, value| {
            if key == job {
                latest = value.map(<[u8]>::to_vec);
            }
            Ok(())
        })
        .await?;
    }
    Ok(latest.map(|json| serde_json::from_slice(&json).unwrap_or_default()))
}

/// Stores a job's record, and appends `event` to the change history taken from `previous`.
pub(super) async fn change(
    caller: &Caller,
    pool: &Pool,
    job: &str,
    previous: Option<&Value>,
    mut next: Value,
    event: &str,
) -> ApiResult<()> {
    let earlier = previous.and_then(|previous| previous["changes"].as_array());
    let mut changes = earlier.cloned().unwrap_or_default();
    let by = caller.identity.principal.as_deref();
    changes.push(json!({"at_ms": now_ms(), "event": event, "by": by}));
    changes.drain(..changes.len().saturating_sub(JOB_CHANGES_MAX));
    next["changes"] = changes.into();
    write(
        &caller.client(),
        &pool.jobs_topic(),
        job,
        Some(&next.to_string()),
    )
    .await
}

/// Writes one record, or a tombstone if there is no value.
pub(super) async fn write(
    client: &Arc<Client>,
    topic: &str,
    key: &str,
    value: Option<&str>,
) -> ApiResult<()> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord {
        timestamp: Timestamp(now_ms()),
        key: Some(key.as_bytes()),
        value: value.map(str::as_bytes),
        headers: &[],
    });
    let batch = builder.finish();
    let batch = batch.map_err(|error| ApiError::invalid(error.to_string()))?;
    let batch = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
    let topic = client.topic(topic).await?;
    let partition = TopicPartition::new(topic.name.as_str(), 0);
    Ok(send(client, partition, batch.bytes().clone()).await?)
}

/// The latest value of each key of a topic.
#[derive(Default)]
pub(super) struct TopicCache {
    /// The topic, and when it was read from its start.
    origin: Option<(Arc<Topic>, i64)>,
    next_offset: i64,
    bytes: usize,
    pub(super) values: BTreeMap<String, Vec<u8>>,
}

impl TopicCache {
    /// Reads new records. `keep` selects the part of each value that is cached.
    async fn catch_up(
        &mut self,
        client: &Arc<Client>,
        name: &str,
        keep: fn(&[u8]) -> Vec<u8>,
    ) -> ApiResult<()> {
        // If the read fails or is canceled, the cache is left empty.
        let mut next = std::mem::take(self);
        let Some(topic) = client.find_topic(name).await? else {
            return Ok(());
        };

        let bounds = client.bounds(name, &[0]).await?;
        let (start, end) = bounds.get(&0).map_or((0, 0), |it| (it.start, it.end));
        let is_current = next.origin.as_ref().is_some_and(|(known, read_at_ms)| {
            known.id == topic.id && now_ms() - read_at_ms < JOB_COPY_AGE_MS_MAX
        });
        if !is_current || !(start..=end).contains(&next.next_offset) {
            next = Self {
                origin: Some((topic, now_ms())),
                next_offset: start,
                ..Self::default()
            };
        }

        if next.next_offset < end {
            let offset = next.next_offset;
            let visit = |key: &str, value: Option<&[u8]>| next.set(name, key, value.map(keep));
            next.next_offset = scan(client, name, offset, visit).await?;
        }

        *self = next;
        Ok(())
    }

    fn set(&mut self, topic: &str, key: &str, value: Option<Vec<u8>>) -> ApiResult<()> {
        const ENTRY_BYTES: usize = 128;
        let size = |value: &Vec<u8>| ENTRY_BYTES + key.len() + value.len();
        self.bytes -= self.values.remove(key).as_ref().map_or(0, size);
        if let Some(value) = value {
            self.bytes += size(&value);
            self.values.insert(key.to_owned(), value);
        }
        if self.bytes > JOB_COPY_BYTES_MAX {
            let message = format!(
                "the jobs in topic '{topic}' exceed {JOB_COPY_BYTES_MAX} bytes; use `thalweg-flow list`"
            );
            return Err(ApiError::new(507, message));
        }
        Ok(())
    }

    /// Returns `None` if the value is missing or corrupt.
    pub(super) fn get(&self, key: &str) -> Option<Value> {
        let value: Value = serde_json::from_slice(self.values.get(key)?).ok()?;
        (value.is_object() || value.is_array()).then_some(value)
    }
}

/// A node's copy of both topics, so that a page that polls reads only what is new. It holds no
/// scripts.
#[derive(Default)]
pub(super) struct Jobs {
    pub(super) deployments: TopicCache,
    pub(super) reports: TopicCache,
}

/// The copies of the pools that were read last, the latest first. Each has a lock of its own, so
/// that a pool whose topics stall holds up no other.
#[derive(Clone, Default)]
pub(super) struct SharedJobs(Arc<Mutex<VecDeque<PoolCopy>>>);

type PoolCopy = (Pool, Arc<Mutex<Jobs>>);

impl SharedJobs {
    async fn of(&self, pool: &Pool) -> Arc<Mutex<Jobs>> {
        let mut copies = self.0.lock().await;
        let known = copies.iter().position(|(it, _)| it == pool);
        let known = known.and_then(|index| copies.remove(index));
        let copy = known.map(|(_, it)| it).unwrap_or_default();
        copies.push_front((pool.clone(), Arc::clone(&copy)));
        copies.truncate(JOB_COPIES_MAX);
        copy
    }
}

fn without_script(deployment: &[u8]) -> Vec<u8> {
    #[derive(serde::Deserialize, serde::Serialize)]
    struct Summary {
        revision: i64,
        is_paused: bool,
        changes: Option<Value>,
    }
    let summary = serde_json::from_slice::<Summary>(deployment);
    let json = summary.and_then(|summary| serde_json::to_vec(&summary));
    json.unwrap_or_default()
}

/// Updates and returns the cached jobs. It reads with the broker's rights, so it checks the
/// caller's first.
pub(super) async fn current(
    caller: &Caller,
    pool: &Pool,
    shared: &SharedJobs,
) -> ApiResult<OwnedMutexGuard<Jobs>> {
    require(
        caller,
        "read the state of jobs",
        &[Operation::Read],
        ResourceType::Topic,
        &pool.status_topic(),
    )?;
    let mut as_broker = caller.clone();
    as_broker.identity.principal = None;
    let client = as_broker.client();
    let mut jobs = shared.of(pool).await.lock_owned().await;
    (jobs.deployments)
        .catch_up(&client, &pool.jobs_topic(), without_script)
        .await?;
    (jobs.reports)
        .catch_up(&client, &pool.status_topic(), <[u8]>::to_vec)
        .await?;
    Ok(jobs)
}
