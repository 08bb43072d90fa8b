//! OffsetFetch: reads what is committed.

use thalweg_model::{ErrorCode, Now, PartitionIndex, Uuid};

use super::GroupShard;
use super::pending::Parked;
use crate::TopicName;
use crate::effects::{Effects, ReplyToken};
use crate::messages::{
    FetchTopic, FetchedPartition, FetchedTopic, OffsetFetchReply, OffsetFetchRequest, Reply,
};
use crate::stored::{CommittedOffset, DurableState};

impl GroupShard {
    /// Reads positions. If they have to be stable, the answer waits for all commits under way. A member that is behind its group
    /// reads none: somebody else may have its partitions.
    pub fn fetch_offsets(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: OffsetFetchRequest,
    ) -> Effects {
        let (moderns, _, durable, mut turn) = self.modern_turn(now);
        let modern = moderns.get(&request.group).map(|working| &working.group);
        if let (Some(group), Some((member, epoch))) = (modern, &request.member)
            && let Err(error) = group.check_epoch(member, *epoch)
        {
            turn.reply(token, Reply::OffsetFetch(OffsetFetchReply::refused(error)));
            return turn.effects;
        }
        let barrier = turn.pending.last().filter(|_| request.require_stable);
        match barrier {
            Some(last) => turn.park(last, Parked::Fetch(token, request)),
            None => {
                let reply = read_offsets(durable, &request);
                turn.reply(token, Reply::OffsetFetch(reply));
            }
        }
        turn.effects
    }
}

/// The positions as committed; a group that does not exist has none.
pub(super) fn read_offsets(
    durable: &DurableState,
    request: &OffsetFetchRequest,
) -> OffsetFetchReply {
    let topics = match &request.topics {
        Some(topics) => topics
            .iter()
            .map(|topic| read_topic(durable, request, topic))
            .collect(),
        None => read_all(durable, request),
    };
    OffsetFetchReply {
        error: ErrorCode::None,
        topics,
    }
}

fn read_topic(
    durable: &DurableState,
    request: &OffsetFetchRequest,
    topic: &FetchTopic,
) -> FetchedTopic {
    let read = |partition: PartitionIndex| {
        let committed = durable.offset(&request.group, &topic.name, partition);
        let committed = committed.filter(|offset| same_topic(offset.topic_id, topic.id));
        let key = (topic.name.clone(), partition);
        fetched(partition, committed, is_unstable(durable, request, &key))
    };
    FetchedTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.iter().copied().map(read).collect(),
    }
}

fn read_all(durable: &DurableState, request: &OffsetFetchRequest) -> Vec<FetchedTopic> {
    let mut topics: Vec<FetchedTopic> = Vec::new();
    let offsets = durable.offsets_of(&request.group).into_iter().flatten();
    for (key @ (name, partition), committed) in offsets {
        let is_unstable = is_unstable(durable, request, key);
        let partition = fetched(*partition, Some(committed), is_unstable);
        match topics.last_mut() {
            Some(topic) if topic.name == *name => topic.partitions.push(partition),
            Some(_) | None => topics.push(FetchedTopic {
                name: name.clone(),
                id: committed.topic_id,
                partitions: vec![partition],
            }),
        }
    }
    topics
}

/// A transaction may last for minutes, so nobody waits here for its end.
fn is_unstable(
    durable: &DurableState,
    request: &OffsetFetchRequest,
    key: &(TopicName, PartitionIndex),
) -> bool {
    request.require_stable && durable.is_undecided(&request.group, key)
}

fn fetched(
    partition: PartitionIndex,
    committed: Option<&CommittedOffset>,
    is_unstable: bool,
) -> FetchedPartition {
    FetchedPartition {
        partition,
        committed: committed.filter(|_| !is_unstable).cloned(),
        is_unstable,
    }
}

/// Whether two ids can mean the same incarnation: one that is not known may be any.
pub(super) fn same_topic(stored: Uuid, asked: Uuid) -> bool {
    stored.is_nil() || asked.is_nil() || stored == asked
}
