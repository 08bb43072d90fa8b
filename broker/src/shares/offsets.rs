//! Where share groups stand, for those who look after them.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_coordinator::messages::Reply;
use thalweg_coordinator::runtime::ReplyToken;
use thalweg_coordinator::share::{ReadTopics, ShareKey};
use thalweg_coordinator::{Effects, GroupId, GroupShard};
use thalweg_model::{ErrorCode, Now, PartitionIndex, TopicPartition};

use super::Shares;
use super::messages::{Answer, Ask, Nothing, Question};
use super::stored::{PATIENCE, SHARES};
use crate::coordinators::groups::OFFSETS_TOPIC;

/// A refusal, with what is wrong if there is more to say than the code.
pub(crate) type Refusal = (ErrorCode, Option<String>);

impl Shares {
    /// Changes a share group, and waits until that is stored.
    pub(crate) async fn ask_share_group(
        self: &Rc<Self>,
        group: &GroupId,
        ask: impl FnOnce(&mut GroupShard, Now, ReplyToken) -> Effects,
    ) -> Result<(), Refusal> {
        match self.coordinators.ask_group(group, ask).await {
            Ok(Reply::Share(reply)) => match reply.error {
                Some(error) => Err((error, reply.why)),
                None => Ok(()),
            },
            Ok(_) => Err((ErrorCode::UnknownServerError, None)),
            Err(error) => Err((error, None)),
        }
    }

    /// Forgets what a group has read of some topics.
    pub(crate) async fn forget_shares(
        self: &Rc<Self>,
        group: &GroupId,
        read: &ReadTopics,
    ) -> Result<(), ErrorCode> {
        for (&id, topic) in read {
            for &partition in &topic.partitions {
                let key = ShareKey {
                    group: group.clone(),
                    topic: id,
                    partition,
                };
                self.forget_share(&key).await?;
            }
        }
        Ok(())
    }

    /// Where a partition ends that a group reads, if its leader can say so.
    pub(crate) async fn end_of_shared(self: &Rc<Self>, key: &ShareKey) -> Option<i64> {
        let partition = TopicPartition {
            topic: key.topic,
            partition: PartitionIndex(key.partition),
        };
        let leader = self.cluster.leading(partition)?.broker;
        if leader == self.cluster.node_id() {
            return self.end_here(key);
        }
        let question = Question::new(key, Ask::End(Nothing {}));
        let question = Bytes::from(question.encode_to_vec());
        let answer = self.peers.ask(leader, SHARES, question, PATIENCE).await;
        Answer::decode(answer.ok()?).ok()?.end
    }

    /// Whether a partition came when its group was reading the topic already: the group's coordinator knows.
    pub(super) async fn came_later(self: &Rc<Self>, key: &ShareKey) -> Result<bool, ErrorCode> {
        if self.cluster.route(OFFSETS_TOPIC).is_none() {
            return Ok(false);
        }
        let coordinator = self.coordinators.group_coordinator(key.group.as_str());
        let Some(other) = coordinator.filter(|other| *other != self.cluster.node_id()) else {
            return self.came_later_here(key).await;
        };
        let question = Question::new(key, Ask::CameLater(Nothing {}));
        let question = Bytes::from(question.encode_to_vec());
        let answer = self.peers.ask(other, SHARES, question, PATIENCE).await;
        let answer = answer.ok().and_then(|answer| Answer::decode(answer).ok());
        let answer = answer.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        answer.reply()?;
        Ok(answer.came_later)
    }

    /// The same, of a group that is coordinated here.
    pub(super) async fn came_later_here(
        self: &Rc<Self>,
        key: &ShareKey,
    ) -> Result<bool, ErrorCode> {
        let asked = self.coordinators.with_group(&key.group, |shard, _| {
            shard.came_later(&key.group, key.topic, key.partition)
        });
        let (_, came_later) = asked.await?;
        Ok(came_later)
    }

    /// Where a partition ends that is led here.
    pub(super) fn end_here(&self, key: &ShareKey) -> Option<i64> {
        let route = self.cluster.route_by_id(key.topic)?;
        let log = route.asked(key.partition).ok()?;
        let marks = self.partitions.marks(log, None).ok()?;
        Some(marks.high_watermark.value())
    }
}
