//! Writes one partition's records to the source.

use std::sync::Arc;

use super::batches::Packer;
use super::checkpoint::{Checkpoint, Checkpoints};
use super::offsets::Translation;
use super::{Returned, Route, deletions};
use crate::client::{Batch, ProduceError, Producer};
use crate::commands::link::scan::{Scan, is_compacted, unreadable};
use crate::failure::Failure;

pub(super) struct Copier {
    checkpoints: Checkpoints,
    /// Created for the first write, so that a rollback without records needs no right to write.
    producer: Option<Producer>,
}

impl Copier {
    pub(super) fn new(checkpoints: Checkpoints) -> Self {
        Self {
            checkpoints,
            producer: None,
        }
    }

    /// Copies from `at` on, and turns the `committed` offsets into the source's.
    pub(super) async fn copy(
        &mut self,
        route: &Route,
        mut at: Checkpoint,
        mut committed: Translation<'_>,
    ) -> Result<Returned, Failure> {
        let (partition, mut records, mut tombstones) = (&route.partition, 0, 0);
        let mut missed = deletions::Missed::default();
        if route.end > route.promoted {
            translate_copied(route, at, &mut committed).await?;
            let configs = route.source.topic_configs(&partition.topic).await?;
            let packer = Packer::of(&configs);
            let mut scan = Scan::new(&route.local, partition, at.local, Some(route.end));
            while let Some(fetched) = scan.fetch().await? {
                if committed.has_any_before(fetched.next_offset) {
                    let mut next = at.source;
                    let visited = fetched.for_each(|record| {
                        committed.reach(record.offset.value(), next);
                        next += 1;
                        Ok(())
                    });
                    visited.map_err(unreadable)?;
                }
                records += self.send(route, &mut at, packer.records(&fetched)?).await?;
                at.local = fetched.next_offset;
            }
            if is_compacted(&configs) {
                missed = deletions::missed(route, at.source).await?;
                tombstones = self
                    .send(route, &mut at, packer.tombstones(&missed.keys)?)
                    .await?;
            }
            self.checkpoints.save(route, at).await?;
        }
        committed.reach(i64::MAX, at.source);
        Ok(Returned {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            promoted_offset: route.promoted,
            records,
            tombstones,
            doubtful_keys: missed.doubtful,
        })
    }

    /// Appends at `at.source` and advances it. Returns the number of records.
    async fn send(
        &mut self,
        route: &Route,
        at: &mut Checkpoint,
        batches: Vec<Batch>,
    ) -> Result<i64, Failure> {
        let partition = &route.partition;
        let unwritable = |error: ProduceError| {
            Failure::new(format!("cannot write to {partition} at the source"))
                .why(error.to_string())
                .fix("remove the cause, and run the command again")
        };
        if batches.is_empty() {
            return Ok(0);
        }
        let producer = match &mut self.producer {
            Some(producer) => producer,
            none @ None => {
                let created = Producer::idempotent(Arc::clone(&route.source)).await;
                none.insert(created.map_err(unwritable)?)
            }
        };
        // Saved before the write, so that the next run recognizes whatever part of it arrives.
        at.producer = Some(producer.id().0);
        self.checkpoints.save(route, *at).await?;
        let count = batches.iter().map(|batch| i64::from(batch.count())).sum();
        at.source += count;
        let batches = batches.into_iter().map(|batch| (partition.clone(), batch));
        let ends = producer.send(batches.collect()).await;
        if ends.map_err(unwritable)?.get(partition) != Some(&at.source) {
            return Err(Failure::new(format!(
                "another producer writes to {partition} at the source"
            ))
            .but("group offsets are unchanged"));
        }
        Ok(count)
    }
}

/// Translates the offsets among the records of earlier runs by counting those. If some are gone here by now, the result is too low, so
/// a group may read records again but skips none.
async fn translate_copied(
    route: &Route,
    at: Checkpoint,
    committed: &mut Translation<'_>,
) -> Result<(), Failure> {
    let from = route.start.max(route.promoted);
    let mut scan = Scan::new(&route.local, &route.partition, from, Some(at.local));
    let mut next = at.first;
    while committed.has_any_before(at.local) {
        let record = scan.next().await?;
        committed.reach(record.map_or(at.local - 1, |of| of.offset), next);
        next += 1;
    }
    Ok(())
}
