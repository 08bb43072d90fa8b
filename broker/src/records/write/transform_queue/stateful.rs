//! Runs chains whose steps remember records, one job at a time.
//!
//! A job's state changes go to the changelog first, then its batches go to the log, and the next
//! job begins when they are committed. So only the last job can be in doubt after a failure, and
//! the log end offset tells how much of it counts.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, Offset, TRANSFORM_STATE_TOPIC};
use thalweg_replica::{Acks, Isolation, Marks};
use thalweg_smartmodule_host::{Chain, Session, Step};

use super::{
    Acknowledgement, Entry, TransformQueue, await_stored, refuse_if_effective, thread_failed,
};
use crate::partition::wait::WaitCondition;
use crate::records::read::ReadError;
use crate::records::read::cursor::Cursor;
use crate::records::write::Writer;
use crate::records::write::apply_chain::{self, Output, Transformed};
use crate::records::write::look_back::look_back;
use crate::records::write::rejection::Rejection;
use crate::records::write::sequences::SequenceCheck;
use crate::records::write::state::changelog::Changelog;
use crate::records::write::state::format::Update;
use crate::records::write::state::producers::{Arrival, Producers};
use crate::transform::topic::TopicTransforms;

/// How long a job waits for earlier batches to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// How many records an aggregate without stored state searches for the newest one that is not a
/// tombstone.
const SEED_RECORDS: u64 = 1_000;

/// A chain's state after the last job.
#[derive(Debug)]
pub(super) struct Stateful {
    transforms: Rc<TopicTransforms>,
    session: Session,
    producers: Producers,
    /// None if no step has state that the host keeps, or some node does not support the topic.
    changelog: Option<Changelog>,
}

/// An error after which clients of both protocols send the batch again.
fn retriable(text: String) -> Rejection {
    Rejection::text(ErrorCode::NotEnoughReplicas, text)
}

fn state_unavailable(cause: impl std::fmt::Display) -> Rejection {
    let text = format!(
        "the state of produce.transforms in {TRANSFORM_STATE_TOPIC} is unavailable: {cause}"
    );
    tracing::warn!("{text}");
    retriable(text)
}

fn unreadable(error: &ReadError) -> Rejection {
    Rejection::text(error.code(), error.to_string())
}

fn record_count(output: &Output) -> i64 {
    match output {
        Output::Empty => 0,
        Output::Aligned(batch) | Output::Renumbered(batch) => batch.header().record_count.into(),
    }
}

impl TransformQueue {
    /// Runs a job through a stateful chain. Known duplicates never reach the chain.
    pub(super) async fn run_stateful(
        &self,
        writer: &Rc<Writer>,
        transforms: &Rc<TopicTransforms>,
        chain: &Arc<Chain>,
        job: Vec<Entry>,
    ) {
        let mut expected = self.sequences.borrow().clone();
        let mut known = Vec::new();
        let mut fresh = VecDeque::new();
        for mut entry in job.into_iter().filter(|entry| !entry.is_cancelled()) {
            if entry.header.attributes.is_transactional() {
                let text = format!(
                    "produce.transforms of {} are stateful and cannot be used in a transaction, because an abort cannot undo their state",
                    entry.route.name
                );
                entry.complete(Err(Rejection::text(ErrorCode::InvalidRecord, text)));
                continue;
            }

            let check = self.check_sequence(writer, &mut expected, &entry.header);
            entry.is_late = check == SequenceCheck::Late;
            match check {
                SequenceCheck::Next => {
                    // A refusal after the chain has run would cost a recovery of its state.
                    if let Err(rejection) = self.check_room(writer, &entry) {
                        expected.record_refusal(&entry.header, writer.clock.tick());
                        entry.complete(Err(rejection));
                        continue;
                    }
                    let state = self.producer_state(writer, &entry.header);
                    expected.record(&entry.header, state.as_ref());
                    fresh.push_back(entry);
                }
                SequenceCheck::Late => fresh.push_back(entry),
                SequenceCheck::Duplicate(_)
                | SequenceCheck::RetryLater
                | SequenceCheck::Refused(_) => known.push(entry),
            }
        }

        if let Err(rejection) = self.run_job(writer, transforms, chain, &mut fresh).await {
            // The earliest batch of each producer is recorded last.
            for entry in fresh.iter().rev() {
                self.record_refusal(writer, entry);
            }
            for mut entry in fresh.into_iter().chain(known) {
                entry.complete(Err(Rejection::text(
                    rejection.error,
                    rejection.text.clone().unwrap_or_default(),
                )));
            }
            return;
        }

        for entry in known {
            self.finish_batch(writer, entry, None).await;
        }
    }

