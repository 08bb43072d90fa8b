//! OffsetCommit.

use std::sync::Arc;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{ErrorCode, Now, Timestamp};

use super::GroupShard;
use super::pending::FollowUp;
use super::streams::check_streamer;
use super::turn::Turn;
use crate::Generation;
use crate::classic::{ClassicGroup, Phase};
use crate::consumer::ConsumerGroup;
use crate::effects::{Effects, ReplyToken};
use crate::limits::NAME_BYTES_MAX;
use crate::messages::{
    CommitPartition, CommitTopic, OffsetCommitReply, OffsetCommitRequest, PartitionResult, Reply,
    TopicResults,
};
use crate::modern::ModernGroup;
use crate::runtime::Form;
use crate::stored::{CommittedOffset, Record};
use crate::transaction::{Identity, TransactionEnd};

/// First version that can say that there is no such group.
const GROUP_ID_NOT_FOUND_FROM: i16 = 9;

impl GroupShard {
    /// Stores positions. A group without members is made if there is none.
    pub fn commit_offsets(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &OffsetCommitRequest,
    ) -> Effects {
        self.store_offsets(now, token, request, None)
    }

    /// Stores positions that count when a producer's transaction is committed.
    pub fn commit_offsets_in_transaction(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &OffsetCommitRequest,
        producer: Identity,
    ) -> Effects {
        self.store_offsets(now, token, request, Some(producer))
    }

    /// Ends a producer's transaction in this partition. The answer comes when its positions can be read.
    pub fn end_transaction(&mut self, now: Now, token: ReplyToken, end: TransactionEnd) -> Effects {
        let (_, _, mut turn) = self.turn(now);
        let appended = turn.append_as(Form::Marker(end), Vec::new());
        let reply = Reply::TransactionEnded(ErrorCode::None);
        turn.reply_after(Some(appended), token, reply);
        turn.effects
    }

    fn store_offsets(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &OffsetCommitRequest,
        producer: Option<Identity>,
    ) -> Effects {
        let (moderns, groups, durable, mut turn) = self.modern_turn(now);
        let found = turn.find_again(moderns, (&mut *groups, durable), &request.group);
        let modern = moderns.get(&request.group).map(|working| &working.group);
        let streams = modern.and_then(ModernGroup::streams);
        let checked = match groups.get_mut(&request.group) {
            _ if request.group.is_too_long() => Err(ErrorCode::InvalidGroupId),
            _ if found.is_err() => Err(ErrorCode::CoordinatorNotAvailable),
            _ if let Some(group) = streams => check_streamer(group, request, producer.is_some()),
            // It has no positions.
            _ if matches!(modern, Some(ModernGroup::Share(_))) => Err(ErrorCode::GroupIdNotFound),
            _ if let Some(group) = modern.and_then(ModernGroup::consumers) => {
                check_consumer(group, request, producer.is_some())
            }
            Some(group) => turn.check_commit(group, request, producer.is_some()),
            None => check_commit_to_nobody(request),
        };
        if let Err(error) = checked {
            let reply = OffsetCommitReply::refused(request, error);
            turn.reply(token, Reply::OffsetCommit(reply));
            return turn.effects;
        }
        let mut records = Vec::new();
        let topics = request.topics.iter();
        let topics = topics.map(|topic| turn.commit_topic(request, topic, &mut records));
        let reply = Reply::OffsetCommit(OffsetCommitReply {
            topics: topics.collect(),
        });
        if records.is_empty() {
            turn.reply(token, reply);
            return turn.effects;
        }
        if modern.is_none() {
            groups
                .entry(request.group.clone())
                .or_insert_with(|| ClassicGroup::new(request.group.clone(), now.wall));
        }
        let appended = match producer {
            Some(producer) => turn.append_as(Form::InTransaction(producer), records),
            None => turn.append(records, FollowUp::None),
        };
        let early = defect::is_on(Defect::PositionAckedBeforeStored);
        turn.reply_after((!early).then_some(appended), token, reply);
        turn.effects
    }
}

