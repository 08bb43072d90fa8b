//! What is stored of share groups, wherever its coordinator is.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_coordinator::share::{
    ShareChanges, ShareKey, ShareState, ShareStateReply, ShareStateShard, Writer,
};
use thalweg_model::{ErrorCode, LeaderEpoch};
use tokio::time::{Instant, sleep};

use super::Shares;
use super::messages::{Answer, Ask, News, Nothing, Question, Start};
use crate::coordinators::shares::SHARES_TOPIC;
use crate::peers::Subject;

/// The coordinator of what a share group has read is asked: a [`Question`], and an [`Answer`].
pub(super) const SHARES: Subject = Subject(24);

/// How long one answer is awaited: longer than a coordinator waits for its log.
pub(super) const PATIENCE: Duration = Duration::from_secs(6);
/// How long a coordinator is looked for that moves to another node. What is asked can be asked again.
const SEARCH: Duration = Duration::from_secs(10);
/// When it is looked for again.
const PAUSE: Duration = Duration::from_millis(50);

/// What a leader goes by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Epochs {
    pub(super) state: i32,
    pub(super) leader: LeaderEpoch,
}

impl Shares {
    /// Begins to lead a partition: what the group has read of it, if anything.
    pub(super) async fn read_share_state(
        self: &Rc<Self>,
        key: &ShareKey,
        leader: LeaderEpoch,
    ) -> ShareStateReply {
        self.ask_share_state(key, Ask::Read(leader.value())).await
    }

    /// Lets a group begin in a partition that it never read. What comes behind this offset belongs to the group, whoever leads then.
    pub(super) async fn begin_share(
        self: &Rc<Self>,
        key: &ShareKey,
        leader: LeaderEpoch,
        offset: i64,
    ) -> Result<Arc<ShareState>, ErrorCode> {
        let leader_epoch = leader.value();
        let start = Start {
            leader_epoch,
            offset,
        };
        let begun = self.ask_share_state(key, Ask::Begin(start)).await?;
        // It was deleted in the same moment.
        begun.ok_or(ErrorCode::FencedStateEpoch)
    }

    /// Stores what a leader says.
    pub(super) async fn write_share_state(
        self: &Rc<Self>,
        key: &ShareKey,
        epochs: Epochs,
        changes: &ShareChanges,
    ) -> Result<(), ErrorCode> {
        let writer = Writer {
            epoch: epochs.state,
            leader_epoch: epochs.leader.value(),
        };
        let news = News::new(writer, changes);
        self.ask_share_state(key, Ask::Write(news)).await?;
        Ok(())
    }

    /// What is stored of a partition, for whoever is curious.
    pub(crate) async fn look_at_share(self: &Rc<Self>, key: &ShareKey) -> ShareStateReply {
        self.ask_share_state(key, Ask::Look(Nothing {})).await
    }

    /// Lets a group go on at another offset.
    pub(crate) async fn reset_share(
        self: &Rc<Self>,
        key: &ShareKey,
        start: i64,
    ) -> ShareStateReply {
        self.ask_share_state(key, Ask::Reset(start)).await
    }

    /// Forgets what a group has read of a partition.
    pub(crate) async fn forget_share(self: &Rc<Self>, key: &ShareKey) -> ShareStateReply {
        self.ask_share_state(key, Ask::Delete(Nothing {})).await
    }

    /// Asks the coordinator, and looks for it while it moves.
    async fn ask_share_state(self: &Rc<Self>, key: &ShareKey, ask: Ask) -> ShareStateReply {
        if self.cluster.route(SHARES_TOPIC).is_none() {
            self.cluster
                .create_missing(std::iter::once(SHARES_TOPIC))
                .await;
        }
        let until = Instant::now() + SEARCH;
        loop {
            let reply = self.ask_share_coordinator(key, &ask).await;
            let is_moving = matches!(
                reply,
                Err(ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress)
            );
            if !is_moving || Instant::now() >= until {
                return reply;
            }
            sleep(PAUSE).await;
        }
    }

    async fn ask_share_coordinator(self: &Rc<Self>, key: &ShareKey, ask: &Ask) -> ShareStateReply {
        let partition = self.coordinators.partition_of_share(key)?;
        let leader = self.cluster.leader_of(SHARES_TOPIC, partition);
        let Some(leader) = leader.filter(|leader| *leader != self.cluster.node_id()) else {
            return self.answer_share(key, ask).await;
        };
        let question = Question::new(key, ask.clone());
        let question = Bytes::from(question.encode_to_vec());
        let answer = self.peers.ask(leader, SHARES, question, PATIENCE).await;
        let answer = answer.ok().and_then(|answer| Answer::decode(answer).ok());
        answer.map_or(Err(ErrorCode::CoordinatorNotAvailable), |answer| {
            answer.reply()
        })
    }

    /// Answers as the coordinator.
    async fn answer_share(self: &Rc<Self>, key: &ShareKey, ask: &Ask) -> ShareStateReply {
        let partition = self.coordinators.partition_of_share(key)?;
        let asked =
            self.coordinators.ask(
                partition,
                |shard: &mut ShareStateShard, now, token| match ask {
                    Ask::Read(epoch) => shard.read(now, token, (key, *epoch)),
                    Ask::Begin(start) => {
                        shard.begin(now, token, (key, start.leader_epoch), start.offset)
                    }
                    Ask::Write(news) => {
                        shard.write(now, token, key, (news.writer(), &news.changes()))
                    }
                    Ask::Reset(start) => shard.reset(now, token, (key, *start)),
                    Ask::Delete(_) => shard.delete(now, token, key),
                    // Others are asked for the rest.
                    Ask::Look(_) | Ask::End(_) | Ask::CameLater(_) => shard.look(token, key),
                },
            );
        asked.await?.answer().await?
    }
}

/// Answers what the other nodes ask.
pub(crate) fn listen(shares: &Rc<Shares>) {
    let weak = Rc::downgrade(shares);
    shares.peers.on_ask(SHARES, move |caller, bytes| {
        let shares = weak.upgrade().filter(|_| caller.is_member);
        async move {
            let question = Question::decode(bytes).ok();
            let asked = question.and_then(|of| Some((of.key()?, of.ask?)));
            let (Some(shares), Some((key, ask))) = (shares, asked) else {
                return Bytes::new();
            };
            let answer = match ask {
                Ask::End(_) => Answer {
                    end: shares.end_here(&key),
                    ..Answer::default()
                },
                Ask::CameLater(_) => match shares.came_later_here(&key).await {
                    Ok(came_later) => Answer {
                        came_later,
                        ..Answer::default()
                    },
                    Err(error) => Answer::new(&Err(error)),
                },
                Ask::Read(_)
                | Ask::Begin(_)
                | Ask::Write(_)
                | Ask::Reset(_)
                | Ask::Delete(_)
                | Ask::Look(_) => Answer::new(&shares.answer_share(&key, &ask).await),
            };
            Bytes::from(answer.encode_to_vec())
        }
    });
}
