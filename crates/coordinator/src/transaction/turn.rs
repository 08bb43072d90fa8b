//! One call into the coordinator: how a question finds its answer.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, ProducerEpoch, ProducerId, Tick};

use super::shard::{Timer, TransactionShard};
use super::{
    AddPartitions, ClientVersion, EndTransaction, Identity, InitProducer, Job, Transaction,
    TransactionEffects, TransactionRecord, TransactionReply, TransactionState,
};
use crate::TransactionalId;
use crate::limits::{QUESTIONS_WAITING_MAX, TRANSACTION_PATIENCE};
use crate::runtime::ReplyToken;

/// The last epoch that a producer is given: one more is left to fence it.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

/// What a producer wants.
#[derive(Clone, Debug)]
pub(super) enum Question {
    Init(InitProducer),
    Add(AddPartitions),
    End(EndTransaction),
}

/// A question that has no answer yet.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) token: ReplyToken,
    pub(super) question: Question,
    /// When whoever asks is told to try again.
    pub(super) deadline: Tick,
}

/// Why a question has no good answer now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    /// It never will have.
    Refused(ErrorCode),
    /// The transaction before has to end first.
    UntilEnded,
    /// A producer id is needed.
    UntilProducerId,
}

impl From<ErrorCode> for Hold {
    fn from(error: ErrorCode) -> Self {
        Self::Refused(error)
    }
}

/// The coordinator with the time and what it wants done.
pub(super) struct Turn<'a> {
    pub(super) shard: &'a mut TransactionShard,
    pub(super) now: Now,
    pub(super) effects: TransactionEffects,
}

impl Question {
    pub(super) fn id(&self) -> &TransactionalId {
        match self {
            Self::Init(init) => &init.id,
            Self::Add(add) => &add.id,
            Self::End(end) => &end.id,
        }
    }
}