/// Checks a commit to a consumer group. A member's generation is its epoch.
fn check_consumer(
    group: &ConsumerGroup,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ErrorCode> {
    if request.needs_no_member(group.members.is_empty(), is_transactional) {
        return Ok(());
    }
    let member = group.members.get(&request.member);
    let member = member.ok_or(ErrorCode::UnknownMemberId)?;
    let is_classic = member.about.classic.is_some();
    let is_old = request.api_version < GROUP_ID_NOT_FOUND_FROM;
    if is_old && !is_transactional && !is_classic {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let (current, epoch) = (&member.current, request.generation.0);
    let mut partitions = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|position| (topic.id, position.partition.0))
    });
    if epoch == current.epoch || partitions.all(|of| current.has_owned_since(of, epoch)) {
        Ok(())
    } else if is_classic || is_old {
        Err(ErrorCode::IllegalGeneration)
    } else {
        Err(ErrorCode::StaleMemberEpoch)
    }
}

impl OffsetCommitRequest {
    /// Whether a tool commits to an empty group, or a transactional producer without group metadata to any group.
    pub(super) fn needs_no_member(&self, is_empty: bool, is_transactional: bool) -> bool {
        let is_anonymous = self.member.is_unknown() && self.instance.is_none();
        self.generation.0 < 0 && (is_empty || is_transactional && is_anonymous)
    }
}

fn check_commit_to_nobody(request: &OffsetCommitRequest) -> Result<(), ErrorCode> {
    if request.generation < Generation(0) {
        Ok(())
    } else if request.api_version >= GROUP_ID_NOT_FOUND_FROM {
        Err(ErrorCode::GroupIdNotFound)
    } else {
        Err(ErrorCode::IllegalGeneration)
    }
}

impl Turn<'_> {
    /// Checks who commits; a commit is a sign of life.
    fn check_commit(
        &mut self,
        group: &ClassicGroup,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        if !defect::is_on(Defect::StaleGenerationCommits) {
            group.check_commit(request, is_transactional)?;
        }
        let is_working = matches!(group.phase(), Phase::Stable | Phase::PreparingRebalance(_));
        if is_working && let Some(member) = group.member(&request.member) {
            self.restart_session(group, member);
        }
        Ok(())
    }

    fn commit_topic(
        &self,
        request: &OffsetCommitRequest,
        topic: &CommitTopic,
        records: &mut Vec<Record>,
    ) -> TopicResults {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for position in &topic.partitions {
            let error = if self.is_note_too_long(position) {
                ErrorCode::OffsetMetadataTooLarge
            } else {
                records.push(Record::Offset {
                    group: request.group.clone(),
                    topic: topic.name.clone(),
                    partition: position.partition,
                    value: Some(self.committed_offset(request, topic, position)),
                });
                ErrorCode::None
            };
            partitions.push(PartitionResult {
                partition: position.partition,
                error,
            });
        }
        TopicResults {
            name: topic.name.clone(),
            id: topic.id,
            partitions,
        }
    }

    fn is_note_too_long(&self, position: &CommitPartition) -> bool {
        let note = position.metadata.as_deref().unwrap_or_default();
        note.encode_utf16().count() > self.config.offset_metadata_max || note.len() > NAME_BYTES_MAX
    }

    fn committed_offset(
        &self,
        request: &OffsetCommitRequest,
        topic: &CommitTopic,
        position: &CommitPartition,
    ) -> CommittedOffset {
        let now = self.now.wall;
        let expires_at = request.retention_ms.map(|ms| now.0.saturating_add(ms));
        CommittedOffset {
            offset: position.offset,
            leader_epoch: position.leader_epoch,
            metadata: position
                .metadata
                .as_ref()
                .map(Arc::clone)
                .unwrap_or_default(),
            committed_at: now,
            expires_at: expires_at.map(Timestamp),
            topic_id: topic.id,
        }
    }
}
