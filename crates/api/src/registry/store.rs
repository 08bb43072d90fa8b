//! This node's copy of the registry. It reads `_schemas` when a request needs it, and appends only
//! to the state that it has read (ADR 0038).

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{
    Client, FetchError, Fetched, Fetcher, FetcherConfig, NewTopic, OffsetAt, Topic, TopicPartition,
};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, Uuid};
use thalweg_registry::{Error, Outcome, Record, Registry, Version};
use thalweg_wire::messages::create_topics_request::CreatableTopic;
use thalweg_wire::messages::describe_producers_request::TopicRequest;
use thalweg_wire::messages::{CreateTopicsRequest, DescribeProducersRequest};
use tokio::sync::{Mutex, RwLock, RwLockReadGuard, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use super::cache::ResponseCache;
use super::request::Call;
use crate::caller::client_of;
use crate::error::{ApiError, ApiResult};
use crate::limits::{REQUEST_TIMEOUT, SCHEMA_WORKERS};
use crate::offload::offload;
use crate::records::{now_ms, send};
use crate::{Identity, Node};

const TOPIC: &str = "_schemas";

/// All nodes write as this producer. Ids are assigned upwards from 0, so no client gets it.
const PRODUCER: ProducerId = ProducerId(1 << 62);

/// A copy that was not updated for this long is read again from the start: compaction may have
/// removed tombstones that it has not seen.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The backoff after a write whose outcome is unknown.
pub(super) const BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Store {
    pub(crate) node: Arc<dyn Node>,
    state: Arc<RwLock<Replayed>>,
    /// Held while the topic is read.
    reading: Mutex<Option<Arc<Client>>>,
    /// Held during a change, so that this node's requests do not conflict with each other.
    writing: Mutex<()>,
    workers: Arc<Semaphore>,
}

#[derive(Clone, Default)]
pub(super) struct Replayed {
    /// Slow work takes a reference and releases the lock; a replay meanwhile changes a copy.
    pub(super) registry: Arc<Registry>,
    /// Replaced whenever `registry` changes.
    pub(super) responses: Arc<ResponseCache>,
    topic: Option<Uuid>,
    next_offset: i64,
    /// When records were last read, or found to be absent.
    read_at: Option<Instant>,
    /// Everything that was committed before this time is replayed.
    complete_at: Option<Instant>,
}

impl Replayed {
    /// Returns the encoded description of one of this state's versions.
    pub(super) fn describe(&self, version: &Version) -> bytes::Bytes {
        self.responses.describe(version)
    }

    pub(super) fn is_newer_than(&self, age: Duration) -> bool {
        self.complete_at.is_some_and(|at| at.elapsed() < age)
    }

    fn replay(&mut self, fetched: &Fetched) -> Result<(), FetchError> {
        self.responses = Arc::default();
        let registry = Arc::make_mut(&mut self.registry);
        fetched.for_each(|record| {
            let offset = record.offset.value();
            if let Err(error) = registry.replay(
                offset,
                Some(record.timestamp.0),
                record.key.unwrap_or_default(),
                record.value,
            ) {
                tracing::warn!(offset, %error, "skipping a record of {TOPIC}");
            }
            Ok::<_, FetchError>(())
        })?;
        self.next_offset = fetched.next_offset;
        Ok(())
    }
}

fn topic_error(cause: impl std::fmt::Display) -> ApiError {
    ApiError::new(50001, format!("the topic {TOPIC} cannot be used: {cause}"))
}

async fn with_timeout<T>(work: impl Future<Output = ApiResult<T>>) -> ApiResult<T> {
    let timed_out = |_| ApiError::new(50002, format!("timed out waiting for the topic {TOPIC}"));
    timeout(REQUEST_TIMEOUT, Box::pin(work))
        .await
        .map_err(timed_out)?
}

impl Store {
    pub(super) fn new(node: Arc<dyn Node>) -> Self {
        Self {
            node,
            state: Arc::default(),
            reading: Mutex::default(),
            writing: Mutex::default(),
            workers: Arc::new(Semaphore::new(SCHEMA_WORKERS)),
        }
    }

    /// A client with the broker's own rights.
    fn client(&self) -> Arc<Client> {
        let identity = Identity {
            principal: None,
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        };
        client_of(Arc::clone(&self.node), identity)
    }

    /// Whether a link still copies the topic from another cluster.
    pub(super) fn is_mirrored(&self) -> bool {
        let image = self.node.image().zip(self.topic_id());
        image.is_some_and(|(image, topic)| image.mirror(topic).is_some())
    }

    pub(super) fn topic_id(&self) -> Option<Uuid> {
        Some(self.node.image()?.topic(TOPIC)?.id)
    }

    /// Like [`Self::catch_up`], but also correct if the first write has created the topic and this
    /// node's metadata does not show it yet.
    pub(super) async fn catch_up_strictly(&self) -> ApiResult<()> {
        if self.topic_id().is_none() {
            let request = CreateTopicsRequest {
                topics: vec![CreatableTopic {
                    name: TOPIC.into(),
                    num_partitions: 1,
                    replication_factor: 1,
                    ..CreatableTopic::default()
                }],
                validate_only: true,
                ..CreateTopicsRequest::default()
            };
            let client = self.client();
            let response = client.any().await?.send(&request).await?;
            let code = response.topics.first().map_or(0, |it| it.error_code);
            if code != ErrorCode::TopicAlreadyExists.code() {
                thalweg_client::check(code, TOPIC)?;
            }
            while code != 0 && self.topic_id().is_none() {
                sleep(BACKOFF).await;
            }
        }

        self.catch_up().await
    }

    pub(super) async fn cached(&self) -> RwLockReadGuard<'_, Replayed> {
        self.state.read().await
    }

    /// The state with everything that was committed before this call.
    pub(super) async fn current(&self) -> ApiResult<RwLockReadGuard<'_, Replayed>> {
        self.catch_up().await?;
        Ok(self.cached().await)
    }

    pub(super) async fn catch_up(&self) -> ApiResult<()> {
        let requested_at = Instant::now();
        with_timeout(async {
            let mut cached_client = self.reading.lock().await;
            if self
                .cached()
                .await
                .complete_at
                .is_some_and(|at| at > requested_at)
            {
                return Ok(());
            }
            // A client that fails or is interrupted is not used again.
            let client = cached_client.take().unwrap_or_else(|| self.client());
            self.read(&client, self.topic_id())
                .await
                .map_err(|error| topic_error(error.message))?;
            *cached_client = Some(client);
            Ok(())
        })
        .await
    }

    async fn read(&self, client: &Arc<Client>, topic: Option<Uuid>) -> ApiResult<()> {
        let started = Instant::now();
        let offset = async |at| {
            let found = client.list_offsets(TOPIC, &[0], at).await?;
            Ok::<_, FetchError>(found.get(&0).copied().flatten().unwrap_or(0))
        };
        if self.cached().await.topic != topic {
            client.forget(TOPIC);
        }

        let end = if topic.is_some() {
            offset(OffsetAt::LastStable).await?
        } else {
            0
        };

        let mut next = {
            let mut state = self.state.write().await;
            let is_idle = state.read_at.is_none_or(|at| at.elapsed() > IDLE_MAX);
            if state.topic != topic || (is_idle && state.next_offset < end) {
                *state = Replayed {
                    topic,
                    ..Replayed::default()
                };
            }
            state.read_at = Some(started);
            state.next_offset
        };

        if next < end {
            let mut fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
            let start = if next == 0 {
                offset(OffsetAt::Earliest).await?
            } else {
                next
            };
            fetcher.seek(TopicPartition::new(TOPIC, 0), start);
            while next < end {
                for fetched in fetcher.poll().await? {
                    let mut state = Arc::clone(&self.state).write_owned().await;
                    next = fetched.next_offset;
                    offload(move || Ok(state.replay(&fetched)?)).await?;
                }
            }
        }

        self.state.write().await.complete_at = Some(started);
        Ok(())
    }

    /// Parses and compares schemas off the HTTP thread, without holding the lock.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Replayed) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        compute(&self.state, &self.workers, work).await
    }

    /// Runs `decide` on the current state and writes the result. Retries if another node has
    /// written in between.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        call: &Call,
        decide: impl Fn(&Registry, &Call) -> Result<Outcome<T>, Error> + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let (decide, client) = (Arc::new(decide), self.client());
        with_timeout(async {
            let _guard = self.writing.lock().await;
            // An attempt that seemed to fail may still be committed.
            let mut attempts: Vec<(String, T)> = Vec::new();
            loop {
                self.catch_up().await?;
                let is_stuck = !attempts.is_empty() && self.cached().await.registry.is_foreign();
                let expects = if is_stuck {
                    expected_sequence(&client).await?
                } else {
                    None
                };
                let (decide, own_call) = (Arc::clone(&decide), call.clone());
                let tokens: Vec<_> = attempts.iter().map(|it| it.0.clone()).collect();
                let token = format!("{:016x}", getrandom::u64().map_err(topic_error)?);
                let step = self.compute(
                    move |Replayed {
                              registry,
                              topic,
                              next_offset,
                              ..
                          }| {
                        if let Some(attempt) =
                            tokens.iter().position(|it| registry.has_replayed(it))
                        {
                            return Ok(Step::Committed(attempt));
                        }
                        let Outcome { mut records, reply } = decide(registry, &own_call)?;
                        if records.is_empty() {
                            return Ok(Step::Unchanged(reply));
                        }
                        let sequence = registry.seal(&mut records, &token, *next_offset, expects);
                        Ok(Step::Write {
                            topic: *topic,
                            batch: batch(&records, sequence)?,
                            attempt: (token, reply),
                        })
                    },
                );
                match step.await? {
                    Step::Committed(attempt) => return Ok(attempts.swap_remove(attempt).1),
                    Step::Unchanged(reply) => return Ok(reply),
                    Step::Write {
                        topic,
                        batch,
                        attempt,
                    } => {
                        let current = usable_topic(&client, &*self.node).await?;
                        if topic == Some(current.id) {
                            attempts.push(attempt);
                            append(&client, batch).await?;
                        }
                    }
                }
            }
        })
        .await
    }
}

