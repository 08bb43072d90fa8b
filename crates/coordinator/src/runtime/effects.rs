//! What a coordinator wants done: records appended, answers sent, work begun.

use std::convert::Infallible;
use std::sync::Arc;

use thalweg_model::ErrorCode;

use crate::transaction::{Identity, TransactionEnd};

/// Stands for a request that the shell answers later; chosen by the shell, used once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplyToken(pub u64);

/// Names an append until its outcome is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppendId(pub(crate) u64);

/// Records to append to the coordinator's partition as one batch.
#[derive(Clone, Debug)]
pub struct Append<R> {
    /// What to report the outcome under.
    pub id: AppendId,
    /// The records, in order; none if it is a marker.
    pub records: Arc<[R]>,
    /// What kind of batch they make.
    pub form: Form,
}

/// What kind of batch an append makes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// Records of the coordinator.
    #[default]
    Plain,
    /// Records that count when a producer's transaction is committed.
    InTransaction(Identity),
    /// The marker that ends a producer's transaction.
    Marker(TransactionEnd),
}

/// The result of one step of a coordinator with records `R`, answers `A` and jobs `J`.
#[derive(Debug)]
#[must_use = "records are to be appended and answers to be sent"]
pub struct Effects<R, A, J = Infallible> {
    /// Append these, in order, each as one batch.
    pub appends: Vec<Append<R>>,
    /// Send these, in order.
    pub replies: Vec<(ReplyToken, A)>,
    /// Do these; the coordinator is told when they are done.
    pub jobs: Vec<J>,
}

impl<R, A, J> Default for Effects<R, A, J> {
    fn default() -> Self {
        Self {
            appends: Vec::new(),
            replies: Vec::new(),
            jobs: Vec::new(),
        }
    }
}

/// Why records are not in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendFailure {
    /// This node does not lead the partition any more.
    #[error("the node does not lead the coordinator's partition")]
    NotLeader,
    /// The disk failed.
    #[error("the coordinator's partition cannot be written")]
    Storage,
    /// Too few replicas are there.
    #[error("too few replicas of the coordinator's partition are live")]
    NotEnoughReplicas,
    /// The outcome took too long; the records may still be committed.
    #[error("the coordinator's partition did not commit in time")]
    TimedOut,
    /// The producer whose transaction it belongs to has a newer instance, or its transaction has ended.
    #[error("the transaction has ended, or its producer was replaced")]
    Fenced,
    /// The batch is larger than the partition takes.
    #[error("the records are too large for the coordinator's partition")]
    TooLarge,
}

impl AppendFailure {
    /// What clients are told: a code that makes them look for the coordinator or try again.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            Self::NotLeader | Self::Storage => ErrorCode::NotCoordinator,
            Self::NotEnoughReplicas | Self::TimedOut => ErrorCode::CoordinatorNotAvailable,
            Self::Fenced => ErrorCode::InvalidProducerEpoch,
            Self::TooLarge => ErrorCode::UnknownServerError,
        }
    }

    /// What a fetch of offsets is told: clients of this API know no other retriable code.
    #[must_use]
    pub fn fetch_code(self) -> ErrorCode {
        match self {
            Self::NotLeader | Self::Storage | Self::NotEnoughReplicas | Self::TimedOut => {
                ErrorCode::NotCoordinator
            }
            Self::Fenced | Self::TooLarge => ErrorCode::UnknownServerError,
        }
    }
}
