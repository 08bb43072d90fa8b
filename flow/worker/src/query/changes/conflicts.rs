//! Keeps `UPDATE` and `DELETE` from overwriting a record that their query has not seen. They write in a
//! transaction, and commit only if no other record of one of their keys lies before their own.
//!
//! A statement waits for the earlier transactions of each partition, and takes the partitions in
//! order. So among those that conflict, the first one commits.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use flow_state::{Error, Result};
use thalweg_client::{
    Batch, Client, Fetcher, FetcherConfig, Offsets, Producer, Receipt, TopicPartition,
};

use super::{Change, Failure};

/// If a process dies while it writes, the table's readers wait for this long.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(20);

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
    /// Returns the producer of a statement that has the table's lock.
    pub(super) async fn producer_for(&self, table: &str) -> Result<Producer, Failure> {
        let client = Arc::clone(self.shared.catalog.client().await?);
        let id = self.shared.cached.turns.transactional_id(table);
        Ok(Producer::transactional(client, &id, TRANSACTION_TIMEOUT)
            .await
            .map_err(Error::from)?)
    }

    /// Writes all records or none, and returns which. The query has seen the records before `seen`.
    pub(super) async fn commit_unless_overtaken(
        &self,
        producer: &mut Producer,
        batches: Vec<(TopicPartition, Batch)>,
        seen: &Offsets,
    ) -> Result<bool> {
        let client = self.shared.catalog.client().await?;
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for batch in batches {
            partitions.entry(batch.0.clone()).or_default().push(batch);
        }
        let write = async {
            for (partition, batches) in partitions {
                producer.send(batches).await?;
                let start = seen.get(&partition).copied().unwrap_or(0);
                if is_overtaken(client, &partition, start, &producer.take_receipts()).await? {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let is_first = tokio::time::timeout(TRANSACTION_TIMEOUT, write).await.unwrap_or_else(|_| {
            Err(Error::from("an open transaction or a slow broker has held up the statement, so nothing was changed; try again, or change fewer rows".to_owned()))
        });
        match is_first {
            Ok(true) => producer.commit().await.map_err(|cause| {
                format!("the statement has changed all its rows or none: {cause}")
            })?,
            Ok(false) => producer.abort().await?,
            // If this fails too, the transaction times out.
            Err(_) => drop(producer.abort().await),
        }
        is_first
    }
}