async fn compute<T: Send + 'static>(
    state: &RwLock<Replayed>,
    workers: &Arc<Semaphore>,
    work: impl FnOnce(&Replayed) -> ApiResult<T> + Send + 'static,
) -> ApiResult<T> {
    let permit = Arc::clone(workers).acquire_owned().await;
    let snapshot = state.read().await.clone();
    offload(move || {
        let _guard = permit;
        work(&snapshot)
    })
    .await
}

enum Step<T> {
    Committed(usize),
    Unchanged(T),
    Write {
        topic: Option<Uuid>,
        batch: bytes::Bytes,
        attempt: (String, T),
    },
}

/// Creates the topic if it is missing, and refuses one that would lose schemas.
async fn usable_topic(client: &Client, node: &dyn Node) -> ApiResult<Arc<Topic>> {
    if let Some(image) = node.image()
        && let Some(mirror) = image.topic(TOPIC).and_then(|topic| image.mirror(topic.id))
    {
        let link = &mirror.link;
        let message = format!("The registry is read-only until link '{link}' promotes {TOPIC}");
        return Err(ApiError::new(42205, message));
    }

    let brokers = node.image().map_or(1, |it| it.brokers().len());
    let new_topic = NewTopic {
        name: TOPIC,
        partitions: Some(1),
        replication_factor: i16::try_from(brokers.clamp(1, 3)).ok(),
        configs: &[
            ("cleanup.policy", "compact"),
            ("max.message.bytes", "4194304"),
        ],
    };

    let topic = client.ensure_topic(&new_topic).await.map_err(topic_error)?;
    let configs = client.topic_configs(TOPIC).await.map_err(topic_error)?;
    if topic.partitions.len() != 1
        || configs
            .get("cleanup.policy")
            .is_none_or(|it| it != "compact")
    {
        return Err(topic_error(
            "it must have one partition and cleanup.policy=compact",
        ));
    }
    Ok(topic)
}