    /// After an error, `job` holds the batches without a response, and the state is recovered for
    /// the next job.
    async fn run_job(
        &self,
        writer: &Rc<Writer>,
        transforms: &Rc<TopicTransforms>,
        chain: &Arc<Chain>,
        job: &mut VecDeque<Entry>,
    ) -> Result<(), Rejection> {
        let marks = self.await_commit(writer).await?;
        let Some(first) = job.front() else {
            return Ok(());
        };

        let state = self
            .prepare(writer, transforms, chain, first, marks)
            .await?;
        let (mut state, done) = self.transform(writer, state, job).await?;
        let start = self.log_end(writer)?.1.value();

        let mut end = start;
        let mut updates = Vec::new();
        let mut results = Vec::new();
        // The log fences a former leader only where it appends something.
        let mut needs_fence = false;
        for (entry, (transformed, changes)) in job.iter().zip(done) {
            self.report(writer, entry, &transformed);
            if let Ok(output) = &transformed.batch {
                entry
                    .store_dead_letters(writer, transformed.dead_letters)
                    .await?;
                let count = record_count(output);
                end += count;
                let applied = match state.arrival(entry) {
                    Arrival::New => state.producers.change(&entry.header, count),
                    Arrival::Retry | Arrival::Late => None,
                };
                if count > 0 || applied.is_some() || !changes.is_empty() {
                    needs_fence = end == start;
                    let update = Update {
                        end,
                        state: changes,
                        producers: applied.into_iter().collect(),
                        chain: Vec::new(),
                    };
                    state.producers.apply(&update);
                    updates.push(update);
                }
            }
            results.push(transformed.batch);
        }

        if let Some(changelog) = &mut state.changelog {
            changelog
                .append(writer, &updates)
                .await
                .map_err(state_unavailable)?;
            if needs_fence {
                changelog
                    .check_fence(writer)
                    .await
                    .map_err(state_unavailable)?;
            }
        }

        self.append_all(writer, job, results, start)?;
        self.session.replace(Some(state));

        // A record that was dropped as a duplicate is safe only once its original is.
        let log_start = self.await_commit(writer).await?.log_start;
        let end = (self.group, self.log_end(writer)?.1);
        for mut entry in job.drain(..) {
            let mut result = Ok(());
            if entry.acks == Acks::All {
                let time_limit = entry.wait_state.remaining();
                result = await_stored(writer, end, Acks::All, time_limit)
                    .await
                    .map(drop);
            }
            entry.complete(result.map(|()| Acknowledgement {
                base: None,
                log_start,
            }));
        }
        Ok(())
    }

    /// Appends the batches at the offsets that the changelog expects. Those without a record stay
    /// in `job`.
    fn append_all(
        &self,
        writer: &Rc<Writer>,
        job: &mut VecDeque<Entry>,
        results: Vec<Result<Output, Rejection>>,
        mut end: i64,
    ) -> Result<(), Rejection> {
        let interrupted = || {
            retriable("the partition did not take an earlier batch as expected; retry".to_owned())
        };
        let check_end = |end| {
            (self.log_end(writer)?.1.value() == end)
                .then_some(())
                .ok_or_else(interrupted)
        };

        for result in results {
            check_end(end)?;
            let expected = if job[0].is_late {
                SequenceCheck::Late
            } else {
                SequenceCheck::Next
            };
            if self.check_sequence(writer, &mut self.sequences.borrow_mut(), &job[0].header)
                != expected
            {
                return Err(interrupted());
            }
            let mut entry = job.pop_front().expect("each result has its batch");
            match result {
                Err(rejection) => entry.complete(Err(rejection)),
                Ok(Output::Empty) => {
                    self.record_filtered(writer, &entry);
                    job.push_back(entry);
                }
                Ok(output @ (Output::Aligned(_) | Output::Renumbered(_))) => {
                    end += record_count(&output);
                    self.append(writer, entry, output);
                }
            }
        }

        check_end(end)
    }

