//! Appends the records of edge nodes, on the core's leaders.

use std::rc::Rc;

use bytes::Bytes;
use thalweg_log::GroupId;
use thalweg_metadata::controller::Refusal;
use thalweg_metadata::record::EdgeStart;
use thalweg_model::batch::{StoredBatch, TimestampType};
use thalweg_model::{ErrorCode, Offset, Tick, Timestamp};
use thalweg_replica::{Acks, AppendError, MirrorError, MirrorPhase, Mirrored};
use thalweg_wire::messages::push_edge_records_request::PushedPartition;
use thalweg_wire::messages::push_edge_records_response::PushedPartitionResult;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::Edges;
use crate::cluster::{TopicRoute, TopicRules};
use crate::errors;
use crate::limits::{EDGE_APPEND_TIMEOUT, EDGE_FIRST_OFFSETS_MAX, EDGE_OFFSETS_MAX, LINK_POLL};
use crate::partition::appends::AppendWait;

/// A leader's last contact with the edge of a topic.
#[derive(Debug, Default)]
pub(super) struct Contact {
    pub(super) at: Option<Tick>,
    /// Why the last request failed.
    pub(super) problem: Option<String>,
}

/// The core's partition that an edge node pushes to.
struct Target {
    route: Rc<TopicRoute>,
    group: GroupId,
    start: EdgeStart,
}

fn invalid(reason: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRecord, reason)
}

fn mirror_refusal(error: &MirrorError) -> Refusal {
    Refusal::new(errors::mirror(error), format!("at the core, {error}"))
}

impl Edges {
    /// Appends one partition's records, or only reports its log end.
    pub(crate) async fn receive(
        &self,
        part: &PushedPartition,
        principal: &str,
    ) -> PushedPartitionResult {
        let mut result = PushedPartitionResult {
            topic: part.topic.clone(),
            partition_index: part.partition_index,
            ..PushedPartitionResult::default()
        };
        let served = timeout(
            EDGE_APPEND_TIMEOUT,
            self.serve(part, principal, &mut result),
        )
        .await;
        let served = served.unwrap_or_else(|_| Err(Refusal::from_code(ErrorCode::RequestTimedOut)));
        if let Err(refusal) = &served {
            (result.error_code, result.error_message) = errors::refusal(refusal);
        }

        if let Some(route) = self
            .cluster
            .route(&part.topic)
            .filter(|route| route.edge.is_some())
        {
            let mut contacts = self.contacts.borrow_mut();
            if !contacts.contains_key(&route.id) {
                contacts.retain(|&id, _| self.cluster.route_by_id(id).is_some());
            }
            let contact = contacts.entry(route.id).or_default();
            match served {
                Ok(()) if part.has_diverged => {
                    let reason = "the edge lacks records that this topic has, as after a restore from a backup; to continue, run `thalweg edge rebind`";
                    (contact.at, contact.problem) =
                        (Some(self.clock.tick()), Some(reason.to_owned()));
                }
                Ok(()) if part.expected_end < 0 => contact.at = Some(self.clock.tick()),
                Ok(()) => (contact.at, contact.problem) = (Some(self.clock.tick()), None),
                Err(refusal)
                    if [ErrorCode::PolicyViolation, ErrorCode::InvalidRecord]
                        .contains(&refusal.code) =>
                {
                    contact.problem = refusal.message;
                }
                Err(_transient) => {}
            }
        }

        result
    }

    async fn serve(
        &self,
        part: &PushedPartition,
        principal: &str,
        result: &mut PushedPartitionResult,
    ) -> Result<(), Refusal> {
        let (target, _) = self.target(part, principal)?;
        let batches = self.validate(&target.route, &part.records).await?;
        let end = self.await_committed(target.group).await?;

        // The binding may have changed meanwhile. Nothing is awaited from here to the append.
        let (target, is_released) = self.target(part, principal)?;
        result.is_released = is_released;
        result.end_offset = target.start.to_edge(end).value();
        if part.expected_end < 0 {
            let last = self.partitions.last_mirrored(target.group);
            let last = last.map_err(|error| mirror_refusal(&error))?;
            if let Some(last) =
                last.filter(|header| end > target.start.core && !header.is_compacted())
            {
                (result.last_crc, result.last_arrival) = (last.crc.into(), last.max_timestamp.0);
            }
            return Ok(());
        }

        if is_released {
            let reason = "the core's topic is being bound again";
            return Err(Refusal::new(ErrorCode::PolicyViolation, reason));
        }
        if part.expected_end != result.end_offset {
            return Err(mirror_refusal(&MirrorError::OtherEnd(
                target.start.to_edge(end),
            )));
        }

        let Some(last) = batches.last().map(|batch| batch.header().next_offset()) else {
            return Ok(());
        };
        let mirrored = target.assign_offsets(&batches, end, self.clock.now().wall)?;
        let wait = self.partitions.append_mirrored(target.group, &mirrored);
        if let Some(wait) = wait.map_err(|error| mirror_refusal(&error))? {
            await_acknowledged(wait).await?;
        }

        if part.start_offset > part.expected_end {
            tracing::warn!(
                "the edge deleted its offsets {} to {} before it forwarded them to {}-{}",
                part.expected_end,
                part.start_offset - 1,
                target.route.name,
                part.partition_index
            );
        }

        result.end_offset = last.value();
        Ok(())
    }

