//! A group shard's in-flight appends, their parked responses, and the offsets that they change.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{PartitionIndex, Tick, Uuid};

use super::static_member::StaticReplacement;
use crate::effects::{Append, AppendId, ReplyToken};
use crate::messages::{OffsetFetchRequest, Reply};
use crate::runtime::{BatchKind, InFlightAppend, InFlightAppends};
use crate::stored::{DurableState, Record};
use crate::{Generation, GroupId, MemberId, TopicName};

pub(super) type PendingAppend = InFlightAppend<Record, Parked, FollowUp>;

/// A response that waits for an append.
#[derive(Debug)]
pub(super) enum Parked {
    /// A response that is already built.
    Reply(ReplyToken, Reply),
    /// An OffsetFetch that runs once all earlier appends are committed.
    Fetch(ReplyToken, OffsetFetchRequest),
}

/// The action to complete or revert when an append's result is known.
#[derive(Debug, Default)]
pub(super) enum FollowUp {
    #[default]
    None,
    /// Send the leader's assignment to the members.
    Assignment(Assignment),
    /// Complete the replacement of a static member's id.
    Static(StaticReplacement),
}

/// The leader's assignment for a generation.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) group: GroupId,
    pub(super) generation: Generation,
    pub(super) by_member: BTreeMap<MemberId, Bytes>,
}

/// A group's in-flight offset changes: the latest append for each partition, and the topic id that
/// it writes (`None` for a deletion).
type ProjectedOffsets = BTreeMap<(TopicName, PartitionIndex), (AppendId, Option<Uuid>)>;

/// In-flight appends in log order, and their effect on committed offsets.
#[derive(Debug, Default)]
pub(super) struct PendingAppends {
    in_flight: InFlightAppends<Record, Parked, FollowUp>,
    projected: BTreeMap<GroupId, ProjectedOffsets>,
}

impl PendingAppends {
    /// Starts a non-transactional append.
    pub(super) fn start(
        &mut self,
        records: Vec<Record>,
        follow_up: FollowUp,
        deadline: Tick,
    ) -> Append {
        let append = self.in_flight.start(records, follow_up, deadline);
        self.project(append.id, &append.records);
        append
    }

    /// Starts a transactional append or a marker. Its offsets are not projected, because they are
    /// not yet in effect.
    pub(super) fn start_as(
        &mut self,
        form: BatchKind,
        records: Vec<Record>,
        deadline: Tick,
    ) -> Append {
        self.in_flight
            .start_as(form, records, FollowUp::None, deadline)
    }

    fn project(&mut self, id: AppendId, records: &[Record]) {
        for record in records {
            if let Record::Offset {
                group,
                topic,
                partition,
                value,
            } = record
            {
                let offsets = self.projected.entry(group.clone()).or_default();
                let new_topic_id = value.as_ref().map(|value| value.topic_id);
                offsets.insert((topic.clone(), *partition), (id, new_topic_id));
            }
        }
    }

    /// Parks a response until an append completes. Returns it if the append has already timed out.
    pub(super) fn park(&mut self, id: AppendId, parked: Parked) -> Result<(), Parked> {
        self.in_flight.park(id, parked)
    }

    /// The most recent in-flight append.
    pub(super) fn last(&self) -> Option<AppendId> {
        self.in_flight.last()
    }

    /// Removes the oldest append, which has been committed.
    pub(super) fn commit(&mut self, id: AppendId) -> PendingAppend {
        let append = self.in_flight.commit(id);
        for record in &*append.records {
            if let Record::Offset {
                group,
                topic,
                partition,
                ..
            } = record
            {
                self.unproject(id, group, &(topic.clone(), *partition));
            }
        }
        append
    }

    fn unproject(&mut self, id: AppendId, group: &GroupId, key: &(TopicName, PartitionIndex)) {
        if let Some(offsets) = self.projected.get_mut(group) {
            if offsets.get(key).is_some_and(|(writer, _)| *writer == id) {
                offsets.remove(key);
            }
            if offsets.is_empty() {
                self.projected.remove(group);
            }
        }
    }

    /// Removes an append that did not reach the log.
    pub(super) fn fail(&mut self, id: AppendId) -> PendingAppend {
        let append = self.in_flight.fail(id);
        // The append may have shadowed earlier writes. Failures are rare, so rebuild the
        // projection.
        self.projected.clear();
        let in_flight: Vec<_> = self
            .in_flight
            .iter()
            .filter(|append| append.form == BatchKind::Plain)
            .map(|append| (append.id, Arc::clone(&append.records)))
            .collect();
        for (id, records) in in_flight {
            self.project(id, &records);
        }
        append
    }

    /// Removes and returns all appends, oldest first.
    pub(super) fn abandon(&mut self) -> VecDeque<PendingAppend> {
        self.projected.clear();
        self.in_flight.abandon()
    }