    /// Runs the chain on a thread, and returns each batch's result and state changes. Batches after
    /// a rejected one return to the queue.
    async fn transform(
        &self,
        writer: &Rc<Writer>,
        mut state: Stateful,
        job: &mut VecDeque<Entry>,
    ) -> Result<(Stateful, Vec<(Transformed, Vec<u8>)>), Rejection> {
        let batches: Vec<_> = job
            .iter_mut()
            .filter_map(|entry| {
                Some((
                    entry.batch.take()?,
                    entry.output_options(),
                    state.arrival(entry),
                ))
            })
            .collect();

        let mut session = state.session;
        session.set_schemas(writer.transforms.schemas(&job[0].route.name));
        let task = writer.transforms.threads().run(
            state.transforms.share,
            session.penalty_points(),
            move || {
                let mut done = Vec::with_capacity(batches.len());
                let mut batches = batches.into_iter();
                for (batch, options, arrival) in batches.by_ref() {
                    if arrival == Arrival::Retry {
                        done.push((Transformed::new(Ok(Output::Empty)), Vec::new()));
                        continue;
                    }
                    let mut transformed = apply_chain::run(&mut session, batch, &options);
                    let changes = session.changes();
                    if arrival == Arrival::Late {
                        transformed = refuse_if_effective(transformed, &changes);
                        session.undo();
                    }
                    let stops =
                        transformed.batch.is_err() || session.required_look_back().is_some();
                    done.push((transformed, changes));
                    if stops {
                        break;
                    }
                }
                // An idle partition must not keep an old copy of the registry.
                session.set_schemas(None);
                session.release_instances();
                (session, done, batches)
            },
        );

        let (session, done, rest) = task.await.ok_or_else(thread_failed)?;
        state.session = session;
        for (mut entry, (batch, ..)) in job.drain(done.len()..).zip(rest).rev() {
            entry.batch = Some(batch);
            self.waiting.borrow_mut().push_front(entry);
        }
        Ok((state, done))
    }

    /// The state at the committed end of the log, with a changelog that takes updates.
    async fn prepare(
        &self,
        writer: &Rc<Writer>,
        transforms: &Rc<TopicTransforms>,
        chain: &Arc<Chain>,
        first: &Entry,
        marks: Marks,
    ) -> Result<Stateful, Rejection> {
        let kept = self
            .session
            .take()
            .filter(|kept| Rc::ptr_eq(&kept.transforms, transforms));
        let is_new = kept.is_none();
        let mut state = kept.unwrap_or_else(|| Stateful {
            transforms: Rc::clone(transforms),
            session: Session::new(chain),
            producers: Producers::default(),
            changelog: None,
        });

        state
            .changelog
            .take_if(|changelog| !changelog.exists(writer));
        if state.changelog.is_none() && chain.steps.iter().any(Step::has_host_state) {
            let opened = Changelog::open(
                writer,
                first.route.id,
                first.partition,
                self.log_end(writer)?.0,
                marks.high_watermark,
            )
            .await;
            if let Some((changelog, updates)) = opened.map_err(state_unavailable)? {
                state.changelog = Some(changelog);
                if is_new && is_current(writer, first, transforms, &updates, marks).await? {
                    state = state.restore(writer, updates).await?;
                }
            }
        }

        if let Some(mut window) = state.session.required_look_back() {
            if window.last == 1 && !chain.steps.iter().any(Step::has_private_state) {
                window.last = SEED_RECORDS;
            }
            let replayed = look_back(
                writer,
                &first.route,
                first.partition,
                transforms.share,
                state.session,
                window,
            )
            .await;
            state.session = replayed.map_err(|error| unreadable(&error))?;
            state.session.restore(&[]).map_err(state_unavailable)?;
            state.session.release_instances();
        }

        if let Some(changelog) = &mut state.changelog
            && changelog.needs_snapshot()
        {
            let session = state.session;
            let taken = writer
                .transforms
                .threads()
                .run(transforms.share, 0, move || (session.snapshot(), session));
            let (bytes, session) = taken.await.ok_or_else(thread_failed)?;
            state.session = session;
            let snapshot = Update {
                end: marks.high_watermark.value(),
                state: bytes,
                producers: state.producers.snapshot(),
                chain: transforms.fingerprint(),
            };
            changelog
                .snapshot(writer, snapshot)
                .await
                .map_err(state_unavailable)?;
        }

        Ok(state)
    }

