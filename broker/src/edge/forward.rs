//! Pushes an edge node's records in rounds: it finds leaders, sends one request to each, and binds the topics that need it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::{Client, ClientError, Connection};
use thalweg_link::edge::progress::{Comparison, CoreEnd};
use thalweg_link::edge::window::Window;
use thalweg_link::survey;
use thalweg_model::batch::StoredBatch;
use thalweg_model::{ErrorCode, Offset, Tick, Timestamp};
use thalweg_replica::{Isolation, Marks};
use thalweg_wire::Str;
use thalweg_wire::messages::PushEdgeRecordsRequest;
use thalweg_wire::messages::push_edge_records_request::PushedPartition;
use thalweg_wire::messages::push_edge_records_response::PushedPartitionResult;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::dial;
use super::outbox::{Key, Outbox, Slot};
use super::saved::File;
use crate::limits::{EDGE_BUDGET_EVERY, EDGE_HEARTBEAT};
use crate::partition::wait::Awaited;

/// The connection to one of the core's brokers.
#[derive(Default)]
struct Line {
    connection: Option<Connection>,
    window: Window,
}

pub(super) async fn keep_forwarding(outbox: Rc<Outbox>, file: Rc<Mutex<File>>) {
    let (mut client, mut lines) = (None, BTreeMap::new());
    loop {
        let due = outbox.await_due().await;
        // The lock also waits for a save that has begun.
        outbox.save_if_needed(&mut *file.lock().await).await;
        let core = client
            .take()
            .map_or_else(|| dial::client(&outbox.settings), Ok);
        let core = match core {
            Ok(core) => core,
            Err(why) => {
                due.iter().for_each(|&key| outbox.fail(key, &why));
                continue;
            }
        };
        // After other errors, its connection may hang or its credentials may have been replaced.
        match Box::pin(outbox.round(&core, &mut lines, &due)).await {
            Ok(()) | Err(ClientError::Connect { .. }) => client = Some(core),
            Err(_) => {}
        }
    }
}

impl Slot {
    fn is_due(&self, marks: Marks, now: Tick) -> bool {
        now >= self.retry_at
            // Only a push shows that a problem is gone, so one follows even without records.
            && (self.problem.is_some()
                || self.progress.expected_end().is_none()
                || self.progress.next() < marks.last_stable
                || self.contact.is_none_or(|at| now.since(at) >= EDGE_HEARTBEAT))
    }
}

pub(super) fn cause(code: i16, message: Option<&Str>) -> String {
    match (ErrorCode::from_code(code), message) {
        (_, Some(message)) => message.to_string(),
        (Some(ErrorCode::TopicAuthorizationFailed), None) => {
            "the edge's principal lacks WRITE on the core's topic".to_owned()
        }
        (Some(code), None) => format!("the core responds with {code}"),
        (None, None) => format!("the core responds with error code {code}"),
    }
}

impl Outbox {
    /// The partitions that need a request; those that have waited longest come first.
    async fn await_due(&self) -> Vec<Key> {
        loop {
            let (now, mut due, mut groups) = (self.clock.tick(), Vec::new(), Vec::new());
            self.for_each(|key, slot, marks| {
                if slot.is_due(marks, now) {
                    due.push((slot.contact, key));
                } else if now >= slot.retry_at {
                    groups.push(slot.group);
                }
            });
            if !due.is_empty() {
                due.sort_unstable();
                return due.into_iter().map(|(_, key)| key).collect();
            }
            let awaited = Awaited {
                groups,
                bytes: 1,
                isolation: Isolation::Committed,
                deadline: now.after(EDGE_BUDGET_EVERY),
            };
            if awaited.groups.is_empty() || !self.partitions.wait_for_more(awaited).await {
                sleep(EDGE_BUDGET_EVERY).await;
            }
        }
    }

    /// Errors are recorded with their partitions. Those that a new client may cure are also returned.
    async fn round(
        &self,
        core: &Client,
        lines: &mut BTreeMap<i32, Line>,
        due: &[Key],
    ) -> Result<(), ClientError> {
        let located = self.locate(core, due).await;
        let mut by_leader: BTreeMap<i32, Vec<Key>> = BTreeMap::new();
        for &key in due {
            if let Some(leader) = self.with(key, |slot| slot.leader).flatten() {
                by_leader.entry(leader).or_default().push(key);
                lines.entry(leader).or_default();
            }
        }
        let pushes = lines.iter_mut().filter_map(|(&leader, line)| {
            Some(self.push(core, (leader, line), by_leader.get(&leader)?))
        });
        let pushed = join_all(pushes).await;
        self.bind_all(core).await?;
        let mut errors = pushed.into_iter().filter_map(Result::err);
        errors
            .find(|error| !error.is_transient())
            .map_or(located, Err)
    }