    /// The partition, and whether its binding is released.
    fn target(&self, part: &PushedPartition, principal: &str) -> Result<(Target, bool), Refusal> {
        let unknown = || Refusal::from_code(ErrorCode::UnknownTopicOrPartition);
        let route = self.cluster.route(&part.topic).ok_or_else(unknown)?;
        let bound = route.edge.clone().ok_or_else(unknown)?;
        bound.check_owner(principal, part.source_id)?;
        let group = route
            .local_group(part.partition_index)
            .map_err(Refusal::from_code)?;
        let start = bound.starts.get(&part.partition_index);
        let start = start.copied().unwrap_or_default();
        Ok((
            Target {
                route,
                group,
                start,
            },
            bound.is_released,
        ))
    }

    /// Opens the partition as a mirror, waits until all of its records are as safe as those of
    /// `acks=all`, and returns its end. The edge deletes what comes before that.
    async fn await_committed(&self, group: GroupId) -> Result<Offset, Refusal> {
        loop {
            let opened = self.partitions.open_mirror(group);
            let status = opened.and_then(|()| self.partitions.mirror_status(group));
            let status = status.map_err(|error| mirror_refusal(&error))?;
            match status.phase {
                MirrorPhase::Open => {
                    let wait = self.partitions.confirm(&[(group, status.end)], Acks::All);
                    await_acknowledged(wait).await?;
                    if self.partitions.mirror_status(group) == Ok(status) {
                        return Ok(status.end);
                    }
                }
                MirrorPhase::Promoted(_) => return Err(mirror_refusal(&MirrorError::NotOpen)),
                MirrorPhase::Unopened | MirrorPhase::Changing => sleep(LINK_POLL).await,
            }
        }
    }

    async fn validate(
        &self,
        route: &TopicRoute,
        records: &Bytes,
    ) -> Result<Vec<StoredBatch>, Refusal> {
        if records.is_empty() {
            return Ok(Vec::new());
        }
        if route.rules.has_schemas() || self.transforms.produce_chain(route.id).is_some() {
            return Err(invalid(
                "the core's topic has transforms or schema validation, which forwarded records would bypass; set them at the edge, or use a view",
            ));
        }
        let (records, rules) = (records.clone(), route.rules.clone());
        let _permit = self.checks.acquire().await;
        let checked = spawn_blocking(move || split(records, &rules)).await;
        checked.map_err(|error| invalid(error.to_string()))?
    }
}

fn split(mut records: Bytes, rules: &TopicRules) -> Result<Vec<StoredBatch>, Refusal> {
    let mut batches = Vec::new();
    while !records.is_empty() {
        let batch = StoredBatch::split_first(&mut records);
        let batch = batch.map_err(|error| invalid(error.to_string()))?;
        let (bytes, limit) = (batch.bytes().len(), rules.max_message_bytes);
        let checked = if bytes > limit {
            Err(format!(
                "it has {bytes} bytes; raise max.message.bytes of the core's topic from {limit}"
            ))
        } else {
            batch.check_records(rules.max_uncompressed_record_bytes, rules.compacted)
        };
        let offset = batch.header().base_offset;
        checked.map_err(|reason| {
            invalid(format!(
                "the core refuses the batch at offset {offset}: {reason}"
            ))
        })?;
        batches.push(batch);
    }

    Ok(batches)
}

impl Target {
    /// Assigns the core's offsets to batches that follow `end`.
    fn assign_offsets(
        &self,
        batches: &[StoredBatch],
        end: Offset,
        now: Timestamp,
    ) -> Result<Mirrored, Refusal> {
        let kind = if self.route.rules.log_append_time {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        };
        let limit = if end > self.start.core {
            EDGE_OFFSETS_MAX
        } else {
            EDGE_FIRST_OFFSETS_MAX
        };

        let assign = |batch: &StoredBatch| {
            let base = self.start.to_core(batch.header().first_offset());
            let base = base.filter(|&base| base - end <= limit);
            let base = base.ok_or_else(|| invalid("a batch is too far from the core's log end"))?;
            Ok(batch.restamped_for_core(base, now, kind))
        };

        Ok(Mirrored {
            expected_end: end,
            source_start: Offset::ZERO,
            batches: batches.iter().map(assign).collect::<Result<_, Refusal>>()?,
            end: Offset::ZERO,
        })
    }
}

async fn await_acknowledged(wait: AppendWait) -> Result<(), Refusal> {
    let outcome = wait.outcome().await;
    let outcome = outcome.ok_or_else(|| Refusal::from_code(ErrorCode::RequestTimedOut))?;
    let refusal = |error: AppendError| Refusal::new(errors::append(&error), error.to_string());
    outcome.map(drop).map_err(refusal)
}
