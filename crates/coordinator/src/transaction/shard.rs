//! The machine itself: what it knows, and its questions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, ProducerId};

use super::turn::{Asked, Question, Turn};
use super::{
    AddPartitions, EndTransaction, Identity, InitProducer, Job, NamedPartition, Transaction,
    TransactionConfig, TransactionRecord, TransactionReply, TransactionState,
};
use crate::TransactionalId;
use crate::runtime::{Effects, OpenAppends, ReplyToken, Table, Timers};

/// The result of one step of a transaction coordinator.
pub type TransactionEffects = Effects<TransactionRecord, TransactionReply, Job>;

/// Something that happens unless it is cancelled or put off.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A transaction has lasted too long.
    Timeout(TransactionalId),
    /// Who waits for the end of a transaction is asked to try again.
    Patience(TransactionalId),
    /// The log refused to note that every marker is written.
    Complete(TransactionalId),
    /// Ids that nobody uses are looked for.
    Expiry,
}

/// Coordinates the transactions of one partition, as its leader.
///
/// ```text
///   question ─► TransactionShard ─► Effects { appends, replies, jobs }
///                 ▲      ▲             │ append            │ write markers
///                 │      └─ committed / failed (log order) │
///                 └──────── marked ────────────────────────┘
/// ```
///
/// Decisions are based on all that was appended, answers leave when it is committed. The shell calls
/// [`Self::on_tick`] no later than [`Self::next_deadline`], asked anew after every call, and
/// [`Self::unload`] when it stops to lead.
#[derive(Debug)]
pub struct TransactionShard {
    pub(super) config: TransactionConfig,
    pub(super) epoch: i32,
    pub(super) table: Table<TransactionalId, Arc<Transaction>>,
    pub(super) open: OpenAppends<TransactionRecord, (ReplyToken, TransactionReply)>,
    pub(super) timers: Timers<Timer>,
    /// Transactions whose markers are all written, as who they were, until the log knows.
    pub(super) marked: BTreeMap<TransactionalId, Identity>,
    /// Questions that wait until a transaction has ended, oldest first.
    pub(super) waiting: BTreeMap<TransactionalId, VecDeque<Asked>>,
    /// Questions that wait for a producer id, one for each that was asked for.
    pub(super) wanting_id: VecDeque<Asked>,
    /// Producer ids whose question had another answer by then.
    pub(super) spare_ids: Vec<ProducerId>,
}

impl TransactionShard {
    /// A producer asks who it is. Its older instances are fenced, and their transaction is aborted first.
    pub fn init(&mut self, now: Now, token: ReplyToken, init: InitProducer) -> TransactionEffects {
        self.ask(now, token, Question::Init(init))
    }

    /// Partitions join a transaction.
    pub fn add_partitions(
        &mut self,
        now: Now,
        token: ReplyToken,
        add: AddPartitions,
    ) -> TransactionEffects {
        self.ask(now, token, Question::Add(add))
    }

    /// A transaction ends; answered when that is decided for good.
    pub fn end(&mut self, now: Now, token: ReplyToken, end: EndTransaction) -> TransactionEffects {
        self.ask(now, token, Question::End(end))
    }

    fn ask(&mut self, now: Now, token: ReplyToken, question: Question) -> TransactionEffects {
        let mut turn = self.turn(now);
        turn.ask(token, question);
        turn.effects
    }

    /// Whether a producer may append to a partition that it announced before. Nothing waits for the log here: a batch that
    /// comes before the marker belongs to the transaction.
    ///
    /// # Errors
    /// Why not.
    pub fn verify(&self, add: &AddPartitions, partition: &NamedPartition) -> Result<(), ErrorCode> {
        let transaction = self.table.committed().get(&add.id);
        let transaction = transaction.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        transaction.check(add.identity)?;
        match transaction.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                Err(ErrorCode::ConcurrentTransactions)
            }
            TransactionState::Empty
            | TransactionState::Ongoing
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => {
                let is_in = transaction.partitions.contains(partition);
                is_in.then_some(()).ok_or(ErrorCode::TransactionAbortable)
            }
        }
    }

    /// The committed state: what a replay of the log gives.
    #[must_use]
    pub fn durable(&self) -> &BTreeMap<TransactionalId, Arc<Transaction>> {
        self.table.committed()
    }

    /// Takes over changed settings; what is under way keeps the old ones.
    pub fn set_config(&mut self, config: TransactionConfig) {
        self.config = config;
    }

    pub(super) fn turn(&mut self, now: Now) -> Turn<'_> {
        Turn {
            shard: self,
            now,
            effects: Effects::default(),
        }
    }
}