    /// Fails once the leader epoch of this job is over.
    fn log_end(&self, writer: &Writer) -> Result<(LeaderEpoch, Offset), Rejection> {
        let end = writer
            .partitions
            .leader_epoch(self.group)
            .zip(writer.partitions.next_offset(self.group));
        end.filter(|(epoch, _)| Some(*epoch) == self.epoch.get())
            .ok_or_else(|| Rejection::code(ErrorCode::NotLeaderOrFollower))
    }

    /// Waits until everything that was appended is committed.
    async fn await_commit(&self, writer: &Rc<Writer>) -> Result<Marks, Rejection> {
        let deadline = writer.clock.tick().after(COMMIT_TIMEOUT);
        loop {
            let (_, end) = self.log_end(writer)?;
            let marks = writer.partitions.marks(self.group, None);
            let marks = marks.map_err(|error| unreadable(&error.into()))?;
            if marks.high_watermark >= end {
                return Ok(marks);
            }
            let condition = WaitCondition {
                groups: vec![self.group],
                bytes: 1,
                isolation: Isolation::Uncommitted,
                deadline,
            };
            if writer.clock.tick() >= deadline || !writer.partitions.wait_for_more(condition).await
            {
                return Err(Rejection::code(ErrorCode::RequestTimedOut));
            }
        }
    }
}

impl Stateful {
    /// Combines a batch's sequence check with what the stored state knows of it.
    fn arrival(&self, entry: &Entry) -> Arrival {
        let arrival = self.producers.arrival(&entry.header);
        if arrival == Arrival::New && entry.is_late {
            Arrival::Late
        } else {
            arrival
        }
    }

    async fn restore(mut self, writer: &Writer, updates: Vec<Update>) -> Result<Self, Rejection> {
        updates
            .iter()
            .for_each(|update| self.producers.apply(update));
        let mut session = self.session;
        let restored = writer
            .transforms
            .threads()
            .run(self.transforms.share, 0, move || {
                updates
                    .iter()
                    .try_for_each(|update| session.restore(&update.state))
                    .map(|()| session)
            });
        self.session = restored
            .await
            .ok_or_else(thread_failed)?
            .map_err(state_unavailable)?;
        Ok(self)
    }
}

/// Whether stored state is of this chain, and no record was appended without it since.
async fn is_current(
    writer: &Rc<Writer>,
    first: &Entry,
    transforms: &TopicTransforms,
    updates: &[Update],
    marks: Marks,
) -> Result<bool, Rejection> {
    let (Some(snapshot), Some(last)) = (updates.first(), updates.last()) else {
        return Ok(false);
    };
    if snapshot.chain != transforms.fingerprint() {
        return Ok(false);
    }
    let from = Offset::from_wire(last.end)
        .unwrap_or_default()
        .max(marks.log_start);
    let mut cursor = Cursor::new(&first.route, first.partition, from, Isolation::Uncommitted)
        .map_err(Rejection::code)?;
    Ok(cursor
        .read(&writer.reader, 1)
        .await
        .map_err(|error| unreadable(&error))?
        .is_empty())
}
