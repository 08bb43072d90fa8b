//! Keeps a statement that changes rows from overwriting a record that it has not seen. It writes in a
//! transaction, and commits only if no other record of one of its keys lies before its own.
//!
//! A statement waits for the earlier transactions of each partition, and takes the partitions in
//! order. So among those that conflict, the first one commits.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use flow_state::{Error, Result, clock};
use thalweg_client::{Batch, Client, Fetcher, FetcherConfig, Producer, Receipt, TopicPartition};

use super::visibility::Seen;
use super::{Change, Failure};

/// If a process dies while it writes, the table's readers wait for this long.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a statement starts over while others write its keys.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_MS_MAX: u64 = 200;

pub(super) type Batches = Vec<(TopicPartition, Batch)>;

/// Whether a key of the `own` batches has another record from `start` on, and before them.
async fn is_overtaken(
    client: &Arc<Client>,
    partition: &TopicPartition,
    start: i64,
    own: &[Receipt],
) -> Result<bool> {
    let range = |it: &Receipt| Some(it.base_offset?..it.base_offset? + i64::from(it.count));
    let Some(own) = own.iter().map(range).collect::<Option<Vec<_>>>() else {
        return Ok(true);
    };
    let first = own.iter().map(|it| it.start).min().unwrap_or(start);
    let end = own.iter().map(|it| it.end).max().unwrap_or(start);
    if own.iter().map(|it| it.end - it.start).sum::<i64>() == end - start {
        return Ok(false);
    }
    let (hasher, mut others, mut is_overtaken) = (RandomState::new(), HashSet::new(), false);
    // The statement's own transaction hides whether the records among its batches are committed.
    for (mut next, end, read_committed) in [(start, first, true), (first, end, false)] {
        let config = FetcherConfig {
            read_committed,
            ..FetcherConfig::default()
        };
        let mut fetcher = Fetcher::new(Arc::clone(client), config);
        fetcher.read_every_batch();
        fetcher.seek(partition.clone(), next);
        while next < end && !is_overtaken {
            for fetched in fetcher.poll().await? {
                next = fetched.next_offset;
                fetched.for_each(|record| {
                    let key = hasher.hash_one(record.key);
                    if own.iter().any(|it| it.contains(&record.offset.value())) {
                        is_overtaken |= others.contains(&key);
                    } else {
                        others.insert(key);
                    }
                    Ok::<_, Error>(())
                })?;
            }
        }
    }
    Ok(is_overtaken)
}

impl Change {
    /// Writes the records that `attempt` makes from the rows of a table. It starts over while others write
    /// their keys.
    pub(super) async fn write_in_turn<T>(
        &self,
        table: &str,
        attempt: impl AsyncFn() -> Result<(T, Batches), Failure>,
    ) -> Result<T, Failure> {
        let lock = self.shared.cached.turns.of_table(table);
        let _turn = lock.write().await;
        let (mut producer, started) = (None, clock::now());
        while started.elapsed() < RETRY_TIMEOUT {
            let seen = self.await_earlier_writes(table).await?;
            let (result, batches) = attempt().await?;
            // The client may have canceled the statement meanwhile.
            if self.messages.is_closed() {
                return Err(Error::Stopped.into());
            } else if batches.is_empty() {
                return Ok(result);
            }
            let writer = match &mut producer {
                Some(writer) => writer,
                None => producer.insert(self.producer_for(table).await?),
            };
            if self
                .commit_unless_overtaken(writer, batches, table, &seen)
                .await?
            {
                self.await_own_writes(table).await;
                return Ok(result);
            }
            let pause_ms = RandomState::new().hash_one(table) % PAUSE_MS_MAX;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        Err(flow_query::Error::conflict(format!("others keep changing `{table}`, so nothing was changed; try again, or change fewer rows")).into())
    }

    /// Returns the producer of a statement that has the table's lock.
    pub(super) async fn producer_for(&self, table: &str) -> Result<Producer> {
        let client = Arc::clone(self.shared.catalog.client().await?);
        let id = self.shared.cached.turns.transactional_id(table);
        Ok(Producer::transactional(client, &id, TRANSACTION_TIMEOUT).await?)
    }

    /// Writes all records or none, and returns which. The statement has `seen` that much of `topic`.
    async fn commit_unless_overtaken(
        &self,
        producer: &mut Producer,
        batches: Batches,
        topic: &str,
        seen: &Seen,
    ) -> Result<bool> {
        let client = self.shared.catalog.client().await?;
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for batch in batches {
            partitions.entry(batch.0.clone()).or_default().push(batch);
        }
        let write = async |producer: &mut Producer| {
            for (partition, batches) in partitions {
                producer.send(batches).await?;
                let start = seen.ends.get(&partition).copied().unwrap_or(0);
                if is_overtaken(client, &partition, start, &producer.take_receipts()).await? {
                    return Ok(false);
                }
            }
            // Batches go by name, so after a DROP and a CREATE they are in another table.
            Ok(client.find_topic(topic).await?.map(|it| it.id) == seen.id)
        };
        commit_if(producer, write).await
    }
}

/// Commits what `write` sends if that returns true, and aborts it otherwise.
pub(super) async fn commit_if(
    producer: &mut Producer,
    write: impl AsyncFnOnce(&mut Producer) -> Result<bool>,
) -> Result<bool> {
    let is_valid = tokio::time::timeout(TRANSACTION_TIMEOUT, write(producer)).await.unwrap_or_else(|_| {
            Err(Error::from("an open transaction or a slow broker has held up the statement, so nothing was changed; try again, or change fewer rows".to_owned()))
        });
    match is_valid {
        Ok(true) => producer.commit().await.map_err(|cause| {
            let message = format!("the statement has made all its changes or none: {cause}");
            match cause.into() {
                Error::Denied(_) => Error::Denied(message),
                _ => Error::Failed(message),
            }
        })?,
        Ok(false) => producer.abort().await?,
        // If this fails too, the transaction times out.
        Err(_) => drop(producer.abort().await),
    }
    is_valid
}
