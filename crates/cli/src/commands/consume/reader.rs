//! Fetches records and prints them. A position advances only over what was printed, so it is safe
//! to commit.

use std::sync::Arc;

use thalweg_model::batch::StoredBatch;

use super::positions::Positions;
use super::printer::Printer;
use thalweg_model::ErrorCode;

use crate::client::{Client, FetchError, Fetched, Fetcher, FetcherConfig, TopicPartition};
use crate::failure::Failure;
use crate::output::Output;

/// Reads partitions from their positions to their stop offsets.
pub(super) struct Reader {
    client: Arc<Client>,
    config: FetcherConfig,
    fetcher: Fetcher,
    positions: Positions,
    /// Set if records before a stop offset were deleted before they could be read.
    lost: Option<Failure>,
}

impl Reader {
    pub(super) fn new(client: &Arc<Client>, read_committed: bool, positions: Positions) -> Self {
        let config = FetcherConfig {
            read_committed,
            ..FetcherConfig::default()
        };
        Self {
            client: Arc::clone(client),
            config,
            fetcher: new_fetcher(client, config, &positions),
            positions,
            lost: None,
        }
    }

    /// Also reads these new partitions, from their first record.
    pub(super) fn add(&mut self, partitions: Vec<TopicPartition>) {
        for partition in partitions {
            self.positions.add(partition.clone(), 0);
            self.fetcher.seek(partition, 0);
        }
    }

    /// Fails if records that existed at the start were missed.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.lost.map_or(Ok(()), Err)
    }

    pub(super) fn positions(&self) -> &Positions {
        &self.positions
    }

    pub(super) fn is_finished(&self) -> bool {
        self.positions.unfinished().next().is_none()
    }

    /// Waits for a response, which may be empty; forever if there are no partitions. Cancel safe.
    pub(super) async fn next(&mut self, out: &mut Output) -> Result<Vec<Fetched>, Failure> {
        match self.fetcher.poll().await {
            Ok(fetched) => return Ok(fetched),
            Err(FetchError::OutOfRange(partition, offset)) => {
                self.reset(out, &partition, offset).await?;
            }
            Err(error @ FetchError::Truncated { .. }) => self.rewind(out, &error).await?,
            Err(FetchError::Recreated(topic)) => {
                out.notice(format!("topic '{topic}' was deleted and created again"));
                self.fetcher = new_fetcher(&self.client, self.config, &self.positions);
            }
            Err(FetchError::Corrupt(partition, offset, reason)) => {
                return Err(self.corrupt(&partition, offset + 1, &reason));
            }
            Err(FetchError::Client(error)) if error.code() == Some(ErrorCode::InvalidRecord) => {
                return Err(Failure::new(error.to_string())
                    .why("a step of the view cannot handle the next record")
                    .fix("`thalweg topic describe VIEW` shows the error; correct view.transforms, or set view.errors.tolerance=all"));
            }
            Err(FetchError::Client(error)) => return Err(error.into()),
        }
        Ok(Vec::new())
    }

    /// Continues where a truncated log diverges, or at its start if the leader does not know the
    /// offset.
    async fn rewind(&mut self, out: &mut Output, error: &FetchError) -> Result<(), Failure> {
        let FetchError::Truncated {
            partition,
            divergence,
            ..
        } = error
        else {
            return Ok(());
        };

        let index = [partition.partition];
        let all = self.client.bounds(&partition.topic, &index).await?;
        for bounds in all.into_values() {
            let next = divergence.unwrap_or(0).max(bounds.start);
            out.notice(format!("{error}; continuing at {next}"));
            self.positions.reset(partition, next, bounds.end);
            if *divergence == Some(next) {
                self.fetcher.rewind(partition.clone(), next);
            } else {
                self.fetcher.seek(partition.clone(), next);
            }
            self.pause_if_finished(partition);
        }
        Ok(())
    }

    /// Continues at the nearest offset that exists.
    async fn reset(
        &mut self,
        out: &mut Output,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), Failure> {
        let topic = &partition.topic;
        for bounds in self
            .client
            .bounds(topic, &[partition.partition])
            .await?
            .into_values()
        {
            let nearest = offset.min(bounds.end).max(bounds.start);
            let notice =
                format!("{partition}: offset {offset} is out of range; continuing at {nearest}");
            out.notice(&notice);
            if self
                .positions
                .get(partition)
                .is_some_and(|position| position.stop.is_some())
            {
                self.lost.get_or_insert_with(|| {
                    Failure::new(format!(
                        "records of '{topic}' were deleted before they could be read"
                    ))
                    .why(notice)
                });
            }
            self.positions.reset(partition, nearest, bounds.end);
            self.fetcher.seek(partition.clone(), nearest);
            self.pause_if_finished(partition);
        }
        Ok(())
    }

    /// Prints records until the printer has reached its count.
    pub(super) async fn print(
        &mut self,
        responses: &[Fetched],
        out: &mut Output,
        printer: &mut Printer,
    ) -> Result<(), Failure> {
        for fetched in responses {
            for batch in &fetched.batches {
                self.print_batch(&fetched.partition, batch, out, printer)
                    .await?;
                if printer.is_full() {
                    return Ok(out.flush()?);
                }
            }
            // Skips transaction markers, aborted batches and the gaps of compaction.
            self.positions
                .advance(&fetched.partition, fetched.next_offset);
            self.pause_if_finished(&fetched.partition);
        }
        Ok(out.flush()?)
    }

    async fn print_batch(
        &mut self,
        partition: &TopicPartition,
        batch: &StoredBatch,
        out: &mut Output,
        printer: &mut Printer,
    ) -> Result<(), Failure> {
        let after = batch.header().next_offset().value();
        let unpacked = batch
            .unpack()
            .map_err(|reason| self.corrupt(partition, after, &reason))?;
        let mut corruption = None;
        let intact = unpacked
            .records()
            .map_while(|record| record.map_err(|reason| corruption = Some(reason)).ok());
        let wanted: Vec<_> = intact
            .filter(|record| self.positions.wants(partition, record))
            .collect();
        if let Some(next) = printer.print_all(out, partition, &wanted).await? {
            self.positions.advance(partition, next);
        }
        match corruption {
            Some(reason) if !printer.is_full() => Err(self.corrupt(partition, after, &reason)),
            _ => Ok(()),
        }
    }

    fn pause_if_finished(&mut self, partition: &TopicPartition) {
        let is_finished = self
            .positions
            .get(partition)
            .is_some_and(|position| position.is_finished());
        self.fetcher.set_paused(partition, is_finished);
    }

    fn corrupt(
        &self,
        topic_partition: &TopicPartition,
        resume_at: i64,
        reason: &impl ToString,
    ) -> Failure {
        let next = self
            .positions
            .get(topic_partition)
            .map_or(0, |position| position.next);
        let TopicPartition { topic, partition } = topic_partition;
        Failure::new(format!(
            "partition {partition} of '{topic}' cannot be read at offset {next}"
        ))
        .why(reason.to_string())
        .fix(format!(
            "skip the corrupt batch with --partition {partition} --offset {resume_at}"
        ))
    }
}

fn new_fetcher(client: &Arc<Client>, config: FetcherConfig, positions: &Positions) -> Fetcher {
    let mut fetcher = Fetcher::new(Arc::clone(client), config);
    for (partition, next) in positions.unfinished() {
        fetcher.seek(partition.clone(), next);
    }
    fetcher
}