    async fn locate(&self, core: &Client, due: &[Key]) -> Result<(), ClientError> {
        let lost = due.iter().filter_map(|&key| {
            let name = |slot: &mut Slot| slot.leader.is_none().then(|| slot.core_topic.clone());
            Some((key, self.with(key, name)??))
        });
        let lost: Vec<_> = lost.collect();
        let names: BTreeSet<_> = lost.iter().map(|(_, name)| name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let catalog = survey::catalog(core, Some(&Vec::from_iter(names))).await;
        let catalog =
            catalog.inspect_err(|error| self.fail_all(lost.iter().map(|of| of.0), error))?;
        for (key, name) in &lost {
            let topic = catalog.topics.get(name.as_str());
            match topic.and_then(|topic| topic.leaders.get(&key.1)) {
                Some(Some((leader, _))) => drop(self.with(*key, |of| of.leader = Some(*leader))),
                Some(None) => self.fail(*key, "the core's partition has no leader"),
                None => drop(self.with(*key, |slot| slot.needs_binding = true)),
            }
        }
        Ok(())
    }

    pub(super) fn fail_all(&self, keys: impl Iterator<Item = Key>, error: &ClientError) {
        let why = error.to_string();
        keys.for_each(|key| self.fail(key, &why));
    }

    /// One partition of a request, and the offset after its records. Without records it asks for the core's end.
    async fn prepare(&self, key: Key, room: usize) -> Option<(PushedPartition, Offset)> {
        let (mut part, progress) = self.with(key, |slot| {
            let start = self.partitions.marks(slot.group, None).ok()?.log_start;
            slot.follow_start(key.1, start);
            let part = PushedPartition {
                topic: slot.core_topic.as_str().into(),
                source_id: key.0,
                partition_index: key.1,
                start_offset: start.value(),
                has_diverged: slot.progress.has_diverged(),
                ..PushedPartition::default()
            };
            Some((part, slot.progress))
        })??;
        let Some(expected_end) = progress.expected_end() else {
            return Some((part, progress.next()));
        };
        if room == 0 {
            return None;
        }
        let read = self.read(key, progress.next(), room).await;
        let (batches, next) = read.inspect_err(|why| self.fail(key, why)).ok()?;
        self.with(key, |slot| slot.progress.on_push(next));
        part.expected_end = expected_end.value();
        part.records = StoredBatch::concat(&batches).0;
        Some((part, next))
    }

    async fn push(
        &self,
        core: &Client,
        (leader, line): (i32, &mut Line),
        keys: &[Key],
    ) -> Result<(), ClientError> {
        let (mut request, mut sent, mut bytes) =
            (PushEdgeRecordsRequest::default(), BTreeMap::new(), 0);
        for &key in keys {
            let room = line.window.bytes.saturating_sub(bytes);
            if let Some((part, next)) = self.prepare(key, room).await {
                bytes += part.records.len();
                let next = (part.expected_end >= 0).then_some((next, part.records.len()));
                sent.insert((part.topic.to_string(), key.1), (key, next));
                request.partitions.push(part);
            }
        }
        let begun = self.clock.tick();
        let response = async {
            let connection = match line.connection.take().filter(|open| !open.has_ended()) {
                Some(open) => open,
                None => core.separate(leader).await?,
            };
            let response = connection.send_within(&request, line.window.timeout);
            Ok((response.await?, connection))
        };
        let (response, connection) = response.await.inspect_err(|error| {
            line.window.on_failure(self.clock.tick().since(begun));
            self.fail_all(sent.values().map(|of| of.0), error);
        })?;
        line.connection = Some(connection);
        line.window
            .on_response(bytes, self.clock.tick().since(begun));
        for result in &response.partitions {
            let asked = sent.remove(&(result.topic.to_string(), result.partition_index));
            if let Some((key, next)) = asked
                && let Err(why) = self.settle(key, next, result).await
            {
                self.fail(key, &why);
            }
        }
        for (key, _) in sent.into_values() {
            self.fail(key, "the core's response leaves the partition out");
        }
        let throttle = u64::try_from(response.throttle_time_ms).unwrap_or(0);
        if throttle > 0 {
            sleep(Duration::from_millis(throttle)).await;
        }
        Ok(())
    }

    /// Takes in one result. `pushed` has the offset after the records, and their bytes, unless only the end was asked for.
    async fn settle(
        &self,
        key: Key,
        pushed: Option<(Offset, usize)>,
        result: &PushedPartitionResult,
    ) -> Result<(), String> {
        let unbound = [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::PolicyViolation,
        ];
        if result.is_released || unbound.map(ErrorCode::code).contains(&result.error_code) {
            self.with(key, |slot| slot.needs_binding = true);
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                return Ok(());
            }
        }
        let end = Offset::from_wire(result.end_offset).filter(|_| result.error_code == 0);
        let end = end.ok_or_else(|| cause(result.error_code, result.error_message.as_ref()))?;
        self.with(key, |slot| slot.contact = Some(self.clock.tick()));
        if let Some((next, bytes)) = pushed {
            self.forwarded_bytes.add_len(bytes);
            self.with(key, |slot| {
                slot.progress.on_forwarded(end, next);
                slot.recover();
            });
            return Ok(());
        }
        let crc = u32::try_from(result.last_crc).ok();
        let last = crc.map(|crc| (crc, Timestamp(result.last_arrival)));
        let comparison = self.compare(key, CoreEnd { offset: end, last }).await?;
        let has_diverged = self.with(key, |slot| {
            let before = slot.progress.saved().unsent_from;
            slot.progress.on_core_end(end, comparison);
            if slot.progress.saved().unsent_from != before {
                self.must_save.set(true);
            }
            slot.needs_binding |= slot.progress.has_diverged();
            slot.progress.has_diverged()
        });
        if has_diverged == Some(true) {
            return Err(format!(
                "the core has records up to offset {end} that this log lacks, as after a restore from a backup; to continue, run `thalweg edge rebind {}` at the core",
                self.settings.name
            ));
        }
        Ok(())
    }

    async fn compare(&self, key: Key, end: CoreEnd) -> Result<Comparison, String> {
        let own = self.with(key, |slot| {
            let marks = self.partitions.marks(slot.group, None).ok()?;
            Some((marks, slot.route.rules.compacted))
        });
        let (marks, is_compacted) = own.flatten().ok_or("this node does not lead it")?;
        Ok(if end.offset > marks.high_watermark {
            Comparison::Different
        } else if end.offset <= marks.log_start {
            Comparison::Unknown
        } else {
            let last = Offset::new(end.offset.value() - 1);
            end.compare(self.read(key, last, 1).await?.0.first(), is_compacted)
        })
    }
}