impl Turn<'_> {
    pub(super) fn ask(&mut self, token: ReplyToken, question: Question) {
        let id = question.id();
        if id.as_str().is_empty() || id.is_too_long() {
            return self.reply(token, Err(ErrorCode::InvalidRequest));
        }
        let deadline = self.now.tick.after(TRANSACTION_PATIENCE);
        self.put(Asked {
            token,
            question,
            deadline,
        });
    }

    /// Answers a question, or keeps it until it can be answered.
    pub(super) fn put(&mut self, mut asked: Asked) {
        let answer = match &mut asked.question {
            Question::Init(init) => self.init(init),
            Question::Add(add) => self.add_partitions(add),
            Question::End(end) => self.end(end),
        };
        match answer {
            Ok(identity) => self.reply_when_committed(&asked, identity),
            Err(Hold::Refused(error)) => self.reply(asked.token, Err(error)),
            Err(Hold::UntilEnded) => self.wait_for_end(asked),
            Err(Hold::UntilProducerId) => {
                self.effects.jobs.push(Job::NewProducerId);
                self.shard.wanting_id.push_back(asked);
            }
        }
    }

    fn wait_for_end(&mut self, asked: Asked) {
        let id = asked.question.id().clone();
        let waiting = self.shard.waiting.entry(id.clone()).or_default();
        if waiting.len() >= QUESTIONS_WAITING_MAX || asked.deadline <= self.now.tick {
            return self.reply(asked.token, Err(ErrorCode::ConcurrentTransactions));
        }
        let first = waiting
            .front()
            .map_or(asked.deadline, |first| first.deadline);
        waiting.push_back(asked);
        self.shard.timers.set(Timer::Patience(id), first);
    }

    /// Puts the questions again that waited for the end of a transaction.
    pub(super) fn go_on(&mut self, id: &TransactionalId) {
        self.shard.timers.cancel(&Timer::Patience(id.clone()));
        for asked in self.shard.waiting.remove(id).unwrap_or_default() {
            self.put(asked);
        }
    }

    pub(super) fn reply(&mut self, token: ReplyToken, reply: TransactionReply) {
        self.effects.replies.push((token, reply));
    }

    /// Answers once all that the answer rests on is committed.
    fn reply_when_committed(&mut self, asked: &Asked, identity: Identity) {
        let token = asked.token;
        let Some(append) = self.shard.table.open_append(asked.question.id()) else {
            return self.reply(token, Ok(identity));
        };
        if self.shard.open.park(append, (token, Ok(identity))).is_err() {
            self.reply(token, Err(ErrorCode::CoordinatorNotAvailable));
        }
    }

    /// The state that everything appended so far leads to.
    pub(super) fn newest(&self, id: &TransactionalId) -> Option<Arc<Transaction>> {
        self.shard.table.newest(id).map(Arc::clone)
    }

    /// Appends a transaction's next state; who its producer is then.
    pub(super) fn write(&mut self, id: &TransactionalId, mut next: Transaction) -> Identity {
        next.updated_at = self.now.wall;
        let identity = next.identity;
        let next = Arc::new(next);
        self.follow_timeout(id, &next);
        self.append(vec![TransactionRecord {
            id: id.clone(),
            value: Some(next),
        }]);
        identity
    }

    pub(super) fn append(&mut self, records: Vec<TransactionRecord>) {
        let timeout = self.shard.config.append_timeout_ms;
        let deadline = self.now.tick.after_ms(timeout);
        let append = self.shard.open.open(records, (), deadline);
        for record in &*append.records {
            let value = record.value.as_ref().map(Arc::clone);
            self.shard.table.write(append.id, &record.id, value);
        }
        self.effects.appends.push(append);
    }

    /// Sets or ends the timer of a transaction by its state.
    pub(super) fn follow_timeout(&mut self, id: &TransactionalId, transaction: &Transaction) {
        let timer = Timer::Timeout(id.clone());
        if transaction.state != TransactionState::Ongoing {
            return self.shard.timers.cancel(&timer);
        }
        let started_at = transaction.started_at.unwrap_or(self.now.wall);
        let ends_at = started_at.0.saturating_add(transaction.timeout_ms.into());
        let left = u64::try_from(ends_at.saturating_sub(self.now.wall.0)).unwrap_or(0);
        self.shard.timers.set(timer, self.now.tick.after_ms(left));
    }

    /// A producer id that was never given.
    pub(super) fn new_producer_id(&mut self) -> Result<ProducerId, Hold> {
        self.shard.spare_ids.pop().ok_or(Hold::UntilProducerId)
    }
}

impl Transaction {
    /// Whether a request comes from the producer that the coordinator knows.
    ///
    /// # Errors
    /// It is another one, or an older instance.
    pub(super) fn check(&self, identity: Identity) -> Result<(), ErrorCode> {
        if identity == self.identity || Some(identity) == self.identity_after_next() {
            Ok(())
        } else if identity.producer != self.identity.producer {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else {
            Err(ErrorCode::ProducerFenced)
        }
    }

    /// Who the producer will be when the transaction has ended, if that is another id: it was told so already.
    pub(super) fn identity_after_next(&self) -> Option<Identity> {
        self.next_producer.map(|producer| Identity {
            producer,
            epoch: ProducerEpoch(0),
        })
    }

    /// The state after this one, with the same producer and no transaction.
    pub(super) fn idle(&self, state: TransactionState) -> Self {
        Self {
            state,
            previous_producer: Some(self.identity.producer),
            next_producer: None,
            continues: None,
            partitions: BTreeSet::new(),
            ..self.clone()
        }
    }

    /// Whether this producer's id has no epochs left to give.
    pub(super) fn is_exhausted(&self) -> bool {
        self.identity.epoch >= LAST_EPOCH
    }
}

impl Identity {
    /// The same producer, fenced `by` epochs further; it ends at the last one.
    pub(super) fn raised(self, by: i16) -> Self {
        Self {
            epoch: ProducerEpoch(self.epoch.0.saturating_add(by)),
            ..self
        }
    }
}

impl ClientVersion {
    /// By how much the epoch rises when a transaction ends.
    pub(super) fn epoch_step(self) -> i16 {
        match self {
            Self::First => 0,
            Self::Second => 1,
        }
    }
}
