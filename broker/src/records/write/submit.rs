//! Submits the batches of a plan to their logs or transform queues, and collects the results.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{Offset, Timestamp};
use thalweg_replica::{Acks, Origin};
use thalweg_wire::produce::TopicRef;
use tokio::time::Instant;

use super::plan::{Part, Plan};
use super::transform_queue::{BatchResult, IncomingBatch, TransformWait};
use super::{Rejection, Writer, rejection};
use crate::partition::appends::{self, AppendWait};

/// A request whose order is fixed.
pub(crate) enum Ordered {
    /// With `acks=0` only the first immediate error is known.
    Unacknowledged(Result<(), String>),
    InFlight(InFlight),
}

/// Batches that wait for their acknowledgement.
pub(crate) struct InFlight {
    topics: Vec<(TopicRef, Vec<(i32, Part)>)>,
    appends: Option<AppendWait>,
    queues: Vec<TransformWait>,
    /// When the order was fixed. The timeout counts from then.
    pub(super) since: Instant,
    timeout: Duration,
}

/// Where a batch was stored.
#[derive(Debug)]
pub(crate) struct Stored {
    /// Offset of the first record; `None` if transforms changed the number of records.
    pub(crate) base: Option<Offset>,
    pub(crate) log_start: Offset,
    pub(crate) log_append_time: Option<Timestamp>,
}

/// A partition's index and the result for its batch.
pub(crate) type PartitionResult = (i32, Result<Stored, Rejection>);

/// The results of a request, in its order.
pub(crate) type Results = Vec<(TopicRef, Vec<PartitionResult>)>;

impl InFlight {
    pub(crate) fn has_transforms(&self) -> bool {
        !self.queues.is_empty()
    }

    /// Waits for all batches.
    pub(crate) async fn results(mut self, writer: &Writer) -> Results {
        let appended = poll_fn(|context| self.poll_appends(writer, context)).await;
        let mut transformed = Vec::with_capacity(self.queues.len());
        for queue in std::mem::take(&mut self.queues) {
            transformed.push(queue.outcome(self.timeout).await);
        }
        self.take_results(appended, transformed)
    }

    /// As [`Self::results`], for a request without transforms.
    pub(crate) fn poll_results(&mut self, writer: &Writer, context: &Context<'_>) -> Poll<Results> {
        let appended = self.poll_appends(writer, context);
        appended.map(|appended| self.take_results(appended, Vec::new()))
    }

    fn poll_appends(&self, writer: &Writer, context: &Context<'_>) -> Poll<Vec<appends::Part>> {
        let Some(wait) = &self.appends else {
            return Poll::Ready(Vec::new());
        };
        let parts = ready!(wait.poll(context));
        if parts.iter().all(|part| part.outcome.is_some())
            && let Some(block) = writer.metrics.journal.last()
        {
            (writer.metrics.produce).acknowledged(self.since, block, Instant::now());
        }
        Poll::Ready(parts)
    }

    fn take_results(
        &mut self,
        appended: Vec<appends::Part>,
        transformed: Vec<BatchResult>,
    ) -> Results {
        let (mut appended, mut transformed) = (appended.into_iter(), transformed.into_iter());
        let mut result = |part| match part {
            Part::Refused(rejection) => Err(rejection),
            Part::Appended {
                log_append_time, ..
            } => {
                let appended = rejection::appended(appended.next().and_then(|part| part.outcome))?;
                Ok(Stored {
                    base: Some(appended.base),
                    log_start: appended.log_start,
                    log_append_time,
                })
            }
            Part::Queued { log_append_time } => {
                let transformed = transformed
                    .next()
                    .expect("each queued batch has an outcome")?;
                Ok(Stored {
                    base: transformed.base,
                    log_start: transformed.log_start,
                    log_append_time,
                })
            }
        };

        let topics = self.topics.drain(..).map(|(topic, parts)| {
            let results = parts.into_iter().map(|(index, part)| (index, result(part)));
            (topic, results.collect())
        });
        topics.collect()
    }
}

impl Plan {
    /// Submits all batches. Their order is fixed when this returns.
    pub(super) fn submit(mut self, writer: &Rc<Writer>) -> Ordered {
        let mut batches = std::mem::take(&mut self.batches);
        let queues = if self.has_queued {
            self.enqueue_transforms(writer, &mut batches, self.acks)
        } else {
            Vec::new()
        };

        if self.acks == Acks::None {
            // Valid batches are appended even if another partition was rejected.
            let appended = writer.partitions.append_unawaited(batches, Origin::CLIENT);
            return Ordered::Unacknowledged(match self.first_rejection() {
                Some(rejection) => Err(rejection.error.to_string()),
                None => appended.map_err(|error| error.to_string()),
            });
        }

        let appends = (!batches.is_empty())
            .then(|| writer.partitions.append(batches, self.origin, self.acks));
        let since = Instant::now();
        if let Some(wait) = &appends {
            wait.expire_at(since + self.timeout);
            self.note_refused(writer, &wait.refused);
        }

        Ordered::InFlight(InFlight {
            topics: self.topics,
            appends,
            queues,
            since,
            timeout: self.timeout,
        })
    }

    fn first_rejection(&self) -> Option<&Rejection> {
        let mut parts = self.topics.iter().flat_map(|(_, parts)| parts);
        parts.find_map(|(_, part)| match part {
            Part::Refused(rejection) => Some(rejection),
            Part::Appended { .. } | Part::Queued { .. } => None,
        })
    }

    /// Moves the batches that need a transform queue into it, and leaves the others in `batches`.
    fn enqueue_transforms(
        &mut self,
        writer: &Rc<Writer>,
        batches: &mut Vec<(GroupId, CheckedBatch)>,
        acks: Acks,
    ) -> Vec<TransformWait> {
        let mut waits = Vec::new();
        let mut all = std::mem::take(batches).into_iter();
        for (partition, part) in self.topics.iter_mut().flat_map(|(_, parts)| parts) {
            let Part::Appended {
                log_append_time,
                queue,
                ..
            } = part
            else {
                continue;
            };
            let (group, batch) = all.next().expect("each appended part has a batch");
            let Some((route, chain)) = queue.take() else {
                batches.push((group, batch));
                continue;
            };
            let log_append_time = *log_append_time;
            let incoming = IncomingBatch {
                chain,
                route,
                partition: *partition,
                group,
                batch,
                log_append_time,
            };
            waits.push(writer.enqueue_transform(incoming, acks));
            *part = Part::Queued { log_append_time };
        }

        waits
    }

    /// Whether all transform queues that the request needs have room.
    pub(super) fn has_room(&self, writer: &Writer) -> bool {
        if !self.has_queued {
            return true;
        }
        let parts = self.topics.iter().flat_map(|(_, parts)| parts);
        let appended = parts.filter_map(|(_, part)| match part {
            Part::Appended { queue, .. } => Some(queue.is_some()),
            Part::Refused(_) | Part::Queued { .. } => None,
        });
        let mut queues = self.batches.iter().zip(appended);
        let bytes_max = writer.memory.transform_queues();
        queues.all(|((group, _), is_queued)| {
            !is_queued || writer.transform_queues.has_room(*group, bytes_max)
        })
    }
}