/// The sequence that the partition expects of our producer, if it knows it.
async fn expected_sequence(client: &Client) -> ApiResult<Option<i32>> {
    let request = DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: TOPIC.into(),
            partition_indexes: vec![0],
        }],
    };
    let leader = client.by_leader(TOPIC, &[0]).await?.into_keys().next();
    let response = client
        .broker(leader.unwrap_or(-1))
        .await?
        .send(&request)
        .await?;
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    let mut producers = partitions.flat_map(|it| &it.active_producers);
    let own = producers.find(|it| it.producer_id == PRODUCER.0);
    Ok(own.map(|it| it.last_sequence.wrapping_add(1) & i32::MAX))
}

fn batch(records: &[Record], base_sequence: i32) -> ApiResult<bytes::Bytes> {
    let producer = Some(ProducerStamp {
        id: PRODUCER,
        epoch: ProducerEpoch(0),
        base_sequence,
    });
    let mut builder = BatchBuilder::new(BatchOptions {
        producer,
        ..BatchOptions::default()
    });

    for Record { key, value } in records {
        builder.push(&NewRecord {
            timestamp: Timestamp(now_ms()),
            key: Some(key.as_bytes()),
            value: value.as_deref().map(str::as_bytes),
            headers: &[],
        });
    }

    let batch = builder.finish().map_err(topic_error)?;
    Ok(batch
        .assign(Offset::ZERO, LeaderEpoch::ZERO)
        .bytes()
        .clone())
}

/// Success does not prove that the batch was stored: another node's batch with the same sequence
/// makes it a duplicate. The caller must read the topic to find out.
async fn append(client: &Arc<Client>, batch: bytes::Bytes) -> ApiResult<()> {
    match send(client, TopicPartition::new(TOPIC, 0), batch).await {
        Ok(()) => {}
        Err(error) if error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) => {}
        Err(error) if error.is_transient() => sleep(BACKOFF).await,
        Err(error) if error.code() == Some(ErrorCode::MessageTooLarge) => return Err(error.into()),
        Err(error) => return Err(topic_error(error)),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_slow_check_holds_no_lock() {
        let (state, workers) = (RwLock::<Replayed>::default(), Arc::new(Semaphore::new(1)));
        let (release, released) = mpsc::channel::<()>();
        let mut check = Box::pin(compute(&state, &workers, move |_| {
            Ok(released.recv().is_ok())
        }));
        assert!(check.as_mut().now_or_never().is_none());
        assert!(state.try_write().is_ok());
        release.send(()).unwrap();
        assert!(check.await.unwrap());
    }
}