    /// Takes the responses and follow-ups of appends that timed out. The appends stay in flight.
    pub(super) fn take_timed_out(&mut self, now: Tick) -> Vec<(Vec<Parked>, FollowUp)> {
        let mut timed_out = Vec::new();
        self.in_flight.for_each_timed_out(now, |append| {
            let parked = std::mem::take(&mut append.parked);
            timed_out.push((parked, std::mem::take(&mut append.follow_up)));
        });
        timed_out
    }

    pub(super) fn next_deadline(&self) -> Option<Tick> {
        self.in_flight.next_deadline()
    }

    /// Whether an in-flight append writes a group's classic metadata or offsets.
    pub(super) fn writes_group(&self, group: &GroupId) -> bool {
        self.in_flight
            .iter()
            .flat_map(|append| &*append.records)
            .any(|record| match record {
                Record::Group { group: id, value } => id == group && value.is_some(),
                Record::Offset {
                    group: id, value, ..
                } => id == group && value.is_some(),
                Record::Modern { .. } => false,
            })
    }

    /// Whether an in-flight append changes this modern group.
    pub(super) fn changes_modern(&self, group: &GroupId) -> bool {
        self.in_flight
            .iter()
            .flat_map(|append| &*append.records)
            .any(|record| matches!(record, Record::Modern { group: id, .. } if id == group))
    }

    /// Whether an in-flight append deletes this classic group.
    pub(super) fn deletes(&self, group: &GroupId) -> bool {
        self.in_flight
            .iter()
            .flat_map(|append| &*append.records)
            .any(|record| match record {
                Record::Group { group: id, value } => id == group && value.is_none(),
                Record::Offset { .. } | Record::Modern { .. } => false,
            })
    }

    /// Whether an in-flight, non-transactional append changes this offset.
    pub(super) fn is_in_flight(&self, group: &GroupId, key: &(TopicName, PartitionIndex)) -> bool {
        let offsets = self.projected.get(group);
        offsets.is_some_and(|offsets| offsets.contains_key(key))
    }

    /// Whether an in-flight transactional append writes this offset.
    pub(super) fn is_transactional(
        &self,
        group: &GroupId,
        key: &(TopicName, PartitionIndex),
    ) -> bool {
        let in_flight = self.in_flight.iter();
        let records = in_flight
            .filter(|append| append.form != BatchKind::Plain)
            .flat_map(|append| &*append.records);
        records.into_iter().any(|record| match record {
            Record::Offset {
                group: id,
                topic,
                partition,
                ..
            } => id == group && (topic, partition) == (&key.0, &key.1),
            Record::Group { .. } | Record::Modern { .. } => false,
        })
    }

    /// The groups that may have committed or in-flight offsets for one of these topics.
    pub(super) fn groups_with_offsets<'a, T>(
        &'a self,
        durable: &'a DurableState,
        topics: &BTreeMap<&TopicName, T>,
    ) -> BTreeSet<&'a GroupId> {
        let durable = durable.offset_groups().filter(|(_, offsets)| {
            if offsets.len() <= topics.len() {
                return offsets.keys().any(|(topic, _)| topics.contains_key(topic));
            }
            topics.keys().any(|&topic| {
                let mut from = offsets.range((topic.clone(), PartitionIndex(i32::MIN))..);
                from.next().is_some_and(|((found, _), _)| found == topic)
            })
        });
        durable
            .map(|(group, _)| group)
            .chain(self.projected.keys())
            .collect()
    }

    /// The partitions that will have offsets once all in-flight appends commit, with their topic
    /// ids.
    pub(super) fn offsets_of(
        &self,
        group: &GroupId,
        durable: &DurableState,
    ) -> BTreeMap<(TopicName, PartitionIndex), Uuid> {
        let mut offsets = BTreeMap::new();
        for (key, value) in durable.offsets_of(group).into_iter().flatten() {
            offsets.insert(key.clone(), value.topic_id);
        }
        for (key, (_, new_topic_id)) in self.projected.get(group).into_iter().flatten() {
            match new_topic_id {
                Some(topic_id) => offsets.insert(key.clone(), *topic_id),
                None => offsets.remove(key),
            };
        }
        offsets
    }

    /// Whether an offset will exist once all in-flight appends commit.
    pub(super) fn has_offset(
        &self,
        group: &GroupId,
        key: &(TopicName, PartitionIndex),
        durable: &DurableState,
    ) -> bool {
        let projected = self
            .projected
            .get(group)
            .and_then(|offsets| offsets.get(key));
        match projected {
            Some((_, new_topic_id)) => new_topic_id.is_some(),
            None => durable.offset(group, &key.0, key.1).is_some(),
        }
    }
}
